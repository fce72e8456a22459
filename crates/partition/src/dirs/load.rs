//! Reading the log directories at startup. Each is loaded by itself, so that a broker can start without one that fails.

use std::collections::HashSet;
use std::sync::Arc;

use parking_lot::Mutex;
use stream_disk::Disk;
use stream_log::journal::Journal;
use stream_log::{DirHealth, DiskError, LogError, delete, log_dir};
use stream_types::TopicPartition;

use super::extents_file;
use super::missing::MissingDirs;
use super::notes::Notes;
use super::previous_run::PreviousRun;
use super::{Found, HeldDir, KnownDir, LogDirListener, LogDirs, OneDir, Places, ReassignedLog, replay_journal};

/// One log directory, and what was found in it.
#[derive(Debug)]
pub struct LoadedDir {
    dir: OneDir,
    partitions: Vec<TopicPartition>,
    notes: Notes,
    damaged_checkpoints: Vec<LogError>,
    reassigned: Vec<ReassignedLog>,
}

impl LoadedDir {
    /// Replays the directory's journal, and takes away the mark of a clean shutdown: from now on a crash is known as one.
    ///
    /// # Errors
    /// When it cannot be read or written. It is then as after a crash at that point.
    pub fn load(
        disk: &Arc<dyn Disk>,
        held: HeldDir,
        listener: &Arc<dyn LogDirListener>,
    ) -> Result<LoadedDir, LogError> {
        let path = &held.path;
        let replayed = replay_journal(&**disk, path)?;

        let marked = delete::marked(&**disk, path)?;
        let reassigned = ReassignedLog::load(&**disk, &marked);
        listener.remove(marked.deleted);

        let partitions = log_dir::partitions(&**disk, path)?;
        let (mut notes, damaged_checkpoints) = Notes::load(&**disk, path, &partitions)?;
        let here: HashSet<&TopicPartition> = partitions.iter().map(|(id, _)| id).collect();
        let removed_logs = notes.removed_logs(|id| here.contains(id));
        let previous = PreviousRun::read(&**disk, path, &partitions, removed_logs.clone());

        let volume = disk.volume(path).map_err(|source| DiskError::new("open the volume of", path, source))?;
        let notified = Arc::clone(listener);
        let health = Arc::new(DirHealth::new(move || notified.dir_failed()));
        let clean = log_dir::take_clean_shutdown(&**disk, path)?;
        let journal = Arc::new(Journal::new(disk, path, &health));

        // Only now: beside the mark of a clean shutdown, files that a crash has left different would count as damaged.
        let mut remaining = notes.clone();
        remaining.retain(|id| here.contains(id), &removed_logs);
        match notes.write(&**disk, path, remaining) {
            Err(error) if !error.is_no_space() => return Err(error),
            // On a full disk, a later checkpoint does it.
            _ => extents_file::reserve(&**disk, path)?,
        }

        Ok(LoadedDir {
            dir: OneDir { held, clean, previous, volume, health, journal, replayed },
            partitions: partitions.into_iter().map(|(id, _)| id).collect(),
            notes,
            damaged_checkpoints,
            reassigned,
        })
    }
}

impl LogDirs {
    /// As [`LogDirs::new`], for a caller that needs every directory.
    ///
    /// # Errors
    /// As [`LoadedDir::load`].
    pub fn load(
        disk: &Arc<dyn Disk>,
        held: Vec<HeldDir>,
        metadata_index: usize,
        missing: Vec<KnownDir>,
        listener: Arc<dyn LogDirListener>,
    ) -> Result<LogDirs, LogError> {
        let loaded = held.into_iter().map(|held| LoadedDir::load(disk, held, &listener)).collect::<Result<_, _>>()?;
        Ok(LogDirs::new(disk, loaded, metadata_index, missing, listener))
    }

    /// `metadata_index` is the directory that also holds the metadata log, `missing` those that this node had and cannot use.
    pub fn new(
        disk: &Arc<dyn Disk>,
        loaded: Vec<LoadedDir>,
        metadata_index: usize,
        missing: Vec<KnownDir>,
        listener: Arc<dyn LogDirListener>,
    ) -> LogDirs {
        let mut dirs = Vec::new();
        let mut places = Places::default();
        let mut notes = Vec::new();
        let mut damaged_checkpoints = Vec::new();
        let mut reassigned = Vec::new();
        for (index, loaded) in loaded.into_iter().enumerate() {
            places.counts.push(loaded.partitions.len());
            for id in loaded.partitions {
                if let Some(other) = places.found.insert(id.clone(), Found { dir: index, topic_id: None }) {
                    places.copies.entry(id).or_insert_with(|| vec![other.dir]).push(index);
                }
            }

            dirs.push(loaded.dir);
            notes.push(loaded.notes);
            damaged_checkpoints.extend(loaded.damaged_checkpoints);
            reassigned.extend(loaded.reassigned);
        }

        let here = dirs.iter().map(|dir| KnownDir::new(dir.held.id, &dir.held.path)).collect();
        let missing = MissingDirs::new(dirs[metadata_index].held.path.clone(), here, missing);
        LogDirs {
            disk: Arc::clone(disk),
            dirs,
            metadata_index,
            places: Mutex::new(places),
            missing,
            notes_at_start: notes.clone(),
            notes: Mutex::new(notes),
            damaged_checkpoints,
            reassigned: Mutex::new(reassigned),
            listener,
        }
    }
}
