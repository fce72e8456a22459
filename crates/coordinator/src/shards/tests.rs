//! The runtime over a machine that only counts records.

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchBuilder};

use super::*;
use crate::{CoordinatorError, CoordinatorRecord, Step, StepKind, TxnMarker, TxnProducer};

/// Three records fit a batch, four do not.
const BATCH_BYTES_MAX: usize = 3_500;
const RECORD: &[u8] = &[0; 1_000];

#[derive(Debug, Default)]
struct Counter(usize, Vec<(Offset, StepKind)>);

#[derive(Debug)]
enum Write {
    Atomic(usize),
    Bulk(usize),
    Step(Step<(), usize, u8>),
}

impl Machine for Counter {
    type Command = Write;
    type Reply = usize;
    type Token = ();
    type Request = u8;

    fn replay(&mut self, _: Offset, _: &Bytes, _: Option<&Bytes>) -> Result<(), CoordinatorError> {
        self.0 += 1;
        Ok(())
    }

    fn replay_transactional(
        &mut self,
        offset: Offset,
        producer: TxnProducer,
        _: &Bytes,
        _: Option<&Bytes>,
    ) -> Result<(), CoordinatorError> {
        self.1.push((offset, StepKind::Transactional(producer)));
        Ok(())
    }

    fn replay_marker(&mut self, offset: Offset, marker: TxnMarker) {
        self.1.push((offset, StepKind::Marker(marker)));
    }

    fn loaded(&mut self, _: Now) -> Step<(), usize, u8> {
        Step::new()
    }

    fn handle(&mut self, _: Now, command: Write, (): ()) -> Step<(), usize, u8> {
        let replies = vec![((), self.0)];
        match command {
            Write::Atomic(count) => Step { replies, ..records(count) },
            Write::Bulk(count) => Step { replies, is_atomic: false, ..records(count) },
            Write::Step(step) => step,
        }
    }

    fn tick(&mut self, _: Now) -> Step<(), usize, u8> {
        Step::new()
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        None
    }

    fn limit_records(&mut self, _: usize) {}

    fn memory_bytes(&self) -> usize {
        0
    }

    fn growth(&self, _: &Self::Command) -> Option<crate::Growth> {
        None
    }

    fn can_reply_before_commit(_: &usize) -> bool {
        false
    }
}

fn records(count: usize) -> Step<(), usize, u8> {
    Step { records: vec![CoordinatorRecord { key: Bytes::from_static(RECORD), value: None }; count], ..Step::new() }
}

struct Bench {
    shards: Shards<Counter>,
    logs: [LogState; 2],
    now: Now,
}

impl Bench {
    fn new() -> Bench {
        Bench { shards: Shards::new(Counter::default), logs: [LogState::Opening; 2], now: Now::default() }
    }

    fn lead(&mut self, shard: i32, epoch: i32, log: LogState) {
        self.logs[shard as usize] = log;
        let leadership = Leadership { topic_id: Uuid::ZERO, epoch: LeaderEpoch(epoch), is_sole_replica: false };
        self.shards.elected(self.now, shard, leadership);
    }

    fn poll(&mut self) -> Effects<Counter> {
        self.shards.poll(self.now, |shard| self.logs[shard as usize])
    }

    fn read_one_record(&mut self, mut load: Load<Counter>) {
        load.read(|offset| {
            let mut builder = BatchBuilder::new().base_offset(offset);
            builder.push(0, Some(RECORD), None, &[]);
            Batch::parse(&builder.build().unwrap()).map(|batch| vec![batch])
        });
        self.shards.read_finished(self.now, load);
    }

    /// Loads as far as possible, and returns how many records the shard has replayed.
    fn count(&mut self, shard: i32) -> Result<usize, ErrorCode> {
        while let Some(load) = self.poll().reads.pop() {
            self.read_one_record(load);
        }
        self.shards.handle(self.now, shard, Write::Atomic(0), ());
        self.poll().replies[0].1
    }

    fn end_backoff(&mut self) {
        self.now.monotonic = self.shards.next_deadline().unwrap();
        self.shards.tick(self.now);
    }
}

fn log(epoch: i32, high_watermark: i64, log_end: i64) -> LogState {
    LogState::Open(OpenLog {
        leader_epoch: LeaderEpoch(epoch),
        log_start: Offset::ZERO,
        high_watermark: Offset(high_watermark),
        log_end: Offset(log_end),
        batch_bytes_max: BATCH_BYTES_MAX,
    })
}

#[test]
fn a_wait_for_the_high_watermark_delays_no_other_shard_and_ends_with_the_leadership() {
    let mut bench = Bench::new();
    bench.lead(0, 1, log(1, 3, 5));
    bench.lead(1, 1, log(1, 2, 2));
    assert_eq!((bench.count(0), bench.count(1)), (Err(ErrorCode::CoordinatorLoadInProgress), Ok(2)));
    assert_eq!(bench.shards.unavailable().collect::<Vec<_>>(), [(0, Monotonic::default())]);
    bench.shards.resigned(0);
    assert_eq!(bench.count(0), Err(ErrorCode::NotCoordinator));
    bench.lead(0, 3, log(3, 3, 3));
    assert_eq!(bench.count(0), Ok(3));
    assert_eq!(bench.shards.unavailable().count(), 0);
}

#[test]
fn a_read_of_an_earlier_leadership_is_neither_awaited_nor_used() {
    let mut bench = Bench::new();
    bench.lead(0, 1, log(1, 5, 5));
    let stale = bench.poll().reads.remove(0);
    bench.lead(0, 3, log(3, 2, 2));
    let current = bench.poll().reads.remove(0);
    bench.read_one_record(stale);
    assert_eq!(bench.count(0), Err(ErrorCode::CoordinatorLoadInProgress));
    bench.read_one_record(current);
    assert_eq!(bench.count(0), Ok(2));
}

#[test]
fn a_load_waits_until_the_replica_leads_in_its_epoch() {
    let mut bench = Bench::new();
    for state in [LogState::Opening, log(-1, 0, 0), log(1, 2, 2)] {
        bench.lead(0, 2, state);
        assert_eq!(bench.count(0), Err(ErrorCode::CoordinatorLoadInProgress));
    }
    bench.lead(0, 2, LogState::Offline);
    assert_eq!(bench.count(0), Err(ErrorCode::NotCoordinator));
    bench.lead(0, 2, log(2, 4, 4));
    assert_eq!(bench.count(0), Ok(4));
}

#[test]
fn a_failed_load_is_reported_once_and_retried() {
    let mut bench = Bench::new();
    bench.lead(0, 1, log(1, 2, 2));
    for notices in [1, 0] {
        let mut load = bench.poll().reads.remove(0);
        load.read(|_| Err("input/output error"));
        bench.shards.read_finished(bench.now, load);
        assert_eq!(bench.poll().notices.len(), notices);
        assert_eq!(bench.count(0), Err(ErrorCode::NotCoordinator));
        bench.end_backoff();
    }
    assert_eq!(bench.count(0), Ok(2));
}

#[test]
fn batches_carry_the_epoch_and_never_end_inside_an_atomic_step() {
    let mut bench = Bench::new();
    bench.lead(0, 7, log(7, 0, 0));
    assert_eq!(bench.count(0), Ok(0));
    for write in [Write::Atomic(2), Write::Atomic(2), Write::Bulk(5), Write::Atomic(3)] {
        bench.shards.handle(bench.now, 0, write, ());
    }
    let mut ends = vec![0];
    while let Some((id, append)) = bench.poll().appends.pop() {
        assert_eq!(append.leader_epoch, LeaderEpoch(7));
        assert!(append.batch.len() <= BATCH_BYTES_MAX);
        assert!(bench.shards.appended(bench.now, id, Offset(*ends.last().unwrap())));
        ends.push(append.end.get());
    }
    assert_eq!(ends, [0, 2, 5, 8, 9, 12]);
}

#[test]
fn an_oversized_atomic_step_is_rejected_before_it_is_replayed() {
    let mut bench = Bench::new();
    bench.lead(0, 1, log(1, 1, 1));
    assert_eq!(bench.count(0), Ok(1));
    bench.shards.handle(bench.now, 0, Write::Atomic(4), ());
    assert_eq!(bench.shards.machines().next().unwrap().0, 1);
    let effects = bench.poll();
    assert_eq!((effects.appends.len(), effects.replies[0].1), (0, Err(ErrorCode::UnknownServerError)));
    bench.end_backoff();
    assert_eq!(bench.count(0), Ok(1));
}

#[test]
fn transactional_records_and_markers_have_their_own_batches_and_load_as_they_were_replayed() {
    let mut bench = Bench::new();
    bench.lead(0, 1, log(1, 0, 0));
    assert_eq!(bench.count(0), Ok(0));
    let (first, second) = (TxnProducer::new(7, 1), TxnProducer::new(8, 0));
    let marker = StepKind::Marker(TxnMarker {
        producer: first,
        is_commit: true,
        coordinator_epoch: 4,
        bumps_epoch: false,
        decided_at: None,
    });
    let (first, second) = (StepKind::Transactional(first), StepKind::Transactional(second));
    for (kind, count) in [(StepKind::Plain, 1), (first, 1), (second, 1), (marker, 0), (StepKind::Plain, 1)] {
        bench.shards.handle(bench.now, 0, Write::Step(Step { kind, ..records(count) }), ());
    }
    let mut batches = Vec::new();
    while let Some((id, append)) = bench.poll().appends.pop() {
        let base_offset = batches.len() as i64;
        assert!(bench.shards.appended(bench.now, id, Offset(base_offset)));
        batches.push(Batch::parse(&[&base_offset.to_be_bytes(), &append.batch[8..]].concat().into()).unwrap());
    }
    let expected = [(Offset(1), first), (Offset(2), second), (Offset(3), marker)];
    assert_eq!(bench.shards.machines().next().unwrap().1, expected);
    bench.lead(0, 2, log(2, 5, 5));
    let mut load = bench.poll().reads.remove(0);
    load.read(|_| Ok::<_, String>(batches));
    bench.shards.read_finished(bench.now, load);
    assert_eq!(bench.count(0), Ok(2));
    assert_eq!(bench.shards.machines().next().unwrap().1, expected);
}

#[test]
fn a_request_leaves_after_the_commit_and_a_stale_response_is_dropped() {
    let mut bench = Bench::new();
    bench.lead(0, 3, log(3, 0, 0));
    assert_eq!(bench.count(0), Ok(0));
    bench.shards.handle(bench.now, 0, Write::Step(Step { requests: vec![9], ..records(1) }), ());
    let mut effects = bench.poll();
    let (id, append) = effects.appends.remove(0);
    assert!(effects.requests.is_empty());
    bench.shards.committed(id, append.end);
    assert_eq!(bench.poll().requests, [(id, LeaderEpoch(3), 9)]);
    bench.lead(0, 5, log(5, 1, 1));
    assert_eq!(bench.count(0), Ok(1));
    bench.shards.responded(bench.now, id, Write::Atomic(1), ());
    assert_eq!(bench.count(0), Ok(1));
}

#[test]
fn lingering_records_leave_with_the_next_reply_or_after_a_while() {
    let mut bench = Bench::new();
    bench.lead(0, 1, log(1, 0, 0));
    assert_eq!(bench.count(0), Ok(0));
    let lingering = || Write::Step(Step { can_linger: true, ..records(1) });
    bench.shards.handle(bench.now, 0, lingering(), ());
    assert!(bench.poll().appends.is_empty());
    bench.shards.handle(bench.now, 0, Write::Atomic(0), ());
    let (id, append) = bench.poll().appends.remove(0);
    assert_eq!(append.end, Offset(1));
    assert!(bench.shards.appended(bench.now, id, Offset::ZERO));
    bench.shards.handle(bench.now, 0, lingering(), ());
    assert!(bench.poll().appends.is_empty());
    bench.end_backoff();
    assert_eq!(bench.poll().appends.remove(0).1.end, Offset(2));
}

#[test]
fn lingering_steps_share_one_append_and_reply_after_its_commit() {
    let mut bench = Bench::new();
    bench.lead(0, 1, log(1, 0, 0));
    assert_eq!(bench.count(0), Ok(0));
    for _ in 0..3 {
        let step = Step { can_linger: true, replies: vec![((), 0)], ..records(1) };
        bench.shards.handle(bench.now, 0, Write::Step(step), ());
        let effects = bench.poll();
        assert!(effects.appends.is_empty() && effects.replies.is_empty());
    }
    bench.end_backoff();
    let (id, append) = bench.poll().appends.remove(0);
    assert_eq!(append.end, Offset(3));
    assert!(bench.shards.appended(bench.now, id, Offset::ZERO));
    assert!(bench.poll().replies.is_empty());
    bench.shards.committed(id, append.end);
    assert_eq!(bench.poll().replies.len(), 3);
}
