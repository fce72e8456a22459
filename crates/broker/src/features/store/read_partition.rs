//! Reads a partition from whichever tier has the offset. Fetch and ShareFetch both read through this.

use stream_disk::DiskFile;
use stream_log::{AbortedTransaction, LogReader, LogSlice, ReadBound, ReadError, SlicePart};
use stream_store::read::{ReadRequest, RemoteRead, RemoteRecords, Unavailable};
use stream_types::{ErrorCode, Offset, planted};

use super::StoreState;
use crate::storage::partitions::Partition;

#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionRead {
    pub(crate) offset: Offset,
    /// Only a follower reads to the log end.
    pub(crate) bound: ReadBound,
    pub(crate) bytes_max: usize,
    /// Whether the first batch may exceed `bytes_max`.
    pub(crate) min_one: bool,
}

#[derive(Debug)]
pub(crate) struct ReadRecords {
    /// A file range in it has to be verified, unless [`is_trusted_range`].
    pub(crate) slice: LogSlice,
    /// Only with [`ReadBound::LastStable`].
    pub(crate) aborted: Option<Vec<AbortedTransaction>>,
    pub(crate) is_remote: bool,
}

#[derive(Debug)]
pub(crate) enum PartitionReadError {
    Local(ReadError),
    /// The records are being downloaded, or that has failed.
    Remote(Unavailable),
    Refused(ErrorCode),
}

impl StoreState {
    /// Never waits for the object store: a miss starts a download, which a later read finds.
    #[inline]
    pub(crate) fn read_partition(
        &self,
        partition: &Partition,
        log: &LogReader,
        read: PartitionRead,
    ) -> Result<ReadRecords, PartitionReadError> {
        match read_local(log, read) {
            Err(ReadError::Tiered { .. }) => self.read_remote(partition, read),
            local => local.map_err(PartitionReadError::Local),
        }
    }

    fn read_remote(&self, partition: &Partition, read: PartitionRead) -> Result<ReadRecords, PartitionReadError> {
        // A follower copies no remote batch: it restarts its log behind them (KIP-405).
        if read.bound == ReadBound::LogEnd {
            return Err(PartitionReadError::Refused(ErrorCode::OffsetMovedToTieredStorage));
        }
        let source = self.remote_reads.source(&self.context.image(), partition);
        let (reader, source) = source.ok_or(PartitionReadError::Refused(ErrorCode::KafkaStorageError))?;
        let PartitionRead { offset, bytes_max, min_one, .. } = read;
        let is_read_committed = read.bound == ReadBound::LastStable;
        let bound = if is_read_committed { source.log.last_stable_offset() } else { source.log.high_watermark() };
        match reader
            .read(&source, ReadRequest { offset, bound, bytes_max, min_one })
            .map_err(PartitionReadError::Remote)?
        {
            RemoteRead::Records(RemoteRecords { parts, len, aborted }) => {
                let mut slice = LogSlice::default();
                slice.parts = parts.into_iter().map(SlicePart::Bytes).collect();
                slice.len = len;
                slice.has_more = offset < bound;
                let aborted =
                    (is_read_committed && !planted::is("tiered-reads-omit-aborted-transactions")).then_some(aborted);
                Ok(ReadRecords { slice, aborted, is_remote: true })
            }
            RemoteRead::Local(offset) => {
                read_local(&source.log, PartitionRead { offset, ..read }).map_err(PartitionReadError::Local)
            }
        }
    }
}

/// Whether a range is cached, and was written or verified by this process, so that it can be sent without reading it first.
pub(crate) fn is_trusted_range(file: &dyn DiskFile, position: u64, len: usize) -> bool {
    file.is_resident(position, len)
        && file.trusted().is_some_and(|trusted| trusted.contains(position..position + len as u64))
}

#[inline]
fn read_local(
    log: &LogReader,
    PartitionRead { offset, bound, bytes_max, min_one }: PartitionRead,
) -> Result<ReadRecords, ReadError> {
    let (slice, aborted) = match bound {
        ReadBound::LastStable => {
            log.read_committed(offset, bytes_max, min_one).map(|(slice, aborted)| (slice, Some(aborted)))?
        }
        bound => (log.read(offset, bytes_max, bound, min_one)?, None),
    };
    Ok(ReadRecords { slice, aborted, is_remote: false })
}
