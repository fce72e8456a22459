//! Names the transactions that a restore may return in part, because the backups of their partitions end at different
//! times. Their markers stay as they are: a consumer may have acted on a committed record already.
//!
//! The partition or the coordinator that lacks a transaction has no trace of it. So a producer counts as active if any
//! log shows that, and then every topic and group counts that it has written to in the backup.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_admin::time::format_moment;
use stream_broker::offline::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use stream_codec::batch::{Batch, BatchIter};
use stream_codec::stored::transaction::{TransactionLogKey, TransactionLogValue};
use stream_codec::stored::{GroupRecord, decode_key, decode_versioned};
use stream_config::ServerConfig;
use stream_types::{Offset, ProducerId, TopicPartition, WallMillis, limits};

use super::plan::Plan;
use crate::offline::stopped_node::list;

/// For the brokers' clocks, and for the time between the markers of one transaction (milliseconds).
const MARGIN_MS: i64 = 2_000;
/// `--at` leaves up to one upload interval between the backups, so it is offered from this many.
const OFFERED_INTERVALS_MIN: u32 = 3;

/// What the backup shows of each transactional producer. Pieces may be added in any order, and repeatedly.
#[derive(Clone, Debug, Default)]
pub(super) struct Activity(BTreeMap<ProducerId, Producer>);

#[derive(Clone, Debug, Default)]
struct Producer {
    transactional_id: Option<String>,
    /// Of its newest marker or state, by a broker's clock.
    last_time_ms: i64,
    /// The offset of its last batch in each partition, and whether that leaves a transaction open.
    last_batches: BTreeMap<TopicPartition, (Offset, bool)>,
    topics: BTreeSet<String>,
    groups: BTreeSet<String>,
}

impl Activity {
    /// Adds the batches of a piece that are below `end`.
    pub(super) fn add(&mut self, partition: &TopicPartition, piece: &Bytes, end: Offset) {
        let batches = BatchIter::new(piece.clone()).map_while(Result::ok);
        for batch in batches.take_while(|batch| batch.header().base_offset < end) {
            if *partition.topic == *TRANSACTIONS_TOPIC {
                self.add_states(&batch);
            } else if batch.header().attributes.is_transactional() {
                self.add_batch(partition, &batch);
            }
        }
    }

    fn add_states(&mut self, batch: &Batch) {
        for (key, value) in keys_and_values(batch) {
            let Ok(key) = decode_key::<TransactionLogKey>(key) else { continue };
            let Ok(state) = decode_versioned::<TransactionLogValue>(value) else { continue };

            let producer = self.0.entry(ProducerId(state.producer_id)).or_default();
            producer.transactional_id.get_or_insert_with(|| key.transactional_id.to_string());
            producer.last_time_ms = producer.last_time_ms.max(state.transaction_last_update_timestamp_ms);
            producer.topics.extend(state.transaction_partitions.iter().flatten().map(|it| it.topic.to_string()));
        }
    }

    fn add_batch(&mut self, partition: &TopicPartition, batch: &Batch) {
        let header = batch.header();
        let is_marker = header.attributes.is_control();
        let producer = self.0.entry(header.producer_id).or_default();
        producer.topics.insert(partition.topic.clone());

        let last = producer.last_batches.entry(partition.clone()).or_default();
        *last = (header.base_offset, !is_marker).max(*last);

        if is_marker {
            producer.last_time_ms = producer.last_time_ms.max(header.max_timestamp);
        } else if *partition.topic == *OFFSETS_TOPIC {
            for (key, value) in keys_and_values(batch) {
                if let Ok(GroupRecord::OffsetCommit(key, _)) = GroupRecord::decode(key, Some(value)) {
                    producer.groups.insert(key.group.to_string());
                }
            }
        }
    }

    /// The producers that have ended a transaction since that time, or have an open one.
    fn active_since(&self, time: WallMillis) -> Vec<(&ProducerId, &Producer)> {
        let is_active = |(_, producer): &(&ProducerId, &Producer)| {
            producer.last_time_ms >= time.0 - MARGIN_MS || producer.last_batches.values().any(|(_, is_open)| *is_open)
        };
        self.0.iter().filter(is_active).collect()
    }
}

/// The warning, in several lines. `None` if the backups are one consistent cut, or have no transactions.
pub(super) fn warning(config: &ServerConfig, plan: &Plan) -> Option<String> {
    if !plan.may_split_transactions || plan.activity.0.is_empty() {
        return None;
    }

    let first = plan.partitions.iter().filter_map(|partition| partition.as_of).fold(plan.backup_time(), Ord::min);
    let last = plan.backups.iter().map(|(_, time)| *time).max()?;
    let seconds = (last.0 - first.0) as f64 / 1000.0;
    let [from, to] = [first, last].map(|time| format_moment(time.0));
    let mut text =
        format!("the backups end {seconds:.1} s apart, from {from} to {to}; a transaction of that time can be partial");

    let active = plan.activity.active_since(first);
    if active.is_empty() {
        return Some(text + ", but the backups show none");
    }

    let mut ids = BTreeSet::new();
    let mut topics = BTreeSet::new();
    let mut groups = BTreeSet::new();
    for (id, producer) in active {
        ids.insert(producer.transactional_id.clone().unwrap_or_else(|| format!("(producer id {})", id.0)));
        topics.extend(producer.topics.iter().filter(|topic| *topic != OFFSETS_TOPIC).cloned());
        groups.extend(producer.groups.iter().cloned());
    }

    text += ", so check these for missing and repeated records (docs/backup.md#partial-transactions)";
    for (label, names) in [("transactional ids", ids), ("topics", topics), ("groups", groups)] {
        let names = if names.is_empty() { "none".to_owned() } else { list(&Vec::from_iter(names)) };
        text += &format!("\n  {label}: {}", stream_admin::text::escaped(&names));
    }

    let interval_seconds = config.backup_tail_interval.map_or(1.0, |interval| interval.as_secs_f64());
    if plan.is_continuous && seconds >= interval_seconds * f64::from(OFFERED_INTERVALS_MIN) {
        text += &format!(
            "\n  --at {from} narrows that time to about one upload interval, but discards what any broker has stored \
             in those {seconds:.1} s: the records of every topic, committed offsets, and changes of topics, users and \
             ACLs; it gains nothing if the broker with the oldest backup was only idle"
        );
    }
    Some(text)
}

fn keys_and_values(batch: &Batch) -> Vec<(Bytes, Bytes)> {
    let Ok(records) = batch.records(limits::DECOMPRESSED_BATCH_BYTES_MAX) else { return Vec::new() };
    records.map_while(Result::ok).filter_map(|record| record.key.zip(record.value)).collect()
}
