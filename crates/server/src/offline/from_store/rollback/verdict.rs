//! Decides which of the recent transactions stand.
//!
//! A transaction stands if every partition's backup has its records, and it depends on nothing that is lost or rolled
//! back. A marker proves that a partition has the records. Clocks decide only where there is none.

use std::collections::{BTreeMap, VecDeque};

use stream_metadata::image::is_internal_topic;
use stream_types::{Offset, ProducerEpoch, ProducerId, TopicPartition, WallMillis};

use super::commits::Position;
use super::decisions::Decision;
use super::scan::{Producer, Records, StoredMarker};
use super::{Changes, Horizon, LogScan, RolledBack};

/// Stands for the time of a decision whose epoch is enough to find its markers.
const ANY_TIME: WallMillis = WallMillis(i64::MIN);

/// The backup of one partition.
#[derive(Clone, Copy, Debug)]
pub(in super::super) struct Log<'a> {
    pub(in super::super) name: &'a TopicPartition,
    /// `None` if its records are not backed up.
    pub(in super::super) complete_until: Option<WallMillis>,
    /// The records below this offset stay in tiered storage.
    pub(in super::super) tiered_end: Offset,
    pub(in super::super) end: Offset,
    pub(in super::super) scan: Option<&'a LogScan>,
}

/// What the timestamp of a marker is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in super::super) enum MarkerTime {
    /// The time in its prepare record.
    Decision,
    /// That, or the time of its append, which release 0.9.0 writes.
    Unknown,
}

/// The transactions of all logs.
pub(in super::super) struct Verdict<'a> {
    horizon: Horizon,
    logs: &'a [Log<'a>],
    indexes: BTreeMap<&'a TopicPartition, usize>,
    /// The transactional id of each producer, and its coordinator's log.
    coordinators: BTreeMap<ProducerId, (&'a str, usize)>,
    /// Those of one transactional id are in their order.
    transactions: Vec<Transaction<'a>>,
    /// For each log, the offset from which a consumer may have read records that no backup commits.
    lost_from: Vec<Offset>,
}

struct Transaction<'a> {
    producer_id: ProducerId,
    /// `None` for a commit marker whose decision the coordinator's backup lacks.
    decision: Option<&'a Decision>,
    is_settled: bool,
    parts: Vec<Part<'a>>,
    is_rolled_back: bool,
}

/// What one log has of a transaction.
#[derive(Clone, Copy)]
struct Part<'a> {
    log: usize,
    marker: Option<&'a StoredMarker>,
    records: Option<&'a Records>,
}

/// What the transactions that are rolled back have touched.
#[derive(Default)]
struct Undone<'a> {
    /// The first transaction of each transactional id.
    ids: BTreeMap<&'a str, usize>,
    /// The first record in each log.
    records: BTreeMap<usize, Offset>,
    /// The first commit of each position, by its offset in the group's log.
    positions: BTreeMap<&'a Position, Offset>,
}

impl<'a> Verdict<'a> {
    /// Assigns the markers and the open transactions of all logs to their decisions. Nothing is rolled back yet.
    pub(in super::super) fn new(horizon: Horizon, logs: &'a [Log<'a>], marker_time: MarkerTime) -> Verdict<'a> {
        let mut verdict = Verdict {
            horizon,
            logs,
            indexes: logs.iter().enumerate().map(|(index, log)| (log.name, index)).collect(),
            coordinators: BTreeMap::new(),
            transactions: Vec::new(),
            lost_from: logs.iter().map(|log| log.end).collect(),
        };
        let scans = || logs.iter().enumerate().filter_map(|(index, log)| Some((index, log.scan?)));

        for (log, scan) in scans() {
            verdict.add_decisions(log, scan);
        }

        let listed = verdict.listed();
        for (log, scan) in scans() {
            for (producer_id, producer) in &scan.producers {
                let candidates = listed.get(&(log, *producer_id)).map_or(&[][..], Vec::as_slice);
                let unmatched = verdict.add_markers(log, *producer_id, producer, candidates, marker_time);
                if let Some(open) = &producer.open {
                    verdict.add_open(log, open, unmatched);
                }
            }
        }
        verdict
    }

    /// Rolls back what is not whole, and then what depends on that.
    pub(in super::super) fn roll_back(&mut self) {
        let mut candidates: Vec<usize> = (0..self.transactions.len()).filter(|it| self.can_roll_back(*it)).collect();

        // In the order of time one pass finds nearly all. Clocks that differ take another.
        candidates.sort_by_key(|index| self.transactions[*index].decision.map(|decision| decision.time));
        let mut undone = Undone::default();
        loop {
            let count = candidates.len();
            candidates.retain(|index| {
                let stands = self.is_whole(*index) && !self.depends_on(*index, &undone);
                if !stands {
                    self.undo(*index, &mut undone);
                }
                stands
            });
            if candidates.len() == count {
                break;
            }
        }
    }

    /// The changes of each log, and their summary. With `drops_commits`, late commits outside transactions go too.
    pub(in super::super) fn changes(&self, drops_commits: bool) -> (Vec<Changes>, RolledBack) {
        let mut changes = vec![Changes::default(); self.logs.len()];
        let mut rolled_back = RolledBack::default();

        for transaction in &self.transactions {
            let is_commit = transaction.decision.is_none_or(|decision| decision.is_commit);
            for part in transaction.parts.iter().filter(|_| is_commit) {
                if transaction.is_rolled_back {
                    changes[part.log].aborted.extend(part.marker.map(|marker| marker.offset));
                    self.summarize(transaction, part, &mut rolled_back);
                } else if part.marker.is_none() {
                    changes[part.log].committed.insert(transaction.producer_id);
                }
            }
        }

        for (log, changes) in self.logs.iter().zip(&mut changes) {
            if let Some(scan) = log.scan.filter(|_| drops_commits) {
                changes.dropped.clone_from(&scan.late_commits.offsets);
                rolled_back.groups.extend(scan.late_commits.groups.iter().cloned());
                rolled_back.last_time = rolled_back.last_time.max(scan.late_commits.last_time);
            }
        }
        (changes, rolled_back)
    }

    fn add_decisions(&mut self, log: usize, scan: &'a LogScan) {
        let ids = scan.decisions.ids.iter();
        self.coordinators.extend(ids.map(|(producer_id, id)| (*producer_id, (id.as_str(), log))));

        for decision in scan.decisions.by_id.values().flatten() {
            self.transactions.push(Transaction {
                producer_id: decision.producer_id,
                decision: Some(decision),
                is_settled: scan.decisions.is_settled(decision),
                parts: Vec::new(),
                is_rolled_back: false,
            });
        }
    }

    /// For each log and producer, the decisions that name the log, in their order.
    fn listed(&self) -> BTreeMap<(usize, ProducerId), Vec<(usize, &'a Decision)>> {
        let mut listed = BTreeMap::<_, Vec<_>>::new();
        for (index, transaction) in self.transactions.iter().enumerate() {
            let Some(decision) = transaction.decision else { continue };
            for log in decision.partitions.iter().filter_map(|name| self.indexes.get(name)) {
                listed.entry((*log, decision.producer_id)).or_default().push((index, decision));
            }
        }
        listed
    }

    /// Returns the candidates after the last one that has its marker here.
    fn add_markers<'c>(
        &mut self,
        log: usize,
        producer_id: ProducerId,
        producer: &'a Producer,
        candidates: &'c [(usize, &'a Decision)],
        marker_time: MarkerTime,
    ) -> &'c [(usize, &'a Decision)] {
        // Transactions of the same epoch and millisecond take their markers in order.
        let mut waiting = BTreeMap::<(ProducerEpoch, WallMillis), VecDeque<usize>>::new();
        for (place, (_, decision)) in candidates.iter().enumerate() {
            let time = if decision.bumps_epoch { ANY_TIME } else { decision.time };
            waiting.entry((decision.producer_epoch, time)).or_default().push_back(place);
        }

        let mut next = 0;
        let mut undecided = Vec::new();
        for marker in &producer.markers {
            let part = Part { log, marker: Some(marker), records: marker.records.as_ref() };
            let place = take_match(&mut waiting, marker, marker_time)
                .filter(|place| *place >= next && candidates[*place].1.may_have(marker, self.horizon));

            if let Some(place) = place {
                self.transactions[candidates[place].0].parts.push(part);
                next = place + 1;
            }

            // Where the coordinator's backup reaches a transaction, it was compaction that removed any earlier decision.
            let is_after_last_state = self.is_after_last_state(producer_id, marker.time, marker_time);
            if place.is_some() || (!is_after_last_state && self.is_decision_covered(producer_id, marker.time)) {
                undecided.clear();
            } else if marker.is_commit && (is_after_last_state || self.horizon.is_uncertain(marker.time)) {
                undecided.extend(part.records.map(|_| part));
            }
        }

        for part in undecided {
            let parts = vec![part];
            self.transactions.push(Transaction {
                producer_id,
                decision: None,
                is_settled: false,
                parts,
                is_rolled_back: false,
            });
        }
        &candidates[next..]
    }

    /// An open transaction belongs to the first decision whose marker the log still lacks.
    fn add_open(&mut self, log: usize, open: &'a Records, unmatched: &[(usize, &'a Decision)]) {
        let complete_until = self.logs[log].complete_until;
        let is_its_decision = |(index, decision): &&(usize, &Decision)| {
            // The backup would have that marker, so retention or damage has taken it.
            let was_marked = decision
                .completed
                .zip(complete_until)
                .is_some_and(|((_, time), until)| self.horizon.covers(until, time));
            decision.ends_epoch(open.producer_epoch) && !was_marked && !self.transactions[*index].is_settled
        };

        match unmatched.iter().find(is_its_decision) {
            Some((index, _)) => self.transactions[*index].parts.push(Part { log, marker: None, records: Some(open) }),
            None => self.lost_from[log] = self.lost_from[log].min(open.first_offset),
        }
    }

    /// Whether the coordinator's backup ends with an open transaction of the producer, and the marker is from after
    /// that. Its prepare record was then still being replicated, however old it is.
    fn is_after_last_state(&self, producer_id: ProducerId, time: WallMillis, marker_time: MarkerTime) -> bool {
        let coordinator = self.coordinators.get(&producer_id);
        let ongoing = coordinator.and_then(|(id, log)| self.logs[*log].scan?.decisions.ongoing.get(*id));
        let is_later = |ongoing: &WallMillis| match marker_time {
            MarkerTime::Decision => *ongoing <= time,
            MarkerTime::Unknown => self.horizon.covers(time, *ongoing),
        };
        ongoing.is_some_and(is_later) && !self.horizon.is_from_wrong_clock(time)
    }

    /// Whether the backup of the producer's coordinator reaches this time. That of an unknown producer may be any.
    fn is_decision_covered(&self, producer_id: ProducerId, time: WallMillis) -> bool {
        let until = self.coordinators.get(&producer_id).and_then(|(_, log)| self.logs[*log].complete_until);
        until.map_or(time < self.horizon.certain(), |until| self.horizon.covers(until, time))
    }

    fn can_roll_back(&self, index: usize) -> bool {
        let transaction = &self.transactions[index];
        let is_recent_commit = |decision: &Decision| decision.is_commit && decision.time >= self.horizon.settled();

        // Reads take the outcome of tiered records from their index, whatever the marker says.
        let is_tiered = |part: &Part| part.records.is_some_and(|it| it.first_offset < self.logs[part.log].tiered_end);

        transaction.decision.is_none_or(is_recent_commit)
            && !transaction.is_settled
            && !transaction.parts.iter().any(is_tiered)
    }

    fn is_whole(&self, index: usize) -> bool {
        let Transaction { decision: Some(decision), parts, .. } = &self.transactions[index] else { return false };

        // The parts were added in the order of their logs.
        let has_marker = |log: usize| {
            parts.binary_search_by_key(&log, |part| part.log).is_ok_and(|place| parts[place].marker.is_some())
        };

        // The records were committed before the decision.
        let is_covered =
            |log: usize| self.logs[log].complete_until.is_none_or(|until| self.horizon.covers(until, decision.time));

        // An earlier restore may have aborted it in the logs that have been backed up since.
        let is_aborted = |part: &Part| part.records.is_some() && part.marker.is_some_and(|marker| !marker.is_commit);

        let mut logs = decision.partitions.iter().filter_map(|name| self.indexes.get(name));
        logs.all(|log| has_marker(*log) || is_covered(*log)) && !parts.iter().any(is_aborted)
    }

    /// Whether it follows an undone transaction of its producer or its group, or has consumed what is not restored.
    fn depends_on(&self, index: usize, undone: &Undone<'a>) -> bool {
        let transaction = &self.transactions[index];
        let Some(decision) = transaction.decision else { return false };

        let first_undone = self.coordinators.get(&transaction.producer_id).and_then(|(id, _)| undone.ids.get(id));
        if first_undone.is_some_and(|first| *first < index) {
            return true;
        }

        let has_lost_input = |input: usize, committed: Offset| {
            let is_covered = self.logs[input].complete_until.is_none_or(|it| self.horizon.covers(it, decision.time));
            undone.records.get(&input).is_some_and(|first| committed > *first)
                || (!is_covered && committed > self.lost_from[input])
        };
        transaction.parts.iter().filter_map(|part| part.records).any(|records| {
            records.commits.iter().any(|(position, committed)| {
                undone.positions.get(position).is_some_and(|first| *first < records.first_offset)
                    || self.indexes.get(&position.1).is_some_and(|input| has_lost_input(*input, Offset(*committed)))
            })
        })
    }

    fn undo(&mut self, index: usize, undone: &mut Undone<'a>) {
        let transaction = &mut self.transactions[index];
        transaction.is_rolled_back = true;

        if let Some((id, _)) = self.coordinators.get(&transaction.producer_id) {
            keep_lowest(&mut undone.ids, *id, index);
        }
        for part in &transaction.parts {
            let Some(records) = part.records else { continue };
            keep_lowest(&mut undone.records, part.log, records.first_offset);
            for (position, _) in &records.commits {
                keep_lowest(&mut undone.positions, position, records.first_offset);
            }
        }
    }

    fn summarize(&self, transaction: &Transaction, part: &Part, rolled_back: &mut RolledBack) {
        let time = transaction.decision.map(|decision| decision.time).or(part.marker.map(|marker| marker.time));
        rolled_back.last_time = rolled_back.last_time.max(time);

        let producer_id = transaction.producer_id;
        let id = self.coordinators.get(&producer_id).map(|(id, _)| (*id).to_owned());
        rolled_back.transactional_ids.insert(id.unwrap_or_else(|| format!("(producer id {})", producer_id.0)));

        let Some(records) = part.records else { return };
        let name = self.logs[part.log].name;
        if !is_internal_topic(&name.topic) {
            keep_lowest(&mut rolled_back.first_offsets, name.clone(), records.first_offset);
        }
        rolled_back.groups.extend(records.commits.iter().map(|((group, _), _)| group.clone()));
    }
}

/// Removes the decision of this marker from those that wait for one, and returns its place.
fn take_match(
    waiting: &mut BTreeMap<(ProducerEpoch, WallMillis), VecDeque<usize>>,
    marker: &StoredMarker,
    marker_time: MarkerTime,
) -> Option<usize> {
    let epoch = marker.producer_epoch;
    let key = match marker_time {
        MarkerTime::Decision => {
            [(epoch, marker.time), (epoch, ANY_TIME)].into_iter().find(|it| waiting.contains_key(it))?
        }
        // A marker is appended after its decision, and before the next.
        MarkerTime::Unknown => *waiting.range((epoch, ANY_TIME)..=(epoch, marker.time)).next_back()?.0,
    };

    let places = waiting.get_mut(&key)?;
    let place = places.pop_front();
    if places.is_empty() {
        waiting.remove(&key);
    }
    place
}

fn keep_lowest<K: Ord, V: Ord + Copy>(lowest: &mut BTreeMap<K, V>, key: K, value: V) {
    let kept = lowest.entry(key).or_insert(value);
    *kept = value.min(*kept);
}
