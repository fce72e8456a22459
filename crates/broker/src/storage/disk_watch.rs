//! Detects hung log directories: a disk operation has not returned within `hanzo.disk.timeout.ms`. `node/hung_disk` reacts.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use stream_host::{Host, spawn_thread};
use stream_log::disk::Disk;
use stream_log::disk::watched::{InFlight, WatchedDisk};
use tokio::sync::Notify;

/// Ticks are counted instead of time, so that a paused process does not blame its disk.
const TICK: Duration = Duration::from_secs(1);

/// Which log directories hang. Nothing here takes a lock.
#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    dirs: Vec<WatchedDir>,
    /// Notified at every tick while a directory hangs.
    pub(crate) still_hung: Notify,
    /// Closes the connections of all clients.
    pub(crate) disconnect: Notify,
    is_withdrawn: AtomicBool,
}

#[derive(Debug)]
struct WatchedDir {
    path: PathBuf,
    in_flight: Arc<InFlight>,
    is_hung: AtomicBool,
}

impl DiskWatch {
    /// Returns the watch, and the disk through which these log directories are to be used.
    pub(crate) fn new(disk: Arc<dyn Disk>, paths: Vec<PathBuf>) -> (Arc<DiskWatch>, Arc<dyn Disk>) {
        let watched = |path| WatchedDir { path, in_flight: Arc::default(), is_hung: AtomicBool::new(false) };
        let dirs: Vec<WatchedDir> = paths.into_iter().map(watched).collect();
        let counted = dirs.iter().map(|dir| (dir.path.clone(), Arc::clone(&dir.in_flight))).collect();
        (Arc::new(DiskWatch { dirs, ..DiskWatch::default() }), Arc::new(WatchedDisk::new(disk, counted)))
    }

    /// Starts a thread of its own: the disk can block any other, including the one that drives the runtime's timers.
    ///
    /// # Errors
    /// When the operating system gives no thread.
    pub(crate) fn start(self: &Arc<Self>, host: &Arc<dyn Host>, timeout: Duration) -> io::Result<()> {
        let weak = Arc::downgrade(self);
        let run = move || {
            while let Some(watch) = weak.upgrade() {
                watch.tick(timeout);
                std::thread::sleep(TICK);
            }
        };
        spawn_thread(host, std::thread::Builder::new().name("disk-watch".into()).stack_size(256 * 1024), run).map(drop)
    }

    /// Each log directory, and whether it hangs.
    pub(crate) fn dirs(&self) -> impl Iterator<Item = (&Path, bool)> {
        self.dirs.iter().map(|dir| (&*dir.path, dir.is_hung.load(Ordering::Relaxed)))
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

    fn tick(&self, timeout: Duration) {
        for dir in &self.dirs {
            let (path, is_hung) = (dir.path.display(), TICK * dir.in_flight.tick() >= timeout);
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
