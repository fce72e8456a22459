//! Commands, replies and settings of streams groups.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_codec::stored::streams_group::{
    Endpoint, KeyValue, StreamsGroupMemberMetadataValue, StreamsGroupTopologyValue, TopicInfo,
};

use super::{Task, Tasks};
use crate::Rejection;

/// An application's subtopologies and their topics.
pub type Topology = StreamsGroupTopologyValue;
/// A stream thread.
pub type Member = StreamsGroupMemberMetadataValue;
/// For each task, a sum of offsets in its changelogs.
pub type TaskOffsets = Vec<(Task, i64)>;
/// Partitions by topic name.
pub type Partitions = BTreeMap<Str, BTreeSet<i32>>;
/// Where the tasks of a group can be queried.
pub type Endpoints = Arc<[Arc<EndpointPartitions>]>;
/// Counts against the broker's memory budget until it is dropped.
pub type MemoryCharge = Box<dyn fmt::Debug + Send + Sync>;

/// A command for one streams group.
#[derive(Clone, PartialEq, Debug)]
pub enum StreamsCommand {
    /// Join, stay or leave. The caller has checked it with [`validate`](super::validate).
    Heartbeat(Box<StreamsHeartbeat>),
    /// State, topology and members of the group with this id.
    Describe(Str),
    /// A group id, and why its internal topics could not be created.
    NoteCreationFailure(Str, String),
}

/// The reply to the [`StreamsCommand`] of the same name.
#[derive(Clone, PartialEq, Debug)]
pub enum StreamsReply {
    /// A rejected heartbeat has changed nothing.
    Heartbeat(Result<Accepted, Rejection>),
    /// GROUP_ID_NOT_FOUND also for a group of another type.
    Describe(Result<DescribedStreamsGroup, Rejection>),
    /// It always succeeds.
    NoteCreationFailure,
}

/// A field that is `None` has not changed since the member's last heartbeat.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct StreamsHeartbeat {
    /// The application id.
    pub group_id: Str,
    /// Made by the client.
    pub member_id: Str,
    /// 0 joins, -1 leaves, and -2 leaves until the static member returns.
    pub member_epoch: i32,
    /// Of the endpoint information that the member has.
    pub endpoint_epoch: i32,
    /// Of a static member.
    pub instance_id: Option<Str>,
    /// The client's rack.
    pub rack_id: Option<Str>,
    /// From the request's header.
    pub client_id: Str,
    /// The client's address as Kafka prints it.
    pub client_host: Str,
    /// How long the member may take to revoke tasks.
    pub rebalance_timeout_ms: Option<i32>,
    /// Only when joining.
    pub topology: Option<Topology>,
    /// The tasks that the member runs.
    pub owned: Option<Tasks>,
    /// Shared by the members that have one state directory.
    pub process_id: Option<Str>,
    /// Where the member serves interactive queries.
    pub endpoint: Option<Endpoint>,
    /// The client's `client.tag.*` settings.
    pub client_tags: Option<Vec<KeyValue>>,
    /// How far the state on the member's disk is.
    pub task_offsets: Option<TaskOffsets>,
    /// Where the changelogs end.
    pub task_end_offsets: Option<TaskOffsets>,
    /// Whether all members are to shut down.
    pub shutdown_application: bool,
}

/// What a member is told.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Accepted {
    /// The epoch for the member's next requests.
    pub member_epoch: i32,
    /// `None` for a member that has left.
    pub settings: Option<Arc<StreamsSettings>>,
    /// Always complete: an empty list clears the member's last one.
    pub statuses: Vec<Status>,
    /// `None` if the member knows them.
    pub tasks: Option<Tasks>,
    /// Changes with the endpoint information.
    pub endpoint_epoch: i32,
    /// `None` if the member knows them.
    pub endpoints: Option<Endpoints>,
    /// Internal topics that the caller creates with the member's permissions.
    pub topics_to_create: Vec<TopicInfo>,
}

/// A condition that members should know of.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// Which.
    pub code: StatusCode,
    /// One or two sentences.
    pub detail: String,
}

/// With Kafka's numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StatusCode {
    /// The group has no tasks until they are created.
    MissingSourceTopics = 1,
    /// Partition counts do not fit together.
    IncorrectlyPartitionedTopics = 2,
    /// Repartition or changelog topics have yet to be created.
    MissingInternalTopics = 3,
    /// A member has asked all members to shut down.
    ShutdownApplication = 4,
    /// The next target assignment is not due yet.
    AssignmentDelayed = 5,
    /// The member lacks a tag that the group's configuration names.
    MissingClientTags = 6,
}

/// The input partitions of the tasks behind one endpoint.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct EndpointPartitions {
    /// A process's `application.server`.
    pub endpoint: Endpoint,
    /// Of its active tasks.
    pub active: Partitions,
    /// Of its standby tasks.
    pub standby: Partitions,
}

/// A streams group for its administrator.
#[derive(Clone, PartialEq, Debug)]
pub struct DescribedStreamsGroup {
    /// `Empty`, `NotReady`, `Assigning`, `Reconciling` or `Stable`.
    pub state: &'static str,
    /// Increases when members, topics or settings change.
    pub group_epoch: i32,
    /// The group epoch for which the target assignment was computed.
    pub assignment_epoch: i32,
    /// With the partition counts of the internal topics, where they are known.
    pub topology: Topology,
    /// Those that keep the group from working.
    pub statuses: Vec<Status>,
    /// Sorted by id.
    pub members: Vec<DescribedStreamsMember>,
}

/// A member of a streams group for its administrator.
#[derive(Clone, PartialEq, Debug)]
pub struct DescribedStreamsMember {
    /// Its id.
    pub member_id: Str,
    /// -2 for a static member that has left.
    pub member_epoch: i32,
    /// What it has said about itself.
    pub member: Member,
    /// The tasks that it may run now.
    pub assignment: Tasks,
    /// The tasks that it will have.
    pub target: Tasks,
    /// The input partitions of its active tasks.
    pub partitions: Partitions,
    /// The input partitions of the active tasks of its target.
    pub target_partitions: Partitions,
    /// As last reported.
    pub task_offsets: TaskOffsets,
    /// As last reported.
    pub task_end_offsets: TaskOffsets,
}

/// The broker's `group.streams.*` settings, with a group's own `streams.*` values in their place.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsSettings {
    /// `session.timeout.ms`
    pub session_timeout: Duration,
    /// `heartbeat.interval.ms`
    pub heartbeat_interval: Duration,
    /// `assignment.interval.ms`
    pub assignment_interval: Duration,
    /// `initial.rebalance.delay.ms`
    pub initial_rebalance_delay: Duration,
    /// `task.offset.interval.ms`
    pub task_offset_interval: Duration,
    /// `acceptable.recovery.lag`, which is only passed on to members.
    pub acceptable_recovery_lag: i64,
    /// `num.standby.replicas`
    pub standby_replicas: usize,
    /// `max.size` (members).
    pub size_max: usize,
    /// `rack.aware.assignment.tags`
    pub required_tags: Vec<String>,
}

impl Status {
    pub(super) fn new(code: StatusCode, detail: impl Into<String>) -> Status {
        Status { code, detail: detail.into() }
    }
}
