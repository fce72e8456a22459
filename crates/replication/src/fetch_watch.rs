//! When a leader yields because no follower can fetch from it.
//!
//! Any Fetch of a broker counts for all its partitions, also an empty one: a follower that reaches this broker and does not replicate
//! has a problem of its own. Ticks are counted instead of time, so that a paused leader does not blame its port.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stream_types::{LeaderEpoch, Monotonic, NodeId};

use crate::PartitionKey;

/// How long the ISR is kept after the session, for the controller to elect one of its members.
const ELECTION_WAIT: Duration = Duration::from_secs(2);
/// How long a former leader reports unless it is the preferred one. Followers probe only that one, so no Fetch may ever come.
const UNPROBED_MAX: Duration = Duration::from_secs(120);

/// A partition of this broker, none of whose other replicas fetches from it.
#[derive(Clone, Copy, Debug)]
pub struct Unfetched {
    /// Which one.
    pub key: PartitionKey,
    /// Set if this broker leads.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The members of the ISR other than this broker.
    pub others_in_sync: usize,
    /// Whether this broker is the preferred leader.
    pub is_preferred: bool,
}

/// The fetches that one broker gets, and the partitions that get none.
#[derive(Debug)]
pub struct FetchWatch {
    session: Duration,
    /// Until when each follower's last Fetch may wait here.
    fetching: BTreeMap<NodeId, Monotonic>,
    /// Each with the time for which it has been so, in its current role.
    unfetched: BTreeMap<PartitionKey, (Unfetched, Duration)>,
}

impl FetchWatch {
    /// The shortest time between two calls of [`FetchWatch::tick`].
    pub const TICK: Duration = Duration::from_millis(250);

    /// `session` is `broker.session.timeout.ms`.
    pub fn new(session: Duration) -> FetchWatch {
        FetchWatch { session, fetching: BTreeMap::new(), unfetched: BTreeMap::new() }
    }

    /// A follower has sent a Fetch. Its next one is not due before `waits_until`.
    pub fn record_fetch(&mut self, follower: NodeId, waits_until: Monotonic) {
        self.fetching.insert(follower, waits_until);
    }

    /// The brokers that have been fetching since the last call.
    pub fn take_fetching(&mut self, now: Monotonic) -> BTreeSet<NodeId> {
        let fetching = self.fetching.keys().copied().collect();
        self.fetching.retain(|_, waits_until| *waits_until > now);
        fetching
    }

    /// Takes the partitions that have no replica on any of those brokers.
    pub fn tick(&mut self, partitions: Vec<Unfetched>) {
        let before = std::mem::take(&mut self.unfetched);
        for partition in partitions {
            let leads = partition.leader_epoch.is_some();
            let elapsed = match before.get(&partition.key) {
                Some((known, elapsed)) if known.leader_epoch == partition.leader_epoch => *elapsed + Self::TICK,
                // It was just elected, or has just yielded.
                _ if leads => Duration::ZERO,
                Some((_, elapsed)) if *elapsed > self.session => Duration::ZERO,
                _ => continue,
            };
            if partition.others_in_sync > 0 && (leads || partition.is_preferred || elapsed < UNPROBED_MAX) {
                self.unfetched.insert(partition.key, (partition, elapsed));
            }
        }
    }

    /// The partitions that this broker should not be given. A leader reports early, so that if all brokers are cut off alike, the
    /// controller knows that before the first one yields.
    pub fn obstructed(&self) -> Vec<PartitionKey> {
        let all = self.unfetched.values();
        let reported =
            all.filter(|(partition, elapsed)| partition.leader_epoch.is_none() || *elapsed > self.session / 2);
        reported.map(|(partition, _)| partition.key).collect()
    }

    /// Those of them that it leads, and gives up.
    pub fn yielded(&self) -> Vec<(PartitionKey, LeaderEpoch)> {
        let due = self.unfetched.values().filter(|(_, elapsed)| *elapsed > self.session);
        due.filter_map(|(partition, _)| Some((partition.key, partition.leader_epoch?))).collect()
    }

    /// Whether lagging followers stay in the ISR for now. If several fall silent together, the leader is the likelier cause, and a short
    /// `replica.lag.time.max.ms` must not remove all that could replace it.
    pub fn keeps_isr(&self, key: PartitionKey) -> bool {
        self.unfetched.get(&key).is_some_and(|(partition, elapsed)| {
            partition.others_in_sync > 1 && *elapsed <= self.session + ELECTION_WAIT
        })
    }
}

#[cfg(test)]
mod tests {
    use stream_types::{PartitionIndex, Uuid};

    use super::*;

    const KEY: PartitionKey = (Uuid::ZERO, PartitionIndex(0));

    /// After so many ticks in this epoch: whether the partition is reported, and whether it is given up.
    fn after(watch: &mut FetchWatch, ticks: u32, epoch: Option<i32>) -> (bool, bool) {
        let partition =
            Unfetched { key: KEY, leader_epoch: epoch.map(LeaderEpoch), others_in_sync: 2, is_preferred: true };
        (0..ticks).for_each(|_| watch.tick(vec![partition]));
        (!watch.obstructed().is_empty(), !watch.yielded().is_empty())
    }

    #[test]
    fn a_leader_yields_after_more_than_a_session_since_its_election() {
        let watch = &mut FetchWatch::new(FetchWatch::TICK * 8);
        assert_eq!(after(watch, 100, None), (false, false));
        assert_eq!(after(watch, 9, Some(1)), (true, false));
        assert_eq!(after(watch, 9, Some(2)), (true, false));
        assert_eq!(after(watch, 1, Some(2)), (true, true));
        assert!(watch.keeps_isr(KEY));
        after(watch, 8, Some(2));
        assert!(!watch.keeps_isr(KEY), "the controller has found no successor");
    }

    #[test]
    fn a_former_leader_reports_until_a_fetch_arrives() {
        let watch = &mut FetchWatch::new(FetchWatch::TICK * 8);
        after(watch, 10, Some(1));
        assert_eq!(after(watch, 10_000, None), (true, false));
        watch.tick(Vec::new());
        assert_eq!(after(watch, 1, None), (false, false));
    }

    #[test]
    fn a_fetch_counts_while_it_waits() {
        let mut watch = FetchWatch::new(Duration::from_secs(2));
        watch.record_fetch(NodeId(2), Monotonic::from_millis(5_000));
        assert_eq!([4_900, 5_150, 5_400].map(|now| watch.take_fetching(Monotonic::from_millis(now)).len()), [1, 1, 0]);
    }
}
