//! Counts ISR changes and unclean elections by comparing metadata images. One node counts each, so that sums over a cluster are right.

use std::sync::atomic::{AtomicU64, Ordering};

use stream_metadata::{MetadataImage, PartitionImage, TopicChanges};
use stream_types::NodeId;

#[derive(Debug, Default)]
pub(crate) struct PartitionChanges {
    isr_shrinks: AtomicU64,
    isr_expands: AtomicU64,
    unclean_elections: AtomicU64,
}

/// The roles of this node. One that replays old metadata at its start has none.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Roles {
    pub(crate) registered_broker: Option<NodeId>,
    pub(crate) is_active_controller: bool,
}

impl PartitionChanges {
    /// The leader counts a change of the ISR, and the active controller an election.
    pub(crate) fn count(&self, before: &MetadataImage, changes: &TopicChanges<'_>, roles: Roles) {
        let count = |counter: &AtomicU64, happened: bool| counter.fetch_add(happened.into(), Ordering::Relaxed);
        let has_more = |one: &PartitionImage, other: &PartitionImage| one.isr.iter().any(|id| !other.isr.contains(id));
        for topic in &changes.changed {
            let Some(earlier) = before.topics().by_id(topic.id) else { continue };
            for (old, new) in earlier.partitions.values().zip(topic.partitions.values()) {
                if old.leader.is_some() && new.leader.is_some() && new.leader == roles.registered_broker {
                    count(&self.isr_shrinks, has_more(old, new));
                    count(&self.isr_expands, has_more(new, old));
                }
                if let Some(loss) = new.recovery.loss.filter(|_| roles.is_active_controller) {
                    count(&self.unclean_elections, loss.leader_epoch > old.leader_epoch);
                }
            }
        }
    }

    pub(crate) fn isr_shrinks(&self) -> u64 {
        self.isr_shrinks.load(Ordering::Relaxed)
    }

    pub(crate) fn isr_expands(&self) -> u64 {
        self.isr_expands.load(Ordering::Relaxed)
    }

    pub(crate) fn unclean_elections(&self) -> u64 {
        self.unclean_elections.load(Ordering::Relaxed)
    }
}
