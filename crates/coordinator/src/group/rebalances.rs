//! Notices rebalances, and remembers the last ones with their causes.
//!
//! The cause is the command or the timer during which a group's count of rebalances has moved. That holds for every type of group, so
//! no transition has to report itself. The history is soft state: a new coordinator starts without one.

use stream_codec::Str;
use stream_types::{Now, WallMillis};

use super::Groups;
use super::any_group::Group;
use super::classic::GroupState;
use super::streams::StreamsCommand;
use super::timers::TimerKey;
use crate::event::{CoordinatorEvent, MemberTimeout, RebalanceCause, bounded};
use crate::share::ShareCommand;
use crate::{GroupCommand, Step};

const PER_GROUP_MAX: usize = 10;
const PER_SHARD_MAX: usize = 100;

#[derive(Debug)]
pub(super) struct PastRebalance {
    group_id: Str,
    at: WallMillis,
    cause: RebalanceCause,
}

/// A group, and what its rebalance would be due to.
pub(super) type Trigger = (Str, RebalanceCause);

impl<Token> Groups<Token> {
    /// The last rebalances of a group, newest first.
    pub fn last_rebalances(&self, group_id: &str) -> Vec<(WallMillis, RebalanceCause)> {
        let own = self.rebalances.iter().rev().filter(|past| *past.group_id == *group_id);
        own.map(|past| (past.at, past.cause.clone())).collect()
    }

    /// Runs `transition`, and adds the events for what it did to the trigger's group.
    pub(super) fn observe(
        &mut self,
        now: Now,
        trigger: Option<Trigger>,
        step: &mut Step<Token>,
        transition: impl FnOnce(&mut Self, &mut Step<Token>),
    ) {
        let Some((group_id, mut cause)) = trigger else { return transition(self, step) };
        // Before the transition, which forgets the member.
        if let RebalanceCause::TimedOut { member, .. } | RebalanceCause::Left { member, .. } = &mut cause
            && let Some((client_id, host)) = self.groups.get(&group_id).and_then(|group| group.client_of(member))
        {
            *member = format!("{member} (client {client_id} at {})", host.trim_start_matches('/')).into();
        }
        let counts = |group: &Group<Token>| (rebalances_begun(group), group.member_count());
        let (rebalances, members) = self.groups.get(&group_id).map(counts).unwrap_or_default();
        let had_members = self.has_members(&group_id);
        transition(self, step);
        if had_members {
            self.note_if_emptied(&group_id, now.monotonic);
        }

        let Some((group_id, group)) = self.groups.get_key_value(&group_id) else { return };
        if let RebalanceCause::TimedOut { member, timeout } = &cause
            && group.member_count() < members
        {
            step.events.push(CoordinatorEvent::evicted(group_id, member, *timeout));
        }
        if rebalances_begun(group) != rebalances {
            let cause = cause.detached();
            step.events.push(CoordinatorEvent::Rebalance { group_id: bounded(group_id), cause: cause.clone() });
            self.remember(PastRebalance { group_id: group_id.clone(), at: now.wall, cause });
        }
    }

    fn remember(&mut self, rebalance: PastRebalance) {
        // A group that never settles replaces its own entries, and not those of the others.
        let is_own = |past: &PastRebalance| past.group_id == rebalance.group_id;
        let is_full = self.rebalances.iter().filter(|past| is_own(past)).count() == PER_GROUP_MAX;
        if let Some(oldest) = self.rebalances.iter().position(is_own).filter(|_| is_full) {
            self.rebalances.remove(oldest);
        } else if self.rebalances.len() == PER_SHARD_MAX {
            self.rebalances.pop_front();
        }
        self.rebalances.push_back(rebalance);
    }
}

pub(super) fn trigger_of_command(command: &GroupCommand) -> Option<Trigger> {
    let of_heartbeat = |member: &Str, member_epoch| match member_epoch {
        0 => RebalanceCause::Joined { member: member.clone(), reason: None },
        ..0 => RebalanceCause::Left { member: member.clone(), reason: None },
        _ => RebalanceCause::SubscriptionChanged { member: member.clone() },
    };
    let (group_id, cause) = match command {
        GroupCommand::Join(join) => {
            let member = if join.member_id.is_empty() {
                join.group_instance_id.as_ref().unwrap_or(&join.client_id)
            } else {
                &join.member_id
            };
            (&join.group_id, RebalanceCause::Joined { member: member.clone(), reason: join.reason.clone() })
        }
        GroupCommand::Leave(leave) => {
            let first = leave.members.first()?;
            let member = first.group_instance_id.as_ref().unwrap_or(&first.member_id).clone();
            (&leave.group_id, RebalanceCause::Left { member, reason: first.reason.clone() })
        }
        GroupCommand::Sync(sync) => (&sync.group_id, RebalanceCause::AssignmentTooLarge),
        GroupCommand::ConsumerHeartbeat(heartbeat) => {
            let member = if heartbeat.member_id.is_empty() { &heartbeat.client_id } else { &heartbeat.member_id };
            (&heartbeat.group_id, of_heartbeat(member, heartbeat.member_epoch))
        }
        GroupCommand::Streams(StreamsCommand::Heartbeat(heartbeat)) => {
            (&heartbeat.group_id, of_heartbeat(&heartbeat.member_id, heartbeat.member_epoch))
        }
        GroupCommand::Share(group_id, command) => {
            let ShareCommand::Heartbeat(heartbeat) = &**command else { return None };
            (group_id, of_heartbeat(&heartbeat.member_id, heartbeat.member_epoch))
        }
        _ => return None,
    };
    Some((group_id.clone(), cause))
}

pub(super) fn trigger_of_timer(key: &TimerKey) -> Option<Trigger> {
    match key.clone() {
        TimerKey::Session { group_id, member_id: member }
        | TimerKey::ConsumerSession { group_id, member_id: member }
        | TimerKey::ShareSession { group_id, member_id: member }
        | TimerKey::StreamsSession { group_id, member_id: member } => {
            Some((group_id, RebalanceCause::TimedOut { member, timeout: MemberTimeout::Session }))
        }
        TimerKey::ConsumerRebalance { group_id, member_id: member }
        | TimerKey::StreamsRebalance { group_id, member_id: member } => {
            Some((group_id, RebalanceCause::TimedOut { member, timeout: MemberTimeout::Rebalance }))
        }
        TimerKey::Sync { group_id } => Some((group_id, RebalanceCause::SyncTimedOut)),
        TimerKey::Rebalance { .. } | TimerKey::ShareState { .. } | TimerKey::Retention => None,
    }
}

fn rebalances_begun<Token>(group: &Group<Token>) -> i32 {
    match group {
        // Its generation grows only when all have rejoined.
        Group::Classic(group) => group.generation.wrapping_add((group.state == GroupState::PreparingRebalance).into()),
        Group::Consumer(group) => group.group_epoch(),
        Group::Share(group) => group.group_epoch(),
        Group::Streams(group) => group.group_epoch(),
    }
}
