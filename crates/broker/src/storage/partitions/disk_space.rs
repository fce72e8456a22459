//! How much room the log directories have.
//!
//! When no more than `hanzo.disk.reserve.bytes` is free, producers are refused in that directory. The reserve is for the metadata log and
//! the broker's own writes. Appends resume once more is free.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;
use stream_host::{Host, Space};
use stream_log::set_aside::Kept;

#[derive(Debug)]
struct Dir {
    path: PathBuf,
    is_full: AtomicBool,
    /// Bytes that may be appended before the next measurement.
    budget: AtomicI64,
    /// From the last measurement; zeros before the first.
    total_bytes: AtomicU64,
    free_bytes: AtomicU64,
    set_aside: Mutex<Vec<Kept>>,
}

/// The room in every log directory.
#[derive(Debug)]
pub(crate) struct DiskSpace {
    host: Arc<dyn Host>,
    reserve_bytes: u64,
    dirs: Vec<Dir>,
}

impl DiskSpace {
    /// Nothing is known before the first [`DiskSpace::refresh`] or the first batch.
    pub(crate) fn new(host: Arc<dyn Host>, log_dirs: &[PathBuf], reserve_bytes: u64) -> DiskSpace {
        let dir = |path: &PathBuf| Dir {
            path: path.clone(),
            is_full: AtomicBool::new(false),
            budget: AtomicI64::new(0),
            total_bytes: AtomicU64::new(0),
            free_bytes: AtomicU64::new(0),
            set_aside: Mutex::default(),
        };
        DiskSpace { host, reserve_bytes, dirs: log_dirs.iter().map(dir).collect() }
    }

    /// Whether this partition's log directory was full at the last measurement.
    pub(crate) fn is_full_at(&self, partition_dir: &Path) -> bool {
        self.dir_of(partition_dir).is_some_and(|dir| dir.is_full.load(Ordering::Relaxed))
    }

    /// Whether any directory was full at the last measurement.
    pub(crate) fn is_any_full(&self) -> bool {
        self.dirs.iter().any(|dir| dir.is_full.load(Ordering::Relaxed))
    }

    fn dir_of(&self, partition_dir: &Path) -> Option<&Dir> {
        match self.dirs.as_slice() {
            [only] => Some(only),
            dirs => dirs.iter().find(|dir| partition_dir.parent() == Some(dir.path.as_path())),
        }
    }

    /// Whether a producer's batch of this size may go to the partition in this directory. Usually one subtraction; it measures again once
    /// enough was written that the result may have changed.
    pub(crate) fn admits(&self, partition_dir: &Path, bytes: usize) -> bool {
        let Some(dir) = self.dir_of(partition_dir) else { return true };
        if dir.is_full.load(Ordering::Relaxed) {
            return false;
        }
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        if dir.budget.fetch_sub(bytes, Ordering::Relaxed) >= bytes {
            return true;
        }
        self.refresh_dir(dir);
        !dir.is_full.load(Ordering::Relaxed)
    }

    /// Measures every file system. Returns whether any directory is full.
    pub(crate) fn refresh(&self) -> bool {
        self.dirs.iter().for_each(|dir| self.refresh_dir(dir));
        self.is_any_full()
    }

    /// The last measurements: path, space, and whether producers are refused. Does no I/O.
    pub(crate) fn known(&self) -> impl Iterator<Item = (&Path, Space, bool)> {
        self.dirs.iter().map(|dir| {
            let total_bytes = dir.total_bytes.load(Ordering::Relaxed);
            let space = Space { total_bytes, free_bytes: dir.free_bytes.load(Ordering::Relaxed) };
            (dir.path.as_path(), space, dir.is_full.load(Ordering::Relaxed))
        })
    }

    /// The size of the set-aside records in each log directory, as last measured.
    pub(crate) fn set_aside(&self) -> impl Iterator<Item = (&Path, u64)> {
        self.dirs.iter().map(|dir| (dir.path.as_path(), dir.set_aside.lock().iter().map(|kept| kept.bytes).sum()))
    }

    /// What those are.
    pub(crate) fn set_aside_copies(&self) -> impl Iterator<Item = (&Path, Vec<Kept>)> {
        self.dirs.iter().map(|dir| (dir.path.as_path(), dir.set_aside.lock().clone()))
    }

    pub(crate) fn record_set_aside(&self, log_dir: &Path, kept: Vec<Kept>) {
        if let Some(dir) = self.dirs.iter().find(|dir| dir.path == log_dir) {
            *dir.set_aside.lock() = kept;
        }
    }

    fn refresh_dir(&self, dir: &Dir) {
        let space = match self.host.space(&dir.path) {
            Ok(Some(space)) => space,
            // Without a measurement there is no reserve: the disk is full when a write fails.
            Ok(None) => {
                dir.budget.store(i64::MAX, Ordering::Relaxed);
                return;
            }
            Err(error) => {
                tracing::debug!(dir = %dir.path.display(), "cannot read the free disk space: {error}");
                return;
            }
        };
        dir.total_bytes.store(space.total_bytes, Ordering::Relaxed);
        dir.free_bytes.store(space.free_bytes, Ordering::Relaxed);
        let room = Room::of(space.free_bytes, self.reserve_bytes);
        dir.budget.store(room.budget, Ordering::Relaxed);
        if dir.is_full.swap(room.is_full, Ordering::Relaxed) == room.is_full {
            return;
        }
        let (path, free, reserve) = (dir.path.display(), space.free_bytes, self.reserve_bytes);
        if room.is_full {
            tracing::warn!(
                "log directory {path} is full: {free} bytes are free, hanzo.disk.reserve.bytes is {reserve}; records \
                 are rejected until more is free"
            );
        } else {
            tracing::info!("log directory {path} has room again: {free} bytes are free, records are accepted again");
        }
    }
}

/// What follows from the free space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Room {
    is_full: bool,
    budget: i64,
}

impl Room {
    /// Half of what is above the reserve may be written unseen: segments reserve space ahead.
    fn of(free_bytes: u64, reserve_bytes: u64) -> Room {
        let above = free_bytes.saturating_sub(reserve_bytes);
        Room { is_full: above == 0, budget: i64::try_from(above / 2).unwrap_or(i64::MAX) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_not_for_producers() {
        assert_eq!(Room::of(100, 60), Room { is_full: false, budget: 20 });
        assert_eq!(Room::of(60, 60), Room { is_full: true, budget: 0 });
        assert_eq!(Room::of(0, 60), Room { is_full: true, budget: 0 });
        assert_eq!(Room::of(1, 0), Room { is_full: false, budget: 0 });
        assert_eq!(Room::of(0, 0), Room { is_full: true, budget: 0 });
    }

    #[test]
    fn a_full_directory_refuses_and_a_roomy_one_takes() {
        let here = vec![std::env::temp_dir()];
        let partition = here[0].join("t-0");
        let roomy = DiskSpace::new(crate::linux_host(), &here, 0);
        assert!(roomy.admits(&partition, 1000));
        assert!(!roomy.refresh());
        let full = DiskSpace::new(crate::linux_host(), &here, u64::MAX);
        assert!(!full.admits(&partition, 1));
        assert!(full.refresh());
        // Other directories are not its business.
        let two = DiskSpace::new(crate::linux_host(), &[here[0].clone(), "/nowhere".into()], u64::MAX);
        assert!(!two.admits(&partition, 1));
        assert!(two.admits("/elsewhere/t-0".as_ref(), 1));
    }
}
