//! ShareGroupHeartbeat 1: a member joins, learns its assignment, or leaves.
//!
//! - Every check comes before the first record, and a heartbeat that changes nothing writes nothing.
//! - The previous member epoch is accepted: a response was lost.

use std::collections::BTreeSet;
use std::time::Duration;

use stream_codec::Str;
use stream_codec::stored::share_group::{ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue};
use stream_types::{ErrorCode, Now};

use super::command::{ShareHeartbeat, ShareSettings};
use super::record::member_tombstones;
use super::{ShareGroup, Transition};
use crate::group::Groups;
use crate::group::consumer::{as_millis, check_member_size};
use crate::group::epoch::{JOIN_EPOCH, LEAVE_EPOCH};
use crate::group::timers::TimerKey;
use crate::{AcceptedHeartbeat, Rejection, Step};

const MEMBER_ID_BYTES_MAX: usize = 36;
/// The heartbeat interval while an assignment is on its way, so that a new member does not idle for a whole interval.
const PENDING_INTERVAL: Duration = Duration::from_millis(200);

impl<Token> Groups<Token> {
    pub(super) fn share_heartbeat(
        &mut self,
        now: Now,
        group_id: &Str,
        request: &ShareHeartbeat,
        step: &mut Step<Token>,
    ) -> Result<AcceptedHeartbeat, Rejection> {
        let settings = self.share_settings(group_id)?;
        validate(group_id, request, self.record_bytes_max)?;
        if let Some(group) = self.share_group(group_id) {
            group.check_heartbeat(request, settings)?;
        } else if request.member_epoch == JOIN_EPOCH {
            self.create_share_group(group_id)?;
        }
        let accepted = self.share_transition(now, group_id, step, |transition| {
            if request.member_epoch != LEAVE_EPOCH {
                return transition.heartbeat(request);
            }
            transition.remove_member(&request.member_id);
            AcceptedHeartbeat {
                member_id: request.member_id.detached(),
                member_epoch: LEAVE_EPOCH,
                ..Default::default()
            }
        });
        accepted.ok_or_else(|| self.group_not_found(group_id))
    }

    pub(in crate::group) fn expire_share_member(
        &mut self,
        now: Now,
        group_id: &str,
        member_id: &Str,
        step: &mut Step<Token>,
    ) {
        self.share_transition(now, group_id, step, |transition| transition.remove_member(member_id));
    }
}

fn validate(group_id: &Str, request: &ShareHeartbeat, record_bytes_max: usize) -> Result<(), Rejection> {
    let problems = [
        (
            !(1..=MEMBER_ID_BYTES_MAX).contains(&request.member_id.len()),
            "The member id is empty, or longer than a UUID.",
        ),
        (group_id.is_empty(), "The group id is empty."),
        (request.rack_id.as_ref().is_some_and(|rack| rack.is_empty()), "The rack id is empty."),
        (request.member_epoch < LEAVE_EPOCH, "The member epoch is below -1."),
        (
            request.member_epoch == JOIN_EPOCH && request.topics.as_ref().is_none_or(Vec::is_empty),
            "A joining member must subscribe to a topic.",
        ),
    ];
    if let Some((_, problem)) = problems.into_iter().find(|(applies, _)| *applies) {
        return Err(Rejection::new(ErrorCode::InvalidRequest, problem));
    }
    let texts = [group_id, &request.member_id, &request.client_id, &request.client_host].into_iter();
    check_member_size(texts.chain(&request.rack_id).chain(request.topics.iter().flatten()), 0, record_bytes_max)
}

impl<Token> ShareGroup<Token> {
    fn check_heartbeat(&self, request: &ShareHeartbeat, settings: ShareSettings) -> Result<(), Rejection> {
        if self.job.as_ref().is_some_and(|job| job.needs_empty_group()) {
            return Err(Rejection::new(ErrorCode::CoordinatorLoadInProgress, "The group's offsets are being changed."));
        }
        match (self.durable.assignments.get(&request.member_id), request.member_epoch) {
            (None, JOIN_EPOCH) if self.member_count() >= settings.size_max => {
                let message =
                    format!("The group has its maximum of {} members (group.share.max.size).", settings.size_max);
                Err(Rejection::new(ErrorCode::GroupMaxSizeReached, message))
            }
            (_, JOIN_EPOCH) | (Some(_), LEAVE_EPOCH) => Ok(()),
            (None, _) => Err(Rejection::new(ErrorCode::UnknownMemberId, "The member is not in the group.")),
            (Some(current), epoch) if epoch == current.epoch || epoch == current.previous_epoch => Ok(()),
            (Some(current), epoch) => {
                let message = format!("The member's epoch is {}, not {epoch}. It must join again.", current.epoch);
                Err(Rejection::new(ErrorCode::FencedMemberEpoch, message))
            }
        }
    }
}

impl<Token> Transition<'_, Token> {
    fn heartbeat(&mut self, request: &ShareHeartbeat) -> AcceptedHeartbeat {
        let member_id = request.member_id.detached();
        self.update_member(&member_id, request);
        self.follow_subscriptions();
        self.update_target_when_due();
        self.reconcile(&member_id);
        self.renew_session(&member_id);

        let is_pending = self.group.job.is_some() || self.durable().target_epoch() < self.durable().epoch();
        let interval = self.settings.heartbeat_interval;
        let current = &self.durable().assignments[&member_id];
        // A client repeats its subscription after an error or a timeout, when it may have missed an assignment.
        let needs_assignment = request.topics.is_some() || request.member_epoch != current.epoch;
        let partitions =
            current.partitions.iter().flat_map(|(id, numbers)| numbers.iter().map(|number| (*id, *number)));
        AcceptedHeartbeat {
            member_epoch: current.epoch,
            heartbeat_interval_ms: as_millis(if is_pending { interval.min(PENDING_INTERVAL) } else { interval }),
            assignment: needs_assignment.then(|| partitions.collect()),
            member_id,
            job: None,
        }
    }

    fn update_member(&mut self, member_id: &Str, request: &ShareHeartbeat) {
        let known = self.durable().members.get(member_id);
        let subscribed_topic_names = match &request.topics {
            Some(topics) => BTreeSet::from_iter(topics).into_iter().cloned().collect(),
            None => known.map(|known| known.subscribed_topic_names.clone()).unwrap_or_default(),
        };
        let member = ShareGroupMemberMetadataValue {
            rack_id: request.rack_id.clone().or_else(|| known?.rack_id.clone()),
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            subscribed_topic_names,
        };
        if known == Some(&member) {
            return;
        }
        if known.is_none_or(|known| known.subscribed_topic_names != member.subscribed_topic_names) {
            self.raise_epoch();
            self.group.metadata_version = None;
        }
        self.write(&ShareGroupMemberMetadataKey { group_id: self.group_id(), member_id: member_id.clone() }, &member);
    }

    pub(super) fn remove_member(&mut self, member_id: &Str) {
        self.timers.cancel(self.session_key(member_id));
        self.raise_epoch();
        self.write_all(member_tombstones(&self.group.id, member_id));
        if self.durable().members.is_empty() {
            self.update_target_when_due();
        }
    }

    pub(super) fn renew_session(&mut self, member_id: &Str) {
        self.timers.set(self.session_key(member_id), self.now.monotonic.plus(self.settings.session_timeout));
    }

    fn session_key(&self, member_id: &Str) -> TimerKey {
        TimerKey::ShareSession { group_id: self.group_id(), member_id: member_id.clone() }
    }
}
