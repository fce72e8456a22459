//! Compares a log with its twin, as far as the log claims to know.

use std::collections::BTreeSet;
use std::ops::Range;

use stream_codec::batch::{Batch, BatchHeader, BatchIter, Marker};
use stream_log::{LogReader, ReadBound, ReadError};
use stream_types::{Offset, ProducerId};

use crate::steps::{PRODUCERS, TRANSACTIONAL_PRODUCERS};
use crate::twin::{KEYS, Twin, has_records, outcome};

pub struct Comparison<'a> {
    pub twin: &'a Twin,
    pub log: &'a LogReader,
    pub was_compacted: bool,
}

impl Comparison<'_> {
    /// For a log that has caught up, and whose damage is isolated.
    pub fn check(&self) {
        let (twin, log) = (self.twin, self.log);
        assert!(log.log_start() <= twin.log_start, "the log starts too late: at {}", log.log_start());
        assert!(log.log_end() <= twin.end, "the log ends too late: at {}", log.log_end());

        let mut start = log.local_start();
        let holes = log.holes().into_iter().map(|hole| hole.offsets);
        for hole in holes.chain([log.log_end()..log.log_end()]) {
            if start < hole.start {
                self.check_records(start..hole.start);
                self.check_read_committed(start..hole.start);
            }
            start = start.max(hole.end);
        }

        self.check_epochs();
        self.check_last_stable_offset();
        (0..PRODUCERS).for_each(|id| self.check_producer(id));
    }

    fn check_records(&self, offsets: Range<Offset>) {
        let (mut next, mut found) = (offsets.start, BTreeSet::new());
        while next < offsets.end {
            let batches = self.log.read_batches(next, usize::MAX, ReadBound::LogEnd);
            let batches = batches.unwrap_or_else(|error| panic!("a read fails: at {next}, {error}"));
            let Some(last) = batches.last() else { break };
            next = last.header().next_offset();
            found.extend(batches.iter().flat_map(|batch| self.verified_offsets(batch)));
        }

        for header in self.twin.read(offsets.clone()).map(Batch::header).filter(|header| has_records(header)) {
            for offset in offsets_of(header).filter(|offset| offsets.contains(offset)) {
                assert!(found.contains(&offset) || self.may_be_compacted(header, offset), "a record is lost: {offset}");
            }
        }
    }

    /// The offsets of the batch's records, each of which is the twin's.
    fn verified_offsets(&self, batch: &Batch) -> Vec<Offset> {
        let header = batch.header();
        if !has_records(header) {
            return Vec::new();
        }
        let identity = |it: &BatchHeader| (it.base_offset, it.partition_leader_epoch, it.producer_id, it.base_sequence);
        let is_twins = self.twin.stored.iter().any(|own| identity(own.header()) == identity(header));
        assert!(is_twins, "a batch is not the twin's: {header:?}");

        let batch = Batch::parse_checked(batch.bytes()).expect("a damaged batch is served");
        let mut offsets = Vec::new();
        for record in batch.records(1 << 16).expect("opens") {
            let record = record.expect("valid");
            let offset = batch.offset_of(&record);
            assert!(record.value.as_deref() == Some(offset.to_string().as_bytes()), "a record has moved: to {offset}");
            offsets.push(offset);
        }
        offsets
    }

    fn may_be_compacted(&self, header: &BatchHeader, offset: Offset) -> bool {
        let twin = self.twin;
        let supersedes = |later: &BatchHeader| {
            has_records(later)
                && offsets_of(later).any(|later| later > offset && later.get() % KEYS == offset.get() % KEYS)
                && outcome(&twin.written, later) == Some(true)
        };
        let is_aborted = outcome(&twin.stored, header) == Some(false);
        self.was_compacted && (is_aborted || twin.written.iter().map(Batch::header).any(supersedes))
    }

    /// Reads as a client does, which drops a producer's batches from a listed first offset until its abort marker.
    fn check_read_committed(&self, offsets: Range<Offset>) {
        let mut next = offsets.start;
        while next < offsets.end {
            let (slice, mut listed) = match self.log.read_committed(next, usize::MAX, true) {
                Ok(read) => read,
                Err(ReadError::Missing { .. }) if !self.log.holes().is_empty() => return,
                Err(error) => panic!("a read of committed records fails: at {next}, {error}"),
            };
            if slice.is_empty() {
                return;
            }

            let mut aborting = BTreeSet::new();
            for batch in BatchIter::new(slice.to_bytes().expect("reads")).flatten() {
                let header = batch.header();
                next = header.next_offset();
                aborting.extend(listed.extract_if(.., |it| it.first_offset < next).map(|it| it.producer_id));
                if Marker::of(&batch).is_some_and(|marker| !marker.is_commit) {
                    aborting.remove(&header.producer_id);
                }
                if has_records(header) {
                    self.check_outcome(header, !aborting.contains(&header.producer_id));
                }
            }
        }
    }

    fn check_outcome(&self, header: &BatchHeader, is_served: bool) {
        let (stored, written) = (outcome(&self.twin.stored, header), outcome(&self.twin.written, header));
        let offset = header.base_offset;
        if is_served {
            assert!(stored == Some(true), "a record is served that is not committed: {offset}");
            assert!(written == Some(true), "an accepted loss has committed a record: {offset}");
        } else {
            assert!(stored == Some(false), "a record is hidden that is not aborted: {offset}");
        }
    }

    fn check_last_stable_offset(&self) {
        let open = self.twin.written.iter().map(Batch::header).filter(|header| has_records(header));
        let first_open = open.filter(|header| outcome(&self.twin.written, header).is_none()).map(|it| it.base_offset);
        let expected = first_open.min().unwrap_or(self.log.log_end()).min(self.log.log_end());
        let found = self.log.last_stable_offset();
        assert!(found >= expected, "a transaction hangs: from {found}");
    }

    fn check_epochs(&self) {
        let unknown = self.log.unknown().epochs;
        for header in self.twin.read(self.log.log_start()..self.twin.end).map(Batch::header) {
            let (offset, found) = (header.last_offset(), self.log.epoch_of(header.last_offset()));
            let is_unknown = unknown.iter().any(|range| range.contains(&offset));
            let is_right = found == Some(header.partition_leader_epoch) || self.may_be_compacted(header, offset);
            assert!(is_right || is_unknown || !has_records(header), "a leader epoch is wrong: {found:?} at {offset}");
        }
        assert!(self.log.latest_epoch() <= Some(self.twin.epoch), "a leader epoch was never issued");
    }

    fn check_producer(&self, id: i64) {
        let (twin, log) = (self.twin, self.log);
        let unknown_end = log.unknown().sequences.map_or(Offset::ZERO, |range| range.end);
        let known_from = twin.log_start.max(twin.restored_at).max(twin.accepted_end).max(unknown_end);
        let known_from = known_from.max(twin.evicted_below[id as usize]);

        let epoch = twin.producer_epoch(id);
        if twin.headers_of(id).last().is_some_and(|last| last.base_offset >= known_from) && !self.was_compacted {
            let found = log.active_producers().into_iter().find(|producer| producer.producer_id == ProducerId(id));
            let is_forgotten = twin.batches_of(id).last().is_some_and(|last| last.base_offset < twin.restored_at);
            let is_right = found.is_some_and(|found| found.producer_epoch == epoch);
            assert!(is_right || is_forgotten, "a producer's epoch is wrong: {found:?}");
        }

        let batches = twin.batches_of(id);
        let Some(last) = batches.last() else { return };
        let found = log.next_sequence(ProducerId(id), epoch);
        if last.base_offset < twin.restored_at {
            assert!(found.is_none(), "a producer cannot skip sequences after a restore: {id}");
            return;
        }
        let expected = last.last_sequence().plus(1);
        assert!(found.is_none_or(|found| found == expected), "a sequence is wrong: {found:?} of producer {id}");
        assert!(found.is_some() || last.base_offset < known_from, "a producer is forgotten: {id}");

        // Compaction keeps only the last batch of a producer, and a transaction's batches repeat only while it is open.
        let remembered = if id < TRANSACTIONAL_PRODUCERS {
            0
        } else if self.was_compacted {
            1
        } else {
            5
        };
        for header in batches.iter().rev().take(remembered).filter(|header| header.base_offset >= known_from) {
            assert!(log.is_repeat(header), "a retry would be stored twice: {}", header.base_offset);
        }
    }
}

fn offsets_of(header: &BatchHeader) -> impl Iterator<Item = Offset> {
    (header.base_offset.get()..header.next_offset().get()).map(Offset)
}
