//! Chooses the backups to restore, and verifies every object that the restore needs. Of tiered data that is one
//! manifest and one state object for each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use stream_admin::time::format_moment;
use stream_broker::offline::TRANSACTIONS_TOPIC;
use stream_broker::offline::restore_log::{last_epoch_only, tiered_state};
use stream_broker::offline::{ambiguity, read_image, shortfall};
use stream_client::clock;
use stream_log::LogState;
use stream_metadata::MetadataImage;
use stream_store::backup::{Backups, Catalog, Found, PieceReader, Spool, signs_of_life};
use stream_store::tier::Manifests;
use stream_store::{Concurrent, Store, StoreError};
use stream_store_logic::backup::{
    Entry, Key, Manifest, PartitionId, Piece, RestorePlan, Selection, Writer, raise_epochs, select,
};
use stream_store_logic::tier::PartitionKey;
use stream_types::{LeaderEpoch, NodeId, Offset, TopicPartition, WallMillis};

use super::RestoreOptions;
use super::downloads::Downloads;
use super::inconsistent::GroupOffsets;
use super::partial::Activity;
use super::space::SpaceCheck;
use crate::offline::error::OfflineError;

/// Plans that are made while a running cluster deletes the objects of the previous one.
const ATTEMPTS_MAX: usize = 4;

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
    /// The transactional producers, if so.
    pub(super) activity: Activity,
    /// They have the records of every topic.
    pub(super) is_continuous: bool,
    /// The groups in them, if they do not.
    pub(super) group_offsets: GroupOffsets,
    /// It has what has been read of their tails.
    pub(super) reader: PieceReader,
    /// `--skip-damaged`
    pub(super) skips_damaged: bool,
    pub(super) warnings: Vec<String>,
    /// The damage because of which it has less than the newest backup had. The warnings say the same.
    pub(super) losses: Vec<String>,
    /// Whether any piece was read from other objects, only in part, or with a wrong leader epoch.
    pub(super) has_damaged_piece: bool,
    /// Why it is older than `--at`.
    pub(super) shortfall: Option<String>,
    /// The generation in the names of the segments that were tiered after the backup. Release 0.3.0 puts none there.
    pub(super) naming_generation: u64,
    /// Which of those segments are restored, and which are not.
    pub(super) later: Vec<String>,
    pub(super) unused: Vec<String>,
    /// The unused segments that the restored cluster will replace and delete.
    pub(super) unused_logs: Vec<String>,
}

/// One log.
#[derive(Debug)]
pub(super) struct PartitionPlan {
    pub(super) id: PartitionId,
    pub(super) name: TopicPartition,
    pub(super) records: RestorePlan,
    /// The offset after its last archived record.
    pub(super) archived_end: Offset,
    /// The state after its tiered records, if it has any.
    pub(super) remote: Option<LogState>,
    pub(super) has_backup: bool,
    /// The time of its backup, if that is older than the broker's.
    pub(super) as_of: Option<WallMillis>,
    /// It was as in its backup during this time.
    pub(super) backed_up: RangeInclusive<WallMillis>,
}

/// A failure, and the broker whose backup needs the object.
struct Failure(Writer, StoreError);

struct Verifier<'a> {
    store: &'a Store,
    space: &'a SpaceCheck,
    tiered: Manifests,
    skips_damaged: bool,
    /// The blobs that an earlier attempt has read, by object and position.
    verified: BTreeSet<(Key, u64)>,
    /// The transactions in those blobs.
    activity: Activity,
    /// The groups in those blobs.
    group_offsets: GroupOffsets,
}

impl Plan {
    pub(super) fn has_transactions(&self) -> bool {
        self.partitions.iter().any(|one| *one.name.topic == *TRANSACTIONS_TOPIC && one.has_records())
    }

    pub(super) async fn make(
        store: &Store,
        options: RestoreOptions,
        spool: &Spool,
        space: &SpaceCheck,
    ) -> Result<Plan, OfflineError> {
        for _ in 1..ATTEMPTS_MAX {
            let before = signs_of_life(store).await?;
            match Box::pin(Plan::attempt(store, options, spool, space)).await {
                // A running cluster has let the chosen backups expire, and has written newer ones.
                Err(OfflineError::NoIntactBackup { damage: StoreError::NotFound { .. }, .. })
                    if signs_of_life(store).await? != before => {}
                plan => return plan,
            }
        }

        Box::pin(Plan::attempt(store, options, spool, space)).await
    }

    async fn attempt(
        store: &Store,
        options: RestoreOptions,
        spool: &Spool,
        space: &SpaceCheck,
    ) -> Result<Plan, OfflineError> {
        let skips_damaged = options.skip_damaged;
        let owner = store.read_owner().await?;
        let point = match options.at {
            Some(at) => {
                Some(Catalog::read(store).await?.at(at).map_err(|times| OfflineError::Refused(ambiguity(at, times)))?)
            }
            None => None,
        };

        let mut backups = Backups::find_for_restore(store, point.as_ref(), skips_damaged, spool).await?;
        if let Some(owner) = &owner {
            backups.forget_abandoned(owner.generation);
        }

        let mut verifier = Verifier::new(store, space, skips_damaged);

        // Each rejection replaces a backup by an older one or by none, so the loop ends.
        let mut plan = loop {
            let lost = backups.rejected().find(|(.., previous)| previous.is_none());
            let has_others = backups.found().next().is_some();
            if let Some((writer, damage, _)) = lost
                && (!skips_damaged || !has_others)
            {
                return Err(OfflineError::NoIntactBackup { node: writer.node, damage: damage.clone(), skips_damaged });
            }

            match verifier.verify(&backups).await {
                Ok(Some(plan)) => break plan,
                Ok(None) => return Err(no_backup(store, options.at)),
                Err(Failure(writer, error)) if error.is_damage() => backups.reject(writer, error).await?,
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

        // Above every generation that the store knows, so that the new cluster's keys are its own.
        let highest = owner.map(|owner| owner.generation).max(store.used_generation().await?);
        plan.generation = highest.unwrap_or(0).saturating_add(1);

        for (Writer { node, .. }, damage, previous) in backups.rejected() {
            plan.losses.push(damage.to_string());
            plan.warnings.push(match previous {
                Some(_) => format!("{damage}; the previous backup of broker {node} is used instead"),
                None => format!("{damage}; no backup of broker {node} is used"),
            });
        }

        let requested = options.at.map(|at| at.min(WallMillis(clock::wall_millis())));
        let reached = plan.backup_time();
        plan.shortfall = requested.and_then(|at| shortfall(at, reached, backups.next_point()));
        Ok(plan)
    }

    /// Adds every partition of the image. Returns the brokers whose backups are used.
    fn add_partitions(&mut self, selection: &Selection<'_>, backups: &Backups) -> BTreeSet<Writer> {
        let metadata = selection.metadata.writer;
        let mut writers = BTreeSet::from([metadata]);
        let periods: BTreeMap<Writer, RangeInclusive<WallMillis>> =
            backups.found().map(|found| (found.manifest.writer, found.manifest.time..=found.time)).collect();

        for topic in self.image.topics().iter() {
            for index in topic.partitions.keys().copied() {
                let id = PartitionId { topic_id: topic.id, index };
                let name = TopicPartition::new(&*topic.name, index);
                let chosen = selection.partitions.get(&id).map(|(manifest, entry)| (manifest.writer, *entry));
                writers.extend(chosen.map(|(writer, _)| writer));

                if let Some((Writer { generation, .. }, entry)) = chosen
                    && generation != metadata.generation
                    && topic.partition(index).is_some_and(|assigned| assigned.leader_epoch < entry.leader_epoch)
                {
                    self.warnings.push(format!(
                        "{name} comes from generation {generation}, which another copy of the cluster wrote; `--at` \
                         selects an earlier backup"
                    ));
                }

                let writer = chosen.map_or(metadata, |(writer, _)| writer);
                self.partitions.push(unverified(id, name, chosen, periods[&writer].clone()));
            }
        }
        writers
    }

    /// The time of the oldest backup that is used.
    pub(super) fn backup_time(&self) -> WallMillis {
        self.backups.iter().map(|(_, time)| *time).min().expect("the metadata is from a backup")
    }
}

impl PartitionPlan {
    /// The offset of the next record.
    pub(super) fn log_end(&self) -> Offset {
        self.records.end.max(self.archived_end)
    }

    pub(super) fn has_records(&self) -> bool {
        self.remote.is_some() || !self.records.pieces.is_empty()
    }

    pub(super) fn downloads(&self) -> impl Iterator<Item = (PartitionId, Writer, Piece)> {
        self.records.pieces.iter().map(|(writer, piece)| (self.id, *writer, *piece))
    }
}

impl<'a> Verifier<'a> {
    fn new(store: &'a Store, space: &'a SpaceCheck, skips_damaged: bool) -> Verifier<'a> {
        Verifier {
            store,
            space,
            tiered: Manifests::new(store.clone()),
            skips_damaged,
            verified: BTreeSet::new(),
            activity: Activity::default(),
            group_offsets: GroupOffsets::default(),
        }
    }

    /// `None` if there is no backup.
    async fn verify(&mut self, backups: &Backups) -> Result<Option<Plan>, Failure> {
        let manifests: Vec<&Manifest> = backups.found().map(|found| &found.manifest).collect();
        let Some(selection) = select(&manifests) else { return Ok(None) };
        let metadata = selection.metadata.writer;
        let image = read_image(self.store, selection.metadata).await.map_err(|error| Failure(metadata, error))?;

        let mut plan = Plan {
            image,
            generation: 0,
            partitions: Vec::new(),
            backups: Vec::new(),
            may_split_transactions: false,
            activity: Activity::default(),
            is_continuous: selection.metadata.tail.is_some(),
            group_offsets: GroupOffsets::default(),
            reader: backups.reader(),
            skips_damaged: self.skips_damaged,
            warnings: Vec::new(),
            losses: Vec::new(),
            has_damaged_piece: false,
            shortfall: None,
            naming_generation: selection.metadata.first_time.map_or(0, |_| metadata.generation),
            later: Vec::new(),
            unused: Vec::new(),
            unused_logs: Vec::new(),
        };

        let writers = plan.add_partitions(&selection, backups);

        // Before the pieces are measured and verified, because this drops those whose records are tiered.
        self.add_remote(&mut plan).await.map_err(|error| Failure(metadata, error))?;
        self.space.warn(&plan);

        let used: Vec<&Found> = backups.found().filter(|found| writers.contains(&found.manifest.writer)).collect();
        plan.may_split_transactions = used.len() > 1
            || used.iter().any(|found| !found.manifest.is_consistent)
            || plan.partitions.iter().any(|partition| partition.as_of.is_some());
        self.verify_pieces(&mut plan).await?;

        plan.backups = used.iter().map(|found| (found.manifest.writer.node, found.time)).collect();
        for Found { manifest, time, tail_damage, .. } in &used {
            let Some(damage) = tail_damage else { continue };
            plan.losses.push(damage.to_string());

            let node = manifest.writer.node;
            let time = format_moment(time.0);
            plan.warnings.push(if self.skips_damaged {
                format!("{damage}; the backup of broker {node} lacks what is in it")
            } else {
                format!("{damage}; the backup of broker {node} ends before it, at {time}")
            });
        }
        Ok(Some(plan))
    }

    /// Lets the logs continue after their tiered records.
    async fn add_remote(&self, plan: &mut Plan) -> Result<(), StoreError> {
        let mut tiered = Vec::new();
        let mut requests = Vec::new();
        for partition in &mut plan.partitions {
            let key = PartitionKey { topic_id: partition.id.topic_id, partition: partition.id.index };
            let Some(range) = plan.image.tiered(key.topic_id, key.partition) else { continue };
            partition.records.skip_tiered(range);
            if range.end > partition.records.log_start {
                tiered.push((partition, range));
                requests.push((self.tiered.clone(), key, range));
            }
        }

        let mut states =
            Concurrent::new(requests.into_iter().map(|(tiered, key, range)| tiered_state(tiered, key, range)));
        for (partition, range) in tiered {
            match states.take().await {
                Ok((state, None)) => partition.remote = Some(state),
                Ok((state, Some(error))) if self.skips_damaged => {
                    plan.warnings.push(format!("{error}; {} lacks its old leader epochs", partition.name));
                    partition.remote = Some(state);
                }
                // The range stays committed. Without it, the broker would delete the intact segments.
                Err(error) if self.skips(&error) => {
                    let name = &partition.name;
                    plan.warnings.push(format!(
                        "{error}; {name} cannot serve its records below offset {} until you put the object back, or \
                         run `hanzo-stream cluster accept-loss {name}`",
                        range.end
                    ));
                    partition.remote = Some(last_epoch_only(range));
                }
                Ok((_, Some(error))) | Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn verify_pieces(&mut self, plan: &mut Plan) -> Result<(), Failure> {
        let location = |writer: Writer, piece: &Piece| (piece.blob.key(writer), piece.blob.range().start);
        let needs_activity = plan.may_split_transactions && plan.image.topic(TRANSACTIONS_TOPIC).is_some();
        let mut unread = Vec::new();
        for partition in &plan.partitions {
            let is_unread = |(_, writer, piece): &(PartitionId, Writer, Piece)| {
                let is_verified_tail = plan.reader.is_verified(piece.blob.key(*writer));
                !self.verified.contains(&location(*writer, piece)) && (needs_activity || !is_verified_tail)
            };
            unread.extend(partition.downloads().filter(is_unread).map(|download| (&partition.name, download)));
        }

        let mut downloads = Downloads::new(&plan.reader, "verified", unread.iter().map(|(_, it)| *it).collect());
        let mut last_epochs = BTreeMap::new();
        for (name, (id, writer, piece)) in unread {
            let stored = downloads.take().await.and_then(|it| if self.skips_damaged { Ok(it) } else { it.complete() });
            let stored = stored.map_err(|error| Failure(writer, error))?;
            if needs_activity {
                self.activity.add(name, &stored.bytes, piece.end);
            }
            if !plan.is_continuous {
                self.group_offsets.add(&plan.image, name, &stored.bytes, piece.end);
            }

            let last_epoch = last_epochs.entry(id).or_insert(LeaderEpoch::NONE);
            let wrong_epoch = stored.wrong_epoch.or_else(|| Some(raise_epochs(&stored.bytes, *last_epoch)?.1));
            *last_epoch = stored.last_epoch_below(piece.end).unwrap_or(*last_epoch);
            if let Some(offset) = wrong_epoch {
                plan.has_damaged_piece = true;
                plan.warnings.push(format!(
                    "the batch at offset {offset} of {name} has a wrong leader epoch in the object {}; it gets that of \
                     its neighbours, so no record is lost",
                    piece.blob.key(writer)
                ));
            }

            let Some(error) = stored.damage else {
                // A piece with a warning is not remembered, so that the next attempt warns of it too.
                if wrong_epoch.is_none() {
                    self.verified.insert(location(writer, &piece));
                }
                continue;
            };

            plan.has_damaged_piece = true;
            let lacks = |absent: &Range<Offset>| {
                format!("{error}; {name} lacks its records from offset {} to {}", absent.start, absent.end.plus(-1))
            };
            plan.warnings.extend(stored.absent.iter().map(lacks));
            if stored.absent.is_empty() {
                plan.warnings.push(format!("{error}; other objects have the same records of {name}, so none is lost"));
            }
        }

        plan.activity = self.activity.clone();
        plan.group_offsets = self.group_offsets.clone();
        Ok(())
    }

    fn skips(&self, error: &StoreError) -> bool {
        self.skips_damaged && error.is_damage()
    }
}

/// The broker's backup was current during `period`.
fn unverified(
    id: PartitionId,
    name: TopicPartition,
    chosen: Option<(Writer, &Entry)>,
    period: RangeInclusive<WallMillis>,
) -> PartitionPlan {
    let entry = chosen.map(|(_, entry)| entry);
    let as_of = entry.and_then(|entry| entry.as_of);
    PartitionPlan {
        id,
        name,
        records: chosen.map(|(writer, entry)| RestorePlan::new(writer, entry)).unwrap_or_default(),
        archived_end: Offset::ZERO,
        remote: None,
        has_backup: entry.is_some(),
        as_of,
        backed_up: as_of.map_or(period, |time| time..=time),
    }
}

fn no_backup(store: &Store, at: Option<WallMillis>) -> OfflineError {
    if let Some(at) = at {
        let url = store.url();
        let at = format_moment(at.0);
        return OfflineError::Refused(format!(
            "the object store {url} has no backup up to {at}: see `hanzo-stream backup list`"
        ));
    }

    OfflineError::Refused(format!(
        "the object store {} has no backup: brokers write none with hanzo.backup.interval.ms=0, or with \
         hanzo.backup.continuous=false and no tiered storage",
        store.url()
    ))
}
