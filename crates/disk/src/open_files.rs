//! How many files logs keep open, and which are closed when there are more.
//!
//! - Descriptors are the process's, so this is too: all logs share one count. Without [`limit_descriptors`] there is no limit.
//! - Files of segments are kept in a [`KeptFile`] and may be closed at any moment, least recently used first; whoever is using one
//!   has it until done. They are opened again by name when needed.
//! - Logs take at most half of the descriptors. The last ones are for what is opened for a moment, to sync a directory or to
//!   replace a small file; clients should leave some more ([`is_for_logs`]).
//! - Using a file that is open takes the lock of that file and no other. The lock that all share is taken to open one.

use std::cell::Cell;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::DiskFile;
use crate::shortage::is_out_of_descriptors;
use crate::thread_flag::with_flag;

/// One of this many descriptors, and at least the second number of them, is for what is opened for a moment.
const MOMENTARY_PART: usize = 32;
const MOMENTARY_MIN: usize = 16;
/// These too, and what logs need to take turns in, are not for clients.
const LOGS_PART: usize = 8;
const LOGS_MIN: usize = 48;
/// Before a descriptor is asked for again that has to be had.
const PAUSE: Duration = Duration::from_millis(10);
/// How often room is made for one file.
const ATTEMPTS: usize = 3;

static FILES: OpenFiles = OpenFiles {
    descriptors: AtomicUsize::new(usize::MAX),
    count: AtomicUsize::new(0),
    moment: AtomicU64::new(0),
    kept: Mutex::new(Vec::new()),
    was_closed: Condvar::new(),
};

struct OpenFiles {
    /// That this process may have.
    descriptors: AtomicUsize,
    /// Files that are open here.
    count: AtomicUsize,
    /// Counts files that were opened, as the time in which the last use of a file is measured.
    moment: AtomicU64,
    /// Every file that was opened since the list was tidied last.
    kept: Mutex<Vec<Weak<KeptFile>>>,
    was_closed: Condvar,
}

/// Says how many descriptors this process may have (`RLIMIT_NOFILE`).
pub fn limit_descriptors(count: usize) {
    FILES.descriptors.store(count, Ordering::Relaxed);
}

/// Whether a descriptor is one of those that clients should leave to the logs, and end their connection instead.
pub fn is_for_logs(descriptor: BorrowedFd<'_>) -> bool {
    is_among_last(descriptor, LOGS_PART, LOGS_MIN)
}

/// Whether fewer than `1 / part` of all descriptors, or than `least`, are left: the system gives the smallest number that is free.
fn is_among_last(descriptor: BorrowedFd<'_>, part: usize, least: usize) -> bool {
    let all = FILES.descriptors.load(Ordering::Relaxed);
    usize::try_from(descriptor.as_raw_fd()).is_ok_and(|number| number >= all - (all / part).max(least).min(all))
}

/// Opens something, if need be after closing what logs have not used for long.
pub(crate) fn with_room<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for _ in 1..ATTEMPTS {
        match open() {
            Err(error) if is_out_of_descriptors(&error) => FILES.close_oldest(FILES.count.load(Ordering::Relaxed) / 2),
            done => return done,
        }
    }
    open()
}

/// Opens a file for a caller that would take an error for a failed disk: an fsync, or the metadata log. A lack of
/// descriptors says nothing about the disk, so this waits for one, as for a slow disk.
///
/// # Errors
///
/// Any other error of `open`.
pub fn wait_for_descriptor<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match with_room(&mut open) {
            Err(error) if is_out_of_descriptors(&error) => FILES.wait_for_closing(),
            done => return done,
        }
    }
}

thread_local! {
    static AWAITS_DESCRIPTORS: Cell<bool> = const { Cell::new(false) };
}

/// Runs a change of several files that cannot be left half done, or reads that would take an error for a damaged file.
/// Meanwhile, each open of this thread on a [`WatchedDisk`](crate::watched::WatchedDisk) is a
/// [`wait_for_descriptor`].
pub fn awaiting_descriptors<T>(change: impl FnOnce() -> T) -> T {
    with_flag(&AWAITS_DESCRIPTORS, true, change)
}

/// The disk's half of [`awaiting_descriptors`].
pub(crate) fn open_or_await<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    if AWAITS_DESCRIPTORS.get() { wait_for_descriptor(open) } else { open() }
}

/// The place of a file that may be closed at any moment, because it can be opened again by its name.
#[derive(Debug, Default)]
pub struct KeptFile {
    slot: Mutex<Slot>,
    /// When it was used last, on the clock of [`OpenFiles::moment`].
    used: AtomicU64,
    /// Nobody has used it since the last [`KeptFile::close_if_idle`].
    is_idle: AtomicBool,
}

#[derive(Debug, Default)]
struct Slot {
    file: Option<Arc<dyn DiskFile>>,
    /// Its name is not its own, so that it stays open.
    is_pinned: bool,
}

impl KeptFile {
    /// A file whose name is another's, or will be given to it later.
    pub fn pinned(file: Arc<dyn DiskFile>) -> Arc<KeptFile> {
        let kept = Arc::new(KeptFile::default());
        kept.slot.lock().is_pinned = true;
        kept.keep(file);
        kept
    }

    /// The file, if it is open.
    pub fn get(&self) -> Option<Arc<dyn DiskFile>> {
        let file = self.slot.lock().file.clone();
        if file.is_some() {
            self.touch();
        }
        file
    }

    /// Ages the trust in the file's cached ranges, which does not count as a use.
    pub fn age_trust(&self) {
        if let Some(trusted) = self.slot.lock().file.as_ref().and_then(|file| file.trusted()) {
            trusted.tick();
        }
    }

    /// Says that the file is in use.
    pub fn touch(&self) {
        let now = FILES.moment.load(Ordering::Relaxed);
        // Others need not be told what they know.
        if self.used.load(Ordering::Relaxed) != now {
            self.used.store(now, Ordering::Relaxed);
        }
        if self.is_idle.load(Ordering::Relaxed) {
            self.is_idle.store(false, Ordering::Relaxed);
        }
    }

    /// Opens the file and keeps it open.
    pub fn open(self: &Arc<Self>, open: impl Fn() -> io::Result<Arc<dyn DiskFile>>) -> io::Result<Arc<dyn DiskFile>> {
        for _ in 0..ATTEMPTS {
            let file = open()?;
            if !file.as_fd().is_some_and(|fd| is_among_last(fd, MOMENTARY_PART, MOMENTARY_MIN)) {
                self.keep(Arc::clone(&file));
                return Ok(file);
            }
            drop(file);
            FILES.close_oldest(FILES.count.load(Ordering::Relaxed) / 2);
        }
        Err(rustix::io::Errno::MFILE.into())
    }

    /// Keeps a file open that was just opened or created.
    pub fn keep(self: &Arc<Self>, file: Arc<dyn DiskFile>) {
        let has_descriptor = file.as_fd().is_some();
        let before = self.slot.lock().file.replace(file);
        if before.is_none() && has_descriptor {
            FILES.opened(self);
        }
    }

    /// Closes the file, unless its name is not its own.
    pub fn close(&self) {
        let mut slot = self.slot.lock();
        if !slot.is_pinned {
            FILES.closed(slot.file.take());
        }
    }

    /// Closes the file if nobody has used it since the last call; whether it did.
    pub fn close_if_idle(&self) -> bool {
        let is_idle = self.is_idle.swap(true, Ordering::Relaxed);
        if is_idle {
            self.close();
        }
        is_idle
    }

    /// The file's name is another's from now on, or its own again.
    pub fn pin(&self, is_pinned: bool) {
        self.slot.lock().is_pinned = is_pinned;
    }
}

impl Drop for KeptFile {
    fn drop(&mut self) {
        let Slot { file, is_pinned } = self.slot.get_mut();
        match file.take() {
            Some(file) if *is_pinned && file.as_fd().is_some() => close_elsewhere(file),
            file => FILES.closed(file),
        }
    }
}

/// Files that were removed, and are to be closed for good.
#[derive(Debug)]
struct Removed {
    files: Vec<Arc<dyn DiskFile>>,
    /// A thread closes them, and ends with the last.
    is_closing: bool,
}

static REMOVED: Mutex<Removed> = Mutex::new(Removed { files: Vec::new(), is_closing: false });

/// Closes a file that has no name any more. The system gives its space back then, which takes long for a large one, and whoever was the last
/// to need it may have clients to serve.
fn close_elsewhere(file: Arc<dyn DiskFile>) {
    let mut removed = REMOVED.lock();
    removed.files.push(file);
    if !removed.is_closing {
        let closer = thread::Builder::new().name("closer".to_owned()).stack_size(128 * 1024);
        removed.is_closing = closer.spawn(close_removed).is_ok();
    }
    if !removed.is_closing {
        let files = std::mem::take(&mut removed.files);
        drop(removed);
        files.into_iter().for_each(|file| FILES.closed(Some(file)));
    }
}

fn close_removed() {
    loop {
        let mut removed = REMOVED.lock();
        let Some(file) = removed.files.pop() else {
            removed.is_closing = false;
            return;
        };
        drop(removed);
        FILES.closed(Some(file));
    }
}

impl OpenFiles {
    fn opened(&self, kept: &Arc<KeptFile>) {
        let count = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        self.moment.fetch_add(1, Ordering::Relaxed);
        kept.touch();
        let descriptors = self.descriptors.load(Ordering::Relaxed);
        if descriptors == usize::MAX {
            return;
        }
        let share = descriptors / 2;
        let length = {
            let mut list = self.kept.lock();
            list.push(Arc::downgrade(kept));
            list.len()
        };
        if count > share {
            // A quarter at once, so that not every file that is opened looks for the one to close.
            self.close_oldest(count - share * 3 / 4);
        } else if length > 2 * count + (share / 4).min(1024) + 64 {
            self.close_oldest(0);
        }
    }

    fn closed(&self, file: Option<Arc<dyn DiskFile>>) {
        if file.is_some_and(|file| file.as_fd().is_some()) {
            self.count.fetch_sub(1, Ordering::Relaxed);
            self.was_closed.notify_all();
        }
    }

    /// Waits until a log closes a file, or somebody else may have closed one.
    fn wait_for_closing(&self) {
        self.was_closed.wait_for(&mut self.kept.lock(), PAUSE);
    }

    /// Closes the files that were not used for longest, and forgets those that are closed.
    fn close_oldest(&self, count: usize) {
        let list = std::mem::take(&mut *self.kept.lock());
        let mut open: Vec<(u64, Arc<KeptFile>)> = list
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|kept| kept.slot.lock().file.is_some())
            .map(|kept| (kept.used.load(Ordering::Relaxed), kept))
            .collect();
        open.sort_unstable_by_key(|(used, kept)| (*used, Arc::as_ptr(kept)));
        // Opened twice since the last time.
        open.dedup_by(|(_, a), (_, b)| Arc::ptr_eq(a, b));
        open.iter().take(count).for_each(|(_, kept)| kept.close());
        self.kept.lock().extend(open.iter().map(|(_, kept)| Arc::downgrade(kept)));
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;
    use std::os::fd::AsFd;
    use std::sync::mpsc::{self, Sender};

    use super::*;
    use crate::FileId;

    /// Tells which thread has closed it.
    #[derive(Debug)]
    struct Telling(Sender<Option<String>>, io::Stdin);

    impl Drop for Telling {
        fn drop(&mut self) {
            self.0.send(thread::current().name().map(str::to_owned)).expect("somebody listens");
        }
    }

    impl DiskFile for Telling {
        fn read_at(&self, _buffer: &mut [u8], _position: u64) -> io::Result<usize> {
            Ok(0)
        }

        fn write_vectored_at(&self, _buffers: &[IoSlice<'_>], _position: u64) -> io::Result<()> {
            Ok(())
        }

        fn sync_data(&self) -> io::Result<()> {
            Ok(())
        }

        fn id(&self) -> io::Result<FileId> {
            Ok(FileId { device: 0, inode: 0 })
        }

        fn link_count(&self) -> io::Result<u64> {
            Ok(1)
        }

        fn set_len(&self, _len: u64) -> io::Result<()> {
            Ok(())
        }

        fn len(&self) -> io::Result<u64> {
            Ok(0)
        }

        fn allocate(&self, _position: u64, _len: u64) -> io::Result<()> {
            Ok(())
        }

        fn as_fd(&self) -> Option<BorrowedFd<'_>> {
            Some(self.1.as_fd())
        }
    }

    #[test]
    fn whoever_needs_a_removed_file_last_does_not_wait_for_its_end() {
        let (told, closed_by) = mpsc::channel();
        let telling = || Arc::new(Telling(told.clone(), io::stdin()));
        let has_name = Arc::new(KeptFile::default());
        has_name.keep(telling());
        drop(has_name);
        assert_ne!(closed_by.recv().expect("it is closed").as_deref(), Some("closer"));
        for _ in 0..3 {
            drop(KeptFile::pinned(telling()));
            assert_eq!(closed_by.recv().expect("it is closed").as_deref(), Some("closer"));
        }
    }
}
