//! A share partition against a model with one entry per offset, with reloads and failed writes at random points.

use std::time::Duration;

use stream_partition::share::{
    AcknowledgeType, Acknowledgement, Demand, Exhausted, LogBatch, ShareConfig, SharePartition,
};
use stream_types::share::{DeliveryState, StateRange, StoredState};
use stream_types::{LeaderEpoch, Monotonic, Offset};

const END: usize = 120;
const CONFIG: ShareConfig = ShareConfig {
    lock_duration: Duration::from_millis(100),
    delivery_count_limit: 5,
    locks_max: 20,
    allows_renewal: true,
    backoff: Duration::from_millis(10),
    backoff_max: Duration::from_millis(50),
    has_dead_letters: true,
    drops_at_limit: false,
};

#[derive(Clone, Copy, PartialEq, Debug)]
enum State {
    Available { from: u64 },
    Locked { member: usize, until: u64 },
    Archiving,
    Finished,
}

struct World {
    random: u64,
    millis: u64,
    log: Vec<LogBatch>,
    machine: SharePartition,
    /// The state and delivery count of each offset.
    model: Vec<(State, i16)>,
    stored: Vec<(DeliveryState, i16)>,
}

fn load(stored: &[(DeliveryState, i16)]) -> SharePartition {
    let known = (0..).map(Offset).zip(stored).filter(|(_, entry)| **entry != (DeliveryState::Available, 0));
    let ranges =
        known.map(|(first, &(state, delivery_count))| StateRange { first, last: first, state, delivery_count });
    let state = StoredState { ranges: ranges.collect(), ..StoredState::new(0, LeaderEpoch(0), Offset::ZERO) };
    SharePartition::load(CONFIG, &state, Offset(END as i64))
}

fn released(millis: u64, count: i16) -> State {
    if count >= 5 { State::Archiving } else { State::Available { from: millis + (10 << (count - 1)).min(50) } }
}

impl World {
    fn new(seed: u64) -> World {
        let stored = vec![(DeliveryState::Available, 0); END];
        let mut world =
            World { random: seed, millis: 0, log: Vec::new(), machine: load(&stored), model: Vec::new(), stored };
        let mut next = 0;
        while next < END {
            let first = (next + world.below(2) * world.below(3)).min(END - 1);
            next = (first + 1 + world.below(9)).min(END);
            let is_deliverable = world.below(5) > 0;
            world.log.push(LogBatch { offsets: Offset(first as i64)..Offset(next as i64), is_deliverable });
        }
        world.reload();
        world
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) as usize % bound
    }

    fn now(&self) -> Monotonic {
        Monotonic::from_millis(self.millis)
    }

    fn reload(&mut self) {
        self.machine = load(&self.stored);
        let has_record =
            |offset| self.log.iter().any(|batch| batch.is_deliverable && batch.offsets.contains(&Offset(offset)));
        let entry = |(offset, &(state, count))| match state {
            DeliveryState::Available if has_record(offset) => (State::Available { from: 0 }, count),
            DeliveryState::Archiving => (State::Archiving, count),
            _ => (State::Finished, count),
        };
        self.model = (0..).zip(&self.stored).map(entry).collect();
    }

    fn acquire(&mut self, member: usize) {
        let (records_max, is_strict) = (1 + self.below(8) as u64, self.below(2) == 0);
        let Some(from) = self.machine.next_offset() else { return };
        let batches: Vec<_> = self.log.iter().filter(|batch| batch.offsets.end > from).take(4).cloned().collect();
        let demand = Demand { owner: member.to_string().into(), records_max, is_strict, is_first: true };
        let acquisition = self.machine.acquire(self.now(), &demand, from, &batches);
        assert!(!is_strict || acquisition.count <= records_max);
        for range in acquisition.ranges {
            assert!(range.delivery_count < 5 || acquisition.count == 1, "the last delivery is alone");
            for entry in &mut self.model[range.offsets.start.0 as usize..range.offsets.end.0 as usize] {
                assert!(matches!(entry.0, State::Available { from } if from <= self.millis), "{entry:?}");
                *entry = (State::Locked { member, until: self.millis + 100 }, entry.1 + 1);
                assert_eq!(entry.1, range.delivery_count);
            }
        }
    }

    fn acknowledge(&mut self, sender: usize) {
        let is_held = |entry: &(State, i16)| matches!(entry.0, State::Locked { member, .. } if member == sender);
        let first = (self.model.iter().position(is_held).unwrap_or(0) + self.below(2)).min(END - 1);
        let end = (first + 1 + self.below(3)).min(END);
        let kind = AcknowledgeType::from_code(1 + self.below(4) as i8).expect("a known type");
        let acknowledgement = Acknowledgement { offsets: Offset(first as i64)..Offset(end as i64), kind };
        let result = self.machine.acknowledge(self.now(), &sender.to_string(), &[acknowledgement]);
        assert_eq!(result.is_ok(), self.model[first..end].iter().all(is_held));
        for (state, count) in self.model[first..end].iter_mut().filter(|_| result.is_ok()) {
            *state = match kind {
                AcknowledgeType::Accept | AcknowledgeType::Gap => State::Finished,
                AcknowledgeType::Release => released(self.millis, *count),
                AcknowledgeType::Reject => State::Archiving,
                AcknowledgeType::Renew => State::Locked { member: sender, until: self.millis + 100 },
            };
        }
    }

    /// Time passes, and perhaps a session closes.
    fn expire(&mut self) {
        self.millis += self.below(25) as u64;
        let closed = self.below(20);
        self.machine.expire(self.now());
        self.machine.release_all(self.now(), &closed.to_string());
        for (state, count) in &mut self.model {
            if matches!(*state, State::Locked { member, until } if member == closed || until <= self.millis) {
                *state = released(self.millis, *count);
            }
        }
    }

    fn write(&mut self) {
        let Some(write) = self.machine.begin_write() else { return };
        if self.below(5) == 0 {
            return self.machine.end_write(false);
        }
        self.machine.end_write(true);
        self.stored[..write.start_offset.0 as usize].fill((DeliveryState::Archived, 0));
        for range in write.ranges {
            self.stored[range.first.0 as usize..=range.last.0 as usize].fill((range.state, range.delivery_count));
        }
        for (&(state, count), stored) in self.model.iter().zip(&self.stored) {
            match state {
                State::Available { .. } => assert_eq!(*stored, (DeliveryState::Available, count)),
                State::Locked { .. } => assert_eq!(*stored, (DeliveryState::Available, count - 1)),
                State::Archiving => assert_eq!(*stored, (DeliveryState::Archiving, count)),
                State::Finished => assert!(stored.0.is_finished() || count == 0),
            }
        }
    }

    fn write_dead_letter(&mut self) {
        let Some(letter) = self.machine.dead_letters(Offset::ZERO).next() else { return };
        for offset in letter.offsets.start.0 as usize..letter.offsets.end.0 as usize {
            assert_eq!((self.model[offset].0, self.stored[offset].0), (State::Archiving, DeliveryState::Archiving));
            self.model[offset].0 = State::Finished;
        }
        self.machine.dead_letters_written(letter.offsets);
    }
}

#[test]
fn ranges_match_a_model_of_single_offsets() {
    for seed in 0..200 {
        let mut world = World::new(seed);
        while world.machine.start_offset() < Offset(END as i64) {
            assert!(world.millis < 100_000, "seed {seed} makes no progress: {:?}", world.machine);
            let member = world.below(3);
            match world.below(100) {
                0 => world.reload(),
                1..25 => world.acquire(member),
                25..65 => world.acknowledge(member),
                65..80 => world.expire(),
                80..90 => world.write(),
                _ => world.write_dead_letter(),
            }
            let locked = world.model.iter().filter(|(state, _)| matches!(state, State::Locked { .. })).count();
            assert_eq!(world.machine.counts().locked, locked as u64, "seed {seed}");
        }
        assert!(world.model.iter().all(|(state, _)| *state == State::Finished), "seed {seed}");
    }
}

/// A partition with one record, which has failed so often, and a group without a dead-letter topic.
fn after_failures(delivery_count: i16) -> SharePartition {
    let mut machine = load(&[(DeliveryState::Available, delivery_count)]);
    machine.config = ShareConfig { has_dead_letters: false, backoff_max: Duration::from_secs(60), ..CONFIG };
    machine
}

fn deliver(machine: &mut SharePartition, now: Monotonic) {
    let demand = Demand { owner: "worker".into(), records_max: 1, is_strict: true, is_first: true };
    let batch = LogBatch { offsets: Offset(0)..Offset(1), is_deliverable: true };
    machine.expire(now);
    assert_eq!(machine.acquire(now, &demand, Offset::ZERO, &[batch]).count, 1);
}

#[test]
fn without_a_dead_letter_topic_a_record_at_its_limit_is_retried_at_the_longest_backoff() {
    let exhausted = Some(Exhausted { first: Offset::ZERO, count: 1 });
    for failures in [4, 5, i16::MAX] {
        let mut machine = after_failures(failures);
        deliver(&mut machine, Monotonic::from_millis(0));
        assert_eq!(machine.exhausted().is_some(), failures >= 5, "only a failed delivery counts");

        // The lock expires.
        machine.expire(Monotonic::from_millis(100));
        assert_eq!((machine.exhausted(), machine.take_outcomes().dropped), (exhausted, 0));
        assert_eq!(machine.deadline(), Some(Monotonic::from_millis(60_100)));
        let write = machine.begin_write().expect("the delivery is counted");
        assert_eq!((write.start_offset, write.ranges[0].state), (Offset::ZERO, DeliveryState::Available));

        // A dead-letter topic takes it at its next failure.
        machine.config.has_dead_letters = true;
        deliver(&mut machine, Monotonic::from_millis(60_100));
        machine.release_all(Monotonic::from_millis(60_100), "worker");
        assert_eq!((machine.exhausted(), machine.counts().archiving), (None, 1));
    }
}

#[test]
fn a_record_is_dropped_only_by_a_rejection_or_a_setting() {
    let now = Monotonic::from_millis(0);
    for (kind, drops_at_limit) in [(AcknowledgeType::Reject, false), (AcknowledgeType::Release, true)] {
        let mut machine = after_failures(4);
        machine.config.drops_at_limit = drops_at_limit;
        deliver(&mut machine, now);

        let acknowledgement = Acknowledgement { offsets: Offset(0)..Offset(1), kind };
        machine.acknowledge(now, "worker", &[acknowledgement]).expect("it holds the record");

        assert_eq!((machine.start_offset(), machine.take_outcomes().dropped), (Offset(1), 1));
    }
}

#[test]
fn after_a_write_that_is_refused_for_memory_only_unfinished_records_are_delivered() {
    let now = Monotonic::from_millis(0);
    let batches = [LogBatch { offsets: Offset(0)..Offset(10), is_deliverable: true }];
    let demand = |records_max| Demand { owner: "worker".into(), records_max, is_strict: true, is_first: true };
    let acknowledgement = |offset, kind| Acknowledgement { offsets: Offset(offset)..Offset(offset + 1), kind };
    let mut machine = load(&[]);
    assert_eq!(machine.acquire(now, &demand(2), Offset::ZERO, &batches).count, 2);

    let with_gap = [acknowledgement(0, AcknowledgeType::Release), acknowledgement(1, AcknowledgeType::Accept)];
    let first = machine.acknowledge(now, "worker", &with_gap).expect("it holds the records");
    machine.begin_write().expect("two records have changed");
    machine.end_refused_write();
    assert_eq!((machine.is_stored(first), machine.next_offset()), (false, None));

    let later = Monotonic::from_millis(50);
    machine.expire(later);
    assert_eq!(machine.next_offset(), Some(Offset::ZERO));
    assert_eq!(machine.acquire(later, &demand(10), Offset::ZERO, &batches).count, 1);
    let second = machine.acknowledge(later, "worker", &[acknowledgement(0, AcknowledgeType::Accept)]);
    let second = second.expect("it holds the record");

    // The gap is closed, so this write needs no memory.
    let write = machine.begin_write().expect("nothing is stored yet");
    assert_eq!((write.start_offset, write.ranges.len()), (Offset(2), 0));
    machine.end_write(true);
    assert_eq!((machine.is_stored(second), machine.next_offset()), (true, Some(Offset(2))));
}
