//! A partition's log, and the records that were written to it.

use std::path::Path;
use std::sync::Arc;

use stream_codec::batch::BatchBuilder;
use stream_disk::Disk;
use stream_disk::memory::MemoryDisk;
use stream_log::{Log, LogConfig, LogError};
use stream_store_logic::backup::{Contents, Leader, PartitionId, Source};
use stream_types::{LeaderEpoch, NodeId, Now, Offset, PartitionIndex, TopicPartition, Uuid, WallMillis};

use crate::random::Random;
use crate::trace::Trace;
use crate::violation::{Checked, Violation};

const KEYS: u64 = 12;
/// The most records that an unclean election loses.
pub(super) const TRUNCATED_MAX: u64 = 6;
const CONFIG: LogConfig = LogConfig {
    segment_bytes_max: 700,
    segment_ms: i64::MAX,
    segment_jitter_ms: 0,
    segment_index_bytes_max: 4096,
    index_interval_bytes: 200,
    delete: false,
    compact: true,
    retention_ms: None,
    retention_grace_ms: 0,
    retention_bytes: None,
    local_retention: None,
    delete_retention_ms: 500,
    producer_id_expiration_ms: i64::MAX,
    tail_cache_bytes_max: 0,
    disk_reserve_bytes: 0,
    closed_aborts_max: stream_log::CLOSED_ABORTS_MAX,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Compacted,
    Tiered,
    Plain,
}

/// A key, and a value that no other record has, or a tombstone.
pub(super) type Record = (u8, Option<u64>);

#[derive(Debug)]
pub(super) struct Partition {
    pub(super) id: PartitionId,
    pub(super) kind: Kind,
    pub(super) leader: usize,
    pub(super) epoch: LeaderEpoch,
    /// By offset, including those that compaction has removed.
    pub(super) records: Vec<Record>,
    /// The end of its tiered part.
    pub(super) tiered: Offset,
    /// Compaction may have used the records below it.
    compacted: Offset,
    log: Log,
}

impl Partition {
    pub(super) fn new(seed: u64, index: usize, kind: Kind) -> Result<Partition, LogError> {
        let id = PartitionId { topic_id: Uuid([index as u8 + 1; 16]), index: PartitionIndex(0) };
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(seed));
        let log = Log::create(disk, Path::new("/topic-0"), id.topic_id, CONFIG, WallMillis(0))?;
        let (epoch, tiered, compacted) = (LeaderEpoch(0), Offset::ZERO, Offset::ZERO);
        Ok(Partition { id, kind, leader: 0, epoch, records: Vec::new(), tiered, compacted, log })
    }

    pub(super) fn end(&self) -> Offset {
        Offset(self.records.len() as i64)
    }

    pub(super) fn source(&self, node: usize) -> Source {
        let contents = if self.kind == Kind::Plain { Contents::Bounds } else { Contents::Records(self.tiered) };
        let leader = match self.leader == node {
            true => Leader::Local(self.epoch, self.log.reader()),
            false => Leader::Other(Some(NodeId(self.leader as i32))),
        };
        Source {
            id: self.id,
            name: TopicPartition::new("topic", self.id.index),
            contents,
            is_tiered: matches!(self.kind, Kind::Tiered),
            is_compacted: matches!(self.kind, Kind::Compacted),
            leader,
        }
    }

    pub(super) fn append(&mut self, now: u64, random: &mut Random) -> Checked {
        let (key, value) = (random.below(KEYS) as u8, (!random.chance(300)).then(|| random.draw()));
        let mut batch = BatchBuilder::new().base_offset(self.end()).leader_epoch(self.epoch);
        batch.push(now as i64, Some(&[key]), value.map(u64::to_be_bytes).as_ref().map(|bytes| &bytes[..]), &[]);
        let now = Now { wall: WallMillis(now as i64), ..Now::default() };
        self.log.append_as_follower(now, &batch.build().map_err(failed)?).map_err(failed)?;
        self.log.sync_now().map_err(failed)?;
        self.records.push((key, value));
        self.log.reader().set_high_watermark(self.end());
        Ok(())
    }

    pub(super) fn compact(&mut self, now: u64, trace: &mut Trace) -> Checked {
        let plan = (self.kind == Kind::Compacted).then(|| self.log.plan_compaction(self.compacted));
        let Some(plan) = plan.flatten() else { return Ok(()) };
        let replacement = plan.run(WallMillis(now as i64), 1 << 16, &mut |_| ()).map_err(failed)?;
        self.log.apply_compaction(replacement)?;
        self.compacted = self.compacted.max(self.log.segment_start(self.end()));
        trace.outcome("backup/compacted");
        Ok(())
    }

    /// Tombstones come and go between two backups.
    pub(super) fn write_and_remove_tombstones(&mut self, now: u64, random: &mut Random, trace: &mut Trace) -> Checked {
        (0..KEYS).try_for_each(|_| self.append(now, random))?;
        self.compact(now, trace)?;
        (0..KEYS).try_for_each(|_| self.append(now, random))?;
        self.compact(now + CONFIG.delete_retention_ms.unsigned_abs() + 1, trace)
    }

    pub(super) fn tier(&mut self, random: &mut Random, trace: &mut Trace) {
        if self.kind == Kind::Tiered {
            self.tiered = self.tiered.plus(random.below((self.end().0 - self.tiered.0) as u64 / 2 + 1) as i64);
            trace.outcome("backup/tiered");
        }
    }

    pub(super) fn elect(&mut self, leader: usize, trace: &mut Trace) {
        (self.leader, self.epoch) = (leader, LeaderEpoch(self.epoch.0 + 1));
        trace.outcome("backup/leader-changed");
    }

    /// The new leader lacks some committed records.
    pub(super) fn elect_unclean(&mut self, leader: usize, now: u64, random: &mut Random, trace: &mut Trace) -> Checked {
        let end = self.end().plus(-(random.between(1, TRUNCATED_MAX) as i64)).max(self.tiered).max(self.compacted);
        self.log.truncate_to(end, WallMillis(now as i64))?;
        self.records.truncate(end.0 as usize);
        trace.outcome("backup/truncated");
        self.elect(leader, trace);
        // It soon has other records at these offsets.
        (0..random.below(8)).try_for_each(|_| self.append(now, random))
    }
}

fn failed(error: impl std::fmt::Display) -> Violation {
    Violation(format!("a log failed on a healthy disk: {error}"))
}
