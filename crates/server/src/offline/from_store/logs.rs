//! Writes the logs of a restore, and ends the transactions that are open in them.
//!
//! The coordinator would end those that it knows. But in a cluster its backup may be older or newer than a partition's,
//! and a transaction that it does not know would stay open for ever.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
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
use stream_coordinator::transaction::TxnState;
use stream_disk::Disk;
use stream_log::offset_checkpoint::{self, Checkpoint, LOG_START, RECOVERY_POINT};
use stream_log::{Log, LogConfig, OpenTransaction, log_dir};
use stream_metadata::config_def::StaticConfig;
use stream_store::Store;
use stream_store::tier::Manifests;
use stream_store_logic::backup::{BackupTimes, LastTransaction, Outcome};
use stream_store_logic::tier::PartitionKey;
use stream_types::{Now, PartitionIndex, ProducerEpoch, ProducerId, TopicPartition, Uuid, WallMillis};

use super::downloads::Downloads;
use super::plan::{PartitionPlan, Plan};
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
    /// Those that the coordinator had decided to commit, each with the time of its coordinator's backup.
    prepared: BTreeMap<ProducerId, (LastTransaction, RangeInclusive<WallMillis>)>,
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
        if is_state(&partition.name) {
            transactions.note_prepared(partition, newest_states(&**disk, &log)?.into_values());
        }

        written.load = (written.load.0 + partition.records.piece_bytes(), written.load.1 + 1);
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
    Ok(match (&partition.remote, partition.records.pieces.first()) {
        (Some(state), _) => {
            Log::create_tiered(disk, dir, topic_id, config, partition.records.log_start, state, now.wall)?
        }
        (None, Some((_, first))) => Log::create_at(disk, dir, topic_id, config, first.from, now.wall)?,
        (None, None) => Log::create_at(disk, dir, topic_id, config, partition.log_end(), now.wall)?,
    })
}

/// Appends the pieces, and then an empty batch if the log is to continue at a higher offset.
fn fill(
    store: &Store,
    downloads: &mut Downloads,
    log: &mut Log,
    partition: &PartitionPlan,
    skips_damaged: bool,
    now: Now,
) -> Result<(), OfflineError> {
    let reader = log.reader();
    let name = &partition.name;
    let mut can_continue = true;
    for (_, piece) in &partition.records.pieces {
        // Taken even if it is not appended: all partitions share one ordered queue of downloads.
        let stored = store.block_on(downloads.take())?;
        let stored = if skips_damaged { stored } else { stored.complete()? };
        if !can_continue {
            continue;
        }

        let mut aborted = Vec::new();
        can_continue = append_piece(log, name, &stored, piece.end, now, &mut aborted)?;
        for OpenTransaction { producer_id, first_offset, .. } in aborted {
            print_line(&format!(
                "warning: in {name}, the transaction of producer {producer_id} from offset {first_offset} may have \
                 lost its marker, and is aborted although it may have been committed"
            ));
        }
        if !can_continue {
            print_line(&format!(
                "warning: {name} lacks all its records from offset {}, because the damage may have taken the marker of \
                 a transaction",
                reader.log_end()
            ));
        }
    }

    if reader.log_end() < partition.log_end() {
        let empty = BatchBuilder::new().last_offset_delta(0).build().map_err(OfflineError::write)?;
        append_at(log, &partition.name, &empty, partition.log_end().plus(-1), now)?;
    }
    Ok(())
}

impl Transactions {
    fn note_prepared(&mut self, partition: &PartitionPlan, states: impl Iterator<Item = TransactionLogValue>) {
        for state in states.filter(|state| state.transaction_status == TxnState::PrepareCommit as i8) {
            self.prepared.insert(ProducerId(state.producer_id), (prepared_commit(&state), partition.backed_up.clone()));
        }
    }

    /// In a backup of another time than the coordinator's, the open transaction may be an earlier or a later one.
    fn outcome(&self, partition: &PartitionPlan, open: &OpenTransaction) -> Outcome {
        let Some((last, coordinator)) = self.prepared.get(&open.producer_id) else { return Outcome::Abort };
        let times = BackupTimes { log: partition.backed_up.clone(), coordinator: Some(*coordinator.end()) };
        Outcome::of(open, &partition.name, Some(last), (*coordinator != partition.backed_up).then_some(&times))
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

/// The transaction whose commit the backup of its coordinator has prepared.
fn prepared_commit(state: &TransactionLogValue) -> LastTransaction {
    let topics = state.transaction_partitions.iter().flatten();
    let partitions = topics
        .flat_map(|one| one.partition_ids.iter().map(|index| TopicPartition::new(&*one.topic, PartitionIndex(*index))));
    LastTransaction {
        producer_id: ProducerId(state.producer_id),
        producer_epoch: ProducerEpoch(state.producer_epoch),
        bumps_epoch: state.client_transaction_version >= 2,
        outcome: Outcome::Commit,
        started: WallMillis(state.transaction_start_timestamp_ms),
        partitions: Some(partitions.collect()),
    }
}
