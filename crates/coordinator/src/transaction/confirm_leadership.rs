//! A coordinator that has been replaced, and does not know it yet, must not end a producer with a fatal error.
//!
//! Its successor may have begun the transaction, or given out the epoch, that it knows nothing of. So it writes the id's state again
//! before such a response. Only the leader can commit that record, and any other broker then responds with an error that clients retry.

use stream_codec::Str;
use stream_types::{ErrorCode, limits};

use super::{Transactions, TxnCommand, TxnReply, record};
use crate::{CoordinatorRecord, TxnProducer};

impl<Token> Transactions<Token> {
    /// The record that has to commit before `reply` is sent. It changes nothing.
    pub(super) fn leadership_proof(
        &self,
        command: &TxnCommand,
        reply: &Result<TxnReply, ErrorCode>,
    ) -> Option<CoordinatorRecord> {
        if !is_fatal(reply) {
            return None;
        }
        let (id, sender) = sender(command)?;
        let Some(entry) = self.ids.get(id) else {
            return (id.len() <= limits::TRANSACTIONAL_ID_BYTES_MAX).then(|| record::tombstone(id));
        };
        // No successor accepts an earlier epoch either, so a fenced producer causes no writes.
        let stored = entry.transaction.producer;
        let is_outdated = sender.id == stored.id && sender.epoch < stored.epoch;
        (!is_outdated).then(|| entry.transaction.to_record(id))
    }
}

fn is_fatal(reply: &Result<TxnReply, ErrorCode>) -> bool {
    match reply {
        Ok(TxnReply::Verified(are_added)) => are_added.contains(&false),
        Err(ErrorCode::InvalidTxnState | ErrorCode::ProducerFenced | ErrorCode::InvalidProducerIdMapping) => true,
        _ => false,
    }
}

fn sender(command: &TxnCommand) -> Option<(&Str, TxnProducer)> {
    match command {
        TxnCommand::InitProducer(init) => Some((&init.transactional_id, init.producer?)),
        TxnCommand::AddPartitions(add) | TxnCommand::Verify(add) => Some((&add.transactional_id, add.producer)),
        TxnCommand::RejectBatch(reject) => Some((&reject.transactional_id, reject.producer)),
        TxnCommand::End(end) => Some((&end.transactional_id, end.producer)),
        TxnCommand::MarkersWritten(_) | TxnCommand::Describe(_) | TxnCommand::List(_) | TxnCommand::FenceWriters(_) => {
            None
        }
    }
}
