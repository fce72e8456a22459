//! Reads one partition offset by offset, for a comparison or a merge with its archive. Unlike a consumer, it also
//! returns the offsets of markers and aborted records.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use stream_client::{Client, FetchedBatch, OffsetSpec, ReadBatch};
use stream_codec::batch::RecordView;

use crate::error::{AdminError, Tried};
use crate::record::{offsets, records};

/// The size of one read of the log (bytes).
const READ_BYTES: usize = 1 << 20;

/// A record with the batch that has its offset and timestamp.
#[derive(Debug)]
pub struct BatchRecord {
    pub fetched: Arc<FetchedBatch>,
    pub record: RecordView,
}

impl BatchRecord {
    /// The records of a batch.
    pub fn all_of(fetched: FetchedBatch) -> Result<Vec<BatchRecord>, AdminError> {
        let fetched = Arc::new(fetched);
        let all = records(&fetched)?;
        all.map(|record| Ok(BatchRecord { fetched: Arc::clone(&fetched), record: record? })).collect()
    }

    pub fn offset(&self) -> i64 {
        self.fetched.batch.offset_of(&self.record).get()
    }

    pub fn timestamp(&self) -> i64 {
        self.fetched.batch.timestamp_of(&self.record)
    }
}

/// What the log has at an offset.
#[derive(Debug)]
pub struct Entry {
    pub offset: i64,
    /// None for a transaction marker or an aborted record.
    pub committed: Option<BatchRecord>,
}

/// Reads forwards only.
#[derive(Debug)]
pub struct LogReader<'a> {
    client: &'a Client,
    partition: (String, i32),
    /// From the log start to the last stable offset.
    log: Range<i64>,
    /// Where the next read begins.
    next_offset: i64,
    /// The rest of the last read. Only one batch at a time is decompressed, into `entries`.
    batches: VecDeque<ReadBatch>,
    markers: VecDeque<i64>,
    entries: VecDeque<Entry>,
}

impl<'a> LogReader<'a> {
    /// `log` reaches from the log start to the last stable offset.
    pub fn new(client: &'a Client, partition: (String, i32), log: Range<i64>) -> LogReader<'a> {
        LogReader {
            client,
            partition,
            next_offset: log.start,
            log,
            batches: VecDeque::new(),
            markers: VecDeque::new(),
            entries: VecDeque::new(),
        }
    }

    /// It rises if retention overtakes the reader.
    pub fn log_start(&self) -> i64 {
        self.log.start
    }

    /// Takes the next entry within `start..end`, if there is one. Earlier entries are skipped.
    pub async fn next(&mut self, start: i64, end: i64) -> Result<Option<Entry>, AdminError> {
        Ok(self.peek(start, end).await?.and_then(|_| self.entries.pop_front()))
    }

    /// The offset of the entry that [`LogReader::next`] would take.
    pub async fn peek(&mut self, start: i64, end: i64) -> Result<Option<i64>, AdminError> {
        let end = end.min(self.log.end);
        loop {
            match self.entries.front().map(|entry| entry.offset) {
                Some(offset) if offset >= end => return Ok(None),
                Some(offset) if offset < start => drop(self.entries.pop_front()),
                Some(offset) => return Ok(Some(offset)),
                None if !self.batches.is_empty() || !self.markers.is_empty() => self.unpack_next()?,
                None if self.next_offset.max(start) >= end => return Ok(None),
                None => Box::pin(self.read(self.next_offset.max(start))).await?,
            }
        }
    }

    async fn read(&mut self, offset: i64) -> Result<(), AdminError> {
        let (topic, index) = &self.partition;
        let read = self.client.read_batches(topic, *index, offset..self.log.end, READ_BYTES).await;
        let read = read.tried(|| self.tried())?;

        // Offsets that retention has just deleted must not pass for offsets without records.
        if read.batches.is_empty() && read.markers.is_empty() {
            let starts = offsets(self.client, std::slice::from_ref(&self.partition), OffsetSpec::Earliest).await?;
            self.log.start = starts.into_values().fold(self.log.start, i64::max);
        }

        self.next_offset = read.next_offset;
        self.batches = read.batches.into();
        self.markers = read.markers.into();
        Ok(())
    }

    /// Turns the next marker or batch into entries.
    fn unpack_next(&mut self) -> Result<(), AdminError> {
        let batch_offset = self.batches.front().map_or(i64::MAX, |read| read.batch.header().base_offset.get());
        if let Some(offset) = self.markers.pop_front_if(|marker| *marker < batch_offset) {
            self.entries.push_back(Entry { offset, committed: None });
            return Ok(());
        }

        let Some(read) = self.batches.pop_front() else { return Ok(()) };
        let Some(is_committed) = read.is_committed() else {
            let reason = "a new leader has not caught up with the transactions yet; run the command again";
            return Err(AdminError::refused(self.tried(), reason));
        };

        let (topic, partition) = self.partition.clone();
        let fetched = FetchedBatch {
            topic,
            partition,
            from_offset: batch_offset,
            batch: read.batch,
            transaction: read.transaction,
        };
        for record in BatchRecord::all_of(fetched)? {
            self.entries.push_back(Entry { offset: record.offset(), committed: is_committed.then_some(record) });
        }
        Ok(())
    }

    fn tried(&self) -> String {
        format!("reading topic '{}'", self.partition.0)
    }
}
