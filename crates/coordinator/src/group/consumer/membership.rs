//! Members that are found, replaced or removed, and the deletion of a group.

use std::collections::{BTreeMap, BTreeSet};

use stream_codec::Str;
use stream_types::{ErrorCode, Now};

use super::command::{AcceptedHeartbeat, ConsumerHeartbeat, Rejection};
use super::metadata::ConsumerSettings;
use super::record::Record;
use super::{Assignment, Durable, JOIN_EPOCH, Member, STATIC_LEAVE_EPOCH, TargetEpoch, Transition};
use crate::Step;
use crate::group::Groups;

impl<Token> Groups<Token> {
    pub(super) fn leave_consumer_group(
        &mut self,
        now: Now,
        request: &ConsumerHeartbeat,
        step: &mut Step<Token>,
    ) -> AcceptedHeartbeat {
        let member_id = request.member_id.detached();
        if request.member_epoch == STATIC_LEAVE_EPOCH {
            self.transition(now, &request.group_id, step, |transition| transition.release_instance(&member_id));
        } else {
            self.remove_consumers(now, &request.group_id, std::slice::from_ref(&member_id), step);
        }
        AcceptedHeartbeat { member_id, member_epoch: request.member_epoch, ..AcceptedHeartbeat::default() }
    }

    /// Removes members that have left or missed a deadline. Their partitions are free at once.
    pub(in crate::group) fn remove_consumers(
        &mut self,
        now: Now,
        group_id: &Str,
        member_ids: &[Str],
        step: &mut Step<Token>,
    ) {
        self.transition(now, group_id, step, |transition| {
            member_ids.iter().for_each(|member_id| transition.remove_member(member_id));
            transition.update_epoch(true);
            if transition.group().members.is_empty() {
                // There is nothing to assign. The timestamp starts the retention of the group's offsets.
                transition.soft.job = None;
                let epoch = transition.group().epoch();
                transition.write(Record::TargetEpoch(Some(TargetEpoch { epoch, timestamp: now.wall })));
            }
        });
        self.downgrade_if_all_classic(now, group_id, step);
    }

    /// Deletes the group's own records, but not its offsets.
    pub(in crate::group) fn delete_consumer_group(&mut self, now: Now, group_id: &Str, step: &mut Step<Token>) {
        self.transition(now, group_id, step, |transition| transition.delete_group());
    }
}

impl Durable {
    /// The member that a request speaks for.
    pub(super) fn find_member(&self, member_id: &Str, instance_id: Option<&Str>) -> Result<&Member, Rejection> {
        match instance_id.map(|instance_id| self.static_member(instance_id)) {
            Some(None) => Err(Rejection::new(ErrorCode::UnknownMemberId, "No member has this instance id.")),
            Some(Some(holder)) if holder != member_id => {
                Err(Rejection::new(ErrorCode::FencedInstanceId, "Another member has taken over this instance id."))
            }
            _ => self
                .members
                .get(member_id)
                .ok_or_else(|| Rejection::new(ErrorCode::UnknownMemberId, "The group has no member with this id.")),
        }
    }

    /// A member that is already in the group, or replaces a static one, always has room.
    pub(super) fn check_room(
        &self,
        member_id: &Str,
        instance_id: Option<&Str>,
        settings: &ConsumerSettings,
    ) -> Result<(), Rejection> {
        let is_known =
            self.members.contains_key(member_id) || instance_id.is_some_and(|id| self.static_member(id).is_some());
        if is_known || self.members.len() < settings.members_max() {
            return Ok(());
        }
        let message = format!("The group has reached its maximum size of {}.", settings.members_max());
        Err(Rejection::new(ErrorCode::GroupMaxSizeReached, message))
    }

    /// Every member id that has a record.
    pub(super) fn recorded_member_ids(&self) -> BTreeSet<Str> {
        self.members.keys().chain(self.targets.keys()).chain(self.assignments.keys()).cloned().collect()
    }
}

impl Transition<'_> {
    /// A static member leaves and keeps its partitions for its successor. What it was revoking is free.
    fn release_instance(&mut self, member_id: &Str) {
        let current = self.group().assignment(member_id);
        if current.epoch == STATIC_LEAVE_EPOCH {
            return;
        }
        let released = Assignment {
            epoch: STATIC_LEAVE_EPOCH,
            previous_epoch: current.previous_epoch,
            assigned: current.assigned.keys().map(|partition| (*partition, JOIN_EPOCH)).collect(),
            revoking: BTreeMap::new(),
            is_waiting: current.is_waiting,
        };
        self.write(Record::Assignment(member_id.clone(), Some(released)));
        self.cancel_rebalance_timer(member_id);
        self.renew_session(member_id);
    }

    /// A joining member inherits the subscription and partitions of the member that had its instance id. Returns whether that has
    /// displaced another member, so that the group needs a new assignment.
    pub(super) fn take_over_instance(&mut self, member_id: &Str, instance_id: Option<&Str>) -> bool {
        let group = self.group();
        let holder = instance_id.and_then(|instance_id| group.static_member(instance_id));
        let Some(old_id) = holder.filter(|holder| *holder != member_id).cloned() else { return false };
        let displaces = group.members.contains_key(member_id);
        let (member, target) = (group.members[&old_id].clone(), group.targets.get(&old_id).cloned());
        let assignment =
            Assignment { epoch: JOIN_EPOCH, previous_epoch: JOIN_EPOCH, ..group.assignment(&old_id).clone() };
        self.delete_member_records(&old_id);
        if displaces {
            self.remove_member(member_id);
        }
        self.write(Record::Member(member_id.clone(), Some(member)));
        self.write(Record::Target(member_id.clone(), Some(target.unwrap_or_default())));
        self.write(Record::Assignment(member_id.clone(), Some(assignment)));
        // An assignment that is being computed names the old member id.
        self.soft.job = None;
        displaces
    }

    /// The caller increases the group epoch.
    pub(super) fn remove_member(&mut self, member_id: &Str) {
        let regex = self.group().members.get(member_id).and_then(|member| member.regex.clone());
        self.delete_member_records(member_id);
        self.drop_regex_if_unused(regex);
    }

    /// Kafka's replay requires all three tombstones, in this order.
    fn delete_member_records(&mut self, member_id: &Str) {
        self.cancel_timers(member_id);
        self.write(Record::Assignment(member_id.clone(), None));
        self.write(Record::Target(member_id.clone(), None));
        self.write(Record::Member(member_id.clone(), None));
    }

    pub(super) fn delete_group(&mut self) {
        for member_id in self.group().recorded_member_ids() {
            self.delete_member_records(&member_id);
        }
        for regex in self.group().regexes.keys().cloned().collect::<Vec<_>>() {
            self.write(Record::Regex(regex, None));
        }
        self.write(Record::TargetEpoch(None));
        if self.group().has_partition_metadata {
            self.write(Record::PartitionMetadata { exists: false });
        }
        self.write(Record::Epoch(None));
        assert!(self.group().is_void());
    }
}
