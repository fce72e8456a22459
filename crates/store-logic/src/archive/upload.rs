//! One object, from reading its records to committing its end.
//!
//! The driver performs each [`Step`] and reports its success. After any failure it drops the upload and later begins a new
//! one from the committed progress, exactly as a new leader does after a crash.

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchError, RecordView};
use stream_log::AbortedTransaction;
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use stream_types::{ArchiveProgress, Offset, planted};

use super::ArchiveError;
use super::name::{ArchivedPartition, day_of};
use super::object::{Contents, ObjectLimits, ObjectWriter};

/// What the driver does next.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Step {
    /// Read the log with `read_committed`, then call [`Upload::on_read`].
    Read(Offset),
    /// Have the controller commit this, then call [`Upload::on_committed`].
    Commit { from: ArchiveProgress, to: ArchiveProgress },
    /// Create the object if it is absent, then call [`Upload::on_created`].
    Create { key: String, bytes: Bytes },
    /// The upload has ended.
    Done(Uploaded),
}

/// The result of a read.
#[derive(Clone, Debug, Default)]
pub struct Batches {
    /// Records below this offset are deleted.
    pub log_start: Offset,
    /// Whole batches; none if the log has no more below the end of the upload.
    pub batches: Vec<Batch>,
    /// The aborted transactions that overlap them.
    pub aborted: Vec<AbortedTransaction>,
}

/// The result of an upload.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Uploaded {
    /// Nothing is left to archive below this offset.
    pub end: Offset,
    /// The records of the object that this upload stored; 0 if it stored none.
    pub records: u64,
    /// The size of that object.
    pub bytes: u64,
}

/// The upload of one object.
#[derive(Debug)]
pub struct Upload {
    partition: ArchivedPartition,
    limits: ObjectLimits,
    /// As committed, or about to be.
    progress: ArchiveProgress,
    /// Reading ends here, at or below the last stable offset.
    end: Offset,
    /// `end` is the next offset to read.
    result: Uploaded,
    /// The first offset and the day in the object's name, once they are known.
    name: Option<(Offset, u32)>,
    writer: Option<ObjectWriter>,
    /// Finished, and not yet known to be in the store.
    object: Option<Bytes>,
}

impl Upload {
    /// Begins the object after `progress`, with records below `end`.
    pub fn begin(
        partition: ArchivedPartition,
        limits: ObjectLimits,
        progress: ArchiveProgress,
        end: Offset,
    ) -> (Upload, Step) {
        let name = progress.claimed_day.map(|day| (progress.offset, day));
        let result = Uploaded { end: progress.offset, ..Uploaded::default() };
        let mut upload = Upload { partition, limits, progress, end, result, name, writer: None, object: None };
        let step = upload.read_or_close();
        (upload, step)
    }

    /// Adds the records that `read_committed` sees. Decompresses and compresses: not for threads that poll sockets.
    pub fn on_read(&mut self, read: &Batches) -> Result<Step, ArchiveError> {
        self.result.end = self.result.end.max(read.log_start.min(self.end));
        let (position, end) = (self.result.end, self.end);
        for batch in read.batches.iter().take_while(|batch| batch.header().base_offset < end) {
            let offset = batch.header().base_offset;
            if is_visible(batch, &read.aborted)
                && !self.add_batch(batch).map_err(|source| ArchiveError::Batch { offset, source })?
            {
                return Ok(self.close());
            }
            self.result.end = self.result.end.max(batch.header().next_offset());
        }
        if self.result.end == position {
            // Compaction or a restore has left no batch here.
            self.result.end = self.end;
        }
        Ok(self.read_or_close())
    }

    /// The controller has committed the last [`Step::Commit`].
    pub fn on_committed(&mut self) -> Step {
        match &self.object {
            Some(object) => Step::Create { key: self.key(), bytes: object.clone() },
            None => Step::Done(self.result),
        }
    }

    /// The object is in the store: this upload's, or `existing`, which an earlier attempt or another leader has stored.
    pub fn on_created(&mut self, existing: Option<&[u8]>, log_end: Offset) -> Result<Step, ArchiveError> {
        let object = self.object.take().expect("an object was to be created");
        self.result.bytes = object.len() as u64;
        if let Some(existing) = existing {
            let key = self.key();
            let existing = Contents::read(&self.partition, &key, existing)?;
            if let Some(offset) = existing.first_conflict(&Contents::read(&self.partition, &key, &object)?) {
                return Err(ArchiveError::Conflict { key, offset });
            }
            if existing.end() > log_end {
                return Err(ArchiveError::AheadOfLog { archived: existing.end(), log_end });
            }
            self.result = Uploaded { end: existing.end(), ..Uploaded::default() };
        }
        Ok(self.commit_end())
    }

    /// Whether the object has room for more.
    fn add_batch(&mut self, batch: &Batch) -> Result<bool, BatchError> {
        let mut has_room = true;
        Batch::parse_checked(batch.bytes())?.opened(DECOMPRESSED_BATCH_BYTES_MAX)?.each(|record| {
            let offset = batch.offset_of(&record);
            has_room = offset < self.result.end || self.add_record(offset, batch.timestamp_of(&record), &record);
            Ok(has_room)
        })?;
        Ok(has_room)
    }

    /// Whether it was added. The first record always is.
    fn add_record(&mut self, offset: Offset, timestamp_ms: i64, record: &RecordView) -> bool {
        let (_, day) = *self.name.get_or_insert_with(|| (offset, day_of(timestamp_ms)));
        if self.writer.as_ref().is_some_and(|writer| day_of(timestamp_ms) > day || writer.is_full(self.limits)) {
            return false;
        }
        self.writer.get_or_insert_with(|| ObjectWriter::new(&self.partition)).push(offset, timestamp_ms, record);
        self.result.end = offset.plus(1);
        self.result.records += 1;
        true
    }

    fn read_or_close(&mut self) -> Step {
        if self.result.end < self.end { Step::Read(self.result.end) } else { self.close() }
    }

    fn close(&mut self) -> Step {
        self.object = self.writer.take().map(ObjectWriter::finish);
        match (&self.object, self.name) {
            (_, None) => self.commit_end(),
            // The claimed object may exist, or come to exist: only a record to create it with can tell.
            (None, Some(_)) => Step::Done(self.result),
            (Some(_), Some(_)) if planted::is("an-archive-offset-is-committed-before-its-object") => self.commit_end(),
            (Some(_), Some(_)) if planted::is("an-archive-object-is-not-claimed") => self.on_committed(),
            (Some(_), Some((offset, day))) => self.commit(ArchiveProgress { offset, claimed_day: Some(day) }),
        }
    }

    fn commit_end(&mut self) -> Step {
        self.commit(ArchiveProgress { offset: self.result.end, claimed_day: None })
    }

    fn commit(&mut self, to: ArchiveProgress) -> Step {
        assert!(to >= self.progress, "the archive does not go back");
        let from = std::mem::replace(&mut self.progress, to);
        if from == to { self.on_committed() } else { Step::Commit { from, to } }
    }

    fn key(&self) -> String {
        let (first, day) = self.name.expect("an object with a record has a name");
        self.partition.key(first, day)
    }
}

fn is_visible(batch: &Batch, aborted: &[AbortedTransaction]) -> bool {
    let header = batch.header();
    let holds = |transaction: &AbortedTransaction| {
        transaction.producer_id == header.producer_id
            && (transaction.first_offset..=transaction.last_offset).contains(&header.base_offset)
    };
    !(header.attributes.is_control() || header.attributes.is_transactional() && aborted.iter().any(holds))
}
