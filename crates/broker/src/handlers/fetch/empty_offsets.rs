//! Offsets without a record, where a consumer would come to harm at them.
//!
//! - Retention that waits for groups deletes the markers and repeats behind a committed offset. A Fetch there continues at the log
//!   start: after OFFSET_OUT_OF_RANGE, `auto.offset.reset=latest` would skip the records that were held.
//! - Up to version 11, a consumer gets no empty batches. kafka-go panics at two in a row, and KafkaJS never passes a response that
//!   has nothing else. Version 11 gets the one that ends the log, or librdkafka would not reach the end.

use std::io::ErrorKind;

use stream_codec::batch::{Batch, BatchIter, check_checksum};
use stream_log::{LogReader, LogSlice, ReadError, SlicePart};
use stream_types::{ErrorCode, Offset};

use super::FetchPlan;
use super::read::{Read, ReadFailure};
use super::remote::RemoteWait;
use crate::broker::Broker;
use crate::features::lag::Position;
use crate::features::store::read_partition::{PartitionRead, PartitionReadError};
use crate::storage::partitions::Partition;

const VERSION_WITH_LAST_EMPTY_BATCH: i16 = 11;
/// One pass skips at most this much. The next continues behind it.
const SKIPPED_BYTES_MAX: usize = 1024 * 1024;
const READS_MAX: usize = 256;

impl FetchPlan {
    /// Reads from either tier. `limits` are the most bytes, and whether one batch may exceed them.
    pub(super) fn read_records(
        &self,
        broker: &Broker,
        partition: &Partition,
        reader: &LogReader,
        offset: Offset,
        limits: (usize, bool),
    ) -> Result<Read, ReadFailure> {
        let read_at = |offset| self.read_at(broker, partition, reader, offset, limits);
        let version = self.responder.version;
        if version > VERSION_WITH_LAST_EMPTY_BATCH || self.follower.is_some() {
            return read_at(offset);
        }
        let (read, skipped_to) = without_empty_batches(reader, offset, read_at)?;
        let ends_empty = read.slice.len == 0 && !read.slice.has_more && skipped_to > offset;
        if ends_empty && version == VERSION_WITH_LAST_EMPTY_BATCH {
            return Ok(Read { is_padding: true, ..read_at(Offset(skipped_to.0 - 1))? });
        }
        Ok(read)
    }

    fn read_at(
        &self,
        broker: &Broker,
        partition: &Partition,
        reader: &LogReader,
        offset: Offset,
        limits: (usize, bool),
    ) -> Result<Read, ReadFailure> {
        let read = PartitionRead { offset, bound: self.bound, bytes_max: limits.0, min_one: limits.1 };
        let error = match broker.store.read_partition(partition, reader, read) {
            Ok(records) => return Ok(records.into()),
            Err(PartitionReadError::Remote(unavailable)) => {
                return Err(ReadFailure::Remote(RemoteWait::of(&unavailable)));
            }
            Err(PartitionReadError::Refused(error)) => return Err(ReadFailure::Error(error)),
            Err(PartitionReadError::Local(error)) => error,
        };
        match error {
            // The mirror has yet to copy that offset. OFFSET_OUT_OF_RANGE would reset the consumer.
            ReadError::OffsetOutOfRange { log_end, .. }
                if offset > log_end && self.follower.is_none() && partition.is_mirror() =>
            {
                Err(ReadFailure::Error(ErrorCode::OffsetNotAvailable))
            }
            ReadError::OffsetOutOfRange { log_start, .. }
                if (Offset::ZERO..log_start).contains(&offset)
                    && self.follower.is_none()
                    && broker.image().hold_settings(&partition.id.topic).is_some()
                    && reader.deleted_records(offset..log_start).map_err(|_| ReadFailure::WouldWait)? == 0 =>
            {
                self.read_at(broker, partition, reader, log_start, limits)
            }
            ReadError::OffsetOutOfRange { log_start, .. }
                if (Offset::ZERO..log_start).contains(&offset) && self.follower.is_none() =>
            {
                let fetched = Position { topic_id: partition.topic_id, partition: partition.id.partition, offset };
                broker.lag.missed.record(&broker.image(), fetched, log_start);
                Err(ReadFailure::of(partition, &error))
            }
            error => Err(ReadFailure::of(partition, &error)),
        }
    }
}

fn without_empty_batches(
    reader: &LogReader,
    from: Offset,
    read_at: impl Fn(Offset) -> Result<Read, ReadFailure>,
) -> Result<(Read, Offset), ReadFailure> {
    let (generation, mut skipped_bytes, mut reads) = (reader.generation(), 0, 0);
    let mut offset = reader.end_of_empty_run(from);
    loop {
        let mut read = read_at(offset)?;
        if !reader.may_have_empty_batches(offset) {
            return Ok((read, offset));
        }

        let Some(mut batches) = intact_batches_with_empty(reader, offset, &read.slice)? else {
            return Ok((read, offset));
        };
        offset = batches.last().map_or(offset, |last| last.header().next_offset());
        (skipped_bytes, reads) = (skipped_bytes + read.slice.len, reads + 1);
        batches.retain(|batch| !is_empty(batch));
        read.slice.parts = batches.iter().map(|batch| SlicePart::Bytes(batch.bytes().clone())).collect();
        read.slice.len = batches.iter().map(|batch| batch.bytes().len()).sum();
        if batches.is_empty() {
            reader.note_empty_run(generation, from..offset);
        }
        if !batches.is_empty() || skipped_bytes >= SKIPPED_BYTES_MAX || reads >= READS_MAX {
            return Ok((read, offset));
        }
    }
}

/// The whole batches, if one is empty. What is damaged is left to the verification of the response.
fn intact_batches_with_empty(
    reader: &LogReader,
    offset: Offset,
    slice: &LogSlice,
) -> Result<Option<Vec<Batch>>, ReadFailure> {
    // The headers first, so that ordinary records are not copied, and are still sent from their file.
    match slice.headers(Offset::ZERO, u64::MAX) {
        Ok(headers) if headers.iter().any(|header| header.record_count == 0) => {}
        Err(error) if error.kind() == ErrorKind::WouldBlock => return Err(ReadFailure::WouldWait),
        _ => return Ok(None),
    }

    let batches = match slice.to_bytes() {
        Ok(bytes) => BatchIter::new(bytes).collect::<Result<Vec<_>, _>>().ok(),
        Err(error) if error.kind() == ErrorKind::WouldBlock => return Err(ReadFailure::WouldWait),
        Err(_) => None,
    };

    // These bytes bypass that verification, and no checksum covers their offsets and leader epochs.
    if let [SlicePart::File { file, position, len }] = &slice.parts[..]
        && reader.verify(offset, file, *position, *len).is_err()
    {
        return Ok(None);
    }

    let is_intact = |batch: &Batch| check_checksum(batch.bytes(), batch.header()).is_ok();
    Ok(batches.filter(|batches| batches.iter().any(is_empty) && batches.iter().all(is_intact)))
}

fn is_empty(batch: &Batch) -> bool {
    batch.header().record_count == 0
}
