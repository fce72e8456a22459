//! One process's view of its machine's disk. It pauses before or after any operation, by script or at random, and fails every operation
//! once the process is dead.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use stream_disk::memory::{Fault, MemoryDisk};
use stream_disk::{DirEntry, Disk, DiskDir, DiskFile, DiskLock, DiskVolume, FileId};
use stream_sim::random::{Random, Stream};
use tokio::sync::Notify;

use crate::eventually;

/// In real time a sync in memory is instant. In virtual time nothing else could then happen during one.
const VIRTUAL_SYNC_MAX: Duration = Duration::from_millis(1);
const EIO: i32 = 5;
const EMFILE: i32 = 24;

/// What is done to a file or a directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    Open,
    Read,
    List,
    Create,
    Write,
    Sync,
    Rename,
    Remove,
}

/// How a directory fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DirFailure {
    /// Only changes fail.
    ReadOnly,
    /// Every operation fails.
    Io,
}

/// Every disk operation of one process passes through this.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    state: Mutex<State>,
    changed: Condvar,
    closed: Notify,
}

#[derive(Debug, Default)]
struct State {
    is_closed: bool,
    is_full: bool,
    /// What the file system reports, whatever is written. Without it, the size is unknown.
    free_bytes: Option<u64>,
    failed_dir: Option<(PathBuf, DirFailure)>,
    /// The process has no permission to open this file.
    denied: Option<PathBuf>,
    script: Option<Script>,
    /// How many operations the script holds.
    held: usize,
    /// How many it has held so far, and how many of those [`Pause::release_oldest`] has let go.
    paused: usize,
    released: usize,
    jitter: Option<Jitter>,
    /// Instead of [`VIRTUAL_SYNC_MAX`].
    sync_max: Option<Duration>,
    /// The next fsync of a file whose path contains this text fails on this disk.
    failing_sync: Option<(&'static str, MemoryDisk, Fault)>,
    has_failed_sync: bool,
    failing_opens: Option<FailingOpens>,
    has_failed_open: bool,
}

/// The process is out of descriptors at its next open, and later now and then.
#[derive(Clone, Debug)]
pub struct FailingOpens {
    random: Random,
    pub(crate) per_mille: u64,
    /// So many opens succeed before one fails for certain.
    countdown: Option<u64>,
}

impl FailingOpens {
    pub(crate) fn new(random: Random, per_mille: u64) -> FailingOpens {
        FailingOpens { random, per_mille, countdown: Some(0) }
    }

    pub fn one_after(successes: u64) -> FailingOpens {
        FailingOpens { countdown: Some(successes), ..FailingOpens::new(Random::new(0, Stream::Scheduler), 0) }
    }

    pub fn all() -> FailingOpens {
        FailingOpens::new(Random::new(0, Stream::Scheduler), 1_000)
    }

    fn fails_next(&mut self) -> bool {
        let is_due = self.countdown == Some(0);
        self.countdown = self.countdown.and_then(|left| left.checked_sub(1));
        is_due || self.random.chance(self.per_mille)
    }
}

/// Returns whether to pause. It sees each operation twice: before it runs, and with `true` after it.
struct Script(Box<Condition>);

type Condition = dyn FnMut(Operation, &Path, bool) -> bool + Send;

impl std::fmt::Debug for Script {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Script")
    }
}

/// Random pauses.
#[derive(Debug)]
pub(crate) struct Jitter {
    pub(crate) random: Random,
    /// Only paths that contain this.
    pub(crate) path: &'static str,
    pub(crate) per_mille: u64,
    pub(crate) millis_max: u64,
}

/// Holds disk operations until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Pause(Arc<Gate>);

impl Pause {
    /// Waits until an operation is held.
    pub async fn reached(&self) {
        eventually("a disk operation is paused", async || self.is_reached()).await;
    }

    /// Waits until this many operations have been held, including those that were released.
    pub async fn reached_times(&self, count: usize) {
        eventually("the disk operations are paused", async || self.0.state.lock().paused >= count).await;
    }

    /// Lets the operation go on that has been held longest.
    pub fn release_oldest(&self) {
        self.0.state.lock().released += 1;
        self.0.changed.notify_all();
    }

    /// Whether one is held now.
    pub fn is_reached(&self) -> bool {
        self.0.state.lock().held > 0
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.script = None;
        state.paused = 0;
        state.released = 0;
        drop(state);
        self.0.changed.notify_all();
    }
}

impl Gate {
    pub(crate) fn pause(self: &Arc<Self>, when: impl FnMut(Operation, &Path, bool) -> bool + Send + 'static) -> Pause {
        assert!(self.state.lock().script.replace(Script(Box::new(when))).is_none(), "a disk has one pause at a time");
        Pause(Arc::clone(self))
    }

    pub(crate) fn set_jitter(&self, jitter: Option<Jitter>) {
        self.state.lock().jitter = jitter;
    }

    /// For the next process on the same disk, which keeps its speed, its free space and its lasting failures.
    pub(crate) fn successor(&self) -> Gate {
        let state = self.state.lock();
        let next = State {
            sync_max: state.sync_max,
            free_bytes: state.free_bytes,
            failed_dir: state.failed_dir.clone(),
            failing_opens: state.failing_opens.clone(),
            ..State::default()
        };
        Gate { state: Mutex::new(next), ..Gate::default() }
    }

    pub(crate) fn set_sync_latency(&self, longest: Duration) {
        self.state.lock().sync_max = Some(longest);
    }

    pub(crate) fn fail_next_sync(&self, path: &'static str, disk: MemoryDisk, fault: Fault) {
        let mut state = self.state.lock();
        state.failing_sync = Some((path, disk, fault));
        state.has_failed_sync = false;
    }

    pub(crate) fn has_failed_sync(&self) -> bool {
        self.state.lock().has_failed_sync
    }

    pub(crate) fn set_failing_opens(&self, failing: Option<FailingOpens>) {
        self.state.lock().failing_opens = failing;
    }

    pub(crate) fn has_failed_open(&self) -> bool {
        self.state.lock().has_failed_open
    }

    pub(crate) fn set_full(&self, is_full: bool) {
        self.state.lock().is_full = is_full;
    }

    pub(crate) fn set_free_bytes(&self, bytes: u64) {
        self.state.lock().free_bytes = Some(bytes);
    }

    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.state.lock().free_bytes
    }

    pub(crate) fn set_dir_failure(&self, dir: &Path, failure: Option<DirFailure>) {
        self.state.lock().failed_dir = failure.map(|failure| (dir.to_owned(), failure));
    }

    pub(crate) fn set_denied(&self, file: Option<&Path>) {
        self.state.lock().denied = file.map(Path::to_owned);
    }

    /// For an operation that needs space. The metadata log has reserved its own, which the disk in memory does not model.
    fn check_space(&self, path: &Path) -> io::Result<()> {
        let is_refused = self.state.lock().is_full && !path.to_string_lossy().contains("hanzo-metadata");
        if is_refused { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    /// As [`Gate::run`], for an operation that needs a new descriptor.
    fn open<T>(&self, operation: Operation, path: &Path, run: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let mut state = self.state.lock();
        if !state.is_closed && state.failing_opens.as_mut().is_some_and(FailingOpens::fails_next) {
            state.has_failed_open = true;
            return Err(io::Error::from_raw_os_error(EMFILE));
        }
        drop(state);
        self.run(operation, path, run)
    }

    fn check_dir(&self, operation: Operation, path: &Path) -> io::Result<()> {
        let is_change = !matches!(operation, Operation::Open | Operation::Read | Operation::List);
        match self.state.lock().failed_dir.as_ref().filter(|(dir, _)| path.starts_with(dir)) {
            Some((_, DirFailure::Io)) => Err(io::Error::from_raw_os_error(EIO)),
            Some((_, DirFailure::ReadOnly)) if is_change => Err(io::ErrorKind::ReadOnlyFilesystem.into()),
            _ => Ok(()),
        }
    }

    /// The process is dead. After this returns, it changes nothing on the disk.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_all();
        self.closed.notify_one();
    }

    /// For the process's main thread, which then closes the sockets.
    pub(crate) async fn closed(&self) {
        self.closed.notified().await;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    fn run<T>(&self, operation: Operation, path: &Path, run: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.wait(operation, path, false);
        self.check_dir(operation, path)?;
        if operation == Operation::Open && self.state.lock().denied.as_deref() == Some(path) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        if operation == Operation::Sync {
            let longest = self.state.lock().sync_max;
            stream_scheduler::take_time(longest.unwrap_or(VIRTUAL_SYNC_MAX));
        }
        // Under the lock, so that `close` cannot come between the check and the operation.
        let state = self.state.lock();
        let result = if state.is_closed { Err(io::Error::other("the process is dead")) } else { run() };
        drop(state);
        self.wait(operation, path, true);
        result
    }

    fn wait(&self, operation: Operation, path: &Path, is_done: bool) {
        let mut state = self.state.lock();
        if state.script.as_mut().is_some_and(|script| script.0(operation, path, is_done)) {
            state.held += 1;
            state.paused += 1;
            let number = state.paused;
            self.changed
                .wait_while(&mut state, |state| state.script.is_some() && !state.is_closed && state.released < number);
            state.held -= 1;
        }
        // A read is served from the page cache, also on threads that must not block.
        if !matches!(operation, Operation::Read | Operation::Open)
            && !state.is_closed
            && let Some(jitter) = &mut state.jitter
            && jitter.random.chance(jitter.per_mille)
            && path.to_string_lossy().contains(jitter.path)
        {
            let pause = Duration::from_millis(jitter.random.between(1, jitter.millis_max));
            self.changed.wait_for(&mut state, pause);
        }
    }
}

/// A disk, or something open on it, behind a [`Gate`].
#[derive(Debug)]
pub(crate) struct Gated<T: ?Sized> {
    pub(crate) gate: Arc<Gate>,
    pub(crate) path: PathBuf,
    pub(crate) inner: Arc<T>,
}

impl<T: ?Sized> Gated<T> {
    fn opened<U: ?Sized>(&self, path: &Path, inner: Arc<U>) -> Arc<Gated<U>> {
        Arc::new(Gated { gate: Arc::clone(&self.gate), path: path.to_owned(), inner })
    }
}

impl Disk for Gated<dyn Disk> {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let inner = self.gate.open(Operation::Open, path, || self.inner.open(path))?;
        Ok(self.opened(path, inner))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.gate.check_space(path)?;
        let inner = self.gate.open(Operation::Create, path, || self.inner.create(path))?;
        Ok(self.opened(path, inner))
    }

    fn file_len(&self, path: &Path) -> io::Result<u64> {
        self.gate.run(Operation::Read, path, || self.inner.file_len(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.gate.open(Operation::List, dir, || self.inner.list(dir))
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.gate.run(Operation::Create, dir, || self.inner.create_dir(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.gate.run(Operation::Rename, from, || self.inner.rename(from, to))
    }

    fn link(&self, original: &Path, link: &Path) -> io::Result<()> {
        self.gate.run(Operation::Create, link, || self.inner.link(original, link))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.gate.run(Operation::Remove, path, || self.inner.remove(path))
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.gate.run(Operation::Remove, dir, || self.inner.remove_dir_all(dir))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        // The real disk waits for this descriptor.
        self.gate.run(Operation::Sync, dir, || self.inner.sync_dir(dir))
    }

    fn open_dir(&self, dir: &Path) -> io::Result<Arc<dyn DiskDir>> {
        let inner = self.gate.open(Operation::Open, dir, || self.inner.open_dir(dir))?;
        Ok(self.opened(dir, inner))
    }

    fn volume(&self, dir: &Path) -> io::Result<Arc<dyn DiskVolume>> {
        let inner = self.gate.open(Operation::Open, dir, || self.inner.volume(dir))?;
        Ok(self.opened(dir, inner))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.gate.open(Operation::Open, path, || self.inner.lock(path))
    }

    fn free_bytes(&self, dir: &Path) -> Option<u64> {
        self.gate.free_bytes().or_else(|| self.inner.free_bytes(dir))
    }
}

impl DiskVolume for Gated<dyn DiskVolume> {
    fn sync_all(&self) -> io::Result<()> {
        self.gate.run(Operation::Sync, &self.path, || self.inner.sync_all())
    }
}

impl DiskDir for Gated<dyn DiskDir> {
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let inner = self.gate.open(Operation::Open, &self.path.join(name), || self.inner.open(name))?;
        Ok(self.opened(&self.path.join(name), inner))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.gate.check_space(&self.path)?;
        let inner = self.gate.open(Operation::Create, &self.path.join(name), || self.inner.create(name))?;
        Ok(self.opened(&self.path.join(name), inner))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.gate.run(Operation::Rename, &self.path.join(from), || self.inner.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.gate.run(Operation::Remove, &self.path.join(name), || self.inner.remove(name))
    }

    fn sync(&self) -> io::Result<()> {
        self.gate.run(Operation::Sync, &self.path, || self.inner.sync())
    }
}

impl DiskFile for Gated<dyn DiskFile> {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.gate.run(Operation::Read, &self.path, || self.inner.read_at(buffer, position))
    }

    fn write_vectored_at(&self, buffers: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        let end = position + buffers.iter().map(|buffer| buffer.len() as u64).sum::<u64>();
        if self.inner.len().is_ok_and(|len| end > len) {
            self.gate.check_space(&self.path)?;
        }
        self.gate.run(Operation::Write, &self.path, || self.inner.write_vectored_at(buffers, position))
    }

    fn sync_data(&self) -> io::Result<()> {
        let failing = {
            let mut state = self.gate.state.lock();
            let failing = state.failing_sync.take_if(|(path, ..)| self.path.to_string_lossy().contains(*path));
            state.has_failed_sync |= failing.is_some();
            failing
        };
        self.gate.run(Operation::Sync, &self.path, || {
            if let Some((_, disk, fault)) = failing {
                disk.inject(disk.operations(), fault);
            }
            self.inner.sync_data()
        })
    }

    fn id(&self) -> io::Result<FileId> {
        self.inner.id()
    }

    fn link_count(&self) -> io::Result<u64> {
        self.inner.link_count()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.gate.run(Operation::Write, &self.path, || self.inner.set_len(len))
    }

    fn len(&self) -> io::Result<u64> {
        self.gate.run(Operation::Read, &self.path, || self.inner.len())
    }

    fn allocate(&self, position: u64, len: u64) -> io::Result<()> {
        self.gate.run(Operation::Write, &self.path, || self.inner.allocate(position, len))
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
