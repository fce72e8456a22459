//! Moves one member towards its target assignment, in the three steps of a consumer group.
//!
//! 1. The member closes the tasks that are not in its target, or have another role there. It keeps its epoch until it confirms that.
//! 2. It moves to the target epoch, and gets the tasks of its target that no other member blocks.
//! 3. It gets the rest as other members release them.

use std::collections::BTreeMap;

use stream_codec::Str;

use super::{Assignment, Durable, Role, Task, Tasks, Transition};

impl Transition<'_> {
    /// `owned` is `None` if the member has not said what it runs. Returns whether its assigned tasks have changed.
    pub(super) fn reconcile(&mut self, member_id: &Str, owned: Option<&Tasks>) -> bool {
        let group = self.group();
        let current = group.assignment(member_id);
        if group.is_reconciled(member_id) || may_own_any(owned, &current.revoking) {
            return false;
        }
        let mut next = group.next_assignment(member_id, owned);
        if next == *current {
            return false;
        }
        next.previous_epoch = current.epoch;
        let has_changed = !next.assigned.keys().eq(current.assigned.keys());
        self.write_assignment(member_id, &next);
        has_changed
    }
}

impl Durable {
    /// The member has closed everything that it was revoking.
    fn next_assignment(&self, member_id: &Str, owned: Option<&Tasks>) -> Assignment {
        let (current, target, target_epoch) = (self.assignment(member_id), self.target(member_id), self.target_epoch());
        // A static member that returns in another process may inherit a task that this process has already.
        let (mut assigned, revoking): (BTreeMap<_, _>, BTreeMap<_, _>) = current
            .assigned
            .clone()
            .into_iter()
            .partition(|(one, _)| target.contains(one) && !self.is_blocked(member_id, one));
        let previous_epoch = current.previous_epoch;
        if may_own_any(owned, &revoking) {
            return Assignment { epoch: current.epoch, previous_epoch, assigned, revoking, is_waiting: false };
        }
        for one in target.iter().filter(|one| !self.is_blocked(member_id, one)) {
            assigned.entry(one.clone()).or_insert(target_epoch);
        }
        let is_waiting = assigned.len() < target.len();
        Assignment { epoch: target_epoch, previous_epoch, assigned, revoking: BTreeMap::new(), is_waiting }
    }

    /// Whether the task would be active twice, or twice in the member's process.
    fn is_blocked(&self, member_id: &Str, (role, task): &(Role, Task)) -> bool {
        let process = |member_id: &Str| self.members.get(member_id).map(|member| &member.process_id);
        let is_exclusive = *role == Role::Active;
        let holders =
            self.holders.range((task.clone(), Role::Active, Str::EMPTY)..).take_while(|(held, ..)| held == task);
        let mut others = holders.filter(|(.., holder)| holder != member_id);
        others.any(|(_, held_as, holder)| {
            is_exclusive && *held_as == Role::Active || process(holder) == process(member_id)
        })
    }
}

fn may_own_any(owned: Option<&Tasks>, tasks: &BTreeMap<(Role, Task), i32>) -> bool {
    tasks.keys().any(|one| owned.is_none_or(|owned| owned.contains(one)))
}
