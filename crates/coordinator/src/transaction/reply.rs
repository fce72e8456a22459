//! What a transaction shard responds.

use stream_codec::Str;
use stream_types::{ErrorCode, ProducerId, TopicPartition, WallMillis};

use super::TxnState;
use crate::TxnProducer;

/// The response to one command.
#[derive(Clone, PartialEq, Debug)]
pub enum TxnReply {
    /// To `InitProducer`: the id and epoch to use.
    Initialized(TxnProducer),
    /// To `AddPartitions`, `RejectBatch`, `FenceWriters` and `MarkersWritten`.
    Done,
    /// To `Verify`: whether each partition is part of the open transaction.
    Verified(Vec<bool>),
    /// To `End`: the id and epoch for the next transaction.
    Ended(TxnProducer),
    /// To `Describe`.
    Described(DescribedTransaction),
    /// To `List`, sorted by transactional id.
    Listed(Vec<ListedTransaction>),
    /// To any command.
    Rejected(ErrorCode),
}

/// The state of one transactional id.
#[derive(Clone, PartialEq, Debug)]
pub struct DescribedTransaction {
    /// Its state.
    pub state: TxnState,
    /// Its producer.
    pub producer: TxnProducer,
    /// Whether the end of its last transaction bumps the epoch: transaction version 2.
    pub bumps_epoch: bool,
    /// How long its transactions may stay open.
    pub timeout_ms: i32,
    /// When its last transaction began, or -1.
    pub started: WallMillis,
    /// The partitions that have no marker yet, sorted.
    pub partitions: Vec<TopicPartition>,
}

/// One transactional id of a list.
#[derive(Clone, PartialEq, Debug)]
pub struct ListedTransaction {
    /// The id.
    pub transactional_id: Str,
    /// Its producer.
    pub producer_id: ProducerId,
    /// Its state.
    pub state: TxnState,
}
