//! Streams groups (KIP-1071): the coordinator derives tasks from the application's topology, and assigns them to its threads.
//!
//! As in a consumer group, `Durable` is a function of the newest record of each key, and a `Transition` changes it only by
//! writing a record. The `Layout` is derived from the topology and the cluster's topics.
//!
//! Between commands, for every group:
//! - `member epoch ≤ target epoch ≤ group epoch`.
//! - A task is active on, or being revoked as active from, at most one member.
//! - No task is assigned to a member while another member of its process holds it in any role: they share a state directory.
//! - Every member has a session deadline, and a rebalance deadline exactly while it revokes.

mod command;
mod describe;
mod heartbeat;
mod layout;
mod load;
mod membership;
mod memory;
mod offsets;
mod partition_counts;
mod reconcile;
mod replay;
mod target;
mod tasks;
mod transition;
mod validate;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stream_codec::Str;
use stream_codec::stored::streams_group::{StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMetadataValue};
use stream_types::Monotonic;

use crate::group::epoch::{INITIAL_EPOCH, JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use layout::Layout;
use transition::Transition;

pub use command::{
    Accepted, DescribedStreamsGroup, DescribedStreamsMember, EndpointPartitions, Endpoints, Member, MemoryCharge,
    Partitions, Status, StatusCode, StreamsCommand, StreamsHeartbeat, StreamsReply, StreamsSettings, TaskOffsets,
    Topology,
};
pub(super) use describe::NOT_READY;
pub use layout::topic_names;
pub use tasks::{Role, Task, Tasks, by_subtopology, collect_tasks};
pub use validate::{validate, validate_size};

/// The only assignor.
pub const ASSIGNOR: &str = "sticky";

/// What one shard needs to serve streams groups.
#[derive(Debug, Default)]
pub(super) struct StreamsProtocol {
    /// Until activation: the groups that were replayed.
    hidden: BTreeMap<Str, Durable>,
    /// False while the shard loads.
    is_active: bool,
}

#[derive(Debug, Default)]
pub(super) struct StreamsGroup {
    id: Str,
    durable: Durable,
    soft: Soft,
}

#[derive(PartialEq, Debug, Default)]
struct Durable {
    epoch: Option<StreamsGroupMetadataValue>,
    target_epoch: Option<StreamsGroupTargetAssignmentMetadataValue>,
    topology: Option<Topology>,
    members: BTreeMap<Str, Member>,
    targets: BTreeMap<Str, Tasks>,
    assignments: BTreeMap<Str, Assignment>,
    /// An index of `assignments`: the members that have or revoke each task.
    holders: BTreeSet<(Task, Role, Str)>,
    /// An index of `members`: instance ids with their member ids.
    instances: BTreeSet<(Str, Str)>,
    /// The size of `members`.
    member_bytes: usize,
}

/// A member's current assignment. Each task comes with the member epoch at which it was assigned.
#[derive(Clone, PartialEq, Debug, Default)]
struct Assignment {
    epoch: i32,
    previous_epoch: i32,
    assigned: BTreeMap<(Role, Task), i32>,
    /// The member keeps its epoch until it confirms that it has closed these.
    revoking: BTreeMap<(Role, Task), i32>,
    /// Whether other members still hold tasks of this member's target.
    is_waiting: bool,
}

/// Lost with the shard.
#[derive(Debug, Default)]
struct Soft {
    layout: Layout,
    /// The version of the cluster's metadata that the layout was derived from.
    metadata_version: Option<u64>,
    usage: memory::Usage,
    /// Why the last attempt to create internal topics failed, and when.
    creation_failure: Option<(String, Monotonic)>,
    /// The end of the initial rebalance delay.
    assign_after: Monotonic,
    /// The member that has asked the whole application to shut down.
    shutdown_by: Option<Str>,
    progress: BTreeMap<Str, Progress>,
    /// The endpoint information with its epoch; `None` after a change, until the next response needs it.
    endpoints: Option<(i32, Endpoints)>,
    /// Its entries by host and port, so that a change recomputes only one.
    endpoint_entries: BTreeMap<(Str, u16), Arc<EndpointPartitions>>,
    /// How often a new target assignment has disturbed a settled group.
    rebalances: i32,
}

/// What a member has last reported about the state on its disk.
#[derive(Debug, Default)]
struct Progress {
    offsets: TaskOffsets,
    end_offsets: TaskOffsets,
    _charge: Option<MemoryCharge>,
}

impl StreamsGroup {
    pub(super) fn client_of(&self, member_id: &str) -> Option<(&Str, &Str)> {
        self.durable.members.get(member_id).map(|member| (&member.client_id, &member.client_host))
    }

    pub(super) fn member_count(&self) -> usize {
        self.durable.members.len()
    }

    pub(super) fn group_epoch(&self) -> i32 {
        self.durable.epoch()
    }

    pub(super) fn has_members(&self) -> bool {
        !self.durable.members.is_empty()
    }

    pub(super) fn subscribed_topics(&self) -> Vec<Str> {
        self.soft.layout.readers.keys().cloned().collect()
    }

    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.has_members() && self.soft.layout.readers.contains_key(topic)
    }

    /// Since the shard was loaded.
    pub(super) fn rebalances(&self) -> i32 {
        self.soft.rebalances
    }
}

impl Durable {
    fn epoch(&self) -> i32 {
        self.epoch.as_ref().map_or(INITIAL_EPOCH, |group| group.epoch)
    }

    fn target_epoch(&self) -> i32 {
        self.target_epoch.as_ref().map_or(INITIAL_EPOCH, |target| target.assignment_epoch)
    }

    fn assignment(&self, member_id: &str) -> &Assignment {
        static NONE: Assignment = Assignment {
            epoch: JOIN_EPOCH,
            previous_epoch: JOIN_EPOCH,
            assigned: BTreeMap::new(),
            revoking: BTreeMap::new(),
            is_waiting: false,
        };
        self.assignments.get(member_id).unwrap_or(&NONE)
    }

    fn target(&self, member_id: &str) -> &Tasks {
        static NONE: Tasks = Tasks::new();
        self.targets.get(member_id).unwrap_or(&NONE)
    }

    fn static_member(&self, instance_id: &Str) -> Option<&Str> {
        let (found, member_id) = self.instances.range((instance_id.clone(), Str::EMPTY)..).next()?;
        (found == instance_id).then_some(member_id)
    }

    fn is_reconciled(&self, member_id: &str) -> bool {
        let assignment = self.assignment(member_id);
        assignment.epoch == self.target_epoch() && assignment.revoking.is_empty() && !assignment.is_waiting
    }
}
