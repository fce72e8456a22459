//! Rebuilds a segment's `.index` object from its batches.
//!
//! Only a transaction's own marker decides it. Its first offset has to be the same in every index that lists it, because librdkafka
//! takes two entries for two transactions, and would drop the producer's next committed one. So the entries of the neighbours are kept.

use std::collections::BTreeMap;

use stream_codec::batch::{Batch, Marker, check_checksum};
use stream_log::{AbortedTransaction, EpochStart};
use stream_types::{LeaderEpoch, Offset, ProducerId};

use super::{RemoteSegment, SegmentIndex};

/// Takes the batches of the `.log` object, and then later ones until every transaction is decided. Errors say why the batches do not
/// prove the index.
#[derive(Debug)]
pub struct IndexRebuild {
    segment: RemoteSegment,
    /// From the `.state` object; empty if that is damaged too.
    epochs: Vec<EpochStart>,
    index: SegmentIndex,
    /// By the offset of the marker.
    aborted: BTreeMap<Offset, AbortedTransaction>,
    position: u64,
    next_offset: Offset,
    max_timestamp: i64,
    /// The first offset in this segment of each transaction that has no marker yet.
    open: BTreeMap<ProducerId, Offset>,
}

impl IndexRebuild {
    /// `known` are aborted transactions from the intact indexes before and after the segment.
    pub fn new(segment: RemoteSegment, epochs: Vec<EpochStart>, known: &[AbortedTransaction]) -> IndexRebuild {
        let overlaps = |aborted: &&AbortedTransaction| {
            aborted.first_offset < segment.end && aborted.last_offset >= segment.id.base
        };
        IndexRebuild {
            segment,
            epochs,
            index: SegmentIndex::default(),
            aborted: known.iter().filter(overlaps).map(|aborted| (aborted.last_offset, *aborted)).collect(),
            position: 0,
            next_offset: Offset::ZERO,
            max_timestamp: -1,
            open: BTreeMap::new(),
        }
    }

    /// Takes the next batch of the object.
    pub fn add(&mut self, batch: &Batch) -> Result<(), String> {
        let header = batch.header();
        let expected = self.next_offset.max(self.segment.id.base);
        let damaged = |reason: &dyn std::fmt::Display| format!("the batch at offset {expected} is corrupt: {reason}");
        check_checksum(batch.bytes(), header).map_err(|error| damaged(&error))?;
        // No checksum covers the base offset and the leader epoch.
        if !(self.next_offset..self.segment.id.end).contains(&header.base_offset)
            || !(expected..self.segment.id.end).contains(&header.last_offset())
        {
            return Err(damaged(&format_args!("it claims offset {}", header.base_offset)));
        }
        let epoch = header.partition_leader_epoch;
        let recorded = self.epochs.iter().rfind(|entry| entry.start_offset <= header.last_offset());
        let is_right = match recorded {
            Some(recorded) => epoch == recorded.epoch,
            None if header.next_offset() == self.segment.end => epoch == self.segment.last_epoch,
            None => self.index.epochs.last().is_none_or(|last| last.epoch <= epoch),
        };
        if !is_right && epoch != LeaderEpoch::NONE {
            return Err(damaged(&format_args!("it claims leader epoch {}", epoch.get())));
        }
        self.index.add(header, self.position, self.max_timestamp);
        self.position += header.size() as u64;
        self.next_offset = header.next_offset();
        self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
        // An unclean election has replaced the rest.
        if header.base_offset < self.segment.end {
            self.take_marker(batch);
            if header.attributes.is_transactional() && !header.attributes.is_control() {
                self.open.entry(header.producer_id).or_insert(header.base_offset);
            }
        }
        Ok(())
    }

    /// Whether a transaction of the segment has no marker yet.
    pub fn needs_later_batches(&self) -> bool {
        !self.open.is_empty()
    }

    /// Takes the next batch of the log after the segment.
    pub fn add_later(&mut self, batch: &Batch) -> Result<(), String> {
        // A damaged batch may have been the marker, and the producer's next one would then decide the wrong transaction.
        check_checksum(batch.bytes(), batch.header())
            .map_err(|error| format!("the batch at offset {} is corrupt: {error}", batch.header().base_offset))?;
        self.take_marker(batch);
        Ok(())
    }

    /// The index.
    pub fn finish(mut self) -> Result<SegmentIndex, String> {
        if (self.position, self.max_timestamp) != (self.segment.size, self.segment.max_timestamp) {
            return Err("its batches are not those that the manifest describes".to_owned());
        }
        if let Some((producer_id, offset)) = self.open.first_key_value() {
            return Err(format!("no marker ends the transaction of producer {} at offset {offset}", producer_id.0));
        }

        self.index.describe(&self.segment);
        Ok(SegmentIndex { aborted: self.aborted.into_values().collect(), ..self.index })
    }

    fn take_marker(&mut self, batch: &Batch) {
        if let Some(Marker { producer_id, is_commit, .. }) = Marker::of(batch)
            && let Some(first_offset) = self.open.remove(&producer_id)
            && !is_commit
        {
            let last_offset = batch.header().base_offset;
            self.aborted.entry(last_offset).or_insert(AbortedTransaction { producer_id, first_offset, last_offset });
        }
    }
}
