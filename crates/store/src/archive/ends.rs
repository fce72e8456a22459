//! Where the archive of a topic ends, by the store alone.

use std::collections::BTreeMap;

use stream_remote::archive::{ArchivedPartition, Contents};
use stream_types::{Offset, PartitionIndex, Uuid};

use super::upload::other;
use crate::{Store, StoreError};

/// The offset after the last archived record of each partition that has one. `store` is at `hanzo.archive.url`.
///
/// # Errors
/// Those of the store, and a last object that is damaged.
pub async fn archived_ends(
    store: &Store,
    topic: &str,
    topic_id: Uuid,
) -> Result<BTreeMap<PartitionIndex, Offset>, StoreError> {
    // Keys sort by date, which need not be the order of the offsets.
    let mut last = BTreeMap::<PartitionIndex, (Offset, String)>::new();
    for object in store.list(topic).await? {
        if let Some((partition, first)) = ArchivedPartition::parse_key(topic_id, &object.key)
            && last.get(&partition).is_none_or(|(known, _)| *known < first)
        {
            last.insert(partition, (first, object.key));
        }
    }
    let mut ends = BTreeMap::new();
    for (partition, (_, key)) in last {
        let archived = ArchivedPartition { topic: topic.to_owned(), topic_id, partition };
        let object = store.get(&key).await?;
        ends.insert(partition, Contents::read(&archived, &key, &object).map_err(other)?.end());
    }
    Ok(ends)
}
