//! The follower's side of replication: what it fetches, and how it applies each response.
//!
//! The caller sends the requests. Responses are applied one at a time, on the log's writer thread.

use bytes::Bytes;
use stream_codec::batch::{BatchHeader, HEADER_BYTES};
use stream_log::{AppendError, Log, LogError, LogReader, RetentionRole, SampleAge, SetAsideReason};
use stream_replication::{ClockCheck, EpochEnd, FetchPosition, FetchResult, FollowerAction};
use stream_types::{LeaderEpoch, Now, Offset};

use crate::replica::{Effects, Replica, Writer};
use crate::role::{Role, end_of};
use crate::sync::next_sync;

/// The leader's Fetch response for one partition.
#[derive(Debug, Clone)]
pub struct FetchedPartition {
    /// The position that was requested.
    pub position: FetchPosition,
    /// The outcome.
    pub result: FetchResult,
    /// Batches; the last one may be incomplete.
    pub records: Bytes,
    /// Their ages, if the leader deduplicates.
    pub samples: Vec<SampleAge>,
}

/// When the follower sends its next Fetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NextFetch {
    /// With the next request.
    Now,
    /// After a backoff, because the response could not be applied.
    AfterBackoff,
}

/// Why a follower cannot apply a response.
#[derive(Debug, Clone, thiserror::Error)]
pub enum FollowError {
    /// The log rejects the leader's batches.
    #[error("cannot append the leader's records: {0}")]
    Append(#[from] AppendError),
    /// The log cannot be truncated to where it diverges from the leader's.
    #[error("cannot truncate the log to match the leader's: {0}")]
    Truncate(#[from] LogError),
    /// The follower needs the object store, and has none.
    #[error("it has moved records to tiered storage, and hanzo.store.url is not set on this broker")]
    NoStore,
}

impl FollowError {
    /// Whether this replica's own files are at fault.
    pub fn is_damage(&self) -> bool {
        matches!(self, FollowError::Append(AppendError::Damaged { .. }))
            || matches!(self, FollowError::Truncate(error) if error.is_damage())
    }
}

impl<Token> Replica<Token> {
    /// The next position to fetch; `None` if this replica does not follow, has to sync first, is offline, or is being reset or recovered.
    pub fn next_fetch(&self) -> Option<FetchPosition> {
        // A fetch at the leader's log end would put the replica back into the ISR.
        if self.is_offline() {
            return None;
        }

        // A reset can move the start below the saved one. With that, the replica would join the ISR and still have deleted records.
        let log_start = self.saved_log_start().min(self.reader()?.log_start());
        let state = self.state.lock();
        match &state.role {
            Role::Following(_) if state.is_resetting || state.pauses_fetch() => None,
            Role::Following(follower) => Some(FetchPosition { log_start, ..follower.next_fetch()? }),
            Role::Idle | Role::Leading(_) => None,
        }
    }

    /// Applies the log start of the leader of `epoch`, for a follower that does not fetch because its disk is full.
    ///
    /// # Errors
    /// When the log is offline.
    pub fn follow_log_start(&self, log: &mut Log, epoch: LeaderEpoch, log_start: Offset) -> Result<(), LogError> {
        let is_following = matches!(&self.state.lock().role, Role::Following(follower) if follower.epoch() == epoch);
        if !is_following {
            return Ok(());
        }

        follow_purge(log, log_start)?;
        follow_log_start(log, log_start.min(log.reader().high_watermark()))
    }

    /// What retention may delete here. A damaged log may start too late, and has to keep its start while another replica may be intact.
    pub fn retention_role(&self, is_damaged: bool, clock: ClockCheck) -> RetentionRole {
        let is_replicated = self.state.lock().assignment.replicas.len() > 1;

        // A mirror deletes only below its source's log start.
        if !self.is_leading() || (is_damaged && is_replicated) || self.is_mirror() {
            return RetentionRole::Follower;
        }

        match clock {
            ClockCheck::Agrees => RetentionRole::Leader,
            ClockCheck::Unknown | ClockCheck::Ahead { .. } => RetentionRole::LeaderWithoutClock,
        }
    }

    /// Whether this replica follows a leader.
    pub fn is_following(&self) -> bool {
        matches!(self.state.lock().role, Role::Following(_))
    }

    /// Empties the log, which then starts at `offset`. Returns whether that was possible now.
    fn reset_when_idle(
        &self,
        log: &mut Log,
        offset: Offset,
        set_aside: Option<SetAsideReason>,
        now: Now,
        note_end: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<bool, LogError> {
        if log.is_syncing() {
            return Ok(false);
        }
        self.reset_log(log, |log| log.reset(offset, set_aside, now.wall, note_end))?;
        Ok(true)
    }
}

impl<Token> Writer<'_, Token> {
    /// Sets a damaged log aside, and continues at `start`. `note_end` first records the new end durably. Returns whether that was
    /// possible now.
    ///
    /// # Errors
    /// When a disk operation fails.
    pub fn discard_damaged(
        &mut self,
        now: Now,
        start: Offset,
        note_end: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<bool, LogError> {
        let Some(log) = self.log.as_mut() else { return Ok(false) };
        if !self.replica.is_following() {
            return Ok(false);
        }

        self.replica.reset_when_idle(log, start, Some(SetAsideReason::Damaged), now, note_end)
    }

    /// Appends committed batches of a staged copy, whose source had this tombstone horizon and these samples. `false` if the replica
    /// leads, or is closed.
    ///
    /// # Errors
    /// When the log rejects the change, or a disk operation fails.
    pub fn append_staged(
        &mut self,
        now: Now,
        records: &Bytes,
        horizon: Offset,
        samples: &[SampleAge],
    ) -> Result<bool, FollowError> {
        let Some(log) = self.log.as_mut() else { return Ok(false) };
        if self.replica.is_leading() {
            return Ok(false);
        }

        // A failed append may have written some batches, so the follower takes the log end in either case.
        let appended = append(log, now, records, horizon, samples);
        if let Role::Following(follower) = &mut self.replica.state.lock().role {
            follower.truncated(end_of(&log.reader()));
        }
        appended.map(|()| true)
    }

    /// Applies the leader's response. Before a truncation, `note_end` records the new log end durably. `first_dirty` says up to
    /// where this log is compacted. The effects count after an error too.
    pub fn follow(
        &mut self,
        now: Now,
        fetched: &FetchedPartition,
        first_dirty: impl FnOnce() -> Offset,
        note_end: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> (Result<NextFetch, FollowError>, Effects<Token>) {
        match self.apply_response(now, fetched, first_dirty, note_end) {
            Ok((next_fetch, effects)) => (Ok(next_fetch), effects),
            Err(error) => (Err(error), self.resume_at_log_end()),
        }
    }

    /// A change that has failed may be partly done. The next Fetch has to continue the log as it is now, and may have to
    /// wait for its sync.
    fn resume_at_log_end(&mut self) -> Effects<Token> {
        let mut effects = Effects::default();
        let Some(log) = self.log.as_mut() else { return effects };

        let mut state = self.replica.state.lock();
        if let Role::Following(follower) = &mut state.role {
            follower.truncated(end_of(&log.reader()));
        }
        (effects.sync, effects.syncs_soon) = next_sync(log, state.sync_need());
        effects
    }

    fn apply_response(
        &mut self,
        now: Now,
        fetched: &FetchedPartition,
        first_dirty: impl FnOnce() -> Offset,
        note_end: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<(NextFetch, Effects<Token>), FollowError> {
        let back_off = || Ok((NextFetch::AfterBackoff, Effects::default()));
        let Some(log) = self.log.as_mut() else { return back_off() };
        let reader = log.reader();

        let (leader_start, horizon) = match fetched.result {
            FetchResult::Records { log_start, tombstone_horizon, .. } => (log_start, tombstone_horizon),
            FetchResult::Diverging { log_start, .. } | FetchResult::OutOfRange { log_start, .. } => {
                (log_start, Offset::ZERO)
            }
            FetchResult::NotLeader => return back_off(),
        };

        // A role changes only under the log's lock, which this writer holds. So the decision stays valid while it is carried out.
        let mut action = self.replica.follower_action(&reader, fetched, leader_start);
        let compacted_end = || {
            // Compaction uses only committed records, and only a loss truncates those.
            let limit = if self.replica.is_loss_accepted(reader.latest_epoch()) {
                log.compaction_limit()
            } else {
                Offset::ZERO
            };
            first_dirty().max(limit)
        };
        let set_aside = reason_to_copy_again(log, action, horizon, leader_start, compacted_end);
        if set_aside.is_some() || starts_too_late(&reader, action, fetched.result) {
            action = FollowerAction::RestartAt(leader_start.max(Offset::ZERO));
        }

        // A sync in flight would report offsets as durable that have other records after a truncation.
        if action != FollowerAction::Append && log.is_syncing() {
            return back_off();
        }

        let mut next_fetch = NextFetch::Now;
        match action {
            FollowerAction::BackOff => return back_off(),
            FollowerAction::Append => {
                let records = whole_batches(&fetched.records);
                if let Some(first) = first_batch_before_start(&reader, &records)
                    && !self.replica.reset_when_idle(log, first, None, now, note_end)?
                {
                    return back_off();
                }

                self.replica.dedup.configure(now, log);
                follow_purge(log, leader_start)?;
                append(log, now, &records, horizon, &fetched.samples)?;
            }
            FollowerAction::TruncateTo(offset) => {
                let before = end_of(&reader);
                let election_epoch = self.replica.state.lock().election_epoch();
                log.truncate_after_election(offset, leader_start, election_epoch, now.wall, note_end)?;

                // Nothing was truncated, so the leader may repeat this response. The follower is still updated below, because a
                // repair may have given the log the last epoch that ends the repetition.
                if end_of(&reader) == before {
                    next_fetch = NextFetch::AfterBackoff;
                }
            }
            FollowerAction::RestartAt(offset) => {
                self.replica.reset_log(log, |log| log.reset(offset, set_aside, now.wall, note_end))?;
            }
        }

        // The fetch offset moves only now, so it never acknowledges a record that the log does not have.
        let effects = self.replica.update_follower(log, action, fetched.result)?;
        Ok((next_fetch, effects))
    }
}

impl<Token> Replica<Token> {
    /// Decides what a response requires of the log.
    fn follower_action(&self, reader: &LogReader, fetched: &FetchedPartition, leader_start: Offset) -> FollowerAction {
        let mut local_end = None;
        if let FetchResult::Diverging { end, .. } = fetched.result
            && let Some((epoch, end_offset)) = reader.epoch_end_offset(end.epoch)
        {
            local_end = Some(EpochEnd { epoch, end_offset });
        }

        let mut state = self.state.lock();
        let Role::Following(follower) = &mut state.role else { return FollowerAction::BackOff };
        let action = follower.process_response(fetched.position, fetched.result, local_end);

        // An electable replica has every committed record, and only those are deleted.
        if action == FollowerAction::Append
            && may_have_diverged_below(reader, leader_start, follower.epoch())
            && !state.is_electable()
        {
            return FollowerAction::RestartAt(leader_start);
        }
        if let FollowerAction::TruncateTo(offset) = action
            && !state.may_truncate(reader, offset, leader_start)
        {
            return FollowerAction::BackOff;
        }
        action
    }

    /// Updates the follower's state after `action` has changed the log.
    fn update_follower(
        &self,
        log: &mut Log,
        action: FollowerAction,
        result: FetchResult,
    ) -> Result<Effects<Token>, LogError> {
        let reader = log.reader();
        let mut effects = Effects::default();
        let mut state = self.state.lock();
        let Role::Following(follower) = &mut state.role else { unreachable!("roles change while nobody writes") };

        match (action, result) {
            (FollowerAction::Append, FetchResult::Records { high_watermark, log_start, .. }) => {
                follower.appended(end_of(&reader), high_watermark);
                effects.has_news = follower.high_watermark() > reader.high_watermark();
                reader.set_high_watermark(follower.high_watermark());
                follow_log_start(log, log_start.min(follower.high_watermark()))?;
            }
            _ => follower.truncated(end_of(&reader)),
        }

        (effects.sync, effects.syncs_soon) = next_sync(log, state.sync_need());
        Ok(effects)
    }
}

/// Whether a log that ends at the leader's start may have other records than the leader has deleted. The leader no
/// longer knows where its epochs began, so it reports no divergence. The log's producer state could then lack a marker.
fn may_have_diverged_below(reader: &LogReader, leader_start: Offset, leader_epoch: LeaderEpoch) -> bool {
    leader_start == reader.log_end()
        && reader.high_watermark() < leader_start
        && reader.latest_epoch().is_some_and(|epoch| epoch < leader_epoch)
}

/// Whether an empty log starts after the leader's. It may have no epoch by which a truncation could find the leader's start.
fn starts_too_late(reader: &LogReader, action: FollowerAction, result: FetchResult) -> bool {
    let (FollowerAction::TruncateTo(_), FetchResult::Diverging { end, log_start: leader_start }) = (action, result)
    else {
        return false;
    };

    let is_empty = reader.log_start() == reader.log_end();
    is_empty && end.end_offset <= leader_start && leader_start < reader.log_start()
}

/// Why a compacted log has to be replicated from the start: after `action` it would never have the same keys as the leader's.
fn reason_to_copy_again(
    log: &Log,
    action: FollowerAction,
    horizon: Offset,
    leader_start: Offset,
    compacted_end: impl FnOnce() -> Offset,
) -> Option<SetAsideReason> {
    match action {
        FollowerAction::Append => {
            log.has_missed_tombstones(horizon, leader_start).then_some(SetAsideReason::MissedTombstones)
        }
        // After an unclean election. The truncated records have replaced earlier values here, which the leader still serves.
        FollowerAction::TruncateTo(offset) if leader_start < offset && offset < log.reader().log_end() => {
            (offset < compacted_end()).then_some(SetAsideReason::Committed)
        }
        _ => None,
    }
}

fn append(log: &mut Log, now: Now, records: &Bytes, horizon: Offset, samples: &[SampleAge]) -> Result<(), FollowError> {
    if !records.is_empty() {
        log.follow_tombstone_horizon(horizon)?;
    }
    Ok(log.append_replicated(now, records, samples)?)
}

/// Deletes the records that the leader has deleted.
fn follow_log_start(log: &mut Log, log_start: Offset) -> Result<(), LogError> {
    if log_start > log.reader().log_start() {
        log.advance_log_start(log_start)?;
    }
    Ok(())
}

/// Moves the log start to the log end if the leader has deleted all of this log's offsets. That frees the active segment, provided
/// that it comes before the next append.
fn follow_purge(log: &mut Log, leader_start: Offset) -> Result<(), LogError> {
    let reader = log.reader();
    let log_end = reader.log_end();
    if leader_start < log_end {
        return Ok(());
    }

    // A follower's high watermark is one fetch behind, and stays there while its disk is full. A leader deletes only committed offsets.
    reader.set_high_watermark(log_end);
    follow_log_start(log, log_end)
}

/// Where an empty log has to begin to take these records, if that is before its start: DeleteRecords may have left the leader's log
/// beginning inside a batch.
fn first_batch_before_start(reader: &LogReader, records: &Bytes) -> Option<Offset> {
    let first = BatchHeader::parse(records.get(..HEADER_BYTES)?).ok()?.base_offset;
    (reader.log_start() == reader.log_end() && first < reader.log_end()).then_some(first)
}

/// The complete batches: a response may end in the middle of one.
fn whole_batches(records: &Bytes) -> Bytes {
    let mut end = 0;
    while let Some(header) = records.get(end..end + HEADER_BYTES).and_then(|bytes| BatchHeader::parse(bytes).ok()) {
        if header.size() > records.len() - end {
            break;
        }
        end += header.size();
    }
    records.slice(..end)
}
