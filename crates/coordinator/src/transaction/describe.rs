//! DescribeTransactions and ListTransactions (KIP-664).

use stream_types::{ErrorCode, Now};

use super::{DescribedTransaction, ListTransactions, ListedTransaction, Transaction, Transactions};

impl<Token> Transactions<Token> {
    pub(super) fn describe(&self, id: &str) -> Result<DescribedTransaction, ErrorCode> {
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let transaction = &self.ids.get(id).ok_or(ErrorCode::TransactionalIdNotFound)?.transaction;
        let partitions = self.completions.get(id).map_or(&transaction.partitions, |completion| &completion.unmarked);
        Ok(DescribedTransaction {
            state: transaction.state,
            producer: transaction.producer,
            bumps_epoch: transaction.bumps_epoch,
            timeout_ms: transaction.timeout_ms,
            started: transaction.started,
            partitions: partitions.iter().cloned().collect(),
        })
    }

    pub(super) fn list(&self, now: Now, filters: &ListTransactions) -> Vec<ListedTransaction> {
        let matches = |transaction: &Transaction| {
            (filters.states.is_empty() || filters.states.contains(transaction.state.name()))
                && (filters.producer_ids.is_empty() || filters.producer_ids.contains(&transaction.producer.id))
                && filters.older_than_ms.is_none_or(|age| now.wall.0.saturating_sub(transaction.started.0) > age)
        };
        let found = self.ids.iter().filter(|(_, entry)| matches(&entry.transaction));
        found
            .map(|(id, entry)| ListedTransaction {
                transactional_id: id.clone(),
                producer_id: entry.transaction.producer.id,
                state: entry.transaction.state,
            })
            .collect()
    }
}
