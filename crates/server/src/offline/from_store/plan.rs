//! Chooses the backups to restore, and says what each log gets from them.

use std::collections::{BTreeMap, BTreeSet};

use stream_admin::time::format_moment;
use stream_broker::offline::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, ambiguity, contents, shortfall};
use stream_client::clock;
use stream_log::LogState;
use stream_metadata::MetadataImage;
use stream_metadata::config_def::StaticConfig;
use stream_metadata::features::is_durable_by_default;
use stream_metadata::image::is_internal_topic;
use stream_store::backup::{Backups, Catalog, Found, PieceReader, Spool, signs_of_life};
use stream_store::{Store, StoreError};
use stream_store_logic::backup::{Contents, Entry, PartitionId, Piece, RestorePlan, Selection, Writer};
use stream_store_logic::tier::RemoteSegment;
use stream_types::{NodeId, Offset, TieredRange, TopicPartition, WallMillis};

use super::RestoreOptions;
use super::inconsistent::GroupOffsets;
use super::rollback::earlier::Deletion;
use super::rollback::verdict::{self, MarkerTime, Verdict};
use super::rollback::{Changes, Horizon, LogScan, RollbackPolicy, RolledBack};
use super::space::SpaceCheck;
use super::verifier::{Failure, Verifier};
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
    /// `None` if the backups are one consistent cut.
    pub(super) horizon: Option<Horizon>,
    pub(super) policy: RollbackPolicy,
    pub(super) rolled_back: RolledBack,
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
    /// The partitions whose segments from long after the backup are unused, because they have transactions.
    pub(super) tiered_transactions: Vec<TopicPartition>,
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
    /// Its backup has all that was committed before this time. `None` if its records are not backed up.
    pub(super) complete_until: Option<WallMillis>,
    /// Tiered segments that are written to the disk, before the pieces.
    pub(super) segments: Vec<RemoteSegment>,
    /// The offset of their first batch.
    pub(super) segments_start: Option<Offset>,
    /// Neither compaction nor tiering keeps anything after the horizon from being rolled back.
    pub(super) has_history: bool,
    /// For that, some of its records are from earlier backups or from `segments`.
    pub(super) is_from_earlier: bool,
    /// One since the horizon, which is undone if anything is rolled back.
    pub(super) deletion: Option<Deletion>,
    /// While the plan is made.
    pub(super) scan: Option<LogScan>,
    pub(super) changes: Changes,
}

impl Plan {
    pub(super) fn has_transactions(&self) -> bool {
        self.partitions.iter().any(|one| *one.name.topic == *TRANSACTIONS_TOPIC && one.has_records())
    }

    /// Whether the objects of the backup say what the restored logs have.
    pub(super) fn is_as_stored(&self) -> bool {
        !self.has_damaged_piece
            && self.rolled_back.is_empty()
            && self.partitions.iter().all(PartitionPlan::is_as_stored)
    }

    pub(super) async fn make(
        store: &Store,
        config: &StaticConfig,
        options: RestoreOptions,
        spool: &Spool,
        space: &SpaceCheck,
    ) -> Result<Plan, OfflineError> {
        for _ in 1..ATTEMPTS_MAX {
            let before = signs_of_life(store).await?;
            match Box::pin(Plan::attempt(store, config, options, spool, space)).await {
                // A running cluster has let the chosen backups expire, and has written newer ones.
                Err(OfflineError::NoIntactBackup { damage: StoreError::NotFound { .. }, .. })
                    if signs_of_life(store).await? != before => {}
                plan => return plan,
            }
        }

        Box::pin(Plan::attempt(store, config, options, spool, space)).await
    }

    async fn attempt(
        store: &Store,
        config: &StaticConfig,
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

        let mut verifier = Verifier::new(store, config, space, options);

        // Each rejection replaces a backup by an older one or by none, so the loop ends.
        let mut plan = loop {
            let lost = backups.rejected().find(|(.., previous)| previous.is_none());
            let has_others = backups.found().next().is_some();
            if let Some((writer, damage, _)) = lost
                && (!skips_damaged || !has_others)
            {
                return Err(OfflineError::NoIntactBackup { node: writer.node, damage: damage.clone(), skips_damaged });
            }

            match Box::pin(verifier.verify(&backups)).await {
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
    pub(super) fn add_partitions(
        &mut self,
        selection: &Selection<'_>,
        backups: &Backups,
        config: &StaticConfig,
    ) -> BTreeSet<Writer> {
        let metadata = selection.metadata.writer;
        let mut writers = BTreeSet::from([metadata]);
        let found: BTreeMap<Writer, &Found> = backups.found().map(|found| (found.manifest.writer, found)).collect();

        for topic in self.image.topics().iter() {
            let has_records = contents(&self.image, config, self.is_continuous, &topic.name) != Contents::Bounds;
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

                // A new leader may have committed records that it has not uploaded yet.
                let leader = topic.partition(index).and_then(|assigned| assigned.leader);
                let by_leader = leader.and_then(|node| found.get(&Writer { node, ..metadata }));
                let by_entry = chosen.map(|(writer, entry)| entry.as_of.unwrap_or(found[&writer].complete_until(id)));
                let complete_until = by_entry.into_iter().chain(by_leader.map(|it| it.complete_until(id))).min();
                let complete_until = complete_until.max(chosen.and_then(|(writer, it)| backups.idle_until(writer, it)));

                self.partitions.push(unverified(id, name, chosen, complete_until.filter(|_| has_records)));
            }
        }
        writers
    }

    /// `None` if the `used` backups are one consistent cut.
    pub(super) fn find_horizon(&self, used: &[&Found]) -> Option<Horizon> {
        let is_one_cut = matches!(used, [only] if only.manifest.is_consistent)
            && self.partitions.iter().all(|partition| partition.as_of.is_none());
        if is_one_cut {
            return None;
        }

        let times = || self.partitions.iter().filter_map(|partition| partition.complete_until);
        let newest = times().chain(used.iter().map(|found| found.time)).max()?;
        let has_one_clock = used.len() == 1 && self.image.brokers().count() == 1;
        Some(Horizon::new(times().min().unwrap_or(newest), newest, has_one_clock))
    }

    /// Begins the scans of the logs that can have something to roll back.
    pub(super) fn begin_scans(&mut self) {
        let Some(horizon) = self.horizon else { return };
        let has_transactions = self.image.topic(TRANSACTIONS_TOPIC).is_some();

        for partition in self.partitions.iter_mut().filter(|partition| partition.scan.is_none()) {
            if has_transactions || is_internal_topic(&partition.name.topic) {
                let mut scan = partition.new_scan(horizon, &self.image);
                partition.remote.iter().for_each(|state| scan.skip_tiered(state));
                partition.scan = Some(scan);
            }
        }
    }

    /// Turns the scans into the changes of each log.
    pub(super) fn end_scans(&mut self) {
        let Some(horizon) = self.horizon else { return };
        let logs: Vec<_> = self.partitions.iter().map(PartitionPlan::scanned).collect();

        // No broker of release 0.9.0 runs at that level.
        let marker_time = if is_durable_by_default(&self.image) { MarkerTime::Decision } else { MarkerTime::Unknown };
        let mut verdict = Verdict::new(horizon, &logs, marker_time);
        let rolls_back = self.policy != RollbackPolicy::Declined;
        if rolls_back {
            verdict.roll_back();
        }

        let (changes, rolled_back) = verdict.changes(rolls_back);
        self.rolled_back = rolled_back;
        for (partition, changes) in self.partitions.iter_mut().zip(changes) {
            partition.changes = changes;
            partition.scan = None;
            if let Some(deletion) = partition.deletion.take_if(|_| self.rolled_back.is_empty()) {
                deletion.repeat(&mut partition.records);
            }
        }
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
        self.remote.is_some() || !self.records.pieces.is_empty() || !self.segments.is_empty()
    }

    /// The size of the records that are downloaded.
    pub(super) fn local_bytes(&self) -> u64 {
        self.records.piece_bytes() + self.segments.iter().map(|segment| segment.size).sum::<u64>()
    }

    /// Leaves all its records to tiered storage, which has more than the backup.
    pub(super) fn continue_after(&mut self, range: TieredRange, state: LogState) {
        self.records.skip_tiered(range);
        self.remote = Some(state);
        self.segments.clear();
        self.changes = Changes::default();
    }

    fn is_as_stored(&self) -> bool {
        !self.is_from_earlier && self.changes.is_empty()
    }

    /// It skips what a mirror has copied, because those transactions were decided in its source.
    pub(super) fn new_scan(&self, horizon: Horizon, image: &MetadataImage) -> LogScan {
        let copied_end = if image.is_mirror(&self.name.topic) {
            Some(Offset(i64::MAX))
        } else {
            image.mirror_partition(self.id.topic_id, self.id.index).copied_end
        };
        let mut scan = LogScan::new(horizon, &self.name.topic, copied_end.unwrap_or(Offset::ZERO), self.has_history);

        if self.name.topic == OFFSETS_TOPIC {
            image.archived_topics().for_each(|(topic, settings)| scan.keep_archive_group(topic, settings.group));
        }
        scan
    }

    fn scanned(&self) -> verdict::Log<'_> {
        verdict::Log {
            name: &self.name,
            complete_until: self.complete_until,
            tiered_end: self.remote.as_ref().map_or(Offset::ZERO, |state| state.offset),
            end: self.records.end,
            scan: self.scan.as_ref(),
        }
    }

    pub(super) fn downloads(&self) -> impl Iterator<Item = (PartitionId, Writer, Piece)> {
        self.records.pieces.iter().map(|(writer, piece)| (self.id, *writer, *piece))
    }
}

fn unverified(
    id: PartitionId,
    name: TopicPartition,
    chosen: Option<(Writer, &Entry)>,
    complete_until: Option<WallMillis>,
) -> PartitionPlan {
    let entry = chosen.map(|(_, entry)| entry);
    PartitionPlan {
        id,
        name,
        records: chosen.map(|(writer, entry)| RestorePlan::new(writer, entry)).unwrap_or_default(),
        archived_end: Offset::ZERO,
        remote: None,
        has_backup: entry.is_some(),
        as_of: entry.and_then(|entry| entry.as_of),
        complete_until,
        segments: Vec::new(),
        segments_start: None,
        has_history: false,
        is_from_earlier: false,
        deletion: None,
        scan: None,
        changes: Changes::default(),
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
