//! Checks batches against the producer state, assigns their offsets, and groups them for `write`.
//!
//! The log end moves as soon as a batch is written. The replica decides when it is committed.

pub(crate) mod mirror;
pub(crate) mod remove_records;
mod retry;
pub(crate) mod roll;
mod stamp_dead_letters;
pub(crate) mod validate;
pub(crate) mod write;

use bytes::Bytes;
use smallvec::SmallVec;
use stream_codec::batch::{Batch, BatchHeader, HEADER_BYTES, Marker, TimestampType, check_checksum};
use stream_types::{LeaderEpoch, Now, Offset, ProducerId, WallMillis, planted};

use crate::append::validate::{CheckedBatch, Transactional};
use crate::error::AppendError;
use crate::log::Log;
use crate::producer::{Entry, Verdict, is_placeholder};
use crate::transaction::Ended;

/// The source of a leader's append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AppendOrigin {
    /// A producer: its sequence numbers are checked.
    Client,
    /// A coordinator or the broker itself. Only [`CheckedBatch::marker`] is checked.
    Coordinator,
}

/// Where a batch is in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Appended {
    /// Offset of its first record.
    pub first_offset: Offset,
    /// Offset of its last record.
    pub last_offset: Offset,
    /// The batch's time if the log sets it (milliseconds), else -1.
    pub append_time: WallMillis,
    /// The log's first offset.
    pub log_start: Offset,
    /// The batch is a retry, and the offsets are the original's.
    pub is_duplicate: bool,
}

/// A batch that has its offsets, and is not written yet.
#[derive(Debug)]
pub(crate) struct Placed {
    pub(crate) header: BatchHeader,
    pub(crate) body: Bytes,
    pub(crate) buffer_bytes: usize,
    /// The index of its result.
    index: usize,
}

impl Placed {
    pub(crate) fn size(&self) -> usize {
        HEADER_BYTES + self.body.len()
    }

    fn marker(&self) -> Option<Marker> {
        if !self.header.attributes.is_control() {
            return None;
        }
        Marker::of(&Batch::parse(&[&self.header.to_bytes()[..], &self.body].concat().into()).ok()?)
    }
}

/// The producer state before each batch of a group, to restore if the write fails.
pub(crate) type Undo = SmallVec<(ProducerId, Option<Entry>), 1>;

/// One result for each batch, in their order.
type AppendResults = SmallVec<Result<Appended, AppendError>, 1>;

impl Log {
    /// As [`Log::append_each`], for batches of one origin.
    pub fn append_as_leader(
        &mut self,
        now: Now,
        epoch: LeaderEpoch,
        batches: Vec<CheckedBatch>,
        origin: AppendOrigin,
    ) -> Vec<Result<Appended, AppendError>> {
        self.append_each(now, epoch, batches.into_iter().map(|batch| (batch, origin))).into_vec()
    }

    /// Appends batches as the leader of epoch `epoch`, in order, each independently of the others: one
    /// result for each. Offsets and the epoch are set here.
    pub fn append_each(
        &mut self,
        now: Now,
        epoch: LeaderEpoch,
        batches: impl ExactSizeIterator<Item = (CheckedBatch, AppendOrigin)>,
    ) -> AppendResults {
        self.make_room_for_producers(now, true);
        self.prepare_dedup(now);
        let mut results = AppendResults::with_capacity(batches.len());
        let mut group = Group::new(self.log_end(), self.reader.log_start());
        let mut failure = None;
        let mut is_full = false;
        let held = self.held_offsets(now.monotonic);

        for (batch, origin) in batches {
            let size = batch.size() as u64;
            if size > self.config.segment_bytes_max {
                let segment_bytes_max = self.config.segment_bytes_max;
                results.push(Err(AppendError::LargerThanSegment { bytes: batch.size(), segment_bytes_max }));
                continue;
            }

            let last_offset = group.next_offset.plus(i64::from(batch.header.last_offset_delta));
            if !group.has_room(size, last_offset, self.config.segment_bytes_max) {
                failure = self.append_group(&group, now.wall, &mut results).or(failure);
                group = Group::new(self.log_end(), group.log_start);
            }

            if let Some(error) = &failure
                && batch.header.has_producer_id()
            {
                // It must not overtake a batch of its producer that could not be written.
                results.push(Err(error.clone()));
                continue;
            }

            if let Some(offsets) = &held
                && origin == AppendOrigin::Client
                && self.reader.producers.lock().may_depend_on_unknown(&batch.header)
            {
                results.push(Err(AppendError::SequencesUnknown { offsets: offsets.clone() }));
                continue;
            }

            if origin == AppendOrigin::Client && self.rejects_new_producer(now, &batch.header, is_full) {
                is_full = true;
                results.push(Err(AppendError::TooManyProducers));
                continue;
            }

            let index = results.len();
            let producer_id = batch.header.producer_id;
            let result = self.place(&mut group, batch, epoch, origin, now.wall, index);

            // A duplicate or a rejection may follow from an earlier batch of this group, which is not written yet. If that write
            // fails, this result is wrong too: a duplicate would acknowledge records that the log does not have.
            let is_placed = matches!(&result, Ok(appended) if !appended.is_duplicate);
            let depends_on_group = !is_placed && group.undo.iter().any(|(id, _)| *id == producer_id);
            if depends_on_group && !planted::is("a-repeat-is-answered-first") {
                group.dependents.push(index);
            }
            results.push(result);
        }

        self.append_group(&group, now.wall, &mut results);
        self.publish_dedup(now);
        results
    }

    /// Whether the batch would add a producer that there is no room for.
    ///
    /// Another thread may evict between two batches. Once the log `is_full`, it stays so for the other batches of the
    /// call, or a producer's second batch could overtake its first.
    fn rejects_new_producer(&self, now: Now, header: &BatchHeader, is_full: bool) -> bool {
        let mut producers = self.reader.producers.lock();
        let is_rejected = producers.is_new(header) && (is_full || !producers.has_room());
        if is_rejected {
            producers.record_rejection(now.monotonic);
        }
        is_rejected
    }

    /// Appends one batch as [`Log::append_as_leader`] does.
    pub fn append_one(
        &mut self,
        now: Now,
        epoch: LeaderEpoch,
        batch: CheckedBatch,
        origin: AppendOrigin,
    ) -> Result<Appended, AppendError> {
        let mut results = self.append_as_leader(now, epoch, vec![batch], origin);
        results.pop().expect("one result for each batch")
    }

    /// Appends batches as a leader sent them, offsets and epochs included. Returns the log's new end. Offsets may
    /// have gaps, but may not go back. All batches are checked first. After a disk error, the groups before it stay written.
    pub fn append_as_follower(&mut self, now: Now, records: &Bytes) -> Result<Offset, AppendError> {
        self.make_room_for_producers(now, false);

        let log_start = self.reader.log_start();
        let mut rest = records.clone();
        let mut group = Group::new(self.log_end(), log_start);

        for placed in self.check_leaders_batches(records)? {
            let last_offset = placed.header.last_offset();
            let has_room = group.has_room(placed.size() as u64, last_offset, self.config.segment_bytes_max);
            if !has_room || self.is_too_late_for(&group, &placed) {
                self.write_replicated(&mut group, &mut rest, now.wall)?;
                group = Group::new(self.log_end(), log_start);
            }

            self.apply(&mut group, &placed, now.wall);
            group.push(placed);
        }
        self.write_replicated(&mut group, &mut rest, now.wall)?;
        Ok(group.next_offset)
    }

    /// Whether a copied batch belongs in a later segment than the group. Segments roll only between groups.
    fn is_too_late_for(&self, group: &Group, placed: &Placed) -> bool {
        let Some(first) = group.batches.first() else { return false };
        let start = self.active.first_timestamp.unwrap_or(first.header.max_timestamp);
        start >= 0 && placed.header.max_timestamp.saturating_sub(start) > self.config.copied_segment_ms()
    }

    /// Writes a group whose batches `rest` begins with.
    fn write_replicated(&mut self, group: &mut Group, rest: &mut Bytes, now: WallMillis) -> Result<(), AppendError> {
        group.replicated = Some(rest.split_to(group.bytes as usize));
        self.write_group(group, now)?;

        // Batches without a producer id reach a promotion offset too.
        self.reader.producers.lock().forget_if_promoted(group.next_offset);
        Ok(())
    }

    fn check_leaders_batches(&self, records: &Bytes) -> Result<Vec<Placed>, AppendError> {
        let mut epoch = self.reader.latest_epoch().unwrap_or(LeaderEpoch::NONE);
        let mut log_end = self.log_end();
        let mut rest = records.clone();
        let mut all = Vec::new();

        while !rest.is_empty() {
            let batch = Batch::parse(&rest)?;
            let header = *batch.header();
            check_checksum(batch.bytes(), &header)?;

            if header.base_offset < log_end || header.last_offset_delta < 0 {
                return Err(AppendError::OffsetGoesBack { base_offset: header.base_offset, log_end });
            }
            if header.partition_leader_epoch < epoch {
                return Err(AppendError::EpochGoesBack { found: header.partition_leader_epoch, current: epoch });
            }

            epoch = header.partition_leader_epoch;
            log_end = header.next_offset();
            rest = rest.slice(batch.bytes().len()..);
            let buffer_bytes = records.len();
            all.push(Placed { header, body: batch.stored_body(), buffer_bytes, index: 0 });
        }
        Ok(all)
    }

    /// Checks a batch's sequence, assigns its offsets and adds it to the group. A duplicate is not added.
    fn place(
        &mut self,
        group: &mut Group,
        batch: CheckedBatch,
        epoch: LeaderEpoch,
        origin: AppendOrigin,
        now: WallMillis,
        index: usize,
    ) -> Result<Appended, AppendError> {
        let guard = batch.guard();
        let header = batch.header;
        let append_time = match header.attributes.timestamp_type() {
            TimestampType::CreateTime => WallMillis(-1),
            TimestampType::LogAppendTime => WallMillis(header.max_timestamp),
        };

        // A retry gets the offsets of the original, which makes the producer idempotent (KIP-98).
        if origin == AppendOrigin::Client
            && let Verdict::Duplicate(first) = self.reader.check_producer(&header, guard)?
        {
            self.reader.check_retry(&batch, &first, &group.batches, retry::APPEND_BYTES_MAX)?;
            return Ok(Appended {
                first_offset: first.base_offset,
                last_offset: first.last_offset(),
                append_time: if append_time.0 < 0 { append_time } else { WallMillis(first.timestamp) },
                log_start: group.log_start,
                is_duplicate: true,
            });
        }
        // A truncation or an eviction has come in between, and the batch has skipped validation.
        if batch.is_retry {
            return Err(AppendError::OriginalGone);
        }

        let CheckedBatch { mut header, body, buffer_bytes, transactional, .. } = match &mut self.dedup {
            Some(dedup) => dedup.filter(batch, group.next_offset, origin, self.config.segment_bytes_max)?,
            None => batch,
        };

        // The checksum covers neither field, so it stays valid.
        header.base_offset = group.next_offset;
        header.partition_leader_epoch = epoch;
        let placed = Placed { header, body, buffer_bytes, index };
        let mut lacks_room = false;
        if let (Transactional::Marker { bumps_epoch }, Some(marker)) = (transactional, placed.marker()) {
            let producers = self.reader.producers.lock();
            producers.check_marker(&header, marker, bumps_epoch)?;
            lacks_room = producers.is_new(&header) && !producers.has_room();
        }

        self.apply(group, &placed, now);
        // A marker that bumps the epoch fences the batches of its transaction. Batches of its own epoch belong to the next one.
        if let Transactional::Marker { bumps_epoch: false } = transactional {
            self.reader.producers.lock().void_guards(header.producer_id, header.base_offset);
        }

        // A rejected producer aborts, and its marker cannot be rejected. It would add the entry that the batch was denied.
        if lacks_room {
            self.reader.producers.lock().forget_marker(header.producer_id);
        }

        group.push(placed);
        Ok(Appended {
            first_offset: header.base_offset,
            last_offset: header.last_offset(),
            append_time,
            log_start: group.log_start,
            is_duplicate: false,
        })
    }

    /// Updates the producer state before the write, because the producer's next batch may be in the same group.
    fn apply(&self, group: &mut Group, placed: &Placed, now: WallMillis) {
        let header = &placed.header;
        if header.has_producer_id() || is_placeholder(header) {
            let mut producers = self.reader.producers.lock();
            group.undo.push((header.producer_id, producers.get(header.producer_id)));
            group.ended.extend(producers.apply(header, placed.marker(), now));
        }
    }

    /// Writes a group; if that fails, its batches and their dependents get the error, which is also returned.
    fn append_group(
        &mut self,
        group: &Group,
        now: WallMillis,
        results: &mut [Result<Appended, AppendError>],
    ) -> Option<AppendError> {
        let written = self.write_group(group, now);
        if let Some(dedup) = &mut self.dedup {
            dedup.finish_write(written.is_ok(), self.reader.log_end());
        }

        let Err(error) = written else { return None };
        for placed in &group.batches {
            results[placed.index] = Err(error.clone());
        }
        for index in &group.dependents {
            results[*index] = Err(error.clone());
        }
        Some(error)
    }
}

/// Batches that will be written together.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) batches: SmallVec<Placed, 1>,
    pub(crate) next_offset: Offset,
    pub(crate) bytes: u64,
    pub(crate) undo: Undo,
    /// The transactions that its markers end.
    pub(crate) ended: Vec<Ended>,
    /// On a follower: the batches as the leader sent them. They are not cached, because consumers usually read from the leader.
    pub(crate) replicated: Option<Bytes>,
    /// The indexes of the duplicates and rejections that hold only if this group is written.
    dependents: Vec<usize>,
    pub(crate) log_start: Offset,
}

impl Group {
    fn new(next_offset: Offset, log_start: Offset) -> Group {
        Group {
            batches: SmallVec::new(),
            next_offset,
            log_start,
            bytes: 0,
            undo: Undo::new(),
            ended: Vec::new(),
            replicated: None,
            dependents: Vec::new(),
        }
    }

    /// Whether a batch can join the group: all have to fit one segment, whose offsets span
    /// at most 31 bits. Segments end between groups.
    fn has_room(&self, size: u64, last_offset: Offset, segment_bytes_max: u64) -> bool {
        let Some(first) = self.batches.first() else { return true };
        let is_far = last_offset.0 - first.header.base_offset.0 > i64::from(i32::MAX);
        !is_far && self.bytes + size <= segment_bytes_max
    }

    fn push(&mut self, placed: Placed) {
        self.next_offset = placed.header.next_offset();
        self.bytes += placed.size() as u64;
        self.batches.push(placed);
    }
}
