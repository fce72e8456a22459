//! Two exactly-once copiers in a row run on brokers with different clocks, and each log's backup ends at its own time.
//!
//! The first copies `input` to `middle` and `audit`, and the second copies `middle` to `output`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use stream_broker::offline::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use stream_codec::batch::{Batch, BatchBuilder, BatchIter, Marker};
use stream_codec::stored::offset_commit::{OffsetCommitKey, OffsetCommitValue};
use stream_codec::stored::share_state::{ShareSnapshotKey, ShareUpdateKey};
use stream_codec::stored::transaction::{PartitionsSchema, TransactionLogKey, TransactionLogValue};
use stream_codec::stored::{encode_key, encode_versioned};
use stream_coordinator::transaction::TxnState;
use stream_types::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicPartition, Uuid, WallMillis};

use super::scan::records_of;
use super::verdict::{Log, MarkerTime, Verdict};
use super::{Changes, Horizon, LogScan, RolledBack};

const LOGS: [(&str, i32); 8] = [
    ("input", 0),
    ("middle", 0),
    ("audit", 0),
    ("output", 0),
    (OFFSETS_TOPIC, 0),
    (OFFSETS_TOPIC, 1),
    (TRANSACTIONS_TOPIC, 0),
    (TRANSACTIONS_TOPIC, 1),
];
const INPUT: usize = 0;
const MIDDLE: usize = 1;
/// For each copier: its input, the logs of its transactions, and its coordinator's log.
const COPIERS: [(usize, &[usize], usize); 2] = [(INPUT, &[MIDDLE, 2, 4], 6), (MIDDLE, &[3, 5], 7)];

const START_MS: i64 = 1_000_000;
/// The copiers begin no transaction after this time.
const STOP_MS: i64 = START_MS + 4_000;

struct Dice(u64, u64);

#[derive(Clone, Copy)]
enum Step {
    Open,
    Write(usize),
    Decide,
    /// The prepare record is committed.
    Prepare,
    Mark(usize),
    Complete,
}

/// A transaction as it really happened.
struct Fact {
    copier: usize,
    is_commit: bool,
    epoch: i16,
    /// The offset of its input up to which it has read.
    read_to: i64,
    /// The true time when its prepare record was committed, and the time in that record.
    decided: Option<(i64, i64)>,
    /// The offset of its marker in `middle`.
    marker_in_middle: Option<i64>,
}

struct Cluster {
    dice: Dice,
    bumps_epoch: bool,
    marker_time: MarkerTime,
    /// How far the clock of each log's leader is ahead.
    leads: [i64; 8],
    /// Each batch has one offset, and its true time.
    logs: [Vec<(i64, Bytes)>; 8],
    facts: Vec<Fact>,
}

impl Dice {
    fn below(&mut self, limit: i64) -> i64 {
        self.1 += 1;
        let mut hasher = DefaultHasher::new();
        (self.0, self.1).hash(&mut hasher);
        (hasher.finish() % limit as u64) as i64
    }
}

impl Cluster {
    fn run(seed: u64, bumps_epoch: bool, marker_time: MarkerTime, skew_ms: i64) -> Cluster {
        let mut dice = Dice(seed, 0);
        let leads = [0; 8].map(|_: i64| dice.below(skew_ms + 1));
        let mut cluster =
            Cluster { dice, bumps_epoch, marker_time, leads, logs: Default::default(), facts: Vec::new() };

        // For each copier: its transaction, the steps that remain, and when the next is due.
        let mut running = [(); 2].map(|()| (0, VecDeque::new(), 0));
        let mut now = START_MS;
        while now < STOP_MS || running.iter().any(|(_, steps, _)| !steps.is_empty()) {
            if now < STOP_MS && now % 20 == 0 {
                cluster.append(now, INPUT, plain(now, b"event", Some(b"")));
            }

            for (copier, (number, steps, due)) in running.iter_mut().enumerate() {
                if steps.is_empty() && now < STOP_MS {
                    *number = cluster.facts.len();
                    *steps = cluster.begin(copier);
                }
                while *due <= now
                    && let Some(step) = steps.pop_front()
                {
                    cluster.take(now, *number, step);
                    *due = now + cluster.delay(marker_time);
                }
            }
            now += 1;
        }
        cluster
    }

    /// Mostly none, so that transactions share a millisecond, which only the time of a decision survives.
    fn delay(&mut self, marker_time: MarkerTime) -> i64 {
        match self.dice.below(100) {
            0 => self.dice.below(1_200),
            1..50 => 1 + self.dice.below(30),
            _ => i64::from(marker_time == MarkerTime::Unknown),
        }
    }

    fn begin(&mut self, copier: usize) -> VecDeque<Step> {
        let (input, logs, _) = COPIERS[copier];
        let earlier = self.facts.iter().filter(|fact| fact.copier == copier).count();
        let stable_end = self.facts.iter().filter_map(|fact| fact.marker_in_middle).max().map_or(0, |last| last + 1);
        self.facts.push(Fact {
            copier,
            is_commit: self.dice.below(10) > 0,
            epoch: if self.bumps_epoch { earlier as i16 } else { 0 },
            read_to: if input == INPUT { self.logs[INPUT].len() as i64 } else { stable_end },
            decided: None,
            marker_in_middle: None,
        });

        let mut marked = logs.to_vec();
        marked.rotate_left(self.dice.below(logs.len() as i64) as usize);
        let writes = logs.iter().copied().map(Step::Write);
        let decision = [Step::Open].into_iter().chain(writes).chain([Step::Decide, Step::Prepare]);
        decision.chain(marked.into_iter().map(Step::Mark)).chain([Step::Complete]).collect()
    }

    fn take(&mut self, now: i64, number: usize, step: Step) {
        let Fact { copier, is_commit, epoch, read_to, decided, .. } = self.facts[number];
        let (input, _, coordinator) = COPIERS[copier];
        let producer_id = ProducerId(copier as i64);

        match step {
            Step::Open => self.write_state(now, number, TxnState::Ongoing),
            Step::Write(log) => {
                let (key, value) = commit(&format!("group-{copier}"), LOGS[input].0, read_to, &number.to_string());
                let builder = BatchBuilder::new().transactional(true);
                let mut builder = builder.producer(producer_id, ProducerEpoch(epoch), Sequence(0));
                builder.push(number as i64, Some(&key), Some(&value), &[]);
                self.append(now, log, builder.build().unwrap());
            }
            Step::Decide => self.facts[number].decided = Some((now, now + self.leads[coordinator])),
            Step::Prepare => {
                self.facts[number].decided = decided.map(|(_, by_coordinator)| (now, by_coordinator));
                self.write_state(now, number, if is_commit { TxnState::PrepareCommit } else { TxnState::PrepareAbort });
            }
            Step::Mark(log) => {
                let producer_epoch = ProducerEpoch(epoch + i16::from(self.bumps_epoch));
                let time = match self.marker_time {
                    MarkerTime::Decision => decided.unwrap().1,
                    MarkerTime::Unknown => now + self.leads[log],
                };
                if log == MIDDLE {
                    self.facts[number].marker_in_middle = Some(self.logs[log].len() as i64);
                }
                let marker = Marker { producer_id, producer_epoch, is_commit, coordinator_epoch: 0 };
                self.append(now, log, marker.to_batch(WallMillis(time)));
            }
            Step::Complete => {
                let state = if is_commit { TxnState::CompleteCommit } else { TxnState::CompleteAbort };
                self.write_state(now, number, state);
            }
        }
    }

    fn write_state(&mut self, now: i64, number: usize, state: TxnState) {
        let Fact { copier, epoch, decided, .. } = self.facts[number];
        let (_, logs, coordinator) = COPIERS[copier];
        let is_prepared = matches!(state, TxnState::PrepareCommit | TxnState::PrepareAbort);
        let time = decided.filter(|_| is_prepared).map_or(now + self.leads[coordinator], |(_, time)| time);

        let listed = |log: &usize| PartitionsSchema { topic: LOGS[*log].0.into(), partition_ids: vec![LOGS[*log].1] };
        let value = TransactionLogValue {
            producer_id: copier as i64,
            producer_epoch: epoch + i16::from(self.bumps_epoch && state != TxnState::Ongoing),
            transaction_status: state as i8,
            transaction_partitions: Some(logs.iter().map(listed).collect()),
            transaction_last_update_timestamp_ms: time,
            client_transaction_version: if self.bumps_epoch { 2 } else { 0 },
            ..TransactionLogValue::default()
        };
        let key = encode_key(&TransactionLogKey { transactional_id: format!("copier-{copier}").as_str().into() });
        self.append(now, coordinator, plain(time, &key.unwrap(), Some(&encode_versioned(&value, 1).unwrap())));
    }

    fn append(&mut self, now: i64, log: usize, batch: Bytes) {
        let batch = at_offset(self.logs[log].len() as i64, &batch);
        self.logs[log].push((now, batch));
    }

    /// The numbers of the transactions that are committed in each log, after a restore of what was there before `ends`.
    fn restore(&self, ends: [i64; 8], rolls_back: bool) -> (Vec<BTreeSet<usize>>, RolledBack) {
        let names = LOGS.map(|(topic, index)| TopicPartition::new(topic, PartitionIndex(index)));
        let times: [WallMillis; 8] = std::array::from_fn(|log| WallMillis(ends[log] + self.leads[log]));
        let horizon = Horizon::new(*times.iter().min().unwrap(), *times.iter().max().unwrap(), false);

        let backups: [Vec<Bytes>; 8] = std::array::from_fn(|log| self.backup(log, ends[log]));
        let scans: [LogScan; 8] = std::array::from_fn(|log| scan(horizon, LOGS[log].0, true, &backups[log]));
        let logs: [Log; 8] = std::array::from_fn(|log| Log {
            name: &names[log],
            complete_until: Some(times[log]),
            tiered_end: Offset::ZERO,
            end: Offset(backups[log].len() as i64),
            scan: Some(&scans[log]),
        });

        let mut verdict = Verdict::new(horizon, &logs, self.marker_time);
        if rolls_back {
            verdict.roll_back();
        }
        let (changes, rolled_back) = verdict.changes(rolls_back);
        (backups.iter().zip(&changes).map(|(backup, changes)| committed(backup, changes)).collect(), rolled_back)
    }

    fn backup(&self, log: usize, end: i64) -> Vec<Bytes> {
        self.logs[log].iter().take_while(|(time, _)| *time < end).map(|(_, batch)| batch.clone()).collect()
    }

    /// Why the restored cluster could not have existed, or has lost more than it had to.
    fn check(&self, ends: [i64; 8], committed: &[BTreeSet<usize>]) -> Result<(), String> {
        let stands = |number: usize| committed[COPIERS[self.facts[number].copier].1[0]].contains(&number);
        let is_missing = |number: usize| self.facts[number].is_commit && !stands(number);

        for (number, fact) in self.facts.iter().enumerate() {
            let (input, logs, _) = COPIERS[fact.copier];
            if logs.iter().any(|log| committed[*log].contains(&number) != stands(number)) {
                return Err(format!("transaction {number} is partial"));
            }
            if is_missing(number) && fact.decided.unwrap().0 < ends.iter().min().unwrap() - 1_000 {
                return Err(format!("transaction {number} is lost, although it is old"));
            }
            if !stands(number) {
                continue;
            }

            let is_needed = |other: &Fact| {
                other.copier == fact.copier
                    || (input == MIDDLE && other.marker_in_middle.is_some_and(|offset| offset < fact.read_to))
            };
            let needed = (0..self.facts.len()).filter(|it| *it < number || self.facts[*it].copier != fact.copier);
            if let Some(other) = needed.filter(|other| is_needed(&self.facts[*other])).find(|other| is_missing(*other))
            {
                return Err(format!("transaction {number} stands without {other}"));
            }
            if !fact.is_commit || (input == INPUT && fact.read_to > self.backup(INPUT, ends[INPUT]).len() as i64) {
                return Err(format!("transaction {number} stands, although it was aborted or its input is lost"));
            }
        }
        Ok(())
    }

    fn random_ends(&mut self) -> [i64; 8] {
        let spread = [50, 400, 2_000][self.dice.below(3) as usize];
        let last = START_MS + 2_000 + self.dice.below(2_000);
        [0; 8].map(|_: i64| last - self.dice.below(spread))
    }
}

fn plain(time: i64, key: &[u8], value: Option<&[u8]>) -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.push(time, Some(key), value, &[]);
    builder.build().unwrap()
}

fn at_offset(offset: i64, batch: &Bytes) -> Bytes {
    [&offset.to_be_bytes(), &batch[8..]].concat().into()
}

fn commit(group: &str, topic: &str, offset: i64, metadata: &str) -> (Bytes, Bytes) {
    let key = OffsetCommitKey { group: group.into(), topic: topic.into(), partition: 0 };
    let value = OffsetCommitValue { offset, metadata: metadata.into(), ..OffsetCommitValue::default() };
    (encode_key(&key).unwrap(), encode_versioned(&value, 3).unwrap())
}

fn scan(horizon: Horizon, topic: &str, has_history: bool, batches: &[Bytes]) -> LogScan {
    let mut scan = LogScan::new(horizon, topic, Offset::ZERO, has_history);
    scan.add(&batches.concat().into(), Offset(i64::MAX));
    scan
}

fn restored(backup: &[Bytes], changes: &Changes) -> Vec<Batch> {
    BatchIter::new(changes.apply(&backup.concat().into()).unwrap()).map(Result::unwrap).collect()
}

/// A transaction's records have its number as their timestamp.
fn committed(backup: &[Bytes], changes: &Changes) -> BTreeSet<usize> {
    let mut committed = BTreeSet::new();
    let mut open = BTreeMap::new();
    for batch in restored(backup, changes) {
        let header = batch.header();
        if let Some(marker) = Marker::of(&batch) {
            committed.extend(open.remove(&marker.producer_id).filter(|_| marker.is_commit));
        } else if header.attributes.is_transactional() {
            open.insert(header.producer_id, header.max_timestamp as usize);
        }
    }

    committed.extend(changes.committed.iter().map(|producer_id| open[producer_id]));
    committed
}

/// The offsets of the records that are left of a coordinator's log, whose backup is the oldest and ends at time 10,000.
fn kept_offsets(topic: &str, has_history: bool, batches: &[Bytes]) -> Vec<i64> {
    let horizon = Horizon::new(WallMillis(10_000), WallMillis(11_000), false);
    let mut next = 0;
    let mut backup = Vec::new();
    for batch in batches {
        backup.push(at_offset(next, batch));
        next += i64::from(Batch::parse(batch).unwrap().header().record_count);
    }

    let scan = scan(horizon, topic, has_history, &backup);
    let name = TopicPartition::new(topic, PartitionIndex(0));
    let complete_until = Some(WallMillis(10_000));
    let logs = [Log { name: &name, complete_until, tiered_end: Offset::ZERO, end: Offset(next), scan: Some(&scan) }];
    let (changes, _) = Verdict::new(horizon, &logs, MarkerTime::Decision).changes(true);

    let batches = restored(&backup, &changes[0]);
    assert_eq!(batches.last().unwrap().header().next_offset(), Offset(next), "no offset moves");
    batches.iter().flat_map(|batch| records_of(batch).map(|record| batch.offset_of(&record).get())).collect()
}

fn commits(time: i64, offsets: &[(&str, i64)]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for (group, offset) in offsets {
        let (key, value) = commit(group, "input", *offset, "");
        builder.push(time, Some(&key), Some(&value), &[]);
    }
    builder.build().unwrap()
}

#[test]
fn a_restored_pipeline_could_have_existed() {
    // The old protocol with the markers of release 0.9.0 has no evidence but the clocks.
    let kinds = [
        (true, MarkerTime::Decision, 500),
        (false, MarkerTime::Decision, 500),
        (true, MarkerTime::Unknown, 500),
        (false, MarkerTime::Unknown, 0),
    ];

    for (bumps_epoch, marker_time, skew_ms) in kinds {
        let mut broken_without = 0;
        for seed in 0..25 {
            let mut cluster = Cluster::run(seed, bumps_epoch, marker_time, skew_ms);
            for _ in 0..8 {
                let ends = cluster.random_ends();
                let checked = cluster.check(ends, &cluster.restore(ends, true).0);
                assert_eq!(checked, Ok(()), "seed {seed}, {bumps_epoch}, {marker_time:?}, backups until {ends:?}");
                broken_without += usize::from(cluster.check(ends, &cluster.restore(ends, false).0).is_err());
            }
        }
        assert!(broken_without > 20, "only {broken_without} of the restores needed a rollback");
    }
}

#[test]
fn backups_from_just_after_the_last_transaction_roll_nothing_back() {
    for seed in 0..20 {
        let cluster = Cluster::run(seed, seed % 2 == 0, MarkerTime::Decision, 500);
        let last = cluster.logs.iter().flatten().map(|(time, _)| *time).max().unwrap();

        let (committed, rolled_back) = cluster.restore([last + 1; 8], true);
        assert_eq!(rolled_back, RolledBack::default(), "seed {seed}");
        let commits = cluster.facts.iter().filter(|fact| fact.is_commit).count();
        assert_eq!(committed[MIDDLE].len() + committed[3].len(), commits, "seed {seed}");
    }
}

#[test]
fn a_late_commit_is_dropped_unless_it_goes_back() {
    let log = [commits(9_000, &[("a", 5), ("b", 5)]), commits(9_600, &[("a", 9), ("b", 2), ("new", 1)])];
    assert_eq!(kept_offsets(OFFSETS_TOPIC, true, &log), [0, 1, 3]);

    // Compaction may have removed the earlier commit of the third group.
    assert_eq!(kept_offsets(OFFSETS_TOPIC, false, &log), [0, 1, 3, 4]);
}

#[test]
fn a_commit_from_a_clock_that_was_ahead_stays() {
    assert_eq!(kept_offsets(OFFSETS_TOPIC, true, &[commits(10_200, &[("a", 5)]), commits(3_000, &[("b", 5)])]), [0, 1]);
    assert_eq!(kept_offsets(OFFSETS_TOPIC, true, &[commits(90_000, &[("a", 5)])]), [0]);
}

#[test]
fn a_share_partition_keeps_its_state_from_before_the_horizon() {
    let topic_id = Uuid::default();
    let snapshot = |time, group: &str| {
        plain(
            time,
            &encode_key(&ShareSnapshotKey { group_id: group.into(), topic_id, partition: 0 }).unwrap(),
            Some(b""),
        )
    };
    let update = |time, group: &str| {
        plain(time, &encode_key(&ShareUpdateKey { group_id: group.into(), topic_id, partition: 0 }).unwrap(), Some(b""))
    };

    let log =
        [snapshot(8_000, "a"), update(9_000, "a"), update(9_600, "a"), snapshot(9_700, "a"), snapshot(9_800, "new")];
    assert_eq!(kept_offsets(SHARE_STATE_TOPIC, true, &log), [0, 1, 4]);
}
