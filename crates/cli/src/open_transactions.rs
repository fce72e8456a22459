//! Transactions that are open in partitions, matched with what their coordinators say.

use std::collections::{BTreeMap, BTreeSet};

use stream_admin::text::abort_by_offset;
use stream_client::{ActiveProducer, Client, ClientError, DescribedTransaction, Topic, TransactionFilter};
use stream_types::ErrorCode;

const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";

/// A transaction that is open in one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct OpenTransaction {
    pub(crate) producer: ActiveProducer,
    pub(crate) start_offset: i64,
    /// `None` if no coordinator will end it, or if the client may not describe its transactional id.
    pub(crate) owner: Option<DescribedTransaction>,
}

impl OpenTransaction {
    /// Since it began, or without an owner since its latest record (milliseconds).
    pub(crate) fn age_ms(&self, now: i64) -> i64 {
        let start = self.owner.as_ref().and_then(|owner| owner.start_time_ms);
        now.saturating_sub(start.unwrap_or(self.producer.last_timestamp)).max(0)
    }

    pub(crate) fn abort_command(&self) -> String {
        let ActiveProducer { topic, partition, .. } = &self.producer;
        format!("hanzo-stream {}", abort_by_offset(topic, *partition, self.start_offset, self.owner.is_none()))
    }
}

/// Every partition of these topics with its leader, for [`Client::open_transactions`].
pub(crate) fn on_leaders(topics: &[Topic]) -> impl Iterator<Item = (i32, &str, i32)> {
    topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (partition.leader, topic.name.as_str(), partition.index))
    })
}

/// Looks up the owner of each open transaction. Those that have ended meanwhile are left out.
pub(crate) async fn with_owners(
    client: &Client,
    producers: Vec<ActiveProducer>,
) -> Result<Vec<OpenTransaction>, ClientError> {
    if producers.is_empty() {
        return Ok(Vec::new());
    }
    let producer_ids: BTreeSet<i64> = producers.iter().map(|producer| producer.producer_id).collect();
    let filter = TransactionFilter { producer_ids: producer_ids.into_iter().collect(), ..TransactionFilter::default() };
    let owners = describe_all(client, &filter).await?;
    let owners: BTreeMap<i64, &DescribedTransaction> = owners.iter().map(|owner| (owner.producer_id, owner)).collect();
    let mut open = Vec::new();
    for producer in producers {
        let Some(start_offset) = producer.transaction_start_offset else { continue };
        let partition = (producer.topic.clone(), producer.partition);
        let owner = owners.get(&producer.producer_id).filter(|owner| owner.partitions.contains(&partition));
        if owner.is_some() || is_still_open(client, &producer).await? {
            open.push(OpenTransaction { producer, start_offset, owner: owner.map(|owner| (*owner).clone()) });
        }
    }
    if open.iter().any(|transaction| transaction.owner.is_none()) {
        check_coordinators(client).await?;
    }
    Ok(open)
}

/// Describes the transactional ids that pass the filter.
pub(crate) async fn describe_all(
    client: &Client,
    filter: &TransactionFilter,
) -> Result<Vec<DescribedTransaction>, ClientError> {
    let mut described = Vec::new();
    for listed in client.list_transactions(filter).await? {
        match client.describe_transaction(&listed.transactional_id).await {
            // It has expired since it was listed.
            Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => {}
            found => described.push(found?),
        }
    }
    Ok(described)
}

/// A coordinator drops a partition from a transaction only after the marker is written. So a transaction that is open both before and
/// after its coordinator has denied it is hanging.
async fn is_still_open(client: &Client, producer: &ActiveProducer) -> Result<bool, ClientError> {
    let current = client.describe_producers(&producer.topic, producer.partition, None).await?;
    Ok(current.iter().any(|current| {
        current.producer_id == producer.producer_id
            && current.transaction_start_offset == producer.transaction_start_offset
    }))
}

/// No broker lists the transactions of an offline coordinator, so they would look as if they were hanging.
async fn check_coordinators(client: &Client) -> Result<(), ClientError> {
    let topics = client.topics(&[TRANSACTION_STATE_TOPIC]).await?;
    match on_leaders(&topics).find(|(leader, ..)| *leader < 0) {
        Some((_, topic, partition)) => {
            Err(ClientError::refused(format!("partition {topic}-{partition}"), ErrorCode::CoordinatorNotAvailable))
        }
        None => Ok(()),
    }
}
