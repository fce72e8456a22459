//! Finds the newest manifest of each broker, and steps back to an earlier one when it turns out to be damaged.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_remote::backup::{BackupId, Blob, Key, Latest, MANIFESTS, Manifest, Writer};
use stream_types::WallMillis;

use crate::{Store, StoreError};

/// The backups in a store.
#[derive(Debug)]
pub struct Backups {
    store: Store,
    brokers: BTreeMap<Writer, History>,
}

/// The backup of one broker that is to be restored.
#[derive(Debug)]
pub struct Found {
    /// Its manifest.
    pub manifest: Manifest,
    /// When the broker last found it to be current.
    pub time: WallMillis,
}

#[derive(Debug, Default)]
struct History {
    /// Manifests that have not been tried.
    untried: BTreeSet<BackupId>,
    latest: Option<Latest>,
    current: Option<Found>,
    /// Why the newest manifest was rejected.
    damage: Option<StoreError>,
}

impl Backups {
    /// Reads the newest intact manifest of each broker.
    pub async fn find(store: &Store) -> Result<Backups, StoreError> {
        let mut brokers = BTreeMap::<Writer, History>::new();
        for object in store.list(MANIFESTS).await? {
            match Key::parse(&object.key) {
                Some(Key::Manifest(writer, id)) => drop(brokers.entry(writer).or_default().untried.insert(id)),
                Some(Key::Latest(writer)) => {
                    let history = brokers.entry(writer).or_default();
                    history.latest = match store.get(&object.key).await {
                        Ok(bytes) => Latest::decode(&bytes).ok(),
                        Err(StoreError::NotFound { .. } | StoreError::Damaged { .. }) => None,
                        Err(error) => return Err(error),
                    };
                    // If the listing lacks it, it is read all the same, and reported as missing.
                    history.untried.extend(history.latest.map(|latest| latest.id));
                }
                Some(Key::Data(..)) | None => {}
            }
        }
        for (writer, history) in &mut brokers {
            history.step_back(store, *writer).await?;
        }
        Ok(Backups { store: store.clone(), brokers })
    }

    /// The highest generation that has written a backup.
    pub fn generation(&self) -> Option<u64> {
        self.brokers.keys().next_back().map(|writer| writer.generation)
    }

    /// The current choice for each broker that has an intact manifest.
    pub fn found(&self) -> impl Iterator<Item = &Found> {
        self.brokers.values().filter_map(|history| history.current.as_ref())
    }

    /// The brokers of the highest generation whose newest backup was rejected: why, and the backup that replaces it.
    pub fn rejected(&self) -> impl Iterator<Item = (Writer, &StoreError, Option<&Found>)> {
        let brokers = self.brokers.iter().filter(|(writer, _)| Some(writer.generation) == self.generation());
        brokers.filter_map(|(writer, history)| Some((*writer, history.damage.as_ref()?, history.current.as_ref())))
    }

    /// Replaces a broker's backup by the one before it, if there is one.
    pub async fn reject(&mut self, writer: Writer, damage: StoreError) -> Result<(), StoreError> {
        let Some(history) = self.brokers.get_mut(&writer) else { return Ok(()) };
        history.damage.get_or_insert(damage);
        history.step_back(&self.store, writer).await
    }
}

impl History {
    async fn step_back(&mut self, store: &Store, writer: Writer) -> Result<(), StoreError> {
        self.current = None;
        while let Some(id) = self.untried.pop_last() {
            let key = Key::Manifest(writer, id);
            let read = store.get(&key.to_string()).await;
            match read
                .and_then(|bytes| Manifest::decode(&bytes, writer, id).map_err(|error| StoreError::damaged(key, error)))
            {
                Ok(manifest) => {
                    let time = self.latest.filter(|latest| latest.id == id).map_or(manifest.time, |latest| latest.time);
                    self.current = Some(Found { manifest, time });
                    break;
                }
                Err(error @ (StoreError::NotFound { .. } | StoreError::Damaged { .. })) => {
                    self.damage.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Reads and verifies a blob that a manifest of `writer` names.
pub async fn read_blob(store: &Store, writer: Writer, blob: &Blob) -> Result<Bytes, StoreError> {
    let key = blob.key(writer);
    let bytes = store.get_range(&key.to_string(), blob.range()).await?;
    blob.verify(&bytes).map_err(|error| StoreError::damaged(key, error))?;
    Ok(bytes)
}
