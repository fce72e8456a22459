//! Checks that the tiered segments of a backup exist, with one listing for each partition. Only a dry run does that.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use stream_store::tier::Manifests;
use stream_store::{Store, StoreError};
use stream_store_logic::tier::PartitionKey;
use stream_types::TieredRange;

use super::plan::{PartitionPlan, Plan};

/// Objects of one partition that are looked up and named.
const OBJECTS_MAX: usize = 20;
const PARTITIONS_AT_A_TIME: usize = 16;

/// Returns a warning for each object that is missing, and for each segment of the wrong size.
pub(super) async fn check(store: &Store, plan: &Plan) -> Result<Vec<String>, StoreError> {
    let checks = plan.partitions.iter().filter(|partition| partition.remote.is_some()).filter_map(|partition| {
        let range = plan.image.tiered(partition.id.topic_id, partition.id.index)?;
        Some(check_partition(store, partition, range))
    });
    stream::iter(checks).buffered(PARTITIONS_AT_A_TIME).try_concat().await
}

async fn check_partition(
    store: &Store,
    partition: &PartitionPlan,
    range: TieredRange,
) -> Result<Vec<String>, StoreError> {
    let key = PartitionKey { topic_id: partition.id.topic_id, partition: partition.id.index };
    let manifest = match Manifests::new(store.clone()).get(key, range).await {
        // With `--skip-damaged`, and the plan has a warning for it.
        Err(error) if error.is_damage() => return Ok(Vec::new()),
        manifest => manifest?,
    };
    let listing = store.list(&key.directory()).await?;
    let sizes: BTreeMap<String, u64> = listing.into_iter().map(|object| (object.key, object.size)).collect();
    let mut suspects = Vec::new();
    for segment in manifest.segments().filter(|segment| segment.end > partition.records.log_start) {
        let (log, index) = (key.log(&segment.id), key.index(&segment.id));
        if sizes.get(&log) != Some(&segment.size) {
            suspects.push((log, Some(segment.size)));
        } else if !sizes.contains_key(&index) {
            suspects.push((index, None));
        }
    }
    // Some servers omit objects from a listing.
    let mut warnings = Vec::new();
    for (position, (object, expected)) in suspects.iter().enumerate() {
        if warnings.len() == OBJECTS_MAX {
            let more = suspects.len() - position;
            warnings.push(format!("the listing shows {more} more such segments of {}", partition.name));
            break;
        }
        let error = match (store.size(object).await, *expected) {
            (Ok(size), Some(expected)) if size != expected => {
                StoreError::damaged(object, format!("it has {size} bytes instead of {expected}"))
            }
            (Ok(_), _) => continue,
            (Err(error @ StoreError::NotFound { .. }), _) => error,
            (Err(error), _) => return Err(error),
        };
        warnings.push(format!("{error}; consumers of {} cannot read this tiered segment", partition.name));
    }
    Ok(warnings)
}
