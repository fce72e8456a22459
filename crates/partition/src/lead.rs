//! The leader's side of replication: what a follower's Fetch proves, and what the leader knows of its epochs and its ISR.
//!
//! A fetch offset acknowledges every record below it, and a synced offset says that they are durable. Both count only if the follower
//! is in this leader epoch, is the registered process of its broker, and has a log that does not diverge from this one.

use std::time::Duration;

use stream_replication::{
    EpochEnd, FetchOrigin, FetchPosition, IsrDecision, Leader, NotAReplica, SyncSpeed, diverging,
};
use stream_types::{ErrorCode, LeaderEpoch, Monotonic, NodeId, Offset};

use crate::append::PendingAppend;
use crate::replica::{Effects, Replica};
use crate::role::Role;

/// What a follower's position shows.
enum PositionCheck {
    /// It has this log's records below its fetch offset.
    Matches {
        log_start: Offset,
    },
    /// It has to truncate its log.
    Diverges(EpochEnd),
    ProvesNothing,
}

impl<Token> Replica<Token> {
    /// Records a follower's Fetch, whose offset is its log end. Returns the diverging epoch, if its log diverges from this one.
    ///
    /// `origin` has the follower's broker epoch, and `registered` is the newest that this broker knows (KIP-903). A process from before a
    /// restart may have held more records. If this broker does not know of the restart yet, it serves the Fetch and ignores its offset.
    ///
    /// # Errors
    /// As [`Replica::check_leader_epoch`]; KAFKA_STORAGE_ERROR when the directory has failed; STALE_BROKER_EPOCH; and
    /// NOT_LEADER_OR_FOLLOWER for a broker that is not a replica.
    pub fn record_follower_fetch(
        &self,
        now: Monotonic,
        origin: FetchOrigin,
        registered: i64,
        position: FetchPosition,
    ) -> Result<(Option<EpochEnd>, Effects<Token>), ErrorCode> {
        match self.check_position(origin, registered, position)? {
            PositionCheck::Diverges(end) => Ok((Some(end), Effects::default())),
            PositionCheck::ProvesNothing => Ok((None, Effects::default())),
            PositionCheck::Matches { log_start } => {
                let effects = self.update_follower_progress(now, origin, position, log_start);
                Ok((None, effects.map_err(|_| ErrorCode::NotLeaderOrFollower)?))
            }
        }
    }

    /// Records only the synced offset of a position, after the same checks as [`Replica::record_follower_fetch`]. Its fetch offset
    /// may be older than that of the follower's last Fetch.
    pub fn record_follower_sync(
        &self,
        origin: FetchOrigin,
        registered: i64,
        position: FetchPosition,
    ) -> Effects<Token> {
        if !matches!(self.check_position(origin, registered, position), Ok(PositionCheck::Matches { .. })) {
            return Effects::default();
        }
        self.with_leader(|leader| record_sync(leader, origin, position))
    }

    /// Whether this broker leads, and waits for the syncs of this follower.
    pub fn requires_sync_of(&self, follower: NodeId) -> bool {
        self.state.lock().leader().is_some_and(|leader| leader.requires_sync_of(follower))
    }

    fn check_position(
        &self,
        origin: FetchOrigin,
        registered: i64,
        position: FetchPosition,
    ) -> Result<PositionCheck, ErrorCode> {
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
            return Ok(PositionCheck::Diverges(EpochEnd { epoch: last_epoch, end_offset: log_start }));
        }

        // A follower may have other records at the same offsets. It has to truncate them before its offset counts (KIP-595).
        let known = match reader.epoch_end_offset(last_epoch) {
            Some((epoch, end_offset)) => EpochEnd { epoch, end_offset },
            // The follower's epoch is newer than any in this log, so they can agree at most up to this log's end.
            None => EpochEnd { epoch: reader.latest_epoch().unwrap_or(last_epoch), end_offset: reader.log_end() },
        };
        if let Some(diverging) = diverging(last_epoch, position.fetch_offset, Some(known)) {
            return Ok(PositionCheck::Diverges(diverging));
        }

        // A fetch beyond the end gets OFFSET_OUT_OF_RANGE. It does not show that the follower has this log's records.
        if origin.broker_epoch > registered || position.fetch_offset > reader.log_end() {
            return Ok(PositionCheck::ProvesNothing);
        }
        Ok(PositionCheck::Matches { log_start })
    }

    /// OffsetForLeaderEpoch: the largest epoch with records that is at most `epoch`, and where it ends. An epoch counts from its
    /// election on, so one without records ends where the next begins. `None` for an epoch that has not begun.
    pub fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let reader = self.reader()?;
        let current = self.leader_epoch();

        // Read first: an append in between makes the lookup below succeed.
        let latest = reader.latest_epoch();
        let log_end = reader.log_end();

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

    /// Decides whether to shrink or expand the ISR (see [`Leader::review_isr`]). `speed` is that of this log's directory.
    pub fn review_isr(
        &self,
        now: Monotonic,
        lag_max: Duration,
        speed: SyncSpeed,
        registered: impl Fn(NodeId) -> Option<i64>,
    ) -> IsrDecision {
        let mut state = self.state.lock();
        let Some(leader) = state.leader() else { return IsrDecision::Keep };
        leader.set_sync_speed(speed);
        leader.review_isr(now, lag_max, registered)
    }

    /// Whether this broker leads, and should step aside because its log directory is slow.
    pub fn can_yield_to_faster_replica(&self) -> bool {
        let mut state = self.state.lock();
        let Some(leader) = state.leader() else { return false };
        leader.set_sync_speed(SyncSpeed::Slow);
        leader.is_too_slow_to_lead()
    }

    /// See [`Leader::set_verified`].
    pub fn set_verified(&self) {
        if let Some(leader) = self.state.lock().leader() {
            leader.set_verified();
        }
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

    /// Compares a consumer's leader epoch with the current one, whether this broker leads or follows.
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

        if following == LeaderEpoch::NONE {
            self.check_leader_epoch(epoch)
        } else if epoch == LeaderEpoch::NONE || epoch == following {
            Ok(())
        } else if epoch < following {
            Err(ErrorCode::FencedLeaderEpoch)
        } else {
            Err(ErrorCode::UnknownLeaderEpoch)
        }
    }

    /// Whether this broker leads, and the ISR has another member.
    pub fn has_others_in_sync(&self) -> bool {
        self.state.lock().leader().is_some_and(|leader| leader.has_others_in_sync())
    }

    /// Whether the high watermark is at least what it was when this leader was elected: until then clients would see it go back
    /// (KIP-207).
    pub fn is_settled(&self) -> bool {
        self.state.lock().leader().is_some_and(|leader| leader.is_settled())
    }

    /// Whether this broker leads, and has in-sync followers of which none has fetched within `silence`.
    pub fn has_lost_followers(&self, now: Monotonic, silence: Duration) -> bool {
        self.state.lock().leader().is_some_and(|leader| leader.has_lost_followers(now, silence))
    }

    /// Records a validated fetch position, which may advance the high watermark. This log starts at `log_start`.
    fn update_follower_progress(
        &self,
        now: Monotonic,
        origin: FetchOrigin,
        position: FetchPosition,
        log_start: Offset,
    ) -> Result<Effects<Token>, NotAReplica> {
        let mut has_new_start = false;
        let mut is_replica = false;

        let mut effects = self.with_leader(|leader| {
            leader.set_log_start(log_start);
            has_new_start = leader.record_follower_log_start(origin.node, position.log_start);
            leader.check_completeness(origin, position);

            // The report comes first: it has the follower's policy, by which its fetch offset may commit nothing yet.
            let mut committed = record_sync(leader, origin, position);
            if let Ok(more) = leader.fetched(now, origin.node, origin.broker_epoch, position.fetch_offset) {
                is_replica = true;
                committed.extend(more);
            }
            committed
        });
        if !is_replica {
            return Err(NotAReplica);
        }

        // DeleteRecords waits until the followers have stored the new log start.
        effects.has_news |= has_new_start;
        Ok(effects)
    }

    /// Updates the leader's state with news from a follower, and completes the appends that this commits.
    fn with_leader(
        &self,
        update: impl FnOnce(&mut Leader<PendingAppend<Token>>) -> Vec<PendingAppend<Token>>,
    ) -> Effects<Token> {
        let mut syncs_at_once = false;
        let effects = self.with_state(|state| {
            let was_sync_due = state.is_sync_due();
            // The epoch was checked without this lock, so the leadership may have ended since.
            let committed = state.leader().map(update).unwrap_or_default();

            // The follower may have a stricter policy than this broker.
            syncs_at_once = !was_sync_due && state.is_sync_due();
            committed
        });
        Effects { syncs_at_once, ..effects }
    }
}

/// Returns the appends that the position's synced offset commits.
fn record_sync<Token>(leader: &mut Leader<Token>, origin: FetchOrigin, position: FetchPosition) -> Vec<Token> {
    match position.sync {
        // Only the records below the fetch offset were compared with this log.
        Some(report) if position.current_leader_epoch == leader.epoch() && report.offset <= position.fetch_offset => {
            leader.record_sync(origin.node, origin.broker_epoch, report)
        }
        _ => Vec::new(),
    }
}
