//! Replay after a crash: writes the journal's entries to their segments again, before any log is opened.
//!
//! Replay creates no file or directory. It also rewrites bytes that look right: after a failed fsync they are in the page cache only.
//!
//! An invalid frame is damage if a later round follows it, because a round starts only after the previous one is synced.
//! Otherwise it is the torn or stale end of the journal.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_disk::{Disk, DiskFile, DiskVolume};
use stream_types::{PartitionIndex, Uuid};

use super::checkpoint::sync_segments;
use super::format::{BLOCK_BYTES, Entry, FRAME_HEADER_BYTES, HEADER_POSITIONS, Header, RING_START, padded};
use super::{DAMAGED_FILE, FILE, PLACEHOLDER, guard};
use crate::delete::{Cause, remove_auxiliary};
use crate::error::{Context, LogError, is_unreadable};
use crate::files::log_dir;
use crate::files::name;
use crate::files::partition_metadata::read_topic_id;

const PREFETCH_BYTES: u64 = 128 * 1024;

/// The result of a replay.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Replayed {
    /// Bytes of batches that were written.
    pub bytes: u64,
    /// The segments that they were written to.
    pub segments: usize,
    /// The first reason why acknowledged records may be missing.
    pub damage: Option<JournalDamage>,
}

/// Why a journal could not be replayed completely.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum JournalDamage {
    /// `meta.properties` says that there was one.
    #[error("the file is missing")]
    Missing,
    /// It does not fit the segments, or a part of it cannot be read. It is kept as [`DAMAGED_FILE`].
    #[error("{0}")]
    Unusable(String),
}

impl Replayed {
    /// What to tell the operator, if the journal of `dir` was damaged.
    pub fn damage_message(&self, dir: &Path) -> Option<String> {
        let reason = self.damage.as_ref()?;
        let kept = match reason {
            JournalDamage::Missing => String::new(),
            JournalDamage::Unusable(_) => {
                format!("; what is left of it is kept as {}", dir.join(DAMAGED_FILE).display())
            }
        };
        Some(format!(
            "the journal could not be replayed completely: {reason}; after a power loss, records of the last seconds may be missing \
             on this broker{kept}"
        ))
    }

    fn note_damage(&mut self, reason: impl FnOnce() -> String) {
        self.damage.get_or_insert_with(|| JournalDamage::Unusable(reason()));
    }
}

/// Whether [`replay`] would change the directory.
///
/// # Errors
/// When the directory cannot be read.
pub fn needs_replay(disk: &dyn Disk, dir: &Path) -> Result<bool, LogError> {
    Ok(open(disk, &dir.join(FILE))?.is_some() || guard::is_set(disk, dir)? == Some(true))
}

/// Replays and removes the journal of a log directory, if it has one. `on_damage` is called before a damaged journal is set aside.
///
/// # Errors
/// When the disk fails. Replay can be repeated.
pub fn replay(
    disk: &dyn Disk,
    dir: &Path,
    on_damage: impl FnOnce() -> Result<(), LogError>,
) -> Result<Replayed, LogError> {
    let path = dir.join(FILE);
    let damaged = |damage| Replayed { damage: Some(damage), ..Replayed::default() };
    let unusable = |reason: &str| damaged(JournalDamage::Unusable(reason.to_owned()));
    let replayed = match open(disk, &path)? {
        None if guard::is_set(disk, dir)? == Some(true) && open(disk, &dir.join(PLACEHOLDER))?.is_none() => {
            damaged(JournalDamage::Missing)
        }
        None => Replayed::default(),
        // A backup was copied over the directory, or another program may have changed the segments.
        Some(_) if guard::is_set(disk, dir)? == Some(false) => unusable("meta.properties predates it"),
        Some(file) => match unless_unreadable(Header::read(&*file)).read_context(&path)? {
            Some(header) => Replay::new(disk, dir)?.run(&*file, header)?,
            None => unusable("both copies of its header are damaged"),
        },
    };
    if replayed.damage.is_some() {
        on_damage()?;
        rename(disk, dir, DAMAGED_FILE)?;
    }
    match remove(disk, dir) {
        // A broker starts on a full disk. Only the guard stays.
        Err(error) if error.is_no_space() && open(disk, &path)?.is_none() => Ok(replayed),
        removed => removed.map(|()| replayed),
    }
}

/// Removes a journal whose segments are synced, and lifts the guard.
pub(super) fn remove(disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
    if !needs_replay(disk, dir)? {
        return Ok(());
    }
    // Deleted partitions were not synced, and must not come back without the journal.
    disk.sync_dir(dir).context("sync", dir)?;
    rename(disk, dir, PLACEHOLDER)?;
    disk.sync_dir(dir).context("sync", dir)?;
    let placeholder = dir.join(PLACEHOLDER);
    // Frees the space that lifting the guard needs.
    disk.create(&placeholder).context("empty", &placeholder)?;
    guard::lift(disk, dir)?;
    Ok(remove_auxiliary(disk, &placeholder)?)
}

/// Renames the journal, if there is one.
fn rename(disk: &dyn Disk, dir: &Path, name: &str) -> Result<(), LogError> {
    match disk.rename(&dir.join(FILE), &dir.join(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        renamed => Ok(renamed.context("rename", &dir.join(FILE))?),
    }
}

fn open(disk: &dyn Disk, path: &Path) -> Result<Option<Arc<dyn DiskFile>>, LogError> {
    match disk.open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        file => Ok(Some(file.context("open", path)?)),
    }
}

fn unless_unreadable<T>(read: io::Result<Option<T>>) -> io::Result<Option<T>> {
    read.or_else(|error| if is_unreadable(&error) { Ok(None) } else { Err(error) })
}

/// Gives the blocks of the ring back to a full disk, except for the frames in `pending`. The segments of earlier frames have to be synced.
fn release_space(file: &dyn DiskFile, header: Header, pending: Range<u64>) -> io::Result<()> {
    for position in HEADER_POSITIONS {
        file.write_at(&Header { tail: pending.start, ..header }.to_block(), position)?;
        file.sync_data()?;
    }
    let (mut needed_end, mut frame) = (pending.start, Vec::new());
    for sequence in pending.clone().step_by(BLOCK_BYTES as usize) {
        if sequence >= needed_end && header.read_frame(file, &mut frame, sequence)?.is_some() {
            needed_end = sequence + padded(frame.len());
        }
    }
    let free = (pending.start + header.capacity).saturating_sub(needed_end);
    let (position, fitting) = header.locate(needed_end, free as usize);
    file.deallocate(position, fitting as u64)?;
    file.deallocate(RING_START, free - fitting as u64)?;
    file.sync_data()
}

struct Replay<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    /// An operator's copy of a partition's directory has the same ids.
    partitions: BTreeMap<(Uuid, PartitionIndex), Vec<PathBuf>>,
    /// Why the topic id of a directory with this partition number is unknown.
    unidentified: BTreeMap<PartitionIndex, LogError>,
    written: BTreeSet<PathBuf>,
    /// Segments that retention has removed, perhaps not durably.
    removed: BTreeSet<PathBuf>,
    result: Replayed,
}

impl<'a> Replay<'a> {
    fn new(disk: &'a dyn Disk, dir: &'a Path) -> Result<Replay<'a>, LogError> {
        let (partitions, unidentified, written, removed, result) = Default::default();
        let mut replay = Replay { disk, dir, partitions, unidentified, written, removed, result };
        for (id, path) in log_dir::partitions(disk, dir)? {
            match read_topic_id(disk, &path) {
                Ok(Some(topic_id)) => replay.partitions.entry((topic_id, id.partition)).or_default().push(path),
                // A log has no entries before this file is synced.
                Ok(None) => {}
                Err(error) if error.is_damage() => drop(replay.unidentified.insert(id.partition, error)),
                Err(error) => return Err(error),
            }
        }
        Ok(replay)
    }

    fn run(mut self, file: &dyn DiskFile, header: Header) -> Result<Replayed, LogError> {
        let path = self.dir.join(FILE);
        let volume = self.disk.volume(self.dir).context("open the volume of", self.dir)?;
        let length = file.len().context("measure", &path)?;
        if length.saturating_sub(RING_START) < header.prepared {
            self.result.note_damage(|| format!("the file is cut short at {length} bytes"));
        }
        let end = header.tail + header.capacity.min(length);
        let (mut sequence, mut first_invalid, mut frame) = (header.tail, None, Vec::new());
        while sequence < end {
            let read = header.read_frame(file, &mut frame, sequence);
            if read.as_ref().is_err_and(is_unreadable) {
                self.result.note_damage(|| format!("the block at sequence number {sequence} cannot be read"));
            }
            let Some(round) = unless_unreadable(read).read_context(&path)? else {
                first_invalid.get_or_insert(sequence);
                sequence += BLOCK_BYTES;
                continue;
            };
            if let Some(invalid) = first_invalid.filter(|invalid| *invalid < round) {
                self.result.note_damage(|| format!("the frame at sequence number {invalid} is damaged"));
            }
            match self.apply_frame(&frame) {
                Err(error) if error.is_no_space() => {
                    self.sync(&*volume)?;
                    release_space(file, header, sequence..end).context("release space of", &path)?;
                    self.apply_frame(&frame)?;
                }
                applied => applied?,
            }
            sequence += padded(frame.len());
        }
        self.result.segments = self.written.len();
        self.sync(&*volume)?;
        Ok(self.result)
    }

    fn sync(&self, volume: &dyn DiskVolume) -> Result<(), LogError> {
        let paths: Vec<PathBuf> = self.written.iter().chain(&self.removed).cloned().collect();
        Ok(sync_segments(self.disk, volume, self.dir, &paths)?)
    }

    fn apply_frame(&mut self, frame: &[u8]) -> Result<(), LogError> {
        let mut content = &frame[FRAME_HEADER_BYTES..];
        while let Some((entry, batches)) = Entry::take(&mut content) {
            self.apply(&entry, batches)?;
        }
        Ok(())
    }

    fn apply(&mut self, entry: &Entry, batches: &[u8]) -> Result<(), LogError> {
        let Entry { segment, first, .. } = entry;
        let Some(dirs) = self.partitions.get(&(segment.topic_id, segment.partition)) else {
            if let Some(error) = self.unidentified.get(&segment.partition) {
                self.result.note_damage(|| error.to_string());
            }
            return Ok(());
        };
        for path in dirs.iter().map(|dir| name::path(dir, segment.base_offset, name::LOG)) {
            let Some(file) = open(self.disk, &path)? else {
                self.removed.insert(path);
                continue;
            };
            if file.len().context("measure", &path)? < first.position {
                let (path, offset, epoch) = (path.display(), first.offset, first.leader_epoch);
                self.result
                    .note_damage(|| format!("{path} lacks the records before offset {offset} of leader epoch {epoch}"));
                continue;
            }
            // A write that ends within an uncached page waits for that page, which would be one read for each entry.
            file.prefetch(first.position..(first.position + batches.len() as u64).next_multiple_of(PREFETCH_BYTES));
            let deletion = Cause::Copied.permit(first.offset..name::OFFSET_MAX, &path)?;
            deletion.overwrite(&*file, batches, first.position).context("write", &path)?;
            self.result.bytes += batches.len() as u64;
            self.written.insert(path);
        }
        Ok(())
    }
}
