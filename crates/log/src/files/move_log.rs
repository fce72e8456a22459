//! Moving a log to another log directory: a copy grows there while the log is written to, and in the end the log goes on in it.
//!
//! - A copy's directory is marked as deleted until the copy has everything: whatever crash comes, the next start removes it.
//! - Segments are copied as far as they are published. One that was cut off, compacted or removed is another one from then on, and is
//!   copied anew.
//! - From the moment that the copy has the partition's name, nothing is written to the old directory any more. Should a crash leave
//!   both, the one that has moved more often is the partition ([`moves`]).

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use stream_disk::{Disk, read_exact, wait_for_descriptor};
use stream_types::Offset;

use crate::append::Undo;
use crate::dedup::snapshot;
use crate::delete::{Cause, remove_auxiliary};
use crate::error::{Context, LogError};
use crate::files::name;
use crate::files::partition_metadata;
use crate::integrity::dir_health::DirHealth;
use crate::log::{Active, Log};
use crate::producer::write_restore_point;
use crate::read::reader::LogReader;
use crate::segment::Segment;
use crate::sync::Dirty;
use crate::transaction::encode;

/// Bytes that are copied at once.
const PIECE_BYTES: u64 = 1024 * 1024;
/// Largest file beside a segment that is copied (bytes).
const BESIDE_BYTES_MAX: usize = 256 * 1024 * 1024;
const MOVES_BYTES_MAX: usize = 64;

/// A copy of a log in another log directory.
#[derive(Debug)]
pub struct LogCopy {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    segments: BTreeMap<Offset, Copied>,
    progress: Arc<CopyProgress>,
}

/// How far a copy has come, for those who ask meanwhile.
#[derive(Debug, Default)]
pub struct CopyProgress {
    reached: AtomicI64,
    bytes: AtomicU64,
}

#[derive(Debug)]
struct Copied {
    of: Arc<Segment>,
    bytes: u64,
    /// Closed, with all that stands beside it, and synced.
    is_whole: bool,
}

impl CopyProgress {
    /// Every record below is copied.
    pub fn reached(&self) -> Offset {
        Offset(self.reached.load(Ordering::Relaxed))
    }

    /// The copy's size.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl LogCopy {
    /// Begins an empty copy in `dir`, whose name says that it is deleted.
    pub fn begin(disk: &Arc<dyn Disk>, dir: PathBuf, progress: Arc<CopyProgress>) -> Result<LogCopy, LogError> {
        disk.create_dir(&dir).context("create", &dir)?;
        Ok(LogCopy { disk: Arc::clone(disk), dir, segments: BTreeMap::new(), progress })
    }

    /// Where it is, until the log goes on in it.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Copies what the log has and the copy lacks, while the log is written to; how many bytes that was. `go_on` is told of every piece
    /// and says whether to go on: `None` if not.
    pub fn catch_up(
        &mut self,
        reader: &LogReader,
        mut go_on: impl FnMut(u64) -> bool,
    ) -> Result<Option<u64>, LogError> {
        let (segments, end) = {
            let view = reader.view.read();
            (view.segments.clone(), view.end.offset)
        };
        self.forget_others(&segments)?;
        let mut bytes = 0;
        for (index, segment) in segments.iter().enumerate() {
            let next = segments.get(index + 1).map(|next| next.base_offset);
            let progress = Arc::clone(&self.progress);
            let mut left = segment.size();
            let mut tell = |bytes: u64| {
                // As if all records were equally large.
                left = left.saturating_sub(bytes);
                let records = next.unwrap_or(end).get() - segment.base_offset.get();
                let missing = (records as f64 * left as f64 / segment.size().max(1) as f64).ceil() as i64;
                progress.reached.store(segment.base_offset.get() + records - missing, Ordering::Relaxed);
                go_on(bytes)
            };
            match self.copy_segment(reader, segment, next, &mut tell) {
                Ok(Some(copied)) => bytes += copied,
                Ok(None) => return Ok(None),
                Err(error) if is_of_the_past(segment, &error) => {}
                Err(error) => return Err(error),
            }
        }
        self.progress.reached.store(end.get(), Ordering::Relaxed);
        Ok(Some(bytes))
    }

    /// Copies the rest, and makes the copy durable. The log stays as it is.
    ///
    /// # Errors
    /// When a disk refuses, or the log is offline.
    pub fn complete(&mut self, log: &Log) -> Result<(), LogError> {
        log.check_online()?;
        let (segments, end, epochs) = {
            let view = log.reader.view.read();
            (view.segments.clone(), view.end.offset, view.epochs.to_text())
        };
        self.forget_others(&segments)?;
        for (index, segment) in segments.iter().enumerate() {
            let next = segments.get(index + 1).map(|next| next.base_offset);
            self.copy_segment(&log.reader, segment, next, &mut |_| true)?;
        }
        if let Some(active) = segments.last() {
            self.copy_beside(&log.reader, active, end)?;
        }
        let moves = moves(&*self.disk, log.dir()).unwrap_or(0) + 1;
        if let Some(producers) = log.reader.snapshot(&Undo::new()) {
            self.write(&name::file(end, name::SNAPSHOT), &producers)?;
        }
        self.write(name::EPOCH_CHECKPOINT, epochs.as_bytes())?;
        self.write(name::MOVES, moves.to_string().as_bytes())?;
        if let Some(point) = log.reader.restore_point() {
            write_restore_point(&*self.disk, &self.dir, point)?;
        }
        if let Some(text) = log.reader.empty_offsets.text() {
            self.write(crate::retention::empty_offsets::FILE_NAME, text.as_bytes())?;
        }
        if let Some(Ok(samples)) = log.reader.has_deduplicated().then(|| wait_for_descriptor(|| log.sample_file())) {
            self.write(crate::dedup::sample_file::FILE_NAME, &samples)?;
            let path = log.dir().join(snapshot::FILE_NAME);
            if let Ok(ids) = wait_for_descriptor(|| log.disk().read(&path, snapshot::FILE_BYTES_MAX)) {
                self.write(snapshot::FILE_NAME, &ids)?;
            }
        }
        for file in [&*log.reader.tombstone_horizon, &log.reader.compacted_end, &*log.reader.last_gap] {
            if file.get() > Offset::ZERO {
                self.write(file.name, file.get().to_string().as_bytes())?;
            }
        }
        let holes = log.reader.view.read().holes_file().to_text();
        if !holes.is_empty() {
            self.write(name::HOLES, holes.as_bytes())?;
        }
        if log.reader.view.read().remote.has_start_file {
            self.write(name::REMOTE_START, log.reader.log_start().to_string().as_bytes())?;
        } else {
            remove_auxiliary(&*self.disk, &self.dir.join(name::REMOTE_START))?;
        }
        partition_metadata::write(&*self.disk, &self.dir, log.reader.topic_id)?;
        partition_metadata::open(&*self.disk, &self.dir)?.sync_data().context("sync a file in", &self.dir)?;
        self.disk.sync_dir(&self.dir).context("sync", &self.dir)?;
        self.progress.reached.store(end.get(), Ordering::Relaxed);
        Ok(())
    }

    /// Removes what was copied of segments that the log has no more.
    fn forget_others(&mut self, segments: &[Arc<Segment>]) -> Result<(), LogError> {
        let is_there = |copied: &Copied| segments.iter().any(|segment| Arc::ptr_eq(segment, &copied.of));
        let gone: Vec<Offset> =
            self.segments.iter().filter(|(_, copied)| !is_there(copied)).map(|(base_offset, _)| *base_offset).collect();
        for base_offset in gone {
            let deletion = Cause::Copied.permit(base_offset..name::OFFSET_MAX, &self.dir)?;
            deletion.remove_segment(&*self.disk, &self.dir, base_offset)?;
            remove_auxiliary(&*self.disk, &name::path(&self.dir, base_offset, name::SNAPSHOT))?;
            if let Some(copied) = self.segments.remove(&base_offset) {
                self.progress.bytes.fetch_sub(copied.bytes, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// Copies what is new of a segment, and syncs it; how many bytes that was, `None` when told to stop. A closed segment has
    /// a `next` one.
    fn copy_segment(
        &mut self,
        reader: &LogReader,
        segment: &Arc<Segment>,
        next: Option<Offset>,
        go_on: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Option<u64>, LogError> {
        let path = name::path(&self.dir, segment.base_offset, name::LOG);
        let known = self.segments.get(&segment.base_offset);
        if known.is_some_and(|copied| copied.is_whole) {
            return Ok(Some(0));
        }
        let target = if known.is_some() { self.disk.open(&path) } else { self.disk.create(&path) };
        let target = target.context("open", &path)?;
        let anew = || Copied { of: Arc::clone(segment), bytes: 0, is_whole: false };
        let copied = self.segments.entry(segment.base_offset).or_insert_with(anew);
        let (before, size) = (copied.bytes, segment.size());
        let mut buffer = Vec::new();
        while copied.bytes < size {
            let len = PIECE_BYTES.min(size - copied.bytes);
            buffer.resize(usize::try_from(len).unwrap_or(0), 0);
            let source = segment.file().context("open", &segment.log_path())?;
            read_exact(&*source, &mut buffer, copied.bytes).read_context(&segment.log_path())?;
            target.write_at(&buffer, copied.bytes).context("write", &path)?;
            copied.bytes += len;
            self.progress.bytes.fetch_add(len, Ordering::Relaxed);
            if !go_on(len) {
                return Ok(None);
            }
        }
        let new = copied.bytes - before;
        if new > 0 {
            // Retention goes by this time after a restart.
            if let Some(modified) = segment.modified() {
                target.set_modified(modified);
            }
            target.sync_data().context("sync", &path)?;
        }
        if let Some(end) = next {
            self.copy_beside(reader, segment, end)?;
            if let Some(copied) = self.segments.get_mut(&segment.base_offset) {
                copied.is_whole = true;
            }
        }
        Ok(Some(new))
    }

    /// Copies what stands beside a segment: its indexes, and the state of producers before it.
    fn copy_beside(&self, reader: &LogReader, segment: &Segment, end: Offset) -> Result<(), LogError> {
        let mut aborted = reader.find_aborts(segment.base_offset..end)?.entries;
        aborted.retain(|entry| entry.transaction.last_offset < end);
        if !aborted.is_empty() {
            self.write(&name::file(segment.base_offset, name::TXN_INDEX), &encode(&aborted))?;
        }
        let indexes = [
            (name::INDEX, segment.offset_index.to_bytes()),
            (name::TIME_INDEX, segment.time_index.to_bytes()),
            (name::SNAPSHOT, self.disk.read(&segment.path(name::SNAPSHOT), BESIDE_BYTES_MAX)),
        ];
        for (suffix, bytes) in indexes {
            match bytes {
                Ok(bytes) => self.write(&name::file(segment.base_offset, suffix), &bytes)?,
                // The first segment has no state before it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error).read_context(&segment.path(suffix))?,
            }
        }
        Ok(())
    }

    fn write(&self, name: &str, content: &[u8]) -> Result<(), LogError> {
        let path = self.dir.join(name);
        let file = self.disk.create(&path).context("create", &path)?;
        file.write_at(content, 0).context("write", &path)?;
        Ok(file.sync_data().context("sync", &path)?)
    }
}

/// Whether a segment is being cut off or replaced just now: the next time there is another one.
fn is_of_the_past(segment: &Segment, error: &LogError) -> bool {
    let LogError::Disk(error) = error else { return false };
    segment.is_retired() || error.source.kind() == io::ErrorKind::UnexpectedEof
}

/// How often the log in `dir` has moved to another log directory; `None` if its file is damaged.
pub fn moves(disk: &dyn Disk, dir: &Path) -> Option<u64> {
    match wait_for_descriptor(|| disk.read(&dir.join(name::MOVES), MOVES_BYTES_MAX)) {
        Ok(text) => String::from_utf8_lossy(&text).trim().parse().ok(),
        Err(error) => (error.kind() == io::ErrorKind::NotFound).then_some(0),
    }
}

impl Log {
    /// Whether a compaction is under way: until it ends, the log cannot go on elsewhere.
    pub fn is_compacting(&self) -> bool {
        self.is_compacting
    }

    /// Goes on in a copy that is complete, which gets the name `dir`, in the log directory with this health. Everything is durable
    /// then. Whether its name is: if not, the old directory has to stay.
    ///
    /// # Errors
    /// When the copy cannot get its name: the log goes on where it is.
    pub fn go_on_in(&mut self, copy: &LogCopy, dir: &Path, health: &Arc<DirHealth>) -> Result<bool, LogError> {
        assert!(!self.is_compacting, "a compaction writes to the directory that it began in");
        let disk = Arc::clone(self.disk());
        disk.rename(&copy.dir, dir).context("rename", &copy.dir)?;
        let log_dir = dir.parent().unwrap_or(dir);
        let synced = disk.sync_dir(log_dir);
        if let Err(error) = &synced {
            health.fail(&format!("sync {}: {error}", log_dir.display()));
        }
        let dir: Arc<Path> = dir.into();
        let moved = |segment: &Arc<Segment>| Arc::new(segment.moved_to(&dir));
        let before = {
            let mut view = self.reader.view.write();
            let segments = view.segments.iter().map(moved).collect();
            view.dir = Arc::clone(&dir);
            view.health = Some(Arc::clone(health));
            view.batches_synced = view.end.offset;
            view.synced = view.end.offset;
            view.synced_limit = crate::files::name::OFFSET_MAX;
            std::mem::replace(&mut view.segments, segments)
        };
        before.iter().for_each(|segment| segment.retire());
        self.reader.forget_hints();
        let active = self.reader.view.read().segments.last().map(Arc::clone).expect("a log has at least one segment");
        self.active = Active::new(active, self.active.created);
        // What is being synced in the old directory is reported all the same.
        self.dirty = Dirty::synced(self.dirty.in_flight);
        self.reader.checkpoint.lock().reset();
        self.sync_before_write = false;
        self.is_changed = true;
        self.dir = dir;
        Ok(synced.is_ok())
    }
}
