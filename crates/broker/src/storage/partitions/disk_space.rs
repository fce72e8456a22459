//! How much room the log directories have.
//!
//! A directory is full when ordinary topics are refused there. Other writes go on down to their own floors ([`SpaceFloors`]). Appends
//! resume once more is free.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;
use stream_host::{Host, Space};
use stream_log::set_aside::Kept;

use super::partition::Partition;
use super::space_floors::SpaceFloors;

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

impl Dir {
    /// `is_full` comes first: before a measurement, `free_bytes` is 0.
    fn is_at(&self, floor: u64) -> bool {
        self.is_full.load(Ordering::Relaxed) && self.free_bytes.load(Ordering::Relaxed) <= floor
    }
}

/// The room in every log directory.
#[derive(Debug)]
pub(crate) struct DiskSpace {
    host: Arc<dyn Host>,
    pub(crate) floors: SpaceFloors,
    dirs: Vec<Dir>,
}

impl DiskSpace {
    /// Nothing is known before the first [`DiskSpace::refresh`] or the first batch.
    pub(crate) fn new(host: Arc<dyn Host>, log_dirs: &[PathBuf], floors: SpaceFloors) -> DiskSpace {
        let dir = |path: &PathBuf| Dir {
            path: path.clone(),
            is_full: AtomicBool::new(false),
            budget: AtomicI64::new(0),
            total_bytes: AtomicU64::new(0),
            free_bytes: AtomicU64::new(0),
            set_aside: Mutex::default(),
        };
        DiskSpace { host, floors, dirs: log_dirs.iter().map(dir).collect() }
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
        self.is_any_full() && self.is_at_floor(partition, self.floors.of_replica(partition))
    }

    /// Whether producers would be refused here, by the last measurement.
    pub(crate) fn refuses_producers(&self, partition: &Partition) -> bool {
        self.is_at_floor(partition, self.floors.of_topic(&partition.id.topic))
    }

    fn is_at_floor(&self, partition: &Partition, floor: u64) -> bool {
        let dir = partition.reader().and_then(|reader| self.dir_of(&reader.dir()));
        dir.is_some_and(|dir| dir.is_at(floor))
    }

    /// Whether a producer's batch of this size may go to the partition.
    pub(crate) fn admits(&self, partition: &Partition, bytes: usize) -> bool {
        let floor = self.floors.of_topic(&partition.id.topic);
        partition.reader().is_none_or(|reader| self.admits_at(&reader.dir(), floor, bytes))
    }

    /// The same for the broker's own dead letters. Those of a priority topic use the headroom, because its batch waits for them.
    pub(crate) fn admits_dead_letters(&self, partition: &Partition, has_priority: bool, bytes: usize) -> bool {
        if !has_priority {
            return self.admits(partition, bytes);
        }
        partition.reader().is_none_or(|reader| self.admits_at(&reader.dir(), self.floors.priority, bytes))
    }

    /// Counts what a follower has fetched. It could otherwise fill the whole reserve between two periodic measurements.
    pub(crate) fn record_replicated(&self, partition: &Partition, bytes: usize) {
        if bytes > 0
            && let Some(dir) = partition.reader().and_then(|reader| self.dir_of(&reader.dir()))
        {
            self.charge(dir, bytes);
        }
    }

    fn admits_at(&self, partition_dir: &Path, floor: u64, bytes: usize) -> bool {
        let Some(dir) = self.dir_of(partition_dir) else { return true };
        if dir.is_at(floor) {
            return false;
        }

        self.charge(dir, bytes);
        !dir.is_at(floor)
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

        let free = space.free_bytes;
        let is_full = free <= self.floors.ordinary;
        dir.total_bytes.store(space.total_bytes, Ordering::Relaxed);
        dir.budget.store(i64::try_from(self.floors.budget(free)).unwrap_or(i64::MAX), Ordering::Relaxed);
        let free_before = dir.free_bytes.swap(free, Ordering::Relaxed);
        let was_full = dir.is_full.swap(is_full, Ordering::Relaxed);

        let has_crossed_reserve = (free <= self.floors.priority) != (free_before <= self.floors.priority);
        if is_full != was_full || (is_full && has_crossed_reserve) {
            self.log_change(&dir.path, free);
        }
    }

    fn log_change(&self, path: &Path, free: u64) {
        let path = path.display();
        let reserve = self.floors.priority;
        let headroom = self.floors.ordinary - reserve;

        if free <= reserve {
            tracing::warn!(
                "log directory {path} is full: {free} bytes are free, hanzo.disk.reserve.bytes is {reserve}; records \
                 are rejected until more is free"
            );
        } else if free <= self.floors.ordinary {
            tracing::warn!(
                "log directory {path} is full: {free} bytes are free, hanzo.disk.priority.headroom.bytes is {headroom} above a reserve \
                 of {reserve}; only priority topics take records until more is free"
            );
        } else {
            tracing::info!("log directory {path} has room again: {free} bytes are free, records are accepted again");
        }
    }
}

#[cfg(test)]
mod tests {
    use stream_config::DiskPriority;

    use super::*;

    fn disk_space(log_dirs: &[PathBuf], reserve_bytes: u64) -> DiskSpace {
        let priority = DiskPriority { topics: Vec::new(), headroom_bytes: 0 };
        DiskSpace::new(crate::linux_host(), log_dirs, SpaceFloors::new(reserve_bytes, &priority, None))
    }

    #[test]
    fn a_full_directory_refuses_and_a_roomy_one_takes() {
        let here = vec![std::env::temp_dir()];
        let partition = here[0].join("t-0");
        let roomy = disk_space(&here, 0);
        assert!(roomy.admits_at(&partition, roomy.floors.ordinary, 1000));
        assert!(!roomy.refresh());

        let full = disk_space(&here, u64::MAX);
        assert!(!full.admits_at(&partition, full.floors.ordinary, 1));
        assert!(full.admits_at(&partition, full.floors.of_topic("__consumer_offsets"), 1));
        assert!(full.refresh());

        // Other directories are not its business.
        let two = disk_space(&[here[0].clone(), "/nowhere".into()], u64::MAX);
        assert!(!two.admits_at(&partition, two.floors.ordinary, 1));
        assert!(two.admits_at("/elsewhere/t-0".as_ref(), two.floors.ordinary, 1));
    }
}
