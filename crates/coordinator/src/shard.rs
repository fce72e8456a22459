//! One led partition of a coordinator's topic: its machine, its place in the log, and the replies that wait.
//!
//! ```text
//!  log start          committed        appended          next_offset
//!  |---- committed ----|---- written ----|---- queue --------|
//!                                     in_flight: a piece of the queue that the log has not placed yet
//! ```
//! `committed ≤ next_offset`; every record below `next_offset` is replayed; the offsets between are this shard's alone,
//! because nobody else may append to its partition. Until the log has accepted an append the next one gathers: whether it
//! is accepted decides over all that follows.

use std::collections::VecDeque;

use bytes::Bytes;
use stream_codec::batch::BatchBuilder;
use stream_types::{ErrorCode, LeaderEpoch, Monotonic, Now, Offset, planted};

use crate::{CoordinatorRecord, Machine, Replies, Step};

/// Records of one append, about (bytes); what is above goes with the next one.
const APPEND_BYTES_MAX: usize = 512 * 1024;
/// What a batch and a record in it take beside keys and values, at most.
const BATCH_OVERHEAD_BYTES: usize = 128;
/// What each further record takes beside its key and value, at most.
const RECORD_OVERHEAD_BYTES: usize = 24;

/// Records for the log, as one batch: a crash leaves all of them or none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Append {
    /// The batch in Kafka's format.
    pub batch: Bytes,
    /// Where the log ends after it, if nobody else has written to the partition.
    pub end: Offset,
    /// The partition must reject the batch unless it leads in this epoch.
    pub leader_epoch: LeaderEpoch,
}

#[derive(Debug)]
struct Parked<Token, Reply> {
    /// Everything below has to be committed first.
    after: Offset,
    token: Token,
    reply: Reply,
}

/// A shard that answers commands.
#[derive(Debug)]
pub(crate) struct Shard<M: Machine> {
    machine: M,
    committed: Offset,
    next_offset: Offset,
    /// Proposed and replayed, not yet handed to the log. The records of one element go into one batch.
    queue: VecDeque<Vec<CoordinatorRecord>>,
    /// The offset of the first record in the queue.
    queue_start: Offset,
    /// Base offset of the append that the log has not placed yet.
    in_flight: Option<Offset>,
    parked: VecDeque<Parked<M::Token, M::Reply>>,
    /// May leave now.
    ready: Replies<M>,
    batch_bytes_max: usize,
    /// A step was rejected after the machine had changed its soft state for it: the shard must be loaded again.
    is_poisoned: bool,
}

impl<M: Machine> Shard<M> {
    /// A shard whose machine has replayed the log up to its end, all of it committed. Commands may come from now on. The log takes
    /// batches of `batch_bytes_max`.
    pub(crate) fn new(now: Now, machine: M, end: Offset, batch_bytes_max: usize) -> Shard<M> {
        let mut shard = Shard {
            machine,
            committed: end,
            next_offset: end,
            queue: VecDeque::new(),
            queue_start: end,
            in_flight: None,
            parked: VecDeque::new(),
            ready: Vec::new(),
            is_poisoned: false,
            batch_bytes_max: usize::MAX,
        };
        shard.limit_batches(batch_bytes_max);
        let step = shard.machine.loaded(now);
        shard.take(step);
        shard
    }

    pub(crate) fn machine(&self) -> &M {
        &self.machine
    }

    /// The largest batch that the log takes now (bytes).
    pub(crate) fn limit_batches(&mut self, bytes: usize) {
        if !planted::is("groups-write-what-does-not-fit") {
            self.batch_bytes_max = bytes.saturating_sub(BATCH_OVERHEAD_BYTES);
            self.machine.limit_records(self.batch_bytes_max);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        self.machine.next_deadline()
    }

    pub(crate) fn handle(&mut self, now: Now, command: M::Command, token: M::Token) {
        if self.is_poisoned {
            return self.ready.push((token, Err(ErrorCode::NotCoordinator)));
        }
        let step = self.machine.handle(now, command, token);
        self.take(step);
    }

    pub(crate) fn tick(&mut self, now: Now) {
        if !self.is_poisoned {
            let step = self.machine.tick(now);
            self.take(step);
        }
    }

    pub(crate) fn is_poisoned(&self) -> bool {
        self.is_poisoned
    }

    /// Drops the machine and the tokens that it holds. Replies that wait for a commit are kept.
    pub(crate) fn replace_machine(&mut self, empty: M) {
        self.machine = empty;
    }

    /// Whether nothing waits for the log.
    pub(crate) fn is_settled(&self) -> bool {
        self.parked.is_empty() && self.queue.is_empty() && self.in_flight.is_none()
    }

    /// Makes a step's records part of the state, and parks its replies until all that was proposed before them is committed,
    /// reads included.
    fn take(&mut self, step: Step<M::Token, M::Reply>) {
        if step.is_atomic && encoded_size(&step.records).saturating_sub(RECORD_OVERHEAD_BYTES) > self.batch_bytes_max {
            self.is_poisoned = true;
            // Kafka's coordinators return the same code for a batch that is too large.
            self.ready.extend(step.replies.into_iter().map(|(token, _)| (token, Err(ErrorCode::UnknownServerError))));
            return;
        }
        for record in &step.records {
            self.machine
                .replay(self.next_offset, &record.key, record.value.as_ref())
                .expect("a machine can read the record it has just made");
            self.next_offset = self.next_offset.plus(1);
        }
        if !step.is_atomic {
            self.queue.extend(step.records.into_iter().map(|record| vec![record]));
        } else if !step.records.is_empty() {
            self.queue.push_back(step.records);
        }
        for (token, reply) in step.replies {
            let is_early = planted::is("groups-are-answered-before-the-commit");
            if self.next_offset <= self.committed || M::can_reply_before_commit(&reply) || is_early {
                self.ready.push((token, Ok(reply)));
            } else {
                self.parked.push_back(Parked { after: self.next_offset, token, reply });
            }
        }
    }

    /// Replies that may leave now.
    pub(crate) fn take_replies(&mut self) -> Replies<M> {
        std::mem::take(&mut self.ready)
    }

    /// The next piece of the queue, unless an append is under way.
    pub(crate) fn next_append(&mut self, now: Now, leader_epoch: LeaderEpoch) -> Option<Append> {
        if self.in_flight.is_some() || self.queue.is_empty() {
            return None;
        }
        let base_offset = self.queue_start;
        let mut builder = BatchBuilder::new();
        while let Some(records) = self.queue.front() {
            // Steps that fit may not fit together.
            let is_full =
                builder.size() >= APPEND_BYTES_MAX || builder.size() + encoded_size(records) > self.batch_bytes_max;
            if is_full && builder.record_count() > 0 {
                break;
            }
            for record in records {
                builder.push(now.wall.0, Some(&record.key), record.value.as_deref(), &[]);
            }
            self.queue.pop_front();
        }
        let end = base_offset.plus(i64::from(builder.record_count()));
        let batch = builder.build().expect("so few bytes make a batch");
        self.in_flight = Some(base_offset);
        self.queue_start = end;
        Some(Append { batch, end, leader_epoch })
    }

    /// The log placed the append that was under way; whether where it has to be.
    pub(crate) fn appended(&mut self, base_offset: Offset) -> bool {
        self.in_flight.take() == Some(base_offset)
    }

    /// Everything below `end` is committed.
    pub(crate) fn committed(&mut self, end: Offset) {
        assert!(end <= self.next_offset, "only what this shard proposed can be committed");
        self.committed = self.committed.max(end);
        while let Some(parked) = self.parked.pop_front_if(|parked| parked.after <= self.committed) {
            self.ready.push((parked.token, Ok(parked.reply)));
        }
    }
}

/// What records take in a batch, at most (bytes).
fn encoded_size(records: &[CoordinatorRecord]) -> usize {
    records.iter().map(|record| record.size() + RECORD_OVERHEAD_BYTES).sum()
}
