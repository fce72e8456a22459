//! A replica whose syncs stay seconds behind leaves the ISR, and yields if it leads.
//!
//! One slow member of three delays no commit, but the next failure would make every commit wait for it. Each broker measures its own
//! disks, and reports the result with its synced offsets. A slow replica is given up only in favour of enough fast ones, so
//! nothing changes when all disks are slow.

use stream_types::NodeId;

use crate::leader::Leader;
use crate::sync_report::SyncSpeed;

/// So many fast members have to remain, and at least `min.insync.replicas`.
const FAST_MEMBERS_MIN: usize = 2;

impl<Token> Leader<Token> {
    /// Sets the speed of this replica's log directory.
    pub fn set_sync_speed(&mut self, speed: SyncSpeed) {
        self.speed = speed;
    }

    /// Whether this leader should step aside for a faster replica.
    pub fn is_too_slow_to_lead(&self) -> bool {
        self.is_too_slow_to_stay(self.node)
    }

    /// Whether this member should leave. An idle partition keeps its ISR: nothing waits there, and the speeds may be outdated.
    pub(crate) fn is_too_slow_to_stay(&self, node: NodeId) -> bool {
        self.is_too_slow_to_join(node) && self.synced_by(node) < self.log_end
    }

    pub(crate) fn is_too_slow_to_join(&self, node: NodeId) -> bool {
        if self.speed_of(node) != Some(SyncSpeed::Slow) || !self.counts_syncs() {
            return false;
        }

        let fast_members = self.isr.iter().filter(|member| self.speed_of(**member) == Some(SyncSpeed::Fast));
        fast_members.count() >= FAST_MEMBERS_MIN.max(self.min_insync_replicas)
    }

    pub(crate) fn has_slow_follower_in_sync(&self) -> bool {
        self.isr.iter().any(|node| *node != self.node && self.speed_of(*node) == Some(SyncSpeed::Slow))
    }

    /// `None` for a follower that has not reported.
    fn speed_of(&self, node: NodeId) -> Option<SyncSpeed> {
        if node == self.node {
            return Some(self.speed);
        }
        Some(self.followers.get(&node)?.sync_report()?.speed)
    }
}
