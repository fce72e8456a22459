//! Creates the journal file when it is first needed, and fills it with zeros just ahead of its use.

use std::io::{self, IoSlice};

use super::format::{BLOCK_BYTES, FrameBuffer, HEADER_POSITIONS, Header, RING_START, ZERO_BLOCK};
use super::{Journal, JournalConfig, PLACEHOLDER, Ring, guard};
use crate::error::{Context, LogError};

pub(super) const CAPACITY_MIN: u64 = 4 * BLOCK_BYTES;
/// The journal takes at most this fraction of the space that is free above the reserve.
const FREE_SPACE_DIVISOR: u64 = 16;
/// A round's fsync may have to write this much too.
const GROWTH_BYTES: u64 = 512 * 1024;
const AHEAD_BYTES_MAX: u64 = 4 * 1024 * 1024;

impl Journal {
    pub(super) fn prepare(&self) -> Result<(), LogError> {
        let Some(config) = self.config.get() else { return Ok(()) };
        let mut volume = self.volume.lock();
        if self.ring.lock().is_none() {
            *volume = Some(self.disk.volume(&self.dir).context("open the volume of", &self.dir)?);
            let ring = self.create(config)?;
            *self.ring.lock() = Some(ring);
        }
        let header = self.ring.lock().as_ref().filter(|ring| ring.needs_growth()).map(|ring| ring.header);
        let Some(Header { capacity, prepared, .. }) = header else { return Ok(()) };
        let bytes = GROWTH_BYTES.min(capacity - prepared);
        self.usable_bytes(config, bytes)?;
        self.write_zeros(RING_START + prepared, bytes)?;
        let mut ring = self.ring.lock();
        let Some(ring) = ring.as_mut() else { return Ok(()) };
        assert_eq!(ring.header.prepared, prepared, "one extension runs at a time");
        assert!(ring.head <= prepared, "no round writes where the file is being filled with zeros");
        // The next round syncs this. It lets replay notice a file that was cut short.
        let header = Header { prepared: prepared + bytes, ..ring.header };
        ring.file.write_at(&header.to_block(), HEADER_POSITIONS[0]).context("write", &self.path)?;
        ring.header = header;
        Ok(())
    }

    /// Rounds continue meanwhile, so this does without the ring's lock and its handle.
    fn write_zeros(&self, position: u64, bytes: u64) -> Result<(), LogError> {
        assert!(bytes.is_multiple_of(BLOCK_BYTES), "the journal grows by whole blocks");
        let file = self.disk.open(&self.path).context("open", &self.path)?;
        let blocks = vec![IoSlice::new(&ZERO_BLOCK); (bytes / BLOCK_BYTES) as usize];
        file.write_vectored_at(&blocks, position).context("write", &self.path)?;
        self.sync(&*file)
    }

    fn create(&self, config: &JournalConfig) -> Result<Ring, LogError> {
        let usable = self.usable_bytes(config, GROWTH_BYTES.min(config.bytes_max) * FREE_SPACE_DIVISOR)?;
        let capacity = config.bytes_max.min(usable / FREE_SPACE_DIVISOR) / BLOCK_BYTES * BLOCK_BYTES;
        let header = Header { id: config.id, capacity, prepared: 0, tail: 0 };
        let placeholder = self.dir.join(PLACEHOLDER);
        let file = self.disk.create(&placeholder).context("create", &placeholder)?;
        file.write_at(&header.to_block().repeat(2), 0).context("write", &placeholder)?;
        file.sync_data().and_then(|()| self.disk.sync_dir(&self.dir)).context("sync", &placeholder)?;
        guard::set(&*self.disk, &self.dir)?;
        self.disk.rename(&placeholder, &self.path).context("rename", &placeholder)?;
        self.disk.sync_dir(&self.dir).context("sync", &self.dir)?;
        Ok(Ring { file, header, head: 0, gap_end: 0, erased: 0, frame: FrameBuffer::default() })
    }

    /// The free space above the reserve; an error if it is less than `needed`.
    fn usable_bytes(&self, config: &JournalConfig, needed: u64) -> Result<u64, LogError> {
        let usable =
            self.disk.free_bytes(&self.dir).map_or(u64::MAX, |free| free.saturating_sub(config.disk_reserve_bytes));
        let enough = if usable < needed { Err(io::ErrorKind::StorageFull.into()) } else { Ok(usable) };
        Ok(enough.context("extend", &self.path)?)
    }
}

impl Ring {
    pub(super) fn needs_growth(&self) -> bool {
        let ahead = self.head.clamp(GROWTH_BYTES * 3 / 4, AHEAD_BYTES_MAX);
        self.header.prepared < self.header.capacity.min(self.head + ahead)
    }
}
