//! Deleting all records of a topic.

use std::collections::BTreeMap;

use stream_client::{Client, ClientError, Topic};
use stream_types::ErrorCode;

use crate::error::{AdminError, Tried, short_reason};
use crate::text::list;

/// Whether brokers keep their state in this topic. Commands and the console neither purge it nor replay records into it.
pub fn holds_cluster_state(topic: &str) -> bool {
    matches!(
        topic,
        "__consumer_offsets" | "__transaction_state" | "__share_group_state" | "__cluster_metadata" | "_schemas"
    )
}

/// The topic with all of its partitions, or with only one.
///
/// # Errors
/// When the topic or the partition does not exist, or the topic holds the cluster's own state.
pub async fn partitions_to_purge(client: &Client, name: &str, partition: Option<i32>) -> Result<Topic, ClientError> {
    let mut topic = client.topic(name).await?;
    if topic.is_internal || holds_cluster_state(name) {
        let message = "internal topics cannot be purged";
        ClientError::check(format!("topic '{name}'"), ErrorCode::PolicyViolation.code(), Some(message))?;
    }
    if let Some(index) = partition {
        topic.partitions.retain(|partition| partition.index == index);
        if topic.partitions.is_empty() {
            return Err(ClientError::refused(format!("partition {name}-{index}"), ErrorCode::UnknownTopicOrPartition));
        }
    }
    Ok(topic)
}

/// Deletes all records of the topic's partitions, and returns the new log start offset of each.
///
/// # Errors
/// When a partition has no leader; nothing is deleted then. When deleting fails in some partitions, the error names them.
pub async fn purge(client: &Client, topic: &Topic) -> Result<BTreeMap<i32, i64>, AdminError> {
    let tried = || format!("purging topic '{}'", topic.name);
    let offline = topic.partitions.iter().filter(|partition| partition.leader < 0);
    let offline: Vec<i32> = offline.map(|partition| partition.index).collect();
    if !offline.is_empty() {
        let reason = format!("nothing was deleted, because these partitions are offline: {}", list(&offline));
        return Err(AdminError::refused(tried(), reason));
    }
    let (mut starts, mut failed, mut first_error) = (BTreeMap::new(), Vec::new(), None);
    for (partition, result) in client.delete_all_records(topic).await {
        match result {
            Ok(start) => drop(starts.insert(partition, start)),
            Err(error) => {
                failed.push(partition);
                first_error.get_or_insert(error);
            }
        }
    }
    match first_error {
        None => Ok(starts),
        Some(error) if starts.is_empty() => Err(error).tried(tried),
        Some(error) => {
            let (done, all, failed) = (starts.len(), topic.partitions.len(), list(&failed));
            let cause = match &error {
                ClientError::Refused { message: Some(message), .. } => format!("{}: {message}", short_reason(&error)),
                _ => short_reason(&error),
            };
            let reason = format!("only {done} of {all} partitions were purged; not purged: {failed} ({cause})");
            Err(AdminError::refused(tried(), reason))
        }
    }
}
