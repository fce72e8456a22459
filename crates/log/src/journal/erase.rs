//! Overwrites freed frames with zeros, so that a deleted record does not stay in the file.
//!
//! ```text
//! head - capacity      erased        end          tail        head
//!        |    zeros      |  to erase  |   freed    |  replayed  |
//! ```
//! - Only frames behind the tail are erased. Both headers have that tail, so replay needs none of them, and takes zeros or a torn
//!   erasure there for the journal's stale end.
//! - What the next lap has overwritten needs no erasure. So a busy journal writes no zeros, if the caller lets `end` age first.

use std::io::IoSlice;

use parking_lot::MutexGuard;
use stream_disk::throttle::Bulk;

use super::format::{BLOCK_BYTES, ZERO_BLOCK};
use super::{Journal, Ring};
use crate::error::{Context, LogError};

/// A round may have to wait until this much is written and synced.
const STEP_BYTES: u64 = 128 * 1024;

impl Journal {
    /// The sequence number below which all frames so far are.
    pub fn head(&self) -> u64 {
        self.ring.lock().as_ref().map_or(0, |ring| ring.head)
    }

    /// Whether [`Journal::erase`] has work below `end`. It has none in a failed directory, whose entries may be the only copy.
    pub fn needs_erasure(&self, end: u64) -> bool {
        self.health.failure().is_none() && self.ring.lock().as_ref().is_some_and(|ring| ring.first_unerased() < end)
    }

    /// Erases the oldest blocks below `end`, which is an earlier [`Journal::head`]. Rounds continue between the calls.
    ///
    /// # Errors
    /// As [`Journal::maintain`].
    pub fn erase(&self, end: u64) -> Result<(), LogError> {
        // The checkpoint that was to free these frames may have lacked space. And rounds may fill the ring during a long erasure.
        if self.ring.lock().as_ref().is_some_and(|ring| ring.header.tail < end || ring.needs_checkpoint()) {
            self.checkpoint()?;
        }

        let _permit = self.throttle().and_then(|throttle| throttle.acquire(Bulk::Background, STEP_BYTES));

        // Locked until the fsync has returned, because the oldest blocks are those that the next round reuses.
        let mut locked = self.ring.lock();
        let result = locked.as_mut().map_or(Ok(()), |ring| self.erase_step(ring, end));

        // A waiting round goes before the next step.
        MutexGuard::unlock_fair(locked);
        result.inspect_err(|error| self.fail_unless_full(error))
    }

    fn erase_step(&self, ring: &mut Ring, end: u64) -> Result<(), LogError> {
        self.check_online()?;

        let start = ring.first_unerased();
        let wanted = end.min(ring.header.tail).saturating_sub(start).min(STEP_BYTES);
        if wanted == 0 {
            return Ok(());
        }

        // A step ends where the ring wraps.
        let (position, fitting) = ring.header.locate(start, wanted as usize);
        let bytes = fitting as u64;
        assert!(bytes.is_multiple_of(BLOCK_BYTES), "frames take whole blocks");
        assert!(ring.head <= start + ring.header.capacity, "no later frame has taken these blocks");

        let blocks = vec![IoSlice::new(&ZERO_BLOCK); (bytes / BLOCK_BYTES) as usize];
        ring.file.write_vectored_at(&blocks, position).context("write", &self.path)?;
        self.sync(&*ring.file)?;

        ring.erased = start + bytes;
        Ok(())
    }
}

impl Ring {
    /// The sequence number of the oldest block that neither zeros nor the next lap have overwritten.
    fn first_unerased(&self) -> u64 {
        self.erased.max(self.head.saturating_sub(self.header.capacity))
    }
}
