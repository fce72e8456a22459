//! Reads a partition's log as the lines that its archive should have.

use stream_admin::{AdminError, log_reader};
use stream_client::Client;
use stream_store_logic::archive::{ArchivedPartition, LineFormat};
use stream_types::Offset;

use super::topic_state::PartitionState;

/// What the log has at an offset.
pub(super) struct Entry {
    pub(super) offset: i64,
    /// None for a transaction marker or an aborted record, which the archive leaves out.
    pub(super) line: Option<Vec<u8>>,
}

pub(super) struct LogReader<'a> {
    entries: log_reader::LogReader<'a>,
    format: LineFormat,
    /// Its log start rises if retention overtakes the reader.
    pub(super) state: PartitionState,
}

impl<'a> LogReader<'a> {
    pub(super) fn new(client: &'a Client, partition: &ArchivedPartition, state: PartitionState) -> LogReader<'a> {
        let name = (partition.topic.clone(), partition.partition.get());
        let entries = log_reader::LogReader::new(client, name, state.log.clone());
        LogReader { entries, format: LineFormat::new(partition), state }
    }

    /// Takes the next entry within `start..end`, if there is one. Earlier entries are skipped.
    pub(super) async fn next(&mut self, start: i64, end: i64) -> Result<Option<Entry>, AdminError> {
        let entry = self.entries.next(start, end).await?;
        self.state.log.start = self.entries.log_start();

        let Some(log_reader::Entry { offset, committed }) = entry else { return Ok(None) };
        let line = committed.map(|found| self.format.line(Offset(offset), found.timestamp(), &found.record));
        Ok(Some(Entry { offset, line }))
    }
}
