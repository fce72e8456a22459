//! Makes a plan of one choice of backups, and verifies every object that it needs. Of tiered data that is one manifest
//! and one state object for each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use stream_admin::time::format_moment;
use stream_broker::offline::read_image;
use stream_broker::offline::restore_log::{last_epoch_only, tiered_state};
use stream_metadata::config_def::StaticConfig;
use stream_store::backup::{Backups, Found, StoredPiece};
use stream_store::tier::Manifests;
use stream_store::{Concurrent, Store, StoreError};
use stream_store_logic::backup::{Key, Manifest, PartitionId, Piece, Writer, raise_epochs, select};
use stream_store_logic::tier::PartitionKey;
use stream_types::{LeaderEpoch, Offset, TopicPartition};

use super::RestoreOptions;
use super::downloads::Downloads;
use super::inconsistent::GroupOffsets;
use super::plan::Plan;
use super::rollback::{RollbackPolicy, RolledBack, earlier};
use super::space::SpaceCheck;

/// A failure, and the broker whose backup needs the object.
pub(super) struct Failure(pub(super) Writer, pub(super) StoreError);

pub(super) struct Verifier<'a> {
    store: &'a Store,
    config: &'a StaticConfig,
    space: &'a SpaceCheck,
    tiered: Manifests,
    skips_damaged: bool,
    policy: RollbackPolicy,
    /// The blobs that an earlier attempt has read, by object and position.
    verified: BTreeSet<(Key, u64)>,
    /// The groups in those blobs.
    group_offsets: GroupOffsets,
}

impl<'a> Verifier<'a> {
    pub(super) fn new(
        store: &'a Store,
        config: &'a StaticConfig,
        space: &'a SpaceCheck,
        options: RestoreOptions,
    ) -> Verifier<'a> {
        Verifier {
            store,
            config,
            space,
            tiered: Manifests::new(store.clone()),
            skips_damaged: options.skip_damaged,
            policy: options.rollback,
            verified: BTreeSet::new(),
            group_offsets: GroupOffsets::default(),
        }
    }

    /// `None` if there is no backup.
    pub(super) async fn verify(&mut self, backups: &Backups) -> Result<Option<Plan>, Failure> {
        let manifests: Vec<&Manifest> = backups.found().map(|found| &found.manifest).collect();
        let Some(selection) = select(&manifests) else { return Ok(None) };
        let metadata = selection.metadata.writer;
        let image = read_image(self.store, selection.metadata).await.map_err(|error| Failure(metadata, error))?;

        let mut plan = Plan {
            image,
            generation: 0,
            partitions: Vec::new(),
            backups: Vec::new(),
            horizon: None,
            policy: self.policy,
            rolled_back: RolledBack::default(),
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
            tiered_transactions: Vec::new(),
        };

        let writers = plan.add_partitions(&selection, backups, self.config);
        let used: Vec<&Found> = backups.found().filter(|found| writers.contains(&found.manifest.writer)).collect();

        plan.horizon = plan.find_horizon(&used);
        if self.policy != RollbackPolicy::Declined {
            let gone_back = earlier::go_back(self.store, self.config, backups, metadata.generation, &mut plan);
            Box::pin(gone_back).await.map_err(|error| Failure(metadata, error))?;
        }

        // Before the pieces are measured and verified, because this drops those whose records are tiered.
        self.add_remote(&mut plan).await.map_err(|error| Failure(metadata, error))?;
        self.space.warn(&plan);

        plan.begin_scans();
        self.verify_pieces(&mut plan).await?;
        plan.end_scans();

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
        let mut unread = Vec::new();
        for (index, partition) in plan.partitions.iter().enumerate() {
            let is_unread = |(_, writer, piece): &(PartitionId, Writer, Piece)| {
                let is_verified = self.verified.contains(&location(*writer, piece))
                    || plan.reader.is_verified(piece.blob.key(*writer));
                partition.scan.is_some() || !is_verified
            };
            unread.extend(partition.downloads().filter(is_unread).map(|download| (index, download)));
        }

        let mut downloads = Downloads::new(&plan.reader, "verified", unread.iter().map(|(_, it)| *it).collect());
        let mut last_pieces = BTreeMap::new();
        for (index, (id, writer, piece)) in unread {
            let stored = downloads.take().await.and_then(|it| if self.skips_damaged { Ok(it) } else { it.complete() });
            let stored = stored.map_err(|error| Failure(writer, error))?;

            let partition = &mut plan.partitions[index];
            partition.scan.iter_mut().for_each(|scan| scan.add(&stored.bytes, piece.end));
            if !plan.is_continuous {
                self.group_offsets.add(&plan.image, &partition.name, &stored.bytes, piece.end);
            }

            // Where the pieces of two backups overlap, the second begins with earlier epochs.
            let before = last_pieces.get(&id).filter(|(_, end)| *end <= piece.from);
            let last_epoch = before.map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch);
            last_pieces.insert(id, (stored.last_epoch_below(piece.end).unwrap_or(last_epoch), piece.end));

            // A piece with a warning is not remembered, so that the next attempt warns of it too.
            let warnings = damage_warnings(&partition.name, piece.blob.key(writer), &stored, last_epoch);
            if warnings.is_empty() {
                self.verified.insert(location(writer, &piece));
            } else {
                plan.has_damaged_piece = true;
                plan.warnings.extend(warnings);
            }
        }

        plan.group_offsets = self.group_offsets.clone();
        Ok(())
    }

    fn skips(&self, error: &StoreError) -> bool {
        self.skips_damaged && error.is_damage()
    }
}

/// What is wrong with a piece from `object`, which follows a batch of `last_epoch`.
fn damage_warnings(name: &TopicPartition, object: Key, stored: &StoredPiece, last_epoch: LeaderEpoch) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(offset) = stored.wrong_epoch.or_else(|| Some(raise_epochs(&stored.bytes, last_epoch)?.1)) {
        warnings.push(format!(
            "the batch at offset {offset} of {name} has a wrong leader epoch in the object {object}; it gets that of \
             its neighbours, so no record is lost"
        ));
    }

    if let Some(error) = &stored.damage {
        let lacks = |absent: &Range<Offset>| {
            format!("{error}; {name} lacks its records from offset {} to {}", absent.start, absent.end.plus(-1))
        };
        warnings.extend(stored.absent.iter().map(lacks));
        if stored.absent.is_empty() {
            warnings.push(format!("{error}; other objects have the same records of {name}, so none is lost"));
        }
    }
    warnings
}
