//! The committed history of one partition. A record enters it when a leader's high watermark passes it, which is when clients see it.
//!
//! - One broker leads in an epoch, and every leader has the whole history, apart from what retention, DeleteRecords and compaction
//!   remove. A record may be missing only if no replica's disk held it after a disaster, or if it is set aside (`passed_over`).
//! - An acknowledged record is in the history, at its offset.
//! - An idempotent producer's records are committed once and in order.
//! - Deleted records and keys do not come back.
//!
//! `audit` has the invariants that span brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use stream_log::{LogReader, ReadBound};
use stream_types::{LeaderEpoch, NodeId, Offset, ProducerId};

use super::config::Partition;
use crate::broker::partition::read_batches;
use crate::violation::{Checked, Violation, promise};

/// The offsets of a log, for the trace.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub(super) start: Offset,
    pub(super) end: Offset,
    high_watermark: Offset,
    pub(super) last_epoch: LeaderEpoch,
}

impl Extent {
    pub(super) fn of(log: &LogReader) -> Extent {
        let last_epoch = log.latest_epoch().unwrap_or(LeaderEpoch::NONE);
        Extent { start: log.log_start(), end: log.log_end(), high_watermark: log.high_watermark(), last_epoch }
    }
}

impl fmt::Display for Extent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{} (high watermark {}, epoch {})", self.start, self.end, self.high_watermark, self.last_epoch)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Record {
    epoch: LeaderEpoch,
    key: Option<Bytes>,
    value: Option<Bytes>,
    sequence: Option<(ProducerId, i32)>,
    /// Of a transactional record: its producer, and whether it is a marker.
    transaction: Option<(ProducerId, bool)>,
}

#[derive(Debug)]
pub(super) struct History {
    partition: Partition,
    records: BTreeMap<Offset, Record>,
    end: Offset,
    /// The last record of each key, which compaction must keep unless it is a tombstone.
    latest: BTreeMap<Bytes, Offset>,
    next_sequences: BTreeMap<ProducerId, i32>,
    /// Where the transactions begin that have no committed marker.
    open_transactions: BTreeMap<ProducerId, Offset>,
    /// Earlier producers may have lost records.
    first_producer: ProducerId,
    leaders: BTreeMap<LeaderEpoch, NodeId>,
    /// The epoch that began with the last permitted loss. What earlier leaders still do is lost too.
    loss_epoch: LeaderEpoch,
    /// Retention or a DeleteRecords request may have removed the records below.
    start_max: Offset,
    /// The highest `start_max` before a loss.
    lost_start_max: Offset,
    /// The deletion of the records below was acknowledged.
    start_min: Offset,
    /// No replica's disk holds the records from here on.
    destroyed_from: Option<Offset>,
    /// Epochs of unclean elections whose effect has not been seen yet.
    unclean_epochs: BTreeSet<LeaderEpoch>,
    /// Committed records that a later leader lacked.
    passed_over: BTreeSet<(Offset, LeaderEpoch)>,
    /// Whether the controller has elected by log comparison since the last leader was seen.
    pub(super) was_compared: bool,
    /// Whether repeats leave offsets without a record.
    pub(super) has_gaps: bool,
}

impl History {
    pub(super) fn new(partition: Partition) -> History {
        History {
            partition,
            records: BTreeMap::new(),
            end: Offset::ZERO,
            latest: BTreeMap::new(),
            next_sequences: BTreeMap::new(),
            open_transactions: BTreeMap::new(),
            first_producer: ProducerId(0),
            leaders: BTreeMap::new(),
            loss_epoch: LeaderEpoch::NONE,
            start_max: Offset::ZERO,
            lost_start_max: Offset::ZERO,
            start_min: Offset::ZERO,
            destroyed_from: None,
            unclean_epochs: BTreeSet::new(),
            was_compared: false,
            has_gaps: false,
            passed_over: BTreeSet::new(),
        }
    }

    pub(super) fn end(&self) -> Offset {
        self.end
    }

    pub(super) fn has_records(&self, offsets: Range<Offset>) -> bool {
        self.records.range(offsets).next().is_some()
    }

    pub(super) fn may_be_deleted(&self, offset: Offset) -> bool {
        offset < self.start_max
    }

    /// The offset and value of the last record with this key below `end`.
    pub(super) fn last_with_key(&self, key: &Option<Bytes>, end: Offset) -> Option<(Offset, &Option<Bytes>)> {
        self.records
            .range(..end)
            .rfind(|(_, record)| record.key == *key)
            .map(|(offset, record)| (*offset, &record.value))
    }

    pub(super) fn first_open_transaction(&self) -> Option<Offset> {
        self.open_transactions.values().min().copied()
    }

    /// The newest epoch in which a broker has led.
    pub(super) fn epoch(&self) -> LeaderEpoch {
        self.leaders.last_key_value().map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }

    /// Whether the leader of this epoch is bound by the history.
    pub(super) fn counts(&self, epoch: LeaderEpoch) -> bool {
        epoch >= self.loss_epoch
    }

    pub(super) fn has_lost_records(&self) -> bool {
        self.loss_epoch != LeaderEpoch::NONE
    }

    pub(super) fn allow_start(&mut self, offset: Offset) {
        self.start_max = self.start_max.max(offset);
    }

    pub(super) fn require_start(&mut self, epoch: LeaderEpoch, offset: Offset) {
        if self.counts(epoch) {
            self.start_min = self.start_min.max(offset);
        }
    }

    /// After a disaster, the replicas' disks hold the history up to `end`, and some have the records from `start` on.
    pub(super) fn survives(&mut self, start: Offset, end: Offset) {
        self.start_min = self.start_min.min(start);
        if end < self.destroyed_from.unwrap_or(self.end) {
            self.destroyed_from = Some(end);
        }
    }

    pub(super) fn accept_loss(&mut self, epoch: LeaderEpoch) {
        self.unclean_epochs.insert(epoch);
    }

    pub(super) fn forget_producers_before(&mut self, id: ProducerId) {
        self.first_producer = id;
    }

    /// The offset after the last committed record that this log holds.
    pub(super) fn held_by(&self, log: &LogReader) -> Result<Offset, Violation> {
        let records = read(log, log.log_start(), ReadBound::LogEnd)?;
        let held = records.iter().take_while(|(offset, record)| self.records.get(offset) == Some(record));
        Ok(held.last().map_or(Offset::ZERO, |(offset, _)| offset.plus(1)))
    }

    pub(super) fn was_passed_over(&self, record: (Offset, LeaderEpoch)) -> bool {
        self.passed_over.contains(&record)
    }

    /// The passed-over records that this log holds at or after `from`.
    pub(super) fn passed_over_in(
        &self,
        log: &LogReader,
        from: Offset,
    ) -> Result<Vec<(Offset, LeaderEpoch)>, Violation> {
        if self.passed_over.is_empty() {
            return Ok(Vec::new());
        }
        let records =
            read(log, log.log_start(), ReadBound::LogEnd)?.into_iter().map(|(offset, record)| (offset, record.epoch));
        Ok(records.filter(|record| record.0 >= from && self.passed_over.contains(record)).collect())
    }

    /// Checks a broker that begins to lead. Returns whether the election may have lost records, as it was permitted to.
    pub(super) fn elected(
        &mut self,
        node: NodeId,
        epoch: LeaderEpoch,
        log: &LogReader,
        is_unreadable: bool,
    ) -> Result<bool, Violation> {
        let (partition, is_newest) = (self.partition, epoch > self.epoch());
        let other = self.leaders.insert(epoch, node);
        promise!(other.is_none(), "{partition:?}: broker {node} leads in epoch {epoch}, as {other:?} did before");
        if !is_newest {
            return Ok(false);
        }
        if is_unreadable {
            let is_complete = log.log_start() <= self.start_max && log.log_end() >= self.end;
            promise!(is_complete, "{partition:?}: broker {node} leads with the damaged log {}", Extent::of(log));
            return Ok(false);
        }
        let records = read(log, log.log_start(), ReadBound::LogEnd)?;
        let common_end = self.common_end(log, &records);
        let is_unclean = self.unclean_epochs.first().is_some_and(|unclean| *unclean <= epoch);
        self.unclean_epochs.retain(|unclean| *unclean > epoch);
        let required = self.destroyed_from.take().unwrap_or(self.end);
        let committed_epoch = self.records.range(..required).next_back().map(|(_, record)| record.epoch);
        let is_outranked =
            std::mem::take(&mut self.was_compared) && committed_epoch.is_some() && log.latest_epoch() > committed_epoch;
        promise!(
            common_end >= required || is_unclean || is_outranked,
            "{partition:?}: broker {node} leads without the committed records {common_end}..{required}; its log is {}",
            Extent::of(log)
        );
        if log.latest_epoch().max(committed_epoch) < Some(self.loss_epoch) {
            // A log from before the loss is back with its deletions, and nothing was committed meanwhile.
            self.allow_start(self.lost_start_max);
        }
        let is_lossy = is_unclean || common_end.min(required) < self.end;
        if is_lossy {
            self.passed_over.extend(self.records.range(common_end..).map(|(offset, record)| (*offset, record.epoch)));
            self.lost_start_max = self.lost_start_max.max(self.start_max);
            // No deletion covers the offsets that are assigned again.
            self.start_max = self.start_max.min(common_end.max(log.log_start()));
            self.records.retain(|offset, _| (log.log_start()..common_end).contains(offset));
            // Compaction may have removed values in favour of records that are now lost.
            self.latest.clear();
            (self.end, self.loss_epoch, self.start_min) = (common_end, epoch, Offset::ZERO);
        }
        self.check_content(node, log, &records)?;
        Ok(is_lossy)
    }

    /// Takes in a leader's records from `from` to its high watermark.
    pub(super) fn committed(&mut self, node: NodeId, log: &LogReader, from: Offset) -> Checked {
        let partition = self.partition;
        for (offset, record) in read(log, from.max(log.log_start()), ReadBound::HighWatermark)? {
            if offset < self.end {
                let known = self.records.get(&offset).unwrap_or(&record);
                promise!(
                    *known == record,
                    "{partition:?}: broker {node} commits {record:?} at {offset}, where {known:?} was"
                );
                continue;
            }
            if let Some((id, sequence)) = record.sequence.filter(|(id, _)| *id >= self.first_producer) {
                let expected = self.next_sequences.insert(id, sequence + 1).unwrap_or(0);
                promise!(
                    sequence == expected,
                    "{partition:?}: producer {id} has sequence {sequence} at {offset}, not {expected}"
                );
            }
            match (record.transaction, &record.key) {
                (Some((id, true)), _) => _ = self.open_transactions.remove(&id),
                (Some((id, false)), _) => _ = self.open_transactions.entry(id).or_insert(offset),
                (None, Some(key)) if partition.is_compacted() => _ = self.latest.insert(key.clone(), offset),
                (None, _) => {}
            }
            self.records.insert(offset, record);
        }
        self.end = self.end.max(log.high_watermark());
        Ok(())
    }

    pub(super) fn check_acknowledged(&self, offset: Offset, key: &Option<Bytes>, value: &Option<Bytes>) -> Checked {
        let known = self.records.get(&offset);
        promise!(
            known.is_some_and(|known| (&known.key, &known.value) == (key, value)),
            "{:?}: {value:?} was acknowledged at {offset}, where {known:?} is committed",
            self.partition
        );
        Ok(())
    }

    /// Checks a replica that has caught up.
    pub(super) fn check_replica(&self, node: NodeId, log: &LogReader) -> Checked {
        let records = read(log, log.log_start(), ReadBound::LogEnd)?;
        let common_end = self.common_end(log, &records);
        promise!(common_end == self.end, "{:?}: the log of broker {node} differs at {common_end}", self.partition);
        self.check_content(node, log, &records)
    }

    /// The offset at which a log ends or departs from the history.
    fn common_end(&self, log: &LogReader, records: &[(Offset, Record)]) -> Offset {
        let differs =
            |(offset, record): &&(Offset, Record)| self.records.get(offset).is_some_and(|known| known != record);
        let end = records.iter().find(differs).map_or(log.log_end(), |(offset, _)| *offset).min(self.end);
        // The epochs also cover what compaction has removed.
        let mut known = self.records.range(log.log_start().min(end)..end);
        known
            .find(|(offset, record)| log.epoch_of(**offset).unwrap_or(LeaderEpoch(0)) != record.epoch)
            .map_or(end, |(offset, _)| *offset)
    }

    /// Checks that a log which reaches the end of the history lacks the right records.
    fn check_content(&self, node: NodeId, log: &LogReader, records: &[(Offset, Record)]) -> Checked {
        let (partition, start) = (self.partition, log.log_start());
        promise!(start <= self.start_max, "{partition:?}: broker {node} starts at {start} without a deletion");
        promise!(
            start >= self.start_min,
            "{partition:?}: broker {node} has the deleted records {start}..{}",
            self.start_min
        );
        if self.has_gaps {
            let stored = records.iter().map(|(offset, _)| offset).filter(|offset| **offset < self.end);
            let committed = self.records.range(start..).map(|(offset, _)| offset);
            promise!(stored.eq(committed), "{partition:?}: the log of broker {node} has other gaps than its leader's");
            return Ok(());
        }
        if !partition.is_compacted() {
            promise!(
                log.local_start().plus(records.len() as i64) == log.log_end(),
                "{partition:?}: the log of broker {node} has a gap"
            );
            return Ok(());
        }
        let committed = records.iter().filter(|(offset, _)| *offset < self.end);
        let latest: BTreeMap<_, _> = committed.filter_map(|(_, record)| Some((record.key.as_ref()?, record))).collect();
        for (key, offset) in &self.latest {
            let (expected, found) =
                (self.records[offset].value.as_ref(), latest.get(key).and_then(|record| record.value.as_ref()));
            promise!(
                found == expected,
                "{partition:?}: broker {node} has {found:?} for key {key:?}, not {expected:?} from {offset}"
            );
        }
        Ok(())
    }
}

fn read(log: &LogReader, from: Offset, bound: ReadBound) -> Result<Vec<(Offset, Record)>, Violation> {
    let mut records = Vec::new();
    let result = read_batches(log, from.max(log.local_start()), bound, |batch| {
        let header = batch.header();
        let transaction =
            header.attributes.is_transactional().then_some((header.producer_id, header.attributes.is_control()));
        let sequence =
            (header.has_producer_id() && transaction.is_none()).then_some((header.producer_id, header.base_sequence.0));
        for record in batch.records(1 << 24).map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            let (offset, epoch) = (batch.offset_of(&record), header.partition_leader_epoch);
            if offset >= from {
                records.push((offset, Record { epoch, key: record.key, value: record.value, sequence, transaction }));
            }
        }
        Ok(())
    });
    result.map(|()| records).map_err(|error| Violation(format!("{} cannot be read: {error}", log.dir().display())))
}
