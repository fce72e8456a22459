//! Making the log durable: what to sync is taken from the log on its own thread, and synced on
//! another.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use stream_types::{Offset, PartitionIndex};

use crate::disk::throttle::DiskThrottle;
use crate::disk::{Disk, DiskFile, DiskVolume};
use crate::error::{Context, DiskError, LogError, is_no_space};
use crate::held_dir::HeldDir;
use crate::journal::{ENTRY_BYTES_MAX, Entry, FirstBatch, Journal, JournalWork, SegmentId};
use crate::log::Log;
use crate::name;
use crate::partition_metadata;
use crate::reader::LogReader;
use crate::segment::Segment;

/// Files of one log that may be open because they are not synced.
pub(crate) const UNSYNCED_FILES_MAX: usize = 128;

/// From this many logs on, the whole volume is synced instead of each file, where that tells of write errors.
pub const LOGS_WORTH_A_VOLUME_SYNC: usize = 64;

/// What has been written and not been synced.
#[derive(Debug, Default)]
pub(crate) struct Dirty {
    /// Files that nobody writes to any more: closed segments, indexes, snapshots.
    pub(crate) files: Vec<Arc<dyn DiskFile>>,
    /// The active segment's file.
    pub(crate) active: bool,
    /// Where its unsynced part begins, if only appends have changed it.
    pub(crate) first_unsynced: Option<FirstBatch>,
    /// `partition.metadata`.
    metadata: bool,
    /// The epoch checkpoint is to be written with the next sync.
    pub(crate) epochs: bool,
    /// There are epochs that the checkpoint does not have. Batches have them too, so that this can wait until
    /// recovery would no longer look at those: until the segment is closed.
    pub(crate) epochs_changed: bool,
    pub(crate) dir: bool,
    pub(crate) parent_dir: bool,
    pub(crate) in_flight: bool,
    /// The names of all segments are durable.
    pub(crate) is_dir_synced: bool,
    /// There was no space for the epoch checkpoint; batches have the epochs too.
    epochs_waiting: Arc<AtomicBool>,
}

impl Dirty {
    /// A new directory, and the files in it.
    pub(crate) fn creation(&mut self) {
        self.metadata = true;
        self.active = true;
        self.dir = true;
        self.parent_dir = true;
    }

    /// Everything is durable. What is still being synced has not been reported.
    pub(crate) fn synced(in_flight: bool) -> Dirty {
        Dirty { in_flight, is_dir_synced: true, ..Dirty::default() }
    }

    /// Notes a file that was created, renamed or removed.
    pub(crate) fn name_changed(&mut self) {
        self.dir = true;
        self.is_dir_synced = false;
    }

    /// Lets the next sync write the epoch checkpoint, if it has changed.
    pub(crate) fn save_epochs(&mut self) {
        self.epochs |= std::mem::take(&mut self.epochs_changed);
    }

    /// Up to which segment boundary the epochs and the producer snapshots are durable, in a log that is synced up to `synced`. A roll
    /// leaves them to the next sync.
    pub(crate) fn durable_state_end(&self, synced: Offset) -> Offset {
        if self.epochs_waiting.load(Ordering::Relaxed) {
            return Offset::ZERO;
        }
        if self.is_rest_clean() && !self.in_flight { synced } else { synced.plus(-1) }
    }

    fn is_clean(&self) -> bool {
        !self.active && self.is_rest_clean()
    }

    /// Whether nothing but the active segment needs a sync.
    fn is_rest_clean(&self) -> bool {
        self.files.is_empty() && !(self.metadata || self.epochs || self.dir || self.parent_dir)
    }
}

/// An open `partition.metadata`.
type MetadataFile = Arc<dyn DiskFile>;

/// Files and directories to sync. Once it has run, [`Log::synced`] has to be told; if it fails,
/// [`Log::set_offline`]. It must not run again after a failure.
#[derive(Debug)]
pub struct SyncWork {
    /// The log is durable up to here once the work is done.
    pub up_to: Offset,
    disk: Arc<dyn Disk>,
    dir: Arc<Path>,
    /// Open where names in it or its epoch checkpoint are to be made durable.
    held_dir: Option<HeldDir>,
    files: Vec<Arc<dyn DiskFile>>,
    /// Not its file: many logs may wait for their turn, and need no descriptor meanwhile.
    active: Option<Arc<Segment>>,
    epochs: Option<String>,
    epochs_waiting: Arc<AtomicBool>,
    sync_parent: bool,
    needs_volume: bool,
    /// Of the active segment, if only appends have changed it.
    unsynced_bytes: u64,
    pub(crate) journal: Option<JournalWork>,
}

impl SyncWork {
    /// The journal whose [`Journal::commit`] can do this work instead of [`SyncWork::run`].
    pub fn journal(&self) -> Option<&Arc<Journal>> {
        self.journal.as_ref().map(|work| &work.journal)
    }

    /// That of the log directory.
    pub fn throttle(&self) -> Option<&Arc<DiskThrottle>> {
        self.disk.throttle(&self.dir)
    }

    /// The size of the appends, if they are too large for a journal.
    pub fn large_bytes(&self) -> Option<u64> {
        Some(self.unsynced_bytes).filter(|bytes| *bytes > ENTRY_BYTES_MAX as u64)
    }

    /// Syncs. May take as long as the disk wants; does not hold up the log.
    pub fn run(&self) -> io::Result<()> {
        self.try_run().map_err(io::Error::from)
    }

    /// Whether the log is still in the directory that it was in when the work was taken.
    pub fn is_where(&self, reader: &LogReader) -> bool {
        self.dir == reader.dir()
    }

    /// Closes the files and the directory: the whole volume will be synced, while no partition comes or goes.
    pub(crate) fn without_files(mut self) -> SyncWork {
        self.files.clear();
        self.active = None;
        self.journal = None;
        self.held_dir = None;
        self.needs_volume = true;
        self
    }

    /// Does the work of many logs of one file system at once. With thousands of files that is far quicker than
    /// one after another, and with few slower. To be reported to each log as if it had run alone.
    pub fn run_together<'a>(works: impl IntoIterator<Item = &'a SyncWork>, volume: &dyn DiskVolume) -> io::Result<()> {
        let mut epochs = Vec::new();
        for work in works {
            if let Some(path) = work.write_epochs()? {
                epochs.push((work, path));
            }
        }
        volume.sync_all()?;
        if epochs.is_empty() {
            return Ok(());
        }
        for (work, path) in epochs {
            work.disk.rename(&path, &work.dir.join(name::EPOCH_CHECKPOINT))?;
        }
        volume.sync_all()
    }

    /// Writes the epoch checkpoint beside its place; where, if there was one to write, and space.
    fn write_epochs(&self) -> io::Result<Option<PathBuf>> {
        let Some(epochs) = &self.epochs else { return Ok(None) };
        let path = self.dir.join(format!("{}.tmp", name::EPOCH_CHECKPOINT));
        match self.disk.create(&path).and_then(|file| file.write_at(epochs.as_bytes(), 0)) {
            Ok(()) => Ok(Some(path)),
            Err(error) if is_no_space(&error) => {
                self.epochs_waiting.store(true, Ordering::Relaxed);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn try_run(&self) -> Result<(), DiskError> {
        assert!(!self.needs_volume, "what has no files is synced with its volume");
        for file in &self.files {
            file.sync_data().context("sync a file in", &self.dir)?;
        }
        if let Some(segment) = &self.active {
            segment.sync().context("sync", &segment.log_path())?;
        }
        if let Some(dir) = &self.held_dir {
            self.sync_held(dir)?;
        }
        if self.sync_parent
            && let Some(parent) = self.dir.parent()
        {
            self.disk.sync_dir(parent).context("sync", parent)?;
        }
        Ok(())
    }

    fn sync_held(&self, dir: &HeldDir) -> Result<(), DiskError> {
        if let Some(epochs) = &self.epochs {
            match dir.replace(name::EPOCH_CHECKPOINT, epochs.as_bytes()) {
                Err(error) if error.is_no_space() => self.epochs_waiting.store(true, Ordering::Relaxed),
                result => return result,
            }
        }
        dir.sync()
    }
}

impl Log {
    /// Whether [`Log::take_sync`] would return work.
    pub fn needs_sync(&self) -> bool {
        !self.dirty.in_flight && !self.dirty.is_clean()
    }

    /// What has to be synced for everything appended so far to be durable. `None` if nothing has, if
    /// earlier work has not been reported as done, or if the log is offline.
    pub fn take_sync(&mut self) -> Option<SyncWork> {
        if !self.needs_sync() || self.check_online().is_err() {
            return None;
        }
        let (metadata, held_dir) = match self.open_unsynced() {
            Ok(open) => open,
            // Too many open files: the next call may find fewer.
            Err(error) if error.is_no_space() => return None,
            Err(error) => {
                self.set_offline(&error.to_string());
                return None;
            }
        };
        self.dirty.files.extend(metadata);
        let epochs_waiting = Arc::clone(&self.dirty.epochs_waiting);
        self.dirty.epochs |= epochs_waiting.swap(false, Ordering::Relaxed);
        let view = self.reader.view.read();
        let work = SyncWork {
            journal: self.journal_work(),
            files: std::mem::take(&mut self.dirty.files),
            active: self.dirty.active.then(|| Arc::clone(&self.active.segment)),
            unsynced_bytes: self
                .dirty
                .first_unsynced
                .map_or(0, |first| view.end.position.saturating_sub(first.position)),
            epochs: self.dirty.epochs.then(|| view.epochs.to_text()),
            ..self.sync_of_names(view.end.offset, held_dir)
        };
        drop(view);
        let Dirty { is_dir_synced, epochs_changed, .. } = self.dirty;
        self.dirty = Dirty { in_flight: true, is_dir_synced, epochs_changed, epochs_waiting, ..Dirty::default() };
        Some(work)
    }

    /// Lets small appends become durable in the log directory's journal. [`Journal::release`] comes before the log is opened.
    pub fn share_journal(&mut self, journal: Arc<Journal>, partition: PartitionIndex) {
        self.journal = Some((journal, partition));
    }

    fn journal_work(&self) -> Option<JournalWork> {
        let (journal, partition) = self.journal.as_ref().filter(|(journal, _)| journal.is_enabled())?;
        let first = self.dirty.first_unsynced.filter(|_| self.dirty.active && self.dirty.is_rest_clean())?;
        let segment = Arc::clone(&self.active.segment);
        let length =
            usize::try_from(segment.size() - first.position).ok().filter(|length| *length <= ENTRY_BYTES_MAX)?;
        let id = SegmentId { topic_id: self.reader.topic_id, partition: *partition, base_offset: segment.base_offset };
        Some(JournalWork { journal: Arc::clone(journal), segment, entry: Entry { segment: id, first, length } })
    }

    /// Adds what was appended since `work` was taken, if the journal can take both. `work` must not have started.
    pub fn extend_sync(&mut self, work: &mut SyncWork) {
        let (Some(taken), Some(more)) = (&mut work.journal, self.journal_work()) else { return };
        let is_next = Arc::ptr_eq(&taken.segment, &more.segment)
            && taken.entry.first.position + taken.entry.length as u64 == more.entry.first.position;
        if is_next && taken.entry.length + more.entry.length <= ENTRY_BYTES_MAX {
            taken.entry.length += more.entry.length;
            work.up_to = self.log_end();
            (self.dirty.active, self.dirty.first_unsynced) = (false, None);
        }
    }

    /// Makes sure that the journal never replays into the segments up to this base offset, which are about to get other content.
    pub(crate) fn release_journal(&self, last: Offset) -> Result<(), LogError> {
        let Some((journal, partition)) = &self.journal else { return Ok(()) };
        journal.release_segments(self.reader.topic_id, *partition, Offset::ZERO..=last)
    }

    /// Whether the next segment is near and the names of those that there are may not survive a crash: beginning one would wait for the
    /// disk. Where everything is synced soon anyway this is never so.
    pub fn needs_names(&self) -> bool {
        let is_near = self.active.segment.size() >= self.config.segment_bytes_max / 8;
        is_near && !self.dirty.is_dir_synced && !self.dirty.in_flight
    }

    /// Work that makes the names of the segments durable, and nothing that is in them.
    pub fn take_names(&mut self) -> Option<SyncWork> {
        self.check_online().ok()?;
        // What cannot be opened now is opened where the next segment begins.
        let held_dir = HeldDir::open(&**self.disk(), self.dir()).ok()?;
        let work = self.sync_of_names(self.reader.synced_offset(), Some(held_dir));
        (self.dirty.in_flight, self.dirty.dir, self.dirty.parent_dir) = (true, false, false);
        Some(work)
    }

    /// Syncs directories and no file in them.
    fn sync_of_names(&self, up_to: Offset, held_dir: Option<HeldDir>) -> SyncWork {
        SyncWork {
            up_to,
            disk: Arc::clone(&self.reader.disk),
            dir: Arc::clone(&self.dir),
            held_dir,
            files: Vec::new(),
            active: None,
            epochs: None,
            epochs_waiting: Arc::clone(&self.dirty.epochs_waiting),
            sync_parent: self.dirty.parent_dir,
            needs_volume: false,
            unsynced_bytes: 0,
            journal: None,
        }
    }

    /// `partition.metadata` and the log's directory, as far as they have to be synced.
    fn open_unsynced(&self) -> Result<(Option<MetadataFile>, Option<HeldDir>), DiskError> {
        let metadata = self.dirty.metadata.then(|| partition_metadata::open(&**self.disk(), self.dir())).transpose()?;
        let needs_dir = self.dirty.dir || self.dirty.epochs || self.dirty.epochs_waiting.load(Ordering::Relaxed);
        let held_dir = needs_dir.then(|| HeldDir::open(&**self.disk(), self.dir())).transpose()?;
        Ok((metadata, held_dir))
    }

    /// Whether earlier work has not been reported as done.
    pub fn is_syncing(&self) -> bool {
        self.dirty.in_flight
    }

    /// Counts no more than what is below `offset` as durable: what comes after it is about to be cut off.
    pub fn forget_synced(&mut self, offset: Offset) {
        let mut view = self.reader.view.write();
        view.synced = view.synced.min(offset);
    }

    /// Whether so many files wait to be synced that those who sync nothing should.
    pub fn holds_many_files(&self) -> bool {
        self.dirty.files.len() >= UNSYNCED_FILES_MAX
    }

    /// Whether files are open for nothing but to be synced.
    pub fn holds_files(&self) -> bool {
        !self.dirty.files.is_empty()
    }

    /// Says that the work whose `up_to` this is has succeeded.
    pub fn synced(&mut self, up_to: Offset) {
        self.dirty.in_flight = false;
        self.dirty.is_dir_synced = !self.dirty.dir;
        self.reader.note_synced(up_to);
    }

    /// Syncs everything now, on this thread.
    pub fn sync_now(&mut self) -> Result<(), DiskError> {
        while let Some(work) = self.take_sync() {
            if let Err(error) = work.try_run() {
                self.set_offline(&error.to_string());
                return Err(error);
            }
            self.synced(work.up_to);
        }
        Ok(())
    }
}
