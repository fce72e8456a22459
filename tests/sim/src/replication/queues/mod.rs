//! A share group with a dead-letter topic, in the scenario `queues`. It consumes a plain partition, or a transactional one with
//! `read_committed`. Its state and its dead letters are in replicated partitions too.
//!
//! - Every record ends accepted or dead-lettered.
//! - At most one acceptance of a record is confirmed. That record gets no dead letter, and neither that leader nor a later one
//!   delivers it again.

mod coordinator;
mod leader;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use stream_codec::batch::Batch;
use stream_coordinator::share_state::ShareStates;
use stream_coordinator::{Load, LoadId, Shards};
use stream_log::{LogReader, ReadBound};
use stream_partition::share::{AcknowledgeType, Acknowledgement, Acquisition, Demand, LogBatch, Owner};
use stream_types::share::{StateOperation, StateResult};
use stream_types::{LeaderEpoch, NodeId, Offset};

use super::config::Partition;
use super::process::{Process, ProcessEvent};
use super::{Event, Replication};
use crate::violation::{Checked, Violation, promise};

/// What the scenario aims for; a test demands that each is reached.
pub const OUTCOMES: &[&str] = &[
    "queues/accepted",
    "queues/archiving-resumed",
    "queues/dead-letter",
    "queues/fenced",
    "queues/isolated",
    "queues/stale-acknowledgement",
    "queues/write-repeated",
];

const LOCK_MILLIS: u64 = 300;

/// What the members have done.
#[derive(Debug, Default)]
pub(super) struct Members {
    delivery_count: u64,
    /// A leader has applied an acceptance of these.
    accepted: BTreeSet<Offset>,
    /// With the epoch of the leader that has confirmed it.
    confirmed: BTreeMap<Offset, LeaderEpoch>,
}

/// What one process has of the group.
#[derive(Debug)]
pub(super) struct ShareHost {
    pub(super) shards: Shards<ShareStates<Call>>,
    queue: Option<leader::Queue>,
    call_count: u64,
}

/// A request of the share partition's leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    sender: (NodeId, u64),
    number: u64,
}

/// What happens outside the brokers.
#[derive(Debug)]
pub(super) enum MemberEvent {
    Fetch,
    Acknowledge(Owner, Vec<Acknowledgement>),
}

/// What happens to one process.
#[derive(Debug)]
pub(super) enum ShareEvent {
    Fetch(Demand),
    Acknowledge(Owner, Vec<Acknowledgement>),
    Operate(Call, StateOperation),
    StateResponse(u64, StateResult),
    AppendDeadLetters(Call, Vec<Offset>),
    DeadLettersWritten(u64),
    Read(Box<Load<ShareStates<Call>>>),
    Append(LoadId, stream_coordinator::Append),
}

impl ShareHost {
    pub(super) fn new() -> ShareHost {
        ShareHost { shards: Shards::new(|| ShareStates::new(20)), queue: None, call_count: 0 }
    }
}

impl Replication<'_> {
    pub(super) fn source(&self) -> Partition {
        self.config.queue.expect("the scenario has a share group")
    }

    pub(super) fn handle_member_event(&mut self, event: MemberEvent) {
        let request = match event {
            MemberEvent::Acknowledge(owner, acknowledgements) => ShareEvent::Acknowledge(owner, acknowledgements),
            MemberEvent::Fetch => {
                let random = &mut self.client_random;
                self.schedule.at(self.millis + random.between(5, 40), Event::Member(MemberEvent::Fetch));
                self.members.delivery_count += 1;
                ShareEvent::Fetch(Demand {
                    owner: self.members.delivery_count.to_string().into(),
                    records_max: random.between(1, 12),
                    is_strict: random.chance(500),
                    is_first: true,
                })
            }
        };
        if let Some(leader) = self.find_leader(self.source()) {
            self.send(leader, &[], ProcessEvent::Share(Box::new(request)));
        }
    }

    /// A member gets records. It may crash, or take longer than its lock.
    fn deliver_records(&mut self, epoch: LeaderEpoch, owner: Owner, acquisition: &Acquisition) -> Checked {
        let (random, mut acknowledgements) = (&mut self.client_random, Vec::new());
        for offset in acquisition.ranges.iter().flat_map(|range| each(&range.offsets)) {
            let confirmed = self.members.confirmed.get(&offset);
            promise!(
                confirmed.is_none_or(|at| *at > epoch),
                "offset {offset} is delivered after its acceptance was confirmed"
            );
            let kind = match random.below(10) {
                _ if offset.get() % 23 == 0 => AcknowledgeType::Release,
                0 => AcknowledgeType::Release,
                1 => AcknowledgeType::Reject,
                2 if self.is_storm => AcknowledgeType::Renew,
                _ => AcknowledgeType::Accept,
            };
            acknowledgements.push(Acknowledgement { offsets: offset..offset.plus(1), kind });
        }
        let delay_max = if random.chance(150) { 3 * LOCK_MILLIS } else { 40 };
        if !random.chance(50) {
            let event = Event::Member(MemberEvent::Acknowledge(owner, acknowledgements));
            self.schedule.at(self.millis + random.between(1, delay_max), event);
        }
        Ok(())
    }

    fn confirm(&mut self, epoch: LeaderEpoch, offset: Offset) -> Checked {
        self.trace.outcome("queues/accepted");
        promise!(
            self.members.confirmed.insert(offset, epoch).is_none(),
            "two acceptances of offset {offset} are confirmed"
        );
        Ok(())
    }

    /// Why the group has not finished every record.
    pub(super) fn unfinished_records(&self) -> Option<String> {
        let leader = self.source().state(self.control.image()).leader.and_then(|node| self.machine(node).serving());
        let machine = leader.and_then(|process| process.share.queue.as_ref()?.machine.as_ref());
        let end = self.history(self.source()).end();
        let is_done = machine.is_some_and(|machine| machine.is_idle() && machine.start_offset() == end);
        (!is_done).then(|| format!("the share group has not reached offset {end}: {machine:?}"))
    }

    pub(super) fn audit_queue(&self) -> Checked {
        let log = |partition: Partition| {
            let leader = partition.state(self.control.image()).leader.and_then(|node| self.machine(node).serving());
            leader.expect("the cluster has recovered").replicas[&partition].reader()
        };
        let mut dead = BTreeSet::new();
        for batch in read_all(log(Partition::DeadLetters))? {
            let records = batch.records(usize::MAX).expect("it is not compressed");
            dead.extend(
                records.flatten().filter_map(|record| Some(Offset(i64::from_be_bytes(*record.value?.first_chunk()?)))),
            );
        }
        let source = log(self.source());
        let aborted = source.aborted_between(Offset::ZERO, source.log_end());
        for batch in read_all(source)? {
            let LogBatch { offsets, is_deliverable } = LogBatch::of(batch.header(), &aborted);
            for offset in each(&offsets) {
                let is_done = dead.contains(&offset) || self.members.accepted.contains(&offset);
                promise!(is_done || !is_deliverable, "offset {offset} is neither accepted nor dead-lettered");
                promise!(!is_done || is_deliverable, "offset {offset} was delivered, and is aborted or a marker");
            }
        }
        let both = dead.iter().find(|offset| self.members.confirmed.contains_key(offset));
        promise!(both.is_none(), "offset {both:?} has a dead letter and a confirmed acceptance");
        Ok(())
    }

    /// Sends a request to the leader of `partition`, and returns its number.
    fn call(&mut self, process: &mut Process, partition: Partition, request: impl FnOnce(Call) -> ShareEvent) -> u64 {
        process.share.call_count += 1;
        let call = Call { sender: (process.node, process.life), number: process.share.call_count };
        if let Some(leader) = self.leader_for(process, partition) {
            self.send_share_event(process, leader, request(call));
        }
        call.number
    }

    fn send_share_event(&mut self, process: &Process, (node, life): (NodeId, u64), event: ShareEvent) {
        if let Some(arrival) = self.travel_slowly(&[process.node, node]) {
            self.schedule.at(arrival, Event::Process { node, life, event: ProcessEvent::Share(Box::new(event)) });
        }
    }
}

fn each(offsets: &Range<Offset>) -> impl Iterator<Item = Offset> + use<> {
    (offsets.start.get()..offsets.end.get()).map(Offset)
}

fn unreadable(error: impl std::fmt::Display) -> Violation {
    Violation(format!("a log of the share group cannot be read: {error}"))
}

fn read_all(log: &LogReader) -> Result<Vec<Batch>, Violation> {
    let mut all: Vec<Batch> = Vec::new();
    loop {
        let next = all.last().map_or(Offset::ZERO, |last| last.header().next_offset());
        let batches = log.read_intact(next, 1 << 20, ReadBound::HighWatermark).map_err(unreadable)?;
        if batches.is_empty() {
            return Ok(all);
        }
        all.extend(batches);
    }
}
