//! What clients were told about the records of the topic, and what a complete read must therefore return.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crate::requests::Values;

#[derive(Debug, Default)]
pub(super) struct Model {
    is_compacted: bool,
    partitions: [PartitionModel; 2],
    last_id: u64,
    /// By value. They were sent, and a disaster may keep their acknowledgement from arriving.
    pub(super) unacknowledged: BTreeMap<String, Record>,
    /// The group's last acknowledged commits.
    pub(super) commits: BTreeMap<(String, i32), i64>,
    /// The last value that the operator gave a key of the topic.
    pub(super) config_counter: Option<u64>,
    /// The number of the only user with an ACL.
    pub(super) acl_counter: u64,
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
    purged_below: i64,
    /// The group that holds retention has tried to commit up to here.
    pub(super) released_below: i64,
    /// These records were restored, so their event ids may be unknown.
    pub(super) inherited_below: i64,
    /// A new replica has reported that it lacks the ids of the tiered records below this offset.
    pub(super) unknown_ids_below: i64,
    /// A replica has reported that it cannot load the ids at these offsets, because their segment is missing.
    pub(super) unloaded_ids: Vec<RangeInclusive<i64>>,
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
    /// It was absent after a disaster, and compaction may have removed it. Another replica, or a backup, can still have it.
    InDoubt,
    /// It fails validation, and belongs in the dead-letter topic.
    Invalid,
    /// It has the key and the event id of the record at this offset.
    RepeatOf(i64),
}

impl Model {
    pub(super) fn new(is_compacted: bool) -> Model {
        Model { is_compacted, ..Model::default() }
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
        self.unacknowledged.remove(&record.value);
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

    /// The topic was deleted, with its configuration and commits.
    pub(super) fn forget_topic(&mut self) {
        self.partitions = Default::default();
        self.commits.clear();
        self.config_counter = None;
    }

    /// Clients go on in a standby or a restored cluster. It may deliver accepted records of the queue again.
    pub(super) fn move_to_another_cluster(&mut self) {
        self.partitions.iter_mut().for_each(|model| model.accepted.clear());
    }

    /// The records come from a backup, which does not say when they were appended.
    pub(super) fn forget_event_ids(&mut self) {
        self.partitions.iter_mut().for_each(|model| model.inherited_below = model.end());
    }

    /// From `safe_end` on, the log may have been cut anywhere, and transactions torn. `read` is what is left. Returns the acknowledged
    /// records that were cut off, except those that compaction could remove.
    pub(super) fn survive_disaster(&mut self, partition: i32, safe_end: i64, read: &Values) -> Vec<(i64, Record)> {
        let model = &mut self.partitions[partition as usize];
        let cut = read.last_key_value().map_or(0, |(offset, _)| offset + 1).max(safe_end);
        // The offsets from there on are used again.
        model.unknown_ids_below = model.unknown_ids_below.min(cut);
        for (offset, value) in read.range(safe_end..) {
            if let Some(record) = self.unacknowledged.remove(value) {
                model.records.entry(*offset).or_insert(record);
            }
        }
        let is_absent = |offset: &i64| !read.contains_key(offset);
        let mut lost = Vec::new();
        for (offset, record) in model.records.range_mut(safe_end..).filter(|(offset, _)| is_absent(offset)) {
            let is_torn = record.is_transactional || record.fate == Fate::Invalid;
            let is_compactable = self.is_compacted && record.key.starts_with("shared");
            if *offset >= cut && record.fate == Fate::Committed && !is_compactable {
                lost.push((*offset, record.clone()));
            }
            if is_compactable && record.fate == Fate::Committed {
                record.fate = Fate::InDoubt;
            } else if is_torn || is_compactable {
                record.fate = Fate::Aborted;
            }
        }
        // Aborted records may follow the last one that was read.
        self.unacknowledged.extend(model.records.split_off(&cut).into_values().map(|it| (it.value.clone(), it)));
        model.observed.retain(|offset, _| *offset < safe_end);
        model.delivered.retain(|offset, _| *offset < safe_end || !is_absent(offset));
        lost
    }

    /// Compares a complete `read_committed` read, after the producers have ended. Returns why records were rightly absent.
    pub(super) fn check(&self, partition: i32, read: &Values) -> Result<BTreeSet<&'static str>, String> {
        let model = &self.partitions[partition as usize];
        // Producers retry every batch until it is acknowledged, so the log may hold nothing else.
        let observed = model.observed.iter().filter(|(_, value)| !self.unacknowledged.contains_key(*value));
        for (offset, value) in read.iter().chain(observed) {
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
                Fate::Committed | Fate::InDoubt => {}
                // An id is remembered only while its record is in the log.
                Fate::RepeatOf(original) if original < model.purged_below.max(model.released_below) => {}
                Fate::RepeatOf(original) if original < model.unknown_ids_below => {}
                Fate::RepeatOf(original) if model.unloaded_ids.iter().any(|offsets| offsets.contains(&original)) => {}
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
            Fate::InDoubt => Some("compacted"),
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
    /// The offset for the next DeleteRecords.
    pub(super) fn purge_a_quarter(&mut self) -> i64 {
        self.purged_below = self.purged_below.max(self.end() / 4);
        self.purged_below
    }

    /// The offset after the last acknowledged record.
    pub(super) fn end(&self) -> i64 {
        self.records.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }
}
