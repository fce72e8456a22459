//! Acknowledgements by receipt. Each succeeds or fails alone, and those for one leader share a write.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_capture::ReceiptOutcome;
use stream_partition::share::{AcknowledgeError, AcknowledgeType, Acknowledgement};
use stream_rpc::{Lane, NodeRequest, Route, json_content};
use stream_types::{ErrorCode, NodeId, Uuid};
use stream_wire::node_message::MessageKind;

use super::Receipt;
use crate::features::share::{AcknowledgeFailure, Queues};

const ROUTE: Route = Route { lane: Lane::QueueAcknowledge, timeout: Duration::from_secs(8) };

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AcknowledgeRequest {
    pub(crate) group_id: String,
    pub(crate) topic_id: Uuid,
    /// Kafka's code of the acknowledgement type.
    pub(crate) kind: i8,
    pub(crate) receipts: Vec<Receipt>,
}

json_content!(AcknowledgeRequest);

impl NodeRequest for AcknowledgeRequest {
    const KIND: MessageKind = MessageKind::QueueAcknowledge;
    type Response = Vec<ReceiptOutcome>;
}

impl Queues {
    /// Sends each receipt to its partition's leader. Returns the outcomes in their order.
    pub(crate) async fn acknowledge_anywhere(self: &Arc<Self>, mut request: AcknowledgeRequest) -> Vec<ReceiptOutcome> {
        let (image, receipts) = (self.context.image(), std::mem::take(&mut request.receipts));
        let mut outcomes = vec![ReceiptOutcome::Unconfirmed; receipts.len()];
        let mut by_leader = BTreeMap::<NodeId, Vec<usize>>::new();
        for (index, receipt) in receipts.iter().enumerate() {
            let partition = image.topics().by_id(request.topic_id).and_then(|topic| topic.partition(receipt.partition));
            // Locks end with their leader.
            match partition.and_then(|partition| partition.leader) {
                Some(leader) => by_leader.entry(leader).or_default().push(index),
                None => outcomes[index] = ReceiptOutcome::Stale,
            }
        }
        let part = |indexes: &[usize]| AcknowledgeRequest {
            receipts: indexes.iter().map(|index| receipts[*index].clone()).collect(),
            ..request.clone()
        };
        let own = by_leader.remove(&self.context.node_id()).unwrap_or_default();
        let remote = self
            .context
            .router
            .call_all(ROUTE, by_leader.iter().map(|(node, indexes)| (*node, part(indexes))).collect());
        let local = self.serve_acknowledge(&part(&own)).await.ok();
        let results = remote.await.into_iter().map(|(_, result)| result.ok());
        for (indexes, result) in by_leader.into_values().zip(results).chain([(own, local)]) {
            for (index, outcome) in indexes.into_iter().zip(result.unwrap_or_default()) {
                outcomes[index] = outcome;
            }
        }
        outcomes
    }

    /// Applies the acknowledgements at once. The future waits for their commit.
    pub(crate) fn serve_acknowledge(
        self: &Arc<Self>,
        request: &AcknowledgeRequest,
    ) -> impl Future<Output = Result<Vec<ReceiptOutcome>, ErrorCode>> + Send + use<> {
        let apply = |Receipt { partition, offset, owner }: &Receipt| {
            let kind = AcknowledgeType::from_code(request.kind).ok_or(AcknowledgeFailure::Malformed("unknown type"))?;
            let offsets = *offset..offset.get().saturating_add(1).into();
            self.apply(&request.group_id, (request.topic_id, *partition), |machine, now| {
                match machine.is_held(owner, &offsets) {
                    true => machine.acknowledge(now, owner, &[Acknowledgement { offsets, kind }]),
                    false => Err(AcknowledgeError::NotHeld),
                }
            })
        };
        let results = self.commit(request.receipts.iter().map(apply).collect());
        let outcome = |result| match result {
            Ok(()) => ReceiptOutcome::Ok,
            Err(AcknowledgeFailure::Illegal(_) | AcknowledgeFailure::Refused(ErrorCode::UnknownTopicOrPartition)) => {
                ReceiptOutcome::Stale
            }
            Err(_) => ReceiptOutcome::Unconfirmed,
        };
        async move { Ok(results.await.into_iter().map(outcome).collect()) }
    }
}
