//! A round: copies what logs have appended into the journal, and syncs it once.
//!
//! The bytes are read back from the segments, which finds them in the page cache. So an append holds no memory until its round.

use std::sync::Arc;

use stream_types::planted;

use super::format::{ENTRY_HEADER_BYTES, Entry, FRAME_BYTES_MAX, FRAME_HEADER_BYTES, padded};
use super::{Journal, Journaled, Ring};
use crate::disk::read_exact;
use crate::error::{Context, LogError};
use crate::segment::Segment;
use crate::sync::SyncWork;

/// Writing more than this twice costs more than an fsync of its segment.
pub(crate) const ENTRY_BYTES_MAX: usize = 256 * 1024;

/// What a journal has to store instead of a log's own fsync.
#[derive(Debug)]
pub(crate) struct JournalWork {
    pub(crate) journal: Arc<Journal>,
    pub(crate) segment: Arc<Segment>,
    pub(crate) entry: Entry,
}

impl Journal {
    /// Makes the work of many logs durable with one fsync. Returns for each whether it is done; the others need [`SyncWork::run`].
    ///
    /// # Errors
    /// When the directory is offline, or has gone offline now. All the work has failed then.
    pub fn commit<'a>(&self, works: impl ExactSizeIterator<Item = &'a SyncWork>) -> Result<Vec<bool>, LogError> {
        let count = works.len();
        let mut ring = self.ring.lock();
        self.check_online()?;
        let Some(ring) = ring.as_mut().filter(|ring| ring.gap_end <= ring.header.tail) else {
            return Ok(vec![false; count]);
        };
        match self.write_round(ring, works) {
            Ok(taken) if !taken.contains(&true) || planted::is("acknowledged-before-journal-sync") => Ok(taken),
            Ok(taken) => self.sync(&*ring.file).map(|()| taken),
            // A copy-on-write file system needs space to overwrite.
            Err(error) if error.is_no_space() => {
                ring.gap_end = ring.head;
                Ok(vec![false; count])
            }
            Err(error) => {
                self.health.fail(&error.to_string());
                Err(error)
            }
        }
    }

    fn write_round<'a>(
        &self,
        ring: &mut Ring,
        works: impl Iterator<Item = &'a SyncWork>,
    ) -> Result<Vec<bool>, LogError> {
        let round = ring.head;
        let mut taken = Vec::new();
        ring.frame.resize(FRAME_HEADER_BYTES, 0);
        for work in works {
            let Some(work) = work.journal.as_ref().filter(|work| std::ptr::eq(&*work.journal, self)) else {
                taken.push(false);
                continue;
            };
            let bytes = ENTRY_HEADER_BYTES + work.entry.length;
            if ring.frame.len() + bytes > FRAME_BYTES_MAX {
                self.write_frame(ring, round)?;
            }
            let before = ring.frame.len();
            let is_taken = ring.has_room(before + bytes) && copy(work, &mut ring.frame) && self.register(work, round);
            if !is_taken {
                ring.frame.truncate(before);
            }
            taken.push(is_taken);
        }
        self.write_frame(ring, round)?;
        Ok(taken)
    }

    fn write_frame(&self, ring: &mut Ring, round: u64) -> Result<(), LogError> {
        if ring.frame.len() > FRAME_HEADER_BYTES {
            // Replay would stop at the gap, or at the oversized frame, and lose acknowledged records.
            assert!(ring.gap_end <= ring.header.tail, "no frame follows a gap until a checkpoint has passed it");
            assert!(ring.frame.len() <= FRAME_BYTES_MAX, "a frame is no larger than replay accepts");
            let sequence = ring.head;
            ring.head += padded(ring.frame.len());
            assert!(ring.head <= ring.header.tail + ring.header.capacity, "a frame overwrites only freed entries");
            ring.header.write_frame(&*ring.file, &mut ring.frame, sequence, round).context("write", &self.path)?;
            ring.frame.truncate(FRAME_HEADER_BYTES);
        }
        Ok(())
    }

    /// Declines a segment that was deleted or moved while its work waited: another log may have its name by now.
    fn register(&self, work: &JournalWork, round: u64) -> bool {
        let mut segments = self.segments.lock();
        if work.segment.is_retired() {
            return false;
        }
        let new = || Journaled { path: work.segment.log_path(), last_round: round, unsynced_bytes: 0 };
        let journaled = segments.entry(work.entry.segment).or_insert_with(new);
        journaled.last_round = round;
        journaled.unsynced_bytes += work.entry.length as u64;
        true
    }
}

/// Adds the entry to a frame; whether its segment could be read.
fn copy(work: &JournalWork, frame: &mut Vec<u8>) -> bool {
    work.entry.put(frame);
    let start = frame.len();
    frame.resize(start + work.entry.length, 0);
    work.segment.file().and_then(|file| read_exact(&*file, &mut frame[start..], work.entry.first.position)).is_ok()
}

impl Ring {
    fn has_room(&self, frame_bytes: usize) -> bool {
        let is_growing = self.header.prepared < self.header.capacity;
        self.head + padded(frame_bytes)
            <= if is_growing { self.header.prepared } else { self.header.tail + self.header.capacity }
    }
}
