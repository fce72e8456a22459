//! Reading with `read_committed`.

use std::sync::Arc;

use stream_types::{Offset, ProducerId};

use super::{AbortedTransaction, OpenTransaction};
use crate::error::{Context, DiskError, ReadError};
use crate::read::reader::{LogReader, ReadBound};
use crate::read::{LogSlice, SlicePart};
use crate::segment::scan::{LOOKUP_CHUNK_BYTES, Scanner, Step};

impl LogReader {
    /// As [`LogReader::read`] up to the last stable offset, with the aborted transactions that the client has to filter out.
    pub fn read_committed(
        &self,
        offset: Offset,
        max_bytes: usize,
        min_one: bool,
    ) -> Result<(LogSlice, Vec<AbortedTransaction>), ReadError> {
        loop {
            let removals = self.view.read().transactions.removals();
            let slice = self.read(offset, max_bytes, ReadBound::LastStable, min_one)?;
            if slice.is_empty() {
                return Ok((slice, Vec::new()));
            }

            let has_aborts = self.view.read().transactions.has_aborted_from(offset);
            let aborted =
                if has_aborts { self.aborted_between(offset, self.end_of(&slice, offset)?)? } else { Vec::new() };

            // Otherwise retention or compaction may have removed the entries of records that were just read.
            if self.view.read().transactions.removals() == removals {
                return Ok((slice, aborted));
            }
        }
    }

    /// The aborted transactions that overlap the offsets `from..end`, by first offset. May read the disk.
    pub fn aborted_between(&self, from: Offset, end: Offset) -> Result<Vec<AbortedTransaction>, ReadError> {
        match self.find_aborts(from..end) {
            Ok(found) => Ok(found.transactions()),
            Err(error) => {
                // A deleted topic has no files.
                self.check_readable(&self.view.read())?;
                Err(error.into())
            }
        }
    }

    /// Whether the transactional record that this producer has at `offset` is aborted. May read the disk.
    pub(crate) fn is_aborted(&self, producer_id: ProducerId, offset: Offset) -> Result<bool, DiskError> {
        let aborted = self.find_aborts(offset..offset.plus(1))?.transactions();
        Ok(aborted.iter().any(|aborted| aborted.producer_id == producer_id))
    }

    /// The open transaction that holds back the last stable offset.
    pub fn oldest_open_transaction(&self) -> Option<OpenTransaction> {
        self.producers.lock().open_transactions(false).next()
    }

    /// All open transactions that are not abandoned, oldest first.
    pub fn open_transactions(&self) -> Vec<OpenTransaction> {
        self.producers.lock().open_transactions(false).collect()
    }

    /// The producer's open transaction, unless it is abandoned.
    pub fn open_transaction_of(&self, producer_id: ProducerId) -> Option<OpenTransaction> {
        self.producers.lock().open_transaction(producer_id, false)
    }

    /// The open transactions that have no coordinator and count as aborted.
    pub fn abandoned_transactions(&self) -> Vec<OpenTransaction> {
        if self.view.read().transactions.abandoned.is_empty() {
            return Vec::new();
        }
        self.producers.lock().open_transactions(true).collect()
    }

    /// An offset above the whole batches of a slice that was read from `offset`.
    fn end_of(&self, slice: &LogSlice, offset: Offset) -> Result<Offset, ReadError> {
        let (None, [SlicePart::File { file, position, len }]) = (slice.end, slice.parts.as_slice()) else {
            return Ok(slice.end.unwrap_or(Offset(i64::MAX)));
        };
        let mut scanner = Scanner::new(Arc::clone(file), *position, position + *len as u64, LOOKUP_CHUNK_BYTES);
        let (mut end, dir) = (offset, self.dir());
        while let Step::Batch(header) = scanner.step().read_context(&dir)? {
            end = header.next_offset();
            scanner.skip(&header);
        }
        Ok(end)
    }
}

impl super::Transactions {
    fn has_aborted_from(&self, offset: Offset) -> bool {
        !self.abandoned.is_empty()
            || !self.aborted.get(offset..Offset(i64::MAX)).is_empty()
            || self.stored.has_marker_from(offset)
    }
}
