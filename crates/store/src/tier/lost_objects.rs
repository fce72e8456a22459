//! The requests that rebuild a lost manifest, or find out what a lost object costs.

use std::cmp::Reverse;

use bytes::Bytes;
use stream_codec::batch::BatchIter;
use stream_log::LogReader;
use stream_store_logic::tier::{
    LostObject, Manifest, ManifestLoader, ManifestParts, PAGE_SEGMENTS, PartitionKey, RemoteSegment, SegmentId,
    StoredObjects,
};
use stream_types::{ManifestId, TieredRange};
use tokio::time::Instant;

use super::Manifests;
use crate::error::unless_damaged;
use crate::{Concurrent, StoreError};

/// Earlier roots that a rebuild tries to start from: the newest may be damaged too, or may never have been committed.
const BASES_MAX: usize = 3;
/// Each costs three requests.
const DESCRIBED_SEGMENTS_MAX: usize = 2 * PAGE_SEGMENTS;
/// A rebuild that has failed is attempted again after this many times its duration.
const REBUILD_BACKOFF_FACTOR: u32 = 20;
/// Missing segments that are confirmed and named.
const MISSING_MAX: usize = 20;

impl Manifests {
    /// The object `name` of the manifest of `range`; `None` if what is left does not give its checksum.
    pub(super) async fn rebuild(
        &self,
        key: PartitionKey,
        name: &str,
        range: TieredRange,
    ) -> Result<Option<Bytes>, StoreError> {
        let lost = LostObject::new(&key, name, range);
        let in_memory = self.store.shared.led_manifests.lock().get(&key).cloned();
        if let Some(object) = in_memory.and_then(|manifest| lost.copy_from(&manifest)) {
            return Ok(Some(object));
        }

        let began = Instant::now();
        self.next_rebuilds.lock().retain(|_, due| began < *due);
        if self.next_rebuilds.lock().contains_key(name) {
            return Ok(None);
        }

        let stored = self.list(key).await?;
        let mut bases: Vec<_> =
            stored.manifests_before(lost.id.sequence).into_iter().take(BASES_MAX).map(Some).collect();
        bases.push(None);
        for base in bases {
            if let Some(object) = unless_damaged(self.rebuild_from(&stored, lost, base).await)?.flatten() {
                return Ok(Some(object));
            }
        }

        self.next_rebuilds.lock().insert(name.to_owned(), began + began.elapsed() * REBUILD_BACKOFF_FACTOR);
        Ok(None)
    }

    /// The newest manifest before `lost` that is intact, was committed, and has the same history as `log`.
    /// `backed_up` is one that the metadata of a backup names.
    pub async fn earlier(
        &self,
        key: PartitionKey,
        lost: TieredRange,
        backed_up: Option<ManifestId>,
        log: &LogReader,
    ) -> Result<Option<Manifest>, StoreError> {
        let mut candidates = self.list(key).await?.continued_manifests(lost.manifest);
        candidates.extend(backed_up.map(|id| (id, lost.manifest)));
        candidates.sort_by_key(|(id, _)| Reverse(id.sequence));

        for (id, successor) in candidates {
            // A name in a listing proves nothing.
            if successor != lost.manifest && self.root(key, successor).await?.is_none() {
                continue;
            }
            let mut loader = ManifestLoader::uncommitted(key, id, lost.start);
            let loaded = unless_damaged(self.load(&mut loader).await)?;
            let Some(manifest) = loaded.and_then(|()| loader.finish_uncommitted().ok()) else { continue };

            let TieredRange { end, last_epoch, segments, .. } = manifest.range();
            if segments == 0 {
                break;
            }
            // An unclean election may have replaced its last records. A restore may have lost the log's old epochs.
            if end <= lost.end && log.epoch_of(end.plus(-1)).is_none_or(|epoch| epoch == last_epoch) {
                return Ok(Some(manifest));
            }
        }
        Ok(None)
    }

    /// The first segments whose batches are missing from the store.
    pub async fn missing_segments(
        &self,
        key: PartitionKey,
        manifest: &Manifest,
    ) -> Result<Vec<RemoteSegment>, StoreError> {
        let stored = self.list(key).await?;
        let mut missing = Vec::new();
        for segment in manifest.segments().copied().collect::<Vec<_>>() {
            // Some servers omit objects from a listing.
            let name = key.log(&segment.id);
            if !stored.keys.contains(&name) && unless_damaged(self.store.size(&name).await)?.is_none() {
                missing.push(segment);
            }
            if missing.len() == MISSING_MAX {
                break;
            }
        }
        Ok(missing)
    }

    async fn rebuild_from(
        &self,
        stored: &StoredObjects,
        lost: LostObject,
        base: Option<ManifestId>,
    ) -> Result<Option<Bytes>, StoreError> {
        let key = stored.partition;
        let (pages, added) = lost.added_since(stored, base.map_or(0, |base| base.sequence));
        let parts = match base {
            _ if added.len() > DESCRIBED_SEGMENTS_MAX => None,
            Some(base) => self.root(key, base).await?,
            None => Some(ManifestParts::default()),
        };
        let Some(mut parts) = parts else { return Ok(None) };

        parts.pages.extend(pages);
        let requests: Vec<_> = added.iter().map(|id| self.clone().describe(key, *id)).collect();
        let mut described = Concurrent::new(requests.into_iter());
        for _ in &added {
            // It may be one that has expired, which the object did not list.
            parts.segments.extend(unless_damaged(described.take().await)?);
        }
        Ok(lost.rebuild(parts))
    }

    /// A segment's entry in a manifest. The index has the timestamps of all but the last batches.
    async fn describe(self, key: PartitionKey, id: SegmentId) -> Result<RemoteSegment, StoreError> {
        let index = self.index(key, &id).await?;
        let Some((last, epoch)) = index.entries.last().zip(index.epochs.last()) else {
            return Err(StoreError::damaged(key.index(&id), "it is empty"));
        };

        let size = self.store.size(&key.log(&id)).await?;
        let batches = BatchIter::new(self.store.get_range(&key.log(&id), last.position..size).await?);
        let timestamps = batches.flatten().map(|batch| batch.header().max_timestamp);
        let max_timestamp = timestamps.fold(last.max_timestamp_before, i64::max);
        Ok(RemoteSegment {
            id,
            end: id.end,
            size,
            max_timestamp,
            last_epoch: epoch.epoch,
            retention_timestamp: index.retention_timestamp.unwrap_or(max_timestamp),
        })
    }

    /// `None` if it is missing or damaged.
    async fn root(&self, key: PartitionKey, id: ManifestId) -> Result<Option<ManifestParts>, StoreError> {
        let object = unless_damaged(self.store.get(&key.manifest(&id)).await)?;
        Ok(object.and_then(|object| ManifestParts::of_root(&object, &id)))
    }

    async fn list(&self, partition: PartitionKey) -> Result<StoredObjects, StoreError> {
        Ok(StoredObjects { partition, keys: self.store.keys(&partition.directory()).await?.into_iter().collect() })
    }
}
