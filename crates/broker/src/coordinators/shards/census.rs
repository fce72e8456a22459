//! Counts of this coordinator's groups, for metrics and the console.

use std::collections::BTreeMap;

use stream_coordinator::RebalanceCause;
use stream_types::WallMillis;

use super::GroupCoordinator;

#[derive(Debug, Default)]
pub(crate) struct Census {
    /// Groups by state.
    pub(crate) states: BTreeMap<Box<str>, usize>,
    /// Members that wait for their JoinGroup response.
    pub(crate) joining: usize,
    /// Members that wait for their SyncGroup response.
    pub(crate) syncing: usize,
}

impl GroupCoordinator {
    /// Blocks: not for tasks.
    pub(crate) fn census(&self) -> Census {
        let parts = self.inspect(|shards| {
            let mut census = Census::default();
            for machine in shards.machines() {
                machine.groups().for_each(|group| *census.states.entry((&*group.state).into()).or_default() += 1);
                let (joining, syncing) = machine.waiting_members();
                census.joining += joining;
                census.syncing += syncing;
            }
            census
        });
        let mut whole = Census::default();
        for part in parts {
            whole.joining += part.joining;
            whole.syncing += part.syncing;
            for (state, count) in part.states {
                *whole.states.entry(state).or_default() += count;
            }
        }
        whole
    }

    /// Each group with its number of members. Blocks: not for tasks.
    pub(crate) fn member_counts(&self) -> BTreeMap<Box<str>, usize> {
        let parts = self.inspect(|shards| {
            let counts = shards.machines().flat_map(|machine| machine.member_counts());
            counts.map(|(group, count)| ((&**group).into(), count)).collect::<Vec<_>>()
        });
        parts.into_iter().flatten().collect()
    }

    /// Newest first. Blocks: not for tasks.
    pub(crate) fn last_rebalances(&self, group: &str) -> Vec<(WallMillis, RebalanceCause)> {
        let Some(shard) = self.partition_of(group) else { return Vec::new() };
        let group = group.to_owned();
        self.inspect_shard(shard.get(), move |machine| machine.last_rebalances(&group)).unwrap_or_default()
    }

    /// Each group with its generation, which every rebalance increases. Blocks: not for tasks.
    pub(crate) fn generations(&self) -> Vec<(Box<str>, i32)> {
        let parts = self.inspect(|shards| {
            let generations = shards.machines().flat_map(|machine| machine.generations());
            generations.map(|(group, generation)| ((&**group).into(), generation)).collect::<Vec<_>>()
        });
        parts.into_iter().flatten().collect()
    }
}
