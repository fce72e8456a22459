//! What a derivation reads: a log's files, and what is known of them besides.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use stream_disk::Disk;
use stream_types::{Offset, ProducerId, WallMillis};

use crate::error::{Context, LogError};
use crate::files::name;
use crate::integrity::intact_batches::Limits;
use crate::producer::{LOG_BYTES_MAX_DEFAULT, Producers, Snapshot};
use crate::read::reader::LogReader;
use crate::repair::{Hole, LostTransaction, TransactionFate};
use crate::segment::Segment;
use crate::transaction::IndexEntry;

/// Largest snapshot that is read (bytes).
const SNAPSHOT_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// A log at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: Arc<Path>,
    pub(crate) listing: Listing,
    pub(crate) segments: Vec<Arc<Segment>>,
    /// Ascending.
    pub(crate) holes: Vec<Hole>,
    pub(crate) log_start: Offset,
    /// Of the first segment, or of a hole before it.
    pub(crate) start: Offset,
    pub(crate) log_end: Offset,
    /// See [`Limits::gap_limit`].
    pub(crate) gap_limit: Offset,
    /// Below it, compaction may have removed the marker of a transaction that is open in a snapshot.
    pub(crate) tombstone_horizon: Offset,
    /// See `producer/promoted.rs`.
    pub(crate) promotion_offset: Option<Offset>,
    /// The open transactions that began below are abandoned.
    pub(crate) abandoned_end: Offset,
    /// Evidence of what a hole held: the aborts from the first hole on.
    pub(crate) aborted: Vec<IndexEntry>,
    /// More of it: the first offsets and producers of the transactions that are known to be open at the log's end.
    pub(crate) still_open: Vec<(Offset, ProducerId)>,
    /// Expiry counts from it for the producers whose batches are replayed.
    pub(crate) now: WallMillis,
    /// Above it, the producers with the lowest offsets are evicted.
    pub(crate) producer_bytes_max: usize,
}

/// What the names in a log's directory say.
#[derive(Clone, Debug, Default)]
pub(crate) struct Listing {
    /// Ascending.
    pub(crate) snapshots: Vec<Offset>,
    /// See `producer/restored.rs`.
    pub(crate) restored_at: Offset,
}

impl Listing {
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Listing, LogError> {
        Ok(Listing::of(disk.list(dir).context("list", dir)?.iter().map(|entry| &entry.name)))
    }

    pub(crate) fn of<'a>(names: impl Iterator<Item = &'a String>) -> Listing {
        let mut listing = Listing::default();
        for (offset, suffix) in names.filter_map(|name| name::parse(name)) {
            match suffix {
                name::SNAPSHOT => listing.snapshots.push(offset),
                name::RESTORED => listing.restored_at = listing.restored_at.max(offset),
                _ => {}
            }
        }
        listing.snapshots.sort();
        listing
    }
}

impl LogReader {
    /// The log as it is now.
    pub(crate) fn source(&self, now: WallMillis) -> Result<Source, LogError> {
        // The restore point in memory may not be saved yet.
        let restored_at = self.restored_end();
        let listing = Listing { restored_at, ..Listing::read(&*self.disk, &self.dir())? };
        let (still_open, last_abandoned, producer_bytes_max) = {
            let producers = self.producers.lock();
            (producers.open_offsets().collect(), producers.open_transactions(true).last(), producers.bytes_max())
        };

        let view = self.view.read();
        let holes: Vec<Hole> = view.holes().cloned().collect();
        let first_hole = holes.first().map_or(name::OFFSET_MAX, |hole| hole.offsets.start);
        Ok(Source {
            disk: Arc::clone(&self.disk),
            dir: Arc::clone(&view.dir),
            listing,
            segments: view.segments.clone(),
            holes,
            log_start: view.log_start,
            start: view.segments.first().map_or(view.log_start, |first| first.base_offset).min(first_hole),
            log_end: view.end.offset,
            gap_limit: self.gap_limit(&view),
            tombstone_horizon: self.tombstone_horizon.get(),
            promotion_offset: view.promotion_offset,
            abandoned_end: last_abandoned.map_or(Offset::ZERO, |last| last.first_offset.plus(1)),
            aborted: view.transactions.aborted.get(first_hole..name::OFFSET_MAX).to_vec(),
            still_open,
            now,
            producer_bytes_max,
        })
    }
}

impl Source {
    /// A log without segments. The caller adds what it knows.
    pub(crate) fn new(disk: &Arc<dyn Disk>, dir: &Arc<Path>, listing: Listing, start: Offset) -> Source {
        Source {
            disk: Arc::clone(disk),
            dir: Arc::clone(dir),
            listing,
            segments: Vec::new(),
            holes: Vec::new(),
            log_start: start,
            start,
            log_end: start,
            gap_limit: Offset::ZERO,
            tombstone_horizon: Offset::ZERO,
            promotion_offset: None,
            abandoned_end: Offset::ZERO,
            aborted: Vec::new(),
            still_open: Vec::new(),
            now: WallMillis(0),
            producer_bytes_max: LOG_BYTES_MAX_DEFAULT,
        }
    }

    /// The first hole that ends behind `offset`.
    pub(super) fn next_hole(&self, offset: Offset) -> Option<&Hole> {
        self.holes.iter().find(|hole| hole.offsets.end > offset)
    }

    /// The segments that may have some of these offsets.
    pub(super) fn segments_within(&self, offsets: Range<Offset>) -> Vec<(Arc<Segment>, Limits)> {
        let first = self.segments.partition_point(|segment| segment.base_offset <= offsets.start).saturating_sub(1);
        let mut within = Vec::new();
        for (index, segment) in self.segments.iter().enumerate().skip(first) {
            if offsets.is_empty() || segment.base_offset >= offsets.end {
                break;
            }
            let next_segment = self.segments.get(index + 1).map(|next| next.base_offset);
            within
                .push((Arc::clone(segment), Limits { next_segment, log_end: self.log_end, gap_limit: self.gap_limit }));
        }
        within
    }

    /// Both ends are included.
    pub(super) fn snapshots_within(&self, first: Offset, last: Offset) -> Vec<Offset> {
        self.listing.snapshots.iter().copied().filter(|offset| (first..=last).contains(offset)).collect()
    }

    /// `None` if there is none at `offset`, or if it is damaged.
    pub(crate) fn snapshot(&self, offset: Offset) -> Result<Option<Snapshot>, LogError> {
        if self.listing.snapshots.binary_search(&offset).is_err() {
            return Ok(None);
        }
        let path = name::path(&self.dir, offset, name::SNAPSHOT);
        match self.disk.read(&path, SNAPSHOT_BYTES_MAX).read_context(&path) {
            Err(error) if error.is_damage() => Ok(None),
            bytes => Ok(Snapshot::parse(&bytes?, &path, self.producer_bytes_max).ok()),
        }
    }

    /// Which of the transactions that are open `before` the hole may have ended in it.
    ///
    /// Only evidence about that very transaction says otherwise: an index entry or a later state with its first
    /// offset. That the index has no entry proves nothing, since the entry may be lost too.
    pub(super) fn lost_transactions(&self, hole: &Hole, before: &Producers) -> Result<Vec<LostTransaction>, LogError> {
        let candidates = hole.may_end(before.open_transactions(false));
        if candidates.is_empty() {
            return Ok(Vec::new());
        }

        let mut open_later = self.still_open.clone();
        for offset in self.snapshots_within(hole.offsets.end, name::OFFSET_MAX) {
            if let Some(snapshot) = self.snapshot(offset)? {
                open_later.extend(snapshot.producers.open_offsets());
                break;
            }
        }

        let mut lost = Vec::new();
        for transaction in candidates {
            let key = (transaction.first_offset, transaction.producer_id);
            let mut aborted = self.aborted.iter().map(|entry| entry.transaction);
            let fate = match aborted.find(|aborted| (aborted.first_offset, aborted.producer_id) == key) {
                Some(aborted) if aborted.last_offset < hole.offsets.end => TransactionFate::StaysAborted,
                Some(_) => continue,
                None if open_later.contains(&key) => continue,
                None => TransactionFate::Aborted,
            };
            lost.push(LostTransaction { transaction, fate });
        }

        // Accepting the loss needs one offset for each marker.
        lost.sort_by_key(|lost| lost.fate);
        let room = usize::try_from(hole.offsets.end.0 - hole.offsets.start.max(self.log_start).0).unwrap_or(usize::MAX);
        for lost in lost.iter_mut().skip(room) {
            lost.fate = TransactionFate::LeftOpen;
        }
        Ok(lost)
    }
}
