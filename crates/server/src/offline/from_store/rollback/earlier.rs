//! Takes partitions from the backups before the horizon, and continues them to the same end.
//!
//! Compaction may have removed the value before one that is rolled back, or a prepare record. A tiered segment cannot
//! be rewritten. An application may have deleted input that it has to read again. A partition for which the earlier
//! backups are gone or damaged stays as it is.

use stream_broker::offline::restore_log::tiered_state;
use stream_broker::offline::{SHARE_STATE_TOPIC, read_image};
use stream_codec::batch::BatchHeader;
use stream_metadata::MetadataImage;
use stream_metadata::config_def::{StaticConfig, effective_topic_config};
use stream_metadata::image::is_internal_topic;
use stream_metadata::restore::set_remote_segments;
use stream_store::backup::{Backups, Catalog, PieceReader};
use stream_store::tier::Manifests;
use stream_store::{Store, StoreError, unless_damaged};
use stream_store_logic::backup::{Entry, Manifest, PartitionId, RestorePlan, Writer, select};
use stream_store_logic::tier::PartitionKey;
use stream_types::{Offset, TieredRange};

use super::super::downloads::Downloads;
use super::super::plan::{PartitionPlan, Plan};
use super::{Horizon, SegmentReader};

/// The backups from before the horizon.
struct Earlier {
    image: MetadataImage,
    generation: u64,
    at_horizon: Backups,
    /// The same backup checkpoints, with all of their tails.
    continued: Backups,
}

/// A log start that has risen since the horizon.
#[derive(Clone, Copy, Debug)]
pub(in super::super) struct Deletion {
    log_start: Offset,
    /// How many pieces were added for the records below it.
    pieces: usize,
}

impl Deletion {
    /// Deletes the records again.
    pub(in super::super) fn repeat(self, records: &mut RestorePlan) {
        records.log_start = self.log_start;
        records.pieces.drain(..self.pieces);
    }
}

/// `newest` are the backups of the plan, whose metadata is of this `generation`.
pub(in super::super) async fn go_back(
    store: &Store,
    config: &StaticConfig,
    newest: &Backups,
    generation: u64,
    plan: &mut Plan,
) -> Result<(), StoreError> {
    let Some(horizon) = plan.horizon else { return Ok(()) };

    // Damage to an earlier backup is no reason to reject the newest.
    let Some(earlier) = unless_damaged(Earlier::find(store, horizon, generation).await)?.flatten() else {
        return Ok(());
    };

    let has_transactions = plan.has_transactions();
    for partition in &mut plan.partitions {
        let topic: &str = &partition.name.topic;
        let is_tiered = plan.image.tiered(partition.id.topic_id, partition.id.index).is_some();
        let is_compacted = effective_topic_config(&plan.image, config, topic).cleanup_policy.compact;
        let is_rewritten = has_transactions || is_internal_topic(topic);

        let gone_back = if partition.complete_until.is_none() || ((is_tiered || is_compacted) && !is_rewritten) {
            Ok(true)
        } else if is_tiered {
            earlier.lower_tier(store, horizon, &mut plan.image, partition).await
        } else if is_compacted || topic == SHARE_STATE_TOPIC {
            earlier.undo_compaction(&plan.reader, newest, partition).await
        } else {
            earlier.undo_deletion(&plan.reader, partition).await
        };
        partition.has_history = unless_damaged(gone_back)? == Some(true);
    }
    Ok(())
}

impl Earlier {
    async fn find(store: &Store, horizon: Horizon, generation: u64) -> Result<Option<Earlier>, StoreError> {
        let Ok(point) = Catalog::read(store).await?.at(horizon.settled()) else { return Ok(None) };
        let at_horizon = Backups::find_skipping_damaged(store, Some(&point)).await?;

        let manifests: Vec<&Manifest> = at_horizon.found().map(|found| &found.manifest).collect();
        let selection = select(&manifests).filter(|selection| selection.metadata.writer.generation == generation);
        let Some(selection) = selection else { return Ok(None) };
        let image = read_image(store, selection.metadata).await?;

        let continued = Backups::find_skipping_damaged(store, Some(&point.with_tails_until(horizon.newest()))).await?;
        Ok(Some(Earlier { image, generation, at_horizon, continued }))
    }

    /// Replaces the partition's pieces by those from before the horizon and their continuation. Whether it could.
    async fn undo_compaction(
        &self,
        reader: &PieceReader,
        newest: &Backups,
        partition: &mut PartitionPlan,
    ) -> Result<bool, StoreError> {
        let id = partition.id;
        let Some(mut records) = self.base(id) else { return Ok(false) };
        let end = partition.records.end;
        if records.end >= end {
            return Ok(records.end == end);
        }

        // The tails come first, because they were uploaded before any compaction. A backup that may lack a tombstone
        // for one of the earlier records would bring its key back.
        for backups in [&self.continued, newest] {
            let mut entries = self.entries(backups, id);
            entries.retain(|(_, entry)| entry.tombstone_horizon <= records.end);
            records.continue_with(&entries);
        }
        if records.end < end {
            return Ok(false);
        }

        // Share state is deleted behind snapshots, which may now be dropped.
        let mut log_start = partition.records.log_start;
        if partition.name.topic == SHARE_STATE_TOPIC {
            log_start = log_start.min(records.log_start);
        }
        records.pieces.retain(|(_, piece)| piece.end > log_start && piece.from < end);
        records.pieces.last_mut().into_iter().for_each(|(_, last)| last.end = last.end.min(end));

        if records.pieces != partition.records.pieces {
            verify(reader, id, &records).await?;
            partition.records.pieces = records.pieces;
            partition.is_from_earlier = true;
        }
        partition.records.log_start = log_start;
        Ok(true)
    }

    /// Adds the records that were deleted since the horizon. Whether it could.
    async fn undo_deletion(&self, reader: &PieceReader, partition: &mut PartitionPlan) -> Result<bool, StoreError> {
        let log_start = partition.records.log_start;
        let Some(mut records) = self.base(partition.id).filter(|base| base.log_start < log_start) else {
            return Ok(true);
        };

        let kept_from = partition.records.pieces.first().map_or(log_start, |(_, first)| first.from);
        records.continue_with(&self.entries(&self.continued, partition.id));
        if records.end < kept_from {
            return Ok(false);
        }

        records.pieces.retain(|(_, piece)| piece.from < kept_from);
        records.pieces.last_mut().into_iter().for_each(|(_, last)| last.end = last.end.min(kept_from));
        verify(reader, partition.id, &records).await?;

        partition.deletion = Some(Deletion { log_start, pieces: records.pieces.len() });
        partition.records.log_start = records.log_start;
        partition.records.pieces.splice(..0, records.pieces);
        Ok(true)
    }

    /// The partition at the horizon. `None` if it existed without a backup.
    fn base(&self, id: PartitionId) -> Option<RestorePlan> {
        let entries = self.entries(&self.at_horizon, id);
        if let Some((writer, entry)) = entries.iter().max_by_key(|(_, entry)| (entry.leader_epoch, entry.end)) {
            return Some(RestorePlan::new(*writer, entry));
        }

        let existed = self.image.topics().by_id(id.topic_id).is_some_and(|topic| topic.partition(id.index).is_some());
        (!existed).then(RestorePlan::default)
    }

    fn entries(&self, backups: &Backups, id: PartitionId) -> Vec<(Writer, Entry)> {
        let manifests = backups.found().map(|found| &found.manifest);
        let own = manifests.filter(|manifest| manifest.writer.generation == self.generation);
        own.filter_map(|manifest| Some((manifest.writer, manifest.entry(id)?.clone()))).collect()
    }

    /// Ends the partition's tiered records where they ended at the horizon, and has the later segments downloaded.
    /// Whether it could.
    async fn lower_tier(
        &self,
        store: &Store,
        horizon: Horizon,
        image: &mut MetadataImage,
        partition: &mut PartitionPlan,
    ) -> Result<bool, StoreError> {
        let key = PartitionKey { topic_id: partition.id.topic_id, partition: partition.id.index };
        let Some(newest) = image.tiered(key.topic_id, key.partition) else { return Ok(true) };
        let earlier = self.image.tiered(key.topic_id, key.partition);
        let log_start = partition.records.log_start.max(newest.start);
        let from = earlier.map_or(log_start, |range| range.end.max(log_start));
        if from >= newest.end {
            return Ok(true);
        }

        let manifests = Manifests::new(store.clone());
        let manifest = manifests.get(key, newest).await?;
        let segments: Vec<_> = manifest.segments().filter(|segment| segment.end > from).copied().collect();
        if segments.first().is_none_or(|first| first.id.base > from) {
            return Ok(false);
        }

        // Everything is read before the plan changes, so that damage leaves it as it was.
        let mut scan = partition.new_scan(horizon, image);
        let earlier = earlier.filter(|range| range.end > log_start);
        if let Some(range) = earlier {
            let (state, None) = tiered_state(manifests, key, range).await? else { return Ok(false) };
            scan.skip_tiered(&state);
        }
        let mut reader = SegmentReader::new(store, partition.id, &segments);
        let mut start = None;
        while let Some((stored, end)) = reader.next().await? {
            start = start.or_else(|| Some(BatchHeader::parse(&stored.bytes).ok()?.base_offset));
            scan.add(&stored.bytes, end);
        }

        // A range without an end is what a partition has after tiering was disabled.
        let none = TieredRange { start: Offset::NONE, end: Offset::NONE, bytes: 0, segments: 0, ..newest };
        if set_remote_segments(image, key.topic_id, key.partition, &earlier.unwrap_or(none)).is_err() {
            return Ok(false);
        }
        partition.records.skip_tiered(newest);
        partition.records.tiered = earlier;
        partition.segments = segments;
        partition.segments_start = start;
        partition.scan = Some(scan);
        partition.is_from_earlier = true;
        Ok(true)
    }
}

async fn verify(reader: &PieceReader, id: PartitionId, records: &RestorePlan) -> Result<(), StoreError> {
    let pieces = records.pieces.iter().map(|(writer, piece)| (id, *writer, *piece));
    let mut downloads = Downloads::new(reader, "verified", pieces.collect());
    for _ in &records.pieces {
        if let Some(damage) = downloads.take().await?.damage {
            return Err(damage);
        }
    }
    Ok(())
}
