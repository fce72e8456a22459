//! A follower's state for one partition: its fetch offset, and what each response requires of its log.
//!
//! - `high_watermark ≤ log_end`.
//! - The fetch offset is the log end, and acknowledges every record below it. Under `always`, and while a reassignment adds the
//!   replica, the follower therefore syncs before it fetches.
//! - A follower never truncates below its high watermark, unless the leader's log ends there.

use stream_types::{LeaderEpoch, NodeId, Offset};

use crate::epoch::{EpochEnd, truncation_offset};
use crate::leader::FlushPolicy;

/// One partition of a follower's Fetch request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FetchPosition {
    /// The broker to fetch from.
    pub leader: NodeId,
    /// The leader epoch in the follower's metadata.
    pub current_leader_epoch: LeaderEpoch,
    /// First offset wanted; everything below is in this replica's log.
    pub fetch_offset: Offset,
    /// Epoch of the record before `fetch_offset`.
    pub last_fetched_epoch: LeaderEpoch,
    /// The log start that the follower has stored; [`Offset::NONE`] if it reports none.
    pub log_start: Offset,
}

/// The leader's response for one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FetchResult {
    /// Records from the fetch offset on, perhaps none.
    Records {
        /// The leader's high watermark.
        high_watermark: Offset,
        /// First offset of the leader's log.
        log_start: Offset,
        /// The offset after the last tombstone that the leader's compaction has removed.
        tombstone_horizon: Offset,
    },
    /// The logs diverge.
    Diverging {
        /// How far the leader's largest common epoch reaches.
        end: EpochEnd,
        /// First offset of the leader's log.
        log_start: Offset,
    },
    /// OFFSET_OUT_OF_RANGE: where the leader's log begins and ends.
    OutOfRange {
        /// First offset of the leader's log.
        log_start: Offset,
        /// The offset after the leader's last.
        log_end: Offset,
    },
    /// FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH, NOT_LEADER_OR_FOLLOWER: wait for newer metadata.
    NotLeader,
}

/// What a follower does next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FollowerAction {
    /// Append the records, then call [`Follower::appended`].
    Append,
    /// Truncate the log to this offset, then call [`Follower::truncated`].
    TruncateTo(Offset),
    /// Empty the log and restart it at this offset, then call [`Follower::truncated`].
    RestartAt(Offset),
    /// Wait a little before the next fetch.
    BackOff,
}

/// The follower of one partition.
#[derive(Debug)]
pub struct Follower {
    leader: NodeId,
    epoch: LeaderEpoch,
    flush_policy: FlushPolicy,
    log_end: Offset,
    synced: Offset,
    last_epoch: LeaderEpoch,
    high_watermark: Offset,
    has_matched_leader: bool,
    is_adding: bool,
}

impl Follower {
    /// Begins to follow `leader` in `epoch` with a log that ends at `log_end` with a record of
    /// `last_epoch`, durable up to `synced`.
    pub fn new(
        leader: NodeId,
        epoch: LeaderEpoch,
        log_end: EpochEnd,
        synced: Offset,
        high_watermark: Offset,
        flush_policy: FlushPolicy,
    ) -> Follower {
        let EpochEnd { epoch: last_epoch, end_offset: log_end } = log_end;
        assert!(synced <= log_end, "nothing is durable that was not written");

        let high_watermark = high_watermark.min(log_end);
        Follower {
            leader,
            epoch,
            flush_policy,
            log_end,
            synced,
            last_epoch,
            high_watermark,
            has_matched_leader: false,
            is_adding: false,
        }
    }

    /// Follows another leader, or the same in a newer epoch.
    pub fn follow(&mut self, leader: NodeId, epoch: LeaderEpoch) {
        assert!(epoch >= self.epoch, "leader epochs only grow");
        self.leader = leader;
        self.epoch = epoch;
    }

    /// Says whether a reassignment is adding this replica. The old replicas are deleted when it joins the ISR, so it may be the only copy.
    pub fn set_adding(&mut self, is_adding: bool) {
        self.is_adding = is_adding;
    }

    /// Whether it fetches only beyond what it has synced.
    pub fn syncs_before_fetch(&self) -> bool {
        self.flush_policy == FlushPolicy::Always || self.is_adding
    }

    /// The epoch that is followed.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Everything below is committed, as far as this replica knows and holds it.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Whether a leader's response has confirmed this log. Until then it may hold records that were deleted meanwhile.
    pub fn has_matched_leader(&self) -> bool {
        self.has_matched_leader
    }

    /// The next fetch, or none while what was written waits for its sync. The caller adds the log start.
    pub fn next_fetch(&self) -> Option<FetchPosition> {
        // Fetching from an offset acknowledges every record below it.
        if self.syncs_before_fetch() && self.synced < self.log_end {
            return None;
        }

        Some(FetchPosition {
            leader: self.leader,
            current_leader_epoch: self.epoch,
            fetch_offset: self.log_end,
            last_fetched_epoch: self.last_epoch,
            log_start: Offset::NONE,
        })
    }

    /// Whether neither the leader nor the log has changed since the fetch at `position`.
    pub fn is_at(&self, position: FetchPosition) -> bool {
        self.next_fetch() == Some(FetchPosition { log_start: Offset::NONE, ..position })
    }

    /// Decides what to do with the response to the Fetch at `position`. If the leader reports a diverging epoch, `local` is this log's
    /// largest epoch that is not above it.
    pub fn process_response(
        &mut self,
        position: FetchPosition,
        response: FetchResult,
        local: Option<EpochEnd>,
    ) -> FollowerAction {
        if !self.is_at(position) {
            // The leader or the log has changed since the request. Applying a stale response could truncate committed records.
            return FollowerAction::BackOff;
        }

        match response {
            // The leader has deleted the records that would continue this log.
            FetchResult::Records { log_start, .. } if log_start > self.log_end => FollowerAction::RestartAt(log_start),
            FetchResult::Records { high_watermark, .. } => {
                self.leader_committed(high_watermark);
                FollowerAction::Append
            }
            FetchResult::Diverging { end: leader, .. } => {
                FollowerAction::TruncateTo(truncation_offset(leader, local, self.log_end, self.high_watermark))
            }
            FetchResult::OutOfRange { log_start, .. } if log_start > self.log_end => {
                FollowerAction::RestartAt(log_start)
            }
            FetchResult::OutOfRange { log_end, .. } if log_end < self.log_end => FollowerAction::TruncateTo(log_end),
            FetchResult::OutOfRange { .. } | FetchResult::NotLeader => FollowerAction::BackOff,
        }
    }

    /// Records the log's new end and last epoch, and the high watermark that came with the records.
    pub fn appended(&mut self, log_end: EpochEnd, leader_high_watermark: Offset) {
        assert!(log_end.end_offset >= self.log_end, "an append makes a log longer");

        self.log_end = log_end.end_offset;
        self.last_epoch = log_end.epoch;
        self.has_matched_leader = true;
        self.leader_committed(leader_high_watermark);
    }

    /// Everything below `offset` is durable here.
    pub fn synced(&mut self, offset: Offset) {
        self.synced = self.synced.max(offset.min(self.log_end));
    }

    /// Records that the log was truncated or reset, and now ends at `log_end`.
    pub fn truncated(&mut self, log_end: EpochEnd) {
        self.log_end = log_end.end_offset;
        self.last_epoch = log_end.epoch;
        self.synced = self.synced.min(self.log_end);
        self.high_watermark = self.high_watermark.min(self.log_end);
    }

    /// The leader's high watermark may be beyond this log's end, and a new leader's may be behind this follower's.
    fn leader_committed(&mut self, high_watermark: Offset) {
        self.high_watermark = self.high_watermark.max(high_watermark.min(self.log_end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: NodeId = NodeId(1);

    fn end(epoch: i32, offset: i64) -> EpochEnd {
        EpochEnd { epoch: LeaderEpoch(epoch), end_offset: Offset(offset) }
    }

    fn records(high_watermark: i64) -> FetchResult {
        FetchResult::Records {
            high_watermark: Offset(high_watermark),
            log_start: Offset(0),
            tombstone_horizon: Offset(0),
        }
    }

    fn follower(flush_policy: FlushPolicy) -> Follower {
        Follower::new(LEADER, LeaderEpoch(3), end(2, 10), Offset(10), Offset(6), flush_policy)
    }

    #[test]
    fn the_high_watermark_follows_the_leaders_as_far_as_the_log_goes() {
        let mut follower = follower(FlushPolicy::Auto);
        let position = follower.next_fetch().unwrap();
        assert_eq!((position.fetch_offset, position.last_fetched_epoch), (Offset(10), LeaderEpoch(2)));
        assert_eq!(follower.process_response(position, records(50), None), FollowerAction::Append);
        assert_eq!(follower.high_watermark(), Offset(10));
        follower.appended(end(3, 20), Offset(15));
        assert_eq!(follower.high_watermark(), Offset(15));
        assert_eq!(follower.next_fetch().unwrap().fetch_offset, Offset(20));
    }

    #[test]
    fn under_always_nothing_is_fetched_beyond_what_is_synced() {
        let mut follower = follower(FlushPolicy::Always);
        follower.appended(end(3, 20), Offset(10));
        assert_eq!(follower.next_fetch(), None);
        follower.synced(Offset(20));
        assert_eq!(follower.next_fetch().unwrap().fetch_offset, Offset(20));
    }

    #[test]
    fn a_replica_that_is_being_added_vouches_only_for_what_it_has_synced() {
        for flush_policy in [FlushPolicy::Auto, FlushPolicy::Never] {
            let mut follower = follower(flush_policy);
            follower.set_adding(true);
            follower.appended(end(3, 20), Offset(10));
            assert_eq!(follower.next_fetch(), None);
            follower.set_adding(false);
            assert_eq!(follower.next_fetch().unwrap().fetch_offset, Offset(20));
        }
    }

    #[test]
    fn another_history_is_cut_off() {
        let mut follower = follower(FlushPolicy::Auto);
        let position = follower.next_fetch().unwrap();
        let action = follower.process_response(
            position,
            FetchResult::Diverging { end: end(1, 7), log_start: Offset(0) },
            Some(end(1, 8)),
        );
        assert_eq!(action, FollowerAction::TruncateTo(Offset(7)));
        follower.truncated(end(1, 7));
        assert_eq!(follower.high_watermark(), Offset(6));
        assert_eq!(follower.next_fetch().unwrap().last_fetched_epoch, LeaderEpoch(1));
    }

    #[test]
    fn outside_the_leaders_log_it_starts_over_or_cuts() {
        let mut follower = follower(FlushPolicy::Auto);
        let position = follower.next_fetch().unwrap();
        let ahead = FetchResult::OutOfRange { log_start: Offset(0), log_end: Offset(4) };
        assert_eq!(follower.process_response(position, ahead, None), FollowerAction::TruncateTo(Offset(4)));
        let behind = FetchResult::OutOfRange { log_start: Offset(40), log_end: Offset(90) };
        assert_eq!(follower.process_response(position, behind, None), FollowerAction::RestartAt(Offset(40)));
    }

    #[test]
    fn an_answer_from_before_a_change_of_leader_is_ignored() {
        let mut follower = follower(FlushPolicy::Auto);
        let position = follower.next_fetch().unwrap();
        follower.follow(NodeId(2), LeaderEpoch(4));
        assert_eq!(follower.process_response(position, records(50), None), FollowerAction::BackOff);
        assert_eq!(follower.high_watermark(), Offset(6));
    }
}
