//! Reads one partition's objects forwards, and downloads only those that can have a wanted offset.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use futures_util::future::join_all;
use stream_admin::log_reader::BatchRecord;
use stream_client::FetchedBatch;

use super::{ArchiveObject, ArchiveStore, store_error};
use crate::error::CliError;

/// The objects that are downloaded together.
const DOWNLOADS_MAX: usize = 8;
const DAY_MS: i64 = 86_400_000;

pub(super) struct Objects<'a> {
    store: &'a dyn ArchiveStore,
    unread: VecDeque<ArchiveObject>,
    /// Of the first unread objects.
    downloads: VecDeque<Result<Option<Bytes>, String>>,
    /// The rest of the open object.
    records: VecDeque<BatchRecord>,
    /// From the first record of the open object to its last.
    open_offsets: Range<i64>,
}

impl<'a> Objects<'a> {
    pub(super) fn new(store: &'a dyn ArchiveStore, objects: Vec<ArchiveObject>) -> Objects<'a> {
        Objects {
            store,
            unread: objects.into(),
            downloads: VecDeque::new(),
            records: VecDeque::new(),
            open_offsets: 0..0,
        }
    }

    /// An offset before which no object has a record from `since` on. The last older object is still read, because only
    /// its content shows whether the next one is missing.
    pub(super) fn start_for(&self, since: i64) -> i64 {
        let older = self.unread.iter().take_while(|object| object.day + DAY_MS <= since);
        older.last().map_or(0, |object| object.first_offset)
    }

    /// Whether an offset lies within the open object. If it has no record there, the log had none that was committed.
    pub(super) fn covers(&self, offset: i64) -> bool {
        self.open_offsets.contains(&offset)
    }

    /// Takes the first record within these offsets. Earlier records are skipped.
    pub(super) async fn next(&mut self, offsets: Range<i64>) -> Result<Option<BatchRecord>, CliError> {
        loop {
            while self.records.pop_front_if(|record| record.offset() < offsets.start).is_some() {}
            if !self.records.is_empty() {
                return Ok(self.records.pop_front_if(|record| record.offset() < offsets.end));
            }

            while self.unread.get(1).is_some_and(|next| next.first_offset <= offsets.start) {
                self.unread.pop_front();
                self.downloads.pop_front();
            }
            if self.downloads.is_empty() {
                let wanted = self.unread.iter().take_while(|object| object.first_offset < offsets.end);
                let downloads = wanted.take(DOWNLOADS_MAX).map(|object| self.store.download(object));
                self.downloads = join_all(downloads).await.into();
            }

            let Some(object) = self.unread.pop_front_if(|object| object.first_offset < offsets.end) else {
                return Ok(None);
            };
            let download = self.downloads.pop_front().expect("the first wanted object has been downloaded");
            if let Some(bytes) = download.map_err(|reason| store_error(&object.topic, reason))? {
                self.open(object, &bytes)?;
            }
        }
    }

    fn open(&mut self, object: ArchiveObject, bytes: &[u8]) -> Result<(), CliError> {
        let batch = self.store.unpack(&object, bytes).map_err(|reason| store_error(&object.topic, reason))?;
        self.open_offsets = batch.header().base_offset.get()..batch.header().next_offset().get();

        let ArchiveObject { topic, partition, first_offset, .. } = object;
        let fetched = FetchedBatch { topic, partition, from_offset: first_offset, batch, transaction: None };
        self.records = BatchRecord::all_of(fetched)?.into();
        Ok(())
    }
}
