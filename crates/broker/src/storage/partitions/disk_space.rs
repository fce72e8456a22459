//! How much room the log directories have.
//!
//! When no more than `hanzo.disk.reserve.bytes` is free, producers are refused in that directory. The reserve is for the metadata log and
//! the broker's own writes. Appends resume once more is free.
//!
//! Each [`SpaceClass`] has a floor of free space at which it stops. Leaders and followers apply the same floors: a write that only its
//! leader has room for would never be committed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;
use stream_host::{Host, Space};
use stream_log::set_aside::Kept;
use stream_metadata::image::{SCHEMAS_TOPIC, is_internal_topic};

use super::partition::Partition;

/// The last quarter of the reserve, up to this much, is left to the metadata log and the checkpoints.
const METADATA_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// How much of a filling disk a write may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SpaceClass {
    /// Stops at the reserve.
    Ordinary,
    /// Replication without which an open transaction could not end. A leader that has room sends records too, so this stops early enough
    /// to leave some for the internal topics.
    OpenTransaction,
    /// The state of the coordinators and the schema registry.
    Internal,
}

impl SpaceClass {
    const ALL: [SpaceClass; 3] = [SpaceClass::Ordinary, SpaceClass::OpenTransaction, SpaceClass::Internal];

    fn of_topic(topic: &str) -> SpaceClass {
        if is_internal_topic(topic) || topic == SCHEMAS_TOPIC { SpaceClass::Internal } else { SpaceClass::Ordinary }
    }

    fn of_replica(partition: &Partition) -> SpaceClass {
        match SpaceClass::of_topic(&partition.id.topic) {
            SpaceClass::Ordinary if partition.is_needed_for_markers() => SpaceClass::OpenTransaction,
            class => class,
        }
    }

    /// The free space at which this class stops.
    fn floor_bytes(self, reserve_bytes: u64) -> u64 {
        match self {
            SpaceClass::Ordinary => reserve_bytes,
            SpaceClass::OpenTransaction => reserve_bytes / 2,
            SpaceClass::Internal => (reserve_bytes / 4).min(METADATA_BYTES_MAX),
        }
    }
}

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

    /// Whether this replica has to stop replicating, and to leave its partition to others, by the last measurement.
    pub(crate) fn is_full_for(&self, partition: &Partition) -> bool {
        if !self.is_any_full() {
            return false;
        }

        let dir = partition.reader().and_then(|reader| self.dir_of(&reader.dir()));
        dir.is_some_and(|dir| self.refuses(dir, SpaceClass::of_replica(partition)))
    }

    /// Whether a producer's batch of this size may go to the partition.
    pub(crate) fn admits(&self, partition: &Partition, bytes: usize) -> bool {
        let class = SpaceClass::of_topic(&partition.id.topic);
        partition.reader().is_none_or(|reader| self.admits_at(&reader.dir(), class, bytes))
    }

    /// Counts what a follower has fetched. It could otherwise fill the whole reserve between two periodic measurements.
    pub(crate) fn record_replicated(&self, partition: &Partition, bytes: usize) {
        if bytes > 0
            && let Some(dir) = partition.reader().and_then(|reader| self.dir_of(&reader.dir()))
        {
            self.charge(dir, bytes);
        }
    }

    fn admits_at(&self, partition_dir: &Path, class: SpaceClass, bytes: usize) -> bool {
        let Some(dir) = self.dir_of(partition_dir) else { return true };
        if self.refuses(dir, class) {
            return false;
        }

        self.charge(dir, bytes);
        !self.refuses(dir, class)
    }

    fn refuses(&self, dir: &Dir, class: SpaceClass) -> bool {
        dir.is_full.load(Ordering::Relaxed)
            && dir.free_bytes.load(Ordering::Relaxed) <= class.floor_bytes(self.reserve_bytes)
    }

    /// Usually one subtraction; it measures again once enough was written that a floor may be reached.
    fn charge(&self, dir: &Dir, bytes: usize) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        if dir.budget.fetch_sub(bytes, Ordering::Relaxed) < bytes {
            self.refresh_dir(dir);
        }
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
    /// Half of what is above the next floor may be written unseen: segments reserve space ahead.
    fn of(free_bytes: u64, reserve_bytes: u64) -> Room {
        let floors = SpaceClass::ALL.map(|class| class.floor_bytes(reserve_bytes));
        let next_floor = floors.into_iter().filter(|floor| *floor < free_bytes).max();
        let above = next_floor.map_or(0, |floor| free_bytes - floor);
        Room { is_full: free_bytes <= reserve_bytes, budget: i64::try_from(above / 2).unwrap_or(i64::MAX) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_not_for_producers() {
        assert_eq!(Room::of(100, 60), Room { is_full: false, budget: 20 });
        assert_eq!(Room::of(60, 60), Room { is_full: true, budget: 15 });
        assert_eq!(Room::of(25, 60), Room { is_full: true, budget: 5 });
        assert_eq!(Room::of(15, 60), Room { is_full: true, budget: 0 });
        assert_eq!(Room::of(0, 60), Room { is_full: true, budget: 0 });
        assert_eq!(Room::of(1, 0), Room { is_full: false, budget: 0 });
        assert_eq!(Room::of(0, 0), Room { is_full: true, budget: 0 });
    }

    #[test]
    fn a_full_directory_refuses_and_a_roomy_one_takes() {
        let here = vec![std::env::temp_dir()];
        let partition = here[0].join("t-0");
        let roomy = DiskSpace::new(crate::linux_host(), &here, 0);
        assert!(roomy.admits_at(&partition, SpaceClass::Ordinary, 1000));
        assert!(!roomy.refresh());
        let full = DiskSpace::new(crate::linux_host(), &here, u64::MAX);
        assert!(!full.admits_at(&partition, SpaceClass::Ordinary, 1));
        assert!(full.admits_at(&partition, SpaceClass::Internal, 1));
        assert!(full.refresh());
        // Other directories are not its business.
        let two = DiskSpace::new(crate::linux_host(), &[here[0].clone(), "/nowhere".into()], u64::MAX);
        assert!(!two.admits_at(&partition, SpaceClass::Ordinary, 1));
        assert!(two.admits_at("/elsewhere/t-0".as_ref(), SpaceClass::Ordinary, 1));
    }
}
