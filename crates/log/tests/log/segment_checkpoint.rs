//! Recovery from a segment checkpoint. The oracle is the recovery that reads the whole segment, on an equal disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_disk::Disk;
use stream_disk::memory::{Fault, Loss, MemoryDisk};
use stream_log::{AppendOrigin, CheckedBatch, Log, LogConfig, ReadBound, Recovery, SyncedCheckpoint};
use stream_types::{LeaderEpoch, Offset, WallMillis};

const DIR: &str = "data/t-0";
const CHECKPOINT: &str = "00000000000000000000.hanzo-checkpoint.deleted";
const SEGMENT: &str = "00000000000000000000.log";
/// Also the timestamp of the producers' batches, as with LogAppendTime: Kafka's snapshot has one field for both.
const NOW: WallMillis = WallMillis(1000);

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Transactions, markers and plain batches, in a new leader epoch.
    Append(usize),
    /// So many batches that the index files are synced.
    Fill,
    /// Begins a checkpoint.
    Take,
    /// Syncs the log, raises the recovery point and installs the checkpoint.
    Install,
    Roll,
    /// By so many offsets.
    Truncate(i64),
    /// Only the process dies.
    Recover,
}
use Step::*;

use crate::support::transactional::{Workload, files, marker, transactional};
use crate::support::*;

struct Node {
    memory: MemoryDisk,
    disk: Arc<dyn Disk>,
    recovery: Recovery,
    random: Workload,
    epoch: i32,
    taken: Option<SyncedCheckpoint>,
}

impl Node {
    fn new(seed: u64) -> Node {
        let memory = MemoryDisk::new(seed);
        memory.create_dir(Path::new("data")).and_then(|()| memory.sync_dir(Path::new(""))).expect("creates");
        let recovery = Recovery { may_resume: true, ..Recovery::default() };
        Node { disk: Arc::new(memory.clone()), memory, recovery, random: Workload::new(seed), epoch: 0, taken: None }
    }

    fn after(steps: &[Step]) -> (Node, Log) {
        let mut node = Node::new(1);
        let log = node.run(steps).expect("the disk has power");
        (node, log)
    }

    fn open(&self) -> Option<Log> {
        let config = LogConfig { index_interval_bytes: 0, ..config() };
        Log::open(Arc::clone(&self.disk), Path::new(DIR), TOPIC_ID, config, self.recovery, NOW).ok()
    }

    fn skipped_bytes(&self) -> u64 {
        self.open().map_or(0, |log| log.reader().recovered().skipped_bytes())
    }

    /// `None` if the power fails.
    fn run(&mut self, steps: &[Step]) -> Option<Log> {
        let mut log = self.open()?;
        for step in steps {
            let end = log.reader().log_end();
            match *step {
                Append(count) => {
                    let batches = (end.0..).take(count).map(|offset| self.batch(offset)).collect();
                    self.append(&mut log, batches)?;
                }
                Fill => {
                    let batches = (end.0..).take(2_100).map(|offset| checked(records("", 1, 2_000 + offset)));
                    self.append(&mut log, batches.collect())?;
                }
                Take => self.taken = Some(log.take_checkpoint()?.stage()?.sync()?),
                Install => {
                    log.sync_now().ok()?;
                    self.recovery.recovery_point = log.reader().synced_offset();
                    self.recovery.extent = Some(log.reader().extent());
                    log.install_checkpoint(&self.taken.take()?, self.recovery.recovery_point);
                    // As a file system does within seconds.
                    self.disk.sync_dir(Path::new(DIR)).ok()?;
                }
                Roll => log.roll_now(NOW).ok()?,
                Truncate(offsets) => {
                    let reader = log.reader();
                    let lower = |end| {
                        self.recovery.recovery_point = self.recovery.recovery_point.min(end);
                        self.recovery.extent = Some(reader.extent());
                        Ok(())
                    };
                    log.truncate_diverged(end.plus(-offsets), Offset::ZERO, NOW, lower).ok()?;
                }
                Recover => log = self.open()?,
            }
        }
        Some(log)
    }

    fn batch(&mut self, offset: i64) -> CheckedBatch {
        let producer = self.random.below(3) as i64;
        match self.random.below(5) {
            0 => checked(records("plain", 1, 990 + offset + 3 * producer)),
            1 | 2 => CheckedBatch::marker(marker(producer, 0, offset % 3 == 0, 0), false, NOW),
            _ => checked(transactional(producer, 0, offset as i32, "key", Some("value"))),
        }
    }

    fn append(&mut self, log: &mut Log, batches: Vec<CheckedBatch>) -> Option<()> {
        self.epoch += 1;
        let appended = log.append_as_leader(now(NOW.0), LeaderEpoch(self.epoch), batches, AppendOrigin::Coordinator);
        appended.iter().all(Result::is_ok).then_some(())
    }

    /// Recovers. Returns what clients can see, the files after another append and a clean shutdown, and whether it resumed.
    fn recovered_state(&mut self) -> (Vec<(String, Vec<u8>)>, bool) {
        let mut log = self.open().expect("the log opens");
        let reader = log.reader();
        let end = reader.log_end();
        let epochs: Vec<_> = (0..=self.epoch).map(|epoch| reader.epoch_end_offset(LeaderEpoch(epoch))).collect();
        reader.set_high_watermark(self.recovery.recovery_point);
        let transactions = (reader.last_stable_offset(), reader.aborted_between(Offset::ZERO, end).expect("readable"));
        let latest = reader.max_timestamp(ReadBound::LogEnd);
        let seen = (end, epochs, transactions, reader.active_producers(), latest, log.take_rebuilt(), log.cut_off());
        let mut state = vec![(format!("{seen:?}"), Vec::new())];
        self.append(&mut log, vec![checked(records("later", 1, 1_005))]).expect("appends");
        log.close().expect("closes");
        state.extend(files(&self.disk, Path::new(DIR), "").into_iter().filter(|(name, _)| name != CHECKPOINT));
        (state, reader.recovered().skipped_bytes() > 0)
    }
}

fn path(name: &str) -> PathBuf {
    Path::new(DIR).join(name)
}

/// Cuts the power at every operation. The run that completes the steps has to resume.
fn compare_recoveries(steps: &[Step], loss: Loss) {
    for at in 0.. {
        let [(short, has_resumed, is_done), (full, ..)] = [true, false].map(|may_resume| {
            let mut node = Node::new(at);
            node.memory.inject(node.memory.operations() + at, Fault::PowerLoss);
            node.run(steps);
            let is_done = node.memory.has_power();
            node.memory.crash(loss);
            node.recovery.may_resume = may_resume;
            let (state, has_resumed) = node.recovered_state();
            (state, has_resumed, is_done)
        });
        assert_eq!(short.len(), full.len(), "{steps:?} with {loss:?} at {at}");
        for (short, full) in short.iter().zip(&full) {
            assert!(short == full, "{steps:?} with {loss:?} at {at}: {} differs from {}", short.0, full.0);
        }
        if is_done {
            return assert!(has_resumed, "{steps:?} with {loss:?}: the checkpoint was not used");
        }
    }
}

const WORKLOADS: [&[Step]; 5] = [
    &[Append(9), Append(6), Take, Append(3), Install, Append(5), Take, Install, Append(4)],
    &[Append(9), Take, Install, Append(4), Roll, Append(6), Take, Append(2), Roll, Install, Append(3)],
    &[Append(12), Take, Install, Truncate(5), Append(9), Take, Truncate(1), Append(3), Install, Take, Install],
    &[Append(9), Take, Install, Append(4), Recover, Append(3), Take, Install, Append(2), Recover],
    &[Append(9), Take, Install, Append(4), Roll, Append(3), Recover, Append(2)],
];

#[test]
fn with_power_lost_at_every_operation_the_short_recovery_equals_the_full_one() {
    for steps in WORKLOADS {
        for loss in [Loss::Everything, Loss::Nothing, Loss::Random] {
            compare_recoveries(steps, loss);
        }
    }
}

#[test]
fn the_same_holds_where_the_checkpoint_names_the_index_files() {
    compare_recoveries(&[Fill, Take, Install, Append(300), Take, Install, Recover], Loss::Random);
}

#[test]
fn recovery_reads_only_what_follows_the_checkpoint() {
    let (node, mut log) = Node::after(&[Fill, Take, Install]);
    assert_eq!(log.reader().bytes_to_checkpoint(), None, "an idle log needs no other");
    let skipped = log.reader().size().bytes;
    let recent = records("recent", 1, 0);
    append(&mut log, recent.clone());
    log.sync_now().expect("syncs");
    node.memory.crash(Loss::Everything);
    node.memory.break_sector(&path(SEGMENT), skipped as usize / 2).expect("it is there");
    let log = node.open().expect("the bad sector is not read");
    let recovered = log.reader().recovered();
    assert_eq!((recovered.skipped_bytes(), recovered.read_bytes), (skipped, recent.len() as u64));
    let damage = log.skipped_segment().and_then(|range| range.scrub(&log.reader(), |_| true));
    assert!(log.is_current(&damage.expect("the scrub reads it")));
}

#[test]
fn a_checkpoint_outlasts_a_clean_restart() {
    let (mut node, log) = Node::after(&[Fill, Take, Install]);
    let bytes = log.reader().size().bytes;
    log.close().expect("closes");
    node.recovery.clean = true;
    assert_eq!(node.open().expect("opens").reader().bytes_to_checkpoint(), None);
    node.recovery.clean = false;
    assert_eq!(node.skipped_bytes(), bytes);
}

#[test]
fn a_truncation_discards_the_checkpoint_and_one_that_is_being_written() {
    for last in [[Install, Truncate(1)], [Truncate(1), Install]] {
        let (node, _) = Node::after(&[Append(9), Take, Append(3), last[0], last[1]]);
        node.memory.crash(Loss::Everything);
        assert_eq!(node.skipped_bytes(), 0, "{last:?}");
    }
}

#[test]
fn any_mismatch_leads_to_a_full_recovery() {
    fn change(node: &Node, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        node.memory.damage(&path(name), change).expect("it is there");
    }
    fn flip(node: &Node, name: &str, from_end: usize) {
        change(node, name, |content| *content.iter_mut().nth_back(from_end).expect("it is long enough") ^= 1);
    }
    let cases: [fn(&mut Node); 10] = [
        |node| flip(node, CHECKPOINT, 70),
        |node| change(node, CHECKPOINT, Vec::clear),
        |node| flip(node, SEGMENT, 0),
        // The last batch's leader epoch.
        |node| flip(node, SEGMENT, records("", 1, 0).len() - 15),
        |node| change(node, SEGMENT, |content| content.truncate(content.len() - 1)),
        |node| flip(node, "00000000000000000000.index", 0),
        |node| node.disk.remove(&path("00000000000000000000.timeindex")).expect("removes"),
        |node| node.recovery.recovery_point = Offset(5),
        |node| node.recovery.extent = None,
        |node| node.disk.replace(Path::new("data/hanzo-journal.damaged"), &[]).expect("writes"),
    ];
    for (number, case) in cases.iter().enumerate() {
        let (mut node, _) = Node::after(&[Fill, Take, Install]);
        case(&mut node);
        assert_eq!(node.skipped_bytes(), 0, "case {number}");
        assert!(node.disk.file_len(&path(CHECKPOINT)).is_err(), "case {number} keeps the checkpoint");
    }
}
