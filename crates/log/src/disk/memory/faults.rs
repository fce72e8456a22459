//! Faults of the medium: bad sectors, damage at rest, and a sync that fails.

use std::io;
use std::ops::Range;
use std::path::Path;

use super::{Inode, MemoryDisk};

const EIO: i32 = 5;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SyncFailure {
    None,
    Pending,
    Happened,
}

impl SyncFailure {
    pub(super) fn strikes(&mut self) -> bool {
        let is_due = *self == SyncFailure::Pending;
        if is_due {
            *self = SyncFailure::Happened;
        }
        is_due
    }
}

impl Inode {
    pub(super) fn check_readable(&self, range: Range<usize>) -> io::Result<()> {
        match self.bad_sector {
            Some(position) if range.contains(&position) => Err(io::Error::from_raw_os_error(EIO)),
            _ => Ok(()),
        }
    }
}

impl MemoryDisk {
    /// Makes the next sync of a changed file fail. Its pages stay in the cache, and count as written.
    pub fn fail_next_sync(&self) {
        self.world.lock().sync_failure = SyncFailure::Pending;
    }

    /// Whether that sync has failed. One that is still pending is called off.
    pub fn take_sync_failure(&self) -> bool {
        std::mem::replace(&mut self.world.lock().sync_failure, SyncFailure::None) == SyncFailure::Happened
    }

    /// Whether that sync has failed.
    pub fn has_failed_sync(&self) -> bool {
        self.world.lock().sync_failure == SyncFailure::Happened
    }

    /// Changes the stored bytes of a file.
    pub fn damage(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        self.with_inode(path, |inode| {
            inode.pending.clear();
            change(&mut inode.current);
            inode.durable.clone_from(&inode.current);
        })
    }

    /// Makes reads of this byte fail until it is written again.
    pub fn break_sector(&self, path: &Path, position: usize) -> io::Result<()> {
        self.with_inode(path, |inode| inode.bad_sector = Some(position))
    }

    /// What a file holds, also in a bad sector. Empty if there is none.
    pub fn read_ignoring_errors(&self, path: &Path) -> Vec<u8> {
        let mut content = Vec::new();
        let _ = self.with_inode(path, |inode| content.clone_from(&inode.current));
        content
    }

    fn with_inode(&self, path: &Path, work: impl FnOnce(&mut Inode)) -> io::Result<()> {
        let mut world = self.world.lock();
        let number = world.inode_of(path)?;
        world.inodes.get_mut(&number).map(work).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}
