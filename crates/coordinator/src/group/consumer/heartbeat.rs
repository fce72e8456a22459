//! ConsumerGroupHeartbeat 0 and 1: a member joins, reports what it owns, learns its assignment, or leaves.
//!
//! - Every check comes before the first record, so a rejected heartbeat changes nothing.
//! - A heartbeat that changes nothing writes nothing, and its cost does not depend on the size of the group.
//! - The previous member epoch is accepted if the member owns only what it is assigned: a response was lost.
//! - Versions: 1 client-generated member ids (KIP-1082) and regular expressions.

use stream_codec::Str;
use stream_types::{ErrorCode, Now};

use super::command::{AcceptedHeartbeat, ConsumerHeartbeat, ConsumerHeartbeatReply, Rejection};
use super::metadata::ConsumerSettings;
use super::record::{non_empty, sorted};
use super::transition::as_millis;
use super::validate::validate;
use super::{Durable, JOIN_EPOCH, Member, STATIC_LEAVE_EPOCH, Transition};
use crate::group::Groups;
use crate::group::namespace::only_classic_groups;
use crate::{GroupReply, Step};

/// In a group of this size the heartbeats of a rebalance come close enough together to share their syncs.
const LINGERING_MEMBERS_MIN: usize = 50;

impl<Token> Groups<Token> {
    pub(in crate::group) fn consumer_heartbeat(
        &mut self,
        now: Now,
        mut request: ConsumerHeartbeat,
        token: Token,
        step: &mut Step<Token>,
    ) {
        if let Some(owned) = &mut request.owned {
            owned.sort_unstable();
        }
        let members = self.consumer_group(&request.group_id).map_or(0, |group| group.durable.members.len());
        step.can_linger = members >= LINGERING_MEMBERS_MIN;
        let reply = self.try_heartbeat(now, request, step).unwrap_or_else(ConsumerHeartbeatReply::Rejected);
        step.replies.push((token, GroupReply::ConsumerHeartbeat(reply)));
    }

    fn try_heartbeat(
        &mut self,
        now: Now,
        mut request: ConsumerHeartbeat,
        step: &mut Step<Token>,
    ) -> Result<ConsumerHeartbeatReply, Rejection> {
        let metadata = self.consumer.metadata.as_ref().ok_or_else(only_classic_groups)?;
        let (settings, metadata_version) = (metadata.settings(&request.group_id), metadata.version());
        validate(&request, &settings, self.record_bytes_max)?;
        let group = self.consumer_group(&request.group_id);
        match group {
            Some(group) => group.durable.check_heartbeat(&request, &settings)?,
            None if request.member_epoch == JOIN_EPOCH => {}
            None => return Err(self.group_not_found(&request.group_id)),
        }
        if request.member_epoch < JOIN_EPOCH {
            return Ok(ConsumerHeartbeatReply::Accepted(self.leave_consumer_group(now, &request, step)));
        }
        let unresolved = match group {
            Some(group) => group.regex_to_resolve(now, &request, &settings, metadata_version)?,
            None => non_empty(request.regex.as_ref()),
        };
        if let Some(regex) = unresolved
            && request.resolved.as_ref().is_none_or(|resolved| resolved.regex != regex)
        {
            return Ok(ConsumerHeartbeatReply::ResolveRegex(regex));
        }
        if group.is_none() {
            self.upgrade(now, &request, step)?;
        }
        if request.member_id.is_empty() {
            request.member_id = self.random.uuid().into();
        }
        let accepted = self.transition(now, &request.group_id, step, |transition| transition.heartbeat(&request));
        Ok(ConsumerHeartbeatReply::Accepted(accepted))
    }
}

impl Durable {
    fn check_heartbeat(&self, request: &ConsumerHeartbeat, settings: &ConsumerSettings) -> Result<(), Rejection> {
        let (member_id, instance_id) = (&request.member_id, request.instance_id.as_ref());
        if request.member_epoch == JOIN_EPOCH {
            if let Some(holder) = instance_id.and_then(|instance_id| self.static_member(instance_id))
                && holder != member_id
                && self.assignment(holder).epoch != STATIC_LEAVE_EPOCH
                && self.members[holder].classic.is_none()
            {
                let message = "Another member uses this instance id and has not left the group.";
                return Err(Rejection::new(ErrorCode::UnreleasedInstanceId, message));
            }
            return self.check_room(member_id, instance_id, settings);
        }
        self.find_member(member_id, instance_id)?;
        let assignment = self.assignment(member_id);
        if request.member_epoch < JOIN_EPOCH || request.member_epoch == assignment.epoch {
            return Ok(());
        }
        let has_lost_a_response = request.member_epoch == assignment.previous_epoch
            && request.member_epoch < assignment.epoch
            && request
                .owned
                .as_ref()
                .is_some_and(|owned| owned.iter().all(|one| assignment.assigned.contains_key(one)));
        if has_lost_a_response {
            return Ok(());
        }
        let message = format!(
            "The member's epoch is {}, not {}. It must give up its partitions and join again.",
            assignment.epoch, request.member_epoch
        );
        Err(Rejection::new(ErrorCode::FencedMemberEpoch, message))
    }
}

impl Transition<'_> {
    fn heartbeat(&mut self, request: &ConsumerHeartbeat) -> AcceptedHeartbeat {
        let known_id = self.group().members.get_key_value(&request.member_id).map(|(id, _)| id.clone());
        let member_id = known_id.unwrap_or_else(|| request.member_id.detached());
        let is_joining = request.member_epoch == JOIN_EPOCH;
        let mut has_changed = is_joining && self.take_over_instance(&member_id, request.instance_id.as_ref());
        let previous = self.group().members.get(&member_id);
        let was_classic = previous.is_some_and(|member| member.classic.is_some());
        let member = updated(previous.cloned().unwrap_or_default(), request);
        has_changed |= self.update_member(&member_id, member);
        has_changed |= request.resolved.as_ref().is_some_and(|resolved| self.store_regex(resolved));
        self.update_epoch(has_changed);
        let job = self.update_target_when_due();

        let has_missed_epoch = request.member_epoch != self.group().assignment(&member_id).epoch;
        let has_new_partitions = self.reconcile(&member_id, request.owned.as_deref(), has_changed);
        if was_classic {
            self.watch_revocation(&member_id);
        }
        self.renew_session(&member_id);

        // A client repeats every field after an error or a timeout, when it may have missed an assignment.
        let is_full_request = request.rebalance_timeout_ms.is_some()
            && (request.topics.is_some() || request.regex.is_some())
            && request.owned.is_some();
        let assignment = self.group().assignment(&member_id);
        AcceptedHeartbeat {
            member_epoch: assignment.epoch,
            heartbeat_interval_ms: as_millis(self.settings.heartbeat_interval),
            assignment: (is_full_request || has_missed_epoch || has_new_partitions)
                .then(|| assignment.assigned.keys().copied().collect()),
            member_id,
            job,
        }
    }
}

/// The member with the fields that the request sets.
fn updated(mut member: Member, request: &ConsumerHeartbeat) -> Member {
    let set = |field: &mut Option<Str>, sent: &Option<Str>| {
        if sent.is_some() && sent != field {
            *field = non_empty(sent.as_ref());
        }
    };
    set(&mut member.instance_id, &request.instance_id);
    set(&mut member.rack_id, &request.rack_id);
    set(&mut member.regex, &request.regex);
    set(&mut member.assignor, &request.assignor);
    if member.client_id != request.client_id || member.client_host != request.client_host {
        (member.client_id, member.client_host) = (request.client_id.detached(), request.client_host.detached());
    }
    if let Some(topics) = request.topics.as_ref().filter(|topics| topics[..] != member.topics[..]) {
        member.topics = sorted(topics).into();
    }
    member.rebalance_timeout_ms = request.rebalance_timeout_ms.unwrap_or(member.rebalance_timeout_ms);
    member.classic = None;
    member
}
