//! Reads a partition's log as the lines that its archive should have.

use std::collections::VecDeque;

use stream_admin::AdminError;
use stream_admin::error::Tried;
use stream_admin::record::{offsets, records};
use stream_client::{Client, FetchedBatch, OffsetSpec, ReadBatch};
use stream_store_logic::archive::{ArchivedPartition, LineFormat};

use super::topic_state::PartitionState;

/// The size of one read of the log (bytes).
const READ_BYTES: usize = 1 << 20;

/// What the log has at an offset.
pub(super) struct Entry {
    pub(super) offset: i64,
    /// None for a transaction marker or an aborted record, which the archive leaves out.
    pub(super) line: Option<Vec<u8>>,
}

pub(super) struct LogReader<'a> {
    client: &'a Client,
    partition: (String, i32),
    format: LineFormat,
    /// Its log start rises if retention overtakes the reader.
    pub(super) state: PartitionState,
    /// Where the next read begins.
    next_offset: i64,
    /// The rest of the last read. Only one batch at a time is decompressed, into `entries`.
    batches: VecDeque<ReadBatch>,
    markers: VecDeque<i64>,
    entries: VecDeque<Entry>,
}

impl<'a> LogReader<'a> {
    pub(super) fn new(client: &'a Client, partition: &ArchivedPartition, state: PartitionState) -> LogReader<'a> {
        LogReader {
            client,
            partition: (partition.topic.clone(), partition.partition.get()),
            format: LineFormat::new(partition),
            next_offset: state.log.start,
            state,
            batches: VecDeque::new(),
            markers: VecDeque::new(),
            entries: VecDeque::new(),
        }
    }

    /// Takes the next entry within `start..end`, if there is one. Earlier entries are skipped.
    pub(super) async fn next(&mut self, start: i64, end: i64) -> Result<Option<Entry>, AdminError> {
        let end = end.min(self.state.log.end);
        loop {
            match self.entries.front() {
                Some(entry) if entry.offset >= end => return Ok(None),
                Some(entry) if entry.offset < start => drop(self.entries.pop_front()),
                Some(_) => return Ok(self.entries.pop_front()),
                None if !self.batches.is_empty() || !self.markers.is_empty() => self.unpack_next()?,
                None if self.next_offset.max(start) >= end => return Ok(None),
                None => self.read(self.next_offset.max(start)).await?,
            }
        }
    }

    async fn read(&mut self, offset: i64) -> Result<(), AdminError> {
        let (topic, index) = &self.partition;
        let read = self.client.read_batches(topic, *index, offset..self.state.log.end, READ_BYTES).await;
        let read = read.tried(|| self.tried())?;

        // Offsets that retention has just deleted must not pass for offsets without records.
        if read.batches.is_empty() && read.markers.is_empty() {
            let starts = offsets(self.client, std::slice::from_ref(&self.partition), OffsetSpec::Earliest).await?;
            self.state.log.start = starts.into_values().fold(self.state.log.start, i64::max);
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
            self.entries.push_back(Entry { offset, line: None });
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
        for record in records(&fetched)? {
            let record = record?;
            let offset = fetched.batch.offset_of(&record);
            let line = is_committed.then(|| self.format.line(offset, fetched.batch.timestamp_of(&record), &record));
            self.entries.push_back(Entry { offset: offset.get(), line });
        }
        Ok(())
    }

    fn tried(&self) -> String {
        format!("reading topic '{}'", self.partition.0)
    }
}
