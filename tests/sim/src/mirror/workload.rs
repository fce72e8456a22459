//! Producers with interleaved transactions, a group that stays with the primary, and one that moves to the standby early.

use std::collections::BTreeMap;

use stream_codec::batch::{BatchBuilder, Marker};
use stream_coordinator::{CommitOffsets, CommitPartition, CommitTopic, GroupCommand};
use stream_log::{AppendOrigin, CheckedBatch};
use stream_partition::{Acks, Append};
use stream_types::mirror::MirrorState;
use stream_types::{LeaderEpoch, Now, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence};

use super::node::{Client, Node, failed};
use super::site::Site;
use super::{PARTITIONS, TOPIC, World};
use crate::violation::{Checked, promise};

pub(super) const STAYING_GROUP: &str = "staying";
pub(super) const MOVING_GROUP: &str = "moving";
const PRODUCERS: usize = 3;

/// The clients of the current primary.
#[derive(Default)]
pub(super) struct Workload {
    pub(super) deletes_records: bool,
    producers: Vec<ProducerId>,
    /// What the moving group has committed on the standby.
    pub(super) moved: BTreeMap<PartitionIndex, Offset>,
}

impl World<'_> {
    pub(super) fn run_clients(&mut self) -> Checked {
        while self.workload.producers.len() < PRODUCERS {
            let id = self.primary.issue_producer_id(self.now);
            promise!(self.history.producer_ids.insert(id), "both clusters have issued the producer id {id}");
            self.workload.producers.push(id);
        }
        for index in PARTITIONS {
            self.produce(index)?;
            self.consume(index);
            if self.workload.deletes_records && self.random.chance(20) {
                let committed =
                    self.primary.replicas(index).map(|node| node.log().high_watermark()).min().unwrap_or_default();
                let start = committed.plus(-(self.random.below(4) as i64));
                self.primary.replicas(index).try_for_each(|node| node.advance_start(start))?;
                self.history.deleted(index, start);
            }
        }
        Ok(())
    }

    fn produce(&mut self, index: PartitionIndex) -> Checked {
        let Some(leader) = self.primary.leader(index) else { return Ok(()) };
        let (producer_id, producer_epoch) = (*self.random.pick(&self.workload.producers), ProducerEpoch(0));
        let batch = if leader.log().open_transaction_of(producer_id).is_some() && self.random.chance(600) {
            let marker =
                Marker { producer_id, producer_epoch, is_commit: self.random.chance(600), coordinator_epoch: 0 };
            CheckedBatch::marker(marker, false, self.now.wall)
        } else {
            let mut builder = BatchBuilder::new();
            if self.random.chance(500) {
                builder = builder.transactional(true).producer(producer_id, producer_epoch, Sequence(0));
            }
            for _ in 0..self.random.between(1, 4) {
                builder.push(self.now.wall.0, None, Some(&self.random.draw().to_be_bytes()), &[]);
            }
            builder.build().and_then(CheckedBatch::trusted).map_err(failed)?
        };
        // A client with the wrong address.
        if let Some(mirror) =
            self.standby.leader(index).filter(|_| self.standby.state().is_some_and(MirrorState::is_mirror))
        {
            promise!(!append(mirror, self.now, batch.clone()), "a mirror has accepted a batch");
        }
        append(leader, self.now, batch);
        Ok(())
    }

    fn consume(&mut self, index: PartitionIndex) {
        if self.primary.state() != Some(MirrorState::Demoted) && self.random.chance(300) {
            commit(&mut self.primary, self.now, STAYING_GROUP, index);
            if self.workload.moved.is_empty() {
                commit(&mut self.primary, self.now, MOVING_GROUP, index);
            }
        }
        let is_open = self.standby.image.mirrors().any(|(_, mirror)| mirror.state.is_copying() && !mirror.is_rejoining);
        if is_open && self.random.chance(if self.workload.moved.is_empty() { 5 } else { 100 }) {
            self.workload
                .moved
                .extend(commit(&mut self.standby, self.now, MOVING_GROUP, index).map(|offset| (index, offset)));
        }
    }
}

/// Whether the log has grown. Sequences and the verification of transactions belong to other scenarios.
fn append(node: &Node, now: Now, batch: CheckedBatch) -> bool {
    let (end, append) = (
        node.log().log_end(),
        Append { batch, origin: AppendOrigin::Coordinator, acks: Acks::All, leader_epoch: None, token: Client },
    );
    let effects = node.replica.writer().append(now, vec![append]);
    node.sync(effects);
    node.log().log_end() > end
}

/// Commits the high watermark, and returns it.
fn commit(site: &mut Site, now: Now, group: &str, partition: PartitionIndex) -> Option<Offset> {
    let offset = site.settled_log(partition)?.high_watermark();
    let partitions = vec![CommitPartition { partition, offset, leader_epoch: LeaderEpoch::NONE, metadata: None }];
    let topics = vec![CommitTopic { name: TOPIC.into(), topic_id: site.topic()?.id, partitions }];
    site.call_groups(
        now,
        GroupCommand::CommitOffsets(CommitOffsets { group_id: group.into(), topics, ..Default::default() }),
    );
    Some(offset)
}
