//! The journal, with a fault at every disk operation of a workload and of its replay.
//!
//! Oracle: after a crash each log holds a prefix of what was appended and not removed, and at least what was acknowledged.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_codec::batch::EPOCH_AT;
use stream_disk::Disk;
use stream_disk::memory::{Fault, Loss, MemoryDisk};
use stream_disk::watched::WatchedDisk;
use stream_log::delete::{Cause, Mark};
use stream_log::journal::{self, Journal, JournalConfig, Replayed};
use stream_log::{AppendOrigin, DirHealth, LOGS_WORTH_A_VOLUME_SYNC, Log, LogError, SyncWork};
use stream_types::{Offset, PartitionIndex, WallMillis};

const DATA: &str = "data";
const JOURNAL: &str = "data/hanzo-journal";
const META: &str = "data/meta.properties";
const FORMATTED: &[u8] = b"version=1\ncluster.id=c\nnode.id=1\n";
const BLOCK: u64 = 4096;
const RING_BLOCKS: u64 = 5;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Appends a record of this size to both logs, and commits.
    Round(usize),
    Maintain,
    /// Erases all frames but those of the last blocks.
    EraseAllBut(u64),
    // The others act on the first log.
    /// Without a commit.
    Append,
    Truncate(usize),
    Roll,
    Close,
}
use Step::*;

use crate::support::*;

const DELETED: Mark = Mark::Deleted(Cause::Accepted);

const WORKLOADS: [&[Step]; 5] = [
    // The ring wraps inside a frame, and later is full.
    &[Maintain, Round(2500), Round(2500), Maintain, Round(2500), Round(9), Round(2500), Round(9), Maintain, Round(9)],
    &[Maintain, Round(50), Round(60), Truncate(1), Round(70), Round(9), Truncate(0), Round(80), Round(9)],
    &[Round(9), Maintain, Round(9), Roll, Round(9), Round(9), Close],
    // The old segment ends with a record that no sync has taken, and then the log rolls faster than its files are synced.
    &[Maintain, Round(9), Append, Roll, Round(9), Round(9), Roll, Round(9), Maintain, Round(9)],
    // Freed frames are erased beside one that replay needs, and then across the end of the ring.
    &[Maintain, Round(2500), Round(9), Maintain, Round(9), EraseAllBut(1), Round(2500), EraseAllBut(0), Round(9)],
];

struct Node {
    memory: MemoryDisk,
    disk: Arc<dyn Disk>,
    /// The disk of the first process, whose failed fsyncs end with it.
    watched: Arc<dyn Disk>,
    health: Arc<DirHealth>,
    journal: Arc<Journal>,
    logs: Vec<Log>,
    appended: [Vec<String>; 2],
    acknowledged: [usize; 2],
    journaled: usize,
}

fn dir(index: usize) -> PathBuf {
    Path::new(DATA).join(format!("t-{index}"))
}

impl Node {
    fn new(seed: u64) -> Node {
        Node::with_ring(seed, RING_BLOCKS)
    }

    fn with_ring(seed: u64, blocks: u64) -> Node {
        let memory = MemoryDisk::new(seed);
        let disk: Arc<dyn Disk> = Arc::new(memory.clone());
        let watched = WatchedDisk::over(memory.clone());
        disk.create_dir(DATA.as_ref()).and_then(|()| disk.sync_dir("".as_ref())).expect("creates");
        disk.replace(META.as_ref(), FORMATTED).expect("formats");
        let health = Arc::new(DirHealth::new(|| {}));
        let journal = Arc::new(Journal::new(&watched, DATA.as_ref(), &health));
        journal.enable(JournalConfig { bytes_max: blocks * BLOCK, disk_reserve_bytes: 0, id: seed });
        let (logs, appended, acknowledged, journaled) = Default::default();
        let mut node = Node { memory, disk, watched, health, journal, logs, appended, acknowledged, journaled };
        node.logs = vec![node.create_log(0), node.create_log(1)];
        node
    }

    fn after(steps: &[Step]) -> Node {
        let mut node = Node::new(1);
        node.run(steps).expect("no fault is injected");
        node
    }

    fn create_log(&self, index: usize) -> Log {
        let partition = PartitionIndex(index as i32);
        self.journal.release(TOPIC_ID, partition).expect("releases");
        let mut log = create(&self.watched, &dir(index), config());
        log.share_health(Arc::clone(&self.health));
        log.share_journal(Arc::clone(&self.journal), partition);
        log.sync_now().expect("syncs");
        log
    }

    /// Works until the first error, except that maintenance may lack space.
    fn run(&mut self, steps: &[Step]) -> Option<()> {
        for step in steps {
            match *step {
                Round(bytes) => self.round(bytes)?,
                Maintain => self.journal.maintain().err().is_none_or(|error| error.is_no_space()).then_some(())?,
                EraseAllBut(blocks) => {
                    let end = self.journal.head().saturating_sub(blocks * BLOCK);
                    self.erase(end).err().is_none_or(|error| error.is_no_space()).then_some(())?;
                }
                Append => {
                    self.appended[0].push("unsynced-0".to_owned());
                    let batch = checked(records("unsynced", 1, 0));
                    self.logs[0].append_one(now(0), EPOCH, batch, AppendOrigin::Client).ok()?;
                }
                Truncate(end) => {
                    self.acknowledged[0] = end;
                    self.logs[0].truncate_to(Offset(end as i64), WallMillis(0)).ok()?;
                    self.appended[0].truncate(end);
                }
                Roll => self.logs[0].roll_now(WallMillis(0)).ok()?,
                Close => self.logs.remove(0).close().and_then(|_| self.journal.close(false)).ok()?,
            }
        }
        Some(())
    }

    fn round(&mut self, bytes: usize) -> Option<()> {
        let mut works = Vec::new();
        for (log, appended) in self.logs.iter_mut().zip(&mut self.appended) {
            let text = format!("{:bytes$}", self.memory.operations());
            appended.push(format!("{text}-0"));
            log.append_one(now(0), EPOCH, checked(records(&text, 1, 0)), AppendOrigin::Client).ok()?;
            works.push(log.take_sync()?);
        }
        let taken = self.commit(&works);
        assert_eq!(taken.is_err(), self.health.failure().is_some(), "a failed round takes the directory offline");
        for (index, (work, is_taken)) in works.iter().zip(taken.ok()?).enumerate() {
            if !is_taken {
                // The files that a roll has closed stay unsynced, as behind a busy flusher.
                work.run_for_batches().ok()?;
            }
            self.logs[index].synced(work.up_to);
            self.acknowledged[index] = work.up_to.0 as usize;
            self.journaled += usize::from(is_taken);
        }
        Some(())
    }

    fn commit(&self, works: &[SyncWork]) -> Result<Vec<bool>, LogError> {
        // What an earlier round has left here must not count.
        let mut committed = vec![true; 3];
        self.journal.commit(works.iter(), &mut committed)?;
        Ok(committed)
    }

    fn erase(&self, end: u64) -> Result<(), LogError> {
        while self.journal.needs_erasure(end) {
            self.journal.erase(end)?;
        }
        Ok(())
    }

    /// For each block of the ring, whether it has only zeros.
    fn zero_blocks(&self) -> Vec<bool> {
        let file = self.disk.read(JOURNAL.as_ref(), 1 << 20).expect("reads");
        file.chunks(BLOCK as usize).skip(2).map(|block| block.iter().all(|byte| *byte == 0)).collect()
    }

    fn replay(&self) -> Result<Replayed, LogError> {
        journal::replay(&*self.disk, DATA.as_ref(), || Ok(()))
    }

    fn stored(&self, index: usize) -> Vec<String> {
        let log = open(&self.disk, &dir(index), config(), recovery(false, 0));
        values(&log.reader(), 0).into_iter().map(|(_, value)| value).collect()
    }

    fn is_guarded(&self) -> bool {
        self.disk.read(META.as_ref(), 1000).expect("reads") != FORMATTED
    }

    fn crash_and_check(&self, loss: Loss, case: &str) {
        self.memory.crash(loss);
        assert!(self.is_guarded() || self.disk.open(JOURNAL.as_ref()).is_err(), "{case}: a journal without its guard");
        assert_eq!(self.replay().expect("replays").damage, None, "{case}");
        self.memory.crash(Loss::Everything);
        assert!(!self.is_guarded() && self.disk.open(JOURNAL.as_ref()).is_err(), "{case}");
        for index in 0..2 {
            let stored = self.stored(index);
            assert!(stored.len() >= self.acknowledged[index], "{case}: log {index} lost acknowledged records");
            assert!(self.appended[index].starts_with(&stored), "{case}: log {index} has other records");
        }
    }

    fn damage_block(&self, block: u64) {
        let file = self.disk.open(JOURNAL.as_ref()).expect("opens");
        file.write_at(b"rot", block * BLOCK + 25).and_then(|()| file.sync_data()).expect("writes");
    }
}

#[test]
fn a_fault_at_any_operation_loses_no_acknowledged_record() {
    for steps in WORKLOADS {
        let whole = Node::after(steps);
        assert!(whole.journaled >= 5, "the workload uses the journal");
        for at in Node::new(1).memory.operations()..=whole.memory.operations() {
            for fault in [Fault::PowerLoss, Fault::Io, Fault::HalfWritten, Fault::NoSpaceAtSync] {
                for (seed, loss) in (at * 4..).zip([Loss::Everything, Loss::Nothing, Loss::Random, Loss::Random]) {
                    let mut node = Node::new(seed);
                    node.memory.inject(at, fault);
                    node.run(steps);
                    node.crash_and_check(loss, &format!("{steps:?}, {fault:?} at {at}, {loss:?}"));
                }
            }
        }
    }
}

#[test]
fn replay_can_be_interrupted_at_any_operation() {
    for loss in [Loss::Everything, Loss::Nothing, Loss::Random] {
        for after in 0.. {
            let node = Node::after(&WORKLOADS[0][..6]);
            node.memory.crash(Loss::Everything);
            node.memory.inject(node.memory.operations() + after, Fault::PowerLoss);
            let is_complete = node.replay().is_ok();
            node.crash_and_check(loss, &format!("{loss:?} after {after}"));
            if is_complete {
                break;
            }
        }
    }
}

#[test]
fn a_round_is_one_write_and_one_sync_and_takes_late_appends_along() {
    let mut node = Node::after(&[Maintain]);
    let mut works = Vec::new();
    for log in &mut node.logs {
        append(log, records("early", 1, 0));
        let mut work = log.take_sync().expect("has work");
        append(log, records("late", 1, 0));
        log.extend_sync(&mut work);
        assert_eq!(work.up_to, Offset(2));
        works.push(work);
    }
    let before = node.memory.operations();
    assert_eq!(node.commit(&works).expect("commits"), [true, true]);
    assert_eq!(node.memory.operations() - before, 2);
    node.memory.crash(Loss::Everything);
    node.replay().expect("replays");
    assert_eq!(node.stored(1), ["early-0", "late-0"]);
}

#[test]
fn a_short_frame_is_padded_with_zeros_where_longer_ones_were() {
    let node = Node::after(&[Maintain, Round(2500), Round(2500), Maintain, Round(1500), Round(9)]);
    assert_eq!(node.journaled, 8);

    // The last frame is the first of the second lap.
    let file = node.disk.read(JOURNAL.as_ref(), 1 << 20).expect("reads");
    let block = file.chunks(BLOCK as usize).nth(2).expect("the ring follows the two headers");
    let length = u32::from_be_bytes([block[4], block[5], block[6], block[7]]) as usize;
    assert!(length < 500);
    assert!(block[length..].iter().all(|byte| *byte == 0));

    node.crash_and_check(Loss::Everything, "a short frame");
}

#[test]
fn an_erasure_is_durable_and_leaves_later_frames_alone() {
    // The last frame is the first of the second lap.
    let node = Node::after(&[Maintain, Round(2500), Round(2500), Maintain, Round(9), Round(9), EraseAllBut(2)]);
    assert_eq!(node.journaled, 8);

    node.memory.crash(Loss::Everything);
    assert_eq!(node.zero_blocks(), [false, true, true, true, false]);
    node.crash_and_check(Loss::Everything, "erased");
}

#[test]
fn frames_that_the_next_lap_has_overwritten_need_no_erasure() {
    let mut node = Node::after(&[Maintain, Round(9)]);
    let end = node.journal.head();

    node.run(&[Round(2500), Maintain, Round(2500)]).expect("no fault is injected");
    assert!(node.journal.needs_erasure(end));

    node.run(&[Round(9)]).expect("no fault is injected");
    assert!(!node.journal.needs_erasure(end));
}

#[test]
fn an_erasure_that_lacks_space_can_be_repeated() {
    let node = Node::after(&[Maintain, Round(9), Round(9)]);
    let end = node.journal.head();
    node.journal.checkpoint().expect("frees the frames");

    node.memory.inject(node.memory.operations(), Fault::HalfWritten);
    assert!(node.erase(end).is_err_and(|error| error.is_no_space()));

    node.erase(end).expect("erases");
    assert_eq!(node.zero_blocks(), [true; 5]);
}

#[test]
fn damage_is_reported_and_a_torn_end_is_not() {
    // The two copies of the header are blocks 0 and 1; each round has one of the next three.
    for (blocks, is_damage, left) in
        [(&[0][..], false, 3), (&[1], false, 3), (&[0, 1], true, 0), (&[3], true, 1), (&[4], false, 2)]
    {
        let node = Node::after(&[Maintain, Round(9), Round(9), Round(9)]);
        node.memory.crash(Loss::Everything);
        blocks.iter().for_each(|block| node.damage_block(*block));
        assert_eq!(node.replay().expect("replays").damage.is_some(), is_damage, "{blocks:?}");
        assert_eq!(node.disk.open(&Path::new(DATA).join(journal::DAMAGED_FILE)).is_ok(), is_damage);
        assert_eq!(node.stored(0), node.appended[0][..left]);
    }
}

#[test]
fn replay_does_not_revive_compacted_records() {
    let mut node = Node::after(&[Maintain, Round(9), Round(9), Round(9), Roll]);
    compacted::commit(&mut node.logs[0]);
    compacted::compact(&mut node.logs[0], 0, 0).expect("compacts");
    node.appended[0].drain(..2);
    node.acknowledged[0] = 1;
    node.crash_and_check(Loss::Nothing, "compacted");
}

#[test]
fn replay_does_not_recreate_a_deleted_partition() {
    let mut node = Node::after(&[Maintain, Round(9)]);
    node.logs.remove(0).retire(DELETED).expect("deletes");
    node.memory.crash(Loss::Nothing);
    assert_eq!(node.replay().expect("replays").segments, 1);
    assert!(node.disk.list(&dir(0)).is_err());
}

#[test]
fn a_partition_that_returns_gets_no_records_of_its_old_log() {
    let mut node = Node::after(&[Maintain, Round(9)]);
    let mut old = node.logs.remove(0);
    append(&mut old, records("waiting", 1, 0));
    let waiting = old.take_sync().expect("has work");
    old.retire(DELETED).expect("deletes");
    node.create_log(0);
    assert_eq!(node.commit(&[waiting]).expect("commits"), [false]);
    (node.appended[0], node.acknowledged[0]) = (Vec::new(), 0);
    node.crash_and_check(Loss::Everything, "returned");
}

#[test]
fn a_journal_left_beside_a_restored_backup_is_not_replayed() {
    let node = Node::after(&[Maintain, Round(9)]);
    node.memory.crash(Loss::Everything);
    node.disk.replace(META.as_ref(), FORMATTED).expect("restores");
    let replayed = node.replay().expect("replays");
    assert!(replayed.bytes == 0 && replayed.damage.is_some());
}

#[test]
fn replay_finds_a_log_whose_first_process_was_killed_before_any_sync() {
    let mut node = Node::after(&[Maintain]);
    drop(create(&node.disk, &dir(2), config()));
    let (disk, recovery) = (Arc::clone(&node.disk), stream_log::Recovery::default());
    let mut log = Log::open(disk, &dir(2), TOPIC_ID, config(), recovery, WallMillis(0)).expect("opens");
    log.share_journal(Arc::clone(&node.journal), PartitionIndex(2));
    log.sync_now().expect("syncs");
    node.logs = vec![log];
    node.round(9).expect("commits");
    node.memory.crash(Loss::Everything);
    assert_eq!(node.replay().expect("replays").segments, 1);
}

#[test]
fn a_missing_or_shortened_journal_is_reported() {
    for length in [None, Some(0), Some(2 * BLOCK), Some(3 * BLOCK)] {
        let node = Node::after(&[Maintain, Round(9), Round(9)]);
        node.memory.crash(Loss::Everything);
        let shorten = |length| node.disk.open(JOURNAL.as_ref())?.set_len(length);
        length.map_or_else(|| node.disk.remove(JOURNAL.as_ref()), shorten).expect("damages");
        let message = node.replay().expect("replays").damage_message("/".as_ref()).expect("it is reported");
        assert_eq!(message.contains("is kept as"), length.is_some(), "{message}");
        assert_eq!(node.replay().expect("replays"), Replayed::default());
    }
}

/// Both logs have 300 KB in the journal.
fn busy_node() -> Node {
    let mut node = Node::with_ring(1, 1024);
    for _ in 0..5 {
        assert!(!node.journal.needs_write_back());
        node.run(&[Maintain, Round(60_000)]).expect("no fault is injected");
    }
    assert_eq!(node.journaled, 10);
    node
}

#[test]
fn write_back_syncs_one_busy_segment_at_a_time() {
    for count in 0..=2 {
        let node = busy_node();
        (0..count).for_each(|_| node.journal.write_back().unwrap());
        assert_eq!(node.journal.needs_write_back(), count < 2);
        node.memory.crash(Loss::Everything);
        let has_records =
            |index: &usize| node.disk.file_len(&dir(*index).join("00000000000000000000.log")).unwrap() > 0;
        assert_eq!((0..2).filter(has_records).count(), count);
        node.crash_and_check(Loss::Everything, "the journal has kept every entry");
    }
}

#[test]
fn a_failed_write_back_takes_the_directory_offline_and_frees_no_entry() {
    let node = busy_node();
    node.memory.inject(node.memory.operations(), Fault::Io);
    assert!(node.journal.write_back().is_err() && node.health.failure().is_some());
    assert!(node.journal.checkpoint().is_err());
    node.crash_and_check(Loss::Everything, "a failed write-back");
}

/// The kernel reports a write error once, so a checkpoint's own fsync of that segment succeeds although the data is lost.
#[test]
fn a_checkpoint_frees_no_entry_after_a_failed_fsync_of_a_truncation_or_a_repair() {
    type Action = fn(&mut Node) -> Option<()>;
    let truncate: Action = |node| node.run(&[Truncate(2)]);
    let correct_epoch: Action = |node| {
        let plan = node.logs[0].reader().survey_all().expect("surveys");
        assert_eq!(plan.wrong_epochs.len(), 1);
        node.logs[0].isolate(&plan, WallMillis(0)).ok().map(drop)
    };

    for (name, action, epoch_damage) in [("truncation", truncate, 0), ("repair", correct_epoch, 1)] {
        for after in 0.. {
            // Damage makes the segment durable, so it comes before the records that only the journal keeps.
            let mut node = Node::after(&[Maintain, Round(50)]);
            let segment = dir(0).join("00000000000000000000.log");
            node.memory.damage(&segment, |content| content[EPOCH_AT + 3] ^= epoch_damage).expect("it is there");
            node.run(&[Round(60), Round(70)]).expect("no fault is injected");
            assert_eq!(node.journaled, 6);

            // The journal does not learn of the failure from the log, as when the log's thread stalls before it reports it.
            node.logs[0].share_health(Arc::new(DirHealth::new(|| {})));
            let at = node.memory.operations() + after;
            node.memory.inject(at, Fault::Io);
            let is_complete = action(&mut node).is_some() && node.memory.operations() <= at;
            if is_complete {
                break;
            }

            let checkpoint = node.journal.checkpoint();
            node.crash_and_check(Loss::Everything, &format!("{name}, a fault after {after}, then {checkpoint:?}"));
        }
    }
}

#[test]
fn a_segment_whose_fsync_finds_no_space_takes_its_directory_offline() {
    let mut node = Node::after(&[Maintain, Round(50), Round(60), Round(70)]);
    let segment = dir(0).join("00000000000000000000.log");
    node.memory.damage(&segment, |content| content[EPOCH_AT + 3] ^= 1).expect("it is there");
    let plan = node.logs[0].reader().survey_all().expect("surveys");

    // The repair writes the epoch, and then syncs it.
    node.memory.inject(node.memory.operations() + 1, Fault::NoSpaceAtSync);
    let error = node.logs[0].isolate(&plan, WallMillis(0)).map(drop).expect_err("the fsync fails");
    assert!(node.health.failure().is_some(), "{error}");
}

#[test]
fn a_checkpoint_of_many_segments_fails_only_for_one_of_them() {
    for (failed, is_segment) in [("t-0/leader-epoch-checkpoint.tmp", false), ("t-0/00000000000000000000.log", true)] {
        let mut node = Node::with_ring(1, 64);
        node.run(&[Maintain, Round(9)]).expect("no fault is injected");
        for index in 2..LOGS_WORTH_A_VOLUME_SYNC {
            let mut log = node.create_log(index);
            append(&mut log, records("journaled", 1, 0));
            assert_eq!(node.commit(&[log.take_sync().expect("has work")]).expect("commits"), [true]);
        }

        let path = Path::new(DATA).join(failed);
        let file = node.watched.open(&path).or_else(|_| node.watched.create(&path)).expect("opens");
        node.memory.inject(node.memory.operations(), Fault::NoSpaceAtSync);
        assert!(file.sync_data().is_err());

        assert_eq!(node.journal.checkpoint().is_err(), is_segment, "{failed}");
        assert_eq!(node.health.failure().is_some(), is_segment, "{failed}");
        node.crash_and_check(Loss::Everything, failed);
    }
}
