//! What the cluster says about the topic: its id, the archive's progress, and the offsets that its logs have.

use std::collections::BTreeMap;
use std::ops::Range;

use stream_admin::AdminError;
use stream_admin::error::Tried;
use stream_admin::record::offsets;
use stream_client::{Client, ConfigEntry, ConfigResource, OffsetSpec};
use stream_metadata::config_def::topic_key;
use stream_metadata::image::{ARCHIVE_GROUP_KEY, ARCHIVE_KEY};
use stream_types::{ErrorCode, Uuid};

use super::PartitionKey;

pub(super) struct TopicState {
    name: String,
    pub(super) id: Uuid,
    pub(super) configs: Vec<ConfigEntry>,
    is_archived: bool,
    partitions: BTreeMap<i32, PartitionState>,
}

/// The default is a partition of a deleted topic, which has no log.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionState {
    /// From the log start to the last stable offset.
    pub(super) log: Range<i64>,
    pub(super) is_compacted: bool,
    /// The offset of the archive's group. Every committed record below it should be in the store.
    pub(super) progress: Option<i64>,
}

impl TopicState {
    /// Reads everything but the offsets of the logs. None if there is no such topic.
    pub(super) async fn read(client: &Client, name: &str) -> Result<Option<TopicState>, AdminError> {
        let tried = || format!("describing topic '{name}'");
        let topic = match client.topic(name).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => return Ok(None),
            found => found.tried(tried)?,
        };

        let configs = client.describe_configs(&ConfigResource::topic(name), false).await.tried(tried)?;
        let value = |key: &str| {
            let entry = configs.iter().find(|entry| entry.name == key);
            // Brokers describe the keys that Kafka lacks only where they are set.
            entry.and_then(|entry| entry.value.as_deref()).or_else(|| topic_key(key)?.default).map(str::trim)
        };
        let is_compacted = value("cleanup.policy").is_some_and(|policy| policy.contains("compact"));

        let mut committed = BTreeMap::new();
        if let Some(group) = value(ARCHIVE_GROUP_KEY) {
            let tried = || format!("reading the archive's progress from group '{group}'");
            committed = client.committed_offsets(group).await.tried(tried)?;
        }

        let mut partitions = BTreeMap::new();
        for partition in &topic.partitions {
            let progress = committed.get(&(name.to_owned(), partition.index)).map(|committed| committed.offset);
            partitions.insert(partition.index, PartitionState { log: 0..0, is_compacted, progress });
        }
        let is_archived = value(ARCHIVE_KEY).is_some_and(|format| format != "off");
        Ok(Some(TopicState { name: name.to_owned(), id: topic.id, configs, is_archived, partitions }))
    }

    pub(super) async fn read_offsets(&mut self, client: &Client) -> Result<(), AdminError> {
        let partitions: Vec<_> = self.partitions.keys().map(|index| (self.name.clone(), *index)).collect();
        let starts = offsets(client, &partitions, OffsetSpec::Earliest).await?;
        let ends = offsets(client, &partitions, OffsetSpec::LastStable).await?;

        for (key, state) in partitions.iter().zip(self.partitions.values_mut()) {
            if let (Some(start), Some(end)) = (starts.get(key), ends.get(key)) {
                state.log = *start..*end;
            }
        }
        Ok(())
    }

    /// Whether the archive is on, or has reported progress before it was turned off.
    pub(super) fn was_archived(&self) -> bool {
        self.is_archived || self.partitions.values().any(|state| state.progress.is_some())
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionKey> {
        self.partitions.keys().map(|index| (self.id, *index))
    }

    pub(super) fn partition(&self, (topic_id, index): PartitionKey) -> Option<PartitionState> {
        if topic_id == self.id { self.partitions.get(&index).cloned() } else { None }
    }
}
