//! StreamsGroupHeartbeat 0 and 1: a member joins, reports what it runs, learns its tasks, or leaves.
//!
//! - Every check comes before the first record, so a rejected heartbeat changes nothing.
//! - An empty classic group becomes a streams group, and keeps its offsets.
//! - An empty group accepts any topology. Members of one group must have the same.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_codec::Str;
use stream_codec::stored::streams_group::{StreamsGroupTopologyKey, Subtopology};
use stream_types::{ErrorCode, Now};

use super::validate::{MEMBERS_MAX, check_member_size};
use super::{
    Accepted, Durable, JOIN_EPOCH, STATIC_LEAVE_EPOCH, Status, StatusCode, StreamsHeartbeat, Topology, Transition,
};
use crate::group::{Group, Groups};
use crate::{Rejection, Step, record};

impl<Token> Groups<Token> {
    pub(super) fn streams_heartbeat(
        &mut self,
        now: Now,
        request: &StreamsHeartbeat,
        step: &mut Step<Token>,
    ) -> Result<Accepted, Rejection> {
        let group_id = &request.group_id;
        self.check_storage(request)?;
        if request.member_epoch == JOIN_EPOCH {
            if let Some(group @ Group::Classic(_)) = self.groups.get(group_id)
                && !group.has_members()
            {
                self.remove_group(group_id);
                step.records.push(record::group_tombstone(group_id));
            }
            if !self.groups.contains_key(group_id) {
                self.insert_streams_group(group_id.detached(), Durable::default());
            }
        }
        let reply = self.streams_transition(now, group_id, step, |transition| {
            transition.check(request)?;
            Ok(if request.member_epoch < JOIN_EPOCH {
                transition.leave(request)
            } else {
                transition.heartbeat(request)
            })
        });
        reply.unwrap_or_else(|| Err(self.group_not_found(group_id)))
    }
}

impl Transition<'_> {
    fn check(&self, request: &StreamsHeartbeat) -> Result<(), Rejection> {
        let group = self.group();
        check_member_size(request, group.members.get(&request.member_id))?;
        let holder = request.instance_id.as_ref().and_then(|instance_id| group.static_member(instance_id));
        if request.member_epoch == JOIN_EPOCH {
            return self.check_join(request, holder);
        }
        if holder.is_some_and(|holder| *holder != request.member_id) {
            return Err(Rejection::new(ErrorCode::FencedInstanceId, "Another member has taken over this instance id."));
        }
        if !group.members.contains_key(&request.member_id) || holder.is_none() && request.instance_id.is_some() {
            return Err(Rejection::new(ErrorCode::UnknownMemberId, "The group has no such member."));
        }
        if request.member_epoch < JOIN_EPOCH { Ok(()) } else { self.check_epoch_and_tasks(request) }
    }

    /// `holder` is the member that has the request's instance id.
    fn check_join(&self, request: &StreamsHeartbeat, holder: Option<&Str>) -> Result<(), Rejection> {
        let group = self.group();
        if holder.is_some_and(|id| *id != request.member_id && group.assignment(id).epoch != STATIC_LEAVE_EPOCH) {
            let message = "Another member uses this instance id and has not left the group.";
            return Err(Rejection::new(ErrorCode::UnreleasedInstanceId, message));
        }
        let size_max = self.settings.size_max.min(MEMBERS_MAX);
        if group.members.len() >= size_max && holder.is_none() && !group.members.contains_key(&request.member_id) {
            let message = format!("The group has reached its maximum size of {size_max}.");
            return Err(Rejection::new(ErrorCode::GroupMaxSizeReached, message));
        }
        if !group.members.is_empty() && group.topology.is_some() && self.new_topology(request).is_some() {
            let message = "The group's members have another topology. Stop all of them, and start the new version when the group is empty.";
            return Err(Rejection::new(ErrorCode::InvalidRequest, message));
        }
        Ok(())
    }

    fn check_epoch_and_tasks(&self, request: &StreamsHeartbeat) -> Result<(), Rejection> {
        let assignment = self.group().assignment(&request.member_id);
        let has_lost_a_response = request.member_epoch == assignment.previous_epoch
            && request.member_epoch < assignment.epoch
            && request
                .owned
                .as_ref()
                .is_some_and(|owned| owned.iter().all(|one| assignment.assigned.contains_key(one)));
        if request.member_epoch != assignment.epoch && !has_lost_a_response {
            let message = format!(
                "The member's epoch is {}, not {}. It must give up its tasks and join again.",
                assignment.epoch, request.member_epoch
            );
            return Err(Rejection::new(ErrorCode::FencedMemberEpoch, message));
        }
        // A task that the member was given stays valid for it when a source topic is recreated with fewer partitions.
        let layout = &self.soft.layout;
        let unknown = request.owned.iter().flatten().find(|one| {
            !layout.has_task(&one.1) && !assignment.assigned.contains_key(one) && !assignment.revoking.contains_key(one)
        });
        match unknown {
            Some((_, (subtopology, partition))) if layout.problem.is_none() => Err(Rejection::new(
                ErrorCode::InvalidRequest,
                format!("The topology has no task {subtopology}_{partition}."),
            )),
            _ => Ok(()),
        }
    }

    /// The request's topology, if it differs from the group's by more than the order of its subtopologies.
    fn new_topology<'r>(&self, request: &'r StreamsHeartbeat) -> Option<&'r Topology> {
        fn by_id(topology: &Topology) -> (i32, BTreeMap<&Str, &Subtopology>) {
            (topology.epoch, topology.subtopologies.iter().map(|one| (&one.subtopology_id, one)).collect())
        }
        request.topology.as_ref().filter(|sent| self.group().topology.as_ref().map(by_id) != Some(by_id(sent)))
    }

    fn heartbeat(&mut self, request: &StreamsHeartbeat) -> Accepted {
        let member_id = &request.member_id;
        if self.group().members.is_empty() {
            self.soft.assign_after = self.now.monotonic.plus(self.settings.initial_rebalance_delay);
        }
        if let Some(topology) = self.new_topology(request) {
            self.write(&StreamsGroupTopologyKey { group_id: self.group_id.clone() }, topology);
            self.adopt_topology();
        }
        let has_changed = self.take_over_instance(request) | self.update_member(request);
        self.note_progress(request);
        self.note_shutdown(request);
        self.update_epoch(has_changed);
        let delay = self.update_target_when_due();

        let has_missed_epoch = request.member_epoch != self.group().assignment(member_id).epoch;
        let has_new_tasks = self.reconcile(member_id, request.owned.as_ref());
        self.renew_session(member_id);

        let mut statuses: Vec<Status> = self.soft.statuses().chain(delay).chain(self.missing_tag(member_id)).collect();
        let topics_to_create = match &self.soft.creation_failure {
            Some((reason, at)) if self.now.monotonic.since(*at) < self.settings.heartbeat_interval => {
                Status::add_creation_failure(&mut statuses, reason);
                Vec::new()
            }
            _ => self.soft.layout.topics_to_create.clone(),
        };
        let (endpoint_epoch, endpoints) = self.endpoints();
        let (assignment, is_joining) = (self.group().assignment(member_id), request.member_epoch == JOIN_EPOCH);
        // A client reports its tasks after a timeout, when it may have missed an assignment.
        let is_outdated = request.owned.as_ref().is_some_and(|owned| !owned.iter().eq(assignment.assigned.keys()));
        let lacks_endpoints = request.endpoint_epoch != endpoint_epoch || (is_joining && !endpoints.is_empty());
        Accepted {
            member_epoch: assignment.epoch,
            settings: Some(Arc::clone(&self.settings)),
            statuses,
            tasks: (is_joining || has_missed_epoch || has_new_tasks || is_outdated)
                .then(|| assignment.assigned.keys().cloned().collect()),
            endpoint_epoch,
            endpoints: lacks_endpoints.then_some(endpoints),
            topics_to_create,
        }
    }

    fn missing_tag(&self, member_id: &str) -> Option<Status> {
        let tags = &self.group().members[member_id].client_tags;
        let name = self.settings.required_tags.iter().find(|name| !tags.iter().any(|tag| tag.key == **name))?;
        Some(Status::new(StatusCode::MissingClientTags, format!("The member does not set client.tag.{name:.200}.")))
    }
}
