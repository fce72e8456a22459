//! Checks that the tiered segments of a backup exist, with one listing for each partition. Only a dry run does that: the time of a
//! restore must not grow with the tiered data.

use std::collections::BTreeMap;

use stream_remote::tier::PartitionKey;
use stream_store::tier::Manifests;
use stream_store::{Store, StoreError};
use stream_types::TieredRange;

use super::plan::{PartitionPlan, Plan};

/// Returns a warning for each partition with an object that is missing or has the wrong size.
pub(super) async fn check(store: &Store, plan: &Plan) -> Result<Vec<String>, StoreError> {
    let mut warnings = Vec::new();
    for partition in plan.partitions.iter().filter(|partition| partition.remote.is_some()) {
        if let Some(range) = plan.image.tiered(partition.id.topic_id, partition.id.index) {
            warnings.extend(check_partition(store, partition, range).await?);
        }
    }
    Ok(warnings)
}

async fn check_partition(
    store: &Store,
    partition: &PartitionPlan,
    range: TieredRange,
) -> Result<Option<String>, StoreError> {
    let key = PartitionKey { topic_id: partition.id.topic_id, partition: partition.id.index };
    let manifest = Manifests::new(store.clone()).get(key, range).await?;
    let listing = store.list(&key.directory()).await?;
    let sizes: BTreeMap<String, u64> = listing.into_iter().map(|object| (object.key, object.size)).collect();
    let mut suspects = Vec::new();
    for segment in manifest.segments().filter(|segment| segment.end > partition.log_start) {
        let (log, index) = (key.log(&segment.id), key.index(&segment.id));
        if sizes.get(&log) != Some(&segment.size) {
            suspects.push((log, Some(segment.size)));
        } else if !sizes.contains_key(&index) {
            suspects.push((index, None));
        }
    }
    // Some servers omit objects from a listing.
    for (position, (object, expected)) in suspects.iter().enumerate() {
        let error = match (store.size(object).await, *expected) {
            (Ok(size), Some(expected)) if size != expected => {
                StoreError::damaged(object, format!("it has {size} bytes instead of {expected}"))
            }
            (Ok(_), _) => continue,
            (Err(error @ StoreError::NotFound { .. }), _) => error,
            (Err(error), _) => return Err(error),
        };
        let more = match suspects.len() - position - 1 {
            0 => String::new(),
            count => format!(", nor probably {count} more"),
        };
        return Ok(Some(format!("{error}; consumers of {} cannot read this tiered segment{more}", partition.name)));
    }
    Ok(None)
}
