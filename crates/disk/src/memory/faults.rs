//! Faults of the medium: bad sectors, and damage at rest.

use std::io;
use std::ops::Range;
use std::path::Path;

use super::{Inode, MemoryDisk};

const EIO: i32 = 5;

impl Inode {
    pub(super) fn check_readable(&self, range: Range<usize>) -> io::Result<()> {
        match self.bad_sector {
            Some(position) if range.contains(&position) => Err(io::Error::from_raw_os_error(EIO)),
            _ => Ok(()),
        }
    }
}

impl MemoryDisk {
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
