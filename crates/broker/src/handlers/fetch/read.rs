//! Reads every partition of a Fetch once, within the size limits.
//!
//! A pass changes neither the session nor a quota, so a Fetch may discard it and wait for more.

use std::sync::Arc;

use stream_codec::{RecordPart, Records};
use stream_disk::file::without_waiting;
use stream_disk::throttle::in_background;
use stream_log::{LogSlice, ReadError, SlicePart};
use stream_types::{ErrorCode, LeaderEpoch, Offset};
use stream_wire::fetch::{AbortedTransaction, EpochEndOffset, PartitionData};

use super::remote::RemoteWait;
use super::verify::{is_trusted, with_placeholders};
use super::{FetchPlan, PartitionFetch, ReadPass};
use crate::broker::Broker;
use crate::features::store::read_partition::ReadRecords;
use crate::handlers::request::FileRange;
use crate::storage::partitions::{Partition, error_map};

/// The records of one partition.
pub(super) struct Read {
    pub(super) slice: LogSlice,
    /// Only for read_committed.
    pub(super) aborted: Option<Vec<stream_log::AbortedTransaction>>,
    /// An empty batch that does not count towards `min_bytes`: a client that cannot pass it would fetch again in a busy loop.
    pub(super) is_padding: bool,
}

/// Why a partition was not read.
#[derive(Debug, Clone, Copy)]
pub(super) enum ReadFailure {
    Error(ErrorCode),
    /// The read would block on the disk.
    WouldWait,
    Remote(RemoteWait),
}

impl FetchPlan {
    /// Reads on this thread, which other connections share. Returns `None` if that would block, or the records have to be verified.
    pub(super) fn read_cached(&self, broker: &Broker) -> Option<ReadPass> {
        let pass = without_waiting(|| self.read_all(broker));
        if pass.is_cold || !pass.files.iter().all(is_trusted) {
            return None;
        }
        Some(pass)
    }

    /// Reads and verifies on a thread that may block.
    pub(super) async fn read_from_disk(self: &Arc<FetchPlan>, broker: &Arc<Broker>) -> ReadPass {
        // Followers have their own permits, so that consumers of old records cannot stall replication.
        let permits = if self.follower.is_some() { &broker.permits.replica_reads } else { &broker.permits.cold_reads };
        let plan = Arc::clone(self);
        let shared = Arc::clone(broker);

        let read = permits.run(move || {
            let mut pass = plan.read_all(&shared);

            // Verification is what loads the records. A follower's keeps its disk priority, because producers may be waiting for it.
            if plan.follower.is_some() {
                plan.verify_files(&mut pass);
            } else {
                in_background(|| plan.verify_files(&mut pass));
            }
            pass
        });

        // The task fails only while the runtime shuts down.
        read.await.unwrap_or_else(|_| self.read_all(broker))
    }

    /// Whether a pass would find neither records nor anything urgent. It makes the same checks, but builds no response.
    pub(super) fn reads_nothing(&self) -> bool {
        for fetch in &self.fetches {
            let (Ok(partition), Some(reader)) = (&fetch.partition, fetch.reader()) else { return false };

            if fetch.diverging.is_some() || fetch.closest.is_some() || self.check_epoch(fetch, partition).is_err() {
                return false;
            }
            if !reader.reads_nothing(fetch.offset(), self.bound) {
                return false;
            }
        }
        true
    }

    fn check_epoch(&self, fetch: &PartitionFetch, partition: &Partition) -> Result<(), ErrorCode> {
        let epoch = LeaderEpoch(fetch.requested.partition.current_leader_epoch);
        if self.allows_follower { partition.check_epoch(epoch) } else { partition.check_leader_epoch(epoch) }
    }

    fn read_all(&self, broker: &Broker) -> ReadPass {
        let mut pass = ReadPass::default();
        let mut results = Vec::new();
        results.resize_with(self.fetches.len(), PartitionData::default);

        for (fetch, data) in self.fetches.iter().zip(&mut results) {
            if let Some(end) = fetch.diverging {
                data.diverging_epoch = EpochEndOffset { epoch: end.epoch.get(), end_offset: end.end_offset.get() };
                pass.is_urgent = true;
            } else if let Some(closest) = fetch.closest {
                data.preferred_read_replica = closest.get();
                pass.is_urgent = true;
            } else if !fetch.is_over_quota
                && let Err(failure) = self.read_partition(broker, fetch, &mut pass, data)
            {
                data.error_code = pass.record_failure(failure).code();
            }
            if pass.is_cold {
                break;
            }

            // After the read, so that a consumer gets no record above the high watermark of its response.
            fetch.describe(data);
        }

        pass.results = results;
        pass
    }

    /// Puts one partition's records into `data`, and counts them in `pass`. A failure changes neither.
    fn read_partition(
        &self,
        broker: &Broker,
        fetch: &PartitionFetch,
        pass: &mut ReadPass,
        data: &mut PartitionData,
    ) -> Result<(), ReadFailure> {
        let partition = fetch.partition.as_ref().map_err(|error| ReadFailure::Error(*error))?;
        let reader = partition.reader().ok_or_else(|| ReadFailure::Error(partition.not_open()))?;

        // Checked in every pass, because leadership can move while the Fetch waits.
        self.check_epoch(fetch, partition).map_err(ReadFailure::Error)?;

        // The first batch of a response may exceed both limits. Otherwise the client could never get past it (KIP-74).
        let partition_bytes_max = usize::try_from(fetch.requested.partition.partition_max_bytes).unwrap_or(0);
        let bytes_max = partition_bytes_max.min(self.bytes_max.saturating_sub(pass.bytes));
        let min_one = pass.bytes == 0;
        let Read { slice, aborted, is_padding } =
            self.read_records(broker, partition, reader, fetch.offset(), (bytes_max, min_one))?;

        pass.bytes += slice.len;
        if !is_padding {
            let available = if slice.has_more { slice.len.max(partition_bytes_max) } else { slice.len };
            pass.available_bytes = pass.available_bytes.saturating_add(available);
        }

        if !slice.is_empty() {
            data.records = Some(to_records(slice, &mut pass.files));
        }
        data.aborted_transactions = aborted.map(|aborted| aborted.into_iter().map(to_wire).collect());
        if self.sends_tombstone_horizon {
            data.tombstone_horizon = reader.tombstone_horizon().get();
        }
        if let Some(follower) = self.follower {
            data.requires_sync = fetch.requires_sync(partition, follower);
        }
        Ok(())
    }
}

impl ReadPass {
    /// Returns the partition's error code.
    fn record_failure(&mut self, failure: ReadFailure) -> ErrorCode {
        match failure {
            ReadFailure::Error(error) => {
                self.is_urgent = true;
                error
            }
            ReadFailure::WouldWait => {
                self.is_cold = true;
                ErrorCode::None
            }
            ReadFailure::Remote(wait) => {
                self.remote = Some(self.remote.map_or(wait, |earlier| earlier.and(wait)));
                if wait.has_failed { ErrorCode::KafkaStorageError } else { ErrorCode::None }
            }
        }
    }
}

impl PartitionFetch {
    /// This partition's response with an error and no records.
    pub(super) fn error_response(&self, error: ErrorCode) -> PartitionData {
        let mut data = PartitionData { error_code: error.code(), ..Default::default() };
        self.describe(&mut data);
        data
    }

    /// Fills in the partition's index and its current offsets.
    fn describe(&self, data: &mut PartitionData) {
        data.partition_index = self.requested.partition.partition;
        let Some(reader) = self.reader() else {
            data.high_watermark = Offset::NONE.get();
            return;
        };

        let offsets = reader.offsets();
        data.last_stable_offset = offsets.last_stable.get();
        data.high_watermark = offsets.high_watermark.get();
        data.log_start_offset = offsets.log_start.get();
    }
}

impl From<ReadRecords> for Read {
    #[inline]
    fn from(ReadRecords { mut slice, aborted, is_remote }: ReadRecords) -> Read {
        // Local batches get their placeholders when their file range is verified.
        if is_remote {
            for part in &mut slice.parts {
                if let SlicePart::Bytes(batches) = part {
                    *batches = with_placeholders(std::mem::take(batches));
                }
            }
        }
        Read { slice, aborted, is_padding: false }
    }
}

impl ReadFailure {
    /// Classifies an error of the log, and reports a real one to the partition.
    pub(super) fn of(partition: &Partition, error: &ReadError) -> ReadFailure {
        if error.would_wait() {
            return ReadFailure::WouldWait;
        }
        partition.read_failed(error);
        ReadFailure::Error(error_map::read_error(&partition.id, error))
    }
}

/// Adds `range` to `files`, and returns the part that refers to it.
pub(super) fn file_part(files: &mut Vec<FileRange>, range: FileRange) -> RecordPart {
    let part = RecordPart::External { id: files.len() as u32, len: range.len };
    files.push(range);
    part
}

fn to_records(slice: LogSlice, files: &mut Vec<FileRange>) -> Records {
    let mut parts = Vec::with_capacity(slice.parts.len());
    for part in slice.parts {
        parts.push(match part {
            SlicePart::Bytes(bytes) => RecordPart::Bytes(bytes),
            SlicePart::File { file, position, len } => file_part(files, FileRange { file, position, len }),
        });
    }
    Records { parts }
}

fn to_wire(aborted: stream_log::AbortedTransaction) -> AbortedTransaction {
    AbortedTransaction { producer_id: aborted.producer_id.get(), first_offset: aborted.first_offset.get() }
}
