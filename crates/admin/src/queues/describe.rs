//! The settings, backlog and workers of a queue, and why it is stalled.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stream_catalog::retention_groups::{GROUPS_KEY, group_names};
use stream_client::{Client, ClientError, ConfigResource, DescribedGroup, OffsetSpec};
use tokio::time::timeout;

use super::Retries;
use crate::share_config::{DEAD_LETTER_TOPIC_KEY, own_config};

const BROKER_WAIT_MAX: Duration = Duration::from_secs(5);

/// What became of a share group's records in one topic, since the brokers started.
#[derive(Clone, PartialEq, Eq, Debug, Default, JsonSchema, Serialize, Deserialize)]
#[serde(default)]
pub struct QueueActivity {
    /// The topic.
    pub topic: String,
    /// Records that workers have accepted.
    pub accepted: u64,
    /// Deliveries that a worker has released, or whose session has closed.
    pub released: u64,
    /// Deliveries whose lock has expired.
    pub expired: u64,
    /// Records that were written to the dead-letter topic.
    pub dead_lettered: u64,
    /// Records that were given up without a dead letter.
    pub dropped: u64,
    /// Records that were deleted before they were finished.
    pub deleted: u64,
    /// The addresses from which HTTP workers have polled in the last minute.
    pub http_workers: BTreeSet<String>,
    /// Why records are not delivered, a sentence each.
    pub stalls: Vec<String>,
}

/// A topic as one share group consumes it.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct QueueDescription {
    /// The share group.
    pub group: String,
    /// The topic, and the sums over the brokers.
    #[serde(flatten)]
    pub activity: QueueActivity,
    /// The keys that are set on the group.
    pub settings: BTreeMap<String, String>,
    /// Whether retention waits for the group, if the user may know.
    pub is_held: Option<bool>,
    /// Unfinished records; `None` unless that is known for every partition.
    pub backlog: Option<u64>,
    /// The age of the oldest.
    pub oldest_seconds: Option<f64>,
    /// Of those, the ones that workers hold.
    pub locked: u64,
    /// And the ones in their backoff.
    pub waiting: u64,
    /// The members that are assigned to the topic, as `client@host`.
    pub members: Vec<String>,
    /// Records in the group's dead-letter topic, which others may share.
    pub dead_letters: Option<u64>,
    /// `None` if the user may not read the group's configuration.
    pub retries: Option<Retries>,
}

impl QueueActivity {
    /// One for each topic, from the reports of several brokers.
    pub fn merge(reports: impl IntoIterator<Item = QueueActivity>) -> BTreeMap<String, QueueActivity> {
        let mut by_topic = BTreeMap::<String, QueueActivity>::new();
        for report in reports {
            let sum = by_topic.entry(report.topic.clone()).or_default();
            sum.topic = report.topic;
            sum.accepted += report.accepted;
            sum.released += report.released;
            sum.expired += report.expired;
            sum.dead_lettered += report.dead_lettered;
            sum.dropped += report.dropped;
            sum.deleted += report.deleted;
            sum.http_workers.extend(report.http_workers);
            sum.stalls.extend(report.stalls);
        }
        by_topic
    }
}

/// The queues of a share group, or only that of `topic`.
///
/// # Errors
/// If the group's coordinator fails. A leader that does not respond is named as a stall.
pub async fn describe_queues(
    client: &Client,
    group: &DescribedGroup,
    topic: Option<&str>,
) -> Result<Vec<QueueDescription>, ClientError> {
    let id = &group.group_id;
    let offsets = client.share_offsets(id).await?;
    let topics: BTreeSet<&String> =
        offsets.keys().map(|(name, _)| name).filter(|name| topic.is_none_or(|it| it == *name)).collect();
    if topics.is_empty() {
        return Ok(Vec::new());
    }
    let (mut reports, mut in_flight, mut silent) = (Vec::new(), Vec::new(), Vec::new());
    for broker in client.brokers() {
        let calls = async { tokio::join!(client.queue_activity(id, broker.id), client.in_flight(id, broker.id)) };
        let Ok((activity, rows)) = timeout(BROKER_WAIT_MAX, calls).await else {
            silent.push(format!("broker {} does not respond", broker.id));
            continue;
        };
        // Apache Kafka has no such reports.
        reports.extend(serde_json::from_slice::<Vec<QueueActivity>>(&activity.unwrap_or_default()).unwrap_or_default());
        in_flight.extend(rows.unwrap_or_default());
    }
    let (mut activities, settings) = (QueueActivity::merge(reports), own_config(client, id).await);
    let backlogs = client.group_backlogs(id, group.coordinator).await.unwrap_or_default();
    let dead_letters = match settings.get(DEAD_LETTER_TOPIC_KEY) {
        Some(letters) => record_count(client, letters).await.ok(),
        None => None,
    };
    let retries = Retries::of_group(client, id, &BTreeMap::new()).await;
    let mut queues = Vec::new();
    for topic in topics {
        let members = group.members.iter().filter(|member| member.assignment.iter().any(|(name, _)| name == topic));
        let rows = || in_flight.iter().filter(|row| row.topic == *topic);
        let mut queue = QueueDescription {
            group: id.clone(),
            activity: QueueActivity { topic: topic.clone(), ..activities.remove(topic).unwrap_or_default() },
            settings: settings.clone(),
            is_held: is_held(client, topic, id).await,
            backlog: offsets.iter().filter(|((name, _), _)| name == topic).map(|(_, offset)| offset.lag).sum(),
            oldest_seconds: backlogs
                .iter()
                .filter(|it| it.topic == *topic && it.lag > 0)
                .filter_map(|it| it.age_seconds)
                .reduce(f64::max),
            locked: rows().map(|row| row.locked).sum(),
            waiting: rows().map(|row| row.waiting).sum(),
            members: members
                .map(|member| format!("{}@{}", member.client_id, member.host.trim_start_matches('/')))
                .collect(),
            dead_letters,
            retries,
        };
        let has_workers = queue.locked > 0 || !queue.members.is_empty() || !queue.activity.http_workers.is_empty();
        queue
            .activity
            .stalls
            .extend((queue.backlog > Some(0) && !has_workers).then(|| "no worker is running".to_owned()));
        queue.activity.stalls.extend(silent.iter().cloned());
        queues.push(queue);
    }
    Ok(queues)
}

async fn is_held(client: &Client, topic: &str, group: &str) -> Option<bool> {
    let config = client.describe_configs(&ConfigResource::topic(topic), false).await.ok()?;
    let held = config.into_iter().find(|entry| entry.name == GROUPS_KEY).and_then(|entry| entry.value);
    Some(group_names(&held.unwrap_or_default()).contains(&group))
}

async fn record_count(client: &Client, topic: &str) -> Result<u64, ClientError> {
    let partitions: Vec<i32> = client.topic(topic).await?.partitions.iter().map(|partition| partition.index).collect();
    let sum = async |spec| {
        let wanted: Vec<_> = partitions.iter().map(|index| (*index, spec)).collect();
        let offsets = client.list_offsets(topic, &wanted).await?;
        Ok::<i64, ClientError>(offsets.values().map(|found| found.offset).sum())
    };
    let start = sum(OffsetSpec::Earliest).await?;
    Ok((sum(OffsetSpec::Latest).await? - start).max(0).unsigned_abs())
}
