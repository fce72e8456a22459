//! The follower's side of replication: what it fetches, and how it applies each response.
//!
//! The caller sends the requests. Responses are applied one at a time, on the log's writer thread.

use bytes::Bytes;
use stream_codec::batch::{BatchHeader, HEADER_BYTES};
use stream_log::{AppendError, Log, LogError, LogReader, RetentionRole, SampleAge, SetAsideReason};
use stream_replica::{
    ClockCheck, EpochEnd, FetchOrigin, FetchPosition, FetchResult, FollowerAction, IsrDecision, NotAReplica, diverging,
};
use stream_types::{ErrorCode, LeaderEpoch, Monotonic, NodeId, Now, Offset};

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
    /// The log does not take what the leader sent.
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
        match clock {
            _ if !self.is_leading() || (is_damaged && is_replicated) => RetentionRole::Follower,
            // A mirror deletes only below its source's log start.
            _ if self.is_mirror() => RetentionRole::Follower,
            ClockCheck::Agrees => RetentionRole::Leader,
            ClockCheck::Unknown | ClockCheck::Ahead { .. } => RetentionRole::LeaderWithoutClock,
        }
    }

    /// Whether this broker leads, and has in-sync followers of which none has fetched for so long.
    pub fn has_lost_followers(&self, now: Monotonic, silence: std::time::Duration) -> bool {
        self.state.lock().leader().is_some_and(|leader| leader.has_lost_followers(now, silence))
    }

    /// Whether this replica follows a leader.
    pub fn is_following(&self) -> bool {
        matches!(self.state.lock().role, Role::Following(_))
    }

    /// A follower fetches at `position`: it holds everything below. This log begins at `log_start`.
    fn fetched(
        &self,
        now: Monotonic,
        origin: FetchOrigin,
        position: FetchPosition,
        log_start: Offset,
    ) -> Result<Effects<Token>, NotAReplica> {
        let mut has_new_start = false;
        let mut fetched = Err(NotAReplica);
        let mut effects = self.with_state(|state| {
            let committed = state.leader().map(|leader| {
                leader.set_log_start(log_start);
                has_new_start = leader.record_follower_log_start(origin.node, position.log_start);
                leader.check_completeness(origin, position);
                leader.fetched(now, origin.node, origin.broker_epoch, position.fetch_offset)
            });
            match committed {
                Some(Ok(committed)) => {
                    fetched = Ok(());
                    committed
                }
                Some(Err(NotAReplica)) | None => Vec::new(),
            }
        });
        // DeleteRecords may wait for it.
        effects.has_news |= has_new_start;
        fetched.map(|()| effects)
    }

    /// Records a follower's Fetch, whose offset is its log end. Returns the diverging epoch, if its log diverges from this one.
    ///
    /// `origin` has the follower's broker epoch, and `registered` is the newest that this broker knows (KIP-903). A process from before a
    /// restart may have held more records. If this broker does not know of the restart yet, it serves the Fetch and ignores its offset.
    ///
    /// # Errors
    /// As [`Replica::check_leader_epoch`]; KAFKA_STORAGE_ERROR when the directory has failed; STALE_BROKER_EPOCH, and NOT_LEADER_OR_FOLLOWER to a broker that is no replica.
    pub fn record_follower_fetch(
        &self,
        now: Monotonic,
        origin: FetchOrigin,
        registered: i64,
        position: FetchPosition,
    ) -> Result<(Option<EpochEnd>, Effects<Token>), ErrorCode> {
        self.check_leader_epoch(position.current_leader_epoch)?;
        if self.is_offline() {
            return Err(ErrorCode::KafkaStorageError);
        }
        if origin.broker_epoch < registered {
            return Err(ErrorCode::StaleBrokerEpoch);
        }
        let reader = self.reader().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let last_epoch = position.last_fetched_epoch;
        let log_start = reader.log_start();
        if self.state.lock().must_restart(origin.node, position, log_start) {
            return Ok((Some(EpochEnd { epoch: last_epoch, end_offset: log_start }), Effects::default()));
        }
        // An epoch that is newer than all of this log ends where this leader began.
        let known = reader
            .epoch_end_offset(last_epoch)
            .unwrap_or_else(|| (reader.latest_epoch().unwrap_or(last_epoch), reader.log_end()));
        let known = EpochEnd { epoch: known.0, end_offset: known.1 };
        if let Some(diverging) = diverging(last_epoch, position.fetch_offset, Some(known)) {
            return Ok((Some(diverging), Effects::default()));
        }
        // A fetch beyond the end gets OFFSET_OUT_OF_RANGE. It does not show that the follower has this log's records.
        if origin.broker_epoch > registered || position.fetch_offset > reader.log_end() {
            return Ok((None, Effects::default()));
        }
        let effects = self.fetched(now, origin, position, log_start);
        Ok((None, effects.map_err(|_| ErrorCode::NotLeaderOrFollower)?))
    }

    /// OffsetForLeaderEpoch: the largest epoch with records that is at most `epoch`, and where it ends. An epoch counts from its
    /// election on, so one without records ends where the next begins. `None` for an epoch that has not begun.
    pub fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let (reader, current) = (self.reader()?, self.leader_epoch());
        // Read first: an append in between makes the lookup below succeed.
        let (latest, log_end) = (reader.latest_epoch(), reader.log_end());
        if epoch.get() < 0 || epoch > current {
            return None;
        }
        if epoch == current {
            return Some((epoch, log_end));
        }
        if let Some(end) = self.end_of_mirrored_epoch(epoch, reader) {
            return Some((epoch, end));
        }
        reader.epoch_end_offset(epoch).or(Some((latest.unwrap_or(epoch), log_end)))
    }

    /// What there is to do about the in-sync replicas (see [`stream_replica::Leader::review_isr`]).
    pub fn review_isr(
        &self,
        now: Monotonic,
        lag_max: std::time::Duration,
        registered: impl Fn(NodeId) -> Option<i64>,
    ) -> IsrDecision {
        let mut state = self.state.lock();
        state.leader().map_or(IsrDecision::Keep, |leader| leader.review_isr(now, lag_max, registered))
    }

    /// Whether a follower's Fetch may have given [`Replica::review_isr`] something to do.
    pub fn needs_isr_review(&self) -> bool {
        self.state.lock().leader().is_some_and(|leader| leader.needs_isr_review())
    }

    /// Where the logs of in-sync followers end, if this broker leads.
    pub fn in_sync_followers(&self) -> Vec<(NodeId, Offset)> {
        self.state.lock().leader().map(|leader| leader.in_sync_followers().collect()).unwrap_or_default()
    }

    /// Whether a broker is one of the in-sync replicas, as far as this one knows.
    pub fn is_in_sync(&self, node: NodeId) -> bool {
        self.state.lock().is_in_sync(node)
    }

    /// Compares the epoch that a consumer believes in with that of the leader, whether this broker leads or follows.
    ///
    /// # Errors
    /// As [`Replica::check_leader_epoch`].
    pub fn check_epoch(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        let state = self.state.lock();
        let following = match &state.role {
            Role::Following(follower) if !state.may_be_stale() => follower.epoch(),
            _ => LeaderEpoch::NONE,
        };
        drop(state);
        match following {
            LeaderEpoch::NONE => self.check_leader_epoch(epoch),
            _ if epoch == LeaderEpoch::NONE || epoch == following => Ok(()),
            _ if epoch < following => Err(ErrorCode::FencedLeaderEpoch),
            _ => Err(ErrorCode::UnknownLeaderEpoch),
        }
    }

    /// Whether this broker leads, and another has everything that is committed.
    pub fn has_others_in_sync(&self) -> bool {
        self.state.lock().leader().is_some_and(|leader| leader.has_others_in_sync())
    }

    /// Whether the high watermark is at least what it was when this leader was elected: until then clients would see it go back
    /// (KIP-207).
    pub fn is_settled(&self) -> bool {
        self.state.lock().leader().is_some_and(|leader| leader.is_settled())
    }
}

impl<Token> Replica<Token> {
    /// Has an empty log begin where these records do, if that is before its start; whether it could be done now.
    fn reset_to_first_batch(
        &self,
        log: &mut Log,
        records: &Bytes,
        now: Now,
        note_end: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<bool, LogError> {
        first_batch_before_start(&log.reader(), records)
            .map_or(Ok(true), |first| self.reset_when_idle(log, first, None, now, note_end))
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
    /// When the disk refuses.
    pub fn discard_damaged(
        &mut self,
        now: Now,
        start: Offset,
        note_end: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<bool, LogError> {
        match self.log.as_mut() {
            Some(log) if self.replica.is_following() => {
                self.replica.reset_when_idle(log, start, Some(SetAsideReason::Damaged), now, note_end)
            }
            _ => Ok(false),
        }
    }

    /// Appends committed batches of a staged copy, whose source had this tombstone horizon and these samples. `false` if the replica
    /// leads, or is closed.
    ///
    /// # Errors
    /// When the log or the disk refuses.
    pub fn append_staged(
        &mut self,
        now: Now,
        records: &Bytes,
        horizon: Offset,
        samples: &[SampleAge],
    ) -> Result<bool, FollowError> {
        let Some(log) = self.log.as_mut().filter(|_| !self.replica.is_leading()) else { return Ok(false) };
        let appended = append(log, now, records, horizon, samples);
        if let Role::Following(follower) = &mut self.replica.state.lock().role {
            follower.truncated(end_of(&log.reader()));
        }
        appended.map(|()| true)
    }

    /// Applies the leader's response. Before a truncation, `note_end` records the new log end durably. `first_dirty` says up to
    /// where this log is compacted.
    ///
    /// # Errors
    /// When the log or the disk refuses.
    pub fn follow(
        &mut self,
        now: Now,
        fetched: &FetchedPartition,
        first_dirty: impl FnOnce() -> Offset,
        note_end: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<(NextFetch, Effects<Token>), FollowError> {
        let idle = || Ok((NextFetch::AfterBackoff, Effects::default()));
        let Some(log) = self.log.as_mut() else { return idle() };
        let reader = log.reader();
        let local = match fetched.result {
            FetchResult::Diverging { end, .. } => {
                let local = reader.epoch_end_offset(end.epoch);
                local.map(|(epoch, end_offset)| EpochEnd { epoch, end_offset })
            }
            _ => None,
        };
        let action = {
            let mut state = self.replica.state.lock();
            let Role::Following(follower) = &mut state.role else { return idle() };
            follower.process_response(fetched.position, fetched.result, local)
        };
        let (leader_start, horizon) = match fetched.result {
            FetchResult::Records { log_start, tombstone_horizon, .. } => (log_start, tombstone_horizon),
            FetchResult::Diverging { log_start, .. } | FetchResult::OutOfRange { log_start, .. } => {
                (log_start, Offset::ZERO)
            }
            FetchResult::NotLeader => return idle(),
        };
        if let FollowerAction::TruncateTo(offset) = action
            && !self.replica.state.lock().may_truncate(&reader, offset, leader_start)
        {
            return idle();
        }
        let set_aside = reason_to_copy_again(log, action, horizon, leader_start, first_dirty);
        // An empty log may have no epoch by which to find the leader's start.
        let starts_too_late = matches!(action, FollowerAction::TruncateTo(_))
            && matches!(fetched.result, FetchResult::Diverging { end, .. } if end.end_offset <= leader_start)
            && reader.log_start() == reader.log_end()
            && leader_start < reader.log_start();
        let action = if set_aside.is_some() || starts_too_late {
            FollowerAction::RestartAt(leader_start.max(Offset::ZERO))
        } else {
            action
        };
        match action {
            FollowerAction::Append => {
                let records = whole_batches(&fetched.records);
                if !self.replica.reset_to_first_batch(log, &records, now, note_end)? {
                    return idle();
                }
                self.replica.dedup.configure(now, log);
                follow_purge(log, leader_start)?;
                append(log, now, &records, horizon, &fetched.samples)?;
            }
            FollowerAction::BackOff => return idle(),
            // What a sync under way covers would no longer be known.
            _ if log.is_syncing() => return idle(),
            FollowerAction::TruncateTo(offset) => {
                let before = end_of(&reader);
                let election_epoch = self.replica.state.lock().election_epoch();
                log.truncate_after_election(offset, leader_start, election_epoch, now.wall, note_end)?;
                if end_of(&reader) == before {
                    // A repair may have given the log its last epoch. Without that, the leader would repeat this response for ever.
                    return Ok((NextFetch::AfterBackoff, self.replica.update_follower(log, action, fetched.result)?));
                }
            }
            FollowerAction::RestartAt(offset) => {
                self.replica.reset_log(log, |log| log.reset(offset, set_aside, now.wall, note_end))?;
            }
        }
        Ok((NextFetch::Now, self.replica.update_follower(log, action, fetched.result)?))
    }
}

impl<Token> Replica<Token> {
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

/// Why compaction keeps this log from ever having the same keys as the leader's.
fn reason_to_copy_again(
    log: &Log,
    action: FollowerAction,
    horizon: Offset,
    leader_start: Offset,
    first_dirty: impl FnOnce() -> Offset,
) -> Option<SetAsideReason> {
    match action {
        FollowerAction::Append => {
            log.has_missed_tombstones(horizon, leader_start).then_some(SetAsideReason::MissedTombstones)
        }
        // After an unclean election. The records that go have replaced earlier values here, which the leader still serves.
        FollowerAction::TruncateTo(offset) if leader_start < offset && offset < log.reader().log_end() => {
            (offset < first_dirty()).then_some(SetAsideReason::Committed)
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

/// Records that the leader has deleted go here too.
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
