//! Asks the coordinators about the producers whose transactions are open in a restored log. A log has no transactional ids, so any
//! coordinator may be the one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_coordinator::transaction::{DescribedTransaction, ListTransactions, TxnCommand, TxnReply, TxnState};
use stream_rpc::{CallError, Lane, NodeRequest, Route, json_content};
use stream_store_logic::backup::{LastTransaction, Outcome};
use stream_types::{ErrorCode, NodeId, ProducerId};
use stream_wire::node_message::MessageKind;

use super::Transactions;
use crate::coordinators::shards::TRANSACTIONS_TOPIC;

const ROUTE: Route = Route { lane: Lane::Repair, timeout: Duration::from_secs(10) };

/// Sent between nodes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LastTransactionsRequest {
    producer_ids: BTreeSet<ProducerId>,
}

/// What the coordinators on one broker know.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct LastTransactions {
    /// The partitions of `__transaction_state` that have answered.
    shards: Vec<i32>,
    /// `None` for a producer without a transaction in its epoch.
    found: Vec<(ProducerId, Option<LastTransaction>)>,
}

json_content!(LastTransactionsRequest);
json_content!(LastTransactions);

impl NodeRequest for LastTransactionsRequest {
    const KIND: MessageKind = MessageKind::LastTransactions;
    type Response = LastTransactions;
}

impl Transactions {
    /// The last transaction of each of these producers that a coordinator knows.
    ///
    /// # Errors
    /// For the operator, if a coordinator that may know one has not answered.
    pub(crate) async fn last_transactions(
        &self,
        producer_ids: BTreeSet<ProducerId>,
    ) -> Result<BTreeMap<ProducerId, LastTransaction>, String> {
        let (image, request) = (self.context.image(), LastTransactionsRequest { producer_ids });
        let partitions = image.topic(TRANSACTIONS_TOPIC).into_iter().flat_map(|topic| &topic.partitions);
        let mut unanswered: BTreeMap<i32, Option<NodeId>> = partitions.map(|(at, it)| (at.get(), it.leader)).collect();
        let mut found = BTreeMap::new();
        for node in unanswered.values().flatten().copied().collect::<BTreeSet<NodeId>>() {
            let response = match node == self.context.node_id() {
                true => self.serve_last_transactions(&request).await.map_err(CallError::rejected),
                false => self.context.router.call(node, ROUTE, &request).await,
            };
            if let Ok(response) = response {
                unanswered.retain(|shard, _| !response.shards.contains(shard));
                found.extend(response.found);
            }
        }
        match unanswered.keys().next().filter(|_| found.len() < request.producer_ids.len()) {
            Some(shard) => Err(format!("the transaction coordinator of {TRANSACTIONS_TOPIC}-{shard} has not answered")),
            None => Ok(found.into_iter().filter_map(|(id, last)| Some((id, last?))).collect()),
        }
    }

    /// Asks this broker's coordinators. One that is loading does not answer.
    pub(crate) async fn serve_last_transactions(
        &self,
        request: &LastTransactionsRequest,
    ) -> Result<LastTransactions, ErrorCode> {
        let filters = ListTransactions { producer_ids: request.producer_ids.clone(), ..ListTransactions::default() };
        let mut response = LastTransactions::default();
        // An empty filter would list every id.
        if filters.producer_ids.is_empty() {
            return Ok(response);
        }
        let ask = async {
            for (shard, reply) in self.coordinator.submit_to_each(&TxnCommand::List(Arc::new(filters))) {
                let Ok(TxnReply::Listed(listed)) = reply.wait().await else { continue };
                for id in listed.iter().map(|listed| &listed.transactional_id) {
                    if let TxnReply::Described(it) =
                        self.coordinator.request(id, TxnCommand::Describe(id.clone())).await?
                    {
                        response.found.push((it.producer.id, last_transaction(it)));
                    }
                }
                response.shards.push(shard);
            }
            Ok::<(), ErrorCode>(())
        };
        tokio::time::timeout(ROUTE.timeout, ask).await.map_err(|_| ErrorCode::RequestTimedOut)??;
        Ok(response)
    }
}

fn last_transaction(described: DescribedTransaction) -> Option<LastTransaction> {
    let DescribedTransaction { state, producer, bumps_epoch, started, partitions, .. } = described;
    let (outcome, partitions) = match state {
        TxnState::Empty => return None,
        TxnState::Ongoing => (Outcome::Open, Some(partitions)),
        TxnState::PrepareCommit | TxnState::CompleteCommit => (Outcome::Commit, None),
        TxnState::PrepareAbort | TxnState::CompleteAbort => (Outcome::Abort, None),
    };
    let (producer_id, producer_epoch) = (producer.id, producer.epoch);
    Some(LastTransaction { producer_id, producer_epoch, bumps_epoch, outcome, started, partitions })
}
