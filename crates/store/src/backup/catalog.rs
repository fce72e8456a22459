//! A summary of every kept backup. Only the manifests have the times for certain, so all of them are read.

use std::collections::{BTreeMap, BTreeSet};

use stream_store_logic::backup::{AmbiguousTime, BackupId, Blob, Key, Manifest, UndoCause, Writer, backup_at};
use stream_types::{NodeId, Uuid, WallMillis};

use super::find::{manifest_keys, read_latest, read_manifest};
use crate::{Concurrent, Store, StoreError};

/// The backups of different brokers within this time are listed together (milliseconds).
const MOMENT_MS: i64 = 2_000;

/// The backups in a store, in the order of their writers and ids.
#[derive(Debug)]
pub struct Catalog(Vec<Summary>);

/// One backup.
#[derive(Clone, Debug)]
pub struct Summary {
    /// Its broker.
    pub writer: Writer,
    /// Its id.
    pub id: BackupId,
    /// The time of its cut.
    pub time: WallMillis,
    /// Its metadata; `None` if the manifest is damaged or missing.
    pub image: Option<Blob>,
    /// The changes that it can undo.
    pub changes: Vec<Change>,
}

/// A change that has deleted records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The name of the topic.
    pub topic: String,
    /// Its id.
    pub topic_id: Uuid,
    /// When a broker saw the change.
    pub time: WallMillis,
    /// What it was.
    pub cause: UndoCause,
}

/// A time, and the last backup of each broker up to it.
#[derive(Clone, Debug)]
pub struct PointInTime {
    pub(super) at: WallMillis,
    pub(super) last: BTreeMap<Writer, BackupId>,
    /// The backup after each of those.
    pub(super) following: Vec<(Writer, BackupId)>,
    /// The time of the first backup after it.
    pub(super) next: Option<WallMillis>,
}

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

impl PointInTime {
    /// The same backup checkpoints, with their tails up to a later time.
    #[must_use]
    pub fn with_tails_until(&self, at: WallMillis) -> PointInTime {
        PointInTime { at, ..self.clone() }
    }
}

impl Catalog {
    /// Holds one manifest for each concurrent request.
    pub async fn read(store: &Store) -> Result<Catalog, StoreError> {
        let keys = manifest_keys(store).await?;
        // If the listing lacks the newest, it is read all the same.
        let newest = read_latest(store, &keys).await?.into_iter().map(|(writer, latest)| (writer, latest.id));
        let listed = keys.iter().filter_map(|key| match *key {
            Key::Manifest(writer, id) => Some((writer, id)),
            _ => None,
        });
        let all: BTreeSet<(Writer, BackupId)> = listed.chain(newest).collect();
        let requests: Vec<_> = all.iter().map(|&(writer, id)| summarize(store.clone(), writer, id)).collect();
        let (mut requests, mut summaries) = (Concurrent::new(requests.into_iter()), Vec::new());
        for _ in &all {
            summaries.push(requests.take().await?);
        }
        Ok(Catalog(summaries))
    }

    /// All backups.
    pub fn summaries(&self) -> &[Summary] {
        &self.0
    }

    /// The backups of each broker.
    pub fn by_writer(&self) -> impl Iterator<Item = &[Summary]> {
        self.0.chunk_by(|one, next| one.writer == next.writer)
    }

    /// Selects by the recorded times.
    ///
    /// # Errors
    /// When a broker's clock showed that time twice.
    pub fn at(&self, at: WallMillis) -> Result<PointInTime, AmbiguousTime> {
        let mut last = BTreeMap::new();
        let mut following = Vec::new();
        for backups in self.by_writer() {
            let times: Vec<_> = backups.iter().map(|backup| (backup.id, backup.time)).collect();
            let Some(id) = backup_at(&times, at)? else { continue };
            last.insert(backups[0].writer, id);
            following.extend(backups.iter().find(|backup| backup.id > id).map(|backup| (backup.writer, backup.id)));
        }

        Ok(PointInTime {
            at,
            last,
            following,
            next: self.0.iter().map(|backup| backup.time).filter(|time| *time > at).min(),
        })
    }

    /// In the order in which they were taken.
    pub fn moments(&self) -> Vec<Moment> {
        let mut backups: Vec<&Summary> = self.0.iter().collect();
        backups.sort_by_key(|backup| (backup.id.time(), backup.writer));
        let mut moments = Vec::<Moment>::new();
        for &Summary { writer: Writer { generation, node }, time, .. } in backups {
            match moments.last_mut() {
                Some(last)
                    if last.generation == generation
                        && time.0.abs_diff(last.time.0) < MOMENT_MS.unsigned_abs()
                        && !last.brokers.contains(&node) =>
                {
                    last.time = last.time.max(time);
                    last.brokers.insert(node);
                }
                _ => moments.push(Moment { time, generation, brokers: BTreeSet::from([node]) }),
            }
        }
        moments
    }
}

async fn summarize(store: Store, writer: Writer, id: BackupId) -> Result<Summary, StoreError> {
    let Manifest { time, image, undo, .. } = match read_manifest(&store, writer, id).await {
        Err(error) if error.is_damage() => {
            return Ok(Summary { writer, id, time: id.time(), image: None, changes: Vec::new() });
        }
        manifest => manifest?,
    };
    let changes = undo.into_iter().map(|undo| Change {
        topic: undo.topic.name,
        topic_id: undo.topic.id,
        time: undo.time,
        cause: undo.cause,
    });
    Ok(Summary { writer, id, time, image: Some(image), changes: changes.collect() })
}
