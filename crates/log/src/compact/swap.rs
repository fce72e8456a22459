//! The files of a new segment, and how they take the place of old ones whatever happens.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use stream_codec::batch::BatchHeader;
use stream_disk::{Disk, DiskFile};
use stream_types::Offset;

use super::origin;
use crate::delete::{Cause, remove_auxiliary};
use crate::error::{Context, DiskError, LogError};
use crate::files::held_dir::HeldDir;
use crate::files::name;
use crate::index::{Entry as _, OffsetEntry, TimeEntry};
use crate::segment::MaxTimestamp;
use crate::segment::scan::{Scanner, Step, WALK_CHUNK_BYTES};
use crate::transaction::{AbortedIndex, IndexEntry, encode, read_index};

/// Suffixes of a new segment's files; the log is the last, so that where it has a name, all have.
const SUFFIXES: [&str; 3] = [name::INDEX, name::TIME_INDEX, name::LOG];
/// Index entries are at least this far apart in an index that recovery writes (bytes).
const INTERVAL_BYTES: u32 = 4096;

/// A new segment's files, synced.
#[derive(Debug)]
pub(crate) struct Files {
    dir: HeldDir,
    pub(crate) base_offset: Offset,
    pub(crate) size: u64,
    pub(crate) log: Arc<dyn DiskFile>,
    pub(crate) offset_index: Arc<dyn DiskFile>,
    pub(crate) time_index: Arc<dyn DiskFile>,
    pub(crate) max_timestamp: Option<MaxTimestamp>,
}

impl Files {
    /// Writes and syncs the segment's `.txnindex`, if it needs one. It stays `.cleaned` until [`Files::install_txn_index`].
    pub(crate) fn write_txn_index(&self, entries: &[IndexEntry]) -> Result<(), DiskError> {
        if entries.is_empty() {
            return Ok(());
        }
        let name = self.name(name::TXN_INDEX, name::CLEANED);
        let (file, path) = (self.dir.create(&name)?, self.dir.path(&name));
        file.write_at(&encode(entries), 0).context("write", &path)?;
        file.sync_data().context("sync", &path)
    }

    pub(crate) fn install_txn_index(&self) -> Result<(), DiskError> {
        self.dir.rename(&self.name(name::TXN_INDEX, name::CLEANED), &self.name(name::TXN_INDEX, ""))
    }

    pub(crate) fn rename_to_swap(&self) -> Result<(), DiskError> {
        SUFFIXES
            .iter()
            .try_for_each(|suffix| self.dir.rename(&self.name(suffix, name::CLEANED), &self.name(suffix, name::SWAP)))
    }

    pub(crate) fn rename_to_final(&self) -> Result<(), DiskError> {
        SUFFIXES.iter().try_for_each(|suffix| self.dir.rename(&self.name(suffix, name::SWAP), &self.name(suffix, "")))
    }

    /// Takes back what [`Files::rename_to_swap`] has done: the log first, because the others mean nothing
    /// without it.
    pub(crate) fn remove(&self) -> Result<(), DiskError> {
        SUFFIXES.iter().rev().try_for_each(|suffix| self.dir.remove_if_there(&self.name(suffix, name::SWAP)))?;
        self.dir.remove_if_there(&self.name(name::TXN_INDEX, name::CLEANED))
    }

    fn name(&self, suffix: &str, state: &str) -> String {
        name::file(self.base_offset, &format!("{suffix}{state}"))
    }
}

/// Makes the indexes of a segment that is written or walked in one go.
#[derive(Debug)]
pub(crate) struct IndexBuilder {
    base_offset: Offset,
    interval_bytes: u32,
    offsets: Vec<u8>,
    times: Vec<u8>,
    unindexed: u64,
    indexed_timestamp: i64,
    max_timestamp: Option<MaxTimestamp>,
}

impl IndexBuilder {
    pub(crate) fn new(base_offset: Offset, interval_bytes: u32) -> IndexBuilder {
        IndexBuilder {
            base_offset,
            interval_bytes,
            offsets: Vec::new(),
            times: Vec::new(),
            unindexed: 0,
            indexed_timestamp: -1,
            max_timestamp: None,
        }
    }

    pub(crate) fn add(&mut self, header: &BatchHeader, position: u64) {
        let last_offset = header.last_offset();
        if header.max_timestamp > self.max_timestamp.map_or(-1, |max| max.timestamp) {
            self.max_timestamp = Some(MaxTimestamp { timestamp: header.max_timestamp, last_offset });
        }
        if self.unindexed > u64::from(self.interval_bytes) {
            let relative_offset = self.relative(last_offset);
            OffsetEntry { relative_offset, position: position as u32 }.encode(&mut self.offsets);
            self.add_time();
            self.unindexed = 0;
        }
        self.unindexed += header.size() as u64;
    }

    fn add_time(&mut self) {
        if let Some(max) = self.max_timestamp.filter(|max| max.timestamp > self.indexed_timestamp) {
            let relative_offset = self.relative(max.last_offset);
            TimeEntry { timestamp: max.timestamp, relative_offset }.encode(&mut self.times);
            self.indexed_timestamp = max.timestamp;
        }
    }

    fn relative(&self, offset: Offset) -> u32 {
        u32::try_from(offset.0 - self.base_offset.0).unwrap_or(u32::MAX)
    }

    /// Writes and syncs the index files of a log that is `size` bytes long.
    pub(crate) fn write(
        mut self,
        dir: &HeldDir,
        base_offset: Offset,
        log: Arc<dyn DiskFile>,
        size: u64,
        state: &str,
    ) -> Result<Files, DiskError> {
        self.add_time();
        let write = |suffix: &str, content: &[u8]| -> Result<Arc<dyn DiskFile>, DiskError> {
            let name = name::file(base_offset, &format!("{suffix}{state}"));
            let file = dir.create(&name)?;
            file.write_at(content, 0).context("write", &dir.path(&name))?;
            file.sync_data().context("sync", &dir.path(&name))?;
            Ok(file)
        };
        Ok(Files {
            dir: dir.clone(),
            base_offset,
            size,
            log,
            offset_index: write(name::INDEX, &self.offsets)?,
            time_index: write(name::TIME_INDEX, &self.times)?,
            max_timestamp: self.max_timestamp,
        })
    }
}

/// Completes or takes back replacements of segments that a crash has interrupted. Whether there were any.
pub(crate) fn finish_swaps(disk: &dyn Disk, dir: &Path, names: &[String]) -> Result<bool, LogError> {
    let mut swapped = BTreeSet::new();
    let mut has_leftovers = false;
    for file_name in names {
        let Some((offset, suffix)) = name::parse(file_name) else { continue };
        if suffix.ends_with(name::CLEANED) {
            remove_auxiliary(disk, &dir.join(file_name))?;
            has_leftovers = true;
        } else if suffix.ends_with(name::SWAP) {
            swapped.insert(offset);
            has_leftovers = true;
        }
    }
    for base_offset in swapped {
        finish_swap(disk, dir, names, base_offset)?;
        remove_auxiliary(disk, &name::path(dir, base_offset, &format!("{}{}", name::TXN_INDEX, name::SWAP)))?;
    }
    Ok(has_leftovers)
}

fn finish_swap(disk: &dyn Disk, dir: &Path, names: &[String], base_offset: Offset) -> Result<(), LogError> {
    let swap_path = name::path(dir, base_offset, &format!("{}{}", name::LOG, name::SWAP));
    let log_path = name::path(dir, base_offset, name::LOG);
    // Indexes are written anew from the log: which of their renames a crash has kept is not known.
    for suffix in [name::INDEX, name::TIME_INDEX] {
        remove_auxiliary(disk, &name::path(dir, base_offset, &format!("{suffix}{}", name::SWAP)))?;
    }
    let log = match disk.open(&swap_path) {
        Ok(log) => log,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            // Either nothing was replaced yet, and the old segment is whole, or the log has its name already.
            return match disk.open(&log_path) {
                Ok(log) => write_indexes(disk, dir, base_offset, log, &log_path).map(|_| ()),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                Err(error) => Err(error).context("open", &log_path)?,
            };
        }
        Err(error) => Err(error).context("open", &swap_path)?,
    };
    let end = end_of(&log, base_offset, &swap_path)?;
    if !origin::is_made_from_what_is_here(disk, dir, names, &log, base_offset..end)? {
        return Ok(remove_auxiliary(disk, &swap_path)?);
    }
    let replaced = base_offset..end.max(base_offset.plus(1));
    let deletion = Cause::Compaction { start: replaced.start, end: replaced.end }.permit(replaced.clone(), dir)?;
    let has_aborts = merge_txn_indexes(disk, dir, names, &log, &replaced)?;
    for file_name in names {
        let Some((offset, suffix)) = name::parse(file_name) else { continue };
        let is_merged = has_aborts && offset == base_offset && suffix == name::TXN_INDEX;
        if replaced.contains(&offset) && name::SEGMENT_SUFFIXES.contains(&suffix) && !is_merged {
            deletion.remove(disk, &dir.join(file_name))?;
        }
    }
    disk.sync_dir(dir).context("sync", dir)?;
    write_indexes(disk, dir, base_offset, log, &swap_path)?;
    deletion.rename(disk, &swap_path, &log_path).context("rename", &swap_path)?;
    disk.sync_dir(dir).context("sync", dir)?;
    Ok(())
}

/// Durably gives a new segment the entries that the old `.txnindex` files have for its markers; whether there are any. Apache Kafka
/// may have left them in a `.swap` file.
fn merge_txn_indexes(
    disk: &dyn Disk,
    dir: &Path,
    names: &[String],
    log: &Arc<dyn DiskFile>,
    replaced: &Range<Offset>,
) -> Result<bool, LogError> {
    let mut entries = Vec::new();
    for (offset, suffix) in names.iter().filter_map(|name| name::parse(name)) {
        if replaced.contains(&offset) && matches!(suffix.strip_prefix(name::TXN_INDEX), Some("" | name::SWAP)) {
            entries.extend(read_index(disk, &name::path(dir, offset, suffix))?);
        }
    }
    let (old, mut kept) = (AbortedIndex::new(entries), Vec::new());
    if old.all().is_empty() {
        return Ok(false);
    }
    let path = name::path(dir, replaced.start, name::TXN_INDEX);
    let mut scanner = Scanner::new(Arc::clone(log), 0, log.len().context("measure", &path)?, WALK_CHUNK_BYTES);
    while let Step::Batch(header) = scanner.step().read_context(&path)? {
        if header.attributes.is_control() && header.record_count > 0 {
            kept.extend_from_slice(old.get(header.base_offset..header.next_offset()));
        }
        scanner.skip(&header);
    }
    if !kept.is_empty() {
        disk.replace(&path, &encode(&kept)).context("replace", &path)?;
    }
    Ok(!kept.is_empty())
}

fn end_of(log: &Arc<dyn DiskFile>, base_offset: Offset, path: &Path) -> Result<Offset, LogError> {
    let len = log.len().context("measure", path)?;
    let mut scanner = Scanner::new(Arc::clone(log), 0, len, WALK_CHUNK_BYTES);
    let mut end = base_offset;
    loop {
        match scanner.step_checked().read_context(path)? {
            Step::Batch(header) => {
                end = header.next_offset();
                scanner.skip(&header);
            }
            Step::End => return Ok(end),
            Step::Bad(error) => {
                return Err(LogError::Malformed { path: path.to_owned(), reason: error.to_string() });
            }
        }
    }
}

fn write_indexes(
    disk: &dyn Disk,
    dir: &Path,
    base_offset: Offset,
    log: Arc<dyn DiskFile>,
    path: &Path,
) -> Result<Files, LogError> {
    let len = log.len().context("measure", path)?;
    let mut index = IndexBuilder::new(base_offset, INTERVAL_BYTES);
    let mut scanner = Scanner::new(Arc::clone(&log), 0, len, WALK_CHUNK_BYTES);
    while let Step::Batch(header) = scanner.step().read_context(path)? {
        index.add(&header, scanner.position());
        scanner.skip(&header);
    }
    Ok(index.write(&HeldDir::open(disk, &dir.into())?, base_offset, log, len, "")?)
}
