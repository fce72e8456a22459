//! Activation of the replayed groups, and the soft state that is derived from a topology.

use stream_types::Now;

use super::validate::topology_bytes;
use super::{Assignment, Layout, Role, Topology, Transition};
use crate::group::Groups;
use crate::{GroupType, Step};

impl<Token> Groups<Token> {
    /// When the shard has loaded, or later when the feature is enabled.
    pub(in crate::group) fn activate_streams_groups(&mut self, now: Now, step: &mut Step<Token>) {
        if self.streams.is_active || self.consumer.metadata.as_ref().is_none_or(|it| it.streams_settings("").is_none())
        {
            return;
        }
        self.streams.is_active = true;
        for (group_id, durable) in std::mem::take(&mut self.streams.hidden) {
            if self.claim_id(now, &group_id, GroupType::Streams, step, || durable.tombstones(&group_id)) {
                self.insert_streams_group(group_id.clone(), durable);
                self.streams_transition(now, &group_id, step, |transition| transition.resume());
            }
        }
    }
}

/// What a topology and its layout count against the memory budget.
pub(super) fn charged_bytes(topology: &Topology) -> usize {
    2 * topology_bytes(topology)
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
        // A member's tombstones may have been written without the epoch that follows them.
        let group = self.group();
        let assigned = group.targets.values().flatten().filter(|(role, _)| *role == Role::Active).count();
        let tasks: usize = self.soft.layout.subtopologies.values().map(|it| it.count.unsigned_abs() as usize).sum();
        if !group.members.is_empty() && group.target_epoch() == group.epoch() && assigned < tasks {
            self.update_epoch(true);
        }
    }

    /// The topology was loaded or replaced.
    pub(super) fn adopt_topology(&mut self) {
        let bytes = self.group().topology.as_ref().map_or(0, charged_bytes);
        self.soft.topology_charge = self.metadata.charge_streams_memory(bytes);
        (self.soft.metadata_version, self.soft.creation_failure) = (None, None);
        self.refresh_layout();
    }

    pub(super) fn refresh_layout(&mut self) {
        let version = Some(self.metadata.version());
        let Some(topology) = self.group().topology.as_ref().filter(|_| self.soft.metadata_version != version) else {
            return;
        };
        let layout = Layout::new(topology, self.metadata);
        if layout.metadata_hash != self.soft.layout.metadata_hash {
            (self.soft.endpoints, self.soft.creation_failure) = (None, None);
        }
        (self.soft.layout, self.soft.metadata_version) = (layout, version);
    }
}
