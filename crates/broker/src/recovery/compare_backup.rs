//! The backup is the second replica of a partition that has no other. What it has beyond the log's end becomes a hole.
//!
//! A lost disk is the same with an empty log. Such a partition has no leader until the broker reports its log, and the report waits, so
//! the election records a loss only from the end of the backup.

use std::collections::BTreeSet;
use std::sync::Arc;

use stream_log::{Log, LogError};
use stream_metadata::MetadataImage;
use stream_metadata::restore::end_of_earlier_history;
use stream_replication::Phase;
use stream_store::backup::Backups;
use stream_store::read::{Stored, StoredBatches};
use stream_store::tier::Manifests;
use stream_store_logic::backup::{Comparison, RestorePlan, Writer};
use stream_store_logic::tier::PartitionKey;
use stream_types::Offset;

use super::{advance, has_lost_disk, key_of, write_held};
use crate::broker::Broker;
use crate::features::store::backup::is_only_backed_up;
use crate::features::store::restore_log::{RestoreError, tiered_state};
use crate::storage::partitions::{Partition, blocking};

/// Keeps a sole replica from leading until it is compared with its backup. It has no role now.
pub(crate) fn await_backup(broker: &Broker, image: &MetadataImage, partition: &Partition) {
    if is_only_backed_up(broker, image, partition) {
        partition.recovery(|state| state.advance(Phase::Serving, Phase::AwaitsBackup));
    }
}

/// The sole replicas that have lost their disk, and that this process has begun to restore.
#[derive(Debug, Default)]
pub(crate) struct LostDisks(BTreeSet<PartitionKey>);

impl LostDisks {
    /// Whether the report of this replica has to wait. Begins its restore if that is due.
    pub(crate) fn delays_report(&mut self, broker: &Broker, image: &MetadataImage, partition: &Partition) -> bool {
        if partition.reader().is_none() || !has_lost_disk(broker, partition) {
            self.0.remove(&key_of(partition));
            return false;
        }
        if self.0.insert(key_of(partition)) {
            await_backup(broker, image, partition);
            partition.schedule_recovery();
        }
        partition.phase().delays_leadership()
    }
}

/// `None` if the log is not open, or the backups have nothing that it should have.
pub(super) fn compare(broker: &Broker, partition: &Partition, backups: &Backups) -> Option<(RestorePlan, Comparison)> {
    let (reader, assigned) = (partition.reader()?, super::assigned(broker, partition)?);
    let (plan, _) = broker.store.backup_of(backups, key_of(partition))?;
    // A recorded loss, a restore or a rejoin has ended that history.
    let is_given_up = partition.is_loss_accepted(Some(plan.leader_epoch)) && !has_lost_disk(broker, partition);
    if is_given_up || plan.leader_epoch > assigned.leader_epoch || !partition.is_sole_replica() {
        return None;
    }
    // The end first: an append in between only adds a later epoch behind it.
    let log_end = reader.log_end();
    let comparison = plan.compare(&reader.epochs(), log_end);
    Some((plan, comparison))
}

/// What the backups have that no repair brings back: later metadata, or records whose offsets this broker has given to others.
pub(super) fn rollback(broker: &Broker, sole: &[Arc<Partition>], backups: &Backups) -> Option<String> {
    let image = broker.image();
    let own = Writer { generation: image.store_generation(), node: broker.node_id() };
    let newest = broker.controller.newest_entry_before_start();
    if backups.found().any(|found| found.manifest.writer == own && found.manifest.metadata_offset > newest) {
        return Some("metadata that this cluster has lost".to_owned());
    }
    let has_diverged = |partition: &&Arc<Partition>| -> Option<bool> {
        let (reader, (plan, _)) = (partition.reader()?, broker.store.backup_of(backups, key_of(partition))?);
        let is_mirror = image.mirror_role(partition.topic_id, partition.id.partition).is_some();
        // `restore --in-place` has written records of its own, so such a log is no prefix of its backup either.
        let is_restored = plan.leader_epoch < end_of_earlier_history(partition.leader_epoch()) && !is_mirror;
        Some(match is_restored {
            true => {
                !has_lost_disk(broker, partition)
                    && plan.compare(&reader.epochs(), reader.log_end()) != Comparison::Complete
            }
            false => matches!(compare(broker, partition, backups)?, (_, Comparison::Overlaps(_))),
        })
    };
    let diverged = sole.iter().find(|partition| has_diverged(partition) == Some(true))?;
    Some(format!("records of {} that its log has lost", diverged.id))
}

/// Ends [`Phase::AwaitsBackup`]. The caller has the partition's turn to repair.
pub(super) async fn run(broker: &Arc<Broker>, partition: &Arc<Partition>) -> Result<(), RestoreError> {
    let mut is_restoring = has_lost_disk(broker, partition);
    match compare(broker, partition, &*broker.store.read_backups().await?) {
        Some((plan, Comparison::Shorter)) => {
            Box::pin(extend(broker, partition, &plan)).await?;
            is_restoring = true;
        }
        Some((plan, Comparison::Overlaps(from))) => set_overlap_aside(broker, partition, &plan, from).await?,
        // An earlier process may have extended it.
        Some((plan, Comparison::Complete)) if is_restoring => advance_log_start(broker, partition, &plan).await?,
        Some((_, Comparison::Complete)) | None => {}
    }
    is_restoring |= partition.reader().is_some_and(|reader| reader.holes().iter().any(|hole| hole.is_tail));
    advance(broker, partition, Phase::AwaitsBackup, if is_restoring { Phase::Restoring } else { Phase::Serving }).await;
    Ok(())
}

async fn extend(broker: &Arc<Broker>, partition: &Arc<Partition>, plan: &RestorePlan) -> Result<(), RestoreError> {
    let Some(reader) = partition.reader() else { return Ok(()) };
    let (log_end, now) = (reader.log_end(), broker.clock.wall());
    if !has_lost_disk(broker, partition) {
        tracing::error!(partition = %partition.id,
            "the log has lost its last records: it ends at offset {log_end}, and its backup at {}; they are fetched from there", plan.end);
    }
    let (log_start, log_dirs) = (plan.log_start, Arc::clone(&broker.log_dirs));
    let first = plan.pieces.first().map_or(log_start, |(_, piece)| piece.from.min(log_start));
    let is_empty = reader.size().bytes == 0 && reader.holes().is_empty();
    match plan.tiered_records().filter(|range| is_empty && log_end <= range.end) {
        // Tiered records stay where they are.
        Some(range) => {
            let key = key_of(partition);
            let (state, _) = broker.store.request(|store, _| tiered_state(Manifests::new(store), key, range)).await?;
            let reset = move |partition: &Partition, log: &mut Log| {
                Ok(log.reset_tiered(log_start, &state, now, |end| log_dirs.write_end(partition, end))?)
            };
            write_held(partition, reset).await?;
        }
        None if is_empty && log_end < first => {
            write_held(partition, move |_, log| Ok(log.truncate_fully(first, now)?)).await?;
        }
        None => {}
    }
    let (end, last_epoch) = (plan.end, plan.last_epoch());
    if reader.log_end() < end {
        write_held(partition, move |_, log| Ok(log.extend_to(end, last_epoch, now)?)).await?;
    }
    advance_log_start(broker, partition, plan).await
}

/// The checkpoint comes first. After a crash the deleted records would otherwise return, or count as missing.
async fn advance_log_start(
    broker: &Broker,
    partition: &Arc<Partition>,
    plan: &RestorePlan,
) -> Result<(), RestoreError> {
    let (log_dirs, replica, start) = (Arc::clone(&broker.log_dirs), Arc::clone(partition), plan.log_start);
    let advance = move |_: &Partition, log: &mut Log| {
        let reader = log.reader();
        log_dirs.write_log_starts(&[(replica, start.max(reader.log_start()))])?;
        reader.set_high_watermark(start);
        Ok(log.advance_log_start(start).map(drop)?)
    };
    write_held(partition, advance).await
}

/// Copies the backup's records from `from` on next to the log, which has others at their offsets. That makes them a problem.
pub(super) async fn set_overlap_aside(
    broker: &Broker,
    partition: &Partition,
    plan: &RestorePlan,
    from: Offset,
) -> Result<(), RestoreError> {
    let (mut next, mut entry) = (from.max(plan.log_start), None);
    while next < plan.end {
        let Some(reader) = partition.reader().cloned() else { return Ok(()) };
        match broker.store.read_planned(key_of(partition), plan, next).await? {
            Stored::Absent { until } => next = until,
            Stored::Batches(StoredBatches { bytes, end, .. }) => {
                let (earlier, offset) = (entry.take(), std::mem::replace(&mut next, end));
                let copy = move || reader.set_aside_batches(earlier, offset, &bytes).map_err(LogError::from);
                entry = Some(blocking(copy).await?);
            }
        }
    }
    let (Some(entry), Some(reader)) = (entry.filter(|entry| entry.bytes > 0), partition.reader().cloned()) else {
        return Ok(());
    };
    let (dir, end) = (entry.dir.clone(), plan.end);
    blocking(move || Ok(reader.mark_committed(&entry, end)?)).await?;
    tracing::error!(partition = %partition.id,
        "the log had lost offsets {from} to {} when it went on without its backup, and uses them again; the backup's records are set \
         aside in {}", end.plus(-1), dir.display());
    Ok(())
}
