//! What clients were told, and what a read must therefore return.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Instant;

use stream_client::wall_millis;
use stream_sim::random::Random;

use super::{Feature, GROUP, Plan};
use crate::requests::Values;

/// A clone is the state to which a restore or a snapshot returns.
#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    /// Of a compacted topic.
    delete_retention_ms: Option<i64>,
    retention_ms: Option<i64>,
    is_held: bool,
    /// A standby cannot tell a purge from retention, so its own hold keeps what the group has not read.
    has_held_standby: bool,
    /// The latest time that a wrong clock has shown, or will show before it is corrected.
    pub(super) latest_clock: i64,
    partitions: [PartitionModel; 2],
    last_id: u64,
    /// By value. They were sent, and a disaster or a fencing may keep their acknowledgement from arriving.
    pub(super) unacknowledged: BTreeMap<String, Record>,
    /// What `read_committed` consumers got in this round. It is checked when every transaction has ended.
    pub(super) reads: Vec<Read>,
    /// The last acknowledged commits, by group and partition.
    pub(super) commits: BTreeMap<(&'static str, i32), i64>,
    /// Commits whose request timed out, with their offsets. As in Kafka, one can still arrive after a later one.
    pub(super) delayed_commits: BTreeSet<(&'static str, i32, i64)>,
    pub(super) totals: TotalsModel,
    /// The last value that the operator gave a key of the topic.
    pub(super) config_counter: Option<u64>,
    /// The number of the only user with an ACL.
    pub(super) acl_counter: u64,
    /// The numbers of the only temporary topic and group that are not deleted.
    pub(super) topic_counter: u64,
    pub(super) group_counter: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct PartitionModel {
    /// By the offset in their acknowledgement.
    pub(super) records: BTreeMap<i64, Record>,
    /// What any consumer has read, also of open and aborted transactions.
    observed: Values,
    /// What the queue has delivered.
    pub(super) delivered: Values,
    /// When the queue has confirmed the acceptance of each offset.
    pub(super) accepted: BTreeMap<i64, Instant>,
    /// DeleteRecords was requested up to here.
    purged_below: i64,
    /// A fault has destroyed every copy up to here.
    pub(super) destroyed_below: i64,
    /// DeleteRecords was acknowledged up to here.
    pub(super) deleted_below: i64,
    /// The part of that which a standby has to delete too.
    standby_deleted_below: i64,
    /// The group that holds retention has tried to commit up to here.
    pub(super) released_below: i64,
    /// The test has done something to these offsets after which, by the manual, their event ids may be unknown.
    pub(super) unknown_ids: Vec<Range<i64>>,
    /// The end at the last restore, promotion or refill. A procedure sets this and the next one to `i64::MAX`, because
    /// the model learns only afterwards which records have survived it.
    pub(super) may_forget_producers_below: i64,
    /// The end at the last promotion or `topics restore`.
    pub(super) promoted_below: i64,
}

/// The aggregator's output.
#[derive(Clone, Debug, Default)]
pub(super) struct TotalsModel {
    /// Earlier totals are from before a procedure that tore them from their input.
    pub(super) first_offset: i64,
    /// The group's offsets at that moment.
    pub(super) starts: [i64; 2],
    /// By offset: the value, and whether its producer was told of a commit or of an abort.
    pub(super) ended: BTreeMap<i64, (String, bool)>,
}

/// Everything that a `read_committed` consumer got in a range.
#[derive(Clone, Debug)]
pub(super) struct Read {
    pub(super) partition: i32,
    pub(super) offsets: Range<i64>,
    pub(super) values: Values,
    /// Of the wall clock, afterwards.
    pub(super) time: i64,
}

#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) key: String,
    /// No other record has it. A tombstone has it in a header.
    pub(super) value: String,
    pub(super) timestamp: i64,
    pub(super) is_tombstone: bool,
    pub(super) transaction: Option<u64>,
    pub(super) fate: Fate,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    Committed,
    /// Its producer has not asked to end its transaction yet.
    Open,
    Aborted,
    /// It was sent with acks=1, or its producer may give up. It counts once a consumer has seen it, or acks=all has confirmed it.
    Unconfirmed,
    /// It may be present or absent: a repeat of an unknown id, or a record that compaction may have removed before a disaster.
    InDoubt,
    /// It fails validation, and belongs in the dead-letter topic.
    Invalid,
    /// It has the key and the event id of the record at this offset.
    RepeatOf(i64),
}

impl Model {
    pub(super) fn new(plan: &Plan) -> Model {
        Model {
            delete_retention_ms: plan.has(Feature::Compaction).then_some(plan.settings.delete_retention_ms as i64),
            retention_ms: plan.has(Feature::Retention).then_some(plan.settings.retention_ms as i64),
            is_held: plan.has(Feature::Holds),
            has_held_standby: plan.has(Feature::Holds) && plan.has(Feature::Standby),
            ..Model::default()
        }
    }

    pub(super) fn partition(&mut self, partition: i32) -> &mut PartitionModel {
        &mut self.partitions[partition as usize]
    }

    pub(super) fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// With a key of its own.
    pub(super) fn new_record(&mut self, fate: Fate) -> Record {
        let id = self.new_id();
        Record {
            key: format!("own-{id}"),
            value: if fate == Fate::Invalid { format!("invalid-{id}") } else { id.to_string() },
            timestamp: wall_millis(),
            is_tombstone: false,
            transaction: None,
            fate,
        }
    }

    /// Recent keys give compaction much to remove. An old one is seldom written again, so nothing hides a mistake with it.
    pub(super) fn shared_key(&self, is_recent: bool, random: &mut Random) -> String {
        let newest = self.last_id / 20 + 3;
        format!("shared-{}", newest - random.below(if is_recent { 4 } else { newest }))
    }

    pub(super) fn acknowledged(&mut self, partition: i32, offset: i64, record: Record) {
        self.unacknowledged.remove(&record.value);
        let earlier = self.partition(partition).records.insert(offset, record.clone());
        assert!(
            earlier.is_none(),
            "rule 1: offset {offset} of partition {partition} was given to {earlier:?} and to {record:?}"
        );
    }

    pub(super) fn observed(&mut self, partition: i32, values: &Values) {
        for (offset, value) in values {
            if let Some(record) = self.unacknowledged.get(value).filter(|it| it.fate == Fate::Unconfirmed) {
                self.acknowledged(partition, *offset, Record { fate: Fate::Committed, ..record.clone() });
            }
            let first = self.partition(partition).observed.entry(*offset).or_insert_with(|| value.clone());
            assert_eq!(first, value, "rule 1: offset {offset} of partition {partition} has changed");
        }
    }

    pub(super) fn read_committed(&mut self, read: Read) {
        self.observed(read.partition, &read.values);
        let records = &self.partition(read.partition).records;
        let open = read.values.keys().filter_map(|offset| records.get(offset)).find(|it| it.fate == Fate::Open);
        assert!(open.is_none(), "rule 3: delivered before its transaction has ended: {open:?}");
        self.reads.push(read);
    }

    pub(super) fn end_transaction(&mut self, transaction: u64, is_committed: bool) {
        let records = self.partitions.iter_mut().flat_map(|model| model.records.values_mut());
        for record in records.filter(|record| record.transaction == Some(transaction)) {
            record.fate = if is_committed { Fate::Committed } else { Fate::Aborted };
        }
    }

    /// Members only move forwards, but their responses arrive in any order.
    pub(super) fn committed(&mut self, group: &'static str, partition: i32, offset: i64) {
        if offset > self.commits.get(&(group, partition)).copied().unwrap_or(0) {
            self.commits.insert((group, partition), offset);
        }
    }

    /// DeleteRecords was acknowledged.
    pub(super) fn deleted(&mut self, partition: i32, before: i64) {
        let read_below = self.commits.get(&(GROUP, partition)).copied().unwrap_or(0);
        let model = &mut self.partitions[partition as usize];
        model.deleted_below = before;
        model.standby_deleted_below = if self.has_held_standby { before.min(read_below) } else { before };
    }

    /// The primary and the standby change places.
    pub(super) fn swap_clusters(&mut self) {
        self.partitions.iter_mut().for_each(|model| model.deleted_below = model.deleted_below_in(true));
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

    /// The cluster was restored or promoted, so its logs may lack what their producers have written.
    pub(super) fn reset_producers(&mut self) {
        for model in &mut self.partitions {
            model.may_forget_producers_below = i64::MAX;
        }
    }

    pub(super) fn promoted(&mut self) {
        self.reset_producers();
        for model in &mut self.partitions {
            model.promoted_below = i64::MAX;
        }
    }

    /// What a procedure has forgotten ends before the records that follow now.
    pub(super) fn begin_load(&mut self) {
        for model in &mut self.partitions {
            let end = model.end();
            model.may_forget_producers_below = model.may_forget_producers_below.min(end);
            model.promoted_below = model.promoted_below.min(end);
        }
    }

    /// Of all records so far.
    pub(super) fn forget_event_ids(&mut self) {
        self.partitions.iter_mut().for_each(|model| model.unknown_ids.push(0..model.end()));
    }

    /// The same for every record until [`Model::resume_event_ids`].
    pub(super) fn suspend_event_ids(&mut self) {
        self.partitions.iter_mut().for_each(|model| model.unknown_ids.push(0..i64::MAX));
    }

    pub(super) fn resume_event_ids(&mut self) {
        self.partitions.iter_mut().for_each(|model| model.know_ids_from(model.end()));
    }

    /// Returns the acknowledged records that this gives up, except those that compaction could remove.
    pub(super) fn go_back(&mut self, earlier: Model) -> Vec<(i32, i64, Record)> {
        let later = std::mem::replace(self, Model { last_id: self.last_id, ..earlier });
        let mut lost = Vec::new();
        for (mut model, partition) in later.partitions.into_iter().zip(0..) {
            let records = model.records.split_off(&self.partition(partition).end());
            let kept = records.into_iter().filter(|(_, it)| it.fate == Fate::Committed && !it.is_compactable());
            lost.extend(kept.map(|(offset, record)| (partition, offset, record)));
        }
        lost
    }

    /// A transaction of which `reads` have some records, and lack others without a reason.
    pub(super) fn torn_transaction(&self, reads: &[Read]) -> Option<u64> {
        let mut present = BTreeSet::new();
        let mut absent = BTreeSet::new();
        for read in reads {
            for (offset, record) in self.partitions[read.partition as usize].records.range(read.offsets.start..) {
                if read.values.contains_key(offset) {
                    present.extend(record.transaction);
                } else if record.fate == Fate::Committed && !record.is_compactable() {
                    absent.extend(record.transaction);
                }
            }
        }
        present.intersection(&absent).next().copied()
    }

    /// From `safe_end` on, the log may have been cut anywhere, and transactions torn. `read` is what is left. Returns the acknowledged
    /// records that were cut off, except those that compaction could remove.
    pub(super) fn survive_disaster(&mut self, safe_end: i64, read: &Read) -> Vec<(i64, Record)> {
        let model = &mut self.partitions[read.partition as usize];
        let cut = read.values.last_key_value().map_or(read.offsets.start, |(offset, _)| offset + 1).max(safe_end);
        // The offsets from there on are used again.
        model.know_ids_from(cut);
        for (offset, value) in read.values.range(safe_end..) {
            if let Some(record) = self.unacknowledged.remove(value) {
                model.records.entry(*offset).or_insert(record);
            }
        }
        let is_absent = |offset: &i64| !read.values.contains_key(offset);
        let mut lost = Vec::new();
        for (offset, record) in model.records.range_mut(safe_end..) {
            if !is_absent(offset) {
                continue;
            }
            if *offset >= cut && record.fate == Fate::Committed && !record.is_compactable() {
                lost.push((*offset, record.clone()));
            }
            if record.is_compactable() && record.fate == Fate::Committed {
                record.fate = Fate::InDoubt;
            } else if record.transaction.is_some() || record.fate == Fate::Invalid {
                record.fate = Fate::Aborted;
            }
        }
        // Aborted records may follow the last one that was read.
        self.unacknowledged.extend(model.records.split_off(&cut).into_values().map(|it| (it.value.clone(), it)));
        model.observed.retain(|offset, _| *offset < safe_end);
        model.delivered.retain(|offset, _| *offset < safe_end || !is_absent(offset));
        self.reads.clear();
        lost
    }

    /// Compares a read from the log start to the log end, after the producers have ended. Returns why records were rightly absent.
    pub(super) fn check_log(&self, read: &Read, is_standby: bool) -> Result<BTreeSet<&'static str>, String> {
        let partition = read.partition;
        let model = &self.partitions[partition as usize];
        let observed = model.observed.iter().filter(|(_, value)| !self.unacknowledged.contains_key(*value));
        self.check_acknowledged(partition, observed)?;
        let undeleted = read.offsets.start..model.deleted_below_in(is_standby);
        if !undeleted.is_empty() {
            return Err(format!("rule 1: undeleted: offsets {undeleted:?} of partition {partition}"));
        }
        // A consumer that builds a table must end with the last value of each key.
        let mut last_of_key = BTreeMap::new();
        for (offset, record) in model.records.iter().rev().filter(|(_, record)| record.fate == Fate::Committed) {
            let last = *last_of_key.entry(&record.key).or_insert(offset);
            if read.values.contains_key(offset) && model.records[last].is_tombstone && !read.values.contains_key(last) {
                return Err(format!("rule 1: undeleted: {record:?} at offset {offset} of partition {partition}"));
            }
        }
        self.check_range(read, 0..i64::MAX, read.offsets.start)
    }

    /// Compares what a consumer got.
    pub(super) fn check_read(&self, read: &Read) -> Result<BTreeSet<&'static str>, String> {
        self.check_range(read, read.offsets.clone(), i64::MAX)
    }

    /// Records below this offset may have been purged or expired by now.
    pub(super) fn removable_below(&self, partition: i32) -> i64 {
        let model = &self.partitions[partition as usize];
        model.purged_below.max(model.destroyed_below).max(self.expired_below(model, wall_millis()))
    }

    /// Whether a repeat of the record at this offset may be stored now.
    pub(super) fn may_forget_id(&self, partition: i32, offset: i64) -> bool {
        let model = &self.partitions[partition as usize];
        // An id is remembered only while its record is in the log, and no longer than the retention.
        offset < self.removable_below(partition)
            || self.may_have_expired(&model.records[&offset])
            || model.unknown_ids.iter().any(|offsets| offsets.contains(&offset))
    }

    pub(super) fn may_have_expired(&self, record: &Record) -> bool {
        self.is_older(record, self.retention_ms, wall_millis())
    }

    fn check_range(&self, read: &Read, offsets: Range<i64>, log_start: i64) -> Result<BTreeSet<&'static str>, String> {
        let model = &self.partitions[read.partition as usize];
        self.check_acknowledged(read.partition, read.values.iter())?;
        let expired_below = self.expired_below(model, read.time).min(log_start);
        let mut reasons = BTreeSet::new();
        for (offset, record) in model.records.range(offsets) {
            let broken = |rule| {
                Err(format!(
                    "{rule}: {record:?} at offset {offset} of partition {}, in {:?}",
                    read.partition, read.offsets
                ))
            };
            let supersedes = |(_, later): (_, &Record)| later.key == record.key && later.fate == Fate::Committed;
            let reason = match (read.values.contains_key(offset), record.fate) {
                (true, Fate::Committed) | (_, Fate::InDoubt | Fate::Unconfirmed) => continue,
                (true, Fate::RepeatOf(_)) => return broken("rule 1: stored twice"),
                (true, Fate::Open | Fate::Aborted | Fate::Invalid) => return broken("rule 3: delivered"),
                (false, Fate::Open | Fate::Aborted) => "aborted",
                (false, Fate::Invalid) => "dead-lettered",
                (false, Fate::RepeatOf(_)) => "deduplicated",
                _ if *offset < model.destroyed_below => "destroyed",
                _ if *offset < model.purged_below.min(log_start) => "purged",
                // It was purged while the standby was down, whose hold keeps the records before it.
                _ if *offset < model.purged_below && self.has_held_standby => "purged",
                _ if record.is_compactable() && model.records.range(offset + 1..).any(supersedes) => "compacted",
                _ if record.is_tombstone && self.is_older(record, self.delete_retention_ms, read.time) => {
                    "removed tombstone"
                }
                _ if *offset < expired_below => "expired",
                _ => return broken("rule 1: lost"),
            };
            reasons.insert(reason);
        }
        Ok(reasons)
    }

    /// Every record is retried until it is acknowledged, or counts as acknowledged where it was first seen. The log may hold nothing else.
    fn check_acknowledged<'a>(
        &self,
        partition: i32,
        values: impl Iterator<Item = (&'a i64, &'a String)>,
    ) -> Result<(), String> {
        for (offset, value) in values {
            let records = &self.partitions[partition as usize].records;
            let acknowledged = records.get(offset);
            if acknowledged.is_none_or(|record| record.value != *value) {
                let elsewhere = records.iter().find(|(_, record)| record.value == *value);
                return Err(format!(
                    "rule 1: {value} was read at offset {offset} of partition {partition}, and {acknowledged:?} \
                     acknowledged; that value was acknowledged as {elsewhere:?}"
                ));
            }
        }
        Ok(())
    }

    /// Retention deletes from the start of the log, and stops at the first record that is too young or held.
    fn expired_below(&self, model: &PartitionModel, time: i64) -> i64 {
        let by_hold = self.is_held.then_some(model.released_below);
        let by_age = self.retention_ms.map(|_| {
            let mut kept = model
                .records
                .range(model.purged_below.max(model.destroyed_below)..)
                .filter(|(_, it)| it.fate == Fate::Committed && !it.is_compactable());
            kept.find(|(_, record)| !self.is_older(record, self.retention_ms, time))
                .map_or(model.end(), |(offset, _)| *offset)
        });
        by_hold.into_iter().chain(by_age).min().unwrap_or(0)
    }

    fn is_older(&self, record: &Record, age_ms: Option<i64>, time: i64) -> bool {
        age_ms.is_some_and(|age_ms| record.timestamp + age_ms <= time.max(self.latest_clock))
    }
}

impl PartitionModel {
    /// The offset after the last acknowledged record.
    pub(super) fn end(&self) -> i64 {
        self.records.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }

    /// The first offset that is certainly from after the moment when the acknowledged records ended at `end`. Markers
    /// and batches without an acknowledgement may lie in between.
    pub(super) fn first_record_from(&self, end: i64) -> i64 {
        if end == 0 {
            return 0;
        }
        self.records.range(end..).next().map_or(i64::MAX, |(offset, _)| *offset)
    }

    /// Whether that is further than before.
    pub(super) fn purge_below(&mut self, offset: i64) -> bool {
        let is_new = offset > self.purged_below;
        self.purged_below = self.purged_below.max(offset);
        is_new
    }

    fn deleted_below_in(&self, is_standby: bool) -> i64 {
        if is_standby { self.standby_deleted_below.min(self.deleted_below) } else { self.deleted_below }
    }

    fn know_ids_from(&mut self, offset: i64) {
        self.unknown_ids.iter_mut().for_each(|offsets| offsets.end = offsets.end.min(offset));
    }

    /// The end before the first open transaction.
    pub(super) fn stable_end(&self) -> i64 {
        self.records.iter().find(|(_, record)| record.fate == Fate::Open).map_or(self.end(), |(offset, _)| *offset)
    }
}

impl Record {
    /// Only a compacted topic gets such keys.
    pub(super) fn is_compactable(&self) -> bool {
        self.key.starts_with("shared")
    }
}
