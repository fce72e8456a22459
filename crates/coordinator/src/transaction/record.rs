//! Records in Kafka's `__transaction_state` format, and their replay: the only place where durable state changes.

use bytes::Bytes;
use stream_codec::stored::transaction::{PartitionsSchema, TransactionLogKey, TransactionLogValue};
use stream_codec::stored::{CoordinatorKey, decode_key, decode_versioned, encode_key, encode_versioned, record_type};
use stream_codec::{DecodeError, Str};
use stream_types::{PartitionIndex, ProducerId, TopicPartition, WallMillis};

use super::{EndGuard, Entry, Rejection, Transaction, Transactions, TxnState};
use crate::{CoordinatorRecord, TxnProducer};

/// The first version with tagged fields. Kafka reads it since 3.5.
const VALUE_VERSION: i16 = 1;
/// `client_transaction_version` of KIP-890.
const BUMPING_VERSION: i16 = 2;
/// Kafka has numbers for these two states, but only passes through them.
const DEAD: i8 = 6;
const PREPARE_EPOCH_FENCE: i8 = 7;
/// The memory that an id and a partition take beside their names.
const ENTRY_BYTES: usize = 256;
const PARTITION_BYTES: usize = 64;

impl<Token> Transactions<Token> {
    pub(super) fn replay_record(&mut self, key: &Bytes, value: Option<&Bytes>) -> Result<(), DecodeError> {
        if record_type(key)? != TransactionLogKey::RECORD_TYPE {
            return Ok(());
        }
        let id = decode_key::<TransactionLogKey>(key.clone())?.transactional_id;
        let value = value.map(|value| decode_versioned::<TransactionLogValue>(value.clone())).transpose()?;
        let value = value.filter(|value| value.transaction_status != DEAD);
        let transaction = value.map(Transaction::from_value).transpose()?;
        self.stored_bytes += transaction.as_ref().map_or(0, |transaction| transaction.memory_bytes(&id));
        let replaced = match (transaction, self.ids.get_mut(&id)) {
            (Some(transaction), Some(entry)) => Some(std::mem::replace(&mut entry.transaction, transaction)),
            (Some(transaction), None) => {
                let entry = Entry { transaction, bumped_from: None, end_guard: EndGuard::default(), is_fenced: false };
                self.ids.insert(id.detached(), Box::new(entry));
                None
            }
            (None, _) => self.ids.remove(&id).map(|entry| entry.transaction),
        };
        self.stored_bytes -= replaced.map_or(0, |transaction| transaction.memory_bytes(&id));
        Ok(())
    }

    /// The memory that a command would add, and whether that is a new id.
    pub(super) fn added_bytes(&self, command: &super::TxnCommand) -> Option<(usize, bool)> {
        match command {
            super::TxnCommand::InitProducer(init) if !self.ids.contains_key(&init.transactional_id) => {
                Some((ENTRY_BYTES + init.transactional_id.len(), true))
            }
            super::TxnCommand::AddPartitions(add) => {
                let known = &self.ids.get(&add.transactional_id)?.transaction.partitions;
                let added = add.partitions.iter().filter(|partition| !known.contains(partition));
                let bytes = added.map(|partition| PARTITION_BYTES + partition.topic.len()).sum();
                (bytes > 0).then_some((bytes, false))
            }
            _ => None,
        }
    }
}

impl Transaction {
    pub(super) fn memory_bytes(&self, id: &str) -> usize {
        let partitions = self.partitions.iter().map(|partition| PARTITION_BYTES + partition.topic.len());
        ENTRY_BYTES + id.len() + partitions.sum::<usize>()
    }

    pub(super) fn to_record(&self, id: &Str) -> CoordinatorRecord {
        let mut topics: Vec<PartitionsSchema> = Vec::new();
        for TopicPartition { topic, partition } in &self.partitions {
            match topics.last_mut().filter(|last| last.topic == *topic) {
                Some(last) => last.partition_ids.push(partition.get()),
                None => topics.push(PartitionsSchema { topic: topic.into(), partition_ids: vec![partition.get()] }),
            }
        }
        let value = TransactionLogValue {
            producer_id: self.producer.id.get(),
            producer_epoch: self.producer.epoch.get(),
            transaction_timeout_ms: self.timeout_ms,
            transaction_status: self.state as i8,
            transaction_partitions: (self.state != TxnState::Empty).then_some(topics),
            transaction_last_update_timestamp_ms: self.updated.0,
            transaction_start_timestamp_ms: self.started.0,
            previous_producer_id: self.previous_id.map_or(-1, ProducerId::get),
            next_producer_id: self.next_id.map_or(-1, ProducerId::get),
            client_transaction_version: if self.bumps_epoch { BUMPING_VERSION } else { 0 },
            rejection: self.rejection as i8,
            ..TransactionLogValue::default()
        };
        let value = encode_versioned(&value, VALUE_VERSION).expect("the names of topics are short");
        CoordinatorRecord { value: Some(value), ..tombstone(id) }
    }

    fn from_value(value: TransactionLogValue) -> Result<Transaction, DecodeError> {
        let status = value.transaction_status;
        let state = match TxnState::ALL.into_iter().find(|state| *state as i8 == status) {
            Some(state) => state,
            None if status == PREPARE_EPOCH_FENCE => TxnState::Ongoing,
            None => return Err(DecodeError::Unknown { what: "transaction state", number: status.into() }),
        };
        let partitions = value.transaction_partitions.iter().flatten().flat_map(|topic| {
            topic.partition_ids.iter().map(|index| TopicPartition::new(topic.topic.as_str(), PartitionIndex(*index)))
        });
        let producer_id = |id: i64| (id >= 0).then_some(ProducerId(id));
        Ok(Transaction {
            producer: TxnProducer::new(value.producer_id, value.producer_epoch),
            previous_id: producer_id(value.previous_producer_id),
            next_id: producer_id(value.next_producer_id).filter(|_| state.is_prepared()),
            timeout_ms: value.transaction_timeout_ms,
            state,
            partitions: partitions.collect(),
            bumps_epoch: value.client_transaction_version >= BUMPING_VERSION,
            rejection: Rejection::from_stored(value.rejection),
            started: WallMillis(value.transaction_start_timestamp_ms),
            updated: WallMillis(value.transaction_last_update_timestamp_ms),
        })
    }
}

pub(super) fn tombstone(id: &Str) -> CoordinatorRecord {
    let key = encode_key(&TransactionLogKey { transactional_id: id.clone() });
    CoordinatorRecord { key: key.expect("ids are checked when they come in"), value: None }
}
