//! In the scenario `guarantees`, the retention of [`Partition::Events`] waits for a group that starts late and often stops.
//!
//! - No replica deletes a record that the group has not read.
//! - In the end the group has read every record.

use stream_coordinator::{
    CommitOffsets, CommitPartition, CommitTopic, FetchOffsets, FetchTopic, GroupCommand, GroupReply,
};
use stream_log::hold::GroupPosition;
use stream_types::{LeaderEpoch, NodeId, Offset, Uuid};

use super::config::{NODES, Partition, RETENTION_BYTES};
use super::groups::GroupToken;
use super::process::{Process, ProcessEvent};
use super::{Event, Replication};
use crate::violation::{Checked, promise};

const GROUP: &str = "billing";
const HELD: Partition = Partition::Events;
const SHARD: usize = 0;

#[derive(Debug)]
pub(super) enum HoldEvent {
    /// From the group, for its coordinator.
    Commit(Offset),
    /// From a leader, for the coordinator.
    ReadPosition(NodeId),
    /// The response.
    Position(GroupPosition),
}

impl Replication<'_> {
    pub(super) fn wake_named_group(&mut self) -> Checked {
        let stops = self.is_storm
            && self.workload_random.chance(if self.named_group_offset == Offset::ZERO { 500 } else { 100 });
        let pause = if stops { self.workload_random.between(2_000, 6_000) } else { 100 };
        self.schedule.at(self.millis + pause, Event::WakeNamedGroup);
        self.audit_hold()?;
        if stops {
            return Ok(());
        }
        // Like a real consumer, it commits the offset after its last record.
        let history = self.history(HELD);
        let offsets = self.named_group_offset.get()..history.end().get();
        let read = offsets.map(Offset).filter(|offset| history.has_records(*offset..offset.plus(1))).take(20);
        self.named_group_offset = read.last().map_or(self.named_group_offset, |last| last.plus(1));
        let mut offset = self.named_group_offset;
        if self.is_storm && self.workload_random.chance(50) {
            offset = offset.plus(1_000_000);
        }
        if self.has_load {
            self.send_to_coordinator(&[], HoldEvent::Commit(offset));
        }
        Ok(())
    }

    fn audit_hold(&self) -> Checked {
        let next = self.named_group_offset;
        for node in NODES {
            let start = self.replica(node, HELD).map_or(next, |hosted| hosted.reader().log_start());
            promise!(
                !self.history(HELD).has_records(next..start.max(next)),
                "broker {node} starts at {start}, but the named group has read only up to {next}"
            );
        }
        Ok(())
    }

    pub(super) fn unread_by_named_group(&self) -> Option<String> {
        let unread = self.named_group_offset..self.history(HELD).end();
        self.history(HELD).has_records(unread.clone()).then(|| format!("the named group has not read {unread:?}"))
    }

    /// A leader's retention check begins with reading the position.
    pub(super) fn check_hold(&mut self, process: &mut Process) -> Checked {
        self.load_ids(process)?;
        let is_leading = process.replicas.get(&HELD).is_some_and(|hosted| hosted.replica.is_leading());
        if is_leading && self.send_to_coordinator(&[process.node], HoldEvent::ReadPosition(process.node)) {
            return Ok(());
        }
        self.expire_held(process, GroupPosition::Unavailable)
    }

    fn send_to_coordinator(&mut self, from: &[NodeId], event: HoldEvent) -> bool {
        let Some(coordinator) = self.find_leader(Partition::OFFSETS[SHARD]) else { return false };
        self.send(coordinator, from, ProcessEvent::Hold(event));
        true
    }

    pub(super) fn handle_hold_event(&mut self, process: &mut Process, event: HoldEvent) -> Checked {
        let (group_id, name, topic_id, partition) = (GROUP.into(), HELD.topic().into(), Uuid::ZERO, HELD.index());
        let (command, leader) = match event {
            HoldEvent::Position(position) => return self.expire_held(process, position),
            HoldEvent::Commit(offset) => {
                let partitions =
                    vec![CommitPartition { partition, offset, leader_epoch: LeaderEpoch::NONE, metadata: None }];
                let topics = vec![CommitTopic { name, topic_id, partitions }];
                (GroupCommand::CommitOffsets(CommitOffsets { group_id, topics, ..CommitOffsets::default() }), None)
            }
            HoldEvent::ReadPosition(leader) => {
                let topics = Some(vec![FetchTopic { name, topic_id, partitions: vec![partition] }]);
                let fetch = FetchOffsets { group_id, member_id: None, member_epoch: -1, require_stable: false, topics };
                (GroupCommand::FetchOffsets(fetch), Some(leader))
            }
        };
        process.shards.handle(self.now(process), SHARD as i32, command, GroupToken::Hold { leader });
        Ok(())
    }

    pub(super) fn send_position(&mut self, coordinator: NodeId, leader: NodeId, reply: Option<GroupReply>) {
        let position = match reply {
            Some(GroupReply::FetchOffsets(reply)) if reply.error.is_none() => {
                match reply.topics[0].partitions[0].offset {
                    Offset::NONE => GroupPosition::NoOffset,
                    offset => GroupPosition::At(offset),
                }
            }
            _ => GroupPosition::Unavailable,
        };
        self.send(leader, &[coordinator, leader], ProcessEvent::Hold(HoldEvent::Position(position)));
    }

    fn expire_held(&mut self, process: &mut Process, position: GroupPosition) -> Checked {
        let Some(hosted) = process.replicas.get(&HELD) else { return Ok(()) };
        let read_to = hosted.reader().read_by(position);
        if hosted.replica.is_leading() && hosted.reader().bytes_from(read_to) > 2 * RETENTION_BYTES {
            let is_known = matches!(position, GroupPosition::At(_));
            self.trace.outcome(if is_known { "hold/segments-kept" } else { "hold/position-unknown" });
        }
        self.expire_below(process, HELD, Some(read_to))
    }
}
