//! Sets of tasks, and their form in requests and records: for each role, partitions by subtopology.

use std::collections::{BTreeMap, BTreeSet};

use stream_codec::Str;
use stream_codec::stored::streams_group::{
    CurrentTaskIds, StreamsGroupCurrentMemberAssignmentValue, StreamsGroupTargetAssignmentMemberValue, TaskIds,
};
use stream_types::ErrorCode;

use super::Assignment;
use super::validate::{SUBTOPOLOGY_ID_BYTES_MAX, TASKS_MAX};
use crate::Rejection;

/// Kafka's member states.
const STABLE: i8 = 1;
const UNREVOKED_TASKS: i8 = 2;
const UNRELEASED_TASKS: i8 = 3;

/// A subtopology id, and a partition number of that subtopology's input topics.
pub type Task = (Str, i32);
/// The tasks of one member.
pub type Tasks = BTreeSet<(Role, Task)>;

/// What a member does with a task.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Role {
    /// It processes the task's records.
    Active,
    /// It keeps a copy of the task's state.
    Standby,
    /// This coordinator assigns none.
    Warmup,
}

impl Role {
    /// In the order of requests and records.
    pub const ALL: [Role; 3] = [Role::Active, Role::Standby, Role::Warmup];
}

/// The tasks of one role.
pub fn by_subtopology<'a>(tasks: impl IntoIterator<Item = &'a (Role, Task)>, role: Role) -> BTreeMap<Str, Vec<i32>> {
    let mut lists: BTreeMap<Str, Vec<i32>> = BTreeMap::new();
    for (_, (subtopology, partition)) in tasks.into_iter().filter(|(found, _)| *found == role) {
        lists.entry(subtopology.clone()).or_default().push(*partition);
    }
    lists
}

/// The tasks that a request lists.
///
/// # Errors
/// INVALID_REQUEST if no topology can have them.
pub fn collect_tasks(lists: impl Iterator<Item = (Role, Str, Vec<i32>)>) -> Result<Tasks, Rejection> {
    let (mut tasks, mut count) = (Tasks::new(), 0);
    for (role, subtopology, partitions) in lists {
        count += partitions.len();
        if count > TASKS_MAX || subtopology.len() > SUBTOPOLOGY_ID_BYTES_MAX {
            return Err(Rejection::new(
                ErrorCode::InvalidRequest,
                "The member reports tasks that the topology does not have.",
            ));
        }
        tasks.extend(partitions.into_iter().map(|partition| (role, (subtopology.clone(), partition))));
    }
    Ok(tasks)
}

pub(super) fn target_to_stored(target: &Tasks) -> StreamsGroupTargetAssignmentMemberValue {
    let ids = |(subtopology_id, partitions)| TaskIds { subtopology_id, partitions };
    let [active_tasks, standby_tasks, warmup_tasks] =
        Role::ALL.map(|role| by_subtopology(target, role).into_iter().map(ids).collect());
    StreamsGroupTargetAssignmentMemberValue { active_tasks, standby_tasks, warmup_tasks }
}

pub(super) fn target_from_stored(value: &StreamsGroupTargetAssignmentMemberValue) -> Tasks {
    let mut tasks = Tasks::new();
    for (role, list) in Role::ALL.into_iter().zip([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks]) {
        for ids in list {
            tasks.extend(ids.partitions.iter().map(|partition| (role, (ids.subtopology_id.clone(), *partition))));
        }
    }
    tasks
}

impl Assignment {
    pub(super) fn to_stored(&self) -> StreamsGroupCurrentMemberAssignmentValue {
        let [active_tasks, standby_tasks, warmup_tasks] = epochs_to_stored(&self.assigned);
        let [active, standby, warmup] = epochs_to_stored(&self.revoking);
        StreamsGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: match (self.revoking.is_empty(), self.is_waiting) {
                (false, _) => UNREVOKED_TASKS,
                (true, true) => UNRELEASED_TASKS,
                (true, false) => STABLE,
            },
            active_tasks,
            standby_tasks,
            warmup_tasks,
            active_tasks_pending_revocation: active,
            standby_tasks_pending_revocation: standby,
            warmup_tasks_pending_revocation: warmup,
        }
    }

    pub(super) fn from_stored(value: StreamsGroupCurrentMemberAssignmentValue) -> Assignment {
        let pending = [
            value.active_tasks_pending_revocation,
            value.standby_tasks_pending_revocation,
            value.warmup_tasks_pending_revocation,
        ];
        let revoking = epochs_from_stored(pending, value.member_epoch);
        Assignment {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            assigned: epochs_from_stored(
                [value.active_tasks, value.standby_tasks, value.warmup_tasks],
                value.member_epoch,
            ),
            // A state that this release does not know is reconciled again.
            is_waiting: revoking.is_empty() && value.state != STABLE,
            revoking,
        }
    }
}

fn epochs_to_stored(tasks: &BTreeMap<(Role, Task), i32>) -> [Vec<CurrentTaskIds>; 3] {
    let mut epochs = tasks.values().copied();
    let mut ids = |(subtopology_id, partitions): (Str, Vec<i32>)| {
        let assignment_epochs = Some(epochs.by_ref().take(partitions.len()).collect());
        CurrentTaskIds { subtopology_id, partitions, assignment_epochs }
    };
    Role::ALL.map(|role| by_subtopology(tasks.keys(), role).into_iter().map(&mut ids).collect())
}

/// Kafka stores assignment epochs only for active tasks, and its early releases stored none.
fn epochs_from_stored(lists: [Vec<CurrentTaskIds>; 3], member_epoch: i32) -> BTreeMap<(Role, Task), i32> {
    let mut tasks = BTreeMap::new();
    for (role, list) in Role::ALL.into_iter().zip(lists) {
        for CurrentTaskIds { subtopology_id, partitions, assignment_epochs } in list {
            let epochs = assignment_epochs.into_iter().flatten().chain(std::iter::repeat(member_epoch.max(0)));
            tasks.extend(partitions.into_iter().map(|number| (role, (subtopology_id.clone(), number))).zip(epochs));
        }
    }
    tasks
}
