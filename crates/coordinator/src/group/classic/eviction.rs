//! A group whose members `restore` has evicted. Their positions may lie beyond what the restored logs had.
//!
//! A member that finds itself evicted rejoins. aiokafka first commits its position without a member id, which an empty group accepts
//! as from a tool. So such commits are refused for a while after a former member was heard, until the group has rebalanced.

use std::time::Duration;

use stream_types::Monotonic;

/// As the leader of an empty group's record, it says that `restore` wrote that. Kafka and earlier releases ignore it.
pub const EVICTED_BY_RESTORE: &str = "hanzo-stream-restore";
const REFUSED_FOR: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, Default)]
pub(in crate::group) struct Eviction {
    former_member_heard: Option<Monotonic>,
}

impl Eviction {
    pub(in crate::group) fn note_former_member(&mut self, now: Monotonic) {
        self.former_member_heard = Some(now);
    }

    pub(in crate::group) fn refuses_commits_without_member(self, now: Monotonic) -> bool {
        self.former_member_heard.is_some_and(|heard| now.since(heard) < REFUSED_FOR)
    }
}
