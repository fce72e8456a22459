//! One producer's state in one log.

use stream_codec::batch::{BatchHeader, Marker};
use stream_types::limits::PRODUCER_BATCHES_REMEMBERED;
use stream_types::{Offset, ProducerEpoch, Sequence, WallMillis};

use crate::error::AppendError;

/// What is remembered of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct BatchRecord {
    pub(crate) base_sequence: Sequence,
    pub(crate) last_offset_delta: i32,
    pub(crate) base_offset: Offset,
    /// Its max timestamp, for the response to a retry (milliseconds).
    pub(crate) timestamp: i64,
}

impl BatchRecord {
    pub(crate) fn last_offset(&self) -> Offset {
        self.base_offset.plus(i64::from(self.last_offset_delta))
    }

    pub(crate) fn last_sequence(&self) -> Sequence {
        if self.base_sequence == Sequence::NONE {
            return Sequence::NONE;
        }
        self.base_sequence.plus(self.last_offset_delta)
    }
}

/// A producer's open transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Transaction {
    pub(crate) first_offset: Offset,
    pub(crate) started: WallMillis,
    /// See `transaction/mod.rs`.
    pub(crate) is_abandoned: bool,
}

/// A producer's newest epoch and its last batches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) epoch: ProducerEpoch,
    /// Oldest first; only the first `batch_count` mean something.
    pub(super) batches: [BatchRecord; PRODUCER_BATCHES_REMEMBERED],
    pub(super) batch_count: u8,
    pub(crate) last_timestamp: WallMillis,
    pub(crate) coordinator_epoch: i32,
    pub(crate) transaction: Option<Transaction>,
    /// The last marker that voided verification guards. Only the leader that appended it knows.
    pub(super) last_marker: Offset,
    /// The last marker of any kind, unless that came before the snapshot from which the entry was read.
    pub(super) ended_at: Offset,
}

impl Default for Entry {
    fn default() -> Self {
        Entry {
            epoch: ProducerEpoch::NONE,
            batches: Default::default(),
            batch_count: 0,
            last_timestamp: WallMillis(-1),
            coordinator_epoch: -1,
            transaction: None,
            last_marker: Offset::NONE,
            ended_at: Offset::NONE,
        }
    }
}

impl Entry {
    pub(crate) fn batches(&self) -> &[BatchRecord] {
        &self.batches[..usize::from(self.batch_count)]
    }

    pub(crate) fn last_batch(&self) -> Option<&BatchRecord> {
        self.batches().last()
    }

    pub(crate) fn last_sequence(&self) -> Sequence {
        self.last_batch().map_or(Sequence::NONE, BatchRecord::last_sequence)
    }

    /// The offset of its last batch or marker.
    pub(super) fn last_offset(&self) -> Offset {
        self.last_batch().map_or(Offset::NONE, BatchRecord::last_offset).max(self.ended_at)
    }

    /// What the next batch of this epoch or a later one begins with; any is right for `None`.
    pub(crate) fn next_sequence(&self, epoch: ProducerEpoch) -> Option<Sequence> {
        match self.last_batch() {
            _ if self.epoch == ProducerEpoch::NONE => None,
            _ if epoch > self.epoch => Some(Sequence(0)),
            // Only a marker tells this epoch. Its batches may have been deleted before this replica saw them.
            None => None,
            Some(last) => Some(last.last_sequence().plus(1)),
        }
    }

    /// The remembered batch that `header` repeats. A transactional batch can repeat only one of the open transaction.
    pub(crate) fn find_repeat(&self, header: &BatchHeader) -> Option<&BatchRecord> {
        if header.producer_epoch != self.epoch {
            return None;
        }

        let batches = if header.attributes.is_transactional() { self.open_batches() } else { self.batches() };
        batches.iter().find(|batch| {
            batch.base_sequence == header.base_sequence && batch.last_sequence() == header.last_sequence()
        })
    }

    /// Rejects a transactional batch that begins with a sequence of an ended transaction.
    ///
    /// After an abort, librdkafka gives the sequences of unacknowledged batches to new records, in the same epoch.
    pub(super) fn check_sequence_is_unused(&self, header: &BatchHeader) -> Result<(), AppendError> {
        let Some(last) = self.last_batch().filter(|_| header.producer_epoch == self.epoch) else { return Ok(()) };

        let found = header.base_sequence;
        let is_reused = match self.transaction.zip(self.open_batches().first()) {
            // The open transaction's first batches may be forgotten. Each of their sequences took an offset, so a
            // sequence that lies further back than the first offset is an earlier transaction's.
            Some((open, oldest)) => {
                i64::from(oldest.base_sequence.lead_over(found)) > oldest.base_offset.0 - open.first_offset.0
            }
            None => last.last_sequence().plus(1).lead_over(found) > 0,
        };
        if is_reused {
            let producer_id = header.producer_id;
            return Err(AppendError::SequenceReused { producer_id, producer_epoch: self.epoch, found });
        }
        Ok(())
    }

    /// The remembered batches of the open transaction. An abandoned one can only be aborted, so it counts as ended.
    fn open_batches(&self) -> &[BatchRecord] {
        let Some(open) = self.transaction.filter(|open| !open.is_abandoned) else { return &[] };
        let batches = self.batches();
        &batches[batches.partition_point(|batch| batch.base_offset < open.first_offset)..]
    }

    /// Rejects a batch of a fenced producer.
    pub(super) fn check_epoch(&self, header: &BatchHeader) -> Result<(), AppendError> {
        if header.producer_epoch < self.epoch { Err(self.invalid_epoch(header)) } else { Ok(()) }
    }

    pub(super) fn invalid_epoch(&self, header: &BatchHeader) -> AppendError {
        let (producer_id, found) = (header.producer_id, header.producer_epoch);
        AppendError::InvalidProducerEpoch { producer_id, current: self.epoch, found }
    }

    pub(crate) fn apply(&mut self, header: &BatchHeader, marker: Option<Marker>, seen: WallMillis) {
        if header.producer_epoch > self.epoch {
            self.epoch = header.producer_epoch;
            self.batch_count = 0;
        }
        self.last_timestamp = seen;
        if let Some(marker) = marker {
            self.transaction = None;
            self.ended_at = header.base_offset;
            self.coordinator_epoch = self.coordinator_epoch.max(marker.coordinator_epoch);
        }
        if header.attributes.is_control() {
            return;
        }
        // A batch that compaction has emptied is of a transaction that ended long ago.
        if header.attributes.is_transactional() && header.record_count > 0 {
            let first_offset = header.base_offset;
            self.transaction.get_or_insert(Transaction { first_offset, started: seen, is_abandoned: false });
        }
        self.push(BatchRecord {
            base_sequence: header.base_sequence,
            last_offset_delta: header.last_offset_delta,
            base_offset: header.base_offset,
            timestamp: header.max_timestamp,
        });
    }

    pub(crate) fn push(&mut self, batch: BatchRecord) {
        if usize::from(self.batch_count) == PRODUCER_BATCHES_REMEMBERED {
            self.batches.rotate_left(1);
            self.batch_count -= 1;
        }
        self.batches[usize::from(self.batch_count)] = batch;
        self.batch_count += 1;
    }
}
