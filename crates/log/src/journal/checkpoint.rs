//! A checkpoint: syncs the segments that the journal has entries of, and frees those entries.

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use stream_types::{Offset, PartitionIndex, Uuid, planted};

use super::format::{BLOCK_BYTES, HEADER_POSITIONS, Header, SegmentId};
use super::{Journal, Journaled, Ring};
use crate::disk::{Disk, DiskVolume};
use crate::error::{Context, DiskError, LogError, is_out_of_descriptors};
use crate::open_files::wait_for_descriptor;
use crate::sync::LOGS_WORTH_A_VOLUME_SYNC;

impl Journal {
    /// Syncs every segment that has entries and moves the tail past them. Rounds continue meanwhile.
    ///
    /// # Errors
    /// As [`Journal::maintain`].
    pub fn checkpoint(&self) -> Result<(), LogError> {
        let volume = self.volume.lock();
        let head = self.ring.lock().as_ref().filter(|ring| ring.head > ring.header.tail).map(|ring| ring.head);
        assert!(head.is_none() || volume.is_some(), "the volume is open before the journal has entries");
        let (Some(volume), Some(tail)) = (&*volume, head) else { return Ok(()) };
        let paths: Vec<PathBuf> = self.segments.lock().values_mut().map(Journaled::start_sync).collect();
        self.check_online()?;
        if !planted::is("journal-reused-before-segment-sync") {
            sync_segments(&*self.disk, &**volume, &self.dir, &paths).map_err(|error| self.sync_failed(&error))?;
        }
        if let Some(ring) = &mut *self.ring.lock() {
            self.move_tail(ring, tail).inspect_err(|error| self.fail_unless_full(error))?;
        }
        self.segments.lock().retain(|_, segment| segment.last_round >= tail);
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
        ring.header = header;
        ring.frame = Vec::new();
        Ok(())
    }

    /// Makes sure that no entry of this partition is ever replayed. Call it before a log takes the partition's name in this directory.
    ///
    /// # Errors
    /// As [`Journal::maintain`].
    pub fn release(&self, topic_id: Uuid, partition: PartitionIndex) -> Result<(), LogError> {
        self.release_segments(topic_id, partition, Offset::ZERO..=Offset(i64::MAX))
    }

    pub(crate) fn release_segments(
        &self,
        topic_id: Uuid,
        partition: PartitionIndex,
        base_offsets: RangeInclusive<Offset>,
    ) -> Result<(), LogError> {
        let id = |base_offset: &Offset| SegmentId { topic_id, partition, base_offset: *base_offset };
        let has_entries =
            self.segments.lock().range(id(base_offsets.start())..=id(base_offsets.end())).next().is_some();
        if has_entries { self.checkpoint() } else { Ok(()) }
    }
}

impl Ring {
    pub(super) fn needs_checkpoint(&self) -> bool {
        self.head - self.header.tail >= self.header.capacity / 2 || self.gap_end > self.header.tail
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
        return volume.sync_all().context("sync", log_dir);
    }
    let is_gone = |result: &io::Result<()>| result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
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
        if is_gone(&synced) {
            synced = disk.sync_dir(path.parent().unwrap_or(log_dir));
        }
        if !is_gone(&synced) {
            synced.context("sync", path)?;
        }
    }
    disk.sync_dir(log_dir).context("sync", log_dir)
}
