//! Makes a log durable without blocking its appends.
//!
//! 1. The log's writer calls [`Log::take_sync`], which moves everything that is unsynced into a [`SyncWork`].
//! 2. Another thread passes that to [`Journal::commit`], or syncs the files themselves with [`SyncWork::run`].
//! 3. [`Log::synced`] advances the synced offset, and allows the next sync.
//!
//! A log has at most one sync in flight. So everything before the bytes of a sync is already durable. Only what a
//! roll has closed may be synced beside it (`closed_files.rs`).

pub(crate) mod close;
pub(crate) mod closed_files;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use stream_disk::throttle::DiskThrottle;
use stream_disk::{Disk, DiskFile, DiskVolume, is_no_space};
use stream_types::{Offset, PartitionIndex};

use crate::error::{Context, DiskError, LogError};
use crate::files::held_dir::HeldDir;
use crate::files::name;
use crate::files::parallel::{Threads, try_map};
use crate::files::partition_metadata;
use crate::journal::{ENTRY_BYTES_MAX, Entry, FirstBatch, Journal, JournalWork, SegmentId};
use crate::log::Log;
use crate::read::reader::LogReader;
use crate::segment::Segment;
use crate::sync::closed_files::{ClosedFiles, ClosedSync};

/// Files of one log that may be open because they are not synced.
pub(crate) const UNSYNCED_FILES_MAX: usize = 128;

/// From this many logs on, the whole volume is synced instead of each file, if that reports write errors.
pub const LOGS_WORTH_A_VOLUME_SYNC: usize = 64;

/// What has been written and not been synced.
#[derive(Debug, Default)]
pub(crate) struct Dirty {
    /// Files that are complete: closed segments, indexes, snapshots.
    pub(crate) files: Vec<Arc<dyn DiskFile>>,
    /// More of them, which an acknowledgement does not need.
    pub(crate) closed: Option<ClosedFiles>,
    /// The sync that has taken such files, until its success is reported.
    pub(crate) closed_sync: Option<Arc<ClosedSync>>,
    /// The active segment's file.
    pub(crate) active: bool,
    /// Where its unsynced part begins, if only appends have changed it.
    pub(crate) first_unsynced: Option<FirstBatch>,
    /// `partition.metadata`.
    metadata: bool,
    /// The epoch checkpoint is to be written with the next sync.
    pub(crate) epochs: bool,
    /// The epoch checkpoint lacks some leader epochs. Recovery reads them from the active segment's batches, so
    /// writing it can wait until that segment is closed.
    pub(crate) epochs_changed: bool,
    /// The partition's directory.
    pub(crate) dir: bool,
    /// The log directory.
    pub(crate) parent_dir: bool,
    /// A [`SyncWork`] was taken, and its result has not been reported.
    pub(crate) in_flight: bool,
    /// The names of all segments are durable.
    pub(crate) is_dir_synced: bool,
    /// There was no space for the epoch checkpoint; batches have the epochs too.
    epochs_waiting: Arc<AtomicBool>,
}

impl Dirty {
    /// Marks a new directory and its files as unsynced.
    pub(crate) fn creation(&mut self) {
        self.metadata = true;
        self.active = true;
        self.dir = true;
        self.parent_dir = true;
    }

    /// The state of a log that is completely durable. A sync that is `in_flight` still has to be reported.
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
        self.epochs |= std::mem::take(&mut self.epochs_changed) || self.epochs_waiting.load(Ordering::Relaxed);
    }

    /// Up to which segment boundary the epochs and the producer snapshots are durable, in a log that is synced up to `synced`. A roll
    /// leaves them to the next sync.
    pub(crate) fn durable_state_end(&self, synced: Offset) -> Offset {
        if self.epochs_waiting.load(Ordering::Relaxed) {
            return Offset::ZERO;
        }
        let is_settled = self.is_rest_clean() && !self.in_flight && self.closed_sync.is_none();
        if is_settled { synced } else { synced.plus(-1) }
    }

    /// Makes the closed files a part of the next sync like any other.
    pub(crate) fn include_closed(&mut self) {
        if let Some(closed) = self.closed.take() {
            self.files.extend(closed.files);
        }
    }

    fn open_files(&self) -> usize {
        self.files.len() + self.closed.as_ref().map_or(0, |closed| closed.files.len())
    }

    /// Clears the marks once a [`SyncWork`] has taken everything over. Later changes belong to the next sync.
    fn start_sync(&mut self) {
        assert!(self.open_files() == 0, "the sync has taken the files");
        self.in_flight = true;

        self.active = false;
        self.first_unsynced = None;
        self.metadata = false;
        self.epochs = false;
        self.dir = false;
        self.parent_dir = false;
    }

    fn is_clean(&self) -> bool {
        !self.active && self.is_rest_clean()
    }

    /// Whether nothing but the active segment needs a sync.
    fn is_rest_clean(&self) -> bool {
        self.files.is_empty() && self.closed.is_none() && !(self.metadata || self.epochs || self.dir || self.parent_dir)
    }
}

/// An open `partition.metadata`.
type MetadataFile = Arc<dyn DiskFile>;

/// Files and directories to sync. Report success to [`Log::synced`], and failure to [`Log::set_offline`].
///
/// Never retry it: after a failed fsync the kernel has dropped the data.
#[derive(Debug)]
pub struct SyncWork {
    /// The log is durable up to here once the work is done.
    pub up_to: Offset,
    disk: Arc<dyn Disk>,
    dir: Arc<Path>,
    /// The partition's directory, if names in it or its epoch checkpoint have changed.
    held_dir: Option<HeldDir>,
    files: Vec<Arc<dyn DiskFile>>,
    closed: Option<Arc<ClosedSync>>,
    /// The segment instead of its file, so that a queued sync holds no file descriptor.
    active: Option<Arc<Segment>>,
    /// The new content of the epoch checkpoint.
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

    /// The throttle of the log directory.
    pub fn throttle(&self) -> Option<&Arc<DiskThrottle>> {
        match self.journal() {
            Some(journal) => journal.throttle(),
            None => self.disk.throttle(&self.dir),
        }
    }

    /// The size of the appends, if they are too large for a journal.
    pub fn large_bytes(&self) -> Option<u64> {
        if self.unsynced_bytes > ENTRY_BYTES_MAX as u64 { Some(self.unsynced_bytes) } else { None }
    }

    /// Syncs the log's own files. This blocks the caller, but not the log.
    pub fn run(&self) -> io::Result<()> {
        self.try_run().map_err(io::Error::from)
    }

    /// Syncs what the batches need to survive a crash. Returns the rest, which the caller has to run too.
    pub fn run_for_batches(&self) -> io::Result<Option<Arc<ClosedSync>>> {
        self.sync_batches()?;
        Ok(self.closed.clone())
    }

    /// Whether the log is still in the directory that it was in when the work was taken.
    pub fn is_where(&self, reader: &LogReader) -> bool {
        self.dir == reader.dir()
    }

    /// Closes the files and the directory: the whole volume will be synced, while no partition comes or goes.
    pub(crate) fn without_files(mut self) -> SyncWork {
        assert!(self.closed.is_none(), "the closed files are among the others");
        self.files.clear();
        self.active = None;
        self.journal = None;
        self.held_dir = None;
        self.needs_volume = true;
        self
    }

    /// Syncs many logs by syncing their file system. That is far faster for thousands of files, and slower for a few.
    /// Report the result to each log.
    pub fn run_together<'a>(
        works: impl IntoIterator<Item = &'a SyncWork>,
        volume: &dyn DiskVolume,
        threads: Threads<'_>,
    ) -> io::Result<()> {
        let write = |work: &'a SyncWork| io::Result::Ok(work.write_epochs()?.map(|path| (work, path)));
        let written = try_map(threads, works.into_iter().collect(), write)?;
        let epochs: Vec<_> = written.into_iter().flatten().collect();

        volume.sync_all()?;
        if epochs.is_empty() {
            return Ok(());
        }

        // The new epoch checkpoints are durable now, so a crash during the renames leaves an old or a new one intact.
        try_map(threads, epochs, |(work, path)| work.disk.rename(&path, &work.dir.join(name::EPOCH_CHECKPOINT)))?;
        volume.sync_all()
    }

    /// Writes the epoch checkpoint to a temporary file. Returns `None` if it is unchanged, or if the disk is full.
    fn write_epochs(&self) -> io::Result<Option<PathBuf>> {
        let Some(epochs) = &self.epochs else { return Ok(None) };

        // After a recovery every log offers its epochs, and few have changed. The volume's sync covers a file that stays.
        let stored = self.disk.read(&self.dir.join(name::EPOCH_CHECKPOINT), epochs.len() + 1);
        if stored.is_ok_and(|stored| stored == epochs.as_bytes()) {
            return Ok(None);
        }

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
        if let Some(closed) = &self.closed {
            closed.try_run()?;
        }
        self.sync_batches()
    }

    fn sync_batches(&self) -> Result<(), DiskError> {
        assert!(!self.needs_volume, "what has no files is synced with its volume");

        for file in &self.files {
            file.sync_data().context("sync a file in", &self.dir)?;
        }
        if let Some(segment) = &self.active {
            segment.sync().context("sync", &segment.log_path())?;
        }

        // A new file survives a crash only if its name does, and the name of its directory.
        if let Some(dir) = &self.held_dir {
            self.sync_partition_dir(dir)?;
        }
        if self.sync_parent
            && let Some(parent) = self.dir.parent()
        {
            self.disk.sync_dir(parent).context("sync", parent)?;
        }
        Ok(())
    }

    fn sync_partition_dir(&self, dir: &HeldDir) -> Result<(), DiskError> {
        if let Some(epochs) = &self.epochs {
            match dir.replace(name::EPOCH_CHECKPOINT, epochs.as_bytes()) {
                // A full disk must not fail the sync of the records. The next sync retries.
                Err(error) if error.is_no_space() => self.epochs_waiting.store(true, Ordering::Relaxed),
                // Replacing a file syncs its directory too.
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

    /// Takes the work that makes all appends so far durable.
    ///
    /// Returns `None` if nothing is unsynced, if a sync is in flight, if the log is offline, or for lack of file
    /// descriptors. So that is no evidence of durability.
    pub fn take_sync(&mut self) -> Option<SyncWork> {
        self.try_take_sync().ok()?
    }

    /// The same for a caller that relies on the sync. A lack of descriptors is an error that leaves the log online.
    pub(crate) fn try_take_sync(&mut self) -> Result<Option<SyncWork>, DiskError> {
        if !self.needs_sync() || self.check_online().is_err() {
            return Ok(None);
        }

        // The only step that can fail comes first, so that a failure leaves everything marked as unsynced.
        let (metadata, held_dir) = match self.open_unsynced() {
            Ok(open) => open,
            Err(error) if error.is_no_space() => return Err(error),
            Err(error) => {
                self.set_offline(&error.to_string());
                return Err(error);
            }
        };
        self.dirty.files.extend(metadata);
        self.dirty.epochs |= self.dirty.epochs_waiting.swap(false, Ordering::Relaxed);

        // Decide this before the files are taken. Without them, the appends would seem to be all that is unsynced.
        let journal = self.journal_work();
        let closed = self.take_closed_sync();

        let view = self.reader.view.read();
        let mut work = SyncWork { journal, closed, ..self.directory_work(view.end.offset, held_dir) };
        work.files = std::mem::take(&mut self.dirty.files);
        if self.dirty.active {
            work.active = Some(Arc::clone(&self.active.segment));
        }
        if let Some(first) = self.dirty.first_unsynced {
            work.unsynced_bytes = view.end.position.saturating_sub(first.position);
        }
        if self.dirty.epochs {
            work.epochs = Some(view.epochs.to_text_without(self.unconfirmed_epoch));
        }
        drop(view);

        self.dirty.start_sync();
        Ok(Some(work))
    }

    /// Lets small appends become durable in the log directory's journal. [`Journal::release`] comes before the log is opened.
    pub fn share_journal(&mut self, journal: Arc<Journal>, partition: PartitionIndex) {
        self.journal = Some((journal, partition));
    }

    /// The journal entry that can replace this log's next fsync, if there is one.
    fn journal_work(&self) -> Option<JournalWork> {
        let (journal, partition) = self.journal.as_ref()?;
        let first = self.dirty.first_unsynced?;
        // Replay only writes bytes into existing segments. Any other change needs a sync of the log's own files.
        if !journal.is_enabled() || !self.dirty.active || !self.dirty.is_rest_clean() {
            return None;
        }

        let segment = &self.active.segment;
        let length = usize::try_from(segment.size() - first.position).ok()?;
        if length > ENTRY_BYTES_MAX {
            return None;
        }

        let id = SegmentId { topic_id: self.reader.topic_id, partition: *partition, base_offset: segment.base_offset };
        let entry = Entry { segment: id, first, length };
        Some(JournalWork { journal: Arc::clone(journal), segment: Arc::clone(segment), entry })
    }

    /// Adds what was appended since `work` was taken, if the journal can take both. `work` must not have started.
    pub fn extend_sync(&mut self, work: &mut SyncWork) {
        let Some(taken) = &mut work.journal else { return };
        let Some(newer) = self.journal_work() else { return };

        // An entry is one range of one segment.
        let taken_end = taken.entry.first.position + taken.entry.length as u64;
        let is_contiguous = Arc::ptr_eq(&taken.segment, &newer.segment) && taken_end == newer.entry.first.position;
        if !is_contiguous || taken.entry.length + newer.entry.length > ENTRY_BYTES_MAX {
            return;
        }

        // This is safe even if the journal declines the work, because its own fsync covers the same segment.
        taken.entry.length += newer.entry.length;
        work.up_to = self.log_end();
        self.dirty.active = false;
        self.dirty.first_unsynced = None;
    }

    /// Makes sure that the journal never replays into the segments up to this base offset, which are about to get other content.
    pub(crate) fn release_journal(&self, last: Offset) -> Result<(), LogError> {
        let Some((journal, partition)) = &self.journal else { return Ok(()) };
        journal.release_segments(self.reader.topic_id, *partition, Offset::ZERO..=last)
    }

    /// Whether the directory should be synced ahead of the next roll, which would otherwise wait for that. Only a log
    /// whose appends are never synced needs this.
    pub fn needs_names(&self) -> bool {
        let is_near = self.active.segment.size() >= self.config.segment_bytes_max / 8;
        is_near && !self.dirty.is_dir_synced && !self.dirty.in_flight
    }

    /// Work that makes the names of the segments durable, and nothing that is in them.
    pub fn take_names(&mut self) -> Option<SyncWork> {
        self.check_online().ok()?;

        // If this fails, the next roll syncs the directory itself.
        let held_dir = HeldDir::open(&**self.disk(), self.dir()).ok()?;
        let work = self.directory_work(self.reader.batches_synced_offset(), Some(held_dir));

        self.dirty.in_flight = true;
        self.dirty.dir = false;
        self.dirty.parent_dir = false;
        Some(work)
    }

    /// Work that syncs directories, and no file in them.
    fn directory_work(&self, up_to: Offset, held_dir: Option<HeldDir>) -> SyncWork {
        SyncWork {
            up_to,
            disk: Arc::clone(&self.reader.disk),
            dir: Arc::clone(&self.dir),
            held_dir,
            files: Vec::new(),
            closed: None,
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
        let disk = &**self.disk();
        let needs_dir = self.dirty.dir || self.dirty.epochs || self.dirty.epochs_waiting.load(Ordering::Relaxed);

        let metadata = if self.dirty.metadata { Some(partition_metadata::open(disk, self.dir())?) } else { None };
        let held_dir = if needs_dir { Some(HeldDir::open(disk, self.dir())?) } else { None };
        Ok((metadata, held_dir))
    }

    /// Whether a sync is in flight.
    pub fn is_syncing(&self) -> bool {
        self.dirty.in_flight
    }

    /// Lowers the synced offset before the log is truncated to `offset`.
    pub fn forget_synced(&mut self, offset: Offset) {
        let mut view = self.reader.view.write();
        view.lower_synced(offset);
    }

    /// Whether so many unsynced files are open that the log needs a sync, whatever its flush policy.
    pub fn holds_many_files(&self) -> bool {
        self.dirty.open_files() >= UNSYNCED_FILES_MAX
    }

    /// Whether any file is open only because it is unsynced.
    pub fn holds_files(&self) -> bool {
        self.dirty.open_files() > 0
    }

    /// Records that the sync in flight has succeeded. `up_to` is [`SyncWork::up_to`].
    pub fn synced(&mut self, up_to: Offset) {
        self.dirty.in_flight = false;
        // A segment that was created during the sync is not covered by it.
        self.dirty.is_dir_synced = !self.dirty.dir;
        self.reader.note_synced(up_to);
        self.closed_synced();
    }

    /// Syncs everything now, on this thread.
    pub fn sync_now(&mut self) -> Result<(), DiskError> {
        self.finish_closed_sync()?;
        while let Some(work) = self.try_take_sync()? {
            if let Err(error) = work.try_run() {
                self.set_offline(&error.to_string());
                return Err(error);
            }
            self.synced(work.up_to);
        }
        Ok(())
    }
}
