//! One broker's replica of one partition, on its own disk.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use stream_disk::Disk;
use stream_disk::memory::{Loss, MemoryDisk};
use stream_log::journal::Journal;
use stream_log::{Appended, DirHealth, LogConfig, LogReader, MemoryBudget, ReadBound, Recovery};
use stream_metadata::MetadataImage;
use stream_mirror::PartitionMirror;
use stream_partition::{Appender, Assignment, Effects, FetchedPartition, MirrorAppend, OpenPlan, Replica, Shared};
use stream_replication::{FetchOrigin, FetchResult, FlushPolicy};
use stream_types::{NodeId, Now, Offset, PartitionIndex, TopicPartition, WallMillis};

use super::TOPIC;
use crate::trace::Trace;
use crate::violation::{Checked, Violation};

const FETCH_BYTES: usize = 600;

/// Nobody waits for an append: the oracle reads the logs.
#[derive(Debug)]
pub(super) struct Client;

impl Appender for Client {
    fn placed(&self, _: &Appended) {}
}

pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) index: PartitionIndex,
    disk: Arc<MemoryDisk>,
    pub(super) replica: Replica<Client>,
    pub(super) mirror: Option<PartitionMirror>,
    /// Until then it gets neither metadata nor its leader's records.
    pub(super) lags_until: WallMillis,
}

impl Node {
    pub(super) fn create(
        now: Now,
        id: NodeId,
        index: PartitionIndex,
        image: &MetadataImage,
        seed: u64,
    ) -> Result<Node, Violation> {
        let disk = Arc::new(MemoryDisk::new(seed));
        disk.create_dir(Path::new("/data")).and_then(|()| disk.sync_dir(Path::new("/"))).map_err(failed)?;
        let node = Node { id, index, disk, replica: replica(image, index), mirror: None, lags_until: now.wall };
        node.open(now, None).map(|()| node)
    }

    /// Loses power, and starts again at once.
    pub(super) fn crash(&mut self, now: Now, image: &MetadataImage) -> Checked {
        let recovery = Recovery { log_start: self.log().log_start(), ..Recovery::default() };
        self.disk.crash(Loss::Random);
        (self.replica, self.mirror) = (replica(image, self.index), None);
        self.open(now, Some(recovery))
    }

    fn open(&self, now: Now, recovery: Option<Recovery>) -> Checked {
        let (disk, health): (Arc<dyn Disk>, _) = (self.disk.clone(), Arc::new(DirHealth::new(|| {})));
        let plan = OpenPlan {
            dir: format!("/data/{}", self.replica.id).into(),
            exists: recovery.is_some(),
            config: log_config(),
            flush_messages: i64::MAX,
            high_watermark: Offset::ZERO,
            recovery: recovery.unwrap_or_default(),
            journal: Arc::new(Journal::new(&disk, Path::new("/data"), &health)),
            health,
            with_many: false,
        };
        let shared =
            Shared { node_id: self.id, flush_policy: FlushPolicy::Always, disk, memory: MemoryBudget::new(1 << 20) };
        Ok(self.replica.open(&shared, plan, now).map(drop)?)
    }

    pub(super) fn log(&self) -> &Arc<LogReader> {
        self.replica.reader().expect("the log is open")
    }

    /// What the metadata publisher and the mirror's task do with an image.
    pub(super) fn apply(&mut self, now: Now, image: &MetadataImage, trace: &mut Trace) -> Checked {
        let mut writer = self.replica.writer();
        drop(writer.assign(now.monotonic, assignment(image, self.index)));
        if self.replica.must_truncate_mirror() {
            drop(writer.truncate_mirror(now, |_| Ok(()), || Ok(()))?);
            writer
                .log()
                .into_iter()
                .flat_map(|log| log.take_set_aside())
                .for_each(|_| trace.outcome("mirror/set-aside"));
        }
        drop(writer);
        let epoch = self.replica.leader_epoch();
        self.mirror = match self.mirror.take() {
            _ if !self.replica.is_leading() || !self.replica.is_mirror() => None,
            Some(current) if current.leader_epoch() == epoch => Some(current),
            previous => Some(PartitionMirror::new(image, Arc::clone(self.log()), self.index, epoch, previous.as_ref())),
        };
        self.mirror.iter_mut().for_each(|mirror| mirror.update(image, None));
        self.mirror.as_ref().and_then(PartitionMirror::due_log_start).map_or(Ok(()), |start| self.advance_start(start))
    }

    pub(super) fn advance_start(&self, start: Offset) -> Checked {
        Ok(self.replica.writer().log().expect("the log is open").advance_log_start(start).map(drop)?)
    }

    pub(super) fn append_mirrored(&mut self, now: Now, append: &MirrorAppend) {
        let (result, effects) = self.replica.writer().append_mirrored(now, append);
        self.sync(effects);
        if let (Err(refusal), Some(mirror)) = (result, &mut self.mirror) {
            mirror.on_error(now.monotonic, format!("{refusal:?}"));
        }
    }

    pub(super) fn sync(&self, mut effects: Effects<Client>) {
        while let Some(work) = effects.sync {
            effects = self.replica.sync_ended(&work, work.run());
        }
    }

    /// One Fetch from `leader`, if this replica follows it.
    pub(super) fn follow(&self, now: Now, leader: &Node) -> Checked {
        let Some(position) = self.replica.next_fetch().filter(|position| position.leader == leader.id) else {
            return Ok(());
        };
        let origin = FetchOrigin { node: self.id, broker_epoch: 0, connection: 0 };
        let Ok((diverging, _)) = leader.replica.record_follower_fetch(now.monotonic, origin, 0, position) else {
            return Ok(());
        };
        let (log_start, high_watermark) = (leader.log().log_start(), leader.log().high_watermark());
        let records = leader.read(position.fetch_offset, ReadBound::LogEnd);
        let result = match (diverging, &records) {
            (Some(end), _) => FetchResult::Diverging { end, log_start },
            (None, Some(_)) => FetchResult::Records { high_watermark, log_start, tombstone_horizon: Offset::ZERO },
            (None, None) => FetchResult::OutOfRange { log_start, log_end: high_watermark },
        };
        let (followed, effects) = self.replica.writer().follow(
            now,
            &FetchedPartition { position, result, records: records.unwrap_or_default(), samples: Vec::new() },
            || Offset::ZERO,
            |_| Ok(()),
        );
        self.sync(effects);
        followed.map(drop).map_err(failed)
    }

    /// `None` if the offset is out of range.
    pub(super) fn read(&self, offset: Offset, bound: ReadBound) -> Option<Bytes> {
        self.log().read(offset, FETCH_BYTES, bound, true).ok()?.to_bytes().ok()
    }
}

fn replica(image: &MetadataImage, index: PartitionIndex) -> Replica<Client> {
    Replica::new(TopicPartition::new(TOPIC, index), image.topic(TOPIC).expect("it exists").id, assignment(image, index))
}

fn assignment(image: &MetadataImage, index: PartitionIndex) -> Assignment {
    let topic = image.topic(TOPIC).expect("it exists");
    let state = &topic.partitions[&index];
    Assignment {
        leader: state.leader,
        partition_epoch: state.partition_epoch,
        replicas: state.replicas.clone(),
        isr: state.isr.clone(),
        mirror: image.mirror_role(topic.id, index),
        ..Assignment::alone(NodeId(0), state.leader_epoch)
    }
}

fn log_config() -> LogConfig {
    LogConfig {
        segment_bytes_max: 3_000,
        segment_ms: i64::MAX / 2,
        segment_jitter_ms: 0,
        segment_index_bytes_max: 1 << 20,
        index_interval_bytes: 256,
        delete: true,
        compact: false,
        retention_ms: None,
        retention_bytes: None,
        local_retention: None,
        delete_retention_ms: 0,
        producer_id_expiration_ms: i64::MAX / 2,
        tail_cache_bytes_max: 512,
        disk_reserve_bytes: 0,
    }
}

pub(super) fn failed(error: impl std::fmt::Display) -> Violation {
    Violation(format!("an operation failed without a fault: {error}"))
}
