//! Three brokers back up the partitions that they lead to a faulty store, while they crash and leaders change.
//!
//! The backup machine and the logs are real. Replication is not simulated: a partition has one log, which its leader reads.

mod chains;
mod oracle;
mod partition;

use std::collections::BTreeSet;

use bytes::Bytes;
use stream_store_logic::backup::{self, Action, Backup, Cut, Key, Limits, Metadata, Writer};
use stream_types::{NodeId, WallMillis};

use crate::random::{Random, Stream};
use crate::store::twins::{self, Twin};
use crate::store::{Request, Response, SimStore};
use crate::trace::Trace;
use crate::violation::{Checked, Violation, promise};
pub use chains::run_chains;
use oracle::{Oracle, Position};
use partition::{Kind, Partition};

/// What the seeds have to reach.
pub const OUTCOMES: &[&str] = &[
    "backup/completed",
    "backup/omitted",
    "backup/crashed-during-a-round",
    "backup/leader-changed",
    "backup/truncated",
    "backup/compacted",
    "backup/tiered",
    "backup/idle",
];

const BROKERS: usize = 3;
const LIMITS: Limits = Limits {
    piece_bytes: 2_000,
    pack_bytes: 600,
    tail_object_bytes: 2_000,
    sweep_interval_ms: 20_000,
    rewrite_after_ms: 9_000,
    retention_ms: 0,
    period_ms: INTERVAL,
};
/// Of every other seed.
const RETENTION: u64 = 15_000;
/// Milliseconds: the step of time, between rounds, with faults, and after them.
const TICK: u64 = 50;
const INTERVAL: u64 = 3_000;
const BUSY: u64 = 120_000;
const QUIET: u64 = 60_000;

#[derive(Debug)]
struct Broker {
    machine: Backup,
    /// Counts its processes. A response to an earlier one is dropped.
    process: u64,
    /// The cut of the round under way.
    round: Option<Vec<Position>>,
    is_waiting: bool,
    /// The request under way is for an object's size, which the simulated store has only with the object.
    wants_size: bool,
    next_round: u64,
    /// What it has written in the round under way, or in the last.
    written: Vec<Key>,
}

#[derive(Debug)]
struct World {
    now: u64,
    limits: Limits,
    brokers: Vec<Broker>,
    partitions: Vec<Partition>,
    metadata_offset: i64,
    store: SimStore<(usize, u64)>,
    oracle: Oracle,
    random: Random,
}

/// Runs one seed.
pub fn run(seed: u64, trace: &mut Trace) -> Checked {
    run_alone(seed, trace)?;
    let world = || World::new(seed, twins::RETENTION);
    twins::run(seed, [(world()?, trace), (world()?, &mut Trace::new(false))])
}

fn run_alone(seed: u64, trace: &mut Trace) -> Checked {
    let mut world = World::new(seed, seed % 2 * RETENTION)?;
    while world.now < BUSY {
        world.act(trace)?;
        world.tick(trace)?;
    }
    world.store.heal();
    while world.now < BUSY + QUIET || world.brokers.iter().any(|broker| broker.round.is_some()) {
        world.tick(trace)?;
    }
    for (node, broker) in world.brokers.iter().enumerate() {
        promise!(broker.written == [Key::Latest(writer(node))], "idle broker {node} wrote {:?}", broker.written);
    }
    trace.outcome("backup/idle");
    world.oracle.check_settled(world.store.objects(), &world.partitions)
}

fn writer(node: usize) -> Writer {
    Writer { generation: 0, node: NodeId(node as i32) }
}

impl Broker {
    fn new(node: usize, process: u64, next_round: u64, limits: Limits, random: &mut Random) -> Broker {
        let machine = Backup::new(writer(node), limits, random.draw());
        Broker { machine, process, round: None, is_waiting: false, wants_size: false, next_round, written: Vec::new() }
    }
}

impl Twin for (World, &mut Trace) {
    type Token = (usize, u64);
    const TICK: u64 = TICK;
    const ALONE: u64 = twins::RETENTION;

    fn store(&mut self) -> (&mut SimStore<Self::Token>, &mut Trace) {
        (&mut self.0.store, self.1)
    }

    fn step(&mut self, is_writer: bool) -> Checked {
        self.0.act(self.1)?;
        if is_writer { self.0.tick(self.1) } else { self.0.run_brokers(self.1) }
    }

    fn restart(&mut self, random: Random) -> Checked {
        self.0.random = random;
        (0..BROKERS).for_each(|node| self.0.restart(node));
        Ok(())
    }

    fn needed(&self) -> Result<BTreeSet<String>, Violation> {
        Ok(self.0.oracle.needed(self.0.store.objects()))
    }

    /// A backup's retention begins at the cut of the next one. A slow round may have taken that cut long before the
    /// disks were copied, and published it only afterwards.
    fn has_expired(&self, key: &str) -> bool {
        let Some(Key::Manifest(writer, id)) = Key::parse(key) else { return false };
        let retained_from = WallMillis(self.0.now as i64 - self.0.limits.retention_ms);
        self.0.store.objects().keys().any(|other| {
            matches!(Key::parse(other), Some(Key::Manifest(next_writer, next))
                if next_writer == writer && next > id && next.time() <= retained_from)
        })
    }
}

impl World {
    fn new(seed: u64, retention: u64) -> Result<World, Violation> {
        let (mut random, limits) =
            (Random::new(seed, Stream::Workload), Limits { retention_ms: retention as i64, ..LIMITS });
        let kinds = [Kind::Compacted, Kind::Compacted, Kind::Tiered, Kind::Plain].into_iter().enumerate();
        let partitions = kinds.map(|(index, kind)| Partition::new(seed, index, kind)).collect::<Result<_, _>>()?;
        let brokers = (0..BROKERS).map(|node| Broker::new(node, 0, 0, limits, &mut random)).collect();
        let (store, oracle) = (SimStore::new(seed), Oracle::default());
        Ok(World { now: 0, limits, brokers, partitions, metadata_offset: 0, store, oracle, random })
    }

    fn restart(&mut self, node: usize) {
        self.brokers[node] = Broker::new(node, self.brokers[node].process + 1, self.now, self.limits, &mut self.random);
    }

    /// What clients, the controller and the cleaner do in one step.
    fn act(&mut self, trace: &mut Trace) -> Checked {
        let index = self.random.below(self.partitions.len() as u64) as usize;
        let (partition, node) = (&mut self.partitions[index], self.random.below(BROKERS as u64) as usize);
        match self.random.below(1_000) {
            0..400 => return partition.append(self.now, &mut self.random),
            400..460 => return partition.compact(self.now, trace),
            460..490 => partition.tier(&mut self.random, trace),
            490..502 => partition.elect(node, trace),
            502..510 => partition.elect_unclean(node, self.now, &mut self.random, trace)?,
            510..514 => {
                if self.brokers[node].round.is_some() {
                    trace.outcome("backup/crashed-during-a-round");
                }
                trace.note(format_args!("{} broker {node} crashed", self.now));
                self.restart(node);
            }
            514..520 => return partition.write_and_remove_tombstones(self.now, &mut self.random, trace),
            _ => return Ok(()),
        }
        self.metadata_offset += 1;
        Ok(())
    }

    fn tick(&mut self, trace: &mut Trace) -> Checked {
        self.run_brokers(trace)?;
        self.oracle.check(
            self.store.objects(),
            &self.partitions,
            WallMillis(self.now as i64 - self.limits.retention_ms),
        )
    }

    fn run_brokers(&mut self, trace: &mut Trace) -> Checked {
        self.now += TICK;
        for ((node, process), response) in self.store.poll(self.now) {
            let broker = &mut self.brokers[node];
            if broker.process == process {
                broker.is_waiting = false;
                broker.machine.respond(match response {
                    Response::Done => backup::Response::Done,
                    Response::Object(bytes) if broker.wants_size => backup::Response::Size(Some(bytes.len() as u64)),
                    Response::NotFound if broker.wants_size => backup::Response::Size(None),
                    Response::Object(bytes) => backup::Response::Object(Some(bytes)),
                    Response::NotFound => backup::Response::Object(None),
                    Response::Keys(keys) => {
                        backup::Response::Keys(keys.iter().filter_map(|key| backup::Key::parse(key)).collect())
                    }
                    Response::Failed | Response::AlreadyExists => backup::Response::Failed,
                });
            }
        }
        for node in 0..BROKERS {
            if self.brokers[node].round.is_none() && self.brokers[node].next_round <= self.now {
                self.begin(node);
            }
            self.drive(node, trace)?;
        }
        Ok(())
    }

    fn begin(&mut self, node: usize) {
        let image: Vec<u8> = self.partitions.iter().flat_map(|partition| partition.tiered.0.to_be_bytes()).collect();
        let metadata =
            Metadata { cluster_id: "simulated".to_owned(), offset: self.metadata_offset, image: Bytes::from(image) };
        let sources = self.partitions.iter().map(|partition| partition.source(node)).collect();
        let led = self.partitions.iter().filter(|partition| partition.leader == node);
        let broker = &mut self.brokers[node];
        broker.round = Some(led.map(|partition| self.oracle.note_cut(partition)).collect());
        broker.next_round = (self.now / INTERVAL + 1) * INTERVAL;
        broker.written.clear();
        broker.machine.begin(Cut::take(WallMillis(self.now as i64), metadata, sources));
    }

    fn drive(&mut self, node: usize, trace: &mut Trace) -> Checked {
        let broker = &mut self.brokers[node];
        while let Some(cut) = broker.round.as_ref().filter(|_| !broker.is_waiting) {
            match broker.machine.poll() {
                Action::Request(request) => {
                    broker.wants_size = matches!(request, backup::Request::Size(_));
                    let request = match request {
                        backup::Request::Get(key) | backup::Request::Size(key) => Request::Get { key },
                        backup::Request::List(directory) => Request::List { prefix: format!("{directory}/") },
                        backup::Request::Delete(key) => {
                            trace.note(format_args!("{} delete {key}", self.now));
                            Request::Delete { key }
                        }
                        backup::Request::Put(key, bytes) | backup::Request::Copy { key, bytes, .. } => {
                            trace.note(format_args!("{} put {key}", self.now));
                            broker.written.extend(Key::parse(&key));
                            self.oracle.sent.extend(Key::parse(&key));
                            // A copy, so that the buffer returns to its pool.
                            Request::Put { key, bytes: Bytes::copy_from_slice(&bytes) }
                        }
                    };
                    broker.is_waiting = true;
                    self.store.submit(self.now, (node, broker.process), request, trace);
                }
                Action::Completed { omitted, .. } => {
                    trace.note(format_args!("{} broker {node} completed {cut:?} {omitted:?}", self.now));
                    trace.outcome(if omitted.is_some() { "backup/omitted" } else { "backup/completed" });
                    self.oracle.note_completed(&broker.written, if omitted.is_some() { &[] } else { cut });
                }
                Action::Done => broker.round = None,
            }
        }
        Ok(())
    }
}
