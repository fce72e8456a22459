//! The write-ahead journal of a log directory: one fsync makes the appends to many logs durable.
//!
//! - An entry is a copy of bytes that are already written to a segment. Everything before them in that log is durable.
//! - A checkpoint syncs the segments and then moves the tail. Only space behind the tail is reused or erased.
//! - Every entry ahead of the tail is safe to replay: a log forces a checkpoint before it gives a segment's name other content
//!   ([`Journal::release`]).
//! - The journal may decline any work, for example when it is full. That work syncs its own files.
//!
//! The journal has no threads. One thread calls [`Journal::commit`], another [`Journal::maintain`].
//! Locks are taken in the order `volume`, `ring`, `segments`.

mod checkpoint;
mod commit;
mod erase;
mod format;
mod guard;
mod prepare;
mod replay;
mod write_back;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use stream_disk::throttle::DiskThrottle;
use stream_disk::{Disk, DiskFile, DiskVolume};

use crate::error::{DiskError, LogError};
use crate::integrity::dir_health::DirHealth;
use format::{FrameBuffer, Header};

pub(crate) use commit::{ENTRY_BYTES_MAX, JournalWork};
pub(crate) use format::{Entry, FirstBatch, SegmentId};
pub use guard::GUARDED_VERSION;
pub use replay::{JournalDamage, Replayed, needs_replay, replay};

/// The journal's name in its log directory.
pub const FILE: &str = "hanzo-journal";
/// The name under which a journal is kept that could not be replayed completely.
pub const DAMAGED_FILE: &str = "hanzo-journal.damaged";
/// Stands in for the journal while the guard is set or lifted. A guard with neither file means that the journal was lost.
const PLACEHOLDER: &str = "hanzo-journal.tmp";

/// The settings of a journal.
#[derive(Clone, Copy, Debug)]
pub struct JournalConfig {
    /// `hanzo.journal.bytes`.
    pub bytes_max: u64,
    /// `hanzo.disk.reserve.bytes`, which the journal does not use.
    pub disk_reserve_bytes: u64,
    /// A random number that clients cannot guess.
    pub id: u64,
}

/// The journal of one log directory.
#[derive(Debug)]
pub struct Journal {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    path: PathBuf,
    health: Arc<DirHealth>,
    /// Looked up once, because that compares paths and every round needs it.
    throttle: Option<Arc<DiskThrottle>>,
    config: OnceLock<JournalConfig>,
    /// Locked for a whole checkpoint or extension. The journal has its own handle, because a write error is reported once for each.
    volume: Mutex<Option<Arc<dyn DiskVolume>>>,
    /// Locked for every write and fsync of the file, except of the zeros that extend it. `None` until the file is created.
    ring: Mutex<Option<Ring>>,
    /// The segments that have entries ahead of the tail.
    segments: Mutex<BTreeMap<SegmentId, Journaled>>,
    appended_batches: AtomicU64,
    appended_bytes: AtomicU64,
}

#[derive(Debug)]
struct Ring {
    file: Arc<dyn DiskFile>,
    header: Header,
    /// The sequence number of the next frame.
    head: u64,
    /// The end of the last frame that could not be written. Frames after such a gap would look like damage.
    gap_end: u64,
    /// No frame below this sequence number is left in the file.
    erased: u64,
    frame: FrameBuffer,
}

#[derive(Debug)]
struct Journaled {
    path: PathBuf,
    last_round: u64,
    /// Journaled since the segment was last synced.
    unsynced_bytes: u64,
}

impl Journal {
    /// The journal of `dir`, after [`replay`]. It takes no work before [`Journal::enable`].
    pub fn new(disk: &Arc<dyn Disk>, dir: &Path, health: &Arc<DirHealth>) -> Journal {
        Journal {
            disk: Arc::clone(disk),
            dir: dir.to_owned(),
            path: dir.join(FILE),
            health: Arc::clone(health),
            throttle: disk.throttle(dir).cloned(),
            config: OnceLock::new(),
            volume: Mutex::default(),
            ring: Mutex::default(),
            segments: Mutex::default(),
            appended_batches: AtomicU64::new(0),
            appended_bytes: AtomicU64::new(0),
        }
    }

    /// Turns the journal on, unless the size is too small for one. Writes nothing.
    pub fn enable(&self, config: JournalConfig) {
        if config.bytes_max >= prepare::CAPACITY_MIN {
            self.config.get_or_init(|| config);
        }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.config.get().is_some()
    }

    pub(crate) fn throttle(&self) -> Option<&Arc<DiskThrottle>> {
        self.throttle.as_ref()
    }

    /// How many batches the logs of this directory have appended, for deciding when a round starts.
    pub fn appended_batches(&self) -> u64 {
        self.appended_batches.load(Ordering::Relaxed)
    }

    /// Their size, also while the journal is off.
    pub fn appended_bytes(&self) -> u64 {
        self.appended_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn count_appended(&self, batches: usize, bytes: u64) {
        self.appended_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.appended_batches.fetch_add(batches as u64, Ordering::Relaxed);
    }

    /// Whether [`Journal::maintain`] has work. Check it after each round.
    pub fn needs_maintenance(&self) -> bool {
        self.is_enabled() && self.ring.lock().as_ref().is_none_or(|ring| ring.needs_growth() || ring.needs_checkpoint())
    }

    /// Creates the file, extends it, or frees space in it. Rounds continue meanwhile.
    ///
    /// # Errors
    /// A lack of space can be retried. Any other error has taken the directory offline.
    pub fn maintain(&self) -> Result<(), LogError> {
        self.check_online()?;
        if self.ring.lock().as_ref().is_some_and(Ring::needs_checkpoint) {
            self.checkpoint()?;
        }
        self.prepare().inspect_err(|error| self.fail_unless_full(error))
    }

    /// Removes the file at a clean stop, when no round runs any more. `are_logs_closed`: every log has synced its segments.
    ///
    /// # Errors
    /// When the disk fails. The next start then replays the journal.
    pub fn close(&self, are_logs_closed: bool) -> Result<(), LogError> {
        self.check_online()?;
        if !are_logs_closed {
            self.checkpoint()?;
        }
        *self.ring.lock() = None;
        self.segments.lock().clear();
        replay::remove(&*self.disk, &self.dir)
    }

    fn check_online(&self) -> Result<(), LogError> {
        self.health.failure().map_or(Ok(()), |reason| Err(LogError::Offline { reason: reason.to_owned() }))
    }

    fn fail_unless_full(&self, error: &LogError) {
        if !error.is_no_space() {
            self.health.fail(&error.to_string());
        }
    }

    /// A failed fsync takes the directory offline whatever its error code: the kernel has dropped the data.
    fn sync_failed(&self, error: &DiskError) -> LogError {
        let reason = error.to_string();
        self.health.fail(&reason);
        LogError::Offline { reason }
    }

    fn sync(&self, file: &dyn DiskFile) -> Result<(), LogError> {
        self.check_online()?;
        file.sync_data().map_err(|error| self.sync_failed(&DiskError::new("sync", &self.path, error)))
    }
}
