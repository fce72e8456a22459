//! Finds the newest manifest of each broker, continues it with its tail, and steps back to an earlier one when it turns
//! out to be damaged.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_store_logic::backup::{BackupId, Blob, Entry, Key, Latest, MANIFESTS, Manifest, PartitionId, Writer};
use stream_types::WallMillis;

use super::catalog::PointInTime;
use super::reader::PieceReader;
use super::replay::{Replayed, TailCache};
use super::spool::Spool;
use crate::error::unless_damaged;
use crate::{Owner, Store, StoreError};

/// The backups in a store.
#[derive(Clone, Debug)]
pub struct Backups {
    store: Store,
    brokers: BTreeMap<Writer, History>,
    /// `None` if only the checkpoints are wanted.
    tails: Option<Tails>,
    /// The first checkpoint after the point in time.
    next_checkpoint: Option<WallMillis>,
    /// The point in time, and each broker's first backup checkpoint after it.
    following: Option<(WallMillis, Vec<Manifest>)>,
}

#[derive(Clone, Debug)]
struct Tails {
    cache: TailCache,
    until: Option<WallMillis>,
}

/// The backup of one broker that is to be restored.
#[derive(Clone, Debug)]
pub struct Found {
    /// Its manifest, with the tail applied.
    pub manifest: Manifest,
    /// When the broker last found it to be current.
    pub time: WallMillis,
    /// The first object of its tail that could not be read.
    pub tail_damage: Option<StoreError>,
    /// The first round of its tail after the point in time.
    next_round: Option<WallMillis>,
    /// Later than `time`, if that round shows that the broker was idle in between.
    complete_at: WallMillis,
    uncovered_since: BTreeMap<PartitionId, WallMillis>,
}

impl Found {
    /// Up to this time, the backup has all that this broker has committed in the partition.
    pub fn complete_until(&self, id: PartitionId) -> WallMillis {
        self.uncovered_since.get(&id).copied().unwrap_or(self.complete_at)
    }
}

#[derive(Clone, Debug, Default)]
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
    /// Reads the newest intact backup of each broker, up to a point in time.
    pub async fn find(store: &Store, point: Option<&PointInTime>) -> Result<Backups, StoreError> {
        let tails = Tails { cache: TailCache::default(), until: point.map(|point| point.at) };
        Backups::read(store, point, Some(tails)).await
    }

    /// The same with every intact record: a damaged object of a tail does not end it. Reads only the headers of those
    /// objects.
    pub async fn find_skipping_damaged(store: &Store, point: Option<&PointInTime>) -> Result<Backups, StoreError> {
        let tails = Tails { cache: TailCache::skipping_damaged(), until: point.map(|point| point.at) };
        Backups::read(store, point, Some(tails)).await
    }

    /// Either of those for `restore`, which keeps in `spool` what does not fit into memory.
    pub async fn find_for_restore(
        store: &Store,
        point: Option<&PointInTime>,
        skips_damaged: bool,
        spool: &Spool,
    ) -> Result<Backups, StoreError> {
        let tails = Tails { cache: TailCache::with_spool(skips_damaged, spool), until: point.map(|point| point.at) };
        let mut backups = Backups::read(store, point, Some(tails)).await?;

        let Some(point) = point else { return Ok(backups) };
        let mut following = Vec::new();
        for (writer, id) in &point.following {
            following.extend(unless_damaged(read_manifest(store, *writer, *id).await)?);
        }
        backups.following = Some((point.at, following));
        Ok(backups)
    }

    /// The point in time, if a later backup shows that the partition got no records between this entry and then.
    pub fn idle_until(&self, writer: Writer, entry: &Entry) -> Option<WallMillis> {
        let (at, following) = self.following.as_ref()?;
        let is_unchanged = |manifest: &Manifest| {
            manifest.writer.generation == writer.generation
                && manifest.entry(entry.id).is_some_and(|later| later.end == entry.end && later.as_of.is_none())
        };
        following.iter().any(is_unchanged).then_some(*at)
    }

    /// As [`Backups::find`] without the tails, which is far less to read.
    pub async fn checkpoints(store: &Store) -> Result<Backups, StoreError> {
        Backups::read(store, None, None).await
    }

    async fn read(store: &Store, point: Option<&PointInTime>, tails: Option<Tails>) -> Result<Backups, StoreError> {
        let keys = manifest_keys(store).await?;
        let at = point.map_or(WallMillis(i64::MAX), |point| point.at);
        let mut brokers = BTreeMap::<Writer, History>::new();
        for (writer, latest) in read_latest(store, &keys).await? {
            // If the listing lacks it, it is read all the same, and reported as missing.
            let untried = BTreeSet::from([latest.id]);
            let latest = Some(Latest { time: latest.time.min(at), ..latest });
            brokers.insert(writer, History { untried, latest, ..History::default() });
        }

        for key in keys {
            if let Key::Manifest(writer, id) = key {
                brokers.entry(writer).or_default().untried.insert(id);
            }
        }

        for (writer, history) in &mut brokers {
            history.untried.retain(|id| point.is_none_or(|point| Some(id) <= point.last.get(writer)));
        }
        brokers.retain(|_, history| !history.untried.is_empty());

        for (writer, history) in &mut brokers {
            history.step_back(store, *writer, tails.as_ref()).await?;
        }
        Ok(Backups {
            store: store.clone(),
            brokers,
            tails,
            next_checkpoint: point.and_then(|point| point.next),
            following: None,
        })
    }

    /// Reads their pieces. It has the objects of the tails that were read.
    pub fn reader(&self) -> PieceReader {
        PieceReader::with_tails(&self.store, self.tails.as_ref().map(|tails| tails.cache.clone()).unwrap_or_default())
    }

    /// Forgets the generations above that of the `cluster` object, if its own has the newest backup: their restore was
    /// undone by hand.
    pub fn forget_abandoned(&mut self, generation: u64) {
        let newest = self.found().max_by_key(|found| found.time);
        if newest.is_some_and(|newest| newest.manifest.writer.generation == generation) {
            self.brokers.retain(|writer, _| writer.generation <= generation);
        }
    }

    /// The first time after the point in time that can be restored.
    pub fn next_point(&self) -> Option<WallMillis> {
        self.found().filter_map(|found| found.next_round).chain(self.next_checkpoint).min()
    }

    /// The highest generation that has written a backup.
    pub fn generation(&self) -> Option<u64> {
        self.brokers.keys().next_back().map(|writer| writer.generation)
    }

    /// The current choice for each broker that has an intact manifest.
    pub fn found(&self) -> impl Iterator<Item = &Found> {
        self.brokers.values().filter_map(|history| history.current.as_ref())
    }

    /// The entries of a partition that `owner` has written, that of the latest leader first. Another generation may
    /// have other records with the same offsets and leader epochs.
    pub fn entries(&self, owner: &Owner, id: PartitionId) -> Vec<(&Found, &Entry)> {
        let own = self.found().filter(|Found { manifest, .. }| {
            manifest.cluster_id == owner.cluster_id && manifest.writer.generation == owner.generation
        });
        let mut entries: Vec<_> = own.filter_map(|found| Some((found, found.manifest.entry(id)?))).collect();
        entries.sort_by_key(|(_, entry)| Reverse((entry.leader_epoch, entry.end)));
        entries
    }

    /// The brokers of the highest generation whose newest backup was rejected: why, and the backup that replaces it.
    pub fn rejected(&self) -> impl Iterator<Item = (Writer, &StoreError, Option<&Found>)> {
        let brokers = self.brokers.iter().filter(|(writer, _)| Some(writer.generation) == self.generation());
        brokers.filter_map(|(writer, history)| Some((*writer, history.damage.as_ref()?, history.current.as_ref())))
    }

    /// Replaces a broker's backup by the one before it, if there is one. Only missing objects lead further back: the
    /// copy of a busy bucket has manifests that are newer than its other objects.
    pub async fn reject(&mut self, writer: Writer, damage: StoreError) -> Result<(), StoreError> {
        let Some(history) = self.brokers.get_mut(&writer) else { return Ok(()) };
        if matches!(damage, StoreError::Damaged { .. }) {
            if history.has_damaged_object {
                history.untried.clear();
            }
            history.has_damaged_object = true;
        }

        history.damage.get_or_insert(damage);
        history.step_back(&self.store, writer, self.tails.as_ref()).await
    }
}

impl History {
    async fn step_back(&mut self, store: &Store, writer: Writer, tails: Option<&Tails>) -> Result<(), StoreError> {
        self.current = None;
        while let Some(id) = self.untried.pop_last() {
            match read_manifest(store, writer, id).await {
                Ok(mut manifest) => {
                    let time = self.latest.filter(|latest| latest.id == id).map_or(manifest.time, |latest| latest.time);
                    let replayed = match tails {
                        Some(Tails { cache, until }) => Box::pin(cache.replay(store, &mut manifest, *until)).await?,
                        None => Replayed::default(),
                    };

                    manifest.partitions.retain(|entry| !entry.is_placeholder());
                    let time = time.max(replayed.complete_at.unwrap_or(time));
                    self.current = Some(Found {
                        manifest,
                        time,
                        tail_damage: replayed.damage,
                        next_round: replayed.next,
                        complete_at: time.max(replayed.idle_until.unwrap_or(time)),
                        uncovered_since: replayed.uncovered_since,
                    });
                    break;
                }
                // Only damage leads to an older backup. An outage of the store must not cost records.
                Err(error) if error.is_damage() => {
                    self.damage.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Reads and validates one manifest.
pub async fn read_manifest(store: &Store, writer: Writer, id: BackupId) -> Result<Manifest, StoreError> {
    let key = Key::Manifest(writer, id);
    Manifest::decode(&store.get(&key.to_string()).await?, writer, id).map_err(|error| StoreError::damaged(key, error))
}

pub(super) async fn manifest_keys(store: &Store) -> Result<Vec<Key>, StoreError> {
    Ok(store.keys(MANIFESTS).await?.iter().filter_map(|key| Key::parse(key)).collect())
}

pub(super) async fn read_latest(store: &Store, keys: &[Key]) -> Result<BTreeMap<Writer, Latest>, StoreError> {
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
