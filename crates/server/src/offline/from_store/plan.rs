//! Chooses the backups to restore, and verifies every object that the restore needs. Of tiered data that is one manifest and one
//! state object for each partition.

use std::collections::BTreeSet;

use stream_log::{EpochStart, LogState};
use stream_metadata::MetadataImage;
use stream_metadata::restore::without_remote_segments;
use stream_remote::backup::{Entry, Key, Manifest, PartitionId, Piece, Writer, decompress_image, select};
use stream_remote::tier::PartitionKey;
use stream_store::backup::{Backups, Found, read_blob};
use stream_store::tier::Manifests;
use stream_store::{Store, StoreError};
use stream_types::{LeaderEpoch, NodeId, Offset, TieredRange, TopicPartition, WallMillis};

use crate::offline::error::OfflineError;

/// What a restore writes.
#[derive(Debug)]
pub(super) struct Plan {
    /// As it was backed up.
    pub(super) image: MetadataImage,
    /// The generation of the restored cluster.
    pub(super) generation: u64,
    pub(super) partitions: Vec<PartitionPlan>,
    /// The brokers whose backups are used, and the times of those.
    pub(super) backups: Vec<(NodeId, WallMillis)>,
    /// The backups are not one consistent cut.
    pub(super) may_split_transactions: bool,
    pub(super) warnings: Vec<String>,
}

/// One log.
#[derive(Debug)]
pub(super) struct PartitionPlan {
    pub(super) id: PartitionId,
    pub(super) name: TopicPartition,
    pub(super) log_start: Offset,
    /// Its end in the backup.
    pub(super) end: Offset,
    /// The offset after its last archived record.
    pub(super) archived_end: Offset,
    /// The state after its tiered records, if it has any.
    pub(super) remote: Option<LogState>,
    /// The records to download, and the broker that uploaded them.
    pub(super) pieces: Vec<(Writer, Piece)>,
    pub(super) has_backup: bool,
    /// The time of its backup, if that is older than the broker's.
    pub(super) as_of: Option<WallMillis>,
}

/// A failure, and the broker whose backup needs the object.
struct Failure(Writer, StoreError);

struct Verifier<'a> {
    store: &'a Store,
    tiered: Manifests,
    skips_damaged: bool,
    /// The blobs that an earlier attempt has read, by object and position.
    verified: BTreeSet<(Key, u64)>,
}

impl Plan {
    pub(super) async fn make(store: &Store, skips_damaged: bool) -> Result<Plan, OfflineError> {
        let owner = store.read_owner().await?;
        let mut backups = Backups::find(store).await?;
        let tiered = Manifests::new(store.clone());
        let mut verifier = Verifier { store, tiered, skips_damaged, verified: BTreeSet::new() };
        let mut plan = loop {
            let lost = backups.rejected().find(|(.., previous)| previous.is_none());
            let has_others = backups.found().next().is_some();
            if let Some((writer, damage, _)) = lost.filter(|_| !skips_damaged || !has_others) {
                return Err(OfflineError::NoIntactBackup { node: writer.node, damage: damage.clone(), skips_damaged });
            }
            match verifier.verify(&backups).await {
                Ok(Some(plan)) => break plan,
                Ok(None) => return Err(no_backup(store)),
                Err(Failure(writer, error)) if is_damage(&error) => backups.reject(writer, error).await?,
                Err(Failure(_, error)) => return Err(error.into()),
            }
        };
        if let Some(owner) = owner.as_ref().filter(|owner| owner.cluster_id != plan.image.cluster_id()) {
            return Err(OfflineError::Refused(format!(
                "the object store {} belongs to cluster {}, but its backup is that of cluster {}",
                store.url(),
                owner.cluster_id,
                plan.image.cluster_id()
            )));
        }
        let highest = owner.map(|owner| owner.generation).max(backups.generation());
        plan.generation = highest.unwrap_or(0).saturating_add(1);
        for (Writer { node, .. }, damage, previous) in backups.rejected() {
            plan.warnings.push(match previous {
                Some(_) => format!("{damage}; the previous backup of broker {node} is used instead"),
                None => format!("{damage}; no backup of broker {node} is used"),
            });
        }
        Ok(plan)
    }
}

impl PartitionPlan {
    /// The offset of the next record.
    pub(super) fn log_end(&self) -> Offset {
        self.end.max(self.archived_end)
    }

    pub(super) fn has_records(&self) -> bool {
        self.remote.is_some() || !self.pieces.is_empty()
    }

    pub(super) fn download_bytes(&self) -> u64 {
        self.pieces.iter().map(|(_, piece)| u64::from(piece.blob.size)).sum()
    }
}

impl Verifier<'_> {
    /// `None` if there is no backup.
    async fn verify(&mut self, backups: &Backups) -> Result<Option<Plan>, Failure> {
        let manifests: Vec<&Manifest> = backups.found().map(|found| &found.manifest).collect();
        let Some(selection) = select(&manifests) else { return Ok(None) };
        let metadata = selection.metadata.writer;
        let image = self.read_image(selection.metadata).await.map_err(|error| Failure(metadata, error))?;
        let mut plan = Plan {
            image: image.clone(),
            generation: 0,
            partitions: Vec::new(),
            backups: Vec::new(),
            may_split_transactions: false,
            warnings: Vec::new(),
        };
        let mut writers = BTreeSet::from([metadata]);
        for topic in image.topics().iter() {
            for index in topic.partitions.keys().copied() {
                let (id, name) = (PartitionId { topic_id: topic.id, index }, TopicPartition::new(&*topic.name, index));
                let chosen = selection.partitions.get(&id).map(|(manifest, entry)| (manifest.writer, *entry));
                writers.extend(chosen.map(|(writer, _)| writer));
                let mut partition = unverified(id, name, chosen);
                if let Some(range) = image.tiered(topic.id, index) {
                    self.add_remote(&mut plan, &mut partition, range)
                        .await
                        .map_err(|error| Failure(metadata, error))?;
                }
                self.verify_pieces(&mut partition, &mut plan.warnings).await?;
                plan.partitions.push(partition);
            }
        }
        let used: Vec<&Found> = backups.found().filter(|found| writers.contains(&found.manifest.writer)).collect();
        plan.backups = used.iter().map(|found| (found.manifest.writer.node, found.time)).collect();
        plan.may_split_transactions = used.len() > 1
            || used.iter().any(|found| !found.manifest.is_consistent)
            || plan.partitions.iter().any(|partition| partition.as_of.is_some());
        Ok(Some(plan))
    }

    async fn read_image(&self, manifest: &Manifest) -> Result<MetadataImage, StoreError> {
        let damaged = |reason| StoreError::Damaged { key: manifest.image.key(manifest.writer).to_string(), reason };
        let blob = read_blob(self.store, manifest.writer, &manifest.image).await?;
        let mut image = MetadataImage::empty(&manifest.cluster_id);
        let records = decompress_image(&blob).map_err(|error| damaged(error.to_string()))?;
        image.replay_entry(records).map_err(|error| damaged(error.to_string()))?;
        image.check().map_err(damaged)?;
        Ok(image)
    }

    /// Lets the log continue after its tiered records.
    async fn add_remote(
        &self,
        plan: &mut Plan,
        partition: &mut PartitionPlan,
        range: TieredRange,
    ) -> Result<(), StoreError> {
        let PartitionId { topic_id, index } = partition.id;
        let key = PartitionKey { topic_id, partition: index };
        partition.log_start = partition.log_start.max(range.start);
        partition.end = partition.end.max(range.end);
        partition.pieces.retain(|(_, piece)| piece.end > range.end);
        if range.end <= partition.log_start {
            return Ok(());
        }
        let manifest = match self.tiered.get(key, range).await {
            Err(error) if self.skips(&error) => {
                plan.warnings.push(format!("{error}; {} lacks its records below offset {}", partition.name, range.end));
                plan.image = without_remote_segments(&plan.image, topic_id, index, range.end)
                    .map_err(|error| StoreError::Other(error.to_string()))?;
                partition.log_start = range.end;
                return Ok(());
            }
            manifest => manifest?,
        };
        // Without the state, the log knows only the last epoch of its tiered records.
        let last_epoch = EpochStart { epoch: range.last_epoch, start_offset: range.end.plus(-1) };
        let epochs = [last_epoch].into_iter().filter(|last| last.epoch != LeaderEpoch::NONE).collect();
        let mut state = LogState { offset: range.end, epochs, ..LogState::default() };
        if let Some(last) = manifest.segments().next_back().filter(|last| last.id.end == range.end) {
            match self.tiered.state(key, &last.id).await {
                Ok(stored) => (state.epochs, state.producers) = (stored.epochs, stored.producers),
                Err(error) if self.skips(&error) => {
                    plan.warnings.push(format!("{error}; {} lacks its old leader epochs", partition.name));
                }
                Err(error) => return Err(error),
            }
        }
        partition.remote = Some(state);
        Ok(())
    }

    async fn verify_pieces(
        &mut self,
        partition: &mut PartitionPlan,
        warnings: &mut Vec<String>,
    ) -> Result<(), Failure> {
        for (count, (writer, piece)) in partition.pieces.clone().into_iter().enumerate() {
            let place = (piece.blob.key(writer), piece.blob.range().start);
            if self.verified.contains(&place) {
                continue;
            }
            match read_blob(self.store, writer, &piece.blob).await {
                Ok(_) => drop(self.verified.insert(place)),
                // Later pieces go too: they could commit a part of a transaction.
                Err(error) if self.skips(&error) => {
                    warnings.push(format!("{error}; {} lacks its records from offset {}", partition.name, piece.from));
                    partition.pieces.truncate(count);
                    break;
                }
                Err(error) => return Err(Failure(writer, error)),
            }
        }
        Ok(())
    }

    fn skips(&self, error: &StoreError) -> bool {
        self.skips_damaged && is_damage(error)
    }
}

fn unverified(id: PartitionId, name: TopicPartition, chosen: Option<(Writer, &Entry)>) -> PartitionPlan {
    let entry = chosen.map(|(_, entry)| entry);
    let pieces = chosen.iter().flat_map(|(writer, entry)| entry.pieces.iter().map(|piece| (*writer, *piece)));
    PartitionPlan {
        id,
        name,
        log_start: entry.map_or(Offset::ZERO, |entry| entry.log_start),
        end: entry.map_or(Offset::ZERO, |entry| entry.end),
        archived_end: Offset::ZERO,
        remote: None,
        pieces: pieces.collect(),
        has_backup: entry.is_some(),
        as_of: entry.and_then(|entry| entry.as_of),
    }
}

fn is_damage(error: &StoreError) -> bool {
    matches!(error, StoreError::NotFound { .. } | StoreError::Damaged { .. })
}

fn no_backup(store: &Store) -> OfflineError {
    OfflineError::Refused(format!(
        "the object store {} has no backup: brokers write backups with remote.log.storage.system.enable=true, unless \
         hanzo.backup.interval.ms is 0",
        store.url()
    ))
}
