//! A broker's machine: its disks, their backup, and the process that runs on it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use stream_log::disk::Disk;
use stream_log::disk::memory::{Loss, MemoryDisk};
use stream_log::{Log, LogError, log_dir};
use stream_metadata::MetadataImage;
use stream_partition::{HeldDir, LogDirListener, LogDirs};
use stream_types::{NodeId, Offset, Uuid, WallMillis};

use super::config::Partition;
use super::process::Process;
use crate::clock::Clock;
use crate::random::Random;
use crate::storage::Versions;

/// The first one also holds the broker's metadata log.
pub(super) const LOG_DIRS: [&str; 2] = ["/data", "/more"];
const HEALTHY: &str = "no disk fault is injected";

/// Directories of removed replicas, which are deleted in the background.
#[derive(Debug, Default)]
pub(super) struct Trash(pub(super) Mutex<Vec<PathBuf>>);

impl LogDirListener for Trash {
    fn dir_failed(&self) {}

    fn remove(&self, dirs: Vec<PathBuf>) {
        self.0.lock().expect("there is one thread").extend(dirs);
    }
}

/// What a log directory stores apart from the files on the simulated disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Directory {
    /// `directory.id`.
    pub(super) id: Uuid,
    /// Stands for an inode number: a copy of the files has another, a snapshot of the volume the same.
    pub(super) file_id: u64,
    /// Whether a process has used it.
    pub(super) is_known: bool,
    /// The boot in which the broker last registered.
    pub(super) boot_id: Option<u64>,
    /// The newest image in the broker's metadata log.
    pub(super) image_version: Option<usize>,
}

/// A log directory at one moment.
#[derive(Clone, Debug)]
pub(super) struct Snapshot {
    pub(super) directory: Directory,
    /// Parents first. A directory has no content.
    entries: Vec<(PathBuf, Option<Vec<u8>>)>,
}

impl Snapshot {
    /// A newly formatted directory.
    pub(super) fn empty(random: &mut Random) -> Snapshot {
        let id = Uuid((u128::from(random.draw()) << 64 | u128::from(random.draw())).to_be_bytes());
        let directory = Directory { id, file_id: random.draw(), is_known: false, boot_id: None, image_version: None };
        Snapshot { directory, entries: Vec::new() }
    }

    /// Leaves out a partition's directory. Its checkpoints stay.
    pub(super) fn remove(&mut self, partition: Partition) {
        let dirs = LOG_DIRS.map(|dir| log_dir::partition_dir(Path::new(dir), &partition.id()));
        self.entries.retain(|(path, _)| !dirs.iter().any(|dir| path.starts_with(dir)));
    }
}

#[derive(Debug)]
pub(super) struct Machine {
    pub(super) node: NodeId,
    pub(super) disk: MemoryDisk,
    pub(super) directories: Vec<Directory>,
    pub(super) backup: Option<Vec<Snapshot>>,
    pub(super) clock: Clock,
    pub(super) boot_id: u64,
    pub(super) process: Option<Box<Process>>,
    /// Counts the processes.
    pub(super) life: u64,
    /// No message reaches or leaves it before this time.
    pub(super) cut_until: u64,
    /// No process starts before this time.
    pub(super) down_until: u64,
    /// The power will fail at one of the next disk operations.
    pub(super) is_power_failing: bool,
    /// Whether it may have lost records since it last registered.
    pub(super) has_lost_records: bool,
    /// Whether a file was ever damaged. The broker may not find out.
    pub(super) has_damaged_files: bool,
    pub(super) versions: Versions,
    /// Whether a snapshot of a volume was ever restored.
    pub(super) has_restored_volume: bool,
    /// Log recovery has to find everything below these offsets.
    pub(super) durable_ends: BTreeMap<Partition, Offset>,
}

impl Machine {
    pub(super) fn new(node: NodeId, log_dir_count: usize, random: &mut Random, clock: Clock) -> Machine {
        let snapshots: Vec<Snapshot> = (0..log_dir_count).map(|_| Snapshot::empty(random)).collect();
        Machine {
            node,
            disk: disk_with(&snapshots, random.draw()),
            directories: snapshots.iter().map(|snapshot| snapshot.directory).collect(),
            backup: None,
            clock,
            boot_id: 0,
            process: None,
            life: 0,
            cut_until: 0,
            down_until: 0,
            is_power_failing: false,
            has_lost_records: false,
            has_damaged_files: false,
            versions: Versions::default(),
            has_restored_volume: false,
            durable_ends: BTreeMap::new(),
        }
    }

    /// The process, once it has registered. Until then it accepts no connections.
    pub(super) fn serving(&self) -> Option<&Process> {
        self.process.as_deref().filter(|process| process.is_registered())
    }

    pub(super) fn load_dirs(&self, disk: &Arc<dyn Disk>, trash: Arc<Trash>) -> Result<LogDirs, LogError> {
        let held = self.directories.iter().zip(LOG_DIRS);
        let held = held.map(|(dir, path)| HeldDir { path: path.into(), id: dir.id, is_known: dir.is_known });
        LogDirs::load(disk, held.collect(), 0, Vec::new(), trash)
    }

    pub(super) fn snapshot(&self) -> Vec<Snapshot> {
        let snapshot = |(directory, root): (&Directory, &str)| {
            let (mut entries, mut dirs) = (Vec::new(), vec![PathBuf::from(root)]);
            while let Some(dir) = dirs.pop() {
                for entry in self.disk.list(&dir).expect(HEALTHY) {
                    let path = dir.join(entry.name);
                    let content = (!entry.is_dir).then(|| self.disk.read_ignoring_errors(&path));
                    dirs.extend(entry.is_dir.then(|| path.clone()));
                    entries.push((path, content));
                }
            }
            Snapshot { directory: *directory, entries }
        };
        self.directories.iter().zip(LOG_DIRS).map(snapshot).collect()
    }

    /// Replaces the content of all log directories while no process runs.
    pub(super) fn install(&mut self, snapshots: &[Snapshot], seed: u64) {
        assert!(self.process.is_none(), "disks are replaced while the broker is down");
        self.disk = disk_with(snapshots, seed);
        self.directories = snapshots.iter().map(|snapshot| snapshot.directory).collect();
        self.durable_ends.clear();
    }

    /// The logs that a start would find, opened on a copy of the disk.
    pub(super) fn inspect(&self, image: &MetadataImage) -> Result<BTreeMap<Partition, Log>, LogError> {
        let disk: Arc<dyn Disk> = Arc::new(disk_with(&self.snapshot(), 0));
        let dirs = self.load_dirs(&disk, Arc::default())?;
        let mut logs = BTreeMap::new();
        for partition in Partition::ALL.into_iter().filter(|partition| image.topic(partition.topic()).is_some()) {
            let (topic_id, config) = (partition.topic_id(image), partition.log_config());
            let place = dirs.place(&partition.id(), topic_id).expect("no directory is missing");
            if place.exists {
                let log = Log::open(Arc::clone(&disk), &place.dir, topic_id, config, place.recovery, WallMillis(0))?;
                logs.insert(partition, log);
            }
        }
        Ok(logs)
    }
}

fn disk_with(snapshots: &[Snapshot], seed: u64) -> MemoryDisk {
    let disk = MemoryDisk::new(seed);
    for (snapshot, root) in snapshots.iter().zip(LOG_DIRS) {
        disk.create_dir(Path::new(root)).expect(HEALTHY);
        for (path, content) in &snapshot.entries {
            match content {
                Some(bytes) => disk.create(path).and_then(|file| file.write_at(bytes, 0)).expect(HEALTHY),
                None => disk.create_dir(path).expect(HEALTHY),
            }
        }
    }
    // Makes everything durable.
    disk.crash(Loss::Nothing);
    disk
}
