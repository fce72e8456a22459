//! The scenario `damaged-node`: the only replica of a partition is stopped or killed, one file is damaged, and it starts again.
//!
//! - A consumer gets the right records, and skips none.
//! - If it does not get all, the broker has named the damage. Only a crash that may have torn the end of the log needs no report.
//! - No intact batch is destroyed, and `repair-log` makes a damaged segment's other batches readable again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_codec::batch::{Batch, BatchBuilder, Marker};
use stream_disk::Disk;
use stream_disk::memory::{Loss, MemoryDisk};
use stream_log::{
    AbortedTransaction, AppendOrigin, CheckedBatch, Log, LogConfig, LogError, MemoryBudget, ReadBound, log_dir,
};
use stream_partition::dirs::plan_repair;
use stream_partition::{Assignment, HeldDir, LogDirListener, LogDirs, OpenPlan, Replica, Shared};
use stream_replication::FlushPolicy;
use stream_types::{
    LeaderEpoch, NodeId, Now, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicPartition, Uuid,
};

use super::{Damage, Fault, Versions, files, read_all};
use crate::broker::partition::{check, log_config};
use crate::journal;
use crate::random::{Random, Stream};
use crate::trace::Trace;
use crate::violation::{Checked, Violation, promise};

/// The kinds of file that the scenario damages.
pub const KINDS: &[&str] = &[
    "log",
    "index",
    "timeindex",
    "txnindex",
    "snapshot",
    "leader-epoch-checkpoint",
    "partition.metadata",
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "replication-offset-checkpoint",
    "hanzo-checkpoint-topic-ids",
    "hanzo-extents",
    "hanzo-journal",
    "kafka_cleanshutdown",
];

const ROOT: &str = "/data";
const TOPIC_ID: Uuid = Uuid([7; 16]);
const NODE: NodeId = NodeId(1);

#[derive(Debug)]
struct NoCaretaker;

impl LogDirListener for NoCaretaker {
    fn dir_failed(&self) {}

    fn remove(&self, _: Vec<PathBuf>) {}
}

struct Node {
    dirs: LogDirs,
    replica: Replica<()>,
    /// Whether the start has reported damage.
    has_reported: bool,
}

/// The log before the damage.
struct Expected {
    start: Offset,
    batches: Vec<Batch>,
    aborted: Vec<AbortedTransaction>,
    /// No checkpoint knows the records from here on.
    checkpointed: Offset,
}

fn id() -> TopicPartition {
    TopicPartition::new("orders", PartitionIndex(0))
}

/// Runs one seed.
pub fn run(seed: u64, trace: &mut Trace) -> Checked {
    let (mut random, disk, mut versions) =
        (Random::new(seed, Stream::Disk), MemoryDisk::new(seed), Versions::default());
    disk.create_dir(Path::new(ROOT)).expect("nothing is damaged yet");
    let node = Node::start(&disk)?;
    journal::start(&node.dirs, *random.pick(&journal::SIZES), seed, false);
    let (mut epoch, mut checkpointed) = (0, Offset::ZERO);
    for round in 0..6 {
        epoch += random.below(2) as i32;
        node.write(LeaderEpoch(epoch), &mut random)?;
        if random.chance(500) {
            node.dirs.write_checkpoints([&node.replica])?;
            checkpointed = node.log(|log| log.reader().log_end());
        }
        if round == 2 {
            versions.record(&disk, &files(&disk, Path::new(ROOT)));
        }
    }
    let is_clean = random.chance(500);
    let expected = node.expected(if is_clean { Offset(i64::MAX) } else { checkpointed });
    trace.note(format_args!("{} batches, clean: {is_clean}, checkpointed: {checkpointed}", expected.batches.len()));
    if is_clean {
        node.dirs.close(&[&node.replica], 1, stream_log::parallel::ONE_THREAD)?;
    }
    drop(node);
    disk.crash(Loss::Nothing);
    let Some(damage) = versions.damage(&disk, &files(&disk, Path::new(ROOT)), |_| false, &mut random, trace) else {
        return Ok(());
    };
    let intact = stored(&disk, &expected.batches);
    let is_named = expected.check_start(&disk, &damage, trace)?;
    let lost = intact.iter().find(|batch| stored(&disk, std::slice::from_ref(batch)).is_empty());
    promise!(lost.is_none(), "an intact batch was destroyed: {:?}", lost.map(Batch::header));
    if is_named
        && damage.path.extension().is_some_and(|extension| extension == "log")
        && damage.fault != Fault::ReadError
    {
        expected.check_repair(&disk, &intact, trace)?;
    }
    Ok(())
}

/// Those of `batches` that some segment holds, in the log or set aside.
fn stored(disk: &MemoryDisk, batches: &[Batch]) -> Vec<Batch> {
    let segments = files(disk, Path::new(ROOT))
        .into_iter()
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    let contents: Vec<Vec<u8>> = segments.map(|path| disk.read_ignoring_errors(&path)).collect();
    let is_stored = |batch: &&Batch| {
        contents.iter().any(|content| content.windows(batch.bytes().len()).any(|bytes| bytes == batch.bytes()))
    };
    batches.iter().filter(is_stored).cloned().collect()
}

impl Node {
    fn start(disk: &MemoryDisk) -> Result<Node, LogError> {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let held = HeldDir { path: ROOT.into(), id: Uuid([1; 16]), is_known: true };
        let dirs = LogDirs::load(&disk, vec![held], 0, Vec::new(), Arc::new(NoCaretaker))?;
        let place = dirs.place(&id(), TOPIC_ID).expect("no directory is missing");
        let plan = OpenPlan {
            dir: place.dir,
            exists: place.exists,
            config: LogConfig { tail_cache_bytes_max: 0, ..log_config(&id()) },
            flush_messages: i64::MAX,
            high_watermark: place.high_watermark,
            recovery: place.recovery,
            health: place.health,
            journal: place.journal,
            with_many: false,
        };
        let replica = Replica::new(id(), TOPIC_ID, Assignment::alone(NODE, LeaderEpoch(9)));
        let shared =
            Shared { node_id: NODE, flush_policy: FlushPolicy::Auto, disk, memory: MemoryBudget::new(1 << 20) };
        replica.open(&shared, plan, Now::default())?;
        let mut node = Node { dirs, replica, has_reported: false };
        node.has_reported = !node.log(Log::take_set_aside).is_empty()
            || node.dirs.replayed().any(|(_, replayed)| replayed.damage.is_some());
        Ok(node)
    }

    fn log<R>(&self, work: impl FnOnce(&mut Log) -> R) -> R {
        work(self.replica.writer().log().expect("the log is open"))
    }

    /// Appends and commits some batches and an aborted transaction, and may delete the oldest records.
    fn write(&self, epoch: LeaderEpoch, random: &mut Random) -> Checked {
        let reader = self.log(|log| log.reader());
        let append = |batch, origin| {
            self.log(|log| log.append_one(Now::default(), epoch, batch, origin)).expect("the batch is valid")
        };
        let (producer_id, producer_epoch) = (ProducerId(reader.log_end().get()), ProducerEpoch(0));
        for number in 0..random.between(4, 12) {
            let transactional =
                || BatchBuilder::new().transactional(true).producer(producer_id, producer_epoch, Sequence(0));
            let mut builder = if number == 1 { transactional() } else { BatchBuilder::new() };
            for _ in 0..random.between(1, 4) {
                builder.push(reader.log_end().get(), None, Some(format!("{:x}", random.draw()).as_bytes()), &[]);
            }
            let mut batch = check(builder.build().expect("it is small"));
            if number == 1 {
                batch
                    .set_guard(reader.verification_guard(batch.header(), epoch, false).expect("the producer is new").0);
            }
            append(batch, AppendOrigin::Client);
        }
        let abort = Marker { producer_id, producer_epoch, is_commit: false, coordinator_epoch: 0 };
        append(CheckedBatch::marker(abort, false, Default::default()), AppendOrigin::Coordinator);
        if let Some(work) = self.log(Log::take_sync) {
            for (_, work, result) in journal::run_round(vec![((), work)], |()| &self.replica) {
                result.expect("nothing is damaged yet");
                self.log(|log| log.synced(work.up_to));
            }
        }
        journal::maintain(&self.dirs)?;
        reader.set_high_watermark(reader.log_end());
        if random.chance(150) {
            let start = reader.log_start().plus(random.below(8) as i64).min(reader.log_end());
            self.dirs.write_log_starts([(&self.replica, start)])?;
            self.log(|log| log.advance_log_start(start))?;
        }
        Ok(())
    }

    fn expected(&self, checkpointed: Offset) -> Expected {
        let reader = self.log(|log| log.reader());
        Expected {
            start: reader.log_start(),
            batches: read_all(&reader, ReadBound::LogEnd).0,
            aborted: self.aborted(),
            checkpointed,
        }
    }

    /// As `read_committed` consumers are told.
    fn aborted(&self) -> Vec<AbortedTransaction> {
        let (reader, mut found) = (self.log(|log| log.reader()), BTreeMap::new());
        for batch in read_all(&reader, ReadBound::LastStable)
            .0
            .iter()
            .filter(|batch| batch.header().attributes.is_transactional())
        {
            let read = reader.read_committed(batch.header().last_offset(), 0, true);
            found.extend(
                read.into_iter().flat_map(|(_, aborted)| aborted).map(|aborted| (aborted.last_offset, aborted)),
            );
        }
        found.into_values().collect()
    }
}

impl Expected {
    /// Whether the partition is offline, or a consumer gets an error.
    fn check_start(&self, disk: &MemoryDisk, damage: &Damage, trace: &mut Trace) -> Result<bool, Violation> {
        let node = match Node::start(disk) {
            Ok(node) => node,
            Err(error) => {
                trace.note(format_args!("offline: {error}"));
                promise!(
                    error.is_damage() || matches!(error, LogError::EndsBelowRecoveryPoint { .. }),
                    "the start fails: {error}"
                );
                return Ok(true);
            }
        };
        let reader = node.log(|log| log.reader());
        let (batches, result) = read_all(&reader, ReadBound::LogEnd);
        trace.note(format_args!(
            "{} of {} batches, {result:?}, log end {}",
            batches.len(),
            self.batches.len(),
            reader.log_end()
        ));
        promise!(reader.log_start() == self.start, "the log starts at {}, not {}", reader.log_start(), self.start);
        let wrong = batches.iter().zip(&self.batches).position(|(read, written)| !self.is_same(read, written));
        promise!(
            wrong.is_none() && batches.len() <= self.batches.len(),
            "a consumer gets a wrong batch, number {wrong:?}"
        );
        match self.batches.get(batches.len()).map(|first_lost| first_lost.header().base_offset) {
            _ if result.is_err() => return Ok(true),
            Some(lost) => promise!(
                node.has_reported || (lost >= self.checkpointed && damage.fault != Fault::FlippedBit),
                "the records from {lost} on are lost silently"
            ),
            None => self.check_lookups(&node, damage)?,
        }
        Ok(false)
    }

    /// The epoch of a batch that no checkpoint knows has nothing to be compared with.
    fn is_same(&self, read: &Batch, written: &Batch) -> bool {
        let (is_known, read, written) =
            (written.header().last_offset() < self.checkpointed, read.bytes(), written.bytes());
        read == written || (!is_known && read[..12] == written[..12] && read[16..] == written[16..])
    }

    fn check_lookups(&self, node: &Node, damage: &Damage) -> Checked {
        let reader = node.log(|log| log.reader());
        promise!(node.aborted() == self.aborted, "aborted: {:?}, not {:?}", node.aborted(), self.aborted);
        for header in self
            .batches
            .iter()
            .map(Batch::header)
            .filter(|header| header.base_offset >= self.start && !header.attributes.is_control())
        {
            match reader.offset_for_time(header.max_timestamp, ReadBound::LogEnd) {
                Ok(found) => promise!(
                    found.map(|found| found.offset) == Some(header.base_offset),
                    "the time of {} finds {found:?}",
                    header.base_offset
                ),
                Err(error) => {
                    promise!(error.is_damage() && damage.fault == Fault::ReadError, "a lookup by time fails: {error}")
                }
            }
        }
        Ok(())
    }

    fn check_repair(&self, disk: &MemoryDisk, intact: &[Batch], trace: &mut Trace) -> Checked {
        disk.crash(Loss::Nothing);
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let plan = plan_repair(&shared, Path::new(ROOT), &id(), TOPIC_ID)?;
        trace.note(format_args!("repair: {:?}", plan.losses));
        log_dir::take_clean_shutdown(disk, Path::new(ROOT))?;
        plan.run(TOPIC_ID, &(Offset::ZERO..Offset::ZERO))?;
        let node = Node::start(disk)?;
        let (batches, result) = read_all(&node.log(|log| log.reader()), ReadBound::LogEnd);
        result.map_err(|error| Violation(format!("after the repair: {error}")))?;
        let lost = intact.iter().find(|batch| batches.iter().all(|read| !self.is_same(read, batch)));
        promise!(lost.is_none(), "the repair has dropped an intact batch: {:?}", lost.map(Batch::header));
        trace.outcome("storage/repaired");
        Ok(())
    }
}
