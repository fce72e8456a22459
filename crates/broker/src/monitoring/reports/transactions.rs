//! Open transactions: those that this broker coordinates, and those that have held back a partition that it leads for a while.

use std::sync::Arc;

use stream_codec::Str;
use stream_console::Transaction;
use stream_coordinator::transaction::{ListTransactions, TxnCommand, TxnReply};
use stream_security::acl::ResourceType;
use stream_types::limits::OPEN_TRANSACTION_REPORT_MILLIS;

use super::{Report, Reporter};
use crate::monitoring::health::open_transactions::blockers;

/// Transactions that one coordinator describes.
const TRANSACTIONS_MAX: usize = 1_000;

impl Reporter<'_> {
    pub(super) fn add_transactions(self, report: &mut Report) {
        let coordinator = &self.broker.transactions.coordinator;
        let states = stream_client::DescribedTransaction::OPEN_STATES.into_iter().map(Str::from_static).collect();
        let filter = ListTransactions { states, producer_ids: [].into(), older_than_ms: None };
        for (shard, reply) in coordinator.submit_to_each(&TxnCommand::List(Arc::new(filter))) {
            let Some(TxnReply::Listed(listed)) = self.wait(reply) else { continue };
            let ids = listed.into_iter().map(|listed| listed.transactional_id);
            let mut is_complete = true;
            for id in ids.filter(|id| self.sees(ResourceType::TransactionalId, id)) {
                if report.transactions.len() >= TRANSACTIONS_MAX {
                    report.transactions_omitted += 1;
                } else if let Some(reply) = self.wait(coordinator.submit(&id, TxnCommand::Describe(id.clone()))) {
                    report.transactions.extend(self.if_open(&id, reply));
                } else {
                    is_complete = false;
                }
            }
            report.transaction_shards.extend(is_complete.then_some(shard));
        }
        let blockers = blockers(self.broker, &self.broker.image()).into_iter().filter(|blocker| {
            blocker.age_ms >= OPEN_TRANSACTION_REPORT_MILLIS && self.sees(ResourceType::Topic, &blocker.partition.topic)
        });
        report.blocking_transactions.extend(blockers.map(|blocker| Transaction {
            producer_id: blocker.producer_id.get(),
            age_seconds: blocker.age_ms as f64 / 1e3,
            partitions: vec![(blocker.partition.topic.to_string(), blocker.partition.partition.get())],
            start_offset: Some(blocker.start_offset.get()),
            ..Transaction::default()
        }));
    }

    /// The transaction may have ended since it was listed.
    fn if_open(self, id: &str, reply: TxnReply) -> Option<Transaction> {
        let TxnReply::Described(described) = reply else { return None };
        let state = described.state.name();
        let partitions = described.partitions.iter().filter(|one| self.sees(ResourceType::Topic, &one.topic));
        stream_client::DescribedTransaction::OPEN_STATES.contains(&state).then(|| Transaction {
            transactional_id: Some(id.to_owned()),
            state: Some(state.to_owned()),
            coordinator: Some(self.broker.node_id().get()),
            producer_id: described.producer.id.get(),
            age_seconds: self.broker.clock.wall().0.saturating_sub(described.started.0).max(0) as f64 / 1e3,
            timeout_ms: Some(described.timeout_ms),
            partitions: partitions.map(|one| (one.topic.to_string(), one.partition.get())).collect(),
            start_offset: None,
            may_be_hanging: false,
        })
    }
}
