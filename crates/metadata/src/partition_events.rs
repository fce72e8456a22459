//! The elections and ISR changes between two images, with their causes.
//!
//! Kafka's records carry no cause. But the controller changes a broker's registration in the same entry as its partitions, so every node
//! can tell the cause from what else has changed.

use std::fmt;

use stream_types::NodeId;

use crate::{MetadataImage, PartitionImage};

/// What has happened to one partition. Partitions that changed together have equal events.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PartitionEvent {
    /// The partition has another leader, or none.
    Election {
        leader: Option<NodeId>,
        cause: ElectionCause,
    },
    IsrShrink {
        replica: NodeId,
        cause: RemovalCause,
    },
    IsrExpand {
        replica: NodeId,
    },
}

/// Why the leader has changed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ElectionCause {
    /// The previous leader cannot lead any more.
    Failover { previous: NodeId, cause: RemovalCause },
    /// The first replica leads, and the previous leader is still in sync.
    Preferred { previous: NodeId },
    /// There was no leader.
    Recovery,
    /// The new leader may lack committed records.
    Unclean,
}

/// Why a replica no longer leads, or is no longer in sync.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RemovalCause {
    ControlledShutdown,
    Fenced,
    Restarted,
    Reassigned,
    /// Its own broker or the leader has asked for it, and has logged why.
    Requested,
}

/// The events of a partition that is `old` in the image `before`, and `new` in `after`.
pub fn between(
    before: &MetadataImage,
    old: &PartitionImage,
    after: &MetadataImage,
    new: &PartitionImage,
) -> Vec<PartitionEvent> {
    let removal = |replica: NodeId| match after.broker(replica) {
        _ if !new.replicas.contains(&replica) => RemovalCause::Reassigned,
        Some(broker) if before.broker(replica).is_some_and(|earlier| earlier.epoch != broker.epoch) => {
            RemovalCause::Restarted
        }
        Some(broker) if broker.in_controlled_shutdown => RemovalCause::ControlledShutdown,
        Some(broker) if !broker.fenced => RemovalCause::Requested,
        _ => RemovalCause::Fenced,
    };
    let mut events = Vec::new();
    if new.leader != old.leader {
        let cause = match old.leader {
            _ if new.recovery.loss.is_some_and(|loss| loss.leader_epoch > old.leader_epoch) => ElectionCause::Unclean,
            None => ElectionCause::Recovery,
            Some(previous) if new.leader == new.replicas.first().copied() && new.isr.contains(&previous) => {
                ElectionCause::Preferred { previous }
            }
            Some(previous) => ElectionCause::Failover { previous, cause: removal(previous) },
        };
        events.push(PartitionEvent::Election { leader: new.leader, cause });
    }
    // The election explains what happened to the two leaders.
    for &replica in old.isr.iter().filter(|replica| !new.isr.contains(replica) && Some(**replica) != old.leader) {
        events.push(PartitionEvent::IsrShrink { replica, cause: removal(replica) });
    }
    for &replica in new.isr.iter().filter(|replica| !old.isr.contains(replica) && Some(**replica) != new.leader) {
        events.push(PartitionEvent::IsrExpand { replica });
    }
    events
}

impl fmt::Display for PartitionEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PartitionEvent::Election { leader: Some(leader), cause } => {
                write!(f, "broker {leader} elected leader: {cause}")
            }
            PartitionEvent::Election { leader: None, cause } => write!(f, "no leader: {cause}"),
            PartitionEvent::IsrShrink { replica, cause } => write!(f, "ISR shrinks: broker {replica} {cause}"),
            PartitionEvent::IsrExpand { replica } => write!(f, "ISR expands: broker {replica} has caught up"),
        }
    }
}

impl fmt::Display for ElectionCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ElectionCause::Failover { previous, cause } => write!(f, "broker {previous} {cause}"),
            ElectionCause::Preferred { previous } => write!(f, "it is preferred to broker {previous}"),
            ElectionCause::Recovery => f.write_str("the partition was offline"),
            ElectionCause::Unclean => f.write_str("no complete replica was available"),
        }
    }
}

impl fmt::Display for RemovalCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            RemovalCause::ControlledShutdown => "is in controlled shutdown",
            RemovalCause::Fenced => "is fenced",
            RemovalCause::Restarted => "has restarted",
            RemovalCause::Reassigned => "was removed by a reassignment",
            RemovalCause::Requested => "lags or has a storage or network problem",
        })
    }
}
