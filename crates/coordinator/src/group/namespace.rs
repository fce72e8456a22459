//! An id names one group, of one of four types.
//!
//! A log can hold two types for an id: earlier releases kept the share and streams groups that they adopted from Kafka without serving
//! them, and let classic groups take their ids. The later type wins, and the other is deleted.

use stream_codec::Str;
use stream_types::{ErrorCode, Now};

use super::{Group, Groups};
use crate::{CoordinatorRecord, Rejection, Step, record};

/// The protocol of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GroupType {
    /// JoinGroup and SyncGroup, or only committed offsets.
    Classic,
    /// KIP-848.
    Consumer,
    /// KIP-932.
    Share,
    /// KIP-1071.
    Streams,
}

impl GroupType {
    pub(super) const ALL: [GroupType; 4] =
        [GroupType::Classic, GroupType::Consumer, GroupType::Share, GroupType::Streams];

    /// As in ListGroups.
    pub fn name(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
            GroupType::Streams => "streams",
        }
    }
}

/// The response of a machine without [`Groups::with_metadata`] to any other protocol.
pub(super) fn only_classic_groups() -> Rejection {
    Rejection::new(ErrorCode::UnsupportedVersion, "This coordinator serves only classic groups.")
}

impl<Token> Groups<Token> {
    pub(super) fn type_of(&self, group_id: &str) -> Option<GroupType> {
        self.groups.get(group_id).map(Group::group_type)
    }

    /// For a request whose type of group does not have the id.
    pub(super) fn group_not_found(&self, group_id: &str) -> Rejection {
        let message = match self.type_of(group_id) {
            Some(other) => format!("Group {group_id} is a {} group.", other.name()),
            None => format!("Group {group_id} not found."),
        };
        Rejection::new(ErrorCode::GroupIdNotFound, message)
    }

    /// Shows the replayed groups that are not classic ones.
    pub(super) fn activate_groups(&mut self, now: Now, step: &mut Step<Token>) {
        if self.consumer.metadata.is_none() {
            return;
        }

        self.activate_consumer_groups(now, step);
        self.activate_share_groups(now, step);
        self.activate_streams_groups(now, step);
    }

    /// Frees the id for a replayed share or streams group. If a later group has it, writes `tombstones` instead and returns false.
    pub(super) fn claim_id(
        &mut self,
        now: Now,
        group_id: &Str,
        claimant: GroupType,
        step: &mut Step<Token>,
        tombstones: impl FnOnce() -> Vec<CoordinatorRecord>,
    ) -> bool {
        let is_superseded = self.superseded.remove(group_id);
        let Some(holder) = self.type_of(group_id) else { return true };
        let classic = self.stored.get(group_id).filter(|_| holder == GroupType::Classic);
        let classic = classic.map(|value| record::group_metadata(group_id, value));
        if classic.is_some() {
            // Also if the classic group wins: Kafka cannot replay another type's tombstones while it exists.
            step.records.push(record::group_tombstone(group_id));
        }
        // A share group cannot be created over committed offsets, so they are later.
        let has_later_offsets = claimant == GroupType::Share
            && (self.offsets.of_group(group_id).next().is_some() || self.offsets.has_pending(group_id));
        if holder != GroupType::Classic || has_later_offsets || (is_superseded && classic.is_some()) {
            step.records.extend(tombstones().into_iter().chain(classic));
            return false;
        }
        self.with_group(group_id, now, step, |group, context| group.dissolve(context));
        self.remove_group(group_id);
        true
    }
}
