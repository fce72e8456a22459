//! The recent decisions in one partition of `__transaction_state`.

use std::collections::{BTreeMap, BTreeSet};

use stream_codec::batch::Batch;
use stream_codec::stored::transaction::{TransactionLogKey, TransactionLogValue};
use stream_codec::stored::{decode_key, decode_versioned};
use stream_coordinator::transaction::TxnState;
use stream_types::{Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicPartition, WallMillis};

use super::Horizon;
use super::scan::{StoredMarker, records_of};

/// A prepare record.
#[derive(Clone, Debug)]
pub(in super::super) struct Decision {
    pub(in super::super) producer_id: ProducerId,
    /// That of its markers.
    pub(in super::super) producer_epoch: ProducerEpoch,
    /// Whether that is above the epoch of its records, so that no other transaction has it.
    pub(in super::super) bumps_epoch: bool,
    pub(in super::super) is_commit: bool,
    pub(super) time: WallMillis,
    pub(in super::super) partitions: Vec<TopicPartition>,
    /// The id's next record, before which every partition had its marker.
    pub(super) completed: Option<(Offset, WallMillis)>,
}

#[derive(Debug, Default)]
pub(super) struct Decisions {
    /// In the log's order, by transactional id. Of those from before [`Horizon::settled`], only the last is kept.
    pub(super) by_id: BTreeMap<String, Vec<Decision>>,
    /// The transactional id of every producer in the log.
    pub(super) ids: BTreeMap<ProducerId, String>,
    /// The ids whose last record has an open transaction, and the time of that record.
    pub(super) ongoing: BTreeMap<String, WallMillis>,
    /// The last record from before [`Horizon::settled`].
    last_settled: Option<Offset>,
}

impl Decision {
    /// `None` in any other state.
    pub(in super::super) fn of(state: &TransactionLogValue) -> Option<Decision> {
        let is_commit = state.transaction_status == TxnState::PrepareCommit as i8;
        if !is_commit && state.transaction_status != TxnState::PrepareAbort as i8 {
            return None;
        }

        let mut partitions = BTreeSet::new();
        for topic in state.transaction_partitions.iter().flatten() {
            let name = |index: &i32| TopicPartition::new(&*topic.topic, PartitionIndex(*index));
            partitions.extend(topic.partition_ids.iter().map(name));
        }

        Some(Decision {
            producer_id: ProducerId(state.producer_id),
            producer_epoch: ProducerEpoch(state.producer_epoch),
            bumps_epoch: state.client_transaction_version >= 2,
            is_commit,
            time: WallMillis(state.transaction_last_update_timestamp_ms),
            partitions: Vec::from_iter(partitions),
            completed: None,
        })
    }

    /// A decision has no marker from after its completion, and an abort has no commit marker.
    pub(super) fn may_have(&self, marker: &StoredMarker, horizon: Horizon) -> bool {
        let is_too_late = self.completed.is_some_and(|(_, completed)| horizon.covers(marker.time, completed));
        !is_too_late && (self.is_commit || !marker.is_commit)
    }

    /// Whether records of this epoch can belong to it.
    pub(super) fn ends_epoch(&self, epoch: ProducerEpoch) -> bool {
        i32::from(self.producer_epoch.get()) - i32::from(self.bumps_epoch) == i32::from(epoch.get())
    }
}

impl Decisions {
    pub(super) fn add(&mut self, batch: &Batch, horizon: Horizon) {
        for record in records_of(batch) {
            let offset = batch.offset_of(&record);
            let time = WallMillis(batch.timestamp_of(&record));
            let Some(key) = record.key.and_then(|key| decode_key::<TransactionLogKey>(key).ok()) else { continue };
            let id = key.transactional_id.as_str();

            let is_settled = time < horizon.settled();
            if is_settled {
                self.last_settled = Some(offset);
            }
            self.complete(id, offset, time);
            self.ongoing.remove(id);

            let state = record.value.and_then(|value| decode_versioned::<TransactionLogValue>(value).ok());
            let Some(state) = state else { continue };
            self.ids.entry(ProducerId(state.producer_id)).or_insert_with(|| id.to_owned());
            if state.transaction_status == TxnState::Ongoing as i8 {
                self.ongoing.insert(id.to_owned(), WallMillis(state.transaction_last_update_timestamp_ms));
            }

            if let Some(decision) = Decision::of(&state) {
                let decisions = self.by_id.entry(id.to_owned()).or_default();
                if is_settled {
                    decisions.clear();
                }
                decisions.push(decision);
            }
        }
    }

    /// Whether the log's order shows that it was completed long ago, whatever its own time says.
    pub(super) fn is_settled(&self, decision: &Decision) -> bool {
        decision.completed.is_some_and(|(offset, _)| Some(offset) <= self.last_settled)
    }

    fn complete(&mut self, id: &str, offset: Offset, time: WallMillis) {
        if let Some(last) = self.by_id.get_mut(id).and_then(|decisions| decisions.last_mut()) {
            last.completed.get_or_insert((offset, time));
        }
    }
}
