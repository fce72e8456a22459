//! Three replicas archive one partition to a store that fails, through the real controller.
//!
//! Leaders change, crash in any step, and go on for a while after they are replaced. Commands to the controller are lost, late,
//! or committed without a response. Each replica deletes what its own metadata releases, and has compacted the records from
//! before the archive in its own way.

mod log;
mod oracle;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use stream_codec::stored::metadata::{PartitionChangeRecord, PartitionRecord, TopicRecord};
use stream_metadata::commands::CommitArchive;
use stream_metadata::config_def::StaticConfig;
use stream_metadata::{Controller, MetadataImage, MetadataRecord, features};
use stream_store_logic::archive::{ArchiveError, ArchivedPartition, Backlog, ObjectLimits, Schedule, Step, Upload};
use stream_types::{ArchiveProgress, LeaderEpoch, Monotonic, NodeId, Now, PartitionIndex, Uuid, WallMillis};

use self::log::{CommittedLog, ReplicaLog};
use self::oracle::Oracle;
use crate::random::{Random, Stream};
use crate::store::twins::{self, Twin};
use crate::store::{Request, Response, SimStore};
use crate::trace::Trace;
use crate::violation::{Checked, Violation, promise};

/// What the seeds of a test run reach, beside the store's faults.
pub const OUTCOMES: &[&str] = &[
    "archive/stored",
    "archive/found-existing",
    "archive/crashed-in-upload",
    "archive/two-leaders",
    "archive/commit-refused",
    "archive/commit-unanswered",
];

const TOPIC_ID: Uuid = Uuid([9; 16]);
const PARTITION: PartitionIndex = PartitionIndex(0);
const LIMITS: ObjectLimits = ObjectLimits { line_bytes: 1_500, ..ObjectLimits::BROKER };
const INTERVAL: Duration = Duration::from_millis(700);
/// Milliseconds.
const TICK: u64 = 50;
const FAULTS_END: u64 = 60_000;
const END: u64 = 150_000;

/// A replica, and the number of the upload that waits.
type Token = (usize, u64);

#[derive(Debug)]
struct Replica {
    log: ReplicaLog,
    /// What it has heard from the controller.
    progress: ArchiveProgress,
    leads_in: Option<LeaderEpoch>,
    cut_off_until: u64,
    schedule: Schedule,
    upload: Option<Running>,
}

#[derive(Debug)]
struct Running {
    number: u64,
    leader_epoch: LeaderEpoch,
    machine: Upload,
    /// Of the last `Step::Create`.
    key: String,
}

/// One run.
#[derive(Debug)]
struct Archive<'a> {
    trace: &'a mut Trace,
    now: u64,
    random: Random,
    image: MetadataImage,
    log: CommittedLog,
    replicas: Vec<Replica>,
    upload_count: u64,
    store: SimStore<Token>,
    /// On their way to the controller, with the time of arrival.
    commands: Vec<(u64, Option<Token>, CommitArchive)>,
    oracle: Oracle,
}

/// Runs one seed.
pub fn run(seed: u64, trace: &mut Trace) -> Checked {
    Archive::new(seed, trace).with_topic()?.run()?;
    twins::run(
        seed,
        [Archive::new(seed, trace).with_topic()?, Archive::new(seed, &mut Trace::new(false)).with_topic()?],
    )
}

impl Twin for Archive<'_> {
    type Token = Token;
    const TICK: u64 = TICK;
    const ALONE: u64 = 10_000;

    fn store(&mut self) -> (&mut SimStore<Token>, &mut Trace) {
        (&mut self.store, self.trace)
    }

    fn step(&mut self, is_writer: bool) -> Checked {
        self.advance(is_writer)
    }

    fn restart(&mut self, random: Random) -> Checked {
        self.random = random;
        self.replicas.iter_mut().for_each(|replica| (replica.schedule, replica.upload) = (Schedule::default(), None));
        Ok(())
    }

    fn needed(&self) -> Result<BTreeSet<String>, Violation> {
        Ok(self.oracle.keys.clone())
    }
}

impl<'a> Archive<'a> {
    /// The world of a seed.
    fn new(seed: u64, trace: &'a mut Trace) -> Archive<'a> {
        let mut random = Random::new(seed, Stream::Workload);
        let log = CommittedLog::new(&mut random);
        let replicas = (0..3).map(|_| Replica {
            log: ReplicaLog::new(&log, &mut random),
            progress: ArchiveProgress::default(),
            leads_in: None,
            cut_off_until: 0,
            schedule: Schedule::default(),
            upload: None,
        });
        let (replicas, store, oracle) = (replicas.collect(), SimStore::new(seed), Oracle::default());
        let (image, commands) = (MetadataImage::empty("c"), Vec::new());
        Archive { trace, now: 0, random, image, log, replicas, upload_count: 0, store, commands, oracle }
    }

    fn with_topic(mut self) -> Result<Self, Violation> {
        let (topic_id, replicas) = (TOPIC_ID, vec![0, 1, 2]);
        let record = PartitionRecord {
            topic_id,
            partition_id: 0,
            isr: replicas.clone(),
            replicas,
            leader: 0,
            ..Default::default()
        };
        self.replay(&features::bootstrap_records())?;
        self.replay(&[TopicRecord { name: partition().topic.into(), topic_id }.into(), record.into()])?;
        Ok(self)
    }

    fn advance(&mut self, is_writer: bool) -> Checked {
        self.now += TICK;
        if self.now < FAULTS_END {
            self.log.grow(&mut self.random);
            self.inject_faults()?;
        } else {
            self.store.heal();
        }
        for (token, response) in self.store.poll(self.now) {
            // A twin that has lost the claim rightly reports the other's object, if its last write meets one.
            match self.on_response(token, response) {
                Err(_) if !is_writer => self.fail(token.0),
                handled => handled?,
            }
        }
        self.decide()?;
        if is_writer {
            self.oracle.check_objects(&self.log, self.store.objects())?;
            self.oracle.check_progress(&self.log, self.progress().offset)?;
        }
        (0..self.replicas.len()).try_for_each(|node| self.tick(node))
    }

    fn run(mut self) -> Checked {
        while self.now < END {
            self.advance(true)?;
        }
        let (archived, end) = (self.progress().offset, self.log.end());
        promise!(archived == end, "without faults the archive stays at {archived}, below {end}");
        Ok(())
    }

    fn inject_faults(&mut self) -> Checked {
        let node = self.random.below(3) as usize;
        if self.random.chance(25) {
            self.trace.note(format_args!("{} replica {node} restarts", self.now));
            self.replicas[node].schedule = Schedule::default();
            if self.replicas[node].upload.take().is_some() {
                self.trace.outcome("archive/crashed-in-upload");
            }
        }
        let (leader, _) = self.leader();
        if node != leader && self.random.chance(30) {
            self.trace.note(format_args!("{} replica {node} is elected", self.now));
            self.replicas[leader].cut_off_until = self.now + self.random.below(6_000);
            let change = PartitionChangeRecord {
                topic_id: TOPIC_ID,
                partition_id: 0,
                leader: node as i32,
                ..Default::default()
            };
            self.replay(&[change.into()])?;
        }
        Ok(())
    }

    fn tick(&mut self, node: usize) -> Checked {
        if self.now >= self.replicas[node].cut_off_until && self.random.chance(500) {
            self.catch_up(node);
        }
        let (now, replica) = (self.clocks(), &mut self.replicas[node]);
        let Some(leader_epoch) = replica.leads_in.filter(|_| replica.upload.is_none()) else { return Ok(()) };
        let backlog = Backlog { archived: replica.progress.offset, last_stable: replica.log.end, bytes: 0 };
        let Some(end) = replica.schedule.poll(now, INTERVAL, backlog) else { return Ok(()) };
        let (machine, step) = Upload::begin(partition(), LIMITS, replica.progress, end);
        self.upload_count += 1;
        replica.upload = Some(Running { number: self.upload_count, leader_epoch, machine, key: String::new() });
        if self.replicas.iter().filter(|replica| replica.upload.is_some()).count() > 1 {
            self.trace.outcome("archive/two-leaders");
        }
        self.perform(node, step)
    }

    /// The replica gets the newest metadata and records, and retention runs.
    fn catch_up(&mut self, node: usize) {
        let ((leader, epoch), progress) = (self.leader(), self.progress());
        let replica = &mut self.replicas[node];
        let leads_in = (leader == node).then_some(epoch);
        if leads_in != replica.leads_in {
            replica.schedule = Schedule::default();
        }
        (replica.leads_in, replica.progress, replica.log.end) = (leads_in, progress, self.log.end());
        replica.log.start = replica.log.start.max(progress.offset);
    }

    fn perform(&mut self, node: usize, mut step: Step) -> Checked {
        let replica = &mut self.replicas[node];
        let Some(upload) = &mut replica.upload else { return Ok(()) };
        while let Step::Read(offset) = step {
            let batches = replica.log.read(&self.log, offset, &mut self.random);
            step = upload.machine.on_read(&batches).map_err(|error| Violation(error.to_string()))?;
        }
        let token = (node, upload.number);
        match step {
            Step::Read(_) => {}
            Step::Commit { from, to } => {
                let leader_epoch = upload.leader_epoch;
                let command = CommitArchive { topic_id: TOPIC_ID, partition: PARTITION, leader_epoch, from, to };
                let is_unanswered = self.now < FAULTS_END && self.random.chance(150);
                let delay = self.random.below(if is_unanswered { 3_000 } else { 200 });
                if !is_unanswered || self.random.chance(700) {
                    self.commands.push((self.now + delay, (!is_unanswered).then_some(token), command));
                }
                if is_unanswered {
                    self.trace.outcome("archive/commit-unanswered");
                    self.fail(node);
                }
            }
            Step::Create { key, bytes } => {
                self.trace.note(format_args!("{} replica {node} creates {key}", self.now));
                upload.key.clone_from(&key);
                self.store.submit(self.now, token, Request::Create { key, bytes }, self.trace);
            }
            Step::Done(uploaded) => {
                replica.upload = None;
                replica.schedule.on_uploaded(uploaded.end);
            }
        }
        Ok(())
    }

    fn on_response(&mut self, (node, number): Token, response: Response) -> Checked {
        let replica = &mut self.replicas[node];
        let Some(upload) = replica.upload.as_mut().filter(|upload| upload.number == number) else { return Ok(()) };
        let (outcome, existing) = match response {
            Response::Done => ("archive/stored", None),
            Response::Object(existing) => ("archive/found-existing", Some(existing)),
            Response::AlreadyExists => {
                self.store.submit(self.now, (node, number), Request::Get { key: upload.key.clone() }, self.trace);
                return Ok(());
            }
            _ => {
                self.fail(node);
                return Ok(());
            }
        };
        self.trace.outcome(outcome);
        match upload.machine.on_created(existing.as_deref(), replica.log.end) {
            Ok(step) => self.perform(node, step),
            // Another leader has records that this replica has not heard of.
            Err(ArchiveError::AheadOfLog { archived, .. }) if archived <= self.log.end() => {
                self.fail(node);
                Ok(())
            }
            Err(error) => Err(Violation(error.to_string())),
        }
    }

    /// The controller decides the commands that have arrived.
    fn decide(&mut self) -> Checked {
        let now = self.now;
        for (_, token, command) in self.commands.extract_if(.., |(at, ..)| *at <= now).collect::<Vec<_>>() {
            let config = Arc::new(StaticConfig::new(NodeId(0), BTreeMap::new()));
            let decision = Controller::new(Arc::new(self.image.clone()), config).commit_archive(&command);
            self.trace.note(format_args!("{now} commit {:?}: {:?}", command.to, decision.reply));
            self.replay(&decision.records)?;
            let Some((node, number)) = token else { continue };
            self.catch_up(node);
            match self.replicas[node].upload.as_mut().filter(|upload| upload.number == number) {
                Some(upload) if decision.reply.is_ok() => {
                    let step = upload.machine.on_committed();
                    self.perform(node, step)?;
                }
                Some(_) => {
                    self.trace.outcome("archive/commit-refused");
                    self.fail(node);
                }
                None => {}
            }
        }
        Ok(())
    }

    fn fail(&mut self, node: usize) {
        self.replicas[node].upload = None;
        self.replicas[node].schedule.on_failed(Monotonic::from_millis(self.now));
    }

    fn replay(&mut self, records: &[MetadataRecord]) -> Checked {
        self.image.replay_all(records).map_err(|error| Violation(error.to_string()))
    }

    fn leader(&self) -> (usize, LeaderEpoch) {
        let topic = self.image.topics().by_id(TOPIC_ID);
        let state = topic.and_then(|topic| topic.partition(PARTITION)).expect("the partition was created");
        (state.leader.map_or(0, |leader| leader.get() as usize), state.leader_epoch)
    }

    fn progress(&self) -> ArchiveProgress {
        self.image.archive_progress(TOPIC_ID, PARTITION)
    }

    fn clocks(&self) -> Now {
        Now { monotonic: Monotonic::from_millis(self.now), wall: WallMillis(self.now as i64) }
    }
}

fn partition() -> ArchivedPartition {
    ArchivedPartition { topic: "audit".to_owned(), topic_id: TOPIC_ID, partition: PARTITION }
}
