//! Share groups (KIP-932): members, their assignments, and which share partitions have state.
//!
//! Members share partitions, so an assignment takes effect at each member's next heartbeat, without a revocation. As in a consumer
//! group, `Durable` is a function of the newest record of each key, and a transition replays each record as it writes it.
//!
//! - `member epoch ≤ target epoch ≤ group epoch`.
//! - A partition is assigned only after the share coordinator has initialized its state.
//! - An initialization or deletion is recorded before it is requested, and resumed after a load. A group has one request in flight.

pub mod command;

mod change;
mod describe;
mod heartbeat;
mod load;
mod record;
mod state;
mod target;
mod transition;

use std::collections::{BTreeMap, BTreeSet};

use stream_codec::Str;
use stream_codec::stored::share_group::{
    ShareGroupMemberMetadataValue, ShareGroupMetadataValue, ShareGroupTargetAssignmentMetadataValue,
};
use stream_types::{Now, Uuid, WallMillis};

use super::{Group, Groups};
use crate::group::epoch::INITIAL_EPOCH;
use crate::group::memory::{MEMBER_BYTES, optional_bytes, text_bytes};
use crate::group::namespace::only_classic_groups;
use crate::{GroupReply, Rejection, Step};
use command::{ShareCommand, ShareReply, ShareSettings};
use transition::Transition;

/// Sorted partitions by topic.
type Assignment = BTreeMap<Uuid, Vec<i32>>;

/// What one shard needs to serve share groups.
#[derive(Debug, Default)]
pub(super) struct ShareProtocol {
    /// Until activation: the groups that were replayed.
    hidden: BTreeMap<Str, Durable>,
    /// False while the shard loads.
    is_active: bool,
}

#[derive(Debug)]
pub(super) struct ShareGroup<Token> {
    id: Str,
    durable: Durable,
    /// The version of the cluster's metadata that the subscriptions were last compared with.
    metadata_version: Option<u64>,
    job: Option<state::Job<Token>>,
}

#[derive(PartialEq, Debug, Default)]
struct Durable {
    epoch: Option<ShareGroupMetadataValue>,
    target_epoch: Option<ShareGroupTargetAssignmentMetadataValue>,
    members: BTreeMap<Str, ShareGroupMemberMetadataValue>,
    targets: BTreeMap<Str, Assignment>,
    assignments: BTreeMap<Str, CurrentAssignment>,
    topics: BTreeMap<Uuid, TopicState>,
}

#[derive(PartialEq, Debug)]
struct CurrentAssignment {
    epoch: i32,
    previous_epoch: i32,
    partitions: Assignment,
}

/// Which partitions of a topic have state in the share coordinator.
#[derive(Clone, PartialEq, Debug, Default)]
struct TopicState {
    name: Str,
    initializing: BTreeSet<i32>,
    initialized: BTreeSet<i32>,
    /// Both sets are empty then.
    is_deleting: bool,
}

impl<Token> Groups<Token> {
    pub(super) fn handle_share(
        &mut self,
        now: Now,
        group_id: &Str,
        command: ShareCommand,
        token: Token,
        step: &mut Step<Token>,
    ) {
        let reply = match command {
            ShareCommand::Heartbeat(request) => {
                self.share_heartbeat(now, group_id, &request, step).map(ShareReply::Heartbeat)
            }
            ShareCommand::Describe => self.describe_share_group(group_id).map(ShareReply::Described),
            ShareCommand::ListTopics => self.share_topics(group_id).map(ShareReply::Topics),
            ShareCommand::Change(change) => return self.change_share_group(now, group_id, change, token, step),
            ShareCommand::JobEnded(outcome) => {
                self.end_state_job(now, group_id, outcome, step);
                Ok(ShareReply::Done)
            }
        };
        step.replies.push((token, GroupReply::Share(reply)));
    }

    fn share_group(&self, group_id: &str) -> Option<&ShareGroup<Token>> {
        if let Group::Share(group) = self.groups.get(group_id)? { Some(group) } else { None }
    }

    fn share_settings(&self, group_id: &str) -> Result<ShareSettings, Rejection> {
        Ok(self.consumer.metadata.as_ref().ok_or_else(only_classic_groups)?.share_settings(group_id))
    }
}

impl<Token> ShareGroup<Token> {
    fn new(id: Str, durable: Durable) -> Box<Self> {
        Box::new(ShareGroup { id, durable, metadata_version: None, job: None })
    }

    pub(super) fn client_of(&self, member_id: &str) -> Option<(&Str, &Str)> {
        self.durable.members.get(member_id).map(|member| (&member.client_id, &member.client_host))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        // The first nodes of its maps, which stay when they are emptied.
        const MAPS_BYTES: usize = 6 * 1024;
        const PARTITION_BYTES: usize = 32;

        let mut bytes = size_of::<Self>() + MAPS_BYTES + self.id.len();
        for (id, member) in &self.durable.members {
            bytes += 2 * MEMBER_BYTES + 4 * id.len() + text_bytes(&member.subscribed_topic_names);
            bytes += member.client_id.len() + optional_bytes([&member.rack_id]);
        }
        for topic in self.durable.topics.values() {
            bytes +=
                2 * size_of::<TopicState>() + PARTITION_BYTES * (topic.initializing.len() + topic.initialized.len());
        }
        bytes
    }

    pub(super) fn member_count(&self) -> usize {
        self.durable.members.len()
    }

    pub(super) fn group_epoch(&self) -> i32 {
        self.durable.epoch()
    }

    /// When its members last changed.
    pub(super) fn last_assigned(&self) -> Option<WallMillis> {
        self.durable.target_epoch.as_ref().map(|target| WallMillis(target.assignment_timestamp))
    }

    pub(super) fn state(&self) -> &'static str {
        if self.durable.members.is_empty() { "Empty" } else { "Stable" }
    }
}

impl Durable {
    fn epoch(&self) -> i32 {
        self.epoch.as_ref().map_or(INITIAL_EPOCH, |group| group.epoch)
    }

    fn target_epoch(&self) -> i32 {
        self.target_epoch.as_ref().map_or(INITIAL_EPOCH, |target| target.assignment_epoch.max(INITIAL_EPOCH))
    }

    /// Whether the group has no record.
    fn is_void(&self) -> bool {
        *self == Durable::default()
    }

    /// Also those of whom a change that was cut short has left only an assignment.
    fn recorded_member_ids(&self) -> BTreeSet<Str> {
        self.members.keys().chain(self.targets.keys()).chain(self.assignments.keys()).cloned().collect()
    }
}
