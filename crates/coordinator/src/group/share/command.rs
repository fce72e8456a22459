//! Commands, replies and settings of share groups.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use stream_codec::Str;
use stream_types::share::StateOperation;
use stream_types::{ErrorCode, Offset, Uuid};

use crate::assignor::TopicPartition;
use crate::{AcceptedHeartbeat, AssignedTopic};

/// The name of the only assignor.
pub const ASSIGNOR: &str = "simple";

/// The broker's `group.share.*` settings, with a group's own `share.*` values in their place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShareSettings {
    /// `session.timeout.ms`
    pub session_timeout: Duration,
    /// `heartbeat.interval.ms`
    pub heartbeat_interval: Duration,
    /// `assignment.interval.ms`: the shortest time between two target assignments.
    pub assignment_interval: Duration,
    /// `max.size` (members).
    pub size_max: usize,
}

/// A command to one share group.
#[derive(Clone, PartialEq, Debug)]
pub enum ShareCommand {
    /// A member joins, stays or leaves.
    Heartbeat(ShareHeartbeat),
    /// State and members.
    Describe,
    /// The partitions that have state.
    ListTopics,
    /// The reply waits for the share coordinator. While another change is under way it is COORDINATOR_LOAD_IN_PROGRESS.
    Change(ShareChange),
    /// The response to a [`StateJob`].
    JobEnded(JobOutcome),
}

/// A field that is `None` has not changed since the member's last heartbeat.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ShareHeartbeat {
    /// Made by the client.
    pub member_id: Str,
    /// 0 joins, and -1 leaves.
    pub member_epoch: i32,
    /// The client's rack.
    pub rack_id: Option<Str>,
    /// From the request's header.
    pub client_id: Str,
    /// The client's address as Kafka prints it.
    pub client_host: Str,
    /// The subscribed topics.
    pub topics: Option<Vec<Str>>,
}

/// A change of the state of a group's partitions.
#[derive(Clone, PartialEq, Debug)]
pub enum ShareChange {
    /// Creates what is missing of the group and of its state in this topic.
    Subscribe(Uuid),
    /// The same, but only if the group has the topic already.
    Repair(Uuid),
    /// Sets start offsets of an empty group, which is created if it is missing.
    Reset(BTreeMap<TopicPartition, Offset>),
    /// The same in a topic that is being restored. The group may have members, because none can read that topic yet.
    Restore(BTreeMap<TopicPartition, Offset>),
    /// Deletes the state of an empty group in these topics.
    DeleteTopics(Vec<Uuid>),
    /// Deletes an empty group. The reply is that of DeleteGroups.
    DeleteGroup,
}

/// The result of a [`ShareCommand`].
#[derive(Clone, PartialEq, Debug)]
pub enum ShareReply {
    /// To `Heartbeat`.
    Heartbeat(AcceptedHeartbeat),
    /// To `Describe`.
    Described(DescribedShareGroup),
    /// To `ListTopics`, sorted by name.
    Topics(Vec<AssignedTopic>),
    /// To the others.
    Done,
}

/// What a group needs from the share coordinator.
///
/// After a load every group may have one, and they wait for their turn. So a job does not grow with the partitions of its topics.
#[derive(Clone, PartialEq, Debug)]
pub struct StateJob {
    /// The group.
    pub group_id: Str,
    ranges: Vec<OperationRange>,
}

/// One operation for consecutive partitions.
#[derive(Clone, PartialEq, Debug)]
struct OperationRange {
    topic_id: Uuid,
    partitions: RangeInclusive<i32>,
    operation: StateOperation,
}

/// How a [`StateJob`] ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JobOutcome {
    /// Every operation is committed.
    Committed,
    /// Some state has this epoch, which the group has not passed: the group was lost, or restored from an older backup than its state.
    Fenced(i32),
    /// Any of the operations may have taken effect.
    Failed(ErrorCode),
}

/// A share group for its administrator.
#[derive(Clone, PartialEq, Debug)]
pub struct DescribedShareGroup {
    /// `Empty` or `Stable`.
    pub state: &'static str,
    /// Increases when members, subscriptions, topics or start offsets change.
    pub group_epoch: i32,
    /// The group epoch for which the target assignment was computed.
    pub assignment_epoch: i32,
    /// Sorted by id.
    pub members: Vec<DescribedShareMember>,
}

/// A member of a share group for its administrator.
#[derive(Clone, PartialEq, Debug)]
pub struct DescribedShareMember {
    /// Its id.
    pub member_id: Str,
    /// The client's rack.
    pub rack_id: Option<Str>,
    /// The target epoch that it has reached.
    pub member_epoch: i32,
    /// From its request header.
    pub client_id: Str,
    /// Its address.
    pub client_host: Str,
    /// The subscribed topics.
    pub topics: Vec<Str>,
    /// The partitions that it fetches.
    pub assignment: Vec<AssignedTopic>,
}

impl StateJob {
    pub(super) fn new(group_id: Str, operations: BTreeMap<TopicPartition, StateOperation>) -> StateJob {
        let mut ranges: Vec<OperationRange> = Vec::new();
        for ((topic_id, partition), operation) in operations {
            if let Some(last) = ranges.last_mut()
                && last.topic_id == topic_id
                && last.partitions.end().checked_add(1) == Some(partition)
                && last.operation == operation
            {
                last.partitions = *last.partitions.start()..=partition;
            } else {
                ranges.push(OperationRange { topic_id, partitions: partition..=partition, operation });
            }
        }
        StateJob { group_id, ranges }
    }

    /// Its initializations and deletions, sorted by partition.
    pub fn operations(&self) -> impl Iterator<Item = (TopicPartition, &StateOperation)> {
        self.ranges.iter().flat_map(|range| {
            range.partitions.clone().map(move |partition| ((range.topic_id, partition), &range.operation))
        })
    }
}

impl ShareCommand {
    pub(crate) fn weight(&self) -> usize {
        match self {
            ShareCommand::Heartbeat(heartbeat) => 1 + heartbeat.topics.as_ref().map_or(0, Vec::len),
            ShareCommand::Describe | ShareCommand::ListTopics => 1,
            ShareCommand::Change(_) | ShareCommand::JobEnded(_) => usize::MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_keeps_every_operation_and_does_not_grow_with_the_partitions() {
        let (first, second) = (Uuid([1; 16]), Uuid([2; 16]));
        let delete = |state_epoch| StateOperation::Delete { state_epoch };
        let mut operations: BTreeMap<_, _> = (0..1000).map(|partition| ((first, partition), delete(1))).collect();
        // Another operation, another topic and a gap each begin a range.
        operations.extend([((first, 1000), delete(2)), ((second, 1001), delete(2)), ((second, 1003), delete(2))]);

        let job = StateJob::new("workers".into(), operations.clone());

        assert_eq!(job.ranges.len(), 4);
        assert!(job.operations().eq(operations.iter().map(|(partition, operation)| (*partition, operation))));
    }
}
