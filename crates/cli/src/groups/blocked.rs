//! Open transactions that hold back a group's `read_committed` consumers.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use stream_client::{ActiveProducer, Client, ClientError, wall_millis};
use stream_types::limits::OPEN_TRANSACTION_REPORT_MILLIS;

use super::progress::PartitionRow;
use crate::cluster::shown_transactional_id;
use crate::open_transactions::{OpenTransaction, on_leaders, with_owners};
use crate::time::format_about;

/// For each partition, the transaction up to which the group has read everything, if it has been open for a while.
#[derive(Debug, Default)]
pub(super) struct Blockers {
    transactions: Vec<OpenTransaction>,
    now: i64,
}

impl Blockers {
    /// None are found where the client lacks a permission, or the cluster an API: the rest of the description is still of use.
    pub(super) async fn find(client: &Client, rows: &[PartitionRow]) -> Blockers {
        let now = wall_millis();
        Blockers { transactions: find(client, rows, now).await.unwrap_or_default(), now }
    }

    pub(super) fn lines(&self) -> String {
        let line = |transaction: &OpenTransaction| {
            let ActiveProducer { topic, partition, producer_id, .. } = &transaction.producer;
            let whose = match &transaction.owner {
                Some(owner) => format!("'{}'", shown_transactional_id(&owner.transactional_id)),
                None => format!("producer {producer_id}"),
            };
            format!(
                "{topic}-{partition}: read_committed consumers wait at offset {} for the transaction of {whose}, open for {}; \
                 to abort it: {}\n",
                transaction.start_offset,
                format_about(transaction.age_ms(self.now) as f64 / 1e3),
                transaction.abort_command(),
            )
        };
        self.transactions.iter().map(line).collect()
    }

    pub(super) fn as_json(&self) -> Value {
        let object = |transaction: &OpenTransaction| {
            json!({
                "topic": transaction.producer.topic,
                "partition": transaction.producer.partition,
                "start_offset": transaction.start_offset,
                "transactional_id": transaction.owner.as_ref().map(|owner| &owner.transactional_id),
                "producer_id": transaction.producer.producer_id,
                "age_ms": transaction.age_ms(self.now),
                "abort_command": transaction.abort_command(),
            })
        };
        self.transactions.iter().map(object).collect()
    }
}

async fn find(client: &Client, rows: &[PartitionRow], now: i64) -> Result<Vec<OpenTransaction>, ClientError> {
    let position = |row: &PartitionRow| row.position().or(row.start);
    let behind = rows.iter().filter(|row| position(row).zip(row.end).is_some_and(|(position, end)| position < end));
    let behind: BTreeMap<(&str, i32), &PartitionRow> = behind.map(|row| ((&*row.topic, row.partition), row)).collect();
    let mut names: Vec<&str> = behind.keys().map(|(topic, _)| *topic).collect();
    names.dedup();
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let topics = client.topics(&names).await?;
    let wanted = on_leaders(&topics).filter(|(_, topic, partition)| behind.contains_key(&(*topic, *partition)));
    let mut oldest = client.open_transactions(wanted).await?;
    oldest.sort_by_key(|producer| (producer.topic.clone(), producer.partition, producer.transaction_start_offset));
    oldest.dedup_by(|later, first| (&later.topic, later.partition) == (&first.topic, first.partition));
    let mut blockers = Vec::new();
    for transaction in with_owners(client, oldest).await? {
        let ActiveProducer { topic, partition, .. } = &transaction.producer;
        let Some(row) = behind.get(&(topic.as_str(), *partition)) else { continue };
        let (Some(position), Some(log_start)) = (position(row), row.start) else { continue };
        // A group beyond the transaction's start does not use `read_committed`.
        if transaction.age_ms(now) >= OPEN_TRANSACTION_REPORT_MILLIS
            && position <= transaction.start_offset.max(log_start)
            && client.next_record(topic, *partition, position).await?.is_none()
        {
            blockers.push(transaction);
        }
    }
    Ok(blockers)
}
