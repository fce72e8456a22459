//! Activation of the replayed groups, and the soft state that is derived from a topology.

use stream_types::Now;

use super::memory::charged_bytes;
use super::{Assignment, Layout, Role, Tasks, Transition};
use crate::group::Groups;
use crate::{GroupType, Step};

impl<Token> Groups<Token> {
    pub(in crate::group) fn activate_streams_groups(&mut self, now: Now, step: &mut Step<Token>) {
        self.streams.is_active = true;
        for (group_id, durable) in std::mem::take(&mut self.streams.hidden) {
            if self.claim_id(now, &group_id, GroupType::Streams, step, || durable.tombstones(&group_id)) {
                self.insert_streams_group(group_id.clone(), durable);
                self.streams_transition(now, &group_id, step, |transition| transition.resume());
            }
            self.split_streams_step(step);
        }
    }
}

impl Transition<'_> {
    /// Starts the members' timers, and completes a change that was split over several batches and cut short.
    fn resume(&mut self) {
        self.adopt_topology();
        for member_id in self.group().recorded_member_ids() {
            if !self.group().members.contains_key(&member_id) {
                self.remove_member(&member_id);
                continue;
            }
            if !self.group().assignments.contains_key(&member_id) {
                self.write_assignment(&member_id, &Assignment::default());
                self.update_epoch(true);
            }
            self.watch_revocation(&member_id);
            self.renew_session(&member_id);
        }
        self.soft.usage.tasks = self.group().targets.values().map(Tasks::len).sum();
        let group = self.group();
        // The replacement of a static member may have ended after its tombstones.
        let active = group.targets.values().flatten().filter(|(role, _)| *role == Role::Active).count();
        let lacks_tasks = !group.members.is_empty() && active < self.soft.layout.task_count(0);
        if group.epoch.is_none() || lacks_tasks && group.target_epoch() == group.epoch() {
            self.update_epoch(true);
        }
        self.settle_if_empty();
    }

    /// The topology was loaded or replaced.
    pub(super) fn adopt_topology(&mut self) {
        self.soft.usage.topology_bytes = self.group().topology.as_ref().map_or(0, charged_bytes);
        self.soft.metadata_version = None;
        self.refresh_layout();
    }

    pub(super) fn refresh_layout(&mut self) {
        let version = Some(self.metadata.version());
        let Some(topology) = self.group().topology.as_ref().filter(|_| self.soft.metadata_version != version) else {
            return;
        };
        let layout = Layout::new(topology, self.metadata);
        if layout.metadata_hash != self.soft.layout.metadata_hash {
            self.soft.endpoints = None;
            self.soft.endpoint_entries.clear();
        }
        // Other topics or permissions are worth a new attempt at once.
        self.soft.creation_failure = None;
        (self.soft.layout, self.soft.metadata_version) = (layout, version);
    }
}
