//! What clients were told about the records of the topic, and what a complete read must therefore return.

use std::collections::{BTreeMap, BTreeSet};

use crate::requests::Values;

#[derive(Debug)]
pub(super) struct Model {
    is_compacted: bool,
    partitions: [PartitionModel; 2],
    last_id: u64,
}

#[derive(Debug, Default)]
pub(super) struct PartitionModel {
    /// By the offset in their acknowledgement.
    pub(super) records: BTreeMap<i64, Record>,
    /// What any consumer has read, also of open and aborted transactions.
    observed: Values,
    /// What the queue has delivered.
    pub(super) delivered: Values,
    /// The offsets whose acceptance the queue has confirmed.
    pub(super) accepted: BTreeSet<i64>,
    /// DeleteRecords was requested up to here.
    pub(super) purged_below: i64,
    /// The group that holds retention has tried to commit up to here.
    pub(super) released_below: i64,
}

#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) key: String,
    /// No other record has it.
    pub(super) value: String,
    pub(super) fate: Fate,
    pub(super) is_transactional: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    Committed,
    /// Its transaction has not ended yet.
    Open,
    Aborted,
    /// It fails validation, and belongs in the dead-letter topic.
    Invalid,
    /// It has the key and the event id of the record at this offset.
    RepeatOf(i64),
}

impl Model {
    pub(super) fn new(is_compacted: bool) -> Model {
        Model { is_compacted, partitions: Default::default(), last_id: 0 }
    }

    pub(super) fn partition(&mut self, partition: i32) -> &mut PartitionModel {
        &mut self.partitions[partition as usize]
    }

    /// Half of all records share a few keys, so that compaction has both something to remove and something to keep.
    pub(super) fn new_record(&mut self, fate: Fate) -> Record {
        self.last_id += 1;
        let id = self.last_id;
        let key = if id.is_multiple_of(2) { format!("shared-{}", id % 10) } else { format!("own-{id}") };
        Record {
            key,
            value: if fate == Fate::Invalid { format!("invalid-{id}") } else { id.to_string() },
            fate,
            is_transactional: fate == Fate::Open,
        }
    }

    pub(super) fn acknowledged(&mut self, partition: i32, offset: i64, record: Record) {
        let earlier = self.partition(partition).records.insert(offset, record.clone());
        assert!(
            earlier.is_none(),
            "rule 1: offset {offset} of partition {partition} was given to {earlier:?} and to {record:?}"
        );
    }

    pub(super) fn observed(&mut self, partition: i32, offset: i64, value: String) {
        let first = self.partition(partition).observed.entry(offset).or_insert_with(|| value.clone());
        assert_eq!(*first, value, "rule 1: offset {offset} of partition {partition} has changed");
    }

    /// Compares a complete `read_committed` read, after the producers have ended. Returns why records were rightly absent.
    pub(super) fn check(&self, partition: i32, read: &Values) -> Result<BTreeSet<&'static str>, String> {
        let model = &self.partitions[partition as usize];
        // Producers retry every batch until it is acknowledged, so the log may hold nothing else.
        for (offset, value) in read.iter().chain(&model.observed) {
            let acknowledged = model.records.get(offset);
            if acknowledged.is_none_or(|record| record.value != *value) {
                return Err(format!(
                    "rule 1: {value} was read at offset {offset} of partition {partition}, and {acknowledged:?} acknowledged"
                ));
            }
        }
        let mut reasons = BTreeSet::new();
        for (offset, record) in &model.records {
            let broken = |rule| format!("{rule}: {record:?} at offset {offset} of partition {partition}");
            if !read.contains_key(offset) {
                reasons.insert(self.reason_for_absence(model, *offset, record).ok_or_else(|| broken("rule 1: lost"))?);
                continue;
            }
            match record.fate {
                Fate::Committed => {}
                // An id is remembered only while its record is in the log.
                Fate::RepeatOf(original) if original < model.purged_below.max(model.released_below) => {}
                Fate::RepeatOf(_) => return Err(broken("rule 1: stored twice")),
                Fate::Open | Fate::Aborted | Fate::Invalid => return Err(broken("rule 3: delivered")),
            }
        }
        Ok(reasons)
    }

    fn reason_for_absence(&self, model: &PartitionModel, offset: i64, record: &Record) -> Option<&'static str> {
        let supersedes = |(_, later): (_, &Record)| later.key == record.key && later.fate == Fate::Committed;
        match record.fate {
            Fate::Open | Fate::Aborted => Some("aborted"),
            Fate::Invalid => Some("dead-lettered"),
            Fate::RepeatOf(_) => Some("deduplicated"),
            Fate::Committed if offset < model.purged_below => Some("purged"),
            Fate::Committed if self.is_compacted && model.records.range(offset + 1..).any(supersedes) => {
                Some("compacted")
            }
            Fate::Committed => (offset < model.released_below).then_some("expired"),
        }
    }
}

impl PartitionModel {
    /// The offset after the last acknowledged record.
    pub(super) fn end(&self) -> i64 {
        self.records.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }
}
