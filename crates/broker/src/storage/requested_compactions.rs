//! The compactions that `topics erase` has requested, which wait neither for a full segment nor for the dirty ratio.
//!
//! They are only in memory. The client repeats its request until the replica is compacted, so a restart or a new replica needs no state.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use stream_client::EraseObstacle;
use stream_types::{Offset, PartitionIndex, Uuid};

type ReplicaId = (Uuid, PartitionIndex);

/// At most one entry for each replica of this broker.
#[derive(Debug, Default)]
pub(crate) struct RequestedCompactions {
    replicas: Mutex<HashMap<ReplicaId, Requested>>,
    has_news: AtomicBool,
}

/// The requests for one replica. Each names the offset below which the log is to be compacted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Requested {
    /// A compaction that reaches this far is worth running, even if later requests have to wait.
    pub(crate) lowest_end: Offset,
    pub(crate) highest_end: Offset,
    /// From the cleaner's last attempt: what has kept it from the records at and after this offset.
    obstacle: Option<(Offset, EraseObstacle)>,
}

impl RequestedCompactions {
    /// Adds a request, and returns what has kept the cleaner from serving it so far.
    pub(crate) fn add(&self, replica: ReplicaId, end: Offset) -> Option<EraseObstacle> {
        let mut replicas = self.replicas.lock();
        let new = Requested { lowest_end: end, highest_end: end, obstacle: None };
        let requested = replicas.entry(replica).or_insert(new);
        requested.lowest_end = requested.lowest_end.min(end);
        requested.highest_end = requested.highest_end.max(end);
        self.has_news.store(true, Ordering::Release);

        let (from, obstacle) = requested.obstacle.as_ref()?;
        (*from < end).then(|| obstacle.clone())
    }

    /// Whether a request has come since the last call.
    pub(crate) fn take_news(&self) -> bool {
        self.has_news.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn get(&self, replica: ReplicaId) -> Option<Requested> {
        self.replicas.lock().get(&replica).cloned()
    }

    /// Replaces the obstacle of a replica that has requests.
    pub(crate) fn set_obstacle(&self, replica: ReplicaId, obstacle: Option<(Offset, EraseObstacle)>) {
        if let Some(requested) = self.replicas.lock().get_mut(&replica) {
            requested.obstacle = obstacle;
        }
    }

    /// Forgets the requests that are served. `compacted_end` is `None` for a replica that this broker no longer has.
    pub(crate) fn prune(&self, compacted_end: impl Fn(ReplicaId) -> Option<Offset>) {
        self.replicas.lock().retain(|replica, requested| {
            let Some(compacted_end) = compacted_end(*replica) else { return false };
            if compacted_end >= requested.lowest_end {
                requested.lowest_end = requested.highest_end;
            }
            compacted_end < requested.highest_end
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLICA: ReplicaId = (Uuid([7; 16]), PartitionIndex(0));

    #[test]
    fn a_request_that_has_to_wait_does_not_hold_up_an_earlier_one() {
        let requests = RequestedCompactions::default();
        let ends = || requests.get(REPLICA).map(|it| (it.lowest_end.get(), it.highest_end.get()));
        assert_eq!(requests.add(REPLICA, Offset(20)), None);
        requests.set_obstacle(REPLICA, Some((Offset(10), EraseObstacle::MinCompactionLag)));
        assert_eq!(requests.add(REPLICA, Offset(20)), Some(EraseObstacle::MinCompactionLag));
        assert_eq!(requests.add(REPLICA, Offset(10)), None);
        assert_eq!(ends(), Some((10, 20)));

        requests.prune(|_| Some(Offset(10)));
        assert_eq!(ends(), Some((20, 20)));
        requests.prune(|_| Some(Offset(20)));
        assert_eq!(ends(), None);
    }
}
