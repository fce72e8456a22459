//! Derives the aborted transactions and the leader epochs from all batches, where their files cannot be believed.

use std::path::PathBuf;

use stream_codec::batch::BatchHeader;
use stream_types::{LeaderEpoch, Offset};

use super::Opening;
use super::verify::restore;
use crate::delete::remove_auxiliary;
use crate::derive::{Derivation, DerivedEpochs, EpochRuns, Source};
use crate::error::{Context, DiskError, LogError};
use crate::files::leader_epochs::Epochs;
use crate::files::name;
use crate::integrity::extent::Extent;
use crate::transaction::{encode, load_indexes, mark_unfinished};

impl Opening<'_> {
    /// Compares both with the extent, and rebuilds what it does not confirm. `walked` are the batches that recovery
    /// has read. Fails at a damaged batch, which a repair then turns into a hole.
    pub(super) fn verify_derived_files(&mut self, walked: &EpochRuns) -> Result<(), LogError> {
        let log_end = self.source.log_end;
        let (extent, offsets) = (self.recovery.extent, self.source.log_start..log_end);
        let start = self.source.start.max(offsets.start);
        let is_repaired = extent.is_some_and(|extent| !extent.has_same_segments(&self.source.segments));
        let mut derived = walked.derive(&self.epochs, extent, offsets.clone(), is_repaired);

        let is_confirmed =
            if extent.is_some() { derived.is_confirmed } else { self.has_plausible_epochs(&derived.epochs, walked) };
        let doubts_epochs = self.has_damaged_epochs || !is_confirmed;
        let doubts_aborts = self.doubts_aborts();

        // The extent leaves out the segments that retention was about to delete.
        let unconfirmed_end = extent.map_or(start, |extent| extent.start.min(log_end));
        let end = if doubts_epochs || doubts_aborts { log_end } else { unconfirmed_end };
        if end > start {
            let mut replayed = self.replay_to(end, doubts_aborts)?;
            replayed.epochs.extend(walked);
            derived = replayed.epochs.derive(&self.epochs, extent, offsets, is_repaired);
            if doubts_aborts || unconfirmed_end > start {
                self.replace_aborted(&replayed)?;
            }
        }

        for hole in &mut self.source.holes {
            hole.lacks_epochs |= !derived.confirms(&hole.offsets);
        }

        // The batches on this disk know neither the tiered epochs, nor where a transaction began in the tier. A hole
        // before the first segment is never filled if the tier has its offsets.
        let first_segment = self.source.segments[0].base_offset;
        let has_remote_part = self.source.log_start < first_segment && self.remote_start.is_some();
        let lacks_hole_epochs = self.source.holes.iter().any(|it| it.lacks_epochs && it.offsets.end <= first_segment);
        let doubts_tiered_epochs = doubts_epochs || lacks_hole_epochs;

        let has_new_first_epoch = self.epochs.epoch_of(start) != derived.epochs.epoch_of(start);
        let was_lacking = extent.is_some_and(|extent| derived.confirmed.end < extent.end);
        let lacks_first_epoch = derived.epochs.epoch_of(self.source.log_start).is_none();
        self.wants_tiered_state = has_remote_part
            && (doubts_tiered_epochs || doubts_aborts || lacks_first_epoch || has_new_first_epoch || was_lacking);
        if has_remote_part && doubts_tiered_epochs {
            derived.epochs.truncate_start(if lacks_hole_epochs { first_segment } else { start });
        }
        Ok(self.replace_epochs(derived, doubts_epochs)?)
    }

    fn doubts_aborts(&self) -> bool {
        let Source { segments, holes, .. } = &self.source;

        // A repair since the checkpoint has written entries that the extent does not know. A segment that is found
        // missing only now has changed none, and is no reason to read the whole log.
        let is_newly_damaged = self.listed.holes.is_empty() && !holes.is_empty();
        let confirms = |extent: Extent| {
            extent.confirms_aborted(&self.aborted, &self.stored_aborts, segments)
                && (is_newly_damaged || extent.has_same_segments(segments))
        };
        !self.unfinished_txn_indexes.is_empty() || !self.recovery.extent.is_none_or(confirms)
    }

    /// Without an extent the files are believed, unless the epochs lack those of the first or the last batch that
    /// recovery has not read. A full disk takes the extent, and keeps the epochs from being written too.
    fn has_plausible_epochs(&self, epochs: &Epochs, walked: &EpochRuns) -> bool {
        let Source { segments, start, log_start, log_end, .. } = &self.source;
        let unread_end = if self.is_recovered { segments[self.first_walked()].base_offset } else { *log_end };
        // Even a clean start reads batches, if the last snapshot is damaged.
        let unread_end = walked.start().map_or(unread_end, |start| start.min(unread_end));
        let (first, last) = (*start.max(log_start), unread_end.plus(-1));

        let has_epoch = |offset: Offset| {
            let Some(segment) = segments.iter().rfind(|segment| segment.base_offset <= offset) else { return true };
            let batch = segment.locate(offset, segment.size()).map(|found| found.map(|located| located.header));
            segment.close_files();

            // A damaged base offset may hide the batch that was looked for.
            let is_known = |batch: BatchHeader| {
                let known = epochs.epoch_of(batch.last_offset()).unwrap_or(LeaderEpoch::NONE);
                batch.next_offset() <= unread_end && known >= batch.partition_leader_epoch
            };
            batch.is_ok_and(|batch| batch.is_none_or(is_known))
        };
        last < first || (has_epoch(first) && has_epoch(last))
    }

    /// Followers of release 2ddb31d copied abort markers without writing `.txnindex` files. This completes those of the
    /// segments below `end`, durably, before a new snapshot says that they are complete.
    pub(super) fn complete_txn_indexes(&mut self, end: Offset) -> Result<(), LogError> {
        for (path, content) in self.adopt_aborted(&self.replay_to(end, true)?)? {
            self.source.disk.replace(&path, &content).context("replace", &path)?;
        }
        Ok(())
    }

    fn replay_to(&self, end: Offset, doubts_aborts: bool) -> Result<Derivation, LogError> {
        let mut derivation = self.derivation();
        if doubts_aborts {
            derivation.source.aborted.clear();
        }
        derivation.replay_to(end)?;
        Ok(derivation)
    }

    /// A replacement that finds no space leaves its temporary file. That makes the next start try again, although the
    /// full disk may have removed the extent by then.
    fn replace_aborted(&mut self, replayed: &Derivation) -> Result<(), DiskError> {
        let changed = self.adopt_aborted(replayed)?;
        for (path, content) in &changed {
            if !content.is_empty() {
                // Without that file nothing would remember the lost aborts, so the log waits until the disk takes it.
                mark_unfinished(&*self.source.disk, path)?;
            }
            self.rebuild(path.clone(), content)?;
        }

        let is_due = |base: &Offset| {
            let path = name::path(&self.source.dir, *base, name::TXN_INDEX);
            changed.iter().any(|(changed, content)| *changed == path && !content.is_empty())
        };
        for base in self.unfinished_txn_indexes.iter().filter(|base| !is_due(base)) {
            remove_auxiliary(&*self.source.disk, &name::path(&self.source.dir, *base, name::UNFINISHED_TXN_INDEX))?;
        }
        Ok(())
    }

    /// Takes over the aborts that were replayed. Returns the `.txnindex` files that change, with their contents.
    fn adopt_aborted(&mut self, replayed: &Derivation) -> Result<Vec<(PathBuf, Vec<u8>)>, DiskError> {
        let stored = self.stored_aborts.segments_below(replayed.end);
        if !stored.is_empty() {
            self.aborted.complete(load_indexes(&*self.source.disk, &self.source.dir, &stored)?.all());
            self.stored_aborts.remove(Offset::ZERO..replayed.end);
        }

        let mut bases: Vec<Offset> = self.source.segments.iter().map(|segment| segment.base_offset).collect();
        bases.push(name::OFFSET_MAX);
        self.aborted.remove(Offset::ZERO..bases[0]);

        let mut changed = Vec::new();
        for pair in bases.windows(2).filter(|pair| pair[0] < replayed.end) {
            let markers = pair[0]..pair[1].min(replayed.end);
            let entries = replayed.transactions.aborted.get(markers.clone());
            if entries != self.aborted.get(markers.clone()) {
                self.aborted.replace(markers, entries);
                let content = encode(self.aborted.get(pair[0]..pair[1]));
                changed.push((name::path(&self.source.dir, pair[0], name::TXN_INDEX), content));
            }
        }
        Ok(changed)
    }

    fn replace_epochs(&mut self, derived: DerivedEpochs, was_doubted: bool) -> Result<(), DiskError> {
        let DerivedEpochs { mut epochs, unconfirmed, .. } = derived;
        self.unconfirmed_epoch = unconfirmed;

        // When all records are deleted, the last epoch starts at the log's end. Elections still compare it.
        let log_end = self.source.log_end;
        let is_all_deleted = log_end > Offset::ZERO && log_end <= self.source.log_start;
        if self.is_recovered {
            epochs.truncate_end(log_end.plus(i64::from(is_all_deleted)));
        }

        // The file may be older than the log start.
        epochs.truncate_start(self.source.log_start);
        self.epochs.truncate_start(self.source.log_start);
        if self.has_damaged_epochs || (was_doubted && epochs != self.epochs) {
            let text = epochs.to_text_without(unconfirmed);
            self.rebuild(self.source.dir.join(name::EPOCH_CHECKPOINT), text.as_bytes())?;
        }
        self.epochs = epochs;
        Ok(())
    }

    pub(super) fn rebuild(&mut self, path: PathBuf, content: &[u8]) -> Result<(), DiskError> {
        restore(&*self.source.disk, &path, content)?;
        self.rebuilt.push(path);
        Ok(())
    }
}
