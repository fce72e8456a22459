//! The transactional ids of one `__transaction_state` partition (KIP-98, KIP-360, KIP-890).
//!
//! ```text
//! Empty ──add──▶ Ongoing ──end──▶ PrepareCommit | PrepareAbort ──markers written──▶ CompleteCommit | CompleteAbort ──add──▶ Ongoing
//! ```
//! Durable, changed by [`Machine::replay`](crate::Machine::replay) only: the newest record of each id. Soft: deadlines, commands
//! that wait, the partitions that still lack their marker, and what recognises a retry.
//!
//! Between commands, of every id:
//! - `Ongoing` ⇔ it has a timeout.
//! - `PrepareCommit` or `PrepareAbort` ⇔ it has a `Completion`, with one request under way or one retry scheduled.
//! - The outcome is final once the prepare record commits. No marker and no response leaves before.
//! - No client is given epoch 32,767: that one is kept for the markers that end a transaction of epoch 32,766.

mod add_partitions;
mod command;
mod config;
mod confirm_leadership;
mod delayed_end;
mod describe;
mod end;
mod expire;
mod fence_writers;
mod handle;
mod init_producer;
mod markers;
mod record;
mod reject_batch;
mod reply;
#[cfg(test)]
mod tests;
mod wait;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use stream_codec::Str;
use stream_types::{Now, ProducerEpoch, ProducerId, TopicPartition, WallMillis};

use crate::timers::Timers;
use crate::{Step, TxnProducer};
use delayed_end::EndGuard;
use markers::Completion;
use reject_batch::Rejection;
use wait::Waiter;

pub use command::{
    AddPartitions, ClientConnection, EndTxn, InitProducer, ListTransactions, RejectBatch, RejectCause, TxnCommand,
};
pub use config::TransactionConfig;
pub use markers::{MarkersWritten, WriteMarkers};
pub use reply::{DescribedTransaction, ListedTransaction, TxnReply};

/// The last epoch that a client is given. The next bump needs a new producer id.
pub const LAST_CLIENT_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX - 1);

type TxnStep<Token> = Step<Token, TxnReply, WriteMarkers>;

/// The transactional ids of one `__transaction_state` partition.
#[derive(Debug)]
pub struct Transactions<Token> {
    config: Arc<TransactionConfig>,
    ids: BTreeMap<Str, Box<Entry>>,
    /// About how much memory `ids` takes.
    stored_bytes: usize,
    completions: BTreeMap<Str, Completion>,
    waiters: BTreeMap<Str, VecDeque<Waiter<Token>>>,
    timers: Timers<TimerKey>,
    /// When expired ids were last looked for, on both clocks.
    expiry_checked: Now,
    record_bytes_max: usize,
}

#[derive(Debug)]
struct Entry {
    /// Durable.
    transaction: Transaction,
    /// The producer before the last bump, if it may not have learned of the bump: its InitProducerId is a retry (KIP-360).
    bumped_from: Option<TxnProducer>,
    end_guard: EndGuard,
    /// The fencing of the last producer has been reported, and its successor waits for the abort.
    is_fenced: bool,
}

/// What the newest record of a transactional id says.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Transaction {
    producer: TxnProducer,
    /// The producer id before the epochs last ran out.
    previous_id: Option<ProducerId>,
    /// The producer id that takes over when the prepared transaction completes.
    next_id: Option<ProducerId>,
    timeout_ms: i32,
    state: TxnState,
    partitions: BTreeSet<TopicPartition>,
    /// Whether the end of the transaction bumps the epoch: transaction version 2.
    bumps_epoch: bool,
    rejection: Rejection,
    /// -1 before the first transaction of an epoch.
    started: WallMillis,
    updated: WallMillis,
}

/// The state of a transactional id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TxnState {
    /// No transaction since InitProducerId.
    Empty,
    /// A transaction is open.
    Ongoing,
    /// Committed; markers are being written.
    PrepareCommit,
    /// Aborted; markers are being written.
    PrepareAbort,
    /// Committed in every partition.
    CompleteCommit,
    /// Aborted in every partition.
    CompleteAbort,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum TimerKey {
    /// An open transaction is aborted.
    Timeout(Str),
    /// Markers are sent again.
    Markers(Str),
    /// The first command that waits for this id is decided.
    Waiter(Str),
    /// Unused ids are looked for.
    Expiry,
}

impl TxnState {
    /// Kafka's name of the state.
    pub fn name(self) -> &'static str {
        match self {
            TxnState::Empty => "Empty",
            TxnState::Ongoing => "Ongoing",
            TxnState::PrepareCommit => "PrepareCommit",
            TxnState::PrepareAbort => "PrepareAbort",
            TxnState::CompleteCommit => "CompleteCommit",
            TxnState::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether Kafka has a state of this name. No id is ever seen in the last two.
    pub fn is_name(name: &str) -> bool {
        matches!(name, "Dead" | "PrepareEpochFence") || TxnState::ALL.iter().any(|state| state.name() == name)
    }

    /// In the order of their numbers in records.
    const ALL: [TxnState; 6] = [
        TxnState::Empty,
        TxnState::Ongoing,
        TxnState::PrepareCommit,
        TxnState::PrepareAbort,
        TxnState::CompleteCommit,
        TxnState::CompleteAbort,
    ];

    fn is_prepared(self) -> bool {
        matches!(self, TxnState::PrepareCommit | TxnState::PrepareAbort)
    }
}

impl Transaction {
    /// The producer that may begin the next transaction.
    fn successor(&self) -> TxnProducer {
        self.next_id.map_or(self.producer, first_epoch)
    }
}

fn first_epoch(id: ProducerId) -> TxnProducer {
    TxnProducer { id, epoch: ProducerEpoch(0) }
}
