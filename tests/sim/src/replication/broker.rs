//! One broker: its disk, which stays, and its process, which comes and goes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use stream_codec::batch::BatchBuilder;
use stream_log::disk::Disk;
use stream_log::disk::memory::{Loss, MemoryDisk};
use stream_log::{AppendOrigin, Appended, LogReader, MemoryBudget, ReadBound, ReadError, SyncWork, log_dir};
use stream_metadata::controller::AlterPartition;
use stream_partition::{
    Acks, Answered, Append, Appender, Assignment, Caretaker, Effects, HeldDir, LogDirs, OpenPlan, Outcome, Replica,
    Shared,
};
use stream_replica::{EpochEnd, FetchAnswer, FetchPosition, FlushPolicy};
use stream_types::{
    ErrorCode, NodeId, Now, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicPartition, Uuid,
};

use super::ANSWER_MAX_MILLIS;
use super::control::TOPIC;
use super::producer::sequence_of;
use crate::broker::partition::{check, log_config};
use crate::clock::Clock;

const LOG_DIR: &str = "/data";
/// `replica.fetch.max.bytes`
const FETCH_BYTES_MAX: usize = 2_000;

/// `directory.id` of a broker's first disk, or of one that came later.
pub(super) fn directory(node: NodeId, disk: u8) -> Uuid {
    let mut id = [node.get() as u8 + 100; 16];
    id[0] = disk;
    Uuid(id)
}

/// A client's record, and the connection that it came on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token {
    pub(super) number: u64,
    pub(super) connection: u64,
}

impl Appender for Token {
    fn placed(&self, _: &Appended) {}
}

/// Nobody waits for files of deleted partitions.
#[derive(Debug)]
struct Nobody;

impl Caretaker for Nobody {
    fn dir_failed(&self) {}

    fn remove(&self, _: Vec<PathBuf>) {}
}

#[derive(Debug)]
pub(super) struct Broker {
    pub(super) id: NodeId,
    disk: MemoryDisk,
    pub(super) clock: Clock,
    pub(super) process: Option<Process>,
    pub(super) life: u64,
    /// The newest image that it has, which is in its own metadata log too.
    pub(super) version: usize,
    /// Nothing reaches it before.
    pub(super) cut_until: u64,
    /// Of the disk that it has now.
    pub(super) directory: Uuid,
    disks: u8,
    is_disk_known: bool,
    /// Since it was last registered.
    pub(super) has_lost_power: bool,
    /// With its power or its disk, since it was last registered.
    pub(super) has_lost_records: bool,
}

fn formatted(seed: u64) -> MemoryDisk {
    let disk = MemoryDisk::new(seed);
    disk.create_dir(Path::new(LOG_DIR)).expect("nothing is to fail");
    disk.sync_dir(Path::new("/")).expect("nothing is to fail");
    disk
}

impl Broker {
    pub(super) fn new(id: NodeId, seed: u64, clock: Clock) -> Broker {
        Broker {
            id,
            disk: formatted(seed),
            clock,
            process: None,
            life: 0,
            version: 0,
            cut_until: 0,
            directory: directory(id, 0),
            disks: 1,
            is_disk_known: false,
            has_lost_power: false,
            has_lost_records: false,
        }
    }

    pub(super) fn crash(&mut self, loss: Loss) {
        self.disk.crash(loss);
        self.has_lost_power |= loss != Loss::Nothing;
        self.has_lost_records |= loss != Loss::Nothing;
    }

    /// Puts an empty disk in the place of the one that it had.
    pub(super) fn replace_disk(&mut self, seed: u64) {
        self.disk = formatted(seed);
        self.directory = directory(self.id, self.disks);
        self.disks += 1;
        self.is_disk_known = false;
        self.has_lost_records = true;
    }

    /// The file system is repaired after a power loss, and has lost the logs. What was noted of them is still there.
    pub(super) fn lose_logs(&mut self) {
        let dir = Path::new(LOG_DIR);
        for (_, log) in log_dir::partitions(&self.disk, dir).expect("the disk does what it should") {
            self.disk.remove_dir_all(&log).expect("it is there");
        }
        self.disk.sync_dir(dir).expect("the disk does what it should");
    }

    pub(super) fn start(&mut self, millis: u64, topic_id: Uuid, assignment: Assignment) {
        self.life += 1;
        self.clock.restart(millis);
        let shared = Shared {
            node_id: self.id,
            flush_policy: FlushPolicy::Auto,
            disk: Arc::new(self.disk.clone()),
            memory: MemoryBudget::new(1 << 20),
        };
        let held = vec![HeldDir { path: LOG_DIR.into(), id: self.directory, is_known: self.is_disk_known }];
        self.is_disk_known = true;
        let dirs =
            LogDirs::load(&shared.disk, held, 0, Vec::new(), Arc::new(Nobody)).expect("the disk does what it should");
        let id = TopicPartition::new(TOPIC, PartitionIndex(0));
        let place = dirs.place(&id, topic_id).expect("no directory is missing");
        let plan = OpenPlan {
            dir: place.dir,
            exists: place.exists,
            config: log_config(&id),
            flush_messages: i64::MAX,
            high_watermark: place.high_watermark,
            recovery: place.recovery,
            health: place.health,
            with_many: false,
        };
        let replica = Replica::new(id, topic_id, assignment);
        replica.set_replicas_min(2);
        replica.open(&shared, plan, self.clock.now(millis)).expect("the disk does what it should");
        self.process = Some(Process {
            id: self.id,
            life: self.life,
            replica,
            dirs,
            sync: None,
            is_sync_new: false,
            syncs_soon: false,
            broker_epoch: -1,
            fetching: None,
            asking: None,
            answers: Vec::new(),
        });
    }
}

/// A broker that runs.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) id: NodeId,
    pub(super) life: u64,
    pub(super) replica: Replica<Token>,
    dirs: LogDirs,
    sync: Option<SyncWork>,
    is_sync_new: bool,
    syncs_soon: bool,
    /// -1 before it is registered.
    pub(super) broker_epoch: i64,
    /// The request that is under way, and since when.
    fetching: Option<(u64, u64)>,
    /// For other in-sync replicas.
    pub(super) asking: Option<AlterPartition>,
    answers: Vec<(Token, Outcome)>,
}

impl Process {
    pub(super) fn reader(&self) -> &Arc<LogReader> {
        self.replica.reader().expect("it is open")
    }

    /// Where the log ends, if all of it is committed.
    pub(super) fn committed_end(&self) -> Option<Offset> {
        let reader = self.reader();
        (reader.log_end() == reader.high_watermark()).then(|| reader.log_end())
    }

    fn carry_out(&mut self, effects: Effects<Token>) {
        assert!(effects.synced_meanwhile.is_none(), "nobody writes while a sync ends");
        self.answers.extend(effects.replies);
        if effects.sync.is_some() {
            assert!(self.sync.is_none(), "a log has one sync under way");
            (self.sync, self.is_sync_new) = (effects.sync, true);
        }
        self.syncs_soon |= effects.syncs_soon;
    }

    pub(super) fn begins_sync(&mut self) -> bool {
        std::mem::take(&mut self.is_sync_new)
    }

    /// Whether [`Process::sync_now`] is to be called soon.
    pub(super) fn syncs_soon(&mut self) -> bool {
        std::mem::take(&mut self.syncs_soon)
    }

    pub(super) fn sync_now(&mut self) {
        if let Some(work) = self.replica.writer().sync_now() {
            assert!(self.sync.is_none(), "a log has one sync under way");
            (self.sync, self.is_sync_new) = (Some(work), true);
        }
    }

    pub(super) fn finish_sync(&mut self) {
        let Some(work) = self.sync.take() else { return };
        let result = work.run();
        let effects = self.replica.sync_ended(&work, result);
        self.carry_out(effects);
    }

    /// Notes how far the log is, for the next start.
    pub(super) fn note_offsets(&self) {
        self.dirs.write_checkpoints([&self.replica]).expect("the disk does what it should");
    }

    pub(super) fn take_answers(&mut self) -> Vec<(Token, Outcome)> {
        std::mem::take(&mut self.answers)
    }

    /// A client's record, with acks=all.
    pub(super) fn append(&mut self, now: Now, token: Token) {
        let mut builder = BatchBuilder::new();
        if let Some(sequence) = sequence_of(token.number) {
            builder = builder.producer(ProducerId(1), ProducerEpoch(0), Sequence(sequence));
        }
        builder.push(1000, None, Some(token.number.to_string().as_bytes()), &[]);
        let batch = check(builder.build().expect("a small record makes a batch"));
        let append = Append { batch, acks: Acks::All, leader_epoch: None, token };
        let effects = self.replica.writer().append(now, AppendOrigin::Client, vec![append]);
        self.carry_out(effects);
    }

    pub(super) fn assign(&mut self, now: Now, assignment: Assignment) {
        let effects = self.replica.writer().assign(now.monotonic, assignment);
        self.carry_out(effects);
    }

    pub(super) fn is_asking(&self, wanted: &AlterPartition) -> bool {
        self.asking.as_ref() == Some(wanted)
    }

    /// Whatever the answer is, an image says how it is now.
    pub(super) fn altered(&mut self, wanted: &AlterPartition) {
        self.asking.take_if(|asking| asking == wanted);
    }

    /// What to ask the leader for, unless an answer is on its way.
    pub(super) fn next_fetch(&mut self, number: u64, millis: u64) -> Option<FetchPosition> {
        let is_waiting = self.fetching.is_some_and(|(_, since)| millis < since + ANSWER_MAX_MILLIS);
        let position = self.replica.next_fetch().filter(|_| !is_waiting && self.broker_epoch >= 0)?;
        self.fetching = Some((number, millis));
        Some(position)
    }

    /// Whether this is the answer that is waited for.
    pub(super) fn fetch_is_over(&mut self, number: u64) -> bool {
        self.fetching.take_if(|(waiting, _)| *waiting == number).is_some()
    }

    pub(super) fn take_in(&mut self, now: Now, answered: &Answered) {
        let (replica, dirs) = (&self.replica, &self.dirs);
        let followed = replica.writer().follow(now, answered, |end| dirs.write_end(replica, end));
        let (_, effects) = followed.expect("the leader's records fit, and the disk does what it should");
        self.carry_out(effects);
    }

    /// Answers a follower as its leader.
    pub(super) fn answer(&mut self, now: Now, by: NodeId, epoch: i64, known: i64, position: FetchPosition) -> Answered {
        let answer = self.read_for(now, by, epoch, known, position);
        let (answer, records) = answer.unwrap_or((FetchAnswer::NotLeader, Bytes::new()));
        Answered { position, answer, records }
    }

    fn read_for(
        &mut self,
        now: Now,
        by: NodeId,
        epoch: i64,
        known: i64,
        position: FetchPosition,
    ) -> Result<(FetchAnswer, Bytes), ErrorCode> {
        let (diverging, effects) = self.replica.asked_by(now.monotonic, by, epoch, known, position)?;
        self.carry_out(effects);
        if let Some(EpochEnd { epoch, end_offset }) = diverging {
            return Ok((
                FetchAnswer::Diverging { end: EpochEnd { epoch, end_offset }, log_start: self.reader().log_start() },
                Bytes::new(),
            ));
        }
        let reader = self.reader();
        let (high_watermark, log_start) = (reader.high_watermark(), reader.log_start());
        match reader.read(position.fetch_offset, FETCH_BYTES_MAX, ReadBound::LogEnd, true) {
            Ok(slice) => {
                let records = slice.to_bytes().expect("the disk does what it should");
                Ok((
                    FetchAnswer::Records { high_watermark, log_start, tombstone_horizon: reader.tombstone_horizon() },
                    records,
                ))
            }
            Err(ReadError::OffsetOutOfRange { .. }) => {
                Ok((FetchAnswer::OutOfRange { log_start, log_end: reader.log_end() }, Bytes::new()))
            }
            Err(error) => panic!("the log cannot be read: {error}"),
        }
    }
}
