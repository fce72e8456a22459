//! What stays of one batch.

use std::cell::Cell;

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchBuilder, BatchError, OpenedRecords, RecordView, TimestampType};
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use stream_types::{Offset, WallMillis, planted};

use super::key_map::KeyMap;

/// What decides about records, beside the map.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Filter<'a> {
    pub(crate) keys: &'a KeyMap,
    pub(crate) log_start: Offset,
    /// What is before it was compacted before: only there no older value of a tombstone's key is left, even if the power
    /// fails while new segments take the place of old ones.
    pub(crate) removal_limit: Offset,
    /// The offset after the last tombstone that was removed for its age.
    pub(crate) removed_end: &'a Cell<Offset>,
    pub(crate) now: WallMillis,
    pub(crate) delete_retention_ms: i64,
    /// Older values may be in an unreadable batch, which stays whole: without its tombstone a key would come back. Batches come
    /// oldest first, and the first such batch sets it.
    pub(crate) keeps_tombstones: &'a Cell<bool>,
}

/// What becomes of a batch.
#[derive(Debug)]
pub(crate) enum Kept {
    /// It stays as it is.
    Whole,
    /// Some records stay, or tombstones got a time to go.
    Part(Bytes),
    /// No record stays.
    Nothing,
}

impl Filter<'_> {
    /// For batches that are neither control batches nor aborted.
    pub(crate) fn apply(&self, batch: &Batch) -> Result<Kept, BatchError> {
        let header = batch.header();
        let horizon = header.attributes.has_delete_horizon().then_some(header.base_timestamp);
        let may_drop_tombstones = !self.keeps_tombstones.get() && horizon.is_some_and(|horizon| horizon < self.now.0);
        // One for each record: which stay. The records themselves may be too many to hold.
        let mut stays: Vec<bool> = Vec::new();
        let mut kept = 0;
        let mut has_tombstone = false;
        let read = each_record(batch, |record| {
            let stay = self.keeps(batch, &record, may_drop_tombstones);
            has_tombstone |= stay && record.value.is_none();
            kept += usize::from(stay);
            stays.push(stay);
            Ok(true)
        });
        let Ok(records) = read else {
            self.keeps_tombstones.set(true);
            return Ok(Kept::Whole);
        };
        // A tombstone's time begins when the older values go, which they do not yet for what is not in the map.
        let needs_horizon = has_tombstone && horizon.is_none() && header.next_offset() <= self.keys.end();
        if kept == 0 {
            return Ok(Kept::Nothing);
        }
        if kept == header.record_count.unsigned_abs() as usize && !needs_horizon {
            return Ok(Kept::Whole);
        }
        let new_horizon = needs_horizon.then(|| self.now.0.saturating_add(self.delete_retention_ms));
        rebuild(batch, &records, &stays, horizon.or(new_horizon)).map(Kept::Part)
    }

    fn keeps(&self, batch: &Batch, record: &RecordView, may_drop_tombstones: bool) -> bool {
        let offset = batch.offset_of(record);
        let Some(key) = &record.key else { return false };
        if planted::is("compaction-drops-the-newest-value") && offset.plus(1) == self.keys.end() {
            return false;
        }
        let is_dead_tombstone = record.value.is_none() && may_drop_tombstones && offset < self.removal_limit;
        if is_dead_tombstone {
            self.removed_end.set(self.removed_end.get().max(offset.plus(1)));
        }
        !(self.keys.is_superseded(key, offset) || is_dead_tombstone || offset < self.log_start)
    }
}

/// Shows `visit` each record until it says false. An error: the batch, though its checksum is right, is not what its header
/// says. Older versions took such batches from clients.
pub(crate) fn each_record(
    batch: &Batch,
    mut visit: impl FnMut(RecordView) -> Result<bool, BatchError>,
) -> Result<OpenedRecords<'_>, BatchError> {
    let last = batch.header().last_offset_delta;
    let records = batch.opened(DECOMPRESSED_BATCH_BYTES_MAX)?;
    records.each(|record| {
        let index = record.offset_delta;
        if !(0..=last).contains(&index) {
            return Err(BatchError::InvalidRecord { index, reason: "its offset is not in the batch" });
        }
        visit(record)
    })?;
    Ok(records)
}

/// `batch` with those of its records that stay and nothing else changed: offsets, sequence numbers, times.
fn rebuild(
    batch: &Batch,
    records: &OpenedRecords<'_>,
    stays: &[bool],
    horizon: Option<i64>,
) -> Result<Bytes, BatchError> {
    let header = batch.header();
    let mut builder = builder_like(batch)?.base_timestamp(header.base_timestamp).delete_horizon(horizon);
    let mut stays = stays.iter();
    records.each(|record| {
        if stays.next().copied().unwrap_or(false) {
            let timestamp = header.base_timestamp.saturating_add(record.timestamp_delta);
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            builder.push_at(record.offset_delta, timestamp, key, value, &record.headers);
        }
        Ok(true)
    })?;
    if header.attributes.timestamp_type() == TimestampType::LogAppendTime {
        builder = builder.max_timestamp(header.max_timestamp);
    }
    builder.build()
}

/// A marker with the time from which it may be removed.
pub(crate) fn with_delete_horizon(marker: &Batch, horizon: i64) -> Result<Bytes, BatchError> {
    rebuild(marker, &marker.opened(DECOMPRESSED_BATCH_BYTES_MAX)?, &[true], Some(horizon))
}

/// `batch` without its records: what stays so that the last offset or sequence number is not forgotten.
pub(crate) fn emptied(batch: &Batch) -> Result<Bytes, BatchError> {
    if batch.header().attributes.is_control() {
        return Ok(Bytes::copy_from_slice(&batch.header().to_placeholder()));
    }
    builder_like(batch)?.compression(Default::default()).build()
}

fn builder_like(batch: &Batch) -> Result<BatchBuilder, BatchError> {
    let header = batch.header();
    let builder = BatchBuilder::new()
        .base_offset(header.base_offset)
        .leader_epoch(header.partition_leader_epoch)
        .compression(header.attributes.compression()?)
        .producer(header.producer_id, header.producer_epoch, header.base_sequence)
        .transactional(header.attributes.is_transactional())
        .control(header.attributes.is_control())
        .timestamp_type(header.attributes.timestamp_type())
        .last_offset_delta(header.last_offset_delta);
    Ok(builder)
}
