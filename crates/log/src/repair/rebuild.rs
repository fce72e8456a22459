//! Derives the state of producers and transactions from the batches that fill a hole.
//!
//! A replay across a hole forgets the transactions that may have ended in it, so what the log knows behind the hole can be incomplete.
//! The log is replayed from the hole on, until a stored snapshot has the same open transactions: all that follows from that one is right.
//! That is usually the next segment.

use stream_types::{Offset, WallMillis};

use crate::damage::SegmentFile;
use crate::error::{Context, DiskError, LogError};
use crate::held_dir::HeldDir;
use crate::log::Log;
use crate::name;
use crate::producer::{Replay, Snapshots, list_snapshots};
use crate::scan::WALK_CHUNK_BYTES;
use crate::transaction::{AbortedIndex, encode};

/// A later snapshot may lack a producer's last batch. Recovery and truncation load only the newest ones.
const AMENDED_SNAPSHOTS: usize = 4;

impl Log {
    /// Calls `work` with the log's snapshots.
    pub(crate) fn with_snapshots<T>(
        &self,
        work: impl FnOnce(Snapshots<'_>) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        let (disk, dir) = (&**self.disk(), self.dir());
        let (offsets, holes) = (list_snapshots(disk, dir)?, self.reader.holes());
        let (tombstone_horizon, promotion_offset) = (self.reader.tombstone_horizon.get(), self.promotion_offset);
        work(Snapshots { disk, dir, offsets: &offsets, holes: &holes, tombstone_horizon, promotion_offset })
    }

    /// For `filled`, which is about to become a segment that ends at `end`.
    pub(super) fn rebuild_state(&mut self, filled: &SegmentFile, end: Offset, now: WallMillis) -> Result<(), LogError> {
        assert!(filled.base_offset < end, "a filled segment has at least one offset");
        let (start, dir) = (filled.base_offset, HeldDir::open(&**self.disk(), self.dir())?);
        let segments = self.reader.view.read().segments.clone();
        let (replay, is_at_end) = self.with_snapshots(|snapshots| {
            let mut replay = snapshots.load(&segments, start, now)?;
            if start < segments[0].base_offset {
                // Before the first segment a snapshot is passed over, because the markers behind it are gone. They are back now.
                replay.producers = snapshots.producers_at(start)?.unwrap_or_default();
            }
            // A snapshot vouches for the index entries behind it. So one that differs goes before they change, and the new ones come
            // afterwards, the last first.
            let mut new_snapshots = vec![(start, replay.to_snapshot())];
            if !agrees(snapshots, start, &replay)? {
                remove_snapshot(&dir, start)?;
            }
            replay.walk_batches(filled.scanner(0, WALK_CHUNK_BYTES), start..end).context("read", self.dir())?;
            let first_stored = segments[0].base_offset.min(start);
            let (mut base, mut rest) = (start, None);
            for segment in segments.iter().filter(|segment| segment.base_offset >= end) {
                self.replace_aborted(&dir, &replay, base..segment.base_offset, first_stored)?;
                base = segment.base_offset;
                // What follows another hole is rebuilt when that is filled.
                let is_behind_hole = base > end && snapshots.holes.iter().any(|hole| hole.offsets.end == base);
                if is_behind_hole || agrees(snapshots, base, &replay)? {
                    rest = Some(base);
                    break;
                }
                // If a loss was accepted, only the stored snapshot knows the sequences of the lost batches.
                if let Some(stored) = snapshots.producers_at(base)? {
                    replay.producers.adopt(&stored, Offset::ZERO..end, false);
                }
                new_snapshots.push((base, replay.to_snapshot()));
                // The state behind a bad batch would be wrong.
                if !replay.walk_intact(segment).unwrap_or(false) {
                    self.reader.suspect(base);
                    let reason = "it was found while the segment before it was repaired".to_owned();
                    return Err(LogError::Corrupt { segment: segment.log_path(), position: 0, offset: base, reason });
                }
                remove_snapshot(&dir, base)?;
            }
            if let Some(rest) = rest {
                let later = snapshots.offsets.iter().rev().take_while(|offset| **offset >= rest);
                for offset in later.take(AMENDED_SNAPSHOTS) {
                    let amended = snapshots.amended(*offset, &replay.producers, start..end)?;
                    new_snapshots.extend(amended.map(|amended| (*offset, amended)));
                }
            } else {
                // A clean shutdown may have left one within the active segment, and a truncation would load it.
                let within = snapshots.offsets.iter().filter(|offset| **offset > base);
                within.copied().try_for_each(|offset| remove_snapshot(&dir, offset))?;
                self.replace_aborted(&dir, &replay, base..name::OFFSET_MAX, first_stored)?;
            }
            for (offset, content) in new_snapshots.iter().rev() {
                dir.replace(&name::file(*offset, name::SNAPSHOT), content)?;
            }
            Ok((replay, rest.is_none()))
        })?;
        let open = {
            let mut producers = self.reader.producers.lock();
            producers.adopt(&replay.producers, start..end, is_at_end);
            producers.open_state()
        };
        self.reader.view.write().transactions.set_open(open);
        Ok(())
    }

    /// Takes over the aborts whose markers `replay` has seen in the segment that begins at `markers.start`.
    fn replace_aborted(
        &self,
        dir: &HeldDir,
        replay: &Replay,
        markers: std::ops::Range<Offset>,
        first_stored: Offset,
    ) -> Result<(), DiskError> {
        let known = self.reader.view.read().transactions.aborted.get(markers.clone()).to_vec();
        let holes = self.reader.holes();
        // The replay has seen neither the beginning of the former, nor the markers of the latter.
        let unseen = known.iter().filter(|entry| {
            let is_in_later_hole = |hole: &super::Hole| {
                hole.offsets.contains(&entry.transaction.last_offset) && entry.transaction.last_offset >= replay.end
            };
            entry.transaction.first_offset < first_stored || holes.iter().any(is_in_later_hole)
        });
        let entries =
            AbortedIndex::new(unseen.chain(replay.transactions.aborted.get(markers.clone())).copied().collect());
        if !(known.is_empty() && entries.all().is_empty()) {
            dir.replace(&name::file(markers.start, name::TXN_INDEX), &encode(entries.all()))?;
            self.reader.view.write().transactions.aborted.replace(markers, entries.all());
        }
        Ok(())
    }

    /// Rewrites the `.txnindex` of the segment before `offset`, which had the entries of the hole behind it too.
    pub(super) fn trim_txn_index_before(&self, dir: &HeldDir, offset: Offset) -> Result<(), DiskError> {
        let (base, entries) = {
            let view = self.reader.view.read();
            let before = view.segments.iter().rfind(|segment| segment.base_offset < offset);
            let Some(base) = before.map(|segment| segment.base_offset) else { return Ok(()) };
            (base, encode(view.transactions.aborted.get(base..offset)))
        };
        let is_longer = |bytes| bytes > entries.len() as u64;
        match self.disk().file_len(&name::path(self.dir(), base, name::TXN_INDEX)).is_ok_and(is_longer) {
            true => dir.replace(&name::file(base, name::TXN_INDEX), &entries),
            false => Ok(()),
        }
    }
}

/// Whether the snapshot at `offset` has the same open transactions as the replay.
fn agrees(snapshots: Snapshots<'_>, offset: Offset, replay: &Replay) -> Result<bool, LogError> {
    Ok(snapshots.producers_at(offset)?.is_some_and(|stored| stored.open_offsets().eq(replay.producers.open_offsets())))
}

fn remove_snapshot(dir: &HeldDir, offset: Offset) -> Result<(), DiskError> {
    dir.remove_if_there(&name::file(offset, name::SNAPSHOT))?;
    dir.sync()
}
