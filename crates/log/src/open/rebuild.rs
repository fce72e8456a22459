//! Derives leader epochs and aborted transactions from the batches again, when their files no longer match the [`Extent`].
//!
//! A hole hides what its batches said. The log's other batches still count: without their epochs, this replica would have intact ones
//! truncate, and without their aborts it would serve aborted records.

use std::ops::Range;
use std::path::Path;

use stream_codec::batch::BatchHeader;
use stream_types::{LeaderEpoch, Offset};

use super::Opening;
use super::verify::restore;
use crate::epoch::Epochs;
use crate::error::{Context, DiskError, LogError};
use crate::extent::Extent;
use crate::name;
use crate::producer::Snapshots;
use crate::repair::Hole;
use crate::transaction::{AbortedIndex, IndexEntry, encode};

impl Opening<'_> {
    /// Epochs ascend, so their first batches are found by bisection. Fails at a damaged header, which a repair turns into a hole.
    pub(super) fn rebuild_epochs(&mut self, extent: &Extent, log_end: Offset, holes: &[Hole]) -> Result<(), LogError> {
        let start = self.segments[0].base_offset.max(self.recovery.log_start);
        // A wrong entry within a hole would keep its batches out. A lost tail keeps its own, because elections compare them.
        let mut stored = self.epochs.clone();
        stored.retain(|entry| holes.iter().all(|hole| hole.is_tail || !hole.offsets.contains(&entry.start_offset)));
        // If holes have taken every batch, only the extent can contradict an epoch that damage has raised.
        stored.retain(|entry| entry.start_offset >= extent.end || entry.epoch <= extent.last_epoch);
        let keep_stored = |epochs: &mut Epochs, offsets: Range<Offset>, limit: LeaderEpoch| {
            for entry in stored.entries().iter().filter(|it| offsets.contains(&it.start_offset) && it.epoch <= limit) {
                epochs.assign(entry.epoch, entry.start_offset);
            }
        };
        let mut epochs = stored.clone();
        epochs.truncate_end(start);
        let mut offset = start;
        while let Some(first) = self.batch_at(offset, log_end)? {
            let epoch = first.partition_leader_epoch;
            if extent.contradicts_epoch(&first) {
                // The batch is what is damaged. A Fetch reports it.
                offset = first.next_offset();
                continue;
            }
            keep_stored(&mut epochs, offset..first.base_offset, epoch);
            epochs.assign_over(epoch, first.base_offset.max(start));
            offset = self.end_of_epoch(epoch, first.next_offset()..log_end)?;
        }
        self.segments.iter().for_each(|segment| segment.close_files());
        let from = holes.first().map_or(start, |hole| hole.offsets.start.min(start)).max(self.recovery.log_start);
        if holes.last().is_some_and(|hole| hole.offsets.end == log_end) {
            keep_stored(&mut epochs, offset..extent.end, extent.last_epoch);
            if extent.end <= log_end {
                epochs.assign(extent.last_epoch, extent.end.plus(-1));
            }
            keep_stored(&mut epochs, offset.max(extent.end)..log_end, LeaderEpoch(i32::MAX));
        }
        let local = |epochs: &Epochs| Extent { start: from, end: log_end, ..*extent }.crc_of_epochs(epochs, from);
        if from < log_end && local(&epochs) != local(&self.epochs) {
            self.rebuild(&self.dir.join(name::EPOCH_CHECKPOINT), epochs.to_text().as_bytes())?;
            self.epochs = epochs;
        }
        Ok(())
    }

    /// The first of `offsets` from which on the batches have a later epoch.
    fn end_of_epoch(&self, epoch: LeaderEpoch, mut offsets: Range<Offset>) -> Result<Offset, LogError> {
        let log_end = offsets.end;
        while offsets.start < offsets.end {
            let middle = offsets.start.plus((offsets.end.0 - offsets.start.0) / 2);
            match self.batch_at(middle, log_end)? {
                Some(batch) if batch.partition_leader_epoch <= epoch => offsets.start = batch.next_offset(),
                _ => offsets.end = middle,
            }
        }
        Ok(offsets.start)
    }

    /// The first batch that reaches `offset`. One with a raised offset would hide the epochs behind it.
    fn batch_at(&self, offset: Offset, log_end: Offset) -> Result<Option<BatchHeader>, LogError> {
        let first = self.segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1);
        for (index, segment) in self.segments.iter().enumerate().skip(first) {
            if let Some(located) = segment.locate(offset, segment.size()).context("read", &segment.log_path())? {
                let end = self.segments.get(index + 1).map_or(log_end, |next| next.base_offset);
                segment.validate_offsets(&located, end).context("read", &segment.log_path())?;
                return Ok(Some(located.header));
            }
        }
        Ok(None)
    }

    /// Fails at a damaged batch, which may be a marker. A repair turns it into a hole, and `read_committed` then waits before it.
    pub(super) fn rebuild_aborted(&mut self, log_end: Offset, holes: &[Hole]) -> Result<(), LogError> {
        let snapshots = Snapshots { holes, ..self.snapshots() };
        let mut replay = snapshots.load(&self.segments, self.segments[0].base_offset, self.now)?;
        let mut has_forgotten = false;
        for segment in &self.segments {
            let (base, path) = (segment.base_offset, segment.log_path());
            if let Some(hole) = holes.iter().find(|hole| hole.offsets.end == base) {
                replay.cross(hole);
                has_forgotten = true;
            }
            // A snapshot knows which transactions outlast the hole, and where they began.
            if has_forgotten && let Some(producers) = snapshots.usable_at(base)? {
                (replay.producers, has_forgotten) = (producers, false);
            }
            if !replay.walk_intact(segment).context("read", &path)? {
                let reason = "it was found while the aborted transactions were rebuilt".to_owned();
                return Err(LogError::Corrupt { segment: path, position: 0, offset: replay.end.max(base), reason });
            }
            segment.close_files();
        }
        let found = merge_beside_holes(&replay.transactions.aborted, &self.replay.transactions.aborted, holes);
        let bases: Vec<Offset> = self.segments.iter().map(|segment| segment.base_offset).chain([log_end]).collect();
        for pair in bases.windows(2) {
            let entries = found.get(pair[0]..pair[1]);
            if entries != self.replay.transactions.aborted.get(pair[0]..pair[1]) {
                self.rebuild(&name::path(self.dir, pair[0], name::TXN_INDEX), &encode(entries))?;
            }
        }
        self.replay.transactions.aborted = found;
        Ok(())
    }

    fn rebuild(&mut self, path: &Path, content: &[u8]) -> Result<(), DiskError> {
        self.rebuilt.push(path.to_owned());
        restore(&**self.disk, path, content)
    }
}

/// The `replayed` aborts, and the `stored` ones of which a replay cannot know, or not the beginning, because they overlap a hole.
fn merge_beside_holes(replayed: &AbortedIndex, stored: &AbortedIndex, holes: &[Hole]) -> AbortedIndex {
    let overlaps_hole = |entry: &&IndexEntry| {
        let offsets = entry.transaction.first_offset..entry.transaction.last_offset;
        holes.iter().any(|hole| offsets.start < hole.offsets.end && hole.offsets.start <= offsets.end)
    };
    // Of two entries for one marker, the first counts.
    let preferred = replayed.all().iter().chain(stored.all()).filter(overlaps_hole);
    AbortedIndex::new(preferred.chain(replayed.all()).copied().collect())
}
