//! Open transactions that hold back a group's `read_committed` consumers, or its offsets.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use stream_client::{
    ActiveProducer, Client, ClientError, DescribedGroup, PendingOffsets, TransactionFilter, wall_millis,
};
use stream_types::limits::OPEN_TRANSACTION_REPORT_MILLIS;

use super::progress::PartitionRow;
use crate::cluster::shown_transactional_id;
use crate::open_transactions::{OpenTransaction, describe_all, on_leaders, with_owners};
use crate::time::format_about;

/// For each partition, the transaction up to which the group has read everything, if it has been open for a while.
#[derive(Debug, Default)]
pub(super) struct Blockers {
    transactions: Vec<OpenTransaction>,
    /// Those that hold offsets of the group, each with the partitions of these offsets.
    pending: Vec<(OpenTransaction, Vec<String>)>,
    now: i64,
}

impl Blockers {
    /// None are found where the client lacks a permission, or the cluster an API: the rest of the description is still of use.
    pub(super) async fn find(client: &Client, group: &DescribedGroup, rows: &[PartitionRow]) -> Blockers {
        let now = wall_millis();
        Blockers {
            transactions: find(client, rows, now).await.unwrap_or_default(),
            pending: find_pending(client, group, now).await,
            now,
        }
    }

    pub(super) fn lines(&self) -> String {
        let waiting = self.transactions.iter().map(|transaction| {
            let (ActiveProducer { topic, partition, .. }, offset) = (&transaction.producer, transaction.start_offset);
            format!(
                "{topic}-{partition}: read_committed consumers wait at offset {offset} for {}\n",
                self.text(transaction)
            )
        });
        let pending = self.pending.iter().map(|(transaction, partitions)| {
            format!(
                "{}: new owners wait for the offsets that are pending in {}\n",
                partitions.join(", "),
                self.text(transaction)
            )
        });
        waiting.chain(pending).collect()
    }

    pub(super) fn add_to(&self, group: &mut Value) {
        let pending = |(transaction, partitions): &(OpenTransaction, Vec<String>)| {
            let mut object = self.as_json(transaction);
            object["partitions"] = json!(partitions);
            object
        };
        group["blocked_by"] = self.transactions.iter().map(|transaction| self.as_json(transaction)).collect();
        group["offsets_pending_in"] = self.pending.iter().map(pending).collect();
    }

    fn text(&self, transaction: &OpenTransaction) -> String {
        let whose = match &transaction.owner {
            Some(owner) => format!("'{}'", shown_transactional_id(&owner.transactional_id)),
            None => format!("producer {}", transaction.producer.producer_id),
        };
        let age = format_about(transaction.age_ms(self.now) as f64 / 1e3);
        format!("the transaction of {whose}, open for {age}; to abort it: {}", transaction.abort_command())
    }

    fn as_json(&self, transaction: &OpenTransaction) -> Value {
        json!({
            "topic": transaction.producer.topic,
            "partition": transaction.producer.partition,
            "start_offset": transaction.start_offset,
            "transactional_id": transaction.owner.as_ref().map(|owner| &owner.transactional_id),
            "producer_id": transaction.producer.producer_id,
            "age_ms": transaction.age_ms(self.now),
            "abort_command": transaction.abort_command(),
        })
    }
}

async fn find_pending(client: &Client, group: &DescribedGroup, now: i64) -> Vec<(OpenTransaction, Vec<String>)> {
    let mut pending = client.pending_offsets(&group.group_id, group.coordinator).await.unwrap_or_default();
    pending.retain(|pending| now.saturating_sub(pending.since_ms) >= OPEN_TRANSACTION_REPORT_MILLIS);
    if pending.is_empty() {
        return Vec::new();
    }
    let producer_ids = pending.iter().map(|pending| pending.producer_id).collect();
    let owners = describe_all(client, &TransactionFilter { producer_ids, ..TransactionFilter::default() })
        .await
        .unwrap_or_default();
    let with_owner = |PendingOffsets { producer_id, partitions, offsets_partition, start_offset, since_ms }| {
        let place = ("__consumer_offsets".to_owned(), offsets_partition);
        let owner =
            owners.iter().find(|owner| owner.producer_id == producer_id && owner.partitions.contains(&place)).cloned();
        let (topic, partition) = place;
        let producer =
            ActiveProducer { topic, partition, producer_id, last_timestamp: since_ms, ..ActiveProducer::default() };
        (OpenTransaction { producer, start_offset, owner }, partitions)
    };
    pending.into_iter().map(with_owner).collect()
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
