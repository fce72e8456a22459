//! Acknowledgements by receipt. Each succeeds or fails alone, and those for one leader share a write.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_capture::ReceiptOutcome;
use stream_metadata::MetadataImage;
use stream_partition::share::{AcknowledgeError, AcknowledgeType, Acknowledgement, Version};
use stream_rpc::{Lane, NodeRequest, Route, json_content};
use stream_types::{ErrorCode, NodeId, Uuid};
use stream_wire::node_message::MessageKind;
use tokio::time::{sleep, timeout, timeout_at};

use super::Receipt;
use crate::features::share::fetch::LOAD_WAIT_MAX;
use crate::features::share::{AcknowledgeFailure, Closed, PartitionId, Queues};

const ROUTE: Route = Route { lane: Lane::QueueAcknowledge, timeout: Duration::from_secs(8) };
/// The records did not reach their worker.
const CANCEL: i8 = -1;
/// How long this broker's metadata may lag behind a leader that has resigned.
const ELECTION_WAIT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AcknowledgeRequest {
    pub(crate) group_id: String,
    pub(crate) topic_id: Uuid,
    /// Kafka's code of the acknowledgement type, or [`CANCEL`].
    pub(crate) kind: i8,
    pub(crate) receipts: Vec<Receipt>,
    /// Of a release, in place of the group's backoff.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) delay_ms: Option<u32>,
    /// Of a rejection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
}

impl AcknowledgeRequest {
    pub(super) fn cancel(group_id: &str, topic_id: Uuid, receipts: Vec<Receipt>) -> AcknowledgeRequest {
        AcknowledgeRequest {
            group_id: group_id.to_owned(),
            topic_id,
            kind: CANCEL,
            receipts,
            delay_ms: None,
            reason: None,
        }
    }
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
        let mut outcomes = self.acknowledge_at_leaders(&image, &request, &receipts).await;
        let open: Vec<usize> =
            (0..receipts.len()).filter(|index| outcomes[*index] == ReceiptOutcome::Unconfirmed).collect();
        let leader = |image: &MetadataImage, index: usize| leader_of(image, request.topic_id, &receipts[index]);
        let has_moved =
            |newer: &MetadataImage| open.iter().any(|index| leader(newer, *index) != leader(&image, *index));
        if open.is_empty()
            || timeout(ELECTION_WAIT, self.context.metadata.changes().wait_for(|it| has_moved(it))).await.is_err()
        {
            return outcomes;
        }
        let again: Vec<Receipt> = open.iter().map(|index| receipts[*index].clone()).collect();
        let retried = self.acknowledge_at_leaders(&self.context.image(), &request, &again).await;
        // A receipt may be stale now because the first attempt has counted.
        for (index, outcome) in open.into_iter().zip(retried).filter(|(_, outcome)| *outcome == ReceiptOutcome::Ok) {
            outcomes[index] = outcome;
        }
        outcomes
    }

    async fn acknowledge_at_leaders(
        self: &Arc<Self>,
        image: &MetadataImage,
        request: &AcknowledgeRequest,
        receipts: &[Receipt],
    ) -> Vec<ReceiptOutcome> {
        let mut outcomes = vec![ReceiptOutcome::Unconfirmed; receipts.len()];
        let mut by_leader = BTreeMap::<NodeId, Vec<usize>>::new();
        for (index, receipt) in receipts.iter().enumerate() {
            let topic = image.topics().by_id(request.topic_id);
            match leader_of(image, request.topic_id, receipt) {
                Some(leader) => by_leader.entry(leader).or_default().push(index),
                // The lock may come back with a leader that has stopped cleanly.
                None if topic.is_some_and(|topic| topic.partition(receipt.partition).is_some()) => {}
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
        let local = Arc::clone(self).serve_acknowledge(part(&own)).await.ok();
        let results = remote.await.into_iter().map(|(_, result)| result.ok());
        for (indexes, result) in by_leader.into_values().zip(results).chain([(own, local)]) {
            for (index, outcome) in indexes.into_iter().zip(result.unwrap_or_default()) {
                outcomes[index] = outcome;
            }
        }
        outcomes
    }

    /// Applies the acknowledgements, and waits for their commit.
    pub(crate) async fn serve_acknowledge(
        self: Arc<Self>,
        request: AcknowledgeRequest,
    ) -> Result<Vec<ReceiptOutcome>, ErrorCode> {
        let AcknowledgeRequest { group_id, topic_id, kind, receipts, delay_ms, reason } = request;
        let deadline = self.context.clock.deadline(LOAD_WAIT_MAX);
        let mut loading = BTreeSet::new();
        for partition in receipts.iter().map(|receipt| receipt.partition).collect::<BTreeSet<_>>() {
            if timeout_at(deadline, self.loaded(&group_id, (topic_id, partition))).await.is_err() {
                loading.insert(partition);
            }
        }
        let reason = reason.map(Arc::<str>::from);
        let apply = |Receipt { partition, offset, owner }: &Receipt| {
            // Not stale: the lock may be in a handover that is still unclaimed.
            if loading.contains(partition) {
                return Err(AcknowledgeFailure::Refused(ErrorCode::CoordinatorLoadInProgress));
            }
            let offsets = *offset..offset.get().saturating_add(1).into();
            self.apply(&group_id, (topic_id, *partition), |machine, now| {
                if !machine.is_held(owner, &offsets) {
                    return Err(AcknowledgeError::NotHeld);
                }
                let Some(kind) = AcknowledgeType::from_code(kind) else {
                    machine.cancel(owner, offsets);
                    return Ok(Version::default());
                };
                let version = machine.acknowledge(now, owner, &[Acknowledgement { offsets: offsets.clone(), kind }])?;
                reason.iter().for_each(|reason| machine.set_reason(*offset, reason));
                if let Some(delay_ms) = delay_ms {
                    machine.delay(offsets, now.plus(Duration::from_millis(delay_ms.into())));
                }
                Ok(version)
            })
        };
        let outcome = |result| match result {
            Ok(()) => ReceiptOutcome::Ok,
            Err(AcknowledgeFailure::Illegal(_) | AcknowledgeFailure::Refused(ErrorCode::UnknownTopicOrPartition)) => {
                ReceiptOutcome::Stale
            }
            Err(_) => ReceiptOutcome::Unconfirmed,
        };
        let results = self.commit(receipts.iter().map(apply).collect());
        Ok(results.await.into_iter().map(outcome).collect())
    }

    /// A new leader knows the receipts of the previous one once it has loaded the queue.
    async fn loaded(self: &Arc<Self>, group_id: &str, id: PartitionId) {
        while let Ok(queue) = self.open(group_id, id, false) {
            queue.check_leadership();
            match queue
                .wait_for(|state| (state.machine.is_some() || state.closed.is_some()).then_some(state.closed))
                .await
            {
                Some(Closed::Outdated) => sleep(Duration::from_millis(10)).await,
                _ => return,
            }
        }
    }
}

fn leader_of(image: &MetadataImage, topic_id: Uuid, receipt: &Receipt) -> Option<NodeId> {
    image.topics().by_id(topic_id)?.partition(receipt.partition)?.leader
}
