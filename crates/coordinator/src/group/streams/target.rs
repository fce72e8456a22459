//! The group epoch and the target assignment: when they change, and what the assignor is told.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use stream_codec::Str;
use stream_codec::stored::streams_group::{
    LastAssignmentConfig, StreamsGroupMetadataKey, StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMetadataKey,
    StreamsGroupTargetAssignmentMetadataValue,
};

use super::{Progress, Role, Status, StatusCode, StreamsHeartbeat, Task, TaskOffsets, Tasks, Transition};
use crate::assignor::sticky::{self, TaskSpec};

/// One report may take this part of the available memory, so that reports leave room for members and tasks.
const REPORT_MEMORY_DIVISOR: usize = 64;

impl Transition<'_> {
    /// Increases the group epoch if the caller has changed the members, or if the topics or the assignor's settings have changed.
    pub(super) fn update_epoch(&mut self, has_changed: bool) {
        let (group, layout) = (self.group(), &self.soft.layout);
        let ready = group.topology.as_ref().filter(|_| layout.problem.is_none());
        let standby_replicas = LastAssignmentConfig {
            key: Str::from_static("num.standby.replicas"),
            value: self.settings.standby_replicas.to_string().into(),
        };
        let mut current = StreamsGroupMetadataValue {
            epoch: group.epoch(),
            metadata_hash: layout.metadata_hash,
            validated_topology_epoch: ready.map_or(-1, |topology| topology.epoch),
            last_assignment_configs: Some(vec![standby_replicas]),
            ..Default::default()
        };
        if has_changed || group.epoch.as_ref() != Some(&current) {
            current.epoch = current.epoch.saturating_add(1);
            self.write(&StreamsGroupMetadataKey { group_id: self.group_id.clone() }, &current);
        }
    }

    /// Keeps the offsets that a member reports, so that tasks return to their state after a restart (KAFKA-20719).
    pub(super) fn note_progress(&mut self, request: &StreamsHeartbeat) {
        if request.task_offsets.is_none() && request.task_end_offsets.is_none() {
            return;
        }
        let before = self.soft.progress.remove(&request.member_id);
        let (offsets, end_offsets) = before.map(|before| (before.offsets, before.end_offsets)).unwrap_or_default();
        let layout = &self.soft.layout;
        // With the layout's ids, which do not keep the request in memory.
        let known = |sent: &TaskOffsets| -> TaskOffsets {
            let own_id = |id: &Str| Some(layout.subtopologies.get_key_value(id)?.0.clone());
            let valid = sent.iter().filter(|(task, _)| layout.problem.is_some() || layout.has_task(task));
            let valid = valid.filter_map(|((id, partition), offset)| Some(((own_id(id)?, *partition), *offset)));
            Vec::from_iter(BTreeMap::from_iter(valid))
        };
        let offsets = request.task_offsets.as_ref().map_or(offsets, known);
        let end_offsets = request.task_end_offsets.as_ref().map_or(end_offsets, known);
        let bytes = (offsets.capacity() + end_offsets.capacity()) * size_of::<(Task, i64)>();
        if bytes <= self.metadata.streams_memory_available() / REPORT_MEMORY_DIVISOR {
            let progress = Progress { offsets, end_offsets, _charge: self.metadata.charge_streams_memory(bytes) };
            self.soft.progress.insert(request.member_id.detached(), progress);
        }
    }

    /// Brings the target up to the group epoch, or returns why that has to wait.
    pub(super) fn update_target_when_due(&mut self) -> Option<Status> {
        let group = self.group();
        if group.target_epoch() >= group.epoch() {
            return None;
        }
        let delayed =
            |key| Some(Status::new(StatusCode::AssignmentDelayed, format!("The assignment waits for {key}.")));
        if self.now.monotonic < self.soft.assign_after {
            return delayed("streams.initial.rebalance.delay.ms");
        }
        let age_ms = group.target_epoch.as_ref().map(|last| self.now.wall.0.saturating_sub(last.assignment_timestamp));
        let age_ms = age_ms.and_then(|age_ms| u128::try_from(age_ms).ok());
        // The interval saves revocations, and a sole member has none to fear.
        if group.members.len() > 1
            && age_ms.is_some_and(|age_ms| age_ms < self.settings.assignment_interval.as_millis())
        {
            return delayed("streams.assignment.interval.ms");
        }
        if !self.reserve_tasks() {
            return delayed("memory on the coordinator (hanzo.memory.bytes)");
        }
        let group = self.group();
        if group.assignments.keys().all(|member_id| group.is_reconciled(member_id)) {
            self.soft.rebalances = self.soft.rebalances.saturating_add(1);
        }
        for (member_id, target) in self.compute_targets() {
            if self.group().targets.get(&member_id) != Some(&target) {
                self.write_target(&member_id, &target);
            }
        }
        self.write_target_epoch();
        None
    }

    pub(super) fn write_target_epoch(&mut self) {
        let value = StreamsGroupTargetAssignmentMetadataValue {
            assignment_epoch: self.group().epoch(),
            assignment_timestamp: self.now.wall.0,
        };
        self.write(&StreamsGroupTargetAssignmentMetadataKey { group_id: self.group_id.clone() }, &value);
    }

    /// A group that is not ready has no tasks, so all are revoked.
    fn compute_targets(&self) -> Vec<(Str, Tasks)> {
        let members = &self.group().members;
        let (mut processes, mut process_of) = (BTreeMap::new(), Vec::new());
        for member in members.values() {
            let next = processes.len();
            process_of.push(*processes.entry(&member.process_id).or_insert(next));
        }
        let (tasks, specs): (Vec<Task>, Vec<TaskSpec>) = self.task_specs().into_iter().unzip();
        let mut targets: Vec<(Str, Tasks)> =
            members.keys().map(|member_id| (member_id.clone(), Tasks::new())).collect();
        for (task, holders) in tasks.iter().zip(sticky::assign(&specs, &process_of, self.settings.standby_replicas)) {
            for (rank, member) in holders.into_iter().enumerate() {
                targets[member].1.insert((if rank == 0 { Role::Active } else { Role::Standby }, task.clone()));
            }
        }
        targets
    }

    fn task_specs(&self) -> BTreeMap<Task, TaskSpec> {
        let mut specs = BTreeMap::new();
        for (id, tasks) in &self.soft.layout.subtopologies {
            let spec = |partition| TaskSpec { partition, is_stateful: tasks.is_stateful, ..TaskSpec::default() };
            specs.extend((0..tasks.count).map(|partition| ((id.clone(), partition), spec(partition))));
        }
        let mut reported = Vec::new();
        for (member, member_id) in self.group().members.keys().enumerate() {
            for (role, task) in self.group().target(member_id) {
                match specs.get_mut(task) {
                    Some(spec) if *role == Role::Active => spec.owner = Some(member),
                    Some(spec) => spec.copies.push(member),
                    None => {}
                }
            }
            let offsets = self.soft.progress.get(member_id).into_iter().flat_map(|progress| &progress.offsets);
            reported.extend(offsets.map(|(task, offset)| (Reverse(*offset), member, task)));
        }
        reported.sort_unstable();
        for (_, member, task) in reported {
            if let Some(spec) = specs.get_mut(task).filter(|spec| spec.owner != Some(member)) {
                spec.copies.push(member);
            }
        }
        specs
    }
}
