//! Writes the logs of a restore, and ends the transactions that are open in them.
//!
//! The coordinator would end those that it knows. But in a cluster its backup may be older or newer than a partition's, and a
//! transaction that it does not know would stay open for ever.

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
use stream_coordinator::transaction::TxnState;
use stream_log::checkpoint::{self, Checkpoint, LOG_START, RECOVERY_POINT};
use stream_log::disk::Disk;
use stream_log::{Log, LogConfig, OpenTransaction, log_dir};
use stream_metadata::config_def::StaticConfig;
use stream_remote::tier::PartitionKey;
use stream_store::Store;
use stream_store::tier::Manifests;
use stream_types::{Now, PartitionIndex, ProducerId, TopicPartition, Uuid, WallMillis};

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
    /// Those that the coordinator had decided to commit.
    prepared: BTreeMap<ProducerId, TransactionLogValue>,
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
    let (mut directories, mut transactions) = (Directories::new(), Transactions::default());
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
        let outcomes = tiered_outcomes(store, plan, partition, &log)?;
        transactions.end_open(&mut log, &partition.name, &outcomes, now)?;
        if is_state(&partition.name) {
            transactions.note_prepared(newest_states(&**disk, &log)?.into_values());
        }
        written.load = (written.load.0 + partition.download_bytes(), written.load.1 + 1);
        written.starts.insert(partition.name.clone(), partition.log_start.max(log.reader().log_start()));
        written.ends.insert(partition.name.clone(), log.close()?);
        directories.insert((partition.id.topic_id, partition.id.index), dir.id);
    }
    for (dir, written) in data_dir.log_dirs.iter().zip(&written) {
        checkpoint::write(&**disk, &dir.path, LOG_START, &written.starts)?;
        checkpoint::write(&**disk, &dir.path, RECOVERY_POINT, &written.ends)?;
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
    let key = PartitionKey { topic_id: partition.id.topic_id, partition: partition.id.index };
    let range = plan.image.tiered(key.topic_id, key.partition).filter(|_| partition.remote.is_some());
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
    let (disk, topic_id) = (Arc::clone(disk), partition.id.topic_id);
    Ok(match (&partition.remote, partition.pieces.first()) {
        (Some(state), _) => Log::create_tiered(disk, dir, topic_id, config, partition.log_start, state, now.wall)?,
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
    let (reader, name) = (log.reader(), &partition.name);
    let mut can_continue = true;
    for (_, piece) in &partition.pieces {
        let stored = store.block_on(downloads.take())?;
        let stored = if skips_damaged { stored } else { stored.complete()? };
        if can_continue && !append_piece(log, name, &stored, piece.end, now)? {
            can_continue = false;
            print_line(&format!(
                "warning: {name} lacks all its records from offset {}, because the damage may have taken the marker of a transaction",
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
    fn note_prepared(&mut self, states: impl Iterator<Item = TransactionLogValue>) {
        let prepared = states.filter(|state| state.transaction_status == TxnState::PrepareCommit as i8);
        self.prepared.extend(prepared.map(|state| (ProducerId(state.producer_id), state)));
    }

    fn end_open(
        &mut self,
        log: &mut Log,
        name: &TopicPartition,
        tiered: &TieredOutcomes,
        now: Now,
    ) -> Result<(), OfflineError> {
        Ok(end_open_transactions(log, name, now, tiered, |open, is_commit| {
            let is_prepared = self.prepared.get(&open.producer_id).is_some_and(|state| includes(state, name, open));
            let is_commit = is_commit.unwrap_or(is_prepared);
            self.ended.insert((open.producer_id, is_commit));
            is_commit
        })?)
    }
}

/// Whether `open` is a part of the prepared transaction, and not of the producer's next one.
fn includes(prepared: &TransactionLogValue, name: &TopicPartition, open: &OpenTransaction) -> bool {
    let mut topics = prepared.transaction_partitions.iter().flatten();
    let is_listed = topics.any(|one| *one.topic == *name.topic && one.partition_ids.contains(&name.partition.get()));
    // With transaction version 2, the prepare record has the epoch of the next transaction.
    let last_epoch = i32::from(prepared.producer_epoch) - i32::from(prepared.client_transaction_version >= 2);
    is_listed && i32::from(open.producer_epoch.get()) <= last_epoch
}

#[cfg(test)]
mod tests {
    use stream_codec::stored::transaction::PartitionsSchema;
    use stream_types::{Offset, ProducerEpoch};

    use super::*;

    #[test]
    fn the_next_transaction_of_a_producer_is_not_committed_with_the_prepared_one() {
        let is_included = |version, partition, epoch| {
            let prepared = TransactionLogValue {
                producer_epoch: 5,
                client_transaction_version: version,
                transaction_partitions: Some(vec![PartitionsSchema { topic: "t".into(), partition_ids: vec![0] }]),
                ..TransactionLogValue::default()
            };
            let open = OpenTransaction {
                producer_id: ProducerId(1),
                producer_epoch: ProducerEpoch(epoch),
                coordinator_epoch: 0,
                first_offset: Offset::ZERO,
                started: WallMillis(0),
            };
            includes(&prepared, &TopicPartition::new("t", PartitionIndex(partition)), &open)
        };
        assert_eq!([is_included(2, 0, 4), is_included(2, 0, 5), is_included(2, 1, 4)], [true, false, false]);
        assert_eq!([is_included(0, 0, 5), is_included(0, 0, 6)], [true, false]);
    }
}
