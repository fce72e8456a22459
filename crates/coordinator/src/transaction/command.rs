//! What a transaction shard can be asked.

use std::collections::BTreeSet;
use std::sync::Arc;

use stream_codec::Str;
use stream_types::{Monotonic, ProducerId, TopicPartition};

use super::MarkersWritten;
use crate::TxnProducer;

/// A command to one transaction shard.
#[derive(Clone, PartialEq, Debug)]
pub enum TxnCommand {
    /// Give out a producer id and epoch, and fence earlier producers.
    InitProducer(InitProducer),
    /// Add partitions to the open transaction, or begin one with them.
    AddPartitions(AddPartitions),
    /// Check that partitions are part of the open transaction.
    Verify(AddPartitions),
    /// Keep the open transaction from committing.
    RejectBatch(RejectBatch),
    /// Commit or abort.
    End(EndTxn),
    /// The response to a [`WriteMarkers`](super::WriteMarkers).
    MarkersWritten(MarkersWritten),
    /// The state of one transactional id.
    Describe(Str),
    /// The transactional ids of this shard.
    List(Arc<ListTransactions>),
    /// Abort the open transactions that include one of these topics, and fence their producers.
    FenceWriters(Arc<BTreeSet<String>>),
}

impl TxnCommand {
    /// About how many things it names or looks at.
    pub fn weight(&self) -> usize {
        match self {
            TxnCommand::InitProducer(_) | TxnCommand::RejectBatch(_) | TxnCommand::End(_) | TxnCommand::Describe(_) => {
                1
            }
            TxnCommand::AddPartitions(add) | TxnCommand::Verify(add) => add.partitions.len(),
            TxnCommand::MarkersWritten(written) => written.results.len(),
            TxnCommand::List(_) | TxnCommand::FenceWriters(_) => usize::MAX,
        }
    }
}

/// The connection that a client's request came by.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientConnection {
    /// No other connection to this broker process has it.
    pub id: u64,
    /// When the broker accepted it.
    pub opened: Monotonic,
}

/// InitProducerId with a transactional id.
#[derive(Clone, PartialEq, Debug)]
pub struct InitProducer {
    /// The transactional id.
    pub transactional_id: Str,
    /// How long its transactions may stay open.
    pub timeout_ms: i32,
    /// The producer that asks for its own bump (KIP-360); `None` for a new one.
    pub producer: Option<TxnProducer>,
    /// An unused producer id, in case one is needed; `None` while the controller gives out none.
    pub spare_id: Option<ProducerId>,
}

/// AddPartitionsToTxn or AddOffsetsToTxn.
#[derive(Clone, PartialEq, Debug)]
pub struct AddPartitions {
    /// The transactional id.
    pub transactional_id: Str,
    /// Its producer.
    pub producer: TxnProducer,
    /// Partitions that exist.
    pub partitions: Vec<TopicPartition>,
    /// `None` if a partition's leader asks for the client (KIP-890).
    pub connection: Option<ClientConnection>,
}

/// A partition's leader has rejected a transactional batch.
#[derive(Clone, PartialEq, Debug)]
pub struct RejectBatch {
    /// The transactional id.
    pub transactional_id: Str,
    /// The batch's producer.
    pub producer: TxnProducer,
    /// Why.
    pub cause: RejectCause,
    /// Whether a batch begins a transaction: transaction version 2.
    pub may_begin: bool,
}

/// Why a batch was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RejectCause {
    /// INVALID_RECORD.
    Validation,
    /// OUT_OF_ORDER_SEQUENCE_NUMBER.
    Sequence,
}

/// EndTxn.
#[derive(Clone, PartialEq, Debug)]
pub struct EndTxn {
    /// The transactional id.
    pub transactional_id: Str,
    /// Its producer.
    pub producer: TxnProducer,
    /// Commit or abort.
    pub is_commit: bool,
    /// Whether the client takes a new epoch from the response: version 5 and later.
    pub bumps_epoch: bool,
    /// An unused producer id. Needed only for a bump from [`LAST_CLIENT_EPOCH`](super::LAST_CLIENT_EPOCH).
    pub spare_id: Option<ProducerId>,
    /// Where the request came from.
    pub connection: ClientConnection,
    /// Whether the client never repeats an EndTxn, whatever the error.
    pub is_sent_once: bool,
}

/// The filters of ListTransactions. An empty set allows everything.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ListTransactions {
    /// Names of states.
    pub states: BTreeSet<Str>,
    /// Producer ids.
    pub producer_ids: BTreeSet<ProducerId>,
    /// Only ids whose last transaction began more than this long ago.
    pub older_than_ms: Option<i64>,
}
