//! Members that change, are replaced or are removed, and the deletion of a group.

use std::collections::{BTreeMap, BTreeSet};

use stream_codec::Str;
use stream_codec::stored::streams_group::{
    StreamsGroupCurrentMemberAssignmentKey, StreamsGroupMemberMetadataKey, StreamsGroupMetadataKey,
    StreamsGroupTargetAssignmentMemberKey, StreamsGroupTargetAssignmentMetadataKey, StreamsGroupTopologyKey,
};
use stream_types::Now;

use super::{Accepted, Assignment, Durable, JOIN_EPOCH, Member, STATIC_LEAVE_EPOCH, StreamsHeartbeat, Transition};
use crate::group::Groups;
use crate::record::record;
use crate::{CoordinatorRecord, Step};

impl<Token> Groups<Token> {
    /// The member has missed a deadline. Its tasks are free at once.
    pub(in crate::group) fn expire_streams_member(
        &mut self,
        now: Now,
        group_id: &str,
        member_id: &Str,
        step: &mut Step<Token>,
    ) {
        self.streams_transition(now, group_id, step, |transition| transition.remove_member(member_id));
    }

    /// Deletes the records of the empty streams group with this id, if there is one, but not its offsets.
    pub(in crate::group) fn delete_streams_group(&mut self, group_id: &Str, step: &mut Step<Token>) {
        let Some(group) = self.streams_group(group_id) else { return };
        assert!(!group.has_members());
        step.records.extend(group.durable.tombstones(group_id));
        self.groups.remove(group_id);
    }
}

impl Durable {
    /// Every member id that has a record.
    pub(super) fn recorded_member_ids(&self) -> BTreeSet<Str> {
        self.members.keys().chain(self.targets.keys()).chain(self.assignments.keys()).cloned().collect()
    }

    /// In the order that Kafka's replay requires.
    pub(super) fn tombstones(&self, group_id: &Str) -> Vec<CoordinatorRecord> {
        let members =
            self.recorded_member_ids().into_iter().flat_map(|member_id| member_tombstones(group_id, &member_id));
        let group = [
            record(&StreamsGroupTargetAssignmentMetadataKey { group_id: group_id.clone() }, None),
            record(&StreamsGroupTopologyKey { group_id: group_id.clone() }, None),
            record(&StreamsGroupMetadataKey { group_id: group_id.clone() }, None),
        ];
        members.chain(group).collect()
    }
}

fn member_tombstones(group_id: &Str, member_id: &Str) -> [CoordinatorRecord; 3] {
    let (group, member) = (|| group_id.clone(), || member_id.clone());
    [
        record(&StreamsGroupCurrentMemberAssignmentKey { group_id: group(), member_id: member() }, None),
        record(&StreamsGroupTargetAssignmentMemberKey { group_id: group(), member_id: member() }, None),
        record(&StreamsGroupMemberMetadataKey { group_id: group(), member_id: member() }, None),
    ]
}

impl StreamsHeartbeat {
    /// The member with the fields that the request sets.
    pub(super) fn updated(&self, known: Option<&Member>) -> Member {
        let new = Member { instance_id: None, rack_id: None, ..Member::default() };
        let old = known.unwrap_or(&new);
        let kept_endpoint = old.user_endpoint.as_ref().filter(|_| self.member_epoch != JOIN_EPOCH);
        Member {
            instance_id: self.instance_id.as_ref().or(old.instance_id.as_ref()).cloned(),
            rack_id: self.rack_id.as_ref().or(old.rack_id.as_ref()).cloned(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms.unwrap_or(old.rebalance_timeout_ms),
            topology_epoch: self.topology.as_ref().map_or(old.topology_epoch, |topology| topology.epoch),
            process_id: self.process_id.as_ref().unwrap_or(&old.process_id).clone(),
            user_endpoint: self.endpoint.as_ref().or(kept_endpoint).cloned(),
            client_tags: self.client_tags.as_ref().unwrap_or(&old.client_tags).clone(),
        }
    }
}

impl Transition<'_> {
    /// Stores the fields that the request sets. Returns whether the group needs a new assignment.
    pub(super) fn update_member(&mut self, request: &StreamsHeartbeat) -> bool {
        let known = self.group().members.get(&request.member_id);
        let member = request.updated(known);
        let needs_assignment = known.is_none_or(|known| known.process_id != member.process_id);
        if known != Some(&member) {
            self.write_member(&request.member_id, &member);
        }
        needs_assignment
    }

    /// A joining member inherits the tasks of the member that had its instance id. Returns whether that has displaced another member.
    pub(super) fn take_over_instance(&mut self, request: &StreamsHeartbeat) -> bool {
        let (group, member_id) = (self.group(), &request.member_id);
        let holder = request.instance_id.as_ref().and_then(|instance_id| group.static_member(instance_id));
        let Some(old_id) = holder.filter(|holder| *holder != member_id).cloned() else { return false };
        let displaces = group.members.contains_key(member_id);
        let (member, target) = (group.members[&old_id].clone(), group.target(&old_id).clone());
        let assignment =
            Assignment { epoch: JOIN_EPOCH, previous_epoch: JOIN_EPOCH, ..group.assignment(&old_id).clone() };
        self.delete_member_records(&old_id);
        self.write_member(member_id, &member);
        self.write_target(member_id, &target);
        self.write_assignment(member_id, &assignment);
        displaces
    }

    pub(super) fn leave(&mut self, request: &StreamsHeartbeat) -> Accepted {
        self.note_shutdown(request);
        match request.member_epoch {
            STATIC_LEAVE_EPOCH => self.release_instance(&request.member_id),
            _ => self.remove_member(&request.member_id),
        }
        Accepted { member_epoch: request.member_epoch, ..Accepted::default() }
    }

    /// A static member leaves and keeps its tasks for its successor. What it was revoking is free.
    fn release_instance(&mut self, member_id: &Str) {
        let mut released = self.group().assignment(member_id).clone();
        if released.epoch != STATIC_LEAVE_EPOCH {
            (released.epoch, released.revoking) = (STATIC_LEAVE_EPOCH, BTreeMap::new());
            released.assigned.values_mut().for_each(|since| *since = JOIN_EPOCH);
            self.write_assignment(member_id, &released);
            self.renew_session(member_id);
        }
        self.finish_shutdown();
    }

    /// The epoch comes first, so that a load can tell that the rest is missing.
    pub(super) fn remove_member(&mut self, member_id: &Str) {
        self.update_epoch(true);
        self.delete_member_records(member_id);
        self.settle_if_empty();
        self.finish_shutdown();
    }

    /// An empty group has nothing to assign (KAFKA-20442). The timestamp starts the retention of its offsets.
    pub(super) fn settle_if_empty(&mut self) {
        if self.group().members.is_empty() && self.group().target_epoch() < self.group().epoch() {
            self.write_target_epoch();
        }
    }

    fn delete_member_records(&mut self, member_id: &Str) {
        self.cancel_timers(member_id);
        self.outdate_endpoints(member_id);
        self.soft.progress.remove(member_id);
        member_tombstones(self.group_id, member_id).into_iter().for_each(|tombstone| self.append(tombstone));
    }

    pub(super) fn note_shutdown(&mut self, request: &StreamsHeartbeat) {
        if request.shutdown_application {
            self.soft.shutdown_by.get_or_insert_with(|| request.member_id.detached());
        }
    }

    /// Static members that have left do not count, or each restart would be shut down again.
    fn finish_shutdown(&mut self) {
        if self.group().assignments.values().all(|assignment| assignment.epoch == STATIC_LEAVE_EPOCH) {
            self.soft.shutdown_by = None;
        }
    }
}
