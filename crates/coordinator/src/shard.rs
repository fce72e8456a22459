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
use std::time::Duration;

use bytes::Bytes;
use stream_codec::batch::BatchBuilder;
use stream_types::{ErrorCode, LeaderEpoch, Monotonic, Now, Offset, Sequence, planted};

use crate::memory::MemoryMeter;
use crate::{CoordinatorEvent, CoordinatorRecord, IdleId, Machine, Replies, Step, StepKind};

/// Records of one append, about (bytes); what is above goes with the next one.
const APPEND_BYTES_MAX: usize = 512 * 1024;
/// What a batch and a record in it take beside keys and values, at most.
const BATCH_OVERHEAD_BYTES: usize = 128;
/// What each further record takes beside its key and value, at most.
const RECORD_OVERHEAD_BYTES: usize = 24;
/// How long records that may linger are held back, so that they share a sync with the next ones.
const LINGER: Duration = Duration::from_millis(20);
/// A machine that must see one step replayed before it decides the next stays due. It gets this many steps in one tick.
const TICK_STEPS_MAX: usize = 64;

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
    queue: VecDeque<(StepKind, Vec<CoordinatorRecord>)>,
    /// Set while the queue has only records that may linger.
    linger_until: Option<Monotonic>,
    /// The offset of the first record in the queue.
    queue_start: Offset,
    /// Base offset of the append that the log has not placed yet.
    in_flight: Option<Offset>,
    parked: VecDeque<Parked<M::Token, M::Reply>>,
    /// Each may leave when everything below its offset is committed.
    requests: VecDeque<(Offset, M::Request)>,
    /// May leave now.
    ready: Replies<M>,
    pub(crate) events: Vec<CoordinatorEvent>,
    batch_bytes_max: usize,
    pub(crate) meter: MemoryMeter,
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
            linger_until: None,
            queue_start: end,
            in_flight: None,
            parked: VecDeque::new(),
            requests: VecDeque::new(),
            ready: Vec::new(),
            events: Vec::new(),
            is_poisoned: false,
            batch_bytes_max: usize::MAX,
            meter: MemoryMeter::default(),
        };
        shard.limit_batches(batch_bytes_max);
        let step = shard.machine.loaded(now);
        shard.take(now, step);
        shard
    }

    pub(crate) fn machine(&self) -> &M {
        &self.machine
    }

    pub(crate) fn memory_bytes(&mut self, now: Monotonic) -> usize {
        self.meter.bytes(now, || self.machine.memory_bytes())
    }

    /// The largest batch that the log takes now (bytes).
    pub(crate) fn limit_batches(&mut self, bytes: usize) {
        if !planted::is("groups-write-what-does-not-fit") {
            self.batch_bytes_max = bytes.saturating_sub(BATCH_OVERHEAD_BYTES);
            self.machine.limit_records(self.batch_bytes_max);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        self.machine.next_deadline().into_iter().chain(self.linger_until).min()
    }

    pub(crate) fn handle(&mut self, now: Now, command: M::Command, token: M::Token) {
        if self.is_poisoned {
            return self.ready.push((token, Err(ErrorCode::NotCoordinator)));
        }
        let step = self.machine.handle(now, command, token);
        self.take(now, step);
    }

    pub(crate) fn tick(&mut self, now: Now) {
        self.linger_until.take_if(|until| *until <= now.monotonic);
        for _ in 0..TICK_STEPS_MAX {
            if self.is_poisoned || self.machine.next_deadline().is_none_or(|due| due > now.monotonic) {
                return;
            }
            let step = self.machine.tick(now);
            self.take(now, step);
        }
    }

    pub(crate) fn evict(&mut self, now: Now, idle: &IdleId) {
        let step = self.machine.evict(now, idle);
        self.take(now, step);

        // Measured again at once. With the old estimate, the same memory would be freed twice.
        self.meter = MemoryMeter::default();
    }

    pub(crate) fn is_poisoned(&self) -> bool {
        self.is_poisoned
    }

    /// Drops the machine and the tokens that it holds. Replies that wait for a commit are kept.
    pub(crate) fn replace_machine(&mut self, empty: M) {
        self.machine = empty;
        self.linger_until = None;
        self.requests.clear();
    }

    /// Whether nothing waits for the log.
    pub(crate) fn is_settled(&self) -> bool {
        self.parked.is_empty() && self.queue.is_empty() && self.in_flight.is_none()
    }

    /// Makes a step's records part of the state, and parks its replies until all that was proposed before them is committed,
    /// reads included.
    fn take(&mut self, now: Now, step: Step<M::Token, M::Reply, M::Request>) {
        if step.is_atomic && encoded_size(&step.records).saturating_sub(RECORD_OVERHEAD_BYTES) > self.batch_bytes_max {
            self.is_poisoned = true;
            // Kafka's coordinators return the same code for a batch that is too large.
            self.ready.extend(step.replies.into_iter().map(|(token, _)| (token, Err(ErrorCode::UnknownServerError))));
            return;
        }
        self.meter.record_step(encoded_size(&step.records));
        self.events.extend(step.events);
        let (was_empty, first_offset) = (self.queue.is_empty(), self.next_offset);
        self.enqueue(step.kind, step.records, step.is_atomic);
        let has_records = self.next_offset > first_offset;
        if has_records && !step.can_linger || !step.requests.is_empty() {
            self.linger_until = None;
        } else if has_records && was_empty {
            self.linger_until = Some(now.monotonic.plus(LINGER));
        }
        self.requests.extend(step.requests.into_iter().map(|request| (self.next_offset, request)));
        for (token, reply) in step.replies {
            let is_early = planted::is("groups-are-answered-before-the-commit");
            if self.next_offset <= self.committed || M::can_reply_before_commit(&reply) || is_early {
                self.ready.push((token, Ok(reply)));
            } else {
                self.parked.push_back(Parked { after: self.next_offset, token, reply });
                self.linger_until.take_if(|_| !step.can_linger);
            }
        }
    }

    /// Replays a step's records at the offsets that they will get, and queues them.
    fn enqueue(&mut self, kind: StepKind, records: Vec<CoordinatorRecord>, is_atomic: bool) {
        if let StepKind::Marker(marker) = kind {
            assert!(records.is_empty(), "a marker has a batch of its own");
            self.machine.replay_marker(self.next_offset, marker);
            self.next_offset = self.next_offset.plus(1);
            return self.queue.push_back((kind, records));
        }
        for CoordinatorRecord { key, value } in &records {
            let replayed = match kind {
                StepKind::Transactional(producer) => {
                    self.machine.replay_transactional(self.next_offset, producer, key, value.as_ref())
                }
                _ => self.machine.replay(self.next_offset, key, value.as_ref()),
            };
            replayed.expect("a machine can read the record it has just made");
            self.next_offset = self.next_offset.plus(1);
        }
        if !is_atomic {
            self.queue.extend(records.into_iter().map(|record| (kind, vec![record])));
        } else if !records.is_empty() {
            self.queue.push_back((kind, records));
        }
    }

    /// A request whose step is committed.
    pub(crate) fn next_request(&mut self) -> Option<M::Request> {
        self.requests.pop_front_if(|(after, _)| *after <= self.committed).map(|(_, request)| request)
    }

    /// Replies that may leave now.
    pub(crate) fn take_replies(&mut self) -> Replies<M> {
        std::mem::take(&mut self.ready)
    }

    /// The next piece of the queue, unless an append is under way.
    pub(crate) fn next_append(&mut self, now: Now, leader_epoch: LeaderEpoch) -> Option<Append> {
        if self.in_flight.is_some() || self.linger_until.is_some() {
            return None;
        }
        let (batch, record_count) = match self.queue.front()?.0 {
            StepKind::Marker(marker) => {
                self.queue.pop_front();
                (marker.to_batch(now.wall), 1)
            }
            kind => self.build_batch(now, kind),
        };
        let end = self.queue_start.plus(i64::from(record_count));
        self.in_flight = Some(std::mem::replace(&mut self.queue_start, end));
        Some(Append { batch, end, leader_epoch })
    }

    /// Takes steps of one kind from the front of the queue. Returns their batch and its record count.
    fn build_batch(&mut self, now: Now, kind: StepKind) -> (Bytes, i32) {
        let mut builder = BatchBuilder::new();
        if let StepKind::Transactional(producer) = kind {
            // As in Kafka, a coordinator's batches all have sequence 0, and the log does not check it.
            builder = builder.producer(producer.id, producer.epoch, Sequence(0)).transactional(true);
        }
        while let Some((_, records)) = self.queue.front().filter(|(next, _)| *next == kind) {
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
        let record_count = builder.record_count();
        (builder.build().expect("so few bytes make a batch"), record_count)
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
pub(crate) fn encoded_size(records: &[CoordinatorRecord]) -> usize {
    records.iter().map(|record| record.size() + RECORD_OVERHEAD_BYTES).sum()
}
