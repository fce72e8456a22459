//! Writes the logs of a restore, and ends the transactions that are open in them.
//!
//! The coordinator would end those that it knows. But in a cluster its backup may be older or newer than a partition's,
//! and a transaction that it does not know would stay open for ever. The plan has the outcomes for that case.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use stream_broker::offline::TRANSACTIONS_TOPIC;
use stream_broker::offline::TopicSettings;
use stream_broker::offline::data_dir::DataDir;
use stream_broker::offline::restore_log::{TieredOutcomes, append_at, append_piece, end_open_transactions};
use stream_client::clock;
use stream_codec::batch::BatchBuilder;
use stream_codec::stored::transaction::TransactionLogValue;
use stream_config::ServerConfig;
use stream_disk::Disk;
use stream_log::offset_checkpoint::{self, Checkpoint, LOG_START, RECOVERY_POINT};
use stream_log::{Log, LogConfig, OpenTransaction, log_dir};
use stream_metadata::config_def::StaticConfig;
use stream_store::Store;
use stream_store::backup::StoredPiece;
use stream_store::tier::Manifests;
use stream_store_logic::backup::{LastTransaction, Outcome};
use stream_store_logic::tier::PartitionKey;
use stream_types::{Now, Offset, PartitionIndex, ProducerId, TopicPartition, Uuid, WallMillis};

use super::downloads::Downloads;
use super::plan::{PartitionPlan, Plan};
use super::rollback::{Decision, SegmentReader};
use crate::offline::error::OfflineError;
use crate::offline::fence_producers::newest_states;
use crate::offline::stopped_node::print_line;

/// The log directory of each partition.
pub(super) type Directories = BTreeMap<(Uuid, PartitionIndex), Uuid>;

/// How many transactions got their markers here.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ended {
    pub(super) committed: usize,
    pub(super) aborted: usize,
}

#[derive(Debug, Default)]
struct Transactions {
    /// Those that the coordinator had decided to commit, if the backup is one consistent cut.
    prepared: BTreeMap<ProducerId, LastTransaction>,
    /// The producers that got markers, and whether these commit.
    ended: BTreeSet<(ProducerId, bool)>,
}

/// What is written to one log directory.
#[derive(Clone, Debug, Default)]
struct Written {
    /// Bytes and partitions.
    load: (u64, usize),
    starts: Checkpoint,
    ends: Checkpoint,
}

pub(super) fn write_all(
    config: &ServerConfig,
    store: &Store,
    disk: &Arc<dyn Disk>,
    data_dir: &DataDir,
    plan: &Plan,
) -> Result<(Directories, Ended), OfflineError> {
    let static_config = StaticConfig::new(config.node_id, config.static_config());
    let now = Now { wall: WallMillis(clock::wall_millis()), ..Now::default() };
    let mut written = vec![Written::default(); data_dir.log_dirs.len()];
    let mut directories = Directories::new();
    let mut transactions = Transactions::default();

    // The transaction state comes first, because it decides how the open transactions of the other logs end.
    let (states, others): (Vec<_>, Vec<_>) = plan.partitions.iter().partition(|one| is_state(&one.name));
    let pieces = states.iter().chain(&others).flat_map(|partition| partition.downloads());
    let mut downloads = Downloads::new(&plan.reader, "downloaded", pieces.collect());

    for partition in states.into_iter().chain(others) {
        let emptiest = data_dir.log_dirs.iter().zip(&mut written).min_by_key(|(_, written)| written.load);
        let (dir, written) = emptiest.expect("a node has a log directory");

        let settings = TopicSettings::of(config, &static_config, &plan.image, &partition.name.topic);
        let log_config = LogConfig { tail_cache_bytes_max: 0, ..settings.log };
        let mut log = create(disk, &log_dir::partition_dir(&dir.path, &partition.name), partition, log_config, now)?;
        fill(store, &mut downloads, &mut log, partition, plan.skips_damaged, now)?;
        log.restore_append_times(now, &partition.records.append_times).map_err(OfflineError::write)?;

        let outcomes = tiered_outcomes(store, plan, partition, &log)?;
        transactions.end_open(&mut log, partition, &outcomes, now)?;
        if is_state(&partition.name) && plan.horizon.is_none() {
            transactions.note_prepared(newest_states(&**disk, &log)?.into_values());
        }

        written.load = (written.load.0 + partition.local_bytes(), written.load.1 + 1);
        written.starts.insert(partition.name.clone(), partition.records.log_start.max(log.reader().log_start()));
        written.ends.insert(partition.name.clone(), log.close()?);
        directories.insert((partition.id.topic_id, partition.id.index), dir.id);
    }

    for (dir, written) in data_dir.log_dirs.iter().zip(&written) {
        offset_checkpoint::write(&**disk, &dir.path, LOG_START, &written.starts)?;
        offset_checkpoint::write(&**disk, &dir.path, RECOVERY_POINT, &written.ends)?;
    }

    let committed = transactions.ended.iter().filter(|(_, is_commit)| *is_commit).count();
    Ok((directories, Ended { committed, aborted: transactions.ended.len() - committed }))
}

/// The store is read only for a log with an open transaction that began in its tiered records.
fn tiered_outcomes(
    store: &Store,
    plan: &Plan,
    partition: &PartitionPlan,
    log: &Log,
) -> Result<TieredOutcomes, OfflineError> {
    if partition.remote.is_none() {
        return Ok(TieredOutcomes::default());
    }

    let key = PartitionKey { topic_id: partition.id.topic_id, partition: partition.id.index };
    let range = plan.image.tiered(key.topic_id, key.partition);
    match (range, log.reader().oldest_open_transaction()) {
        (Some(range), Some(open)) if open.first_offset < range.end => {
            Ok(store.block_on(TieredOutcomes::load(Manifests::new(store.clone()), key, range))?)
        }
        _ => Ok(TieredOutcomes::default()),
    }
}

fn is_state(partition: &TopicPartition) -> bool {
    *partition.topic == *TRANSACTIONS_TOPIC
}

fn create(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    partition: &PartitionPlan,
    config: LogConfig,
    now: Now,
) -> Result<Log, OfflineError> {
    let disk = Arc::clone(disk);
    let topic_id = partition.id.topic_id;
    if let Some(state) = &partition.remote {
        return Ok(Log::create_tiered(disk, dir, topic_id, config, partition.records.log_start, state, now.wall)?);
    }

    let first_piece = partition.records.pieces.first().map(|(_, piece)| piece.from);
    let start = partition.segments_start.or(first_piece).unwrap_or(partition.log_end());
    Ok(Log::create_at(disk, dir, topic_id, config, start, now.wall)?)
}

/// Appends the segments and the pieces, and then an empty batch if the log is to continue at a higher offset.
fn fill(
    store: &Store,
    downloads: &mut Downloads,
    log: &mut Log,
    partition: &PartitionPlan,
    skips_damaged: bool,
    now: Now,
) -> Result<(), OfflineError> {
    let reader = log.reader();
    let mut can_continue = true;

    let mut segments = SegmentReader::new(store, partition.id, &partition.segments);
    while let Some((stored, end)) = store.block_on(segments.next())? {
        can_continue = can_continue && append_changed(log, partition, stored, end, now)?;
    }

    for (_, piece) in &partition.records.pieces {
        // Taken even if it is not appended: all partitions share one ordered queue of downloads.
        let stored = store.block_on(downloads.take())?;
        let stored = if skips_damaged { stored } else { stored.complete()? };
        can_continue = can_continue && append_changed(log, partition, stored, piece.end, now)?;
    }

    if reader.log_end() < partition.log_end() {
        let empty = BatchBuilder::new().last_offset_delta(0).build().map_err(OfflineError::write)?;
        append_at(log, &partition.name, &empty, partition.log_end().plus(-1), now)?;
    }
    Ok(())
}

/// Appends the batches below `end`, with the partition's changes. `false` if the log has to end within them.
fn append_changed(
    log: &mut Log,
    partition: &PartitionPlan,
    stored: StoredPiece,
    end: Offset,
    now: Now,
) -> Result<bool, OfflineError> {
    let name = &partition.name;
    let bytes = partition.changes.apply(&stored.bytes).map_err(OfflineError::write)?;
    let mut aborted = Vec::new();
    let can_continue = append_piece(log, name, &StoredPiece { bytes, ..stored }, end, now, &mut aborted)?;

    for OpenTransaction { producer_id, first_offset, .. } in aborted {
        print_line(&format!(
            "warning: in {name}, the transaction of producer {producer_id} from offset {first_offset} may have lost its \
             marker, and is aborted although it may have been committed"
        ));
    }
    if !can_continue {
        print_line(&format!(
            "warning: {name} lacks all its records from offset {}, because the damage may have taken the marker of a \
             transaction",
            log.reader().log_end()
        ));
    }
    Ok(can_continue)
}

impl Transactions {
    fn note_prepared(&mut self, states: impl Iterator<Item = TransactionLogValue>) {
        for state in states {
            let Some(decision) = Decision::of(&state).filter(|decision| decision.is_commit) else { continue };
            let last = LastTransaction {
                producer_id: decision.producer_id,
                producer_epoch: decision.producer_epoch,
                bumps_epoch: decision.bumps_epoch,
                outcome: Outcome::Commit,
                started: WallMillis(state.transaction_start_timestamp_ms),
                partitions: Some(decision.partitions),
            };
            self.prepared.insert(last.producer_id, last);
        }
    }

    fn outcome(&self, partition: &PartitionPlan, open: &OpenTransaction) -> Outcome {
        if partition.changes.committed.contains(&open.producer_id) {
            return Outcome::Commit;
        }
        Outcome::of(open, &partition.name, self.prepared.get(&open.producer_id), None)
    }

    fn end_open(
        &mut self,
        log: &mut Log,
        partition: &PartitionPlan,
        tiered: &TieredOutcomes,
        now: Now,
    ) -> Result<(), OfflineError> {
        let ended = end_open_transactions(log, &partition.name, now, tiered, |open| self.outcome(partition, open))?;
        self.ended.extend(ended.iter().map(|(open, outcome)| (open.producer_id, *outcome == Outcome::Commit)));
        Ok(())
    }
}
