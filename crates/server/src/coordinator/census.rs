//! A snapshot of this coordinator's groups and committed offsets, for metrics and the console.

use std::collections::BTreeMap;

use stream_coordinator::{GroupReply, Groups};
use stream_types::{Offset, PartitionIndex, Uuid};

use super::{GroupCoordinator, ReplyTo};

/// What the groups of some shards have committed, and the states they are in.
#[derive(Debug, Default)]
pub(crate) struct Census {
    pub(crate) committed: Vec<Committed>,
    /// Groups by state.
    pub(crate) states: BTreeMap<Box<str>, usize>,
    /// Each group with its generation, which every rebalance moves on.
    pub(crate) generations: Vec<(Box<str>, i32)>,
    /// Members that wait for their JoinGroup answer.
    pub(crate) joining: usize,
    /// Members that wait for their SyncGroup answer.
    pub(crate) syncing: usize,
}

/// A committed offset.
#[derive(Debug)]
pub(crate) struct Committed {
    pub(crate) group: Box<str>,
    pub(crate) topic: Box<str>,
    /// Zero where the record does not say.
    pub(crate) topic_id: Uuid,
    pub(crate) partition: PartitionIndex,
    pub(crate) offset: Offset,
}

impl Census {
    /// Adds the groups of one shard.
    pub(super) fn add(&mut self, machine: &Groups<ReplyTo<GroupReply>>) {
        for group in machine.groups() {
            *self.states.entry((&*group.state).into()).or_default() += 1;
        }
        self.generations.extend(machine.generations().map(|(group, generation)| ((&**group).into(), generation)));
        let (joining, syncing) = machine.waiting_members();
        self.joining += joining;
        self.syncing += syncing;
        let committed = machine.committed_offsets().map(|(group, (topic, topic_id), partition, offset)| Committed {
            group: (&**group).into(),
            topic: (&**topic).into(),
            topic_id,
            partition,
            offset,
        });
        self.committed.extend(committed);
    }
}

impl GroupCoordinator {
    /// Asks every owner, which takes it as long as copying its committed offsets does. Blocks: not for tasks.
    pub(crate) fn census(&self) -> Census {
        let parts = self.inspect(|shards| {
            let mut census = Census::default();
            shards.machines().for_each(|machine| census.add(machine));
            census
        });
        let mut whole = Census::default();
        for part in parts {
            whole.committed.extend(part.committed);
            whole.generations.extend(part.generations);
            whole.joining += part.joining;
            whole.syncing += part.syncing;
            for (state, count) in part.states {
                *whole.states.entry(state).or_default() += count;
            }
        }
        whole
    }
}
