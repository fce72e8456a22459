//! The half of a log that everybody may use: what it holds and how far it goes.
//!
//! ```text
//! log_start <= last_stable_offset <= high_watermark <= log_end
//! ```
//! The writer publishes here what it has written; a lock is held for as long as it takes to copy a
//! few words, never while a file is written or synced.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use stream_codec::batch::BatchHeader;
use stream_disk::Disk;
use stream_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Uuid};

use crate::dedup::Published;
use crate::derive::UnknownState;
use crate::error::{AppendError, ReadError};
use crate::files::leader_epochs::Epochs;
use crate::files::offset_file::OffsetFile;
use crate::integrity::dir_health::DirHealth;
use crate::integrity::extent::Continuity;
use crate::open::Recovered;
use crate::producer::{ActiveProducer, Producers, RestoreState, Verdict, VerificationGuard};
use crate::read::Hint;
use crate::read::arrivals::Arrivals;
use crate::read::tail_cache::Tail;
use crate::retention::empty_offsets::EmptyOffsets;
use crate::retention::grace::Grace;
use crate::segment::Segment;
use crate::segment_checkpoint::CheckpointState;
use crate::tiered::RemoteTier;
use crate::transaction::Transactions;

/// Ends of appends that are remembered until the high watermark has passed them.
const ENDS_MAX: usize = 1024;

/// An offset and where the batch that begins there stands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    pub(crate) offset: Offset,
    /// Base offset of the segment.
    pub(crate) segment: Offset,
    /// Position in the segment (bytes).
    pub(crate) position: u64,
}

/// An offset whose place may not be known yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mark {
    Known(Place),
    Offset(Offset),
}

impl Mark {
    pub(crate) fn offset(self) -> Offset {
        match self {
            Mark::Known(place) => place.offset,
            Mark::Offset(offset) => offset,
        }
    }
}

/// Everything that changes, behind one short lock.
#[derive(Debug)]
pub(crate) struct View {
    pub(crate) log_start: Offset,
    /// Sorted by base offset; the last is the one that is written to. Never empty.
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) end: Place,
    pub(crate) high_watermark: Mark,
    pub(crate) transactions: Transactions,
    /// The batches below survive a crash.
    pub(crate) batches_synced: Offset,
    /// So do the files that are derived from them.
    pub(crate) synced: Offset,
    /// Holds `synced` back while the files of a closed segment are synced (`closed_files.rs`).
    pub(crate) synced_limit: Offset,
    /// See [`LogReader::generation`].
    pub(crate) generation: u64,
    /// See [`LogReader::compactions`].
    pub(crate) compactions: u64,
    /// This process has appended every batch from here on, and each has a record.
    pub(crate) empty_batches_end: Offset,
    /// Ends of appends above the high watermark, oldest first.
    pub(crate) ends: VecDeque<Place>,
    pub(crate) tail: Tail,
    pub(crate) arrivals: Arrivals,
    pub(crate) epochs: Epochs,
    /// The epochs that DeleteRecords has dropped from `epochs`, and whose records the tier may still have.
    pub(crate) deleted_epochs: Epochs,
    pub(crate) remote: RemoteTier,
    pub(crate) continuity: Continuity,
    pub(crate) unknown: UnknownState,
    /// Up to here the log may have gaps that `hanzo-last-gap` does not record: see `gaps.rs`.
    pub(crate) unrecorded_gaps_end: Offset,
    /// See `mirror.rs`.
    pub(crate) promotion_offset: Option<Offset>,
    pub(crate) offline: Option<String>,
    /// The topic was deleted: segments are still listed, but their files can no longer be opened.
    pub(crate) is_deleted: bool,
    /// The partition's directory.
    pub(crate) dir: Arc<Path>,
    /// That of the log directory, once it is known.
    pub(crate) health: Option<Arc<DirHealth>>,
}

/// What to read up to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadBound {
    /// What is committed: consumers with `read_uncommitted`.
    HighWatermark,
    /// What is committed and not in an open transaction: `read_committed`.
    LastStable,
    /// Everything: followers, recovery, compaction.
    LogEnd,
}

/// The high watermark as a byte position; see [`LogReader::commit_position`].
#[derive(Clone, Copy, Debug)]
pub struct CommitPosition {
    log_start: Offset,
    segment: Offset,
    position: u64,
}

impl CommitPosition {
    /// The bytes committed since `earlier`; `None` if the log has rolled or its start has moved.
    pub fn bytes_since(self, earlier: CommitPosition) -> Option<u64> {
        let is_comparable = self.log_start == earlier.log_start && self.segment == earlier.segment;
        self.position.checked_sub(earlier.position).filter(|_| is_comparable)
    }
}

/// The offsets of a log at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogOffsets {
    /// See [`LogReader::log_start`].
    pub log_start: Offset,
    /// See [`LogReader::last_stable_offset`].
    pub last_stable: Offset,
    /// See [`LogReader::high_watermark`].
    pub high_watermark: Offset,
}

/// Sizes for DescribeLogDirs and metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogSize {
    /// Bytes of all segments.
    pub bytes: u64,
    /// Segments.
    pub segment_count: usize,
}

/// The reader's half of a log; see [`crate::Log::reader`].
#[derive(Debug)]
pub struct LogReader {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) topic_id: Uuid,
    /// The log's end when it was opened.
    pub(crate) opened_at: Offset,
    pub(crate) recovered: Recovered,
    /// Changed by the writer only.
    pub(crate) checkpoint: Mutex<CheckpointState>,
    pub(crate) view: RwLock<View>,
    pub(crate) empty_offsets: EmptyOffsets,
    /// See `compact/horizon.rs`.
    pub(crate) tombstone_horizon: Arc<OffsetFile>,
    /// See `gaps.rs`, for both.
    pub(crate) compacted_end: OffsetFile,
    pub(crate) last_gap: Arc<OffsetFile>,
    /// Changed by the writer, and by the evictions of any log's writer. No other lock is taken while it is held.
    pub(crate) producers: Mutex<Producers>,
    /// Changed by the writer only.
    pub(crate) restore: Mutex<RestoreState>,
    /// Where sequential readers will go on.
    pub(crate) hints: Mutex<VecDeque<Hint>>,
    /// Base offsets of segments in which a read has met damage.
    pub(crate) suspects: Mutex<BTreeSet<Offset>>,
    /// The staged file for which the disk had no room, and how large it is at least: see `repair/room.rs`.
    pub(crate) unfit_repair: Mutex<Option<(Offset, u64)>>,
    /// Set when the log first deduplicates.
    pub(crate) dedup: OnceLock<Box<Mutex<Published>>>,
    /// Runs of empty batches, the newest first, each with the log's generation.
    pub(crate) empty_runs: Mutex<Vec<(u64, Range<Offset>)>>,
    pub(crate) grace: Grace,
}

impl View {
    /// The offsets from `end` on are no longer known to be durable.
    pub(crate) fn lower_synced(&mut self, end: Offset) {
        self.batches_synced = self.batches_synced.min(end);
        self.synced = self.synced.min(end);
    }

    /// Index of the segment that holds `offset`, or would.
    pub(crate) fn segment_index(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1)
    }

    pub(crate) fn last_stable(&self) -> Mark {
        match self.transactions.first_unstable() {
            // What was deleted from the log's start holds nobody up.
            Some(first) if first < self.high_watermark.offset() => Mark::Offset(first.max(self.log_start)),
            _ => self.high_watermark,
        }
    }

    pub(crate) fn bound(&self, bound: ReadBound) -> Mark {
        match bound {
            ReadBound::HighWatermark => self.high_watermark,
            ReadBound::LastStable => self.last_stable(),
            ReadBound::LogEnd => Mark::Known(self.end),
        }
    }

    /// Notes that the log ends at `place` now.
    pub(crate) fn advance_end(&mut self, place: Place) {
        self.end = place;
        if self.ends.len() >= ENDS_MAX {
            let mut keep = false;
            self.ends.retain(|_| {
                keep = !keep;
                keep
            });
        }
        self.ends.push_back(place);
    }

    /// Forgets the positions and the contents of all but the active segment, because segments were replaced.
    pub(crate) fn forget_places(&mut self) {
        let active = self.end.segment;
        self.empty_batches_end = self.empty_batches_end.max(active);
        if matches!(self.high_watermark, Mark::Known(place) if place.segment != active) {
            self.high_watermark = Mark::Offset(self.high_watermark.offset());
        }
        self.ends.retain(|place| place.segment == active);
        self.tail.forget_before(active);
    }

    pub(crate) fn set_high_watermark_at_least(&mut self, offset: Offset) {
        if offset > self.high_watermark.offset() {
            self.set_high_watermark(offset);
        }
    }

    pub(crate) fn set_high_watermark(&mut self, offset: Offset) -> Offset {
        let offset = offset.clamp(self.local_start().min(self.end.offset), self.end.offset);
        while self.ends.front().is_some_and(|place| place.offset < offset) {
            self.ends.pop_front();
        }
        self.high_watermark = match self.ends.front() {
            Some(place) if place.offset == offset => Mark::Known(*place),
            _ if offset == self.end.offset => Mark::Known(self.end),
            _ if offset == self.high_watermark.offset() => self.high_watermark,
            _ => Mark::Offset(offset),
        };
        self.transactions.advance_high_watermark(offset);
        offset
    }
}

impl LogReader {
    /// The partition's directory. It may move to another log directory.
    pub fn dir(&self) -> Arc<Path> {
        Arc::clone(&self.view.read().dir)
    }

    /// The id of the partition's topic.
    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    /// What recovery did when the log was opened.
    pub fn recovered(&self) -> Recovered {
        self.recovered
    }

    /// The first offset that may be read, from this disk or from tiered storage.
    pub fn log_start(&self) -> Offset {
        self.view.read().log_start
    }

    /// The offset that the next record will have.
    pub fn log_end(&self) -> Offset {
        self.view.read().end.offset
    }

    /// The offset up to which the log is committed.
    pub fn high_watermark(&self) -> Offset {
        self.view.read().high_watermark.offset()
    }

    /// The offsets that a Fetch reports. They are read under one lock, so the last stable offset is never above the high watermark.
    pub fn offsets(&self) -> LogOffsets {
        let view = self.view.read();
        LogOffsets {
            log_start: view.log_start,
            last_stable: view.last_stable().offset(),
            high_watermark: view.high_watermark.offset(),
        }
    }

    /// Where consumers' reads end. `None` if only the disk can tell, a transaction is open, or the log cannot be read.
    pub fn commit_position(&self) -> Option<CommitPosition> {
        let view = self.view.read();
        self.check_readable(&view).ok()?;
        let Place { segment, position, .. } = match view.high_watermark {
            Mark::Known(place) => place,
            Mark::Offset(offset) if offset == view.end.offset => view.end,
            Mark::Offset(_) => return None,
        };
        view.transactions.first_unstable().is_none().then_some(CommitPosition {
            log_start: view.log_start,
            segment,
            position,
        })
    }

    /// Records from here on are known not to be committed, as far as this replica has heard. A checkpoint may be older than the log.
    pub fn uncommitted_from(&self) -> Offset {
        let view = self.view.read();
        view.high_watermark.offset().max(self.opened_at.min(view.end.offset))
    }

    /// The offset below which every transaction has a committed marker, at most the high watermark.
    pub fn last_stable_offset(&self) -> Offset {
        self.view.read().last_stable().offset()
    }

    /// Whether a transaction is open, or its marker is not committed yet.
    pub fn has_unstable_transaction(&self) -> bool {
        self.view.read().transactions.first_unstable().is_some()
    }

    /// The offset up to which everything is durable: what the recovery point checkpoint says.
    pub fn synced_offset(&self) -> Offset {
        self.view.read().synced
    }

    /// The offset up to which the batches survive a crash. Just after a roll it is ahead of the synced offset.
    pub fn batches_synced_offset(&self) -> Offset {
        self.view.read().batches_synced
    }

    /// Says that everything below `up_to` is durable: of a log that was closed with others, nobody else can.
    pub fn note_synced(&self, up_to: Offset) {
        let mut view = self.view.write();
        view.batches_synced = view.batches_synced.max(up_to.min(view.end.offset));
        view.synced = view.synced.max(view.batches_synced.min(view.synced_limit));
    }

    /// Moves the high watermark, within local start and log end; returns where it is now.
    pub fn set_high_watermark(&self, offset: Offset) -> Offset {
        self.view.write().set_high_watermark(offset)
    }

    /// Changes when truncation removes committed records. State that was replayed from them has to be built again.
    pub fn generation(&self) -> u64 {
        self.view.read().generation
    }

    /// Changes when compaction or a repair replaces segments. Reads before and after that do not add up to a state that the log ever had.
    pub fn compactions(&self) -> u64 {
        self.view.read().compactions
    }

    /// The newest leader epoch that wrote to the log.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.view.read().epochs.latest()
    }

    /// The leader epoch that wrote `offset`.
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.view.read().epochs.epoch_of(offset)
    }

    /// OffsetForLeaderEpoch (KIP-101): the largest epoch that is at most `epoch`, and the offset after
    /// its last record; `None` where Kafka answers (-1, -1).
    pub fn epoch_end_offset(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let view = self.view.read();
        view.epochs.end_of(epoch, view.end.offset)
    }

    /// Size of the log.
    pub fn size(&self) -> LogSize {
        let view = self.view.read();
        LogSize { bytes: view.segments.iter().map(|segment| segment.size()).sum(), segment_count: view.segments.len() }
    }

    /// About how much memory its segments and aborted transactions take.
    pub fn index_bytes(&self) -> usize {
        const SEGMENT_BYTES: usize = 1024;
        let view = self.view.read();
        let aborts_bytes = size_of_val(view.transactions.aborted.all()) + view.transactions.stored.memory_bytes();
        view.segments.len() * SEGMENT_BYTES + aborts_bytes
    }

    /// Whether a batch with these sequences was appended before. [`LogReader::is_retry`] compares the records too.
    pub fn is_repeat(&self, header: &BatchHeader) -> bool {
        matches!(self.check_producer(header, None), Ok(Verdict::Duplicate(_)))
    }

    pub(crate) fn check_producer(
        &self,
        header: &BatchHeader,
        guard: Option<VerificationGuard>,
    ) -> Result<Verdict, AppendError> {
        let restored_end = self.restored_end();
        self.producers.lock().check(header, guard, restored_end)
    }

    /// What the producer's next batch begins with; `None` where any is right, as of a producer that is not known, or only from a backup.
    pub fn next_sequence(&self, producer_id: ProducerId, epoch: ProducerEpoch) -> Option<Sequence> {
        let restored_end = self.restored_end();
        self.producers.lock().get(producer_id).filter(|entry| !entry.is_idle_since(restored_end))?.next_sequence(epoch)
    }

    /// The producers whose state is kept.
    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        self.active_producers_up_to(usize::MAX)
    }

    /// The same with only the `count` highest ids, and the other producers that have an open transaction.
    pub fn active_producers_up_to(&self, count: usize) -> Vec<ActiveProducer> {
        let producers = self.producers.lock();
        let skipped = producers.len().saturating_sub(count);

        let mut listed = Vec::new();
        for (index, producer) in producers.active().enumerate() {
            if index >= skipped || producer.current_transaction_first_offset.is_some() {
                listed.push(producer);
            }
        }
        listed
    }

    /// Why nothing works any more, if so.
    pub fn offline(&self) -> Option<String> {
        self.offline_in(&self.view.read())
    }

    /// A sync of this log failed, on another thread than the log's own: its directory is offline. Without one, it is the
    /// writer that has to be told ([`crate::Log::set_offline`]).
    pub fn fail_dir(&self, reason: &str) {
        let health = self.view.read().health.clone();
        if let Some(health) = health {
            health.fail(reason);
        }
    }

    /// Whether anything can be read, under the caller's lock.
    pub(crate) fn check_readable(&self, view: &View) -> Result<(), ReadError> {
        if view.is_deleted {
            return Err(ReadError::Deleted);
        }
        match self.offline_in(view) {
            Some(reason) => Err(ReadError::Offline { reason }),
            // A reader would take the segments that are gone already for a gap, and skip their records.
            None if view.continuity.is_restarting => Err(ReadError::Offline { reason: "it is being reset".to_owned() }),
            None => Ok(()),
        }
    }

    /// As [`LogReader::offline`], under the caller's lock: the log has failed, or another of its directory.
    pub(crate) fn offline_in(&self, view: &View) -> Option<String> {
        let of_dir = || view.health.as_ref().and_then(|health| health.failure()).map(str::to_owned);
        view.offline.clone().or_else(of_dir)
    }

    /// The paths of the segments' files, oldest first.
    pub fn segment_paths(&self) -> Vec<PathBuf> {
        self.view.read().segments.iter().map(|segment| segment.log_path()).collect()
    }
}
