//! Finds the newest manifest of each broker, and steps back to an earlier one when it turns out to be damaged.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_remote::backup::{BackupId, Blob, Key, Latest, MANIFESTS, Manifest, Writer};
use stream_types::{NodeId, WallMillis};

use crate::{Store, StoreError};

/// The backups of different brokers within this time are listed together (milliseconds).
const MOMENT_MS: i64 = 2_000;

/// A time that can be restored.
#[derive(Clone, Debug)]
pub struct Moment {
    /// When the last of its backups began.
    pub time: WallMillis,
    /// The store's generation then.
    pub generation: u64,
    /// The brokers that had changes to back up.
    pub brokers: BTreeSet<NodeId>,
}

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
    has_damaged_object: bool,
}

impl Backups {
    /// Reads the newest intact manifest of each broker that is not later than `at`.
    pub async fn find(store: &Store, at: Option<WallMillis>) -> Result<Backups, StoreError> {
        let (keys, at) = (manifest_keys(store).await?, at.unwrap_or(WallMillis(i64::MAX)));
        let mut brokers = BTreeMap::<Writer, History>::new();
        for (writer, latest) in read_latest(store, &keys).await? {
            // If the listing lacks it, it is read all the same, and reported as missing.
            let (untried, latest) = (BTreeSet::from([latest.id]), Some(Latest { time: latest.time.min(at), ..latest }));
            brokers.insert(writer, History { untried, latest, ..History::default() });
        }
        for key in keys {
            if let Key::Manifest(writer, id) = key {
                brokers.entry(writer).or_default().untried.insert(id);
            }
        }
        brokers.values_mut().for_each(|history| history.untried.retain(|id| id.time() <= at));
        brokers.retain(|_, history| !history.untried.is_empty());
        for (writer, history) in &mut brokers {
            history.step_back(store, *writer).await?;
        }
        Ok(Backups { store: store.clone(), brokers })
    }

    /// Forgets the generations above that of the `cluster` object, if its own has the newest backup: their restore was undone by hand.
    pub fn forget_abandoned(&mut self, generation: u64) {
        if self
            .found()
            .max_by_key(|found| found.time)
            .is_some_and(|newest| newest.manifest.writer.generation == generation)
        {
            self.brokers.retain(|writer, _| writer.generation <= generation);
        }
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

    /// Replaces a broker's backup by the one before it, if there is one. Only missing objects lead further back: the copy of a busy
    /// bucket has manifests that are newer than its other objects.
    pub async fn reject(&mut self, writer: Writer, damage: StoreError) -> Result<(), StoreError> {
        let Some(history) = self.brokers.get_mut(&writer) else { return Ok(()) };
        let is_damaged = matches!(damage, StoreError::Damaged { .. });
        if is_damaged && std::mem::replace(&mut history.has_damaged_object, true) {
            history.untried.clear();
        }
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
                Err(error) if error.is_damage() => {
                    self.damage.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// The kept backups, oldest first.
pub async fn list(store: &Store) -> Result<Vec<Moment>, StoreError> {
    let manifests = manifest_keys(store).await?.into_iter().filter_map(|key| match key {
        Key::Manifest(writer, id) => Some((id.time(), writer)),
        Key::Latest(_) | Key::Data(..) => None,
    });
    let mut moments = Vec::<Moment>::new();
    for (time, Writer { generation, node }) in manifests.collect::<BTreeSet<_>>() {
        match moments.last_mut() {
            Some(last)
                if last.generation == generation
                    && time.0 - last.time.0 < MOMENT_MS
                    && !last.brokers.contains(&node) =>
            {
                last.time = time;
                last.brokers.insert(node);
            }
            _ => moments.push(Moment { time, generation, brokers: BTreeSet::from([node]) }),
        }
    }
    Ok(moments)
}

/// The last round of each broker. It changes in every interval while the broker takes backups.
pub async fn heartbeats(store: &Store) -> Result<BTreeMap<Writer, Latest>, StoreError> {
    read_latest(store, &manifest_keys(store).await?).await
}

async fn manifest_keys(store: &Store) -> Result<Vec<Key>, StoreError> {
    Ok(store.keys(MANIFESTS).await?.iter().filter_map(|key| Key::parse(key)).collect())
}

async fn read_latest(store: &Store, keys: &[Key]) -> Result<BTreeMap<Writer, Latest>, StoreError> {
    let mut found = BTreeMap::new();
    for key in keys {
        let Key::Latest(writer) = *key else { continue };
        match store.get(&key.to_string()).await {
            Ok(bytes) => found.extend(Latest::decode(&bytes).ok().map(|latest| (writer, latest))),
            Err(error) if error.is_damage() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

/// Reads and verifies a blob that a manifest of `writer` names.
pub async fn read_blob(store: &Store, writer: Writer, blob: &Blob) -> Result<Bytes, StoreError> {
    let key = blob.key(writer);
    let bytes = store.get_range(&key.to_string(), blob.range()).await?;
    blob.verify(&bytes).map_err(|error| StoreError::damaged(key, error))?;
    Ok(bytes)
}
