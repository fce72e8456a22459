//! Adds the segments that were tiered after the backup to a plan, and names and keeps those that cannot be added.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use stream_broker::offline::restore_log::state_after;
use stream_codec::stored::metadata::ConfigRecord;
use stream_log::LogState;
use stream_metadata::restore::set_remote_segments;
use stream_metadata::{ConfigResourceType, MetadataImage};
use stream_store::tier::Manifests;
use stream_store::{PART_BYTES, Store, StoreError};
use stream_store_logic::tier::{ManifestLoader, PartitionKey, StoredObjects, topic_directory};
use stream_types::{LeaderEpoch, Offset, TieredRange, TopicPartition, Uuid, WallMillis};

use super::plan::Plan;
use super::rollback::RollbackPolicy;
use crate::offline::error::OfflineError;

/// No broker deletes from this directory.
const UNUSED: &str = "backup/unused";

/// `usual_lag` is how far tiering gets ahead of backups that work. The plan's backups were the newest at `chosen_at`.
pub(super) async fn add(
    store: &Store,
    plan: &mut Plan,
    chosen_at: WallMillis,
    usual_lag: Duration,
) -> Result<(), OfflineError> {
    let listing = match store.list("tier").await {
        Err(error @ StoreError::Other(_)) => {
            plan.unused.push(format!("any segments that were tiered after the backup ({error})"));
            return Ok(());
        }
        listing => listing?,
    };

    // The last moments are not worth partial transactions.
    let tiered_at = listing.iter().map(|object| object.modified.0).max().unwrap_or(0).min(chosen_at.0);
    let is_current =
        plan.backups.iter().all(|(_, time)| i128::from(tiered_at - time.0) <= usual_lag.as_millis() as i128);
    let keeps_cut = is_current && plan.has_transactions() && plan.policy != RollbackPolicy::Declined;

    let mut directories = BTreeMap::<String, BTreeSet<String>>::new();
    for object in listing {
        let directory = object.key.rsplit_once('/').map_or("", |(directory, _)| directory);
        directories.entry(directory.to_owned()).or_default().insert(object.key);
    }

    for partition in &mut plan.partitions {
        let key = PartitionKey { topic_id: partition.id.topic_id, partition: partition.id.index };
        let stored = StoredObjects { partition: key, keys: directories.remove(&key.directory()).unwrap_or_default() };
        let Some(stored_end) = stored.end(plan.naming_generation).filter(|end| *end > partition.records.end) else {
            continue;
        };

        if !keeps_cut
            && plan.image.is_tiered(&partition.name.topic)
            && let Some(since) = leader_epoch(&plan.image, key)
            && let Some((range, state)) =
                newest_manifest(store, &plan.image, &stored, plan.naming_generation, since).await?
            && range.end > partition.records.end
        {
            // The other partitions of those transactions are not in the backup, and the segments cannot be rewritten.
            let has_transactions = !state.transactional_producers().is_empty() || !partition.changes.is_empty();
            if has_transactions && plan.policy != RollbackPolicy::Declined {
                plan.tiered_transactions.extend((!is_current).then(|| partition.name.clone()));
            } else {
                let last = range.end.plus(-1);
                plan.later.push(format!("{} offsets {} to {last}", partition.name, partition.records.end));
                set_remote_segments(&mut plan.image, key.topic_id, key.partition, &range)?;
                partition.continue_after(range, state);
            }
        }

        if stored_end > partition.records.end {
            let (name, last) = (&partition.name, stored_end.plus(-1));
            plan.unused.push(format!("{name} offsets {} to {last} in {}/", partition.records.end, key.directory()));
            plan.unused_logs.extend(stored.logs_after(plan.naming_generation, partition.records.end));
        }
    }

    let deleted: BTreeSet<Uuid> = plan.image.deleted_tiered_topics().collect();
    let unknown: BTreeSet<Uuid> =
        directories.keys().filter_map(|directory| directory.split('/').nth(1)?.parse().ok()).collect();
    let unknown = unknown.difference(&deleted).map(|id| topic_directory(*id));
    plan.unused.extend(unknown.map(|directory| format!("partitions in {directory}/ that the backup does not have")));
    Ok(())
}

/// Gives each tiered partition of `image` the newest intact manifest in the store, and returns those that had an older one. `unknown` are
/// topics whose configuration is lost: they are tiered if the store has their segments.
pub(in crate::offline) async fn follow_tiering(
    store: &Store,
    image: &mut MetadataImage,
    unknown: &BTreeSet<Uuid>,
) -> Result<Vec<TopicPartition>, OfflineError> {
    let mut followed = Vec::new();
    for topic in image.clone().topics().iter() {
        if !image.is_tiered(&topic.name) && !unknown.contains(&topic.id) {
            continue;
        }
        for partition in topic.partitions.keys().copied() {
            let key = PartitionKey { topic_id: topic.id, partition };
            let stored =
                StoredObjects { partition: key, keys: store.keys(&key.directory()).await?.into_iter().collect() };
            // Of any leader epoch: the image may have elections from after a commit that it lacks.
            let newest = newest_manifest(store, image, &stored, image.store_generation(), LeaderEpoch(0)).await?;
            let Some((range, _)) = newest else { continue };
            let (resource_type, resource_name) = (ConfigResourceType::Topic.code(), (&*topic.name).into());
            let (name, value) = ("remote.storage.enable".into(), Some("true".into()));
            image.replay(&ConfigRecord { resource_type, resource_name, name, value }.into())?;
            set_remote_segments(image, topic.id, partition, &range)?;
            followed.push(TopicPartition::new(&*topic.name, partition));
        }
    }
    Ok(followed)
}

/// Copies the unused segments to where they stay. A failure is only a warning: the cluster does not need them.
pub(super) async fn keep_unused(store: &Store, plan: &mut Plan) {
    let mut copied = 0;
    for key in &plan.unused_logs {
        match copy(store, key, &format!("{UNUSED}/{key}")).await {
            Ok(()) => copied += 1,
            Err(error) => plan.warnings.push(format!("{error}; copy {key} yourself, or the broker will delete it")),
        }
    }
    if copied > 0 {
        plan.unused.insert(0, format!("{copied} copied to {UNUSED}/"));
    }
}

async fn copy(store: &Store, from: &str, to: &str) -> Result<(), StoreError> {
    let (size, mut upload) = (store.size(from).await?, store.upload(to));
    for start in (0..size).step_by(PART_BYTES) {
        upload.write(store.get_range(from, start..size.min(start + PART_BYTES as u64)).await?).await?;
    }
    upload.finish().await
}

fn leader_epoch(image: &MetadataImage, key: PartitionKey) -> Option<LeaderEpoch> {
    Some(image.topics().by_id(key.topic_id)?.partition(key.partition)?.leader_epoch)
}

/// The newest intact manifest that follows the image's, from the leader epoch `since` on, and the state at its end.
async fn newest_manifest(
    store: &Store,
    image: &MetadataImage,
    stored: &StoredObjects,
    generation: u64,
    since: LeaderEpoch,
) -> Result<Option<(TieredRange, LogState)>, StoreError> {
    let key @ PartitionKey { topic_id, partition } = stored.partition;
    let sequence = image.tiered_sequence(topic_id, partition);
    let start = image.tiered(topic_id, partition).map_or(Offset::ZERO, |range| range.start);
    for id in stored.manifests_after(sequence, since) {
        let read = async {
            let mut loader = ManifestLoader::uncommitted(key, id, start);
            Manifests::new(store.clone()).load(&mut loader).await?;
            let manifest =
                loader.finish_uncommitted().ok().filter(|manifest| stored.continues(manifest, sequence, generation));
            let Some(manifest) = manifest else { return Ok::<_, StoreError>(None) };
            Ok(Some((manifest.range(), state_after(&Manifests::new(store.clone()), key, &manifest).await?)))
        };
        match read.await {
            Ok(None) => {}
            Err(error) if error.is_damage() => {}
            found => return found,
        }
    }
    Ok(None)
}
