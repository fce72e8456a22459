//! The continuous backups of two brokers, whose checkpoints are much slower than their tails, through crashes and elections.
//!
//! The store never fails here. Each write is followed by a restore, and:
//!
//! - It has each partition up to the last cut that a tail has vouched for, unless an unclean election has truncated it.
//! - Its records are those that the leader of its entry's epoch had.
//! - An anchor does not change it.

use std::collections::BTreeMap;

use bytes::Bytes;
use stream_store_logic::backup::{
    Action, Backup, BackupId, Coverage, Cut, Entry, Key, Leader, Manifest, Metadata, PartitionId, Request, Response,
    Tail, TailObject, TailRange, TailUpload, decompress_image, select,
};
use stream_types::{LeaderEpoch, Offset, WallMillis};

use super::oracle::{Objects, Position, read, records};
use super::partition::{Kind, Partition, Record, TRUNCATED_MAX};
use super::{LIMITS, TICK, writer};
use crate::random::{Random, Stream};
use crate::trace::Trace;
use crate::violation::{Checked, Violation, promise};

const BROKERS: usize = 2;
const PARTITIONS_MAX: usize = 5;
const STEPS: u64 = 500;

#[derive(Debug)]
struct Broker {
    backup: Backup,
    tail: Tail,
    has_checkpoint: bool,
    /// The cut of the tail's round.
    round: Option<Vec<Position>>,
}

#[derive(Debug)]
struct World<'a> {
    now: u64,
    brokers: Vec<Broker>,
    partitions: Vec<Partition>,
    objects: Objects,
    /// The objects of the tails. Decoding them for each restore would take most of a run.
    decoded: BTreeMap<Key, TailObject>,
    /// The records of each leader, at the end of its epoch.
    histories: BTreeMap<(PartitionId, LeaderEpoch), Vec<Record>>,
    promised: BTreeMap<PartitionId, Offset>,
    random: Random,
    trace: &'a mut Trace,
}

/// Runs one seed.
pub fn run_chains(seed: u64, trace: &mut Trace) -> Checked {
    let mut world = World {
        now: TICK,
        brokers: (0..BROKERS).map(|node| Broker::new(node, 0)).collect(),
        partitions: vec![Partition::new(seed, 0, Kind::Tiered)?],
        objects: Objects::new(),
        decoded: BTreeMap::new(),
        histories: BTreeMap::new(),
        promised: BTreeMap::new(),
        random: Random::new(seed, Stream::Workload),
        trace,
    };

    for _ in 0..STEPS {
        world.now += TICK;
        let node = world.random.below(BROKERS as u64) as usize;
        world.act(node)?;
        match world.random.below(100) {
            0..50 => world.step_tail(node)?,
            50..75 => world.step_checkpoint(node)?,
            75..78 => world.restart(node)?,
            _ => {}
        }
    }
    Ok(())
}

impl Broker {
    fn new(node: usize, now: u64) -> Broker {
        let chain = BackupId::default().next(WallMillis(now as i64), u16::MAX);
        let backup = Backup::new(writer(node), LIMITS, 0);
        Broker { backup, tail: Tail::new(writer(node), chain, LIMITS), has_checkpoint: false, round: None }
    }
}

impl World<'_> {
    fn act(&mut self, node: usize) -> Checked {
        let count = self.partitions.len();
        let is_created = count < PARTITIONS_MAX && self.random.chance(10);
        if is_created {
            let kind = *self.random.pick(&[Kind::Compacted, Kind::Tiered]);
            self.partitions.push(Partition::new(self.now, count, kind)?);
        }

        let index = if is_created { count } else { self.random.below(count as u64) as usize };
        let partition = &mut self.partitions[index];
        match if is_created { 0 } else { self.random.below(100) } {
            0..3 => (0..40).try_for_each(|_| partition.append(self.now, &mut self.random))?,
            3..30 => partition.append(self.now, &mut self.random)?,
            30..33 => partition.compact(self.now, self.trace)?,
            33..36 => partition.tier(&mut self.random, self.trace),
            36..38 => partition.elect(node, self.trace),
            38 => {
                let promised = self.promised.entry(partition.id).or_default();
                *promised = (*promised).min(partition.end().plus(-(TRUNCATED_MAX as i64)));
                partition.elect_unclean(node, self.now, &mut self.random, self.trace)?;
            }
            _ => {}
        }
        self.histories.insert((partition.id, partition.epoch), partition.records.clone());
        Ok(())
    }

    fn cut(&mut self, node: usize) -> Cut {
        let image: Vec<u8> = self.partitions.iter().flat_map(|partition| partition.tiered.0.to_be_bytes()).collect();
        let metadata =
            Metadata { cluster_id: "simulated".to_owned(), offset: self.now as i64, image: Bytes::from(image) };

        let mut sources = Vec::new();
        for partition in &self.partitions {
            self.histories.insert((partition.id, partition.epoch), partition.records.clone());
            let mut source = partition.source(node);
            if partition.leader == node && self.random.chance(50) {
                source.leader = Leader::Unavailable;
            }
            sources.push(source);
        }
        Cut::take(WallMillis(self.now as i64), metadata, sources)
    }

    fn step_tail(&mut self, node: usize) -> Checked {
        if self.brokers[node].round.is_none() {
            let cut = self.cut(node);
            let led = self.partitions.iter().filter(|partition| partition.leader == node);
            self.brokers[node].round = Some(led.map(|one| (one.id, one.epoch, one.end())).collect());
            self.brokers[node].tail.begin(cut);
        }

        let broker = &mut self.brokers[node];
        if let Some(TailUpload { key, bytes, .. }) = broker.tail.next_object() {
            let object = TailObject::decode(&bytes, key).expect("a tail writes valid objects");
            self.trace.note(format_args!("{} {key}: {object:?}", self.now));
            self.decoded.insert(key, object);
            self.objects.insert(key.to_string(), Bytes::copy_from_slice(&bytes));
            return self.check();
        }

        if broker.tail.has_backlog() {
            self.trace.outcome("chains/catching-up");
        }
        let cut = broker.round.take().expect("a round is under way");
        if broker.tail.end() == Coverage::Complete {
            self.trace.outcome("chains/complete");
            for (id, epoch, end) in cut {
                if self.partitions.iter().any(|partition| (partition.id, partition.epoch) == (id, epoch)) {
                    self.promised.insert(id, end);
                }
            }
            return self.check();
        }
        Ok(())
    }

    fn step_checkpoint(&mut self, node: usize) -> Checked {
        if !self.brokers[node].has_checkpoint {
            let mut cut = self.cut(node);
            let broker = &mut self.brokers[node];
            broker.tail.begin_checkpoint(&mut cut);
            broker.backup.begin(cut);
            broker.has_checkpoint = true;
            self.trace.note(format_args!("{} broker {node} begins a checkpoint", self.now));
        }
        self.write_next(node);
        self.check()
    }

    /// Runs the checkpoints' machine up to its next write. `false` once it is done.
    fn write_next(&mut self, node: usize) -> bool {
        let broker = &mut self.brokers[node];
        loop {
            match broker.backup.poll() {
                Action::Request(Request::Put(key, bytes) | Request::Copy { key, bytes, .. }) => {
                    self.trace.note(format_args!("{} put {key}", self.now));
                    self.objects.insert(key, Bytes::copy_from_slice(&bytes));
                    broker.backup.respond(Response::Done);
                    return true;
                }
                Action::Request(Request::Get(key)) => {
                    broker.backup.respond(Response::Object(self.objects.get(&key).cloned()))
                }
                Action::Request(Request::Size(key)) => {
                    broker.backup.respond(Response::Size(self.objects.get(&key).map(|bytes| bytes.len() as u64)))
                }
                Action::Request(Request::List(directory)) => {
                    let keys = self.objects.keys().filter(|key| key.starts_with(&directory));
                    broker.backup.respond(Response::Keys(keys.filter_map(|key| Key::parse(key)).collect()));
                }
                Action::Request(Request::Delete(key)) => {
                    self.objects.remove(&key);
                    broker.backup.respond(Response::Done);
                }
                Action::Completed { omitted, .. } => {
                    self.trace.note(format_args!("{} broker {node} completed {omitted:?}", self.now));
                    broker.tail.complete_checkpoint(broker.backup.newest().expect("it is stored"));
                }
                Action::Done => {
                    broker.has_checkpoint = false;
                    return false;
                }
            }
        }
    }

    fn restart(&mut self, node: usize) -> Checked {
        self.trace.note(format_args!("{} broker {node} crashed", self.now));
        self.brokers[node] = Broker::new(node, self.now);
        for partition in self.partitions.iter_mut().filter(|partition| partition.leader == node) {
            partition.elect(node, self.trace);
        }
        while self.write_next(node) {}

        let Some(before) = self.replayed(node) else { return Ok(()) };
        let known = self.partitions.iter().zip(self.tiered_ends(&before)?).map(|(partition, _)| partition.id).collect();
        let cut = self.cut(node);
        let broker = &mut self.brokers[node];
        promise!(broker.backup.begin_anchor(before.clone(), broker.tail.chain(), &cut), "{before:?} gets no anchor");
        while self.write_next(node) {}

        let anchor = self.replayed(node).expect("it is stored");
        let states = |manifest: &Manifest| -> Vec<_> {
            let entries = manifest.partitions.iter().filter(|entry| !entry.is_placeholder());
            entries.map(|entry| (entry.id, entry.leader_epoch, entry.end, entry.as_of)).collect()
        };
        promise!(states(&anchor) == states(&before), "the anchor {anchor:?} differs from {before:?}");
        self.brokers[node].tail.resume(&anchor, known);
        self.trace.outcome("chains/anchor");
        self.check()
    }

    /// The broker's newest manifest, with its tail applied.
    fn replayed(&self, node: usize) -> Option<Manifest> {
        let directory = format!("backup/manifests/0/{node}/0");
        let (key, bytes) = self.objects.iter().rfind(|(key, _)| key.starts_with(&directory))?;
        let Some(Key::Manifest(owner, id)) = Key::parse(key) else { return None };
        let mut manifest = Manifest::decode(bytes, owner, id).expect("a stored manifest is valid");
        let objects_in = |range: TailRange| {
            (range.from..range.until).map_while(move |number| {
                let key = Key::Data(owner, range.chain, number);
                self.objects.contains_key(&key.to_string()).then(|| self.decoded[&key].clone())
            })
        };

        let earlier: Vec<TailRange> = manifest.partitions.iter().filter_map(|entry| entry.tail).collect();
        for range in earlier {
            objects_in(range).for_each(|object| manifest.replay_earlier(range, &object, None));
        }
        let objects: Vec<TailObject> = objects_in(manifest.tail?.range()).collect();
        for round in objects.split_inclusive(|object| object.is_last) {
            if round.last().is_some_and(|last| last.is_last) {
                manifest.replay(round);
            }
        }
        Some(manifest)
    }

    /// Of each partition in the manifest's image.
    fn tiered_ends(&self, manifest: &Manifest) -> Result<Vec<usize>, Violation> {
        let image = decompress_image(&read(&self.objects, manifest.writer, &manifest.image)?).expect("it is verified");
        Ok(image.as_chunks::<8>().0.iter().map(|end| i64::from_be_bytes(*end) as usize).collect())
    }

    fn check(&self) -> Checked {
        let manifests: Vec<Manifest> = (0..BROKERS).filter_map(|node| self.replayed(node)).collect();
        let Some(selection) = select(&manifests.iter().collect::<Vec<_>>()) else { return Ok(()) };

        for (partition, tiered) in self.partitions.iter().zip(self.tiered_ends(selection.metadata)?) {
            let chosen = selection.partitions.get(&partition.id);
            let end = chosen.map_or(Offset::ZERO, |(_, entry)| entry.end);
            let promised = self.promised.get(&partition.id).copied().unwrap_or_default();
            promise!(end >= promised, "a restore of {:?} ends at {end}, and {promised} was promised", partition.id);

            if let Some((manifest, entry)) = chosen.filter(|_| end > Offset::ZERO) {
                self.compare(partition.kind, entry, records(&self.objects, manifest.writer, entry)?, tiered)?;
            }
        }
        Ok(())
    }

    fn compare(&self, kind: Kind, entry: &Entry, mut restored: Vec<(usize, Record)>, tiered: usize) -> Checked {
        let history = &self.histories[&(entry.id, entry.leader_epoch)];
        restored.retain(|(offset, _)| *offset >= tiered);
        let foreign = restored.iter().find(|(offset, record)| history.get(*offset) != Some(record));
        promise!(foreign.is_none(), "{entry:?} has {foreign:?} of another history");

        let written: Vec<(usize, Record)> =
            history.iter().copied().enumerate().take(entry.end.0 as usize).skip(tiered).collect();
        let live = |records: &[(usize, Record)]| {
            let mut values: BTreeMap<u8, Option<u64>> = records.iter().map(|(_, record)| *record).collect();
            values.retain(|_, value| value.is_some());
            values
        };
        // The beginning of a compacted log may lack values that only later records supersede.
        let is_whole = match kind {
            Kind::Compacted => entry.as_of.is_some() || live(&restored) == live(&written),
            Kind::Tiered | Kind::Plain => restored == written,
        };
        promise!(is_whole, "{entry:?} lacks records from offset {tiered} on");
        Ok(())
    }
}
