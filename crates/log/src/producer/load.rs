//! The producers' state at an offset: the newest snapshot before it, and the batches since.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use stream_codec::batch::BatchHeader;
use stream_types::{Offset, WallMillis};

use super::Producers;
use super::snapshot::Snapshot;
use crate::disk::Disk;
use crate::error::{Context, LogError};
use crate::name;
use crate::repair::Hole;
use crate::scan::{Scanner, Step, WALK_CHUNK_BYTES};
use crate::segment::Segment;
use crate::transaction::Transactions;

/// Largest snapshot that is read (bytes).
const SNAPSHOT_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// The offsets of a directory's snapshots, sorted.
pub(crate) fn list_snapshots(disk: &dyn Disk, dir: &Path) -> Result<Vec<Offset>, LogError> {
    let mut snapshots = Vec::new();
    for entry in disk.list(dir).context("list", dir)? {
        if let Some((offset, name::SNAPSHOT)) = name::parse(&entry.name) {
            snapshots.push(offset);
        }
    }
    snapshots.sort();
    Ok(snapshots)
}

/// The snapshots of a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Snapshots<'a> {
    pub(crate) disk: &'a dyn Disk,
    pub(crate) dir: &'a Path,
    /// Sorted.
    pub(crate) offsets: &'a [Offset],
    /// The log's holes.
    pub(crate) holes: &'a [Hole],
    /// Below it, compaction may have removed the marker of a transaction that is open in a snapshot.
    pub(crate) tombstone_horizon: Offset,
    /// See `promoted.rs`.
    pub(crate) promotion_offset: Option<Offset>,
}

impl Snapshots<'_> {
    /// The state at `offset`. A snapshot that is damaged or outdated is passed over for an older one.
    pub(crate) fn load(&self, segments: &[Arc<Segment>], offset: Offset, now: WallMillis) -> Result<Replay, LogError> {
        let mut replay = Replay::new(now);
        let start = segments.first().map_or(Offset::ZERO, |segment| segment.base_offset);
        let mut from = start;
        for at in self.offsets.iter().rev().filter(|at| **at <= offset) {
            let Some(snapshot) = self.read(*at)? else { continue };
            // The markers that follow it may be gone with their segments, too.
            if *at >= self.tombstone_horizon.max(start) || snapshot.producers.open.is_empty() {
                snapshot.unreplicated.into_iter().for_each(|range| replay.transactions.hold_back(range));
                (replay.producers, from) = (snapshot.producers, *at);
                replay.has_snapshot = *at >= start;
                break;
            }
        }
        replay.producers.expect_promotion(self.promotion_offset, from);
        let first = segments.partition_point(|segment| segment.base_offset <= from).saturating_sub(1);
        let mut holes =
            self.holes.iter().filter(|hole| from < hole.offsets.end && hole.offsets.end <= offset).peekable();
        for segment in segments.iter().skip(first).take_while(|segment| from < offset && segment.base_offset < offset) {
            while let Some(hole) = holes.next_if(|hole| hole.offsets.end <= segment.base_offset) {
                replay.cross(hole);
            }
            replay.walk(segment, from..offset)?;
        }
        holes.for_each(|hole| replay.cross(hole));
        Ok(replay)
    }

    /// The state at `offset`, from the snapshot in a segment checkpoint; `None` where [`Snapshots::load`] would pass over it.
    pub(crate) fn resume(&self, snapshot: &[u8], offset: Offset, now: WallMillis) -> Option<Replay> {
        let Snapshot { mut producers, unreplicated, .. } = Snapshot::parse(snapshot, self.dir).ok()?;
        if offset < self.tombstone_horizon && !producers.open.is_empty() {
            return None;
        }
        producers.expect_promotion(self.promotion_offset, offset);
        let mut replay = Replay { producers, end: offset, has_snapshot: true, ..Replay::new(now) };
        unreplicated.into_iter().for_each(|range| replay.transactions.hold_back(range));
        Some(replay)
    }

    /// The snapshot at `offset` with what [`Producers::adopt`] takes from `replayed`; `None` if that is nothing.
    pub(crate) fn amended(
        &self,
        offset: Offset,
        replayed: &Producers,
        filled: Range<Offset>,
    ) -> Result<Option<Vec<u8>>, LogError> {
        let Some(Snapshot { mut producers, unreplicated, .. }) = self.read(offset)? else { return Ok(None) };
        Ok(producers.adopt(replayed, filled, false).then(|| producers.to_snapshot(&unreplicated)))
    }

    /// The producers of the snapshot at `offset`, if there is an intact one.
    pub(crate) fn producers_at(&self, offset: Offset) -> Result<Option<Producers>, LogError> {
        let is_there = self.offsets.binary_search(&offset).is_ok();
        Ok(is_there.then(|| self.read(offset)).transpose()?.flatten().map(|snapshot| snapshot.producers))
    }

    /// The same, unless compaction may have removed the markers of its open transactions.
    pub(crate) fn usable_at(&self, offset: Offset) -> Result<Option<Producers>, LogError> {
        Ok(self.producers_at(offset)?.filter(|producers| offset >= self.tombstone_horizon || producers.open.is_empty()))
    }

    /// Whether the newest snapshot is from a version that writes `.txnindex` files.
    pub(crate) fn vouch_for_txn_indexes(&self) -> Result<bool, LogError> {
        let Some(newest) = self.offsets.last() else { return Ok(false) };
        Ok(self.read(*newest)?.is_some_and(|snapshot| snapshot.has_transaction_state))
    }

    /// An offset above the first offsets of the newest snapshot's abandoned transactions. With `abandons_old`, these include all that an
    /// older release left open.
    pub(crate) fn abandoned_end(&self, abandons_old: bool) -> Result<Offset, LogError> {
        let newest = self.offsets.last().map(|offset| self.read(*offset)).transpose()?.flatten();
        let Some(Snapshot { producers, has_transaction_state, .. }) = newest else { return Ok(Offset::ZERO) };
        let is_old = abandons_old && !has_transaction_state;
        let last = producers.open_transactions(!is_old).last();
        Ok(last.map_or(Offset::ZERO, |transaction| transaction.first_offset.plus(1)))
    }

    fn read(&self, offset: Offset) -> Result<Option<Snapshot>, LogError> {
        let path = name::path(self.dir, offset, name::SNAPSHOT);
        match self.disk.read(&path, SNAPSHOT_BYTES_MAX).context("read", &path) {
            Err(error) if error.is_damage() => Ok(None),
            bytes => Ok(Snapshot::parse(&bytes?, &path).ok()),
        }
    }
}

/// State that is rebuilt from stored batches.
#[derive(Debug)]
pub(crate) struct Replay {
    pub(crate) producers: Producers,
    /// Has only the aborts that were walked over.
    pub(crate) transactions: Transactions,
    /// The offset after the last batch that was applied.
    pub(crate) end: Offset,
    /// It began with a snapshot that knows the batches before the first segment.
    pub(crate) has_snapshot: bool,
    /// Expiry counts from it for producers whose batches are read.
    now: WallMillis,
}

impl Replay {
    pub(crate) fn new(now: WallMillis) -> Replay {
        let (producers, transactions) = Default::default();
        Replay { producers, transactions, end: Offset::ZERO, has_snapshot: false, now }
    }

    /// Applies the batch at the scanner's position.
    pub(crate) fn apply(&mut self, scanner: &mut Scanner, header: &BatchHeader) -> io::Result<()> {
        if let Some(ended) = self.producers.apply(header, scanner.marker(header)?, self.now) {
            self.transactions.end(ended);
        }
        self.end = header.next_offset();
        Ok(())
    }

    /// Forgets the transactions that may have ended in the hole. Otherwise their producers' next markers would decide them.
    pub(crate) fn cross(&mut self, hole: &Hole) {
        for transaction in hole.may_end(self.producers.open_transactions(false)) {
            self.producers.forget_transaction(transaction.producer_id);
        }
    }

    /// Applies the segment's batches that begin in `offsets`.
    pub(crate) fn walk(&mut self, segment: &Segment, offsets: Range<Offset>) -> Result<(), LogError> {
        let path = segment.log_path();
        let file = segment.file().context("open", &path)?;
        Ok(self
            .walk_batches(Scanner::new(file, 0, segment.size(), WALK_CHUNK_BYTES), offsets)
            .context("read", &path)?)
    }

    /// The same for the batches that a scanner finds.
    pub(crate) fn walk_batches(&mut self, mut scanner: Scanner, offsets: Range<Offset>) -> io::Result<()> {
        while let Step::Batch(header) = scanner.step()? {
            if offsets.contains(&header.base_offset) {
                self.apply(&mut scanner, &header)?;
            }
            scanner.skip(&header);
        }
        Ok(())
    }

    /// Applies all of the segment's batches, with their checksums verified; `false` at a bad one.
    pub(crate) fn walk_intact(&mut self, segment: &Segment) -> io::Result<bool> {
        let mut scanner = Scanner::new(segment.file()?, 0, segment.size(), WALK_CHUNK_BYTES);
        loop {
            match scanner.step_checked()? {
                Step::Batch(header) if (self.end..=name::OFFSET_MAX).contains(&header.base_offset) => {
                    self.apply(&mut scanner, &header)?;
                    scanner.skip(&header);
                }
                step => return Ok(matches!(step, Step::End)),
            }
        }
    }

    pub(crate) fn to_snapshot(&self) -> Vec<u8> {
        self.producers.to_snapshot(&self.transactions.unreplicated())
    }
}
