//! Where the archive of a topic ends.

use std::collections::BTreeMap;

use stream_store_logic::archive::{ArchivedPartition, Contents};
use stream_types::{Offset, PartitionIndex, Uuid};

use crate::{Store, StoreError};

/// The offsets that an unreadable object is assumed to span: more than twice the records that fit into one.
const UNREADABLE_OFFSETS: i64 = 1_000_000;

/// The end of one partition's archive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ArchivedEnd {
    /// Every record below is archived.
    pub archived: Offset,
    /// No record from here on is.
    pub unused: Offset,
    /// Why the last object cannot be read. Only then do the two offsets differ.
    pub unreadable: Option<StoreError>,
}

/// The ends of the partitions that have objects beyond their `committed` progress. Older objects, which a lifecycle rule may have
/// made unreadable, are not read. `store` is at `hanzo.archive.url`.
///
/// # Errors
/// When the store fails as a whole.
pub async fn archived_ends(
    store: &Store,
    topic: &str,
    topic_id: Uuid,
    committed: impl Fn(PartitionIndex) -> Offset,
) -> Result<BTreeMap<PartitionIndex, ArchivedEnd>, StoreError> {
    // Keys sort by date, which need not be the order of the offsets.
    let mut last = BTreeMap::<PartitionIndex, (Offset, String)>::new();
    for object in store.list(topic).await? {
        if let Some((partition, first)) = ArchivedPartition::parse_key(topic_id, &object.key)
            && (committed(partition).get()..i64::MAX / 2).contains(&first.get())
            && last.get(&partition).is_none_or(|(known, _)| *known < first)
        {
            last.insert(partition, (first, object.key));
        }
    }
    let mut ends = BTreeMap::new();
    for (partition, (first, key)) in last {
        let archived = ArchivedPartition { topic: topic.to_owned(), topic_id, partition };
        let contents = store.get(&key).await.and_then(|object| {
            Contents::read(&archived, &key, &object).map_err(|_| StoreError::damaged(&key, "its content is invalid"))
        });
        let end = match contents {
            Ok(contents) => ArchivedEnd { archived: contents.end(), unused: contents.end(), unreadable: None },
            Err(error @ (StoreError::Damaged { .. } | StoreError::NotFound { .. } | StoreError::Denied { .. })) => {
                ArchivedEnd { archived: first.plus(1), unused: first.plus(UNREADABLE_OFFSETS), unreadable: Some(error) }
            }
            Err(error) => return Err(error),
        };
        ends.insert(partition, end);
    }
    Ok(ends)
}
