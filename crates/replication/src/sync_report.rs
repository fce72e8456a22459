//! What a follower reports beside its fetch offset, from `hanzo.version` 7: how far its log is durable.
//!
//! Reports reach the leader on two connections, and a fetch session repeats its last one. So they may arrive in any order, and carry
//! what the leader needs to keep the newest.

use stream_types::Offset;

use crate::leader::FlushPolicy;

/// A follower's syncs of one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SyncReport {
    /// Every record below is durable.
    pub offset: Offset,
    /// How often the follower's process has truncated this log. Only a truncation lowers `offset`.
    pub truncations: u32,
    /// The follower's `hanzo.flush.policy`.
    pub flush_policy: FlushPolicy,
    /// That of its log directory.
    pub speed: SyncSpeed,
}

/// How the syncs of a log directory keep up.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SyncSpeed {
    /// None has taken a second lately.
    #[default]
    Fast,
    /// Some have. Such a replica stays in the ISR, but no other leaves in its favour.
    Delayed,
    /// They stay seconds behind.
    Slow,
}

impl SyncReport {
    /// Whether the same process has sent this before `other`.
    pub(crate) fn is_older_than(self, other: SyncReport) -> bool {
        (self.truncations, self.offset) < (other.truncations, other.offset)
    }
}
