//! Which log directory holds which partition, and what is noted of them for the next start.
//!
//! A short lock guards the partitions' locations. The checkpoints have another, which is held while they are written, so that the later of
//! two concurrent writers stores the changes of both. A directory has a partition's name and belongs to one topic id, so every caller
//! passes both.

pub mod known;

mod checkpoints;
mod close;
mod extents_file;
mod journals;
mod load;
mod log_start;
mod missing;
mod notes;
mod previous_run;
mod reassigned;
mod recover;
mod relocate;
mod repair;
mod spare;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use stream_disk::{Disk, DiskVolume, awaiting_descriptors};
use stream_log::delete::{self, Cause, Mark};
use stream_log::journal::{Journal, Replayed};
use stream_log::parallel::ONE_THREAD;
use stream_log::{DirHealth, LOGS_WORTH_A_VOLUME_SYNC, LogError, Recovery, SyncWork, read_topic_id};
use stream_types::{Monotonic, Offset, PartitionIndex, TopicPartition, Uuid};

use crate::{Replica, Unsynced};
use missing::MissingDirs;
use notes::Notes;
use previous_run::PreviousRun;

pub use extents_file::EXTENTS;
pub use journals::replay_journal;
pub use known::KnownDir;
pub use load::LoadedDir;
pub use missing::GiveUpError;
pub use notes::TOPIC_IDS;
pub use previous_run::RunFacts;
pub use reassigned::{Confirmation, ReassignedLog, ReassignedState};
pub use recover::{recover, recover_with};
pub use relocate::Relocation;
pub use repair::plan_repair;
pub use spare::SPARE_SUFFIX;

/// How many replicas that have yet to arrive can have a preferred directory.
const PREFERRED_MAX: usize = 20_000;

/// Where a partition's log is, and what is known of it before it is opened.
#[derive(Debug, Clone)]
pub struct Place {
    /// Its directory.
    pub dir: PathBuf,
    /// Whether that is there already.
    pub exists: bool,
    /// What was noted of the log.
    pub recovery: Recovery,
    /// Up to where it was committed, as far as that was noted.
    pub high_watermark: Offset,
    /// That of the log directory.
    pub health: Arc<DirHealth>,
    /// That of the log directory.
    pub journal: Arc<Journal>,
}

/// Does the work that log directories need and cannot wait for, on threads of its own.
pub trait LogDirListener: fmt::Debug + Send + Sync {
    /// A directory has failed.
    fn dir_failed(&self);
    /// Removes these directories, which are marked as deleted, when there is time. What is left then, the next start removes.
    fn remove(&self, dirs: Vec<PathBuf>);
}

/// A log directory that is there.
#[derive(Debug, Clone)]
pub struct HeldDir {
    /// Where it is.
    pub path: PathBuf,
    /// `directory.id`.
    pub id: Uuid,
    /// This node had it before this start.
    pub is_known: bool,
}

#[derive(Debug)]
struct OneDir {
    held: HeldDir,
    /// Was shut down cleanly before this start.
    clean: bool,
    previous: PreviousRun,
    /// Opened at start, so that no write error in between goes unseen.
    volume: Arc<dyn DiskVolume>,
    /// Shared with its logs.
    health: Arc<DirHealth>,
    journal: Arc<Journal>,
    replayed: Replayed,
}

/// A directory that has a partition's name.
#[derive(Debug, Clone, Copy)]
struct Found {
    dir: usize,
    /// The partition's topic; `None` until a topic of the image claims it.
    topic_id: Option<Uuid>,
}

/// A directory that has a partition's name and is not the partition.
#[derive(Debug)]
struct LeftOver {
    id: TopicPartition,
    dir: usize,
    /// The partition has moved to another directory.
    is_old: bool,
    /// No topic has claimed a partition of this name.
    is_unassigned: bool,
}

#[derive(Debug, Default)]
struct Places {
    found: HashMap<TopicPartition, Found>,
    /// Names that are in several directories, such as a disk that was given up and came back: all of those directories.
    copies: HashMap<TopicPartition, Vec<usize>>,
    /// Copies that are not the partition.
    left_over: Vec<LeftOver>,
    /// Logs that were removed since the checkpoints were last written, with their topic ids.
    removed: HashSet<(TopicPartition, Uuid)>,
    /// Where replicas that have yet to arrive were asked to go.
    preferred: HashMap<TopicPartition, usize>,
    /// `cordoned.log.dirs`
    cordoned: HashSet<usize>,
    /// Partitions in each directory.
    counts: Vec<usize>,
    /// How many logs have moved to another directory.
    moves: u64,
}

/// The log directories of this broker.
#[derive(Debug)]
pub struct LogDirs {
    disk: Arc<dyn Disk>,
    dirs: Vec<OneDir>,
    /// Which of them also holds the metadata log.
    metadata_index: usize,
    places: Mutex<Places>,
    missing: MissingDirs,
    /// What was noted before this start.
    notes_at_start: Vec<Notes>,
    notes: Mutex<Vec<Notes>>,
    damaged_checkpoints: Vec<LogError>,
    reassigned: Mutex<Vec<ReassignedLog>>,
    listener: Arc<dyn LogDirListener>,
}

/// A log directory that is offline until restart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedDir {
    pub path: PathBuf,
    /// `directory.id`.
    pub id: Uuid,
    pub reason: String,
    /// It also holds the metadata log.
    pub holds_metadata: bool,
}

impl LogDirs {
    /// The checkpoint files that were damaged at startup.
    pub fn damaged_checkpoints(&self) -> &[LogError] {
        &self.damaged_checkpoints
    }

    /// The directories that are offline.
    pub fn offline(&self) -> Vec<FailedDir> {
        let failed = |(index, dir): (usize, &OneDir)| {
            let reason = dir.health.failure()?.to_owned();
            Some(FailedDir {
                path: dir.held.path.clone(),
                id: dir.held.id,
                reason,
                holds_metadata: index == self.metadata_index,
            })
        };
        self.dirs.iter().enumerate().filter_map(failed).collect()
    }

    /// The `directory.id` of where the partition is.
    pub fn directory_of<T>(&self, partition: &Replica<T>) -> Option<Uuid> {
        Some(self.dirs[self.index_of(&partition.id, partition.topic_id)?].held.id)
    }

    /// Which directory the partition is in, while it is that topic's.
    fn index_of(&self, id: &TopicPartition, topic_id: Uuid) -> Option<usize> {
        let found = self.places.lock().found.get(id).copied();
        found.filter(|found| found.topic_id == Some(topic_id)).map(|found| found.dir)
    }

    /// Whether so many logs are quicker synced together, and can be.
    pub fn are_worth_a_volume_sync(&self, logs: usize) -> bool {
        logs >= LOGS_WORTH_A_VOLUME_SYNC && self.dirs.iter().all(|dir| dir.volume.is_reliable())
    }

    /// How many directories there are.
    pub fn count(&self) -> usize {
        self.dirs.len()
    }

    /// Where the partition is, or is to be created: in the directory with the fewest of those that are well.
    ///
    /// # Errors
    /// Why it is neither: its log may be in a directory that is missing.
    pub fn place(&self, id: &TopicPartition, topic_id: Uuid) -> Result<Place, Arc<str>> {
        let is_back = self.places.lock().removed.contains(&(id.clone(), topic_id));
        if is_back {
            // After a crash the new log would be held to the old one's offsets. An error takes the directory offline, or leaves no
            // room for the log either.
            let _ = self.note([]);
        }
        let mut places = self.places.lock();
        self.choose_copy(&mut places, id, topic_id);
        let known = places.found.get_mut(id).map(|found| {
            found.topic_id = Some(topic_id);
            *found
        });
        if let (None, Some(reason)) = (known, self.missing.may_hold()) {
            return Err(reason);
        }
        let found = known.unwrap_or_else(|| {
            // Where none is well, the process is about to end.
            let is_offline = |index: usize| self.dirs[index].health.failure().is_some();
            // Another topic's directory of this name may not have been set aside yet.
            let is_taken = |index: usize| places.left_over.iter().any(|other| other.dir == index && other.id == *id);
            let (counts, preferred) = (places.counts.iter().enumerate(), places.preferred.get(id));
            let fewest = counts.min_by_key(|(index, count)| {
                (
                    is_taken(*index),
                    is_offline(*index),
                    places.cordoned.contains(index),
                    preferred != Some(index),
                    **count,
                )
            });
            let dir = fewest.map_or(0, |(index, _)| index);
            places.preferred.remove(id);
            places.counts[dir] += 1;
            let found = Found { dir, topic_id: Some(topic_id) };
            places.found.insert(id.clone(), found);
            found
        });
        drop(places);
        let dir = &self.dirs[found.dir];
        if known.is_none() {
            self.remove_old_marker(dir);
        }
        let recovery = Recovery {
            clean: dir.clean,
            may_resume: dir.replayed.damage.is_none(),
            ..self.notes_at_start[found.dir].recovery(id, topic_id)
        };
        Ok(Place {
            dir: self.partition_dir(found.dir, id),
            exists: known.is_some(),
            recovery,
            high_watermark: recovery.high_watermark,
            health: Arc::clone(&dir.health),
            journal: Arc::clone(&dir.journal),
        })
    }

    /// Has a replica that is not here yet created in `dir`, unless this broker restarts first. Its topic need not exist yet.
    pub fn prefer(&self, id: &TopicPartition, dir: &Path) {
        let Some(index) = self.dirs.iter().position(|known| known.held.path == dir) else { return };
        let preferred = &mut self.places.lock().preferred;
        // Replicas that never arrive must neither fill the memory nor keep later requests out.
        if preferred.len() >= PREFERRED_MAX {
            preferred.clear();
        }
        preferred.insert(id.clone(), index);
    }

    /// These directories get a new partition only if no other can take it.
    pub fn cordon(&self, is_cordoned: impl Fn(&Path) -> bool) {
        self.places.lock().cordoned =
            (0..self.dirs.len()).filter(|index| is_cordoned(&self.dirs[*index].held.path)).collect();
    }

    /// Whether the directory is there, or was when the broker started.
    pub fn has(&self, dir: &Path) -> bool {
        self.dirs.iter().any(|known| known.held.path == dir)
    }

    /// The directories that are missing.
    pub fn missing(&self) -> Vec<PathBuf> {
        self.missing.paths()
    }

    /// Gives up the partitions of the missing directory `dir`. Once no directory is missing, they restart empty. With `validate_only`, it
    /// only checks that it could.
    ///
    /// # Errors
    /// When it is not missing, or the disk refuses.
    pub fn give_up(&self, dir: &Path, validate_only: bool) -> Result<(), GiveUpError> {
        self.missing.give_up(&*self.disk, dir, validate_only)
    }

    /// Syncs logs that were opened together, each directory's at once, and has them take part.
    pub fn sync_opened<'a, T: 'a>(&self, now: Monotonic, opened: impl IntoIterator<Item = (&'a Replica<T>, Unsynced)>) {
        let mut by_dir: Vec<Vec<_>> = self.dirs.iter().map(|_| Vec::new()).collect();
        for (partition, unsynced) in opened {
            // What has no place any more was forgotten meanwhile.
            if let Some(dir) = self.index_of(&partition.id, partition.topic_id) {
                by_dir[dir].push((partition, unsynced));
            }
        }
        for (dir, opened) in self.dirs.iter().zip(by_dir).filter(|(_, opened)| !opened.is_empty()) {
            let synced =
                SyncWork::run_together(opened.iter().map(|(_, unsynced)| &unsynced.work), &*dir.volume, ONE_THREAD);
            if let Err(error) = synced {
                dir.health.fail(&format!("sync {}: {error}", dir.held.path.display()));
            }
            for (partition, unsynced) in opened {
                match dir.health.failure() {
                    None => partition.activate_synced(now, unsynced),
                    Some(_) => drop(partition.take_log()),
                }
            }
        }
    }

    /// The partition's directory has another name now.
    pub fn forget(&self, id: &TopicPartition, topic_id: Uuid) {
        let mut places = self.places.lock();
        if let Some(found) = places.found.get(id).copied().filter(|found| found.topic_id == Some(topic_id)) {
            places.found.remove(id);
            places.removed.insert((id.clone(), topic_id));
            places.counts[found.dir] -= 1;
        }
    }

    /// Takes the directory of a partition away that belongs to another topic of the same name, `found`. It is removed if that topic
    /// is known to be deleted: a crash was faster. Else it is kept under the name that is returned; Kafka calls it stray.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn set_aside(
        &self,
        id: &TopicPartition,
        topic_id: Uuid,
        found: Uuid,
        deleted_topics: &HashSet<Uuid>,
    ) -> Result<Option<PathBuf>, LogError> {
        let Ok(Place { dir, .. }) = self.place(id, topic_id) else { return Ok(None) };
        let is_deleted = deleted_topics.contains(&found);
        let mark = if is_deleted { Mark::Deleted(Cause::TopicDeleted { topic_id: found }) } else { Mark::Stray };
        let marked = delete::mark(&*self.disk, &dir, found, mark)?;
        self.forget(id, topic_id);
        if is_deleted {
            self.listener.remove(vec![marked]);
            return Ok(None);
        }
        Ok(Some(marked))
    }

    /// Handles the directories that no topic has claimed, after all topics have. Those of deleted topics are removed. Those of partitions
    /// that `exist` on other brokers wait for a confirmation. The others are renamed as stray, and returned. A topic that claims a
    /// partition later is new.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn set_unknown_aside(
        &self,
        deleted_topics: &HashSet<Uuid>,
        exist: impl Fn(Uuid, PartitionIndex) -> bool,
    ) -> Result<Vec<PathBuf>, LogError> {
        self.missing.every_old_is_placed();
        let unknown: Vec<LeftOver> = {
            let mut places = self.places.lock();
            let unknown: Vec<_> = places.found.extract_if(|_, found| found.topic_id.is_none()).collect();
            let mut copies = std::mem::take(&mut places.copies);
            let dirs = |(id, found): (TopicPartition, Found)| {
                let dirs = copies.remove(&id).unwrap_or_else(|| vec![found.dir]);
                dirs.into_iter().map(move |dir| LeftOver { id: id.clone(), dir, is_old: false, is_unassigned: true })
            };
            let unknown: Vec<_> =
                unknown.into_iter().flat_map(dirs).chain(std::mem::take(&mut places.left_over)).collect();
            unknown.iter().for_each(|one| places.counts[one.dir] -= 1);
            unknown
        };
        let (mut deleted, mut stray) = (Vec::new(), Vec::new());
        for LeftOver { id, dir, is_old, is_unassigned } in unknown {
            // A directory may have failed while its logs were opened. The next start finds these again.
            if self.dirs[dir].health.failure().is_some() {
                continue;
            }

            let dir = self.partition_dir(dir, &id);
            // One that cannot be read is kept for the operator.
            let topic_id = awaiting_descriptors(|| read_topic_id(&*self.disk, &dir)).ok().flatten();
            self.places.lock().removed.extend(topic_id.map(|topic_id| (id.clone(), topic_id)));
            let topic_id = topic_id.unwrap_or(Uuid::ZERO);
            let mark = match () {
                () if is_old => Mark::Deleted(Cause::Copied),
                () if deleted_topics.contains(&topic_id) => Mark::Deleted(Cause::TopicDeleted { topic_id }),
                () if is_unassigned && exist(topic_id, id.partition) => Mark::Reassigned,
                () => Mark::Stray,
            };
            let marked = delete::mark(&*self.disk, &dir, topic_id, mark)?;
            match mark {
                Mark::Deleted(_) => deleted.push(marked),
                Mark::Reassigned => self.reassigned.lock().push(ReassignedLog::new(marked, topic_id, id.partition)),
                Mark::Stray | Mark::LastCopy => stray.push(marked),
            }
        }
        self.listener.remove(deleted);
        stray.sort();
        Ok(stray)
    }
}
