//! The log directories of this broker, with the thread that removes their files and the listener for their failures.

use std::collections::{BTreeMap, HashSet};
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use stream_disk::{Disk, is_out_of_descriptors};
use stream_host::Host;
use stream_log::LogError;
use stream_log::journal::JournalConfig;
use stream_metadata::MetadataImage;
use stream_partition::dirs::LoadedDir;
use stream_partition::{GiveUpError, HeldDir, LogDirListener, Unsynced};
use stream_types::{Monotonic, Offset, TopicPartition, Uuid};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

use super::partition::Partition;
use super::relocations::Relocations;
use super::remover::Remover;
use super::table::PartitionTable;
use crate::clock;
use crate::storage::data_dir::DataDir;

/// A stop closes its logs on several threads, which mostly wait for the disk.
const LOGS_PER_CLOSING_THREAD: usize = 256;
const CLOSING_THREADS_MAX: usize = 16;

/// The log directories of this broker.
#[derive(Debug)]
pub(crate) struct LogDirs {
    dirs: stream_partition::LogDirs,
    /// Partitions that are to move from one to another.
    pub(crate) relocations: Relocations,
    events: Arc<DirEvents>,
    /// Nothing is missing any more.
    all_given_up: Notify,
    /// Held while a directory is given up.
    turn: Semaphore,
    strays: Mutex<Vec<PathBuf>>,
    startup_failures: BTreeMap<PathBuf, String>,
}

#[derive(Debug)]
struct DirEvents {
    remover: Remover,
    failed: Notify,
}

impl LogDirListener for DirEvents {
    fn dir_failed(&self) {
        self.failed.notify_one();
    }

    fn remove(&self, dirs: Vec<PathBuf>) {
        self.remover.remove(dirs);
    }
}

impl Deref for LogDirs {
    type Target = stream_partition::LogDirs;

    fn deref(&self) -> &stream_partition::LogDirs {
        &self.dirs
    }
}

impl LogDirs {
    /// Scans every log directory, and removes the clean shutdown marker, so that a later crash is recognized.
    /// One whose disk fails becomes a missing directory of `data_dir`.
    ///
    /// # Errors
    /// When that is the directory of the metadata log, or a new one. Also for a lack of file descriptors, which says
    /// nothing about the disk.
    pub(crate) fn load(
        host: &Arc<dyn Host>,
        disk: &Arc<dyn Disk>,
        data_dir: &mut DataDir,
    ) -> Result<LogDirs, LogError> {
        let events = Arc::new(DirEvents { remover: Remover::new(host, disk), failed: Notify::new() });
        let listener = Arc::clone(&events) as Arc<dyn LogDirListener>;

        let mut loaded = Vec::new();
        while let Some(dir) = data_dir.log_dirs.get(loaded.len()) {
            let index = loaded.len();
            let is_needed = index == data_dir.metadata_index || !dir.is_known;
            let held = HeldDir { path: dir.path.clone(), id: dir.id, is_known: dir.is_known };
            match LoadedDir::load(disk, held, &listener) {
                Err(LogError::Disk(error)) if !is_needed && !is_out_of_descriptors(&error.source) => {
                    data_dir.set_failed(index, error.to_string());
                }
                result => loaded.push(result?),
            }
        }

        let missing = data_dir.missing.clone();
        let dirs = stream_partition::LogDirs::new(disk, loaded, data_dir.metadata_index, missing, listener);
        Ok(LogDirs {
            dirs,
            relocations: Relocations::default(),
            events,
            all_given_up: Notify::new(),
            turn: Semaphore::new(1),
            strays: Mutex::default(),
            startup_failures: data_dir.failures.clone(),
        })
    }

    /// The system's error, if this directory is missing because it failed at startup.
    pub(crate) fn startup_failure(&self, missing: &Path) -> Option<&str> {
        self.startup_failures.get(missing).map(String::as_str)
    }

    /// Reports what was replayed or damaged, and lets the logs use the journals.
    pub(crate) fn start_journals(&self, bytes_max: u64, disk_reserve_bytes: u64) {
        for (dir, replayed) in self.replayed() {
            if replayed.bytes > 0 {
                tracing::info!(
                    "replayed the journal of {}: {} bytes into {} segments",
                    dir.display(),
                    replayed.bytes,
                    replayed.segments
                );
            }
            if let Some(damage) = replayed.damage_message(dir) {
                tracing::error!("{damage}");
            }
        }
        for error in self.damaged_checkpoints() {
            tracing::error!("a checkpoint file is damaged, and was renamed to end in .damaged: {error}");
        }
        self.enable_journals(JournalConfig { bytes_max, disk_reserve_bytes, id: clock::random_u64() });
    }

    /// Waits until a directory fails that had not failed when this was called last.
    pub(crate) async fn failure(&self) {
        self.events.failed.notified().await;
    }

    /// Gives up the partitions of the missing directory `dir`. Once no directory is missing, they restart empty. With `validate_only`, it
    /// only checks that it could.
    ///
    /// # Errors
    /// When it is not missing, or the disk refuses.
    pub(crate) fn give_up(&self, dir: &Path, validate_only: bool) -> Result<(), GiveUpError> {
        self.dirs.give_up(dir, validate_only)?;
        if self.missing().is_empty() {
            self.all_given_up.notify_one();
        }
        Ok(())
    }

    /// Waits until no other directory is being given up.
    pub(crate) async fn turn_to_give_up(&self) -> SemaphorePermit<'_> {
        self.turn.acquire().await.expect("the semaphore is never closed")
    }

    /// Waits until nothing is missing any more, because the last one was given up.
    pub(crate) async fn all_given_up(&self) {
        self.all_given_up.notified().await;
    }

    /// Syncs logs that were opened together, each directory's at once, and has them take part.
    pub(crate) fn sync_opened(&self, now: Monotonic, opened: Vec<(Arc<Partition>, Unsynced)>) {
        let partitions: Vec<Arc<Partition>> = opened.iter().map(|(partition, _)| Arc::clone(partition)).collect();
        let works = opened.into_iter().map(|(_, unsynced)| unsynced);
        self.dirs.sync_opened(now, partitions.iter().map(|partition| &***partition).zip(works));
        // Requests may be waiting for the logs to open.
        partitions.iter().for_each(|partition| partition.fetch_waiters.wake_all());
    }

    /// Takes the directory of a partition away that belongs to another topic of the same name, `found`; where it is now, if it is kept.
    ///
    /// # Errors
    /// When the disk refuses.
    pub(crate) fn set_aside(
        &self,
        id: &TopicPartition,
        topic_id: Uuid,
        found: Uuid,
        image: &MetadataImage,
    ) -> Result<Option<PathBuf>, LogError> {
        let kept = self.dirs.set_aside(id, topic_id, found, &deleted_topics(image))?;
        self.strays.lock().extend(kept.clone());
        Ok(kept)
    }

    /// Handles the directories that no topic of the image has claimed, after all topics have. Returns those that are kept.
    ///
    /// # Errors
    /// When the disk refuses.
    pub(crate) fn set_unknown_aside(&self, image: &MetadataImage) -> Result<Vec<PathBuf>, LogError> {
        let exists =
            |topic_id, index| image.topics().by_id(topic_id).is_some_and(|topic| topic.partition(index).is_some());
        let kept = self.dirs.set_unknown_aside(&deleted_topics(image), exists)?;
        self.strays.lock().extend(kept.iter().cloned());
        Ok(kept)
    }

    /// A directory was renamed to `-stray`.
    pub(crate) fn add_stray(&self, dir: PathBuf) {
        self.strays.lock().push(dir);
    }

    /// The directories that this process has renamed to `-stray`.
    pub(crate) fn strays(&self) -> Vec<PathBuf> {
        self.strays.lock().clone()
    }

    /// Notes how far each log is durable and where it starts.
    ///
    /// # Errors
    /// When the disk refuses; the notes of last time then stand.
    pub(crate) fn write_checkpoints(&self, table: &PartitionTable) -> Result<(), LogError> {
        self.dirs.write_checkpoints(table.all().iter().map(|partition| &***partition))
    }

    /// The same for one partition.
    pub(crate) fn write_checkpoint(&self, partition: &Partition) -> Result<(), LogError> {
        self.dirs.write_checkpoints([&**partition])
    }

    /// Notes where logs are about to start.
    ///
    /// # Errors
    /// As [`LogDirs::write_checkpoints`].
    pub(crate) fn write_log_starts(&self, starts: &[(Arc<Partition>, Offset)]) -> Result<(), LogError> {
        self.dirs.write_log_starts(starts.iter().map(|(partition, start)| (&***partition, *start)))
    }

    /// Closes every log, writes the checkpoints and marks the directories as shut down cleanly.
    ///
    /// # Errors
    /// When the disk refuses; the next start then recovers.
    pub(crate) fn close(&self, host: &dyn Host, table: &PartitionTable, broker_epoch: i64) -> Result<(), LogError> {
        let partitions = table.all();
        let replicas: Vec<_> = partitions.iter().map(|partition| &***partition).collect();
        let extra_threads = (replicas.len() / LOGS_PER_CLOSING_THREAD).min(CLOSING_THREADS_MAX - 1);
        let threads = |work: &(dyn Fn() + Sync)| {
            std::thread::scope(|scope| {
                for _ in 0..extra_threads {
                    // If the system refuses a thread, the others do its part.
                    let _ = std::thread::Builder::new().name("close".into()).spawn_scoped(scope, || {
                        host.enter_thread();
                        work();
                    });
                }
                work();
            });
        };

        for reason in self.dirs.close(&replicas, broker_epoch, &threads)? {
            tracing::info!("unclean shutdown, the next start recovers the logs: {reason}");
        }
        Ok(())
    }
}

fn deleted_topics(image: &MetadataImage) -> HashSet<Uuid> {
    image.deleted_topics().collect()
}
