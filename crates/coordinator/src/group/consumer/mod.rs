//! Consumer groups (KIP-848): the coordinator assigns partitions, and members converge on the assignment one by one.
//!
//! Members, epochs and assignments are durable. `Durable` is a function of the newest record of each key, so it does not depend on
//! what compaction has removed. A `Transition` changes it only by writing a record, which it replays at once so that its next
//! decision sees it. The shard's own replay of that record is then skipped.
//!
//! Between commands, for every group:
//! - `member epoch ≤ target epoch ≤ group epoch`.
//! - A partition is assigned to, or being revoked from, at most one member.
//! - Every member has a session deadline. A member of the consumer protocol has a rebalance deadline exactly while it revokes.
//! - No classic group of the same id is stored.

pub mod command;
pub mod metadata;
pub mod regex;

mod classic_member;
mod describe;
mod downgrade;
mod heartbeat;
mod load;
mod membership;
mod offsets;
mod reconcile;
mod record;
mod replay;
mod subscription;
mod target;
mod transition;
mod upgrade;
mod validate;

#[cfg(test)]
pub(super) mod invariants;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stream_codec::Str;
use stream_types::{Monotonic, WallMillis};

use super::classic::ProtocolCounts;
use crate::JoinProtocol;
use crate::assignor::{Partitions, TopicPartition};
use crate::group::epoch::{INITIAL_EPOCH, JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use crate::group::memory::{MEMBER_BYTES, optional_bytes, protocol_bytes, text_bytes};
use crate::memory::map_bytes;
use metadata::ClusterMetadata;
use transition::Transition;

pub(super) use describe::REBALANCE_STATES;
pub(super) use transition::as_millis;
pub(super) use validate::check_member_size;

/// What one shard needs to serve consumer groups.
#[derive(Debug, Default)]
pub(super) struct ConsumerProtocol {
    /// Until activation: the groups that were replayed.
    hidden: BTreeMap<Str, ConsumerGroup>,
    pub(super) metadata: Option<Arc<dyn ClusterMetadata>>,
    /// False while the shard loads: the groups are then kept, but hidden from all requests.
    is_active: bool,
    /// Until activation: the groups whose newest record is one of a classic group.
    superseded: BTreeSet<Str>,
    /// Records that transitions have replayed and the shard has not.
    replayed_ahead: usize,
}

#[derive(Debug)]
pub(super) struct ConsumerGroup {
    id: Str,
    durable: Durable,
    soft: Soft,
}

#[derive(PartialEq, Debug, Default)]
struct Durable {
    epoch: Option<GroupEpoch>,
    target_epoch: Option<TargetEpoch>,
    members: BTreeMap<Str, Member>,
    targets: BTreeMap<Str, Partitions>,
    assignments: BTreeMap<Str, Assignment>,
    regexes: BTreeMap<Str, RegexTopics>,
    /// Kafka 4.0 wrote this record in place of the metadata hash. It is deleted with the group.
    has_partition_metadata: bool,
    index: Index,
}

/// Derived from the records, so that a heartbeat never visits other members.
#[derive(PartialEq, Debug, Default)]
struct Index {
    /// How many members hold each partition. A compacted log can show two for a while.
    owners: BTreeMap<TopicPartition, usize>,
    /// How many members and regular expressions name each topic.
    topics: BTreeMap<Str, usize>,
    /// How many members subscribe to each regular expression.
    regexes: BTreeMap<Str, usize>,
    /// Instance ids with their member ids.
    instances: BTreeSet<(Str, Str)>,
    classic_count: usize,
    classic_protocols: ProtocolCounts,
}

/// Lost with the shard.
#[derive(Debug, Default)]
struct Soft {
    /// The version of the cluster's metadata that the metadata hash was last compared with.
    metadata_version: Option<u64>,
    /// At which version of the cluster's metadata, and when, each regular expression was last resolved.
    resolved: BTreeMap<Str, (u64, Monotonic)>,
    /// The id of the assignment that is being computed elsewhere, and when it counts as lost.
    job: Option<(u64, Monotonic)>,
    /// How often a new target assignment has disturbed a settled group.
    rebalances: i32,
}

#[derive(Clone, Copy, PartialEq, Debug)]
struct GroupEpoch {
    epoch: i32,
    /// Of the ids and partition counts of the subscribed topics.
    metadata_hash: i64,
}

#[derive(Clone, Copy, PartialEq, Debug)]
struct TargetEpoch {
    epoch: i32,
    /// When the target was computed, or the last member left. Zero if the record does not say.
    timestamp: WallMillis,
}

#[derive(Clone, PartialEq, Debug, Default)]
struct Member {
    instance_id: Option<Str>,
    rack_id: Option<Str>,
    client_id: Str,
    client_host: Str,
    /// Sorted and distinct.
    topics: Arc<[Str]>,
    /// Never empty.
    regex: Option<Str>,
    rebalance_timeout_ms: i32,
    assignor: Option<Str>,
    /// Set for a member that uses JoinGroup and SyncGroup.
    classic: Option<ClassicMember>,
}

#[derive(Clone, PartialEq, Debug)]
struct ClassicMember {
    session_timeout_ms: i32,
    /// Distinct and not empty. In order of preference, but a conversion puts the classic group's protocol first.
    protocols: Vec<JoinProtocol>,
}

/// A member's current assignment. Each partition comes with the member epoch at which it was assigned (KIP-1251).
#[derive(Clone, PartialEq, Debug, Default)]
struct Assignment {
    epoch: i32,
    previous_epoch: i32,
    assigned: BTreeMap<TopicPartition, i32>,
    /// The member keeps its epoch until it confirms that it has given these up.
    revoking: BTreeMap<TopicPartition, i32>,
    /// Whether another member still holds partitions of this member's target.
    is_waiting: bool,
}

#[derive(Clone, PartialEq, Debug)]
struct RegexTopics {
    /// Sorted and distinct.
    topics: Vec<Str>,
    timestamp: WallMillis,
}

impl ConsumerProtocol {
    /// Whether the log has a consumer group of this id that requests do not see yet.
    pub(super) fn is_hidden(&self, group_id: &str) -> bool {
        self.hidden.contains_key(group_id)
    }
}

impl ConsumerGroup {
    fn new(group_id: &Str) -> ConsumerGroup {
        ConsumerGroup { id: group_id.detached(), durable: Durable::default(), soft: Soft::default() }
    }

    pub(super) fn client_of(&self, member_id: &str) -> Option<(&Str, &Str)> {
        self.durable.members.get(member_id).map(|member| (&member.client_id, &member.client_host))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        // The nodes that its maps keep when they are emptied.
        const EMPTIED_MAPS_BYTES: usize = 6 * 1024;

        let Durable { members, regexes, index, .. } = &self.durable;
        let mut bytes = size_of::<Self>() + EMPTIED_MAPS_BYTES + self.id.len();
        for (id, member) in members {
            let protocols = member.classic.as_ref().map_or(0, |classic| protocol_bytes(&classic.protocols));
            let texts = 4 * id.len() + member.client_id.len() + text_bytes(member.topics.iter());
            let optional = optional_bytes([&member.instance_id, &member.rack_id, &member.regex, &member.assignor]);
            bytes += 2 * MEMBER_BYTES + texts + optional + protocols;
        }

        // A partition is in a target, in an assignment and in the index.
        bytes + 3 * map_bytes(&index.owners) + text_bytes(regexes.values().flat_map(|regex| &regex.topics))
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
        self.durable.index.topics.keys().cloned().collect()
    }

    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.durable.index.topics.contains_key(topic)
    }

    /// Since the shard was loaded. Epochs would overstate them: every join raises the epoch.
    pub(super) fn rebalances(&self) -> i32 {
        self.soft.rebalances
    }
}

impl Durable {
    fn epoch(&self) -> i32 {
        self.epoch.map_or(INITIAL_EPOCH, |group| group.epoch)
    }

    fn target_epoch(&self) -> i32 {
        self.target_epoch.map_or(INITIAL_EPOCH, |target| target.epoch)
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

    fn target(&self, member_id: &str) -> &[TopicPartition] {
        self.targets.get(member_id).map_or(&[], |target| target)
    }

    fn static_member(&self, instance_id: &Str) -> Option<&Str> {
        let (found, member_id) = self.index.instances.range((instance_id.clone(), Str::EMPTY)..).next()?;
        (found == instance_id).then_some(member_id)
    }

    /// Whether the member has exactly its target assignment.
    fn is_reconciled(&self, member_id: &str) -> bool {
        let assignment = self.assignment(member_id);
        assignment.epoch == self.target_epoch() && assignment.revoking.is_empty() && !assignment.is_waiting
    }

    fn are_all_reconciled(&self) -> bool {
        self.members.keys().all(|member_id| self.is_reconciled(member_id))
    }
}
