//! The task that owns some shards: it tells them what happens, and does what they want done.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use stream_coordinator::{
    Append, CoordinatorEvent, Effects, Leadership, Load, LoadId, LogState, MemoryUse, Notice, OpenLog, Shards,
};
use stream_log::{Charge, CheckedBatch, MemoryBudget, ReadBound, ReadError};
use stream_types::{ErrorCode, LeaderEpoch, Now, Offset, limits};
use tokio::sync::oneshot;

use super::mailbox::Mailbox;
use super::{Kind, ReplyTo};
use crate::clock::Clock;
use crate::storage::partitions::{
    Acks, AppendListener, AppendOutcome, AppendReply, AppendRequest, FetchWaiter, Partition,
};

/// Read from a log at a time (bytes), as Kafka's `offsets.load.buffer.size`.
const READ_BYTES: usize = 5 * 1024 * 1024;

/// A function in an event.
pub(super) struct Callback<F: ?Sized>(pub(super) Box<F>);

type SendRequest<K> = Callback<dyn Fn(Outgoing<K>) + Send>;
type EventListener = Callback<dyn Fn(CoordinatorEvent) + Send>;
type Inspection<M> = Callback<dyn FnOnce(&Shards<M>) + Send>;

impl<F: ?Sized> fmt::Debug for Callback<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Callback")
    }
}

/// A request of a machine, whose step is committed.
#[derive(Debug)]
pub(crate) struct Outgoing<K: Kind> {
    pub(crate) request: K::Request,
    /// The leader epoch of the shard's partition.
    pub(crate) coordinator_epoch: LeaderEpoch,
    id: LoadId,
    mailbox: Arc<Mailbox<K>>,
}

impl<K: Kind> Outgoing<K> {
    /// Gives the response to the machine, unless its shard has been dropped since.
    pub(crate) fn respond(self, response: K::Command) {
        self.mailbox.post(Event::Response { id: self.id, command: Box::new(response) });
    }
}

/// Everything that can happen to an owner.
#[derive(Debug)]
pub(super) enum Event<K: Kind> {
    /// This broker leads the shard's partition.
    Elected { shard: i32, leadership: Leadership, partition: Arc<Partition> },
    /// A chunk of a log has been read.
    ReadFinished(Box<Load<K::Machine>>),
    /// This broker does not lead the shard's partition any more.
    Resigned { shard: i32 },
    /// The shard's log is offline until restart.
    LogFailed { shard: i32 },
    /// A client asks.
    Command { shard: i32, command: Box<K::Command>, to: ReplyTo<K::Reply> },
    /// Records have their place in the log.
    Appended { id: LoadId, base_offset: Offset },
    /// Records are committed.
    Committed { id: LoadId, end: Offset },
    /// Records are not stored, or not known to be.
    AppendFailed { id: LoadId, error: ErrorCode },
    /// A command of the broker's own, for every shard.
    TellAll(Box<K::Command>),
    /// From now on this sends the requests of the machines.
    OnRequest(SendRequest<K>),
    /// The response to such a request.
    Response { id: LoadId, command: Box<K::Command> },
    /// From now on this gets the decisions of the machines.
    OnDecision(EventListener),
    /// Metrics or the console read the machines.
    Inspect(Inspection<K::Machine>),
    /// The broker stops: answer what is stored and end.
    Stop,
}

impl<K: Kind> Event<K> {
    /// About how many things are to be looked at.
    fn weight(&self) -> usize {
        match self {
            Event::Command { command, .. } | Event::Response { command, .. } | Event::TellAll(command) => {
                K::weight(command)
            }
            Event::ReadFinished(_) | Event::Inspect(_) => usize::MAX,
            _ => 1,
        }
    }
}

/// The owner of some shards.
#[derive(Debug)]
pub(super) struct Owner<K: Kind> {
    clock: Clock,
    mailbox: Arc<Mailbox<K>>,
    shards: Shards<K::Machine>,
    send: Option<SendRequest<K>>,
    listener: Option<EventListener>,
    /// Those that this broker leads.
    partitions: BTreeMap<i32, Arc<Partition>>,
    /// Woken when the log of a loading shard opens, changes its role or commits records.
    log_changed: Arc<FetchWaiter>,
    /// The memory of its shards.
    memory: Charge,
}

/// What all owners of a coordinator take, and their limit.
pub(super) fn memory_use<K: Kind>(budget: &MemoryBudget) -> MemoryUse {
    MemoryUse { bytes: budget.charged(K::USAGE), bytes_max: budget.bytes_max() / K::MEMORY_DIVISOR }
}

impl<K: Kind> Owner<K> {
    /// An owner without shards.
    pub(super) fn new(clock: Clock, shards: Shards<K::Machine>, mailbox: Arc<Mailbox<K>>, memory: Charge) -> Owner<K> {
        Owner {
            clock,
            mailbox,
            shards,
            send: None,
            listener: None,
            partitions: BTreeMap::new(),
            log_changed: Arc::default(),
            memory,
        }
    }

    /// Lets things happen until the broker stops.
    pub(super) async fn run(mut self) {
        let (clock, mailbox, log_changed) = (self.clock, Arc::clone(&self.mailbox), Arc::clone(&self.log_changed));
        let mut events = Vec::new();
        loop {
            let wait = self.shards.next_deadline().map(|deadline| deadline.since(clock.monotonic()));
            tokio::select! {
                () = mailbox.arrived() => {}
                () = log_changed.woken() => {}
                () = tokio::time::sleep_until(clock.deadline(wait.unwrap_or_default())), if wait.is_some() => {}
            }
            mailbox.take(&mut events);
            let weight = events.iter().map(Event::weight).fold(0, usize::saturating_add);
            let mut turn = || {
                let now = self.clock.now();
                self.limit_batches();
                self.limit_memory(now);
                events.drain(..).for_each(|event| self.handle(now, event));
                self.shards.tick(now);
                self.carry_out(now);
                self.limit_memory(now);
            };
            if weight > limits::QUICK_COMMANDS_MAX {
                // Whatever else is to run on this thread goes on elsewhere meanwhile.
                tokio::task::block_in_place(turn);
            } else {
                turn();
            }
            if self.shards.has_stopped() {
                return;
            }
        }
    }

    fn handle(&mut self, now: Now, event: Event<K>) {
        match event {
            Event::Elected { shard, leadership, partition } => {
                self.partitions.insert(shard, partition);
                self.shards.elected(now, shard, leadership);
            }
            Event::ReadFinished(load) => self.shards.read_finished(now, *load),
            Event::Resigned { shard } => {
                self.partitions.remove(&shard);
                self.shards.resigned(shard);
            }
            Event::LogFailed { shard } => self.shards.log_failed(now, shard),
            Event::Command { shard, command, to } => self.shards.handle(now, shard, *command, to),
            Event::Appended { id, base_offset } => {
                if !self.shards.appended(now, id, base_offset) {
                    tracing::error!(
                        shard = id.shard, %base_offset,
                        "the {} coordinator's records have unexpected offsets: another writer appended to its partition",
                        K::NAME
                    );
                }
            }
            Event::Committed { id, end } => self.shards.committed(id, end),
            Event::AppendFailed { id, error } => self.append_failed(now, id, error),
            // Nobody waits for the replies to these two.
            Event::TellAll(command) => self.shards.tell_all(now, || ((*command).clone(), oneshot::channel().0)),
            Event::Response { id, command } => self.shards.responded(now, id, *command, oneshot::channel().0),
            Event::OnRequest(send) => self.send = Some(send),
            Event::OnDecision(listener) => self.listener = Some(listener),
            Event::Inspect(look) => look.0(&self.shards),
            Event::Stop => {
                self.carry_out(now);
                self.shards.stop();
            }
        }
    }

    /// A topic's `segment.bytes` may have changed.
    fn limit_batches(&mut self) {
        for (shard, partition) in &self.partitions {
            self.shards.limit_batches(*shard, partition.segment_bytes_max());
        }
    }

    /// Charges what these shards take, and tells them what the other owners take.
    fn limit_memory(&mut self, now: Now) {
        self.memory.resize(self.shards.memory_bytes(now));
        self.shards.limit_memory(memory_use::<K>(self.memory.budget()));

        let rejections = self.shards.take_rejections();
        if rejections > 0 {
            self.memory.count_rejections(rejections);
        }
    }

    /// Does what the shards want done.
    fn carry_out(&mut self, now: Now) {
        let Effects { reads, appends, requests, replies, notices, events } = self.shards.poll(now, |shard| {
            self.partitions.get(&shard).map_or(LogState::Offline, |partition| watch_log(partition, &self.log_changed))
        });
        for (shard, notice) in notices {
            self.report(shard, &notice);
        }
        for event in events {
            log_event(&event);
            if let Some(listener) = &self.listener {
                listener.0(event);
            }
        }
        for (to, reply) in replies {
            // The client may be gone; what is stored stays stored.
            let _ = to.send(reply);
        }
        for (id, append) in appends {
            self.append(now, id, append);
        }
        for (id, coordinator_epoch, request) in requests {
            let send = self.send.as_ref().expect("a coordinator with requests has called on_request");
            send.0(Outgoing { request, coordinator_epoch, id, mailbox: Arc::clone(&self.mailbox) });
        }
        reads.into_iter().for_each(|load| self.read(load));
        *self.mailbox.unavailable.lock() = self.shards.unavailable().collect();
    }

    fn read(&self, mut load: Load<K::Machine>) {
        let partition = self.partitions.get(&load.id().shard).cloned();
        let mailbox = Arc::clone(&self.mailbox);
        tokio::task::spawn_blocking(move || {
            load.read(|offset| {
                let partition = partition.ok_or(ReadError::Deleted)?;
                let read =
                    partition.reader().ok_or(ReadError::Deleted)?.read_intact(offset, READ_BYTES, ReadBound::LogEnd);
                read.inspect_err(|error| partition.read_failed(error))
            });
            mailbox.post(Event::ReadFinished(Box::new(load)));
        });
    }

    fn report(&self, shard: i32, notice: &Notice) {
        // A failed log directory has been reported already.
        let Some(partition) = self.partitions.get(&shard).filter(|partition| !partition.is_offline()) else { return };
        match notice {
            Notice::Loaded { records, bytes } => {
                tracing::info!(partition = %partition.id, "loaded the {}s of {records} records, {bytes} bytes", K::NAME);
            }
            Notice::LoadFailed(error) => tracing::error!(
                shard,
                "the {}s of this partition of {} cannot be served until it can be read: {error}",
                K::NAME,
                K::TOPIC
            ),
            Notice::StepTooLarge => tracing::error!(
                shard,
                "the {} coordinator rejected a change that exceeds segment.bytes of {}, and is loaded again",
                K::NAME,
                K::TOPIC
            ),
        }
    }

    fn append(&mut self, now: Now, id: LoadId, append: Append) {
        let Some(partition) = self.partitions.get(&id.shard) else { return };
        let batch = CheckedBatch::trusted(append.batch).expect("the coordinator has just built this batch");
        let listener =
            ShardAppend { id, end: append.end, leader_epoch: append.leader_epoch, mailbox: Arc::clone(&self.mailbox) };
        let request = AppendRequest {
            partition: Arc::clone(partition),
            batch,
            acks: Acks::All,
            reply: AppendReply::Coordinator(Arc::new(listener)),
        };
        if !partition.worker.append(request) {
            self.shards.append_failed(now, id);
        }
    }

    fn append_failed(&mut self, now: Now, id: LoadId, error: ErrorCode) {
        if !self.shards.append_failed(now, id) {
            return;
        }
        if self.partitions.get(&id.shard).is_some_and(|partition| partition.is_offline()) {
            self.shards.log_failed(now, id.shard);
        } else if error != ErrorCode::NotLeaderOrFollower {
            tracing::warn!(
                shard = id.shard,
                "the {} coordinator could not write to its partition and is loaded again: {error}",
                K::NAME
            );
        }
    }
}

/// Also when the runtime cancels the task: a thread that waits for an inspection would keep the process from exiting.
impl<K: Kind> Drop for Owner<K> {
    fn drop(&mut self) {
        self.mailbox.close();
    }
}

/// Lines are rate-limited and summarised by their place in the source. With one for each kind, a storm of rebalances hides no timeout.
fn log_event(event: &CoordinatorEvent) {
    match event {
        CoordinatorEvent::Rebalance { .. } => tracing::info!(target: "groups", "{event}"),
        CoordinatorEvent::MemberEvicted { .. } => tracing::info!(target: "groups", "{event}"),
        CoordinatorEvent::OffsetsExpired { .. } => tracing::debug!(target: "groups", "{event}"),
        CoordinatorEvent::IdleGroupEvicted { .. } => tracing::warn!(target: "groups", "{event}"),
        CoordinatorEvent::TransactionTimedOut { .. } => tracing::info!(target: "transactions", "{event}"),
        CoordinatorEvent::ProducerFenced { .. } => tracing::info!(target: "transactions", "{event}"),
    }
}

/// Returns the state of a partition's log, and has `waiter` woken by its next change.
fn watch_log(partition: &Partition, waiter: &Arc<FetchWaiter>) -> LogState {
    partition.fetch_waiters.remove(waiter);
    partition.fetch_waiters.add(waiter);
    match partition.online_reader() {
        // The epoch is read first: the offsets are then those of this leadership.
        Ok(reader) => LogState::Open(OpenLog {
            leader_epoch: partition.leader_epoch(),
            log_start: reader.log_start(),
            high_watermark: reader.high_watermark(),
            log_end: reader.log_end(),
            batch_bytes_max: partition.segment_bytes_max(),
        }),
        Err(ErrorCode::KafkaStorageError) => LogState::Offline,
        Err(_) => LogState::Opening,
    }
}

/// Tells the owner how an append of its shard went.
#[derive(Debug)]
struct ShardAppend<K: Kind> {
    id: LoadId,
    end: Offset,
    leader_epoch: LeaderEpoch,
    mailbox: Arc<Mailbox<K>>,
}

impl<K: Kind> AppendListener for ShardAppend<K> {
    fn leader_epoch(&self) -> Option<LeaderEpoch> {
        Some(self.leader_epoch)
    }

    fn appended(&self, base_offset: Offset) {
        self.mailbox.post(Event::Appended { id: self.id, base_offset });
    }

    fn completed(&self, outcome: AppendOutcome) {
        self.mailbox.post(match outcome.error {
            ErrorCode::None => Event::Committed { id: self.id, end: self.end },
            error => Event::AppendFailed { id: self.id, error },
        });
    }
}
