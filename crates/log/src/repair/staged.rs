//! A copy of another replica's whole log, in one temporary file beside the damaged log that it will replace.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use stream_codec::batch::{BatchIter, check_checksum};
use stream_disk::DiskFile;
use stream_types::Offset;

use super::FillError;
use super::isolate::staged_name;
use super::room::Room;
use crate::error::{Context, DiskError, LogError};
use crate::files::held_dir::HeldDir;
use crate::files::name;
use crate::log::Log;
use crate::segment::scan::{Scanner, Step, WALK_CHUNK_BYTES};

/// The file is removed when this is dropped, or else when the log is opened.
#[derive(Debug)]
pub struct StagedLog {
    dir: HeldDir,
    file: Arc<dyn DiskFile>,
    room: Room,
    size: u64,
    /// The position of the next batch for [`StagedLog::read`].
    position: u64,
    offsets: Range<Offset>,
    tombstone_horizon: Offset,
}

impl Log {
    /// Begins a copy of a log that starts at `log_start`. One at a time.
    pub fn begin_staging(&self, log_start: Offset) -> Result<StagedLog, LogError> {
        self.check_online()?;
        let dir = HeldDir::open(&**self.disk(), self.dir())?;
        Ok(StagedLog {
            file: dir.create(&file_name())?,
            dir,
            room: Room::new(self, name::OFFSET_MAX),
            size: 0,
            position: 0,
            offsets: log_start..log_start,
            tombstone_horizon: Offset::ZERO,
        })
    }
}

impl StagedLog {
    /// The offsets that are staged.
    pub fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    /// That of the source, when it was last read.
    pub fn tombstone_horizon(&self) -> Offset {
        self.tombstone_horizon
    }

    /// Adds the source's next batches. `tombstone_horizon` was read after them.
    ///
    /// # Errors
    /// When they do not continue the copy, or the disk refuses. Nothing is added then.
    pub fn append(&mut self, records: &Bytes, tombstone_horizon: Offset) -> Result<(), FillError> {
        assert_eq!(self.position, 0, "a copy is complete before it is read");
        // The copy may hold a value whose tombstone, or a transaction whose marker, it would now never get.
        if self.size > 0 && tombstone_horizon != self.tombstone_horizon && tombstone_horizon > self.offsets.end {
            return Err(FillError::Mismatch("it was compacted during the copy".to_owned()));
        }
        let (mut offsets, mut len) = (self.offsets(), 0);
        for batch in BatchIter::new(records.clone()) {
            let checked =
                batch.and_then(|batch| check_checksum(batch.bytes(), batch.header()).map(|()| *batch.header()));
            let header = checked.map_err(|error| FillError::Mismatch(error.to_string()))?;
            // DeleteRecords may have left the log start within the first batch.
            if self.size == 0 && len == 0 {
                offsets.start = offsets.start.min(header.base_offset);
            } else if header.base_offset < offsets.end {
                return Err(FillError::Mismatch(format!("the batch at offset {} goes back", header.base_offset)));
            }
            (offsets.end, len) = (header.next_offset(), len + header.size());
        }
        let path = self.dir.path(&file_name());
        self.room.check(self.size, len as u64)?;
        self.file.write_at(&records[..len], self.size).context("write", &path)?;
        (self.offsets, self.size, self.tombstone_horizon) = (offsets, self.size + len as u64, tombstone_horizon);
        Ok(())
    }

    /// Makes the copy durable.
    pub fn sync(&self) -> Result<(), DiskError> {
        self.file.sync_data().context("sync", &self.dir.path(&file_name()))?;
        self.dir.sync()
    }

    /// The next batches, from the first on; nothing after the last.
    pub fn read(&mut self) -> Result<Bytes, DiskError> {
        let path = self.dir.path(&file_name());
        let mut scanner = Scanner::new(Arc::clone(&self.file), self.position, self.size, WALK_CHUNK_BYTES);
        let mut records = Vec::new();
        while records.len() < WALK_CHUNK_BYTES {
            match scanner.step_checked().read_context(&path)? {
                Step::Batch(header) => {
                    records.extend_from_slice(scanner.batch(&header).read_context(&path)?);
                    scanner.skip(&header);
                }
                Step::End => break,
                Step::Bad(error) => return Err(DiskError::of_read(&path, io::Error::other(error))),
            }
        }
        self.position = scanner.position();
        assert!(self.position <= self.size, "a read ends within the staged bytes");
        Ok(records.into())
    }
}

impl Drop for StagedLog {
    fn drop(&mut self) {
        let _ = self.dir.remove_if_there(&file_name());
    }
}

/// No hole begins at that offset.
fn file_name() -> String {
    staged_name(name::OFFSET_MAX)
}
