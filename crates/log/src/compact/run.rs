//! Reading old segments and writing new ones. Runs on any thread; the log goes on meanwhile.

use std::cell::Cell;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchError, BatchHeader};
use stream_disk::DiskFile;
use stream_types::{LeaderEpoch, Offset, WallMillis};

use super::filter::{Filter, Kept, each_record, emptied};
use super::key_map::KeyMap;
use super::plan::CompactionPlan;
use super::swap::{Files, IndexBuilder};
use super::transactions::{Aborted, Progress};
use crate::error::{Context, DiskError};
use crate::files::name;
use crate::producer::is_placeholder;
use crate::segment::Segment;
use crate::segment::scan::{Scanner, Step, WALK_CHUNK_BYTES};
use crate::transaction::IndexEntry;

/// The memory for keys is reported in steps of this size (bytes).
const KEY_STEP_BYTES: usize = 1024 * 1024;
/// Written at once (bytes).
const WRITE_BYTES: usize = 1024 * 1024;

/// Why a compaction ended without a result. The log is as it was.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CompactionError {
    /// The disk refused.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A `.txnindex` file cannot be read. The log derives it again, and the next compaction can succeed.
    #[error(transparent)]
    TransactionIndex(DiskError),
    /// A batch cannot be read, so it is not known what may go.
    #[error("{}: batch at position {position} is damaged: {source}", segment.display())]
    Corrupt {
        /// The segment's file.
        segment: PathBuf,
        /// Where in the file the batch begins (bytes).
        position: u64,
        /// What is wrong with it.
        source: BatchError,
    },
}

/// New segments, complete and durable under their `.swap` names, for
/// [`crate::Log::apply_compaction`].
#[derive(Debug)]
#[must_use = "the new segments have to be applied"]
pub struct Replacement {
    pub(crate) groups: Vec<Group>,
    pub(crate) first_dirty: Offset,
    pub(crate) bytes_before: u64,
    pub(crate) bytes_after: u64,
}

/// Old segments and the new one that takes their place.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) old: Vec<Arc<Segment>>,
    pub(crate) files: Files,
    /// The abort markers that the new segment has.
    pub(crate) aborted: Vec<IndexEntry>,
}

impl CompactionPlan {
    /// Writes what stays of the plan's segments. `key_bytes_max` limits the memory for keys; what does not fit
    /// is left for the next time. `account` is told how much memory they take, until this returns.
    pub fn run(
        &self,
        now: WallMillis,
        key_bytes_max: usize,
        account: &mut dyn FnMut(usize),
    ) -> Result<Replacement, CompactionError> {
        // The policy may have changed by the time that a start or a truncation has to know of this.
        self.last_gap.raise_to(&self.dir, crate::integrity::gaps::ANYWHERE)?;

        let done = self.try_run(now, key_bytes_max, account);
        if done.is_err() {
            self.remove_leftovers();
        }
        done
    }

    fn try_run(
        &self,
        now: WallMillis,
        key_bytes_max: usize,
        account: &mut dyn FnMut(usize),
    ) -> Result<Replacement, CompactionError> {
        let keys = self.read_keys(key_bytes_max, account)?;
        let first_dirty = if keys.is_full() { keys.end() } else { self.end };
        let mut replacement = Replacement { groups: Vec::new(), first_dirty, bytes_before: 0, bytes_after: 0 };
        let keeps_tombstones = Cell::new(false);
        let removed_end = Cell::new(Offset::ZERO);
        let mut epoch = LeaderEpoch(0);
        let mut transactions = Progress::default();
        for mut old in self.groups() {
            old.retain(|segment| segment.base_offset < first_dirty);
            if old.is_empty() {
                break;
            }
            let filter = Filter {
                keys: &keys,
                log_start: self.log_start,
                removal_limit: self.removal_limit,
                removed_end: &removed_end,
                now,
                delete_retention_ms: self.delete_retention_ms,
                keeps_tombstones: &keeps_tombstones,
            };
            let (files, aborted) = self.write_group(&old, filter, &mut epoch, &mut transactions)?;
            replacement.bytes_before += old.iter().map(|segment| segment.size()).sum::<u64>();
            replacement.bytes_after += files.size;
            replacement.groups.push(Group { old, files, aborted });
        }
        if !self.is_obsolete() {
            // Before the renames: from then on recovery completes the compaction.
            self.tombstone_horizon.raise_to(&self.dir, removed_end.get())?;
            for group in &replacement.groups {
                group.files.rename_to_swap()?;
            }
        }
        // Checked again, because a truncation runs on another thread. After a crash these files would replace newer segments.
        if self.is_obsolete() {
            self.remove_leftovers();
        }
        self.dir.sync()?;
        Ok(replacement)
    }

    /// Gives the space back; what cannot be removed goes when the log is opened next.
    fn remove_leftovers(&self) {
        for group in self.groups() {
            let base_offset = group.first().map_or(Offset::ZERO, |segment| segment.base_offset);
            for state in [name::CLEANED, name::SWAP] {
                for suffix in name::SEGMENT_SUFFIXES {
                    let _ = self.dir.remove_if_there(&name::file(base_offset, &format!("{suffix}{state}")));
                }
            }
        }
    }

    fn read_keys(&self, bytes_max: usize, account: &mut dyn FnMut(usize)) -> Result<KeyMap, CompactionError> {
        let mut keys = KeyMap::new(self.first_dirty, bytes_max);
        let mut accounted = 0;
        let first = self.segments.partition_point(|segment| segment.base_offset <= self.first_dirty);
        for segment in self.segments.iter().skip(first.saturating_sub(1)) {
            let aborted = self.aborted_in(segment)?;
            let done = each_batch(segment, self.end_of(segment), |batch| {
                let header = batch.header();
                if keys.is_full() {
                    return Ok(true);
                }
                if header.next_offset() > self.first_dirty {
                    add_keys(&mut keys, batch, &aborted, self.log_start.max(self.first_dirty));
                }
                if keys.bytes() - accounted >= KEY_STEP_BYTES {
                    accounted = keys.bytes();
                    account(accounted);
                }
                Ok(false)
            })?;
            if done {
                break;
            }
        }
        Ok(keys)
    }

    /// One segment at a time, so that a long log's aborts need not fit in memory.
    fn aborted_in(&self, segment: &Segment) -> Result<Aborted, CompactionError> {
        let found = self.aborts.read(&self.reader, &(segment.base_offset..self.end_of(segment)));
        found.map(Aborted::new).map_err(CompactionError::TransactionIndex)
    }

    fn end_of(&self, segment: &Segment) -> Offset {
        let next = self.segments.partition_point(|other| other.base_offset <= segment.base_offset);
        self.segments.get(next).map_or(self.end, |next| next.base_offset)
    }

    /// Neighbours that together are not larger than one segment.
    fn groups(&self) -> Vec<Vec<Arc<Segment>>> {
        let mut groups: Vec<Vec<Arc<Segment>>> = Vec::new();
        let mut bytes = 0;
        let ends = self.segments.iter().skip(1).map(|segment| segment.base_offset).chain([self.end]);
        for (segment, end) in self.segments.iter().zip(ends) {
            bytes += segment.size();
            let limit = self.segment_bytes_max.min(i32::MAX as u64);
            match groups.last_mut().filter(|group| {
                let base = group.first().map_or(end, |first| first.base_offset);
                bytes <= limit && end.0 - base.0 <= i64::from(i32::MAX)
            }) {
                Some(group) => group.push(Arc::clone(segment)),
                None => {
                    bytes = segment.size();
                    groups.push(vec![Arc::clone(segment)]);
                }
            }
        }
        groups
    }

    /// `epoch` is the highest leader epoch of the batches read so far.
    fn write_group(
        &self,
        old: &[Arc<Segment>],
        filter: Filter<'_>,
        epoch: &mut LeaderEpoch,
        transactions: &mut Progress,
    ) -> Result<(Files, Vec<IndexEntry>), CompactionError> {
        let base_offset = old.first().map_or(Offset::ZERO, |segment| segment.base_offset);
        let mut writer = Writer::create(self, base_offset)?;
        let mut aborted = Vec::new();
        let last_segment = old.iter().rev().find(|segment| segment.size() > 0);
        for segment in old {
            let is_last_segment = last_segment.is_some_and(|last| Arc::ptr_eq(last, segment));
            let size = segment.size();
            let segment_aborts = self.aborted_in(segment)?;
            let mut position = 0;
            each_batch(segment, self.end_of(segment), |batch| {
                position += batch.bytes().len() as u64;
                let header = batch.header();
                let is_last = is_last_segment && position == size;
                let is_producers_last =
                    header.has_producer_id() && self.producers.is_last_batch(header.producer_id, header.last_offset());
                let begins_epoch = header.partition_leader_epoch > *epoch;
                *epoch = header.partition_leader_epoch.max(*epoch);
                let stays_empty = is_last
                    || is_producers_last
                    || begins_epoch
                    || (header.record_count == 0 && is_placeholder(header));
                let kept = if header.attributes.is_control() {
                    transactions.filter_marker(self, batch, &filter)?
                } else if segment_aborts.contains(header) {
                    Kept::Nothing
                } else {
                    filter.apply(batch)?
                };
                let has_records = !matches!(kept, Kept::Nothing);
                transactions.record_batch(header, has_records || stays_empty);
                aborted.extend(segment_aborts.entry_of(header).filter(|_| has_records));
                match kept {
                    Kept::Whole => writer.push(batch.bytes()),
                    Kept::Part(bytes) => writer.push(&bytes),
                    Kept::Nothing if stays_empty => writer.push(&emptied(batch)?),
                    Kept::Nothing => {}
                }
                if writer.is_due() {
                    writer.flush().map_err(Stop::Disk)?;
                }
                Ok(false)
            })?;
        }
        let files = writer.finish()?;
        // Retention goes by this time if no batch has a timestamp.
        if let Some(modified) = old.iter().filter_map(|segment| segment.modified()).max() {
            files.log.set_modified(modified);
        }
        files.write_txn_index(&aborted)?;
        Ok((files, aborted))
    }
}

/// Adds the batch's keys from `first` on, as many as there is memory for and at least one.
fn add_keys(keys: &mut KeyMap, batch: &Batch, aborted: &Aborted, first: Offset) {
    let header = batch.header();
    if header.attributes.is_control() || aborted.contains(header) {
        keys.pass(header.next_offset());
        return;
    }
    let read = each_record(batch, |record| {
        let offset = batch.offset_of(&record);
        if offset < first {
            return Ok(true);
        }
        if let Some(key) = &record.key {
            keys.insert(key, offset);
        }
        if keys.is_full() {
            keys.pass(offset.plus(1));
        }
        Ok(!keys.is_full())
    });
    // A batch that is not what it says stays as it is.
    if read.is_err() || !keys.is_full() {
        keys.pass(header.next_offset());
    }
}

/// Why the walk over a segment's batches ended early.
enum Stop {
    Batch(BatchError),
    Disk(DiskError),
}

impl From<BatchError> for Stop {
    fn from(error: BatchError) -> Stop {
        Stop::Batch(error)
    }
}

/// Calls `visit` with each batch, whose checksum holds and whose offsets are below `end`, until it says true; whether it did.
fn each_batch(
    segment: &Segment,
    end: Offset,
    mut visit: impl FnMut(&Batch) -> Result<bool, Stop>,
) -> Result<bool, CompactionError> {
    let path = segment.log_path();
    let file = segment.file().context("open", &path)?;
    let mut scanner = Scanner::new(file, 0, segment.size(), WALK_CHUNK_BYTES);
    let mut next_offset = segment.base_offset;
    loop {
        let position = scanner.position();
        let corrupt = |source| CompactionError::Corrupt { segment: path.clone(), position, source };
        let header: BatchHeader = match scanner.step_checked().read_context(&path)? {
            Step::Batch(header) => header,
            Step::End => return Ok(false),
            Step::Bad(source) => return Err(corrupt(source)),
        };
        if !(next_offset..end).contains(&header.base_offset) || header.next_offset() > end {
            return Err(corrupt(BatchError::Overlap { base_offset: header.base_offset.0, expected: next_offset.0 }));
        }
        next_offset = header.next_offset();
        let bytes = Bytes::copy_from_slice(scanner.batch(&header).read_context(&path)?);
        let batch = Batch::parse(&bytes).map_err(corrupt)?;
        match visit(&batch) {
            Ok(true) => return Ok(true),
            Ok(false) => scanner.skip(&header),
            Err(Stop::Batch(source)) => return Err(corrupt(source)),
            Err(Stop::Disk(error)) => return Err(error.into()),
        }
    }
}

/// Writes one new segment under its `.cleaned` names.
struct Writer<'a> {
    plan: &'a CompactionPlan,
    base_offset: Offset,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    buffer: Vec<u8>,
    written: u64,
    index: IndexBuilder,
}

impl<'a> Writer<'a> {
    fn create(plan: &'a CompactionPlan, base_offset: Offset) -> Result<Writer<'a>, DiskError> {
        let name = name::file(base_offset, &format!("{}{}", name::LOG, name::CLEANED));
        let (path, file) = (plan.dir.path(&name), plan.dir.create(&name)?);
        let index = IndexBuilder::new(base_offset, plan.index_interval_bytes);
        Ok(Writer { plan, base_offset, path, file, buffer: Vec::new(), written: 0, index })
    }

    fn push(&mut self, batch: &Bytes) {
        if let Ok(header) = BatchHeader::parse(batch) {
            self.index.add(&header, self.written + self.buffer.len() as u64);
        }
        self.buffer.extend_from_slice(batch);
    }

    fn is_due(&self) -> bool {
        self.buffer.len() >= WRITE_BYTES
    }

    fn flush(&mut self) -> Result<(), DiskError> {
        self.file.write_at(&self.buffer, self.written).context("write", &self.path)?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn finish(mut self) -> Result<Files, DiskError> {
        self.flush()?;
        self.file.sync_data().context("sync", &self.path)?;
        let plan = self.plan;
        self.index.write(&plan.dir, self.base_offset, self.file, self.written, name::CLEANED)
    }
}
