//! A round: copies what logs have appended into the journal, and syncs it once.
//!
//! A round has one entry for each log, and packs its entries into one or more frames. The bytes are read back from the
//! segments, which finds them in the page cache. So an append holds no memory while it waits for its round.

use std::io;
use std::sync::Arc;

use stream_disk::read_exact;
use stream_types::planted;

use super::format::{ENTRY_HEADER_BYTES, Entry, FRAME_BYTES_MAX, FRAME_HEADER_BYTES, FrameBuffer, padded};
use super::{Journal, Journaled, Ring};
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
    /// Makes the appends to many logs durable with one fsync.
    ///
    /// Fills `committed` with a flag for each work. Where it is `false`, the journal has declined the work, which then
    /// needs [`SyncWork::run`].
    ///
    /// # Errors
    /// When the directory is offline, or has gone offline now. All the work has failed then, whatever its flag.
    pub fn commit<'a>(
        &self,
        works: impl ExactSizeIterator<Item = &'a SyncWork>,
        committed: &mut Vec<bool>,
    ) -> Result<(), LogError> {
        committed.clear();
        committed.resize(works.len(), false);

        // Locked until the fsync has returned. Replay relies on it: a round is durable before the next one is written.
        let mut ring = self.ring.lock();
        self.check_online()?;
        let Some(ring) = ring.as_mut() else { return Ok(()) };
        if ring.has_gap() {
            return Ok(());
        }

        if let Err(error) = self.write_round(ring, works, committed) {
            if !error.is_no_space() {
                self.health.fail(&error.to_string());
                return Err(error);
            }
            // A copy-on-write file system needs space to overwrite. Nothing of this round is synced, so decline it all.
            ring.gap_end = ring.head;
            committed.fill(false);
        }

        if committed.contains(&true) && !planted::is("acknowledged-before-journal-sync") {
            self.sync(&*ring.file)?;
        }
        Ok(())
    }

    /// Writes the frames of a round, and marks in `written` which works are in them.
    fn write_round<'a>(
        &self,
        ring: &mut Ring,
        works: impl Iterator<Item = &'a SyncWork>,
        written: &mut [bool],
    ) -> Result<(), LogError> {
        // A round is identified by the sequence number of its first frame.
        let round = ring.head;
        ring.frame.reset();

        for (work, is_written) in works.zip(written) {
            let Some(work) = &work.journal else { continue };
            // Replay finds only the segments of its own log directory.
            if !std::ptr::eq(&*work.journal, self) {
                continue;
            }

            if ring.frame.len() + work.entry_bytes() > FRAME_BYTES_MAX {
                self.write_frame(ring, round)?;
            }
            *is_written = self.add_entry(ring, work, round);
        }

        self.write_frame(ring, round)
    }

    /// Adds an entry to the current frame. Returns `false`, and leaves the frame as it was, to decline the work.
    fn add_entry(&self, ring: &mut Ring, work: &JournalWork, round: u64) -> bool {
        let frame_bytes = ring.frame.len();
        if !ring.has_room(frame_bytes + work.entry_bytes()) {
            return false;
        }

        // A read error need not fail the round: the log's own fsync does without the bytes.
        if work.copy_to(&mut ring.frame).is_err() || !self.register_segment(work, round) {
            ring.frame.truncate(frame_bytes);
            return false;
        }
        true
    }

    /// Records that a checkpoint has to sync the segment before it frees this round. Returns `false` to decline the work.
    fn register_segment(&self, work: &JournalWork, round: u64) -> bool {
        // The segment may have been deleted or moved while its work waited, and another log may get its name. That log
        // first calls `release`, which takes this lock: either it finds the entry, or we find the segment retired.
        let mut segments = self.segments.lock();
        if work.segment.is_retired() {
            return false;
        }

        let journaled = segments.entry(work.entry.segment).or_insert_with(|| Journaled {
            path: work.segment.log_path(),
            last_round: round,
            unsynced_bytes: 0,
        });
        journaled.last_round = round;
        journaled.unsynced_bytes += work.entry.length as u64;
        true
    }

    /// Writes the current frame, if it has entries, and starts the next.
    fn write_frame(&self, ring: &mut Ring, round: u64) -> Result<(), LogError> {
        if ring.frame.len() == FRAME_HEADER_BYTES {
            return Ok(());
        }

        // Replay would stop at the gap, or at the oversized frame, and lose acknowledged records.
        assert!(!ring.has_gap(), "no frame follows a gap until a checkpoint has passed it");
        assert!(ring.frame.len() <= FRAME_BYTES_MAX, "a frame is no larger than replay accepts");

        // The head moves first. A failed write may leave a part of the frame behind, so its sequence number is spent.
        let sequence = ring.head;
        ring.head += padded(ring.frame.len());
        assert!(ring.head <= ring.header.tail + ring.header.capacity, "a frame overwrites only freed entries");

        ring.header
            .write_frame(&*ring.file, ring.frame.as_mut_slice(), sequence, round)
            .context("write", &self.path)?;
        ring.frame.reset();
        Ok(())
    }
}

impl JournalWork {
    /// The size of the entry in a frame.
    fn entry_bytes(&self) -> usize {
        ENTRY_HEADER_BYTES + self.entry.length
    }

    /// Adds the entry's header and its batches to a frame.
    fn copy_to(&self, frame: &mut FrameBuffer) -> io::Result<()> {
        let file = self.segment.file()?;
        self.entry.put(frame);
        read_exact(&*file, frame.grow(self.entry.length), self.entry.first.position)
    }
}

impl Ring {
    /// Whether replay would come to a frame that could not be written.
    pub(super) fn has_gap(&self) -> bool {
        self.gap_end > self.header.tail
    }

    fn has_room(&self, frame_bytes: usize) -> bool {
        let frame_end = self.head + padded(frame_bytes);
        if self.header.prepared < self.header.capacity {
            // The file is still growing, and another thread may be writing zeros beyond this point.
            frame_end <= self.header.prepared
        } else {
            frame_end <= self.header.tail + self.header.capacity
        }
    }
}
