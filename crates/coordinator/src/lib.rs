//! Coordinators over the partitions of their topic.
//!
//! A [`Machine`], [`Groups`], [`share_state::ShareStates`] or [`transaction::Transactions`], is asked to handle commands, answers with records and replies, and changes durably only
//! where records are replayed. [`Shards`] runs machines over the partitions that a broker leads: it knows which offsets their
//! records get, which replies wait for them, and when a partition has to be read again.

pub mod group;
pub mod re2;
pub mod share_state;
pub mod transaction;

mod assignor;
mod config;
mod error;
mod event;
mod load;
mod machine;
mod marker;
mod memory;
mod partition;
mod random;
mod record;
mod shard;
mod shards;
mod standstill;
mod step;
mod timers;

pub use assignor::{Assignor, TopicPartition as AssignedPartition};
pub use config::GroupConfig;
pub use error::CoordinatorError;
pub use event::{CoordinatorEvent, ExpiredOffset, MemberTimeout, RebalanceCause};
pub use group::Groups;
pub use group::command::{
    CommitOffsets, CommitPartition, CommitTopic, DeleteGroup, DeleteOffsets, DescribeGroup, FetchOffsets, FetchTopic,
    GroupCommand, Heartbeat, JoinGroup, JoinProtocol, LeaveGroup, LeavingMember, ListGroups, SyncAssignment, SyncGroup,
    TopicPartitions, TopicsDeleted,
};
pub use group::consumer::command::{
    AcceptedHeartbeat, AssignedTopic, AssignmentJob, ComputedAssignment, ConsumerHeartbeat, ConsumerHeartbeatReply,
    DescribedConsumer, DescribedConsumerGroup, Rejection, ResolvedRegex, by_topic,
};
pub use group::consumer::metadata::{ClusterMetadata, ConsumerSettings};
pub use group::consumer::regex::TopicRegex;
pub use group::list::OffsetActivity;
pub use group::logs_truncated::TruncatedLog;
pub use group::namespace::GroupType;
pub use group::producers::TxnGuard;
pub use group::reply::{
    CommitReply, CommittedTopic, DeleteOffsetsReply, DescribeReply, DescribedMember, FetchReply, FetchedPartition,
    FetchedTopic, GroupReply, JoinMember, JoinReply, LeaveReply, LeftMember, ListedGroup, PartitionResult, SyncReply,
    TopicResults,
};
pub use group::share::command as share;
pub use load::{Load, LoadError, LoadId};
pub use machine::Machine;
pub use marker::{TxnMarker, TxnProducer};
pub use memory::{Growth, IdleId, MemoryUse};
pub use partition::partition_for_group;
pub use shard::Append;
pub use shards::{Effects, Leadership, LogState, Notice, OpenLog, Replies, Shards};
pub use step::{CoordinatorRecord, Step, StepKind};
