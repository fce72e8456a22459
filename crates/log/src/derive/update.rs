//! Gives an open log the result of a derivation, in memory and in its files.

use std::ops::Range;

use stream_types::{Offset, WallMillis};

use super::{Derivation, ProducerHold, Source};
use crate::error::{DiskError, LogError};
use crate::files::held_dir::HeldDir;
use crate::files::name;
use crate::integrity::intact_batches::Limits;
use crate::integrity::torn_write::SegmentFile;
use crate::log::Log;
use crate::read::reader::LogReader;
use crate::transaction::{AbortedIndex, encode};

impl LogReader {
    /// Derives the state at `end`. Damage on the way becomes a suspect.
    pub(crate) fn derive(&self, source: Source, end: Offset) -> Result<Derivation, LogError> {
        let mut derivation = Derivation::new(source);
        derivation.advance_to(end).inspect_err(|error| self.suspect_cause(error))?;
        Ok(derivation)
    }

    fn suspect_cause(&self, error: &LogError) {
        if let LogError::Corrupt { offset, .. } = error {
            self.suspect(*offset);
        }
    }
}

impl Log {
    /// Makes the derived producers and open transactions the log's own.
    pub(crate) fn adopt(&mut self, mut derivation: Derivation) {
        derivation.finish();
        let open = derivation.producers.open_state();
        let is_complete = derivation.is_complete();
        self.reader.producers.lock().replace(derivation.producers, derivation.end, is_complete);

        let mut view = self.reader.view.write();
        let high_watermark = view.high_watermark.offset();
        view.transactions.set_open(open);
        view.transactions.set_unreplicated(derivation.transactions.unreplicated());
        view.transactions.advance_high_watermark(high_watermark);

        // Behind a hole, an earlier derivation may have known less of the transactions than this one.
        if !derivation.source.holes.is_empty() {
            view.transactions.aborted.complete(derivation.transactions.aborted.all());
        }

        // Producers wait once for each range.
        let end_of = |unknown: &Option<Range<Offset>>| unknown.as_ref().map(|unknown| unknown.end);
        if end_of(&derivation.unknown.sequences) > end_of(&view.unknown.sequences) {
            self.producer_hold = ProducerHold::Due;
        }
        view.unknown.sequences = derivation.unknown.sequences;
        view.unknown.outcomes = derivation.unknown.outcomes;
        view.unknown.lacks_earlier_state |= derivation.unknown.lacks_earlier_state;
    }

    /// For a log whose damage has just become holes, of which it may know more now.
    pub(crate) fn update_after_split(&mut self, now: WallMillis) {
        if self.reader.view.read().unknown_sequences().is_none() {
            return self.update_unknown_outcomes();
        }

        // After a failure every outcome stays unknown, until the next split or fill.
        if let Ok(derivation) = self.reader.source(now).and_then(|source| self.reader.derive(source, self.log_end())) {
            self.adopt(derivation);
        }
    }

    /// Finds the outcomes that the log's holes hide. The other state is as true as it was before they appeared.
    pub(crate) fn update_unknown_outcomes(&self) {
        let Some(end) = self.reader.holes().last().map(|last| last.offsets.end) else {
            return self.reader.view.write().unknown.outcomes.clear();
        };

        let derived = self.reader.source(WallMillis(0)).and_then(|source| self.reader.derive(source, end));
        let unknown = &mut self.reader.view.write().unknown;
        unknown.lacks_earlier_state |= derived.as_ref().is_ok_and(|derived| derived.unknown.lacks_earlier_state);
        unknown.outcomes = derived.map_or(vec![Offset::ZERO..end], |derived| derived.unknown.outcomes);
    }

    /// Derives everything again that follows from new bytes at `offsets`: the batches in `filled`, which is about to
    /// become a segment, or else a snapshot. `source` has the holes that will be left.
    pub(crate) fn derive_again(
        &mut self,
        mut source: Source,
        offsets: Range<Offset>,
        filled: Option<&SegmentFile>,
    ) -> Result<(), LogError> {
        self.load_aborts(Offset::ZERO..name::OFFSET_MAX)?;
        let dir = HeldDir::open(&**self.disk(), self.dir())?;
        source.start = source.start.min(offsets.start);

        // The snapshots of lost segments would contradict the placeholders of an accepted loss.
        for offset in source.listing.snapshots.extract_if(.., |it| offsets.start < *it && *it < offsets.end) {
            dir.remove_if_there(&name::file(offset, name::SNAPSHOT))?;
        }
        let mut derivation = self.reader.derive(source, offsets.start)?;

        // With a snapshot at its start, nobody has to read the segment before it again.
        let mut snapshots = Vec::new();
        if let Some(filled) = filled {
            snapshots.push((offsets.start, derivation.to_snapshot()));
            let limits = Limits { next_segment: Some(offsets.end), log_end: offsets.end, gap_limit: Offset::ZERO };
            derivation.replay(filled, limits, offsets.end)?;
        }
        let is_at_end = replay_until_agreement(&mut derivation, offsets.start, &dir, &mut snapshots);
        let is_at_end = is_at_end.inspect_err(|error| self.reader.suspect_cause(error))?;

        // A snapshot vouches for all files behind it. So after a crash in between, the next repair stops at the first
        // one that is there.
        self.replace_aborted(&dir, &derivation, offsets.start)?;
        for (offset, content) in snapshots.iter().rev() {
            if let Some(content) = content {
                dir.replace(&name::file(*offset, name::SNAPSHOT), content)?;
            }
        }

        // The live state may be older than the snapshot that agreed, if an earlier attempt has written that one.
        let is_unknown = self.reader.view.read().unknown_sequences().is_some();
        if is_at_end || (is_unknown && derivation.is_complete()) {
            derivation.advance_to(self.log_end()).inspect_err(|error| self.reader.suspect_cause(error))?;
            self.adopt(derivation);
        } else if let Some(unknown) = &mut self.reader.view.write().unknown.sequences
            && let Some(derived) = derivation.unknown.sequences.filter(|derived| derived.start < unknown.end)
        {
            unknown.start = unknown.start.max(derived.start);
        }
        Ok(())
    }

    /// Takes over the aborts that were replayed from `start` on, and writes the files of their segments.
    fn replace_aborted(&self, dir: &HeldDir, derivation: &Derivation, start: Offset) -> Result<(), DiskError> {
        let markers = start..derivation.end;
        let mut entries = derivation.transactions.aborted.get(markers.clone()).to_vec();
        {
            // The markers in the remaining holes were not replayed.
            let aborted = &mut self.reader.view.write().transactions.aborted;
            for hole in derivation.source.holes.iter().filter(|hole| markers.contains(&hole.offsets.start)) {
                entries.extend(aborted.get(hole.offsets.clone()));
            }
            aborted.replace(markers, AbortedIndex::new(entries).all());
        }

        // The file before a hole has that hole's entries too, so it changes when they get a segment of their own.
        let mut bases: Vec<Offset> = derivation.source.segments.iter().map(|segment| segment.base_offset).collect();
        bases.push(name::OFFSET_MAX);
        for pair in bases.windows(2).filter(|pair| start <= pair[1] && pair[0] < derivation.end) {
            let entries = encode(self.reader.view.read().transactions.aborted.get(pair[0]..pair[1]));
            let has_file = self.disk().file_len(&name::path(self.dir(), pair[0], name::TXN_INDEX)).is_ok();
            if has_file || !entries.is_empty() {
                dir.replace(&name::file(pair[0], name::TXN_INDEX), &entries)?;
            }
        }
        Ok(())
    }
}

/// Replays until the rest of the log cannot change, or to its end; whether it was the end. Removes the snapshots that
/// differ, which 0.8.0 wrote behind a hole, and collects the new ones.
fn replay_until_agreement(
    derivation: &mut Derivation,
    start: Offset,
    dir: &HeldDir,
    snapshots: &mut Vec<(Offset, Option<Vec<u8>>)>,
) -> Result<bool, LogError> {
    let (source, new_end) = (derivation.source.clone(), derivation.end);
    let bases = source.segments.iter().map(|segment| segment.base_offset);
    let mut stops: Vec<Offset> = bases.chain(source.listing.snapshots.iter().copied()).collect();
    stops.retain(|stop| start < *stop && (derivation.end..=source.log_end).contains(stop));
    stops.retain(|stop| source.holes.iter().all(|hole| !(hole.offsets.start < *stop && *stop < hole.offsets.end)));
    stops.sort();
    stops.dedup();

    for stop in stops {
        derivation.advance(stop, |_, _| Ok(()))?;

        // Nothing outlasts a hole but open transactions. So a large hole does not cost a replay for each of its parts.
        let is_behind_hole = source.holes.iter().any(|hole| hole.offsets.end == stop);
        if is_behind_hole && derivation.producers.open_offsets().next().is_none() {
            return Ok(false);
        }

        match source.snapshot(stop)? {
            Some(stored) if !derivation.is_complete() => _ = derivation.resume(stored, stop),
            Some(stored) if stored.producers.agrees_with(&derivation.producers) => {}
            stored => {
                if stored.is_some() {
                    dir.remove_if_there(&name::file(stop, name::SNAPSHOT))?;
                    dir.sync()?;
                }
                snapshots.push((stop, derivation.to_snapshot()));
                continue;
            }
        }

        // A transaction with new records needs its index entry, which compaction may have made superfluous before.
        if derivation.producers.open_offsets().all(|(first_offset, _)| first_offset >= new_end) {
            return Ok(false);
        }
    }
    derivation.advance(source.log_end, |_, _| Ok(()))?;
    Ok(true)
}
