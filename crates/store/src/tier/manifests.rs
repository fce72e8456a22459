//! Reads manifests, indexes and states. The newest manifest of each partition in use stays in memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_store_logic::tier::{Manifest, ManifestLoader, PartitionKey, SegmentId, SegmentIndex, SegmentState};
use stream_types::TieredRange;
use tokio::time::Instant;

use crate::{Concurrent, Store, StoreError};

/// A manifest that was not used for this long is dropped at the next load.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// Clones share the cache.
#[derive(Clone, Debug)]
pub struct Manifests {
    pub(super) store: Store,
    /// When the rebuild of an object, by its key, may be attempted again.
    pub(super) next_rebuilds: Arc<Mutex<BTreeMap<String, Instant>>>,
    cache: Arc<Mutex<BTreeMap<PartitionKey, Cached>>>,
}

#[derive(Debug)]
struct Cached {
    manifest: Arc<Manifest>,
    used: Instant,
}

impl Manifests {
    /// An empty cache.
    pub fn new(store: Store) -> Manifests {
        Manifests { store, next_rebuilds: Arc::default(), cache: Arc::default() }
    }

    /// The manifest of a committed range. Only its root and new pages are read. A lost one is rebuilt if that is
    /// possible.
    pub async fn get(&self, key: PartitionKey, range: TieredRange) -> Result<Arc<Manifest>, StoreError> {
        let previous = self.cache.lock().get_mut(&key).map(|cached| {
            cached.used = Instant::now();
            Arc::clone(&cached.manifest)
        });
        if let Some(manifest) = &previous
            && manifest.id() == range.manifest
        {
            return Ok(Arc::clone(manifest));
        }

        let mut loader = ManifestLoader::new(key, range, previous.as_deref());
        let mut rebuilt = Vec::new();
        while let Err(error) = self.load(&mut loader).await {
            if !error.is_damage() {
                return Err(error);
            }
            let Some(lost) = loader.next_key() else { return Err(error) };
            let Some(object) = Box::pin(self.rebuild(key, &lost, range)).await? else { return Err(error) };
            loader.accept(&object).map_err(|error| StoreError::damaged(&lost, error))?;
            rebuilt.push((lost, object, error));
        }

        // This compares the manifest with the committed range, so it comes before any write.
        let manifest = loader.finish().map_err(|error| StoreError::damaged(key.manifest(&range.manifest), error))?;
        for (lost, object, error) in rebuilt {
            // A restore and a clone only read. If a broker's write fails, the next reader rebuilds the object again.
            if self.store.check_owner().await.is_ok() && Box::pin(self.store.put(&lost, object)).await.is_ok() {
                tracing::warn!("{error}; it was rebuilt with the committed checksum, and uploaded again");
            }
        }

        let manifest = Arc::new(manifest);
        let mut cache = self.cache.lock();
        cache.retain(|_, cached| cached.used.elapsed() < IDLE_MAX);

        // A concurrent call may have cached a newer manifest meanwhile.
        if cache.get(&key).is_none_or(|cached| cached.manifest.id() < range.manifest) {
            cache.insert(key, Cached { manifest: Arc::clone(&manifest), used: Instant::now() });
        }
        Ok(manifest)
    }

    /// Gives the loader its root, and then its pages, several at a time.
    pub async fn load(&self, loader: &mut ManifestLoader) -> Result<(), StoreError> {
        while loader.next_key().is_some() {
            let keys = loader.next_keys();
            let get = |key: String| {
                let store = self.store.clone();
                async move { store.get(&key).await }
            };

            // The results come in the order of the keys, which is the order that the loader needs.
            let mut objects = Concurrent::new(keys.clone().into_iter().map(get));
            for key in keys {
                loader.accept(&objects.take().await?).map_err(|error| StoreError::damaged(key, error))?;
            }
        }
        Ok(())
    }

    /// Reads a segment's index.
    pub async fn index(&self, key: PartitionKey, id: &SegmentId) -> Result<SegmentIndex, StoreError> {
        let key = key.index(id);
        SegmentIndex::decode(&self.store.get(&key).await?, id).map_err(|error| StoreError::damaged(key, error))
    }

    /// Reads the log's state at the end of a segment.
    pub async fn state(&self, key: PartitionKey, id: &SegmentId) -> Result<SegmentState, StoreError> {
        let key = key.state(id);
        SegmentState::decode(&self.store.get(&key).await?, id).map_err(|error| StoreError::damaged(key, error))
    }
}
