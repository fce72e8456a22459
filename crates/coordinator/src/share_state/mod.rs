//! The share coordinator (KIP-932): the state of the share partitions in one partition of `__share_group_state`.
//!
//! The state of a key is its newest snapshot with the updates that follow it. The topic is not compacted: what lies before the oldest
//! of these snapshots is deleted.
//!
//! - Initialization sets the state epoch, a read sets the leader epoch, and a write changes neither.
//! - Within a state epoch the start offset rises and a finished record stays finished, unless the data partition loses records.

mod maintain;
mod operate;
mod ranges;
mod record;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use stream_types::share::{
    DeliveryState, ShareKey, StateOperation, StateRange, StateResult, StateWrite, StoredState, Truncation,
};
use stream_types::{ErrorCode, Monotonic, Now, Offset, PartitionIndex, Uuid, WallMillis};

use crate::standstill::{LastChange, ReplayClock};
use crate::{ClusterMetadata, CoordinatorError, Growth, Machine, Step};

pub use ranges::apply;

/// An entry and its key, in a tree whose nodes are half full (bytes).
const ENTRY_BYTES: usize = 2 * size_of::<(ShareKey, Entry)>();
/// A share partition may always have this many ranges, also when the memory is used up.
const FREE_RANGES: usize = 128;

/// The last loss of records of each of some data partitions.
pub type Truncations = BTreeMap<(Uuid, PartitionIndex), Truncation>;

/// A command to one shard.
#[derive(Clone, PartialEq, Debug)]
pub enum StateCommand {
    /// A request about one share partition.
    Operate(ShareKey, StateOperation),
    /// Drops the state of records that were lost.
    LogsTruncated(Arc<Truncations>),
    /// Deletes the state of these deleted topics, and writes snapshots if that makes much of the log redundant.
    Snapshot(Arc<BTreeSet<Uuid>>),
    /// See [`ShareStates::archiving`].
    ListArchiving,
}

/// The reply to a [`StateCommand`].
#[derive(Clone, PartialEq, Debug)]
pub enum StateReply {
    /// To `Operate` and `LogsTruncated`.
    Result(StateResult),
    /// To `Snapshot`: a load needs no record before this offset.
    RedundantBefore(Offset),
    /// To `ListArchiving`.
    Archiving(Vec<ShareKey>),
}

/// The share partitions of one partition of `__share_group_state`.
#[derive(Debug)]
pub struct ShareStates<Token> {
    entries: BTreeMap<ShareKey, Entry>,
    /// After the last record that was replayed.
    log_end: Offset,
    updates_per_snapshot: u32,
    record_bytes_max: usize,
    metadata: Option<Arc<dyn ClusterMetadata>>,
    clock: ReplayClock,
    token: PhantomData<fn(Token)>,
}

#[derive(Clone, PartialEq, Debug)]
struct Entry {
    state: StoredState,
    /// The time of the initialization or the last reset.
    created: WallMillis,
    snapshot_epoch: i32,
    snapshot_offset: Offset,
    /// Since the snapshot.
    update_count: u32,
    /// Of the start offset.
    last_change: LastChange,
}

impl<Token> ShareStates<Token> {
    /// An empty machine. A key gets a snapshot after `updates_per_snapshot` updates.
    pub fn new(updates_per_snapshot: u32) -> Self {
        ShareStates {
            entries: BTreeMap::new(),
            log_end: Offset::ZERO,
            updates_per_snapshot,
            record_bytes_max: usize::MAX,
            metadata: None,
            clock: ReplayClock::default(),
            token: PhantomData,
        }
    }

    /// Gives the machine its view of the cluster. One that only replays a log needs none.
    #[must_use]
    pub fn with_metadata(mut self, metadata: Arc<dyn ClusterMetadata>) -> Self {
        self.metadata = Some(metadata);
        self
    }

    /// The share partitions with a record whose dead letter may not be written yet.
    pub fn archiving(&self) -> impl Iterator<Item = &ShareKey> {
        self.states()
            .filter(|(_, state)| state.ranges.iter().any(|it| it.state == DeliveryState::Archiving))
            .map(|(key, _)| key)
    }

    /// Every share partition, sorted.
    pub fn states(&self) -> impl Iterator<Item = (&ShareKey, &StoredState)> {
        self.entries.iter().map(|(key, entry)| (key, &entry.state))
    }
}

impl<Token: fmt::Debug> Machine for ShareStates<Token> {
    type Command = StateCommand;
    type Reply = StateReply;
    type Token = Token;
    type Request = Infallible;

    fn replay(&mut self, offset: Offset, key: &Bytes, value: Option<&Bytes>) -> Result<(), CoordinatorError> {
        self.replay_record(offset, key, value).map_err(|source| CoordinatorError::Undecodable { offset, source })?;
        self.log_end = offset.plus(1);
        Ok(())
    }

    fn loaded(&mut self, now: Now) -> Step<Token, StateReply, Infallible> {
        self.clock.begin_step(now);
        Step::new()
    }

    fn handle(&mut self, now: Now, command: StateCommand, token: Token) -> Step<Token, StateReply, Infallible> {
        self.clock.begin_step(now);

        // No key has more than one record in a step.
        let mut step = Step { is_atomic: false, ..Step::new() };
        let reply = match command {
            StateCommand::Operate(key, operation) => {
                StateReply::Result(self.operate(now, &key, operation, &mut step.records))
            }
            StateCommand::LogsTruncated(truncations) => {
                step.records = self.truncate(now.wall, &truncations);
                StateReply::Result(Ok(None))
            }
            StateCommand::ListArchiving => StateReply::Archiving(self.archiving().cloned().collect()),
            StateCommand::Snapshot(deleted_topics) => {
                StateReply::RedundantBefore(self.snapshot_all(now.wall, &deleted_topics, &mut step.records))
            }
        };
        step.replies.push((token, reply));
        step
    }

    fn tick(&mut self, _: Now) -> Step<Token, StateReply, Infallible> {
        Step::new()
    }

    fn next_deadline(&self) -> Option<Monotonic> {
        None
    }

    fn limit_records(&mut self, bytes: usize) {
        self.record_bytes_max = bytes;
    }

    fn memory_bytes(&self) -> usize {
        let bytes = |(key, state): (&ShareKey, &StoredState)| {
            ENTRY_BYTES + key.group_id.len() + size_of_val(state.ranges.as_slice())
        };
        self.states().map(bytes).sum()
    }

    fn growth(&self, command: &StateCommand) -> Option<Growth> {
        let StateCommand::Operate(key, operation) = command else { return None };
        let (bytes, is_new_id) = match (operation, self.entries.get(key)) {
            (StateOperation::Initialize { .. }, None) => (ENTRY_BYTES + key.group_id.len(), true),
            (StateOperation::Write(write), Some(entry)) => (added_bytes(&entry.state, write), false),
            _ => return None,
        };
        (bytes > 0).then_some(Growth { bytes, is_new_id, error: ErrorCode::PolicyViolation })
    }

    /// That list only prompts leaders to read.
    fn can_reply_before_commit(reply: &StateReply) -> bool {
        matches!(reply, StateReply::Archiving(_))
    }
}

/// What a write adds beyond [`FREE_RANGES`]. Every other write is served, because acknowledgements are what shrinks the state.
fn added_bytes(before: &StoredState, write: &StateWrite) -> usize {
    // A written range can split a stored one in two.
    if before.ranges.len() + 2 * write.ranges.len() <= FREE_RANGES {
        return 0;
    }

    let mut after = before.clone();
    apply(&mut after, write.start_offset, &write.ranges);
    after.ranges.len().saturating_sub(before.ranges.len().max(FREE_RANGES)) * size_of::<StateRange>()
}
