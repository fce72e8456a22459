//! The intact twin: the partition's batches in memory. It shares no code with the log, and derives what it is asked
//! from all of its batches each time.

use std::ops::Range;

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchBuilder, BatchHeader, Marker};
use stream_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

use crate::steps::{PRODUCERS, PRODUCERS_KEPT, TRANSACTIONAL_PRODUCERS};
use crate::support::transactional::marker;

/// A record's key is its offset modulo this, and its value is its offset.
pub const KEYS: i64 = 5;

#[derive(Default)]
pub struct Twin {
    /// As the producers wrote them.
    pub written: Vec<Batch>,
    /// The same, with placeholders where a loss was accepted.
    pub stored: Vec<Batch>,
    /// The offset of the next batch.
    pub end: Offset,
    pub epoch: LeaderEpoch,
    pub log_start: Offset,
    /// Every producer has skipped a sequence there.
    pub restored_at: Offset,
    /// The end of the last loss that was accepted.
    pub accepted_end: Offset,
    pub has_had_gaps: bool,
    pub evicts_producers: bool,
    /// For each producer, the log may have evicted what it wrote below this offset.
    pub evicted_below: [Offset; PRODUCERS as usize],
}

impl Twin {
    pub fn append_plain(&mut self, count: i32) -> Batch {
        self.append_records(BatchBuilder::new(), count)
    }

    pub fn produce(&mut self, id: i64) -> Batch {
        let last = self.batches_of(id).last().copied();
        let sequence = last.map_or(Sequence(0), |last| {
            last.last_sequence().plus(if last.base_offset < self.restored_at { 2 } else { 1 })
        });
        let builder = BatchBuilder::new().producer(ProducerId(id), self.producer_epoch(id), sequence);
        self.append_records(builder.transactional(id < TRANSACTIONAL_PRODUCERS), 1)
    }

    pub fn end_transaction(&mut self, id: i64, is_commit: bool, epoch_bump: i16) -> Batch {
        let marker = marker(id, self.producer_epoch(id).get() + epoch_bump, is_commit, 0);
        self.append(&marker.to_batch(WallMillis(1000)))
    }

    fn append_records(&mut self, mut builder: BatchBuilder, count: i32) -> Batch {
        for offset in self.end.get()..self.end.get() + i64::from(count) {
            let (key, value) = ((offset % KEYS).to_string(), offset.to_string());
            builder.push(1000, Some(key.as_bytes()), Some(value.as_bytes()), &[]);
        }
        self.append(&builder.build().expect("builds"))
    }

    fn append(&mut self, bytes: &Bytes) -> Batch {
        let sent = Batch::parse(bytes).expect("a batch");
        let header = BatchHeader { base_offset: self.end, partition_leader_epoch: self.epoch, ..*sent.header() };
        let batch = Batch::parse(&[&header.to_bytes()[..], &sent.stored_body()].concat().into()).expect("a batch");

        self.end = header.next_offset();
        self.written.push(batch.clone());
        self.stored.push(batch.clone());
        self.allow_evictions();
        batch
    }

    /// A producer without an open transaction may be evicted once the others that come before it fill the memory.
    fn allow_evictions(&mut self) {
        if !self.evicts_producers {
            return;
        }

        for id in (0..PRODUCERS).filter(|id| !self.has_open_transaction(*id)).collect::<Vec<_>>() {
            // A snapshot does not have the offsets of markers.
            let last_batch = self.batches_of(id).last().map(|last| last.base_offset);
            let comes_before = |other: &i64| {
                self.has_open_transaction(*other)
                    || self.headers_of(*other).last().map(|it| it.base_offset) > last_batch
            };
            if (0..PRODUCERS).filter(|other| *other != id).filter(comes_before).count() >= PRODUCERS_KEPT {
                self.evicted_below[id as usize] = self.end;
            }
        }
    }

    fn has_open_transaction(&self, id: i64) -> bool {
        self.headers_of(id).last().is_some_and(|last| has_records(&last) && last.attributes.is_transactional())
    }

    pub fn truncate(&mut self, end: Offset) {
        self.written.retain(|batch| batch.header().base_offset < end);
        self.stored.retain(|batch| batch.header().base_offset < end);
        self.end = end;
        self.evicted_below = self.evicted_below.map(|below| below.min(end));
        self.allow_evictions();
    }

    /// Replaces the batches in `offsets`.
    pub fn accept_loss(&mut self, offsets: &Range<Offset>, placeholders: Vec<Batch>) {
        self.stored.retain(|batch| !overlaps(batch, offsets));
        self.stored.extend(placeholders);
        self.stored.sort_by_key(|batch| batch.header().base_offset);
        self.accepted_end = self.accepted_end.max(offsets.end);
    }

    /// The stored batches that have some of these offsets.
    pub fn read(&self, offsets: Range<Offset>) -> impl Iterator<Item = &Batch> {
        self.stored.iter().filter(move |batch| overlaps(batch, &offsets))
    }

    pub fn producer_epoch(&self, id: i64) -> ProducerEpoch {
        self.headers_of(id).last().map_or(ProducerEpoch(0), |last| last.producer_epoch)
    }

    /// With its markers.
    pub fn headers_of(&self, id: i64) -> impl Iterator<Item = BatchHeader> {
        self.written.iter().map(|batch| *batch.header()).filter(move |header| header.producer_id == ProducerId(id))
    }

    /// The batches with records that the producer has written in its current epoch.
    pub fn batches_of(&self, id: i64) -> Vec<BatchHeader> {
        let epoch = self.producer_epoch(id);
        self.headers_of(id).filter(|header| header.producer_epoch == epoch && !header.attributes.is_control()).collect()
    }
}

/// Whether the records of a batch are committed in this history; `None` while their transaction is open.
pub fn outcome(history: &[Batch], header: &BatchHeader) -> Option<bool> {
    if !header.attributes.is_transactional() {
        return Some(true);
    }
    let is_its_marker = |batch: &&Batch| {
        let later = batch.header();
        later.attributes.is_control()
            && later.producer_id == header.producer_id
            && later.base_offset > header.base_offset
    };
    history.iter().find(is_its_marker).and_then(Marker::of).map(|marker| marker.is_commit)
}

/// The batch before a leader has placed it.
pub fn as_sent(batch: &Batch) -> Bytes {
    let header = BatchHeader { base_offset: Offset::ZERO, ..*batch.header() };
    [&header.to_bytes()[..], &batch.stored_body()].concat().into()
}

pub fn has_records(header: &BatchHeader) -> bool {
    header.record_count > 0 && !header.attributes.is_control()
}

pub fn concatenate<'a>(batches: impl Iterator<Item = &'a Batch>) -> Bytes {
    batches.flat_map(|batch| batch.bytes().iter().copied()).collect()
}

fn overlaps(batch: &Batch, offsets: &Range<Offset>) -> bool {
    batch.header().base_offset < offsets.end && offsets.start < batch.header().next_offset()
}
