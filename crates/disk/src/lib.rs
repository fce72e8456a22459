//! What a log needs of a disk, as a trait, so that simulations can lose power.
//!
//! What must hold of every implementation:
//! - Written bytes are read back at once, by every handle of the file; they survive a crash once
//!   [`DiskFile::sync_data`] of that file has returned.
//! - A creation, rename or removal is seen at once; it survives a crash once [`Disk::sync_dir`] of the
//!   directory has returned. A rename is atomic: after a crash there is the old file or the new one.
//! - A file that is removed or replaced while a handle is open goes on serving that handle.
//! - After a failed sync nothing may be assumed of the bytes written since the last good one, even if a later sync
//!   succeeds. [`watched::WatchedDisk`] makes those fail too, so everything that writes logs goes through it.

#[doc(hidden)]
pub mod conformance;
pub mod file;
pub mod memory;
mod open_files;
mod platform;
mod shortage;
mod thread_flag;
pub mod throttle;
mod trusted;
mod uncached;
pub mod watched;

use std::fmt;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

use stream_types::WallMillis;

pub use self::open_files::{KeptFile, awaiting_descriptors, is_for_logs, limit_descriptors, wait_for_descriptor};
pub use self::shortage::{is_no_space, is_out_of_descriptors};
use self::throttle::DiskThrottle;
pub use self::trusted::TrustedRanges;

const COPY_CHUNK_BYTES: usize = 1024 * 1024;

/// A name in a directory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DirEntry {
    /// The name, without the directory. Names that are not UTF-8 are not listed.
    pub name: String,
    /// Whether it is a directory, or a symbolic link to one. A broken link counts too: its disk may not be mounted yet.
    pub is_dir: bool,
}

/// Identifies a file under all its names and handles. A new file may get the id of one that was removed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FileId {
    /// The file system.
    pub device: u64,
    /// The file's number in it.
    pub inode: u64,
}

/// A directory that is ours for as long as the value lives.
pub trait DiskLock: Send + Sync + fmt::Debug {}

/// A whole file system, for syncing more files than one by one makes sense.
pub trait DiskVolume: Send + Sync + fmt::Debug {
    /// Makes everything durable that was written or named before: every file and directory. Fails too if
    /// anything could not be written since the volume was opened, or since it failed last.
    fn sync_all(&self) -> io::Result<()>;
    /// Whether [`DiskVolume::sync_all`] reaches every log and reports errors. Where not, every file has to be synced by itself.
    fn is_reliable(&self) -> bool {
        true
    }
}

/// A directory that is held open. Whatever is done through it happens in this directory, even when it was renamed or when
/// another one has its name by now; once it is removed, nothing can be created in it. Names are those of files in it.
pub trait DiskDir: Send + Sync + fmt::Debug {
    /// As [`Disk::open`].
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// As [`Disk::create`].
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// As [`Disk::rename`], within the directory.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// As [`Disk::remove`].
    fn remove(&self, name: &str) -> io::Result<()>;
    /// As [`Disk::sync_dir`].
    fn sync(&self) -> io::Result<()>;
}

/// A file system. Paths are whatever the creator of the disk makes of them.
pub trait Disk: Send + Sync + fmt::Debug {
    /// Opens an existing file for reading and writing; `NotFound` if there is none.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Creates a file, or empties the one there is.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Size of a file without opening it (bytes); `NotFound` if there is none.
    fn file_len(&self, path: &Path) -> io::Result<u64>;
    /// The names in a directory, in any order; `NotFound` if there is none.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;
    /// Creates a directory and those above it; one that exists is left as it is.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    /// Renames a file or directory, replacing a file of the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file; `NotFound` if there is none.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and everything in it.
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Makes creations, renames and removals in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Opens a directory, to go on working in it from another thread; `NotFound` if there is none.
    fn open_dir(&self, dir: &Path) -> io::Result<Arc<dyn DiskDir>>;
    /// The file system of a directory; to be opened before the first write, so that no error is missed.
    fn volume(&self, dir: &Path) -> io::Result<Arc<dyn DiskVolume>>;
    /// Locks a file against other processes, creating it; `WouldBlock` if another holds it.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>>;

    /// As [`Disk::open`], but read-only if this process may not write to the file.
    fn open_readable(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open(path)
    }

    /// Opens an existing file for one sequential read that leaves the page cache as it is, where the file system can.
    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open(path)
    }

    /// Gives a file a second name, in the same file system.
    fn link(&self, _original: &Path, _link: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// How much may still be written to the file system of a directory, if that is known.
    fn free_bytes(&self, _dir: &Path) -> Option<u64> {
        None
    }

    /// The throttle of the log directory that has this path.
    fn throttle(&self, _path: &Path) -> Option<&Arc<DiskThrottle>> {
        None
    }

    /// When a file was last written, if that is known.
    fn modified(&self, _path: &Path) -> Option<WallMillis> {
        None
    }

    /// Reads a whole small file, at most `limit` bytes; `InvalidData` if there are more.
    fn read(&self, path: &Path, limit: usize) -> io::Result<Vec<u8>> {
        let file = self.open_readable(path)?;
        let len = usize::try_from(file.len()?).unwrap_or(usize::MAX);
        if len > limit {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("{len} bytes where at most {limit} are expected"),
            ));
        }
        let mut bytes = vec![0; len];
        let filled = read_up_to(&*file, &mut bytes, 0)?;
        bytes.truncate(filled);
        Ok(bytes)
    }

    /// Replaces a small file by another, durably: after a crash there is the old content or the new.
    fn replace(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(".tmp");
        let temporary = Path::new(&temporary);
        let file = self.create(temporary)?;
        file.write_at(content, 0)?;
        file.sync_data()?;
        self.rename(temporary, path)?;
        match path.parent() {
            Some(dir) => self.sync_dir(dir),
            None => Ok(()),
        }
    }
}

/// Creates a directory with its missing parents, and syncs the name of each. A power loss would otherwise take all that is below it.
pub fn create_dir_durably(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let is_missing = |path: &&Path| matches!(disk.list(path), Err(error) if error.kind() == io::ErrorKind::NotFound);
    let parents: Vec<&Path> = dir.ancestors().take_while(is_missing).filter_map(Path::parent).collect();
    if !parents.is_empty() {
        disk.create_dir(dir)?;
    }
    parents.into_iter().rev().try_for_each(|parent| disk.sync_dir(parent))
}

/// An open file. All operations are positioned, so that handles can be shared between threads.
pub trait DiskFile: Send + Sync + fmt::Debug {
    /// Reads into `buffer`; fewer bytes than asked mean that the file ends there.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
    /// Writes all of `buffers` one after another. After an error any part may have been written.
    fn write_vectored_at(&self, buffers: &[IoSlice<'_>], position: u64) -> io::Result<()>;
    /// Makes the file's bytes and length durable (fdatasync).
    fn sync_data(&self) -> io::Result<()>;
    /// Which file this is.
    fn id(&self) -> io::Result<FileId>;
    /// How many names the file has: 0 once it is removed.
    fn link_count(&self) -> io::Result<u64>;
    /// Cuts or extends the file; also gives back what was allocated beyond its end.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Size of the file (bytes).
    fn len(&self) -> io::Result<u64>;
    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Reserves space for `len` bytes from `position` without changing the file's length. Where the
    /// file system cannot, nothing happens.
    fn allocate(&self, position: u64, len: u64) -> io::Result<()>;
    /// Gives the space of a range back, where the file system can. Its content is undefined afterwards.
    fn deallocate(&self, _position: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }
    /// The descriptor, for sendfile; `None` if there is none.
    fn as_fd(&self) -> Option<BorrowedFd<'_>>;
    /// Whether a range can be read without waiting for the disk, as far as a few probes can tell.
    fn is_resident(&self, _position: u64, _len: usize) -> bool {
        true
    }
    /// The ranges that need no verification; `None` if every read does.
    fn trusted(&self) -> Option<&TrustedRanges> {
        None
    }

    /// Whether a read that misses the cache may load more than it needs. That is so at first.
    fn set_read_ahead(&self, _is_on: bool) {}

    /// A hint to begin reading a range into the cache, and nothing beyond it.
    fn prefetch(&self, _range: Range<u64>) {}

    /// A hint to begin writing a file that is about to be synced, and will not be read soon.
    fn start_write_back(&self) {}

    /// Whether [`Disk::open_readable`] got no permission to write.
    fn is_read_only(&self) -> bool {
        false
    }

    /// Sets what [`Disk::modified`] says, where the file system allows it.
    fn set_modified(&self, _time: WallMillis) {}

    /// Writes all of `buffer`.
    fn write_at(&self, buffer: &[u8], position: u64) -> io::Result<()> {
        self.write_vectored_at(&[IoSlice::new(buffer)], position)
    }
}

/// Fills `buffer` as far as the file goes and says how far.
pub fn read_up_to(file: &dyn DiskFile, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    let mut filled = 0;
    while let Some(rest) = buffer.get_mut(filled..)
        && !rest.is_empty()
    {
        match file.read_at(rest, position + filled as u64) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

/// Writes a range of `source` to `position` of `target`.
pub fn copy_range(source: &dyn DiskFile, range: Range<u64>, target: &dyn DiskFile, position: u64) -> io::Result<()> {
    let mut buffer = Vec::new();
    for start in range.clone().step_by(COPY_CHUNK_BYTES) {
        buffer.resize((range.end - start).min(COPY_CHUNK_BYTES as u64) as usize, 0);
        read_exact(source, &mut buffer, start)?;
        target.write_at(&buffer, position + start - range.start)?;
    }
    Ok(())
}

/// Fills `buffer` or fails with `UnexpectedEof`.
pub fn read_exact(file: &dyn DiskFile, buffer: &mut [u8], position: u64) -> io::Result<()> {
    let wanted = buffer.len();
    let filled = read_up_to(file, buffer, position)?;
    if filled < wanted {
        return Err(io::Error::new(
            io::ErrorKind::UnexpectedEof,
            format!("{filled} of {wanted} bytes at position {position}"),
        ));
    }
    Ok(())
}
