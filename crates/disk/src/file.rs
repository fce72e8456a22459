//! The real disk: with `platform`, the only code of this crate that touches files.

use std::cell::Cell;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use rustix::fs::{AtFlags, FlockOperation, Mode, OFlags, fcntl_lock, openat, renameat, unlinkat};
use rustix::io::{Errno, pwritev};
use stream_types::{WallMillis, planted};

use super::platform::{self, Advice};
use super::uncached::UncachedFile;
use super::{DirEntry, Disk, DiskDir, DiskFile, DiskLock, DiskVolume, FileId, TrustedRanges};
use crate::open_files::{wait_for_descriptor, with_room};
use crate::thread_flag::with_flag;

/// Buffers that one pwritev may be given (Linux: IOV_MAX).
const IO_SLICES_MAX: usize = 1024;

/// A range is probed this often (bytes): the kernel reads ahead in pieces of at least half of it.
const PROBE_EVERY_BYTES: usize = 256 * 1024;

/// Linux shortens a larger hint to the device's read-ahead.
const PREFETCH_BYTES: u64 = 128 * 1024;

thread_local! {
    /// Whether reads of this thread may wait for the disk.
    static MAY_WAIT: Cell<bool> = const { Cell::new(true) };
}

/// Does `work` with this thread's reads failing with `WouldBlock` where they would have to wait for the disk. A thread
/// that serves many clients reads like this, and leaves what fails to another. It is no argument of every read between
/// here and there, because who may wait is a matter of the thread and of nothing else.
pub fn without_waiting<T>(work: impl FnOnce() -> T) -> T {
    with_flag(&MAY_WAIT, false, work)
}

/// The operating system's files.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileDisk;

#[derive(Debug)]
struct OsFile {
    file: File,
    trusted: TrustedRanges,
    is_read_only: bool,
}

/// What this process has locked, by device and inode: the lock that a JVM takes excludes other processes only, and closing any
/// descriptor of the file gives it up.
static LOCKED: Mutex<Vec<FileId>> = Mutex::new(Vec::new());

fn identity(file: &Metadata) -> FileId {
    FileId { device: file.dev(), inode: file.ino() }
}

#[derive(Debug)]
struct OsLock {
    /// The lock goes with the descriptor.
    file: Option<File>,
    identity: FileId,
}

impl DiskLock for OsLock {}

impl Drop for OsLock {
    fn drop(&mut self) {
        let mut locked = LOCKED.lock();
        self.file = None;
        locked.retain(|identity| *identity != self.identity);
    }
}

#[derive(Debug)]
struct OsVolume {
    dir: File,
    is_reliable: bool,
}

impl OsVolume {
    fn open(path: &Path) -> io::Result<OsVolume> {
        let dir = File::open(path)?;
        let is_link = |entry: fs::DirEntry| entry.file_type().is_ok_and(|kind| kind.is_symlink());
        // A partition behind a link may be on another file system.
        let has_links = with_room(|| fs::read_dir(path))?.flatten().any(is_link);
        let is_reliable = !has_links && platform::has_reliable_syncfs(&dir);
        Ok(OsVolume { dir, is_reliable })
    }
}

impl DiskVolume for OsVolume {
    fn sync_all(&self) -> io::Result<()> {
        Ok(uninterrupted(|| platform::syncfs(&self.dir))?)
    }

    fn is_reliable(&self) -> bool {
        self.is_reliable
    }
}

#[derive(Debug)]
struct OsDir(File);

impl OsDir {
    fn open_with(&self, name: &str, flags: OFlags) -> io::Result<Arc<dyn DiskFile>> {
        // What the process's umask leaves of it, as with any file that is created by its path.
        let mode = Mode::from_raw_mode(0o666);
        let flags = flags | OFlags::RDWR | OFlags::CLOEXEC;
        Ok(Arc::new(OsFile::new(uninterrupted(|| openat(&self.0, name, flags, mode))?.into())))
    }
}

impl DiskDir for OsDir {
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.open_with(name, OFlags::empty())
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.open_with(name, OFlags::CREATE | OFlags::TRUNC)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(renameat(&self.0, from, &self.0, to)?)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        Ok(unlinkat(&self.0, name, AtFlags::empty())?)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_all()
    }
}

/// Makes a system call again for as long as a signal interrupts it.
fn uninterrupted<T>(mut call: impl FnMut() -> Result<T, Errno>) -> Result<T, Errno> {
    loop {
        match call() {
            Err(Errno::INTR) if !planted::is("interrupted-calls-have-failed") => {}
            done => return done,
        }
    }
}

/// Opens a file whose readers leave no trace: a time of access would change its inode after each write that somebody reads.
fn open_quietly(options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    let quiet = platform::no_access_time_flag();
    match with_room(|| options.clone().custom_flags(quiet).open(path)) {
        // It belongs to another user, or cannot be opened at all.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => with_room(|| options.open(path)),
        opened => opened,
    }
}

impl Disk for FileDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(OsFile::new(open_quietly(OpenOptions::new().read(true).write(true), path)?)))
    }

    fn open_readable(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        match self.open(path) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                let file = open_quietly(OpenOptions::new().read(true), path)?;
                Ok(Arc::new(OsFile { is_read_only: true, ..OsFile::new(file) }))
            }
            opened => opened,
        }
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = open_quietly(OpenOptions::new().read(true), path)?;
        if platform::bypass_cache(&file).is_err() {
            // No direct I/O on this file system. The kernel may still evict these pages first.
            platform::advise(&file, 0, None, Advice::NoReuse);
        }
        Ok(Arc::new(UncachedFile::new(OsFile::new(file))))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = open_quietly(OpenOptions::new().read(true).write(true).create(true).truncate(true), path)?;
        Ok(Arc::new(OsFile::new(file)))
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        Ok(fs::metadata(path)?.len())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in with_room(|| fs::read_dir(dir))? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                let kind = entry.file_type()?;
                let leads_to_dir = || fs::metadata(entry.path()).ok().is_none_or(|target| target.is_dir());
                entries.push(DirEntry { name, is_dir: kind.is_dir() || (kind.is_symlink() && leads_to_dir()) });
            }
        }
        Ok(entries)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn link(&self, original: &Path, link: &Path) -> io::Result<()> {
        fs::hard_link(original, link)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        with_room(|| fs::remove_dir_all(dir))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        wait_for_descriptor(|| File::open(dir))?.sync_all()
    }

    fn open_dir(&self, dir: &Path) -> io::Result<Arc<dyn DiskDir>> {
        Ok(Arc::new(OsDir(File::open(dir)?)))
    }

    fn free_bytes(&self, dir: &Path) -> Option<u64> {
        let stat = rustix::fs::statvfs(dir).ok().filter(|stat| stat.f_blocks > 0)?;
        Some(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn modified(&self, path: &Path) -> Option<WallMillis> {
        let since_epoch = fs::metadata(path).ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
        i64::try_from(since_epoch.as_millis()).ok().map(WallMillis)
    }

    fn volume(&self, dir: &Path) -> io::Result<Arc<dyn DiskVolume>> {
        Ok(Arc::new(OsVolume::open(dir)?))
    }

    /// Takes the lock that a JVM takes, and so Apache Kafka, and no other: over NFS, flock(2) is the same lock, and the two would
    /// exclude each other.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let mut locked = LOCKED.lock();
        // Looked at before it is opened, because closing it would give the lock up.
        if fs::metadata(path).is_ok_and(|file| locked.contains(&identity(&file))) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        match uninterrupted(|| fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive)) {
            // Some file systems have no locks.
            Ok(()) | Err(Errno::NOLCK | Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {}
            Err(Errno::AGAIN | Errno::ACCESS) => return Err(io::ErrorKind::WouldBlock.into()),
            Err(errno) => return Err(errno.into()),
        }
        let identity = identity(&file.metadata()?);
        locked.push(identity);
        Ok(Box::new(OsLock { file: Some(file), identity }))
    }
}

impl OsFile {
    fn new(file: File) -> OsFile {
        OsFile { file, trusted: TrustedRanges::default(), is_read_only: false }
    }

    /// Reads what is in memory; `WouldBlock` where nothing is.
    fn read_now(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        match platform::read_cached(&self.file, buffer, position) {
            Ok(count) if count == buffer.len() || position + count as u64 >= self.len()? => Ok(count),
            // File systems that cannot tell.
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {
                self.trusted.distrust_appends();
                self.file.read_at(buffer, position)
            }
            missed => {
                self.trusted.revoke();
                match missed? {
                    // Some kernels say 0 for what is not in memory, as for the end of the file (preadv2(2), BUGS).
                    0 => Err(io::ErrorKind::WouldBlock.into()),
                    count => Ok(count),
                }
            }
        }
    }

    fn write_slices(&self, buffers: &[IoSlice<'_>], mut position: u64) -> io::Result<()> {
        let mut remaining: usize = buffers.iter().map(|buffer| buffer.len()).sum();
        let mut index = 0;
        while remaining > 0 {
            let last = buffers.len().min(index + IO_SLICES_MAX);
            let Some(slices) = buffers.get(index..last) else { break };
            let mut written = uninterrupted(|| pwritev(&self.file, slices, position))?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            position += written as u64;
            remaining -= written;
            while let Some(buffer) = buffers.get(index)
                && written >= buffer.len()
            {
                written -= buffer.len();
                index += 1;
            }
            if written > 0
                && let Some(rest) = buffers.get(index).and_then(|buffer| buffer.get(written..))
            {
                // A short write inside a buffer, which a nearly full disk makes: finish that buffer.
                self.file.write_all_at(rest, position)?;
                position += rest.len() as u64;
                remaining -= rest.len();
                index += 1;
            }
        }
        Ok(())
    }
}

impl DiskFile for OsFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        if !MAY_WAIT.get() {
            return self.read_now(buffer, position);
        }
        // A plain read would reload evicted pages unnoticed, and a later Fetch would find them cached.
        let cached = if self.trusted.watches_for_misses() { self.read_now(buffer, position).unwrap_or(0) } else { 0 };
        match buffer.get_mut(cached..) {
            Some(rest) if !rest.is_empty() => Ok(cached + self.file.read_at(rest, position + cached as u64)?),
            _ => Ok(cached),
        }
    }

    fn write_vectored_at(&self, buffers: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        self.write_slices(buffers, position)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn id(&self) -> io::Result<FileId> {
        self.file.metadata().map(|metadata| identity(&metadata))
    }

    fn link_count(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.nlink())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.trusted.revoke();
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn allocate(&self, position: u64, len: u64) -> io::Result<()> {
        match uninterrupted(|| platform::allocate(&self.file, position, len)) {
            Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    fn deallocate(&self, position: u64, len: u64) -> io::Result<()> {
        match uninterrupted(|| platform::punch_hole(&self.file, position, len)) {
            Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    fn set_read_ahead(&self, is_on: bool) {
        platform::advise(&self.file, 0, None, if is_on { Advice::Normal } else { Advice::Random });
    }

    fn prefetch(&self, range: Range<u64>) {
        for start in range.clone().step_by(PREFETCH_BYTES as usize) {
            platform::advise(
                &self.file,
                start,
                NonZeroU64::new(PREFETCH_BYTES.min(range.end - start)),
                Advice::WillNeed,
            );
        }
    }

    fn start_write_back(&self) {
        // Linux begins to write dirty pages that it is asked to drop. Errors are left for the sync.
        platform::advise(&self.file, 0, None, Advice::DontNeed);
    }

    fn set_modified(&self, time: WallMillis) {
        // A failure leaves a later time, which only delays retention.
        let _ = self.file.set_modified(UNIX_EPOCH + Duration::from_millis(time.0.unsigned_abs()));
    }

    fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.file.as_fd())
    }

    fn trusted(&self) -> Option<&TrustedRanges> {
        platform::reports_cache_misses().then_some(&self.trusted)
    }

    fn is_resident(&self, position: u64, len: usize) -> bool {
        let is_there = |at: u64| {
            let read = self.read_now(&mut [0], at);
            // What cannot be read at all is for the reader to find out; a file that ends earlier is worth a closer look.
            !matches!(read, Ok(0)) && !matches!(read, Err(error) if error.kind() == io::ErrorKind::WouldBlock)
        };
        (0..len).step_by(PROBE_EVERY_BYTES).chain(len.checked_sub(1)).all(|offset| is_there(position + offset as u64))
    }
}
