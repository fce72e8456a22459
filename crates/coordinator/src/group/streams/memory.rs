//! What a streams group counts against the broker's memory budget.

use stream_types::ErrorCode;

use super::validate::{member_bytes, topology_bytes};
use super::{JOIN_EPOCH, MemoryCharge, StreamsHeartbeat, Topology, Transition};
use crate::Rejection;
use crate::group::Groups;

/// An active or standby task in a target, in an assignment and in the index.
const TASK_BYTES: usize = 256;
/// A member's entries and timers, beside its texts.
const MEMBER_BYTES: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct Usage {
    /// By [`charged_bytes`].
    pub(super) topology_bytes: usize,
    /// The active and standby tasks of the last target assignment.
    pub(super) tasks: usize,
    charged_bytes: usize,
    _charge: Option<MemoryCharge>,
}

/// Of a topology and its layout.
pub(super) fn charged_bytes(topology: &Topology) -> usize {
    2 * topology_bytes(topology)
}

impl<Token> Groups<Token> {
    /// Whether the log and the memory budget have room for what a join stores.
    pub(super) fn check_storage(&self, request: &StreamsHeartbeat) -> Result<(), Rejection> {
        let (Some(topology), Some(metadata)) = (&request.topology, &self.consumer.metadata) else { return Ok(()) };
        assert_eq!(request.member_epoch, JOIN_EPOCH, "the caller has validated the request");
        let member_bytes = member_bytes(&request.member_id, &request.updated(None));
        if request.group_id.len() + member_bytes + topology_bytes(topology) > self.record_bytes_max {
            let message = "The topology and the member's ids exceed max.message.bytes of __consumer_offsets.";
            return Err(Rejection::new(ErrorCode::InvalidRequest, message));
        }
        let group = self.streams_group(&request.group_id);
        let is_member = group.is_some_and(|group| group.durable.members.contains_key(&request.member_id));
        let growth = charged_bytes(topology).saturating_sub(group.map_or(0, |group| group.soft.usage.topology_bytes));
        if !is_member && growth + member_bytes + MEMBER_BYTES > metadata.streams_memory_available() {
            let message = "The coordinator has no memory for this member and its topology. Delete unused streams groups, or raise hanzo.memory.bytes.";
            return Err(Rejection::new(ErrorCode::GroupMaxSizeReached, message));
        }
        Ok(())
    }
}

impl Transition<'_> {
    /// Whether the next target assignment fits. It then counts.
    pub(super) fn reserve_tasks(&mut self) -> bool {
        let tasks = self.soft.layout.task_count(self.settings.standby_replicas);
        let fits = tasks.saturating_sub(self.soft.usage.tasks) <= self.metadata.streams_memory_available() / TASK_BYTES;
        if fits {
            self.soft.usage.tasks = tasks;
        }
        fits
    }

    /// Ends every transition.
    pub(super) fn update_charge(&mut self) {
        let (members, member_bytes) = (self.group().members.len(), self.group().member_bytes);
        let usage = &mut self.soft.usage;
        if members == 0 {
            usage.tasks = 0;
        }
        let bytes = usage.topology_bytes + usage.tasks * TASK_BYTES + members * MEMBER_BYTES + member_bytes;
        if bytes != usage.charged_bytes {
            *usage = Usage { charged_bytes: bytes, _charge: self.metadata.charge_streams_memory(bytes), ..*usage };
        }
    }
}
