//! The share coordinator against a model with one entry for each offset, with pruning and reloads at random points.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_coordinator::share_state::{ShareStates, StateCommand, StateReply};
use stream_coordinator::{CoordinatorRecord, Machine};
use stream_types::share::DeliveryState::{Acknowledged, Archived, Archiving, Available};
use stream_types::share::{
    DeliveryState, ShareKey, StateOperation, StateRange, StateResult, StateWrite, StoredState, Truncation,
};
use stream_types::{ErrorCode, LeaderEpoch, Now, Offset, PartitionIndex, Uuid, WallMillis};

struct Shard {
    machine: ShareStates<()>,
    log: Vec<CoordinatorRecord>,
}

impl Shard {
    /// With two share partitions: `idle`, and `busy`, which leader 0 has read.
    fn new() -> Shard {
        let mut shard = Shard { machine: ShareStates::new(7), log: Vec::new() };
        for group in ["idle", "busy"] {
            assert_eq!(shard.operate(group, reset(1)), Ok(None));
        }
        shard.read(0, None);
        shard
    }

    fn handle(&mut self, command: StateCommand) -> StateReply {
        let mut step = self.machine.handle(Now::default(), command, ());
        for record in step.records {
            self.machine
                .replay(Offset(self.log.len() as i64), &record.key, record.value.as_ref())
                .expect("its own record");
            self.log.push(record);
        }
        step.replies.remove(0).1
    }

    fn operate(&mut self, group: &str, operation: StateOperation) -> StateResult {
        let key = ShareKey { group_id: group.to_owned(), topic_id: Uuid([1; 16]), partition: PartitionIndex(0) };
        let StateReply::Result(result) = self.handle(StateCommand::Operate(key, operation)) else {
            panic!("another reply")
        };
        result
    }

    fn read(&mut self, epoch: i32, truncation: Option<Truncation>) -> StoredState {
        let read = StateOperation::Read { leader_epoch: LeaderEpoch(epoch), truncation };
        self.operate("busy", read).expect("not fenced").expect("initialized")
    }

    fn write(
        &mut self,
        epoch: i32,
        (first, last): (i64, i64),
        state: DeliveryState,
        delivery_count: i16,
    ) -> StateResult {
        let ranges = vec![StateRange { first: Offset(first), last: Offset(last), state, delivery_count }];
        let write = StateWrite { state_epoch: 1, leader_epoch: LeaderEpoch(epoch), start_offset: Offset::NONE, ranges };
        self.operate("busy", StateOperation::Write(write))
    }

    fn prune(&mut self) -> usize {
        let StateReply::RedundantBefore(start) = self.handle(StateCommand::Snapshot(Arc::default())) else {
            panic!("another reply")
        };
        start.get() as usize
    }

    fn reload(&mut self, log_start: usize) {
        let mut loaded = ShareStates::new(7);
        for (offset, record) in (0..).zip(&self.log).skip(log_start) {
            loaded.replay(Offset(offset), &record.key, record.value.as_ref()).expect("its own record");
        }
        assert!(loaded.states().eq(self.machine.states()));
        self.machine = loaded;
    }
}

fn reset(state_epoch: i32) -> StateOperation {
    StateOperation::Initialize { state_epoch, start_offset: Offset::ZERO, is_reset: true }
}

#[test]
fn only_a_write_that_adds_many_ranges_can_be_refused_for_memory() {
    let mut shard = Shard::new();
    let write = |offsets: Vec<(i64, i64)>| {
        let range = |(first, last)| StateRange {
            first: Offset(first),
            last: Offset(last),
            state: Acknowledged,
            delivery_count: 1,
        };
        let ranges = offsets.into_iter().map(range).collect();
        StateOperation::Write(StateWrite {
            state_epoch: 1,
            leader_epoch: LeaderEpoch(0),
            start_offset: Offset::NONE,
            ranges,
        })
    };
    let with_gaps = |count: i64| write((1..=count).map(|number| (2 * number, 2 * number)).collect());
    let grows = |shard: &Shard, operation| {
        let key = ShareKey { group_id: "busy".to_owned(), topic_id: Uuid([1; 16]), partition: PartitionIndex(0) };
        shard.machine.growth(&StateCommand::Operate(key, operation)).is_some()
    };

    assert!(!grows(&shard, with_gaps(128)));
    assert!(grows(&shard, with_gaps(500)));

    assert_eq!(shard.operate("busy", with_gaps(500)), Ok(None));
    assert!(!grows(&shard, with_gaps(500)), "a retry adds nothing");
    assert!(!grows(&shard, write(vec![(3, 3)])), "it joins two ranges");
    assert!(grows(&shard, with_gaps(501)));
}

fn rank(state: DeliveryState, count: i16) -> (u8, i16) {
    if state.is_finished() { (2, 0) } else { (u8::from(state == Archiving), count) }
}

#[test]
fn every_offset_has_its_most_advanced_state() {
    for mut seed in 1..=10u64 {
        let mut random = |below: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            ((seed >> 33) % below) as i64
        };
        let (mut shard, mut model, mut log_start) = (Shard::new(), BTreeMap::new(), 0);
        for _ in 0..300 {
            let (first, count) = (random(400), random(4) as i16);
            let (last, state) = (first + random(6), [Available, Acknowledged, Archiving, Archived][random(4) as usize]);
            assert_eq!(shard.write(0, (first, last), state, count), Ok(None));
            for offset in first..=last {
                let known = model.entry(offset).or_default();
                *known = rank(state, count).max(*known);
            }
            match random(20) {
                0 => log_start = shard.prune(),
                1 => shard.reload(log_start),
                _ => {}
            }
            let stored = shard.read(0, None);
            let passed = (0..stored.start_offset.get()).map(|offset| (offset, rank(Archived, 0)));
            let ranges = stored
                .ranges
                .iter()
                .flat_map(|it| (it.first.0..=it.last.0).map(|offset| (offset, rank(it.state, it.delivery_count))));
            assert!(passed.chain(ranges).eq(model.clone()));
        }
        shard.prune();
        let length = shard.log.len();
        assert!(length - shard.prune() <= 4 && shard.log.len() == length, "an idle log is short, and does not grow");
    }
}

#[test]
fn lost_records_are_not_finished_and_their_successors_stay_so() {
    let mut shard = Shard::new();
    let loss = Some(Truncation { end_offset: Offset(5), leader_epoch: LeaderEpoch(1), timestamp: WallMillis(0) });
    assert_eq!(shard.write(0, (2, 9), Acknowledged, 1), Ok(None));
    assert_eq!(shard.read(1, loss).delivery_complete_count(), 3);
    assert_eq!(shard.write(0, (5, 9), Acknowledged, 1), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(shard.write(1, (0, 7), Acknowledged, 1), Ok(None));
    assert_eq!(shard.read(2, loss).start_offset, Offset(8));
}

#[test]
fn delayed_requests_change_nothing() {
    let mut shard = Shard::new();
    assert_eq!(shard.operate("busy", reset(1)), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(shard.operate("busy", StateOperation::Delete { state_epoch: 0 }), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(shard.operate("busy", StateOperation::Delete { state_epoch: 2 }), Ok(None));
    assert_eq!(shard.operate("busy", reset(1)), Ok(None));
    assert_eq!(shard.write(0, (0, 9), Acknowledged, 1), Err(ErrorCode::FencedStateEpoch), "of the deleted group");
}
