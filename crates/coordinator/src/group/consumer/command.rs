//! Commands and replies of consumer groups.

use stream_codec::Str;
use stream_types::{ErrorCode, Uuid};

pub use super::target::{AssignmentJob, ComputedAssignment};
use crate::assignor::TopicPartition;

/// A member joins, stays or leaves. A field that is `None` has not changed since the member's last heartbeat.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ConsumerHeartbeat {
    /// The group.
    pub group_id: Str,
    /// May be empty when joining, unless `requires_member_id`.
    pub member_id: Str,
    /// The client makes its own member id (KIP-1082): version 1 and later.
    pub requires_member_id: bool,
    /// 0 joins, -1 leaves, and -2 leaves until the static member returns.
    pub member_epoch: i32,
    /// Of a static member.
    pub instance_id: Option<Str>,
    /// The client's rack.
    pub rack_id: Option<Str>,
    /// From the request's header.
    pub client_id: Str,
    /// The client's address as Kafka prints it.
    pub client_host: Str,
    /// How long the member may take to revoke partitions.
    pub rebalance_timeout_ms: Option<i32>,
    /// The subscribed topics.
    pub topics: Option<Vec<Str>>,
    /// The subscribed regular expression. An empty one unsubscribes.
    pub regex: Option<Str>,
    /// The assignor that the member prefers.
    pub assignor: Option<Str>,
    /// The partitions that the member owns.
    pub owned: Option<Vec<TopicPartition>>,
    /// The result of an earlier [`ConsumerHeartbeatReply::ResolveRegex`].
    pub resolved: Option<ResolvedRegex>,
}

/// The topics that match a regular expression and that the member may describe.
#[derive(Clone, PartialEq, Debug)]
pub struct ResolvedRegex {
    /// The expression.
    pub regex: Str,
    /// The names of the topics.
    pub topics: Vec<Str>,
    /// [`ClusterMetadata::version`](crate::ClusterMetadata::version) before the topics were listed.
    pub metadata_version: u64,
}

/// The outcome of a [`ConsumerHeartbeat`].
#[derive(Clone, PartialEq, Debug)]
pub enum ConsumerHeartbeatReply {
    /// The member is in the group, or has left it.
    Accepted(AcceptedHeartbeat),
    /// Nothing has changed.
    Rejected(Rejection),
    /// Nothing has changed. The caller resolves this expression and repeats the command with [`ConsumerHeartbeat::resolved`].
    ResolveRegex(Str),
}

/// What a member is told.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct AcceptedHeartbeat {
    /// As sent, or new.
    pub member_id: Str,
    /// The epoch for the member's next requests.
    pub member_epoch: i32,
    /// Zero for a member that has left.
    pub heartbeat_interval_ms: i32,
    /// The partitions that the member may use, sorted; `None` if the member knows them.
    pub assignment: Option<Vec<TopicPartition>>,
    /// The caller runs this and submits the result as [`GroupCommand::StoreAssignment`](crate::GroupCommand::StoreAssignment).
    pub job: Option<Box<AssignmentJob>>,
}

/// An error code with a message for the client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rejection {
    /// The code.
    pub error: ErrorCode,
    /// The message.
    pub message: String,
}

impl Rejection {
    /// The message is a sentence.
    pub fn new(error: ErrorCode, message: impl Into<String>) -> Rejection {
        Rejection { error, message: message.into() }
    }
}

/// A consumer group for its administrator.
#[derive(Clone, PartialEq, Debug)]
pub struct DescribedConsumerGroup {
    /// `Empty`, `Assigning`, `Reconciling` or `Stable`.
    pub state: &'static str,
    /// Increases when members, subscriptions or the subscribed topics change.
    pub group_epoch: i32,
    /// The group epoch for which the target assignment was computed.
    pub assignment_epoch: i32,
    /// The assignor that most members prefer, or the default.
    pub assignor: &'static str,
    /// Sorted by id.
    pub members: Vec<DescribedConsumer>,
}

/// A member of a consumer group for its administrator.
#[derive(Clone, PartialEq, Debug)]
pub struct DescribedConsumer {
    /// Its id.
    pub member_id: Str,
    /// Of a static member.
    pub instance_id: Option<Str>,
    /// The client's rack.
    pub rack_id: Option<Str>,
    /// -2 for a static member that has left.
    pub member_epoch: i32,
    /// From its request header.
    pub client_id: Str,
    /// Its address.
    pub client_host: Str,
    /// The topics that it subscribes to by name.
    pub topics: Vec<Str>,
    /// The regular expression that it subscribes to.
    pub regex: Option<Str>,
    /// The partitions that it may use now.
    pub assignment: Vec<AssignedTopic>,
    /// The partitions that it will have.
    pub target: Vec<AssignedTopic>,
    /// Whether it uses JoinGroup and SyncGroup.
    pub is_classic: bool,
}

/// Partitions of one topic.
#[derive(Clone, PartialEq, Debug)]
pub struct AssignedTopic {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The topic's name.
    pub name: Str,
    /// Sorted.
    pub partitions: Vec<i32>,
}

/// Groups partitions that are sorted by topic.
pub fn by_topic(partitions: impl IntoIterator<Item = TopicPartition>) -> Vec<(Uuid, Vec<i32>)> {
    let mut topics: Vec<(Uuid, Vec<i32>)> = Vec::new();
    for (topic_id, partition) in partitions {
        match topics.last_mut() {
            Some((last_id, numbers)) if *last_id == topic_id => numbers.push(partition),
            _ => topics.push((topic_id, vec![partition])),
        }
    }
    topics
}
