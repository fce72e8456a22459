//! The coordinator runtime: election, loading and resignation of the shards that one task owns.
//!
//! [`Shards`] runs unchanged in the broker and in the simulator. The caller reports events, calls [`Shards::poll`] and carries out
//! the [`Effects`]: it reads logs, appends batches and sends replies.
//!
//! - A shard exists only while this broker leads its partition. A load, and its wait for the high watermark, is part of the
//!   shard's state and ends with the leadership.
//! - If an append fails, or gets an unexpected offset, the shard is dropped and loaded again. Nothing is undone in place, and no
//!   client has seen the change, because replies wait for the commit. Waiting tokens are dropped, which means NOT_COORDINATOR.
//! - While a shard loads, commands get COORDINATOR_LOAD_IN_PROGRESS.

mod elect;
mod evict;
mod load;
mod serve;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use stream_types::{ErrorCode, LeaderEpoch, Monotonic, Now, Offset, Uuid};

use crate::event::CoordinatorEvent;
use crate::shard::{Append, Shard};
use crate::{Load, LoadError, LoadId, Machine, MemoryUse};

/// This broker's leadership of a shard's partition, according to the metadata image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    /// The id of the coordinator's topic.
    pub topic_id: Uuid,
    /// The partition's leader epoch, which is also the coordinator epoch.
    pub epoch: LeaderEpoch,
    /// Whether the partition has no other replica.
    pub is_sole_replica: bool,
}

/// The state of the local replica of a shard's partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogState {
    /// The log is not open yet.
    Opening,
    /// The log cannot be opened, or its directory has failed.
    Offline,
    /// The log can be read.
    Open(OpenLog),
}

/// The role and offsets of an open log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenLog {
    /// The epoch in which the replica leads, or -1. It can lag behind the metadata image.
    pub leader_epoch: LeaderEpoch,
    /// The first offset.
    pub log_start: Offset,
    /// Everything below is committed.
    pub high_watermark: Offset,
    /// The offset of the next record.
    pub log_end: Offset,
    /// The largest batch that the log accepts (bytes).
    pub batch_bytes_max: usize,
}

/// Replies with their recipients.
pub type Replies<M> = Vec<(<M as Machine>::Token, Result<<M as Machine>::Reply, ErrorCode>)>;

/// What the caller has to do.
#[derive(Debug)]
pub struct Effects<M: Machine> {
    /// Call [`Load::read`] on a thread that may block, then [`Shards::read_finished`].
    pub reads: Vec<Load<M>>,
    /// Append these batches; call [`Shards::appended`] and [`Shards::committed`], or [`Shards::append_failed`].
    pub appends: Vec<(LoadId, Append)>,
    /// Send these requests, with the coordinator epoch; report their responses with [`Shards::responded`].
    pub requests: Vec<(LoadId, LeaderEpoch, M::Request)>,
    /// Send these replies.
    pub replies: Replies<M>,
    /// Log these events, each of one shard.
    pub notices: Vec<(i32, Notice)>,
    /// Log these decisions of the machines.
    pub events: Vec<CoordinatorEvent>,
}

/// An event that an operator should see.
#[derive(Debug)]
pub enum Notice {
    /// A log that was not empty has been loaded.
    Loaded {
        /// The records replayed.
        records: u64,
        /// The size of their batches.
        bytes: u64,
    },
    /// A load failed and will be retried. Failed retries are not reported.
    LoadFailed(LoadError),
    /// The machine proposed an atomic step that does not fit one batch. The shard is loaded again.
    StepTooLarge,
}

/// Some shards of a coordinator.
pub struct Shards<M: Machine> {
    led: BTreeMap<i32, LedShard<M>>,
    new_machine: Box<dyn FnMut() -> M + Send>,
    load_count: u64,
    is_stopping: bool,
    memory: MemoryUse,
    /// No search for idle ids begins earlier.
    next_eviction: Monotonic,
    /// Commands that were rejected for lack of memory, and not reported yet.
    rejections: u64,
    replies: Replies<M>,
    notices: Vec<(i32, Notice)>,
}

struct LedShard<M: Machine> {
    id: LoadId,
    leadership: Leadership,
    state: State<M>,
}

enum State<M: Machine> {
    Loading(Loading<M>),
    Active(Box<Shard<M>>),
}

struct Loading<M: Machine> {
    phase: Phase<M>,
    /// Since when this broker leads the partition without serving it.
    since: Monotonic,
    failures: u32,
    is_offline: bool,
    /// The broker's own commands, which run before those of clients.
    deferred: Vec<(M::Command, M::Token)>,
}

enum Phase<M> {
    /// Waits until this time after a failure.
    Backoff(Monotonic),
    /// Waits for the log to open and to lead.
    AwaitingLog,
    /// Waits for the high watermark to reach the log end offset: no reply may depend on records that can still be truncated.
    AwaitingCommit,
    /// The caller has the [`Load`].
    Reading,
    /// Waits for its turn to read the next chunk.
    AwaitingTurn(Box<Load<M>>),
}

impl<M: Machine> Shards<M> {
    /// Starts without shards. `new_machine` makes an empty machine for each load.
    pub fn new(new_machine: impl FnMut() -> M + Send + 'static) -> Shards<M> {
        Shards {
            led: BTreeMap::new(),
            new_machine: Box::new(new_machine),
            load_count: 0,
            is_stopping: false,
            memory: MemoryUse::UNLIMITED,
            next_eviction: Monotonic::default(),
            rejections: 0,
            replies: Vec::new(),
            notices: Vec::new(),
        }
    }

    /// Advances loads and returns what is to be done. Call it after events, and when the log of an
    /// [unavailable](Shards::unavailable) shard changes. `log_state` is called only for such shards.
    pub fn poll(&mut self, now: Now, mut log_state: impl FnMut(i32) -> LogState) -> Effects<M> {
        let reads = self.advance_loads(now, &mut log_state);
        let (mut appends, mut requests, mut poisoned) = (Vec::new(), Vec::new(), Vec::new());
        let mut events = Vec::new();
        for led in self.led.values_mut() {
            let State::Active(shard) = &mut led.state else { continue };
            self.replies.extend(shard.take_replies());
            events.append(&mut shard.events);
            if shard.is_poisoned() {
                poisoned.push(led.id);
            } else {
                appends.extend(shard.next_append(now, led.leadership.epoch).map(|append| (led.id, append)));
                while let Some(request) = shard.next_request() {
                    requests.push((led.id, led.leadership.epoch, request));
                }
            }
        }
        for id in poisoned {
            self.notices.push((id.shard, Notice::StepTooLarge));
            self.append_failed(now, id);
        }
        let (replies, notices) = (std::mem::take(&mut self.replies), std::mem::take(&mut self.notices));
        Effects { reads, appends, requests, replies, notices, events }
    }

    /// The machines that serve.
    pub fn machines(&self) -> impl Iterator<Item = &M> {
        self.led.values().filter_map(|led| match &led.state {
            State::Active(shard) => Some(shard.machine()),
            State::Loading(_) => None,
        })
    }

    /// The machine of this shard, if it serves.
    pub fn machine_of(&self, shard: i32) -> Option<&M> {
        match &self.led.get(&shard)?.state {
            State::Active(shard) => Some(shard.machine()),
            State::Loading(_) => None,
        }
    }

    /// The shards that this broker leads but does not serve, and since when.
    pub fn unavailable(&self) -> impl Iterator<Item = (i32, Monotonic)> {
        self.led.iter().filter_map(|(shard, led)| match &led.state {
            State::Loading(loading) => Some((*shard, loading.since)),
            State::Active(_) => None,
        })
    }
}

impl<M: Machine> fmt::Debug for Shards<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unavailable: Vec<_> = self.unavailable().collect();
        f.debug_struct("Shards").field("led", &self.led.keys()).field("unavailable", &unavailable).finish()
    }
}
