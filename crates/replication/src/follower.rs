//! A follower's state for one partition: its fetch offset, and what each response requires of its log.
//!
//! - `high_watermark ≤ log_end`.
//! - The fetch offset is the log end. A [`SyncReport`] says how much of that is durable, so the follower fetches while it syncs.
//! - Below `hanzo.version` 7 the leader takes the fetch offset as synced. Under `always`, and while a reassignment adds the
//!   replica, the follower then syncs before it fetches.
//! - A follower never truncates below its high watermark, unless the leader's log ends there.

use stream_types::{LeaderEpoch, NodeId, Offset};

use crate::epoch::{EpochEnd, truncation_offset};
use crate::leader::{FlushPolicy, SyncNeed};
use crate::sync_report::{SyncReport, SyncSpeed};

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
    /// `None` below `hanzo.version` 7.
    pub sync: Option<SyncReport>,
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
        /// Whether the leader waits for this follower's syncs, although its policy is `never`.
        requires_sync: bool,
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
    /// Whether the cluster has `hanzo.version` 7.
    reports_syncs: bool,
    /// From the leader's last response.
    is_sync_required: bool,
    truncations: u32,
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
            reports_syncs: false,
            is_sync_required: false,
            truncations: 0,
        }
    }

    /// Continues the count of an earlier follower of this log, whose reports may still be on their way.
    #[must_use]
    pub fn with_truncations(self, truncations: u32) -> Follower {
        Follower { truncations, ..self }
    }

    /// See [`SyncReport::truncations`].
    pub fn truncations(&self) -> u32 {
        self.truncations
    }

    /// The cluster has `hanzo.version` 7. Returns whether that is news, so that a first report is due.
    pub fn report_syncs(&mut self) -> bool {
        !std::mem::replace(&mut self.reports_syncs, true)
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

    /// How soon the log has to be synced.
    pub fn sync_need(&self) -> SyncNeed {
        if self.is_sync_awaited() || self.syncs_before_fetch() {
            SyncNeed::Now
        } else if self.flush_policy == FlushPolicy::Never {
            SyncNeed::Never
        } else {
            SyncNeed::Soon
        }
    }

    /// Whether the log has records that are not durable yet.
    pub fn has_unsynced(&self) -> bool {
        self.synced < self.log_end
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

    /// The next fetch, or none while what was written waits for its sync. The caller adds the log start, and the disk's speed.
    pub fn next_fetch(&self) -> Option<FetchPosition> {
        // Fetching from an offset acknowledges every record below it.
        if self.syncs_before_fetch() && self.has_unsynced() {
            return None;
        }

        let report = SyncReport {
            offset: self.synced,
            truncations: self.truncations,
            flush_policy: self.flush_policy,
            speed: SyncSpeed::Fast,
        };
        Some(FetchPosition {
            leader: self.leader,
            current_leader_epoch: self.epoch,
            fetch_offset: self.log_end,
            last_fetched_epoch: self.last_epoch,
            log_start: Offset::NONE,
            sync: self.reports_syncs.then_some(report),
        })
    }

    /// Whether neither the leader nor the log has changed since the fetch at `position`.
    pub fn is_at(&self, position: FetchPosition) -> bool {
        self.next_fetch()
            .is_some_and(|next| next == FetchPosition { log_start: next.log_start, sync: next.sync, ..position })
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
            FetchResult::Records { high_watermark, requires_sync, .. } => {
                self.is_sync_required = requires_sync;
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

    /// Everything below `offset` is durable here. Returns whether the leader waits to learn that.
    pub fn synced(&mut self, offset: Offset) -> bool {
        let before = self.synced;
        self.synced = before.max(offset.min(self.log_end));
        self.synced > before && self.is_sync_awaited()
    }

    /// Records that the log was truncated or reset, and now ends at `log_end`.
    pub fn truncated(&mut self, log_end: EpochEnd) {
        self.log_end = log_end.end_offset;
        self.last_epoch = log_end.epoch;
        self.synced = self.synced.min(self.log_end);
        self.high_watermark = self.high_watermark.min(self.log_end);
        self.truncations += 1;
    }

    /// Whether the leader waits for this follower's reports.
    fn is_sync_awaited(&self) -> bool {
        self.reports_syncs && (self.flush_policy != FlushPolicy::Never || self.is_sync_required)
    }

    /// Whether it fetches only beyond what it has synced.
    fn syncs_before_fetch(&self) -> bool {
        !self.reports_syncs && (self.flush_policy == FlushPolicy::Always || self.is_adding)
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
            requires_sync: false,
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
    fn below_level_7_nothing_is_fetched_beyond_what_is_synced_under_always() {
        let mut follower = follower(FlushPolicy::Always);
        follower.appended(end(3, 20), Offset(10));
        assert_eq!(follower.next_fetch(), None);
        follower.synced(Offset(20));
        assert_eq!(follower.next_fetch().unwrap().fetch_offset, Offset(20));
    }

    #[test]
    fn below_level_7_a_replica_that_is_being_added_vouches_only_for_what_it_has_synced() {
        for flush_policy in [FlushPolicy::Auto, FlushPolicy::Never] {
            let mut follower = follower(flush_policy);
            follower.set_adding(true);
            follower.appended(end(3, 20), Offset(10));
            assert_eq!(follower.next_fetch(), None);
            follower.set_adding(false);
            assert_eq!(follower.next_fetch().unwrap().fetch_offset, Offset(20));
        }
    }

    /// The fetch offset, and the synced offset with its count of truncations.
    fn offsets(follower: &Follower) -> (i64, i64, u32) {
        let position = follower.next_fetch().unwrap();
        let report = position.sync.unwrap();
        (position.fetch_offset.get(), report.offset.get(), report.truncations)
    }

    #[test]
    fn a_follower_fetches_while_it_syncs_and_a_truncation_lowers_its_report() {
        for flush_policy in [FlushPolicy::Auto, FlushPolicy::Always] {
            let mut follower = follower(flush_policy);
            follower.report_syncs();
            follower.set_adding(true);
            follower.appended(end(3, 20), Offset(10));
            assert_eq!((offsets(&follower), follower.sync_need()), ((20, 10, 0), SyncNeed::Now));

            // The response to a Fetch from before the end of the sync still applies.
            let position = follower.next_fetch().unwrap();
            assert!(follower.synced(Offset(20)));
            assert!(!follower.synced(Offset(20)));
            assert!(follower.is_at(position));
            assert_eq!(offsets(&follower), (20, 20, 0));

            follower.truncated(end(2, 8));
            follower.appended(end(3, 20), Offset(8));
            assert_eq!(offsets(&follower), (20, 8, 1));
        }
    }

    #[test]
    fn under_never_a_follower_syncs_while_its_leader_requires_it() {
        let mut follower = follower(FlushPolicy::Never);
        follower.report_syncs();
        for (requires_sync, need) in [(false, SyncNeed::Never), (true, SyncNeed::Now), (false, SyncNeed::Never)] {
            let (high_watermark, log_start) = (Offset(6), Offset(0));
            let response =
                FetchResult::Records { high_watermark, log_start, tombstone_horizon: log_start, requires_sync };
            follower.process_response(follower.next_fetch().unwrap(), response, None);
            assert_eq!(follower.sync_need(), need);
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
