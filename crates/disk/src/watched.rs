//! A disk that remembers failed fsyncs (`fsyncs`), notices operations which do not return, and applies each log
//! directory's [`DiskThrottle`].
//!
//! An operation counts itself in one of two generations, which costs two atomic additions and no clock. [`InFlight::tick`] starts a
//! new generation only when the older one is empty, so the ticks that it has to wait measure the age of the oldest operation.
//! Operations whose duration grows with a whole volume or directory tree are not counted.

mod fsyncs;
#[cfg(test)]
mod tests;

use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use stream_types::WallMillis;

use super::throttle::DiskThrottle;
use super::{DirEntry, Disk, DiskDir, DiskFile, DiskLock, DiskVolume, FileId, TrustedRanges};
use crate::open_files::open_or_await;
use fsyncs::{Fsync, Fsyncs, Target};

pub use fsyncs::is_earlier_failure;

/// A smaller read counts as this much, because volumes limit operations too. A smaller write is not worth a sync.
const BULK_BYTES_MIN: usize = 256 * 1024;

/// The operations in progress in one log directory.
#[derive(Debug, Default)]
pub struct InFlight {
    counts: [AtomicUsize; 2],
    /// The index of the generation that new operations join.
    current: AtomicUsize,
    waited_ticks: AtomicU32,
    throttle: Arc<DiskThrottle>,
    fsyncs: Fsyncs,
}

impl InFlight {
    /// Returns for how many intervals between ticks the oldest operation has run, at least. Only one thread may call it.
    pub fn tick(&self) -> u32 {
        let older = 1 - self.current.load(Ordering::Relaxed);
        if self.counts[older].load(Ordering::Relaxed) > 0 {
            return self.waited_ticks.fetch_add(1, Ordering::Relaxed).saturating_add(1);
        }
        self.current.store(older, Ordering::Relaxed);
        self.waited_ticks.store(0, Ordering::Relaxed);
        0
    }

    /// Counts `operation` while it runs.
    pub fn run<T>(&self, operation: impl FnOnce() -> T) -> T {
        let count = &self.counts[self.current.load(Ordering::Relaxed)];
        count.fetch_add(1, Ordering::Relaxed);
        let result = operation();
        count.fetch_sub(1, Ordering::Relaxed);
        result
    }

    /// Runs an operation that takes a file's name away. The failure of a file without another name ends with it.
    fn unlink(
        &self,
        open: impl FnOnce() -> io::Result<Arc<dyn DiskFile>>,
        operation: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let failure = self.failure_of_last_link(open);
        self.run(operation)?;
        if let Some(failure) = failure {
            self.fsyncs.forget(failure);
        }
        Ok(())
    }

    /// A file that cannot be examined keeps its failure, which only turns volume syncs off.
    fn failure_of_last_link(&self, open: impl FnOnce() -> io::Result<Arc<dyn DiskFile>>) -> Option<Fsync> {
        if !self.fsyncs.has_failures() {
            return None;
        }

        self.run(|| {
            let file = open().ok()?;
            if file.link_count().ok()? > 1 { None } else { self.fsyncs.failure_of(&*file) }
        })
    }
}

/// Passes every operation on to another disk, and counts it for its log directory.
#[derive(Debug)]
pub struct WatchedDisk {
    inner: Arc<dyn Disk>,
    dirs: Vec<(PathBuf, Arc<InFlight>)>,
    elsewhere: Arc<InFlight>,
}

impl WatchedDisk {
    /// Counts the operations below each of these directories.
    pub fn new(inner: Arc<dyn Disk>, mut dirs: Vec<(PathBuf, Arc<InFlight>)>) -> WatchedDisk {
        // One directory may be mounted inside another.
        dirs.sort_by(|(one, _), (other, _)| other.cmp(one));
        WatchedDisk { inner, dirs, elsewhere: Arc::default() }
    }

    /// A disk without log directories, for work that needs only the handling of failed fsyncs.
    pub fn over(inner: impl Disk + 'static) -> Arc<dyn Disk> {
        Arc::new(WatchedDisk::new(Arc::new(inner), Vec::new()))
    }

    /// The failures that end when this directory is removed.
    fn failures_below(&self, dir: &Path) -> Vec<Fsync> {
        let mut failures = Vec::new();
        for entry in self.inner.list(dir).unwrap_or_default() {
            let path = dir.join(entry.name);
            if entry.is_dir {
                failures.extend(self.failures_below(&path));
            } else {
                failures.extend(self.at(dir).failure_of_last_link(|| self.inner.open(&path)));
            }
        }
        failures
    }

    fn at(&self, path: &Path) -> &Arc<InFlight> {
        self.dirs.iter().find(|(dir, _)| path.starts_with(dir)).map_or(&self.elsewhere, |(_, in_flight)| in_flight)
    }
}

impl Disk for WatchedDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Watched::opened(self.at(path), || self.inner.open(path))?))
    }

    fn open_readable(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Watched::opened(self.at(path), || self.inner.open_readable(path))?))
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Watched::opened(self.at(path), || self.inner.open_uncached(path))?))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Watched::created(self.at(path), || self.inner.create(path))?))
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        self.at(path).run(|| self.inner.file_len(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.at(dir).run(|| open_or_await(|| self.inner.list(dir)))
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.at(dir).run(|| self.inner.create_dir(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if from == to {
            return self.at(to).run(|| self.inner.rename(from, to));
        }
        self.at(to).unlink(|| self.inner.open(to), || self.inner.rename(from, to))
    }

    fn link(&self, original: &Path, link: &Path) -> io::Result<()> {
        self.at(link).run(|| self.inner.link(original, link))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.at(path).unlink(|| self.inner.open(path), || self.inner.remove(path))
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        let fsyncs = &self.at(dir).fsyncs;
        let failures = if fsyncs.has_failures() { self.failures_below(dir) } else { Vec::new() };
        self.inner.remove_dir_all(dir)?;
        for failure in failures {
            fsyncs.forget(failure);
        }
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.at(dir).run(|| open_or_await(|| self.inner.sync_dir(dir)))
    }

    fn open_dir(&self, dir: &Path) -> io::Result<Arc<dyn DiskDir>> {
        Ok(Arc::new(Watched::opened(self.at(dir), || self.inner.open_dir(dir))?))
    }

    fn volume(&self, dir: &Path) -> io::Result<Arc<dyn DiskVolume>> {
        Ok(Arc::new(WatchedVolume { inner: self.inner.volume(dir)?, in_flight: Arc::clone(self.at(dir)) }))
    }

    fn modified(&self, path: &Path) -> Option<WallMillis> {
        self.at(path).run(|| self.inner.modified(path))
    }

    fn free_bytes(&self, dir: &Path) -> Option<u64> {
        self.at(dir).run(|| self.inner.free_bytes(dir))
    }

    fn throttle(&self, path: &Path) -> Option<&Arc<DiskThrottle>> {
        Some(&self.at(path).throttle)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.inner.lock(path)
    }
}

#[derive(Debug)]
struct WatchedVolume {
    inner: Arc<dyn DiskVolume>,
    in_flight: Arc<InFlight>,
}

impl DiskVolume for WatchedVolume {
    fn sync_all(&self) -> io::Result<()> {
        self.in_flight.fsyncs.run(Target::Volume, || self.inner.sync_all())
    }

    /// One failed file fails every volume sync, even a temporary one that found no space. The others can still be
    /// synced one by one.
    fn is_reliable(&self) -> bool {
        self.inner.is_reliable() && !self.in_flight.fsyncs.has_failures()
    }
}

/// An open file or directory.
#[derive(Debug)]
struct Watched<T: ?Sized> {
    inner: Arc<T>,
    in_flight: Arc<InFlight>,
    reads_ahead: AtomicBool,
    /// Looked up at the first fsync.
    id: OnceLock<FileId>,
}

impl<T: ?Sized> Watched<T> {
    fn opened(in_flight: &Arc<InFlight>, open: impl FnMut() -> io::Result<Arc<T>>) -> io::Result<Watched<T>> {
        Ok(Watched {
            inner: in_flight.run(|| open_or_await(open))?,
            in_flight: Arc::clone(in_flight),
            reads_ahead: AtomicBool::new(true),
            id: OnceLock::new(),
        })
    }
}

impl DiskDir for Watched<dyn DiskDir> {
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Watched::opened(&self.in_flight, || self.inner.open(name))?))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Watched::created(&self.in_flight, || self.inner.create(name))?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if from == to {
            return self.in_flight.run(|| self.inner.rename(from, to));
        }
        self.in_flight.unlink(|| self.inner.open(to), || self.inner.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.in_flight.unlink(|| self.inner.open(name), || self.inner.remove(name))
    }

    fn sync(&self) -> io::Result<()> {
        self.in_flight.run(|| self.inner.sync())
    }
}

impl Watched<dyn DiskFile> {
    /// The file is new or emptied, so it has no contents that a failure could stick to.
    fn created(in_flight: &Arc<InFlight>, create: impl FnMut() -> io::Result<Arc<dyn DiskFile>>) -> io::Result<Self> {
        let file = Watched::opened(in_flight, create)?;
        file.forget_failure();
        Ok(file)
    }

    fn forget_failure(&self) {
        let fsyncs = &self.in_flight.fsyncs;
        if fsyncs.has_failures()
            && let Some(failure) = fsyncs.failure_of(self)
        {
            fsyncs.forget(failure);
        }
    }

    /// The kernel's read-ahead needs no permit, so it is off from a file's first throttled read until the limit ends.
    fn adjust_read_ahead(&self, is_throttled: bool, range: Range<u64>) {
        let reads_ahead = self.reads_ahead.load(Ordering::Relaxed);
        if reads_ahead && is_throttled {
            self.set_read_ahead(false);
            // Read-ahead that is under way goes on regardless, until it meets pages that it has not loaded itself.
            self.prefetch(range);
        } else if !reads_ahead && !self.in_flight.throttle.is_limited() {
            self.set_read_ahead(true);
        }
    }
}

impl DiskFile for Watched<dyn DiskFile> {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let is_uncached = || !self.inner.is_resident(position, buffer.len());
        // Before the operation is counted: waiting for a permit is no sign of a hung disk.
        let permit = self.in_flight.throttle.acquire_for_thread(buffer.len().max(BULK_BYTES_MIN), is_uncached);
        self.adjust_read_ahead(permit.is_some(), position..position + buffer.len() as u64);
        self.in_flight.run(|| self.inner.read_at(buffer, position))
    }

    fn write_vectored_at(&self, buffers: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        self.in_flight.run(|| self.inner.write_vectored_at(buffers, position))?;
        let bytes = buffers.iter().map(|buffer| buffer.len()).sum();
        match self.in_flight.throttle.acquire_for_thread(bytes, || bytes >= BULK_BYTES_MIN) {
            // The file's last sync would otherwise put all of it into the disk's queue at once.
            Some(_permit) => self.sync_data(),
            None => Ok(()),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        let target = Target::File(self.id()?);
        let result = self.in_flight.fsyncs.run(target, || self.in_flight.run(|| self.inner.sync_data()));

        // The file was removed before it failed, so no later removal would end the failure.
        if result.is_err() && self.link_count().is_ok_and(|count| count == 0) {
            self.forget_failure();
        }
        result
    }

    fn id(&self) -> io::Result<FileId> {
        if let Some(id) = self.id.get() {
            return Ok(*id);
        }
        let id = self.in_flight.run(|| self.inner.id())?;
        Ok(*self.id.get_or_init(|| id))
    }

    fn link_count(&self) -> io::Result<u64> {
        self.in_flight.run(|| self.inner.link_count())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.in_flight.run(|| self.inner.set_len(len))
    }

    fn len(&self) -> io::Result<u64> {
        self.in_flight.run(|| self.inner.len())
    }

    fn allocate(&self, position: u64, len: u64) -> io::Result<()> {
        self.in_flight.run(|| self.inner.allocate(position, len))
    }

    fn deallocate(&self, position: u64, len: u64) -> io::Result<()> {
        self.in_flight.run(|| self.inner.deallocate(position, len))
    }

    fn set_read_ahead(&self, is_on: bool) {
        self.reads_ahead.store(is_on, Ordering::Relaxed);
        self.inner.set_read_ahead(is_on);
    }

    fn prefetch(&self, range: Range<u64>) {
        self.in_flight.run(|| self.inner.prefetch(range));
    }

    fn start_write_back(&self) {
        self.in_flight.run(|| self.inner.start_write_back());
    }

    fn set_modified(&self, time: WallMillis) {
        self.in_flight.run(|| self.inner.set_modified(time));
    }

    fn is_read_only(&self) -> bool {
        self.inner.is_read_only()
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        self.inner.as_fd()
    }

    fn is_resident(&self, position: u64, len: usize) -> bool {
        self.inner.is_resident(position, len)
    }

    fn trusted(&self) -> Option<&TrustedRanges> {
        self.inner.trusted()
    }
}
