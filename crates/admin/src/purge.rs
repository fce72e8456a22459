//! Deleting all records of a topic, or those before a time.

use std::collections::BTreeMap;

use stream_client::{Client, ClientError, ConfigChange, ConfigOperation, OffsetSpec, Topic};
use stream_types::ErrorCode;

use crate::error::{AdminError, Tried, short_reason};
use crate::text::list;
use crate::time::{format_moment, parse_moment};

/// Whether brokers keep their state in this topic. Commands and the console neither purge it nor replay records into it.
pub fn holds_cluster_state(topic: &str) -> bool {
    matches!(
        topic,
        "__consumer_offsets" | "__transaction_state" | "__share_group_state" | "__cluster_metadata" | "_schemas"
    )
}

/// For a change that lets retention delete from a compacted topic with the cluster's state.
pub fn state_loss_warning(topic: &str, changes: &[ConfigChange]) -> Option<String> {
    let deletes = |change: &ConfigChange| {
        change.name == "cleanup.policy"
            && change.operation != ConfigOperation::Subtract
            && change.value.as_deref().is_none_or(|policy| policy.contains("delete"))
    };
    let state = match topic {
        "__consumer_offsets" => "the committed offsets of groups",
        "__transaction_state" => "the state of transactions",
        "_schemas" => "registered schemas",
        _ => return None,
    };
    changes
        .iter()
        .any(deletes)
        .then(|| format!("retention will delete {state} that are still in use: {topic} must stay compacted"))
}

/// What a purge by time leaves.
pub const LATE_RECORDS: &str = "each partition keeps everything from its first record at or after that time, so older records that \
                                arrived late may remain";

/// Reads the time before which a purge deletes.
///
/// # Errors
/// When it is no time, or one in the future: a wrong year or zone would delete every record.
pub fn parse_before(text: &str, now: i64) -> Result<i64, String> {
    let before = parse_moment(text, now)?;
    if before > now {
        return Err(format!("{} is in the future; to delete all records, give no time", format_moment(before)));
    }
    Ok(before)
}

/// The offsets below which a purge deletes: each partition's end of now, or its first record at or after `before`. `None` while a
/// partition is offline.
///
/// # Errors
/// What is wrong with the topic as a whole.
pub async fn plan_purge(
    client: &Client,
    topic: &Topic,
    before: Option<i64>,
) -> Result<Option<BTreeMap<i32, i64>>, ClientError> {
    // The ends come first. Otherwise a record that arrives between the two lookups would be deleted, whatever its time.
    let indexes: Vec<i32> = topic.partitions.iter().map(|partition| partition.index).collect();
    let mut ends: BTreeMap<i32, i64> = BTreeMap::new();
    for spec in [OffsetSpec::Latest].into_iter().chain(before.map(OffsetSpec::At)) {
        let offsets = client.list_offsets_online(&topic.name, &indexes, spec).await?;
        if !offsets.offline.is_empty() {
            return Ok(None);
        }
        for (index, found) in offsets.found.iter().filter(|(_, found)| found.offset >= 0) {
            let end = ends.entry(*index).or_insert(found.offset);
            *end = (*end).min(found.offset);
        }
    }
    Ok(Some(ends))
}

/// Checks that a name still belongs to the topic of a preview.
///
/// # Errors
/// When it was created again, or cannot be looked up.
pub async fn check_same_topic(client: &Client, previewed: &Topic) -> Result<(), AdminError> {
    let tried = || format!("changing topic '{}'", previewed.name);
    match client.topic(&previewed.name).await.tried(tried)?.id == previewed.id {
        true => Ok(()),
        false => {
            Err(AdminError::refused(tried(), "it was deleted and created again after the preview; nothing was changed"))
        }
    }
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

/// Deletes the records of the topic's partitions before the `ends` of [`plan_purge`], or all. Returns the new log start offsets.
///
/// # Errors
/// When a partition has no leader; nothing is deleted then. When deleting fails in some partitions, the error names them.
pub async fn purge(
    client: &Client,
    topic: &Topic,
    ends: Option<&BTreeMap<i32, i64>>,
) -> Result<BTreeMap<i32, i64>, AdminError> {
    let tried = || format!("purging topic '{}'", topic.name);
    let offline = topic.partitions.iter().filter(|partition| partition.leader < 0);
    let offline: Vec<i32> = offline.map(|partition| partition.index).collect();
    if !offline.is_empty() {
        let reason = format!("nothing was deleted, because these partitions are offline: {}", list(&offline));
        return Err(AdminError::refused(tried(), reason));
    }
    let (mut starts, mut failed, mut first_error) = (BTreeMap::new(), Vec::new(), None);
    for (partition, result) in client.delete_all_records(topic, ends).await {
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
