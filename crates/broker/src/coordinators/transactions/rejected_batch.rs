//! Tells a transaction's coordinator that this broker has rejected one of its batches.

use serde::{Deserialize, Serialize};
use stream_coordinator::TxnProducer;
use stream_coordinator::transaction::{RejectBatch, RejectCause, TxnCommand};
use stream_rpc::{NodeRequest, json_content};
use stream_types::{ErrorCode, ProducerEpoch, ProducerId};
use stream_wire::node_message::MessageKind;

use super::Transactions;

/// Sent between nodes.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RejectedBatch {
    pub(crate) transactional_id: String,
    pub(crate) producer_id: ProducerId,
    pub(crate) producer_epoch: ProducerEpoch,
    /// INVALID_RECORD, or an error of the batch's sequence.
    pub(crate) error: ErrorCode,
    pub(crate) is_version_2: bool,
}

json_content!(RejectedBatch);

impl NodeRequest for RejectedBatch {
    const KIND: MessageKind = MessageKind::RejectedBatch;
    type Response = ();
}

impl Transactions {
    /// Returns false if the coordinator may not know yet.
    pub(crate) async fn report_rejected(&self, batch: &RejectedBatch) -> bool {
        self.call_coordinator(&batch.transactional_id, batch, || self.serve_rejected(batch)).await.is_ok()
    }

    /// Tells this broker's coordinator, at the call.
    pub(crate) fn serve_rejected(&self, batch: &RejectedBatch) -> impl Future<Output = Result<(), ErrorCode>> + use<> {
        let command = TxnCommand::RejectBatch(RejectBatch {
            transactional_id: batch.transactional_id.as_str().into(),
            producer: TxnProducer { id: batch.producer_id, epoch: batch.producer_epoch },
            cause: if batch.error == ErrorCode::InvalidRecord {
                RejectCause::Validation
            } else {
                RejectCause::Sequence
            },
            may_begin: batch.is_version_2,
        });
        let reply = self.coordinator.request(&batch.transactional_id, command);
        async move {
            match reply.await {
                // With these errors the producer cannot commit anything.
                Ok(_)
                | Err(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerIdMapping | ErrorCode::InvalidRequest) => {
                    Ok(())
                }
                Err(error) => Err(error),
            }
        }
    }
}
