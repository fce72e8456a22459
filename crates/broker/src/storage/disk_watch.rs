//! Detects hung log directories: a disk operation has not returned within `hanzo.disk.timeout.ms`. `node/hung_disk` reacts.
//! Shorter stalls are only reported. Replicas whose syncs stay behind (`sync_lag`) leave the ISR.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_disk::Disk;
use stream_disk::watched::{InFlight, WatchedDisk};
use stream_host::{Host, spawn_thread};
use stream_partition::Replica;
use stream_replication::SyncSpeed;
use stream_types::NodeId;
use tokio::sync::Notify;

use super::sync_lag::SyncLag;

/// Ticks are counted instead of time, so that a paused process does not blame its disk.
const TICK: Duration = Duration::from_secs(1);
/// An operation that takes this long is a stall.
const STALL_MIN: Duration = Duration::from_secs(3);
/// A directory counts as slow for this long after a stall, so that a scrape between two stalls sees it.
const SLOW_FOR: Duration = Duration::from_secs(60);

/// Which log directories hang or stall. No lock here is held during a disk operation.
#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    dirs: Vec<WatchedDir>,
    /// Notified at every tick while a directory hangs.
    pub(crate) still_hung: Notify,
    /// Closes the connections of all clients.
    pub(crate) disconnect: Notify,
    is_withdrawn: AtomicBool,
    /// How often the syncs of a directory have become slow, or have recovered.
    speed_changes: AtomicU64,
}

#[derive(Debug)]
struct WatchedDir {
    path: PathBuf,
    in_flight: Arc<InFlight>,
    is_hung: AtomicBool,
    stalls: Mutex<Option<Stalls>>,
    syncs: SyncLag,
}

/// Why a log directory counts as slow. At least one applies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slowness {
    pub(crate) are_syncs_behind: bool,
    pub(crate) stalls: Option<Stalls>,
}

/// The stalls of a directory since it became slow.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stalls {
    pub(crate) count: u32,
    pub(crate) longest: Duration,
    /// Zero during a stall.
    pub(crate) since_last: Duration,
}

impl Stalls {
    /// The state after a tick at which the oldest operation has run for `waited`.
    fn after_tick(before: Option<Stalls>, waited: Duration) -> Option<Stalls> {
        if waited < STALL_MIN {
            let aged = before.map(|stalls| Stalls { since_last: stalls.since_last + TICK, ..stalls });
            return aged.filter(|stalls| stalls.since_last < SLOW_FOR);
        }
        Some(Stalls {
            count: before.map_or(1, |stalls| stalls.count + u32::from(!stalls.since_last.is_zero())),
            longest: before.map_or(waited, |stalls| stalls.longest.max(waited)),
            since_last: Duration::ZERO,
        })
    }
}

impl DiskWatch {
    /// Returns the watch, and the disk through which these log directories are to be used.
    pub(crate) fn new(disk: Arc<dyn Disk>, paths: Vec<PathBuf>) -> (Arc<DiskWatch>, Arc<dyn Disk>) {
        let watched = |path| WatchedDir {
            path,
            in_flight: Arc::default(),
            is_hung: AtomicBool::new(false),
            stalls: Mutex::new(None),
            syncs: SyncLag::default(),
        };
        let dirs: Vec<WatchedDir> = paths.into_iter().map(watched).collect();
        let counted = dirs.iter().map(|dir| (dir.path.clone(), Arc::clone(&dir.in_flight))).collect();
        (Arc::new(DiskWatch { dirs, ..DiskWatch::default() }), Arc::new(WatchedDisk::new(disk, counted)))
    }

    /// Starts a thread of its own: the disk can block any other, including the one that drives the runtime's timers.
    ///
    /// # Errors
    /// When the operating system gives no thread.
    pub(crate) fn start(self: &Arc<Self>, host: &Arc<dyn Host>, node: NodeId, timeout: Duration) -> io::Result<()> {
        let weak = Arc::downgrade(self);
        let run = move || {
            while let Some(watch) = weak.upgrade() {
                watch.tick(node, timeout);
                std::thread::sleep(TICK);
            }
        };
        spawn_thread(host, std::thread::Builder::new().name("disk-watch".into()).stack_size(256 * 1024), run).map(drop)
    }

    /// Each log directory, and whether it hangs.
    pub(crate) fn dirs(&self) -> impl Iterator<Item = (&Path, bool)> {
        self.dirs.iter().map(|dir| (&*dir.path, dir.is_hung.load(Ordering::Relaxed)))
    }

    /// The log directories that are slow, and do not hang.
    pub(crate) fn slow_dirs(&self) -> impl Iterator<Item = (&Path, Slowness)> {
        self.dirs.iter().filter_map(|dir| {
            let are_syncs_behind = dir.syncs.speed() == SyncSpeed::Slow && !dir.is_hung.load(Ordering::Relaxed);
            let stalls = *dir.stalls.lock();
            (are_syncs_behind || stalls.is_some()).then_some((&*dir.path, Slowness { are_syncs_behind, stalls }))
        })
    }

    /// Runs a sync of this replica's log, and notices if it takes long. `delays_commits`: a commit may wait for it.
    pub(crate) fn watch_sync<T, Token>(
        &self,
        replica: &Replica<Token>,
        delays_commits: bool,
        sync: impl FnOnce() -> T,
    ) -> T {
        match self.dir_of(replica) {
            Some(dir) => dir.syncs.watch(delays_commits, sync),
            None => sync(),
        }
    }

    /// That of the replica's log directory.
    pub(crate) fn sync_speed<Token>(&self, replica: &Replica<Token>) -> SyncSpeed {
        // Every Fetch asks for each of its partitions.
        if self.dirs.iter().all(|dir| dir.syncs.speed() == SyncSpeed::Fast) {
            return SyncSpeed::Fast;
        }
        self.dir_of(replica).map_or(SyncSpeed::Fast, |dir| dir.syncs.speed())
    }

    pub(crate) fn has_slow_syncs(&self) -> bool {
        self.dirs.iter().any(|dir| dir.syncs.speed() == SyncSpeed::Slow)
    }

    /// Changes when the syncs of a directory become slow, and when they recover.
    pub(crate) fn speed_changes(&self) -> u64 {
        self.speed_changes.load(Ordering::Acquire)
    }

    /// Whether any log directory hangs.
    pub(crate) fn is_hung(&self) -> bool {
        self.dirs().any(|(_, is_hung)| is_hung)
    }

    /// Whether this broker was fenced for a hung disk. Its own metadata and replicas may not have learned of that.
    pub(crate) fn is_withdrawn(&self) -> bool {
        self.is_withdrawn.load(Ordering::Relaxed)
    }

    pub(crate) fn set_withdrawn(&self, is_withdrawn: bool) {
        self.is_withdrawn.store(is_withdrawn, Ordering::Relaxed);
    }

    fn dir_of<Token>(&self, replica: &Replica<Token>) -> Option<&WatchedDir> {
        if let [only] = &self.dirs[..] {
            return Some(only);
        }
        let log = replica.reader()?.dir();
        self.dirs.iter().find(|dir| log.parent() == Some(&dir.path))
    }

    fn tick_syncs(&self, node: NodeId, dir: &WatchedDir) {
        let was_slow = dir.syncs.speed() == SyncSpeed::Slow;
        dir.syncs.tick();
        let is_slow = dir.syncs.speed() == SyncSpeed::Slow;
        if is_slow == was_slow {
            return;
        }

        self.speed_changes.fetch_add(1, Ordering::Release);
        let path = dir.path.display();
        if is_slow {
            tracing::warn!(
                "log directory {path} of broker {node} is slow: its syncs stay seconds behind; check the disk"
            );
        } else {
            tracing::info!("the syncs of log directory {path} keep up again");
        }
    }

    fn tick(&self, node: NodeId, timeout: Duration) {
        for dir in &self.dirs {
            self.tick_syncs(node, dir);

            let path = dir.path.display();
            let waited = TICK * dir.in_flight.tick();
            let is_hung = waited >= timeout;
            let before = *dir.stalls.lock();
            // A hang has its own report, which ends with it.
            *dir.stalls.lock() = Stalls::after_tick(before, waited).filter(|_| !is_hung);
            if waited == STALL_MIN && !is_hung {
                tracing::warn!(
                    "log directory {path} of broker {node} is slow: a disk operation has not returned for {} ms; check the disk",
                    waited.as_millis()
                );
            }
            match (dir.is_hung.swap(is_hung, Ordering::Relaxed), is_hung) {
                (false, true) => tracing::error!(
                    "log directory {path} hangs: a disk operation has not returned for {} ms (hanzo.disk.timeout.ms); check the disk",
                    timeout.as_millis()
                ),
                (true, false) => tracing::info!("log directory {path} responds again"),
                _ => {}
            }
        }
        if self.is_hung() {
            self.still_hung.notify_one();
        }
    }
}
