//! Reading a coordinator's partition into its machine.

use std::fmt::Display;

use stream_codec::batch::{Batch, BatchError, Marker};
use stream_types::{Offset, limits};
use thiserror::Error;

use crate::{CoordinatorError, Machine, TxnMarker, TxnProducer};

/// Identifies one load of a shard, and the state that results from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LoadId {
    /// The partition's number.
    pub shard: i32,
    pub(crate) number: u64,
}

/// Why a log cannot be loaded.
#[derive(Debug, Error)]
pub enum LoadError {
    /// The log cannot be read.
    #[error("{0}")]
    Read(String),
    /// The batch cannot be read.
    #[error("the batch at offset {offset} cannot be read: {source}")]
    Batch {
        /// Where it begins.
        offset: Offset,
        /// What is wrong with it.
        source: BatchError,
    },
    /// One of its records cannot be replayed.
    #[error(transparent)]
    Record(#[from] CoordinatorError),
}

/// A machine that is replaying its log.
#[derive(Debug)]
pub struct Load<M> {
    id: LoadId,
    machine: M,
    next_offset: Offset,
    end: Offset,
    error: Option<LoadError>,
    /// Records that it has taken in.
    pub(crate) records: u64,
    /// Bytes of their batches.
    pub(crate) bytes: u64,
}

impl<M: Machine> Load<M> {
    pub(crate) fn new(id: LoadId, machine: M) -> Load<M> {
        let (next_offset, end) = (Offset::ZERO, Offset::ZERO);
        Load { id, machine, next_offset, end, error: None, records: 0, bytes: 0 }
    }

    /// Which load this is.
    pub fn id(&self) -> LoadId {
        self.id
    }

    /// Replays one chunk of the log. `read_from` returns batches from an offset on, and none only at the log's end.
    pub fn read<E: Display>(&mut self, read_from: impl FnOnce(Offset) -> Result<Vec<Batch>, E>) {
        match read_from(self.next_offset) {
            Ok(batches) => {
                // Compaction may have removed the last records.
                self.next_offset = batches.last().map_or(self.end, |last| last.header().next_offset());
                self.error = batches.iter().try_for_each(|batch| self.replay(batch)).err();
            }
            Err(error) => self.error = Some(LoadError::Read(error.to_string())),
        }
    }

    pub(crate) fn set_range(&mut self, log_start: Offset, log_end: Offset) {
        self.next_offset = self.next_offset.max(log_start);
        self.end = log_end;
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.next_offset >= self.end
    }

    pub(crate) fn take_error(&mut self) -> Option<LoadError> {
        self.error.take()
    }

    fn replay(&mut self, batch: &Batch) -> Result<(), LoadError> {
        let header = batch.header();
        let (attributes, base) = (header.attributes, header.base_offset);
        let producer = TxnProducer { id: header.producer_id, epoch: header.producer_epoch };
        self.bytes += batch.bytes().len() as u64;
        self.records += u64::try_from(header.record_count).unwrap_or(0);
        if attributes.is_control() {
            // Compaction may have emptied it.
            if let Some(marker) = Marker::of(batch) {
                self.machine.replay_marker(base, TxnMarker::loaded(marker));
            }
            return Ok(());
        }
        let unreadable = |source| LoadError::Batch { offset: base, source };
        for record in batch.records(limits::DECOMPRESSED_BATCH_BYTES_MAX).map_err(unreadable)? {
            let record = record.map_err(unreadable)?;
            let offset = batch.offset_of(&record);
            let Some(key) = record.key else { continue };
            if attributes.is_transactional() {
                self.machine.replay_transactional(offset, producer, &key, record.value.as_ref())?;
            } else {
                self.machine.replay(offset, &key, record.value.as_ref())?;
            }
        }
        Ok(())
    }

    /// The machine, once the whole log is replayed.
    pub(crate) fn finish(self) -> M {
        self.machine
    }
}
