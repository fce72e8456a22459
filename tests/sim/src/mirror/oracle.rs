//! A standby has the primary's batches at their offsets, no group is ahead of them or goes back, and a planned switch loses nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use stream_log::{LogReader, ReadBound};
use stream_types::mirror::MirrorState;
use stream_types::{Offset, PartitionIndex, ProducerId};

use super::node::failed;
use super::workload::{MOVING_GROUP, STAYING_GROUP};
use super::{PARTITIONS, World};
use crate::violation::{Checked, Violation, promise};

#[derive(Default)]
pub(super) struct History {
    pub(super) producer_ids: BTreeSet<ProducerId>,
    partitions: BTreeMap<PartitionIndex, Partition>,
}

#[derive(Default)]
struct Partition {
    /// The checksum of each batch that a primary has committed, by its last offset.
    batches: BTreeMap<Offset, u32>,
    start: Offset,
    end: Offset,
    /// How far the standby has committed.
    copied: Offset,
    /// What the staying group had on the standby when that rejoined, which the source may lower, and its latest copy since.
    rejoined_offset: Option<Offset>,
    copied_offset: Option<Offset>,
}

impl History {
    fn of(&mut self, index: PartitionIndex) -> &mut Partition {
        self.partitions.entry(index).or_default()
    }

    pub(super) fn deleted(&mut self, index: PartitionIndex, start: Offset) {
        self.of(index).start = self.of(index).start.max(start);
    }

    pub(super) fn rejoined(&mut self, index: PartitionIndex, common_end: Offset) {
        let partition = self.of(index);
        (partition.copied, partition.rejoined_offset, partition.copied_offset) = (common_end, None, None);
    }
}

impl Partition {
    fn check(&self, log: &LogReader, offsets: Range<Offset>) -> Checked {
        promise!(
            log.log_start() <= self.start,
            "the standby starts at {}, the primary at {}",
            log.log_start(),
            self.start
        );
        let offsets = offsets.start.max(self.start).min(offsets.end)..offsets.end;
        let (found, expected) = (read(log, offsets.clone())?, self.batches.range(offsets.clone()));
        promise!(
            found.iter().eq(expected.clone()),
            "in {offsets:?} the standby has {found:?}, the primary {expected:?}"
        );
        Ok(())
    }
}

impl World<'_> {
    pub(super) fn record_history(&mut self) -> Checked {
        for node in &self.primary.nodes {
            let (partition, end) = (self.history.of(node.index), node.log().high_watermark());
            partition.batches.extend(read(node.log(), partition.end..end)?);
            partition.end = partition.end.max(end);
        }
        Ok(())
    }

    pub(super) fn check_standby(&mut self) -> Checked {
        let mirror = self.standby.image.mirrors().next().expect("it has a mirror").1.clone();
        promise!(mirror.state != MirrorState::Failed, "the mirror of a healthy source has failed: {}", mirror.reason);
        if !mirror.state.is_copying() || mirror.is_rejoining {
            return Ok(());
        }
        let offsets = self.standby.offsets(self.now);
        for index in PARTITIONS {
            let partition = self.history.of(index);
            if let Some(log) = self.standby.leader(index).map(|node| node.log()) {
                partition.check(log, partition.copied..log.high_watermark())?;
                partition.copied = partition.copied.max(log.high_watermark());
            }
            let [staying, moving] =
                [STAYING_GROUP, MOVING_GROUP].map(|group| offsets.get(&(group.to_owned(), index)).copied());
            promise!(
                staying.max(moving) <= Some(partition.copied),
                "{offsets:?} is ahead of partition {index} at {}",
                partition.copied
            );
            promise!(
                staying >= partition.copied_offset,
                "a group went back from {:?} to {staying:?}",
                partition.copied_offset
            );
            if staying != Some(*partition.rejoined_offset.get_or_insert(staying.unwrap_or(Offset::NONE))) {
                partition.copied_offset = staying;
            }
            let own = self.workload.moved.get(&index).copied();
            promise!(
                own.is_none() || own == moving,
                "a copy has replaced the group's own offset {own:?} by {moving:?}"
            );
        }
        Ok(())
    }

    /// At the moment of the promotion. Afterwards the history is the standby's.
    pub(super) fn check_promotion(&mut self, is_forced: bool) -> Checked {
        let (topic, offsets) = (self.standby.topic().expect("it exists"), self.standby.offsets(self.now));
        promise!(!self.standby.image.is_mirroring(), "the new primary still follows the old one");
        for index in PARTITIONS {
            let (stored, partition) = (self.standby.image.mirror_partition(topic.id, index), self.history.of(index));
            let (promotion, copied_end) = stored.promotion.zip(stored.copied_end).expect("it is promoted");
            self.trace.note(format_args!(
                "partition {index} is promoted: {promotion:?}, copied to {copied_end} of {}",
                partition.end
            ));
            promise!(
                copied_end >= if is_forced { partition.copied } else { partition.end },
                "the promotion has lost records"
            );
            for log in self.standby.replicas(index).map(|node| node.log()) {
                promise!(log.log_end() >= promotion.offset, "a replica that can be elected ends at {}", log.log_end());
                partition.check(log, Offset::ZERO..copied_end)?;
            }
            let leader = self
                .standby
                .replicas(index)
                .find(|node| Some(node.id) == topic.partitions[&index].leader)
                .expect("it has one");
            promise!(leader.log().oldest_open_transaction().is_none(), "a transaction stays open");
            promise!(
                offsets.iter().all(|((_, of), offset)| *of != index || *offset <= copied_end),
                "a group would skip records"
            );
            if copied_end < partition.end {
                self.trace.outcome("mirror/lost-records");
            }
            if copied_end < promotion.offset {
                self.trace.outcome("mirror/aborted-transaction");
            }
            partition.batches.retain(|offset, _| *offset < copied_end);
            partition.end = copied_end;
        }
        for (key, offset) in self.primary.offsets(self.now).into_iter().filter(|_| !is_forced) {
            promise!(
                offsets.get(&key) >= Some(&offset),
                "the switch rewinds {key:?} from {offset} to {:?}",
                offsets.get(&key)
            );
        }
        Ok(())
    }
}

fn read(log: &LogReader, mut offsets: Range<Offset>) -> Result<BTreeMap<Offset, u32>, Violation> {
    let mut found = BTreeMap::new();
    while !offsets.is_empty() {
        let batches = log.read_batches(offsets.start, 4_096, ReadBound::LogEnd).map_err(failed)?;
        let headers = batches.iter().map(|batch| batch.header()).filter(|header| header.last_offset() < offsets.end);
        found.extend(headers.map(|header| (header.last_offset(), header.crc)));
        offsets.start = batches.last().map_or(offsets.end, |last| last.header().next_offset());
    }
    Ok(found)
}
