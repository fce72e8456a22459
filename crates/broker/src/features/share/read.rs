//! Reads whole, verified batches with their headers, from memory, the disk or tiered storage.

use std::ops::Range;
use std::sync::Arc;

use stream_codec::batch::{BatchHeader, BatchIter, RecordView};
use stream_disk::file::without_waiting;
use stream_disk::throttle::in_background;
use stream_log::{AbortedTransaction, LogReader, LogSlice, ReadBound, ReadError, SlicePart};
use stream_partition::share::LogBatch;
use stream_types::{ErrorCode, Offset, limits};

use super::Queues;
use crate::features::store::read_partition::{PartitionRead, PartitionReadError, ReadRecords, is_trusted_range};
use crate::storage::partitions::{Partition, error_map};

/// Of one partition in one response, unless its first batch is larger.
pub(super) const READ_BYTES_MAX: usize = 1024 * 1024;

#[derive(Clone, Copy, Debug)]
pub(super) struct ReadPlan {
    pub(super) offset: Offset,
    pub(super) bytes_max: usize,
    /// Whether the first batch may exceed `bytes_max`.
    pub(super) min_one: bool,
    /// Headers are needed only for this many records.
    pub(super) records: u64,
    pub(super) is_read_committed: bool,
}

#[derive(Debug)]
pub(super) struct Batches {
    pub(super) slice: LogSlice,
    /// Of the slice's first batches.
    headers: Vec<BatchHeader>,
    aborted: Vec<AbortedTransaction>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReadFailure {
    Error(ErrorCode),
    /// Only a thread that may block can read it.
    WouldWait,
    /// The object store has not delivered it yet.
    Remote {
        generation: u64,
        has_failed: bool,
    },
}

const STORAGE_ERROR: ReadFailure = ReadFailure::Error(ErrorCode::KafkaStorageError);

impl Batches {
    pub(super) fn log_batches(&self) -> Vec<LogBatch> {
        self.headers.iter().map(|header| LogBatch::of(header, &self.aborted)).collect()
    }

    /// The offset after the last one.
    pub(super) fn end(&self) -> Option<Offset> {
        self.headers.last().map(BatchHeader::next_offset)
    }

    /// The batches whose offsets are wanted.
    pub(super) fn select(&self, is_wanted: impl Fn(&Range<Offset>) -> bool) -> LogSlice {
        let (mut ranges, mut position) = (Vec::<Range<usize>>::new(), 0);
        for header in &self.headers {
            let range = position..position + header.size();
            position = range.end;
            match ranges.last_mut() {
                _ if !is_wanted(&(header.base_offset..header.next_offset())) => {}
                Some(last) if last.end == range.start => last.end = range.end,
                _ => ranges.push(range),
            }
        }
        self.slice.select(&ranges)
    }

    fn is_trusted(&self) -> bool {
        let [SlicePart::File { file, position, .. }] = &self.slice.parts[..] else { return true };
        let len: usize = self.headers.iter().map(BatchHeader::size).sum();
        len > 0 && is_trusted_range(&**file, *position, len)
    }
}

impl Queues {
    /// Reads on this thread what is cached and trusted, and anything else on one that may block.
    pub(super) async fn read(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        plan: ReadPlan,
    ) -> Result<Batches, ReadFailure> {
        match without_waiting(|| self.read_unverified(partition, plan)) {
            Ok(batches) if !batches.is_trusted() => {}
            Err(ReadFailure::WouldWait) => {}
            result => return result,
        }
        let (queues, partition) = (Arc::clone(self), Arc::clone(partition));
        // Other members may take the first batches meanwhile.
        let plan = ReadPlan { records: u64::MAX, ..plan };
        let read = move || match queues.read_verified(&partition, plan) {
            // The batches before a damaged one are still delivered.
            Err(STORAGE_ERROR) => queues.read_verified(&partition, ReadPlan { bytes_max: 1, ..plan }),
            result => result,
        };
        self.on_disk_thread(|| in_background(read)).await.map_err(ReadFailure::Error)?
    }

    /// Waits until a read that ended with [`ReadFailure::Remote`] is worth repeating; without one, for ever.
    pub(super) async fn downloaded(&self, generation: Option<u64>) {
        match generation.zip(self.store.remote_reads.reader()) {
            Some((generation, reader)) => reader.loaded(generation).await,
            None => std::future::pending().await,
        }
    }

    fn read_verified(&self, partition: &Partition, plan: ReadPlan) -> Result<Batches, ReadFailure> {
        let batches = self.read_unverified(partition, plan)?;
        if let [SlicePart::File { file, position, len }] = &batches.slice.parts[..] {
            let log = partition.online_reader().map_err(ReadFailure::Error)?;
            if let Err(error) = log.verify(plan.offset, file, *position, *len) {
                partition.found_damaged(&error.to_string());
                return Err(STORAGE_ERROR);
            }
        }
        Ok(batches)
    }

    fn read_unverified(&self, partition: &Partition, plan: ReadPlan) -> Result<Batches, ReadFailure> {
        let log = partition.online_reader().map_err(ReadFailure::Error)?;
        let bound = if plan.is_read_committed { ReadBound::LastStable } else { ReadBound::HighWatermark };
        let read = PartitionRead { offset: plan.offset, bound, bytes_max: plan.bytes_max, min_one: plan.min_one };
        let ReadRecords { slice, aborted, .. } =
            self.store.read_partition(partition, log, read).map_err(|error| match error {
                PartitionReadError::Local(error) => failure(partition, &error),
                PartitionReadError::Remote(missing) => {
                    ReadFailure::Remote { generation: missing.generation, has_failed: missing.error.is_some() }
                }
                PartitionReadError::Refused(error) => ReadFailure::Error(error),
            })?;
        let headers = slice.headers(plan.offset, plan.records).map_err(|error| match error.kind() {
            std::io::ErrorKind::WouldBlock => ReadFailure::WouldWait,
            _ => {
                tracing::error!(partition = %partition.id, "read failed: {error}");
                STORAGE_ERROR
            }
        })?;
        Ok(Batches { slice, headers, aborted: aborted.unwrap_or_default() })
    }

    pub(super) async fn on_disk_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        self.context.permits.queue_reads.run(work).await.map_err(error_map::task_error)
    }

    /// Runs `work`, which decompresses one batch at a time, on a thread that may block.
    pub(super) async fn decompressing<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let room = self.memory.reserve_for_decompression().await;
        let result = self.on_disk_thread(move || {
            let _room = room;
            work()
        });
        result.await
    }
}

/// Passes each record with its offset and timestamp to `visit`, until that returns false. Blocks.
pub(super) fn each_record(
    slice: &LogSlice,
    mut visit: impl FnMut(Offset, i64, RecordView) -> bool,
) -> Result<(), String> {
    let mut goes_on = true;
    for batch in BatchIter::new(slice.to_bytes().map_err(|error| error.to_string())?) {
        let batch = batch.map_err(|error| error.to_string())?;
        if !goes_on || !LogBatch::of(batch.header(), &[]).is_deliverable {
            continue;
        }
        let visited = batch.opened(limits::DECOMPRESSED_BATCH_BYTES_MAX).and_then(|records| {
            records.each(|record| {
                goes_on = visit(batch.offset_of(&record), batch.timestamp_of(&record), record);
                Ok(goes_on)
            })
        });
        visited
            .map_err(|error| format!("the batch at offset {} cannot be read: {error}", batch.header().base_offset))?;
    }
    Ok(())
}

/// The approximate size of a decoded record (bytes).
pub(super) fn record_bytes(record: &RecordView) -> usize {
    const HEADER_OVERHEAD_BYTES: usize = 32;
    let len = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
    let headers = record.headers.iter().map(|header| HEADER_OVERHEAD_BYTES + header.key.len() + len(&header.value));
    len(&record.key) + len(&record.value) + headers.sum::<usize>()
}

pub(super) fn readable_end(log: &LogReader, is_read_committed: bool) -> Offset {
    if is_read_committed { log.last_stable_offset() } else { log.high_watermark() }
}

fn failure(partition: &Partition, error: &ReadError) -> ReadFailure {
    if error.would_wait() {
        return ReadFailure::WouldWait;
    }
    partition.read_failed(error);
    ReadFailure::Error(error_map::read_error(&partition.id, error))
}
