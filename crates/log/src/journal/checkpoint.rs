//! A journal checkpoint: syncs the segments that have entries in the journal, and then frees those entries.
//!
//! In that order, an acknowledged record is always durable in the journal, in its segment, or in both.

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use stream_disk::watched::is_earlier_failure;
use stream_disk::{Disk, DiskVolume, is_out_of_descriptors, wait_for_descriptor};
use stream_types::{Offset, PartitionIndex, Uuid, planted};

use super::format::{BLOCK_BYTES, FrameBuffer, HEADER_POSITIONS, Header, SegmentId};
use super::{Journal, Journaled, Ring};
use crate::error::{Context, DiskError, LogError};
use crate::sync::LOGS_WORTH_A_VOLUME_SYNC;

impl Journal {
    /// Syncs every segment that has entries and moves the tail past them. Rounds continue meanwhile.
    ///
    /// # Errors
    /// As [`Journal::maintain`].
    pub fn checkpoint(&self) -> Result<(), LogError> {
        // Locked to the end, so that one checkpoint runs at a time.
        let volume = self.volume.lock();

        // Read the head before listing the segments. Every round below it has registered its segments by then.
        let new_tail = match &*self.ring.lock() {
            Some(ring) if ring.head > ring.header.tail => ring.head,
            _ => return Ok(()),
        };
        let paths: Vec<PathBuf> = self.segments.lock().values_mut().map(Journaled::start_sync).collect();

        // In a directory that has failed, the entries may be the only copy.
        self.check_online()?;
        let volume = volume.as_ref().expect("the volume is open before the journal has entries");
        if !planted::is("journal-reused-before-segment-sync") {
            sync_segments(&*self.disk, &**volume, &self.dir, &paths).map_err(|error| self.sync_failed(&error))?;
        }

        if let Some(ring) = &mut *self.ring.lock() {
            self.move_tail(ring, new_tail).inspect_err(|error| self.fail_unless_full(error))?;
        }

        // This comes last, because `release` takes a segment that is not listed for one that replay cannot touch.
        self.segments.lock().retain(|_, segment| segment.last_round >= new_tail);
        Ok(())
    }

    /// Writes both copies of the header, one at a time: either may be torn or damaged, and the other must not be stale then.
    fn move_tail(&self, ring: &mut Ring, tail: u64) -> Result<(), LogError> {
        // The caller has held `volume` since it read the head, so no other checkpoint or new ring has come in between.
        assert!(tail > ring.header.tail, "a checkpoint moves the tail forward");
        assert!(tail <= ring.head, "the tail never passes the head");
        // Replay would take both headers for damaged.
        assert!(tail.is_multiple_of(BLOCK_BYTES), "the tail is at the start of a block");

        self.check_online()?;
        let header = Header { tail, ..ring.header };
        for position in HEADER_POSITIONS {
            ring.file.write_at(&header.to_block(), position).context("write", &self.path)?;
            self.sync(&*ring.file)?;
        }

        // Rounds may overwrite the freed space only now that no header sends replay there.
        ring.header = header;
        // An idle journal keeps no buffer.
        ring.frame = FrameBuffer::default();
        Ok(())
    }

    /// Makes sure that no entry of this partition is ever replayed. Call it before a log takes the partition's name in this directory.
    ///
    /// # Errors
    /// As [`Journal::maintain`].
    pub fn release(&self, topic_id: Uuid, partition: PartitionIndex) -> Result<(), LogError> {
        self.release_segments(topic_id, partition, Offset::ZERO..=Offset(i64::MAX))
    }

    /// Forces a checkpoint if any of these segments has entries.
    pub(crate) fn release_segments(
        &self,
        topic_id: Uuid,
        partition: PartitionIndex,
        base_offsets: RangeInclusive<Offset>,
    ) -> Result<(), LogError> {
        let first = SegmentId { topic_id, partition, base_offset: *base_offsets.start() };
        let last = SegmentId { topic_id, partition, base_offset: *base_offsets.end() };

        let has_entries = self.segments.lock().range(first..=last).next().is_some();
        if has_entries { self.checkpoint() } else { Ok(()) }
    }
}

impl Ring {
    /// A checkpoint starts when the ring is half full, so that rounds can use the other half meanwhile.
    pub(super) fn needs_checkpoint(&self) -> bool {
        self.head - self.header.tail >= self.header.capacity / 2 || self.has_gap()
    }
}

/// Syncs segment files. For one that is gone, it syncs the removal, or a crash could bring it back incomplete.
pub(super) fn sync_segments(
    disk: &dyn Disk,
    volume: &dyn DiskVolume,
    log_dir: &Path,
    paths: &[PathBuf],
) -> Result<(), DiskError> {
    if paths.len() >= LOGS_WORTH_A_VOLUME_SYNC && volume.is_reliable() {
        match volume.sync_all() {
            // That may be a temporary file on a full disk. If it is one of these segments, its own sync fails below.
            Err(error) if is_earlier_failure(&error) => {}
            result => return result.context("sync", log_dir),
        }
    }

    for path in paths {
        let opened = match disk.open(path) {
            // The caller may hold a log's lock, and the volume is open already.
            Err(error) if is_out_of_descriptors(&error) && volume.is_reliable() => {
                return volume.sync_all().context("sync", log_dir);
            }
            Err(error) if is_out_of_descriptors(&error) => wait_for_descriptor(|| disk.open(path)),
            opened => opened,
        };

        let mut synced = opened.and_then(|file| file.sync_data());
        if is_not_found(&synced) {
            synced = disk.sync_dir(path.parent().unwrap_or(log_dir));
        }
        if !is_not_found(&synced) {
            synced.context("sync", path)?;
        }
    }

    // This covers the partitions whose whole directory is gone.
    disk.sync_dir(log_dir).context("sync", log_dir)
}

fn is_not_found(result: &io::Result<()>) -> bool {
    result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}
