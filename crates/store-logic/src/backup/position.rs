//! How far the tail has uploaded a partition, and the proof that its log continues from there.

use stream_types::{LeaderEpoch, Offset};

use super::cut::{Chunk, LogCut};
use super::manifest::Entry;

/// How far a partition is uploaded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) log_start: Offset,
    /// The first offset that is backed up.
    pub(super) from: Offset,
    pub(super) end: Offset,
    /// The epoch that wrote the offset before `end`.
    pub(super) last_epoch: Option<LeaderEpoch>,
    pub(super) base: Base,
    pub(super) pace: Pace,
    /// The next round writes a section even for an idle log, from which a restore learns whether its entry is current.
    pub(super) is_section_due: bool,
    /// The cut in which it got that base.
    pub(super) since_cut: u64,
    pub(super) failures: u32,
}

/// What the sections of a partition are restored on top of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Base {
    /// The partition is new, and its first section needs none.
    New,
    /// The checkpoint that is being written.
    Pending,
    /// A section with the beginning of the log.
    Section,
    /// A stored checkpoint, or the anchor.
    Checkpoint,
}

/// How much of a partition a round uploads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pace {
    /// Everything up to the cut, which keeps transactions whole and commits behind their records.
    InSync,
    /// Its share of one object, until it first reaches a cut. The round counts for the other partitions meanwhile.
    CatchingUp,
    /// Nothing until its base is stored: a replay would append its sections to an older entry, which may have other
    /// records.
    Paused,
}

impl Position {
    pub(super) fn at(log: &LogCut, end: Offset, base: Base, since_cut: u64) -> Position {
        let LogCut { leader_epoch, log_start, from, .. } = *log;
        Position {
            leader_epoch,
            log_start,
            from,
            end,
            last_epoch: log.epoch_of(end.plus(-1)),
            base,
            pace: Pace::InSync,
            is_section_due: false,
            since_cut,
            failures: 0,
        }
    }

    /// That of a partition when it is created.
    pub(super) fn new(since_cut: u64) -> Position {
        Position {
            leader_epoch: LeaderEpoch(0),
            log_start: Offset::ZERO,
            from: Offset::ZERO,
            end: Offset::ZERO,
            last_epoch: None,
            base: Base::New,
            pace: Pace::CatchingUp,
            is_section_due: true,
            since_cut,
            failures: 0,
        }
    }

    /// At the end of an anchor's entry. `None` without the epoch of its last record, which the proof needs.
    pub(super) fn after(entry: &Entry, since_cut: u64) -> Option<Position> {
        let Entry { leader_epoch, log_start, end, .. } = *entry;
        let last_epoch = match entry.pieces.last() {
            Some(last) if last.end == end => Some(last.last_epoch?),
            Some(_) => return None,
            None => None,
        };

        let from = entry.pieces.first().map_or(end, |first| first.from);
        Some(Position {
            leader_epoch,
            log_start,
            from,
            end,
            last_epoch,
            base: Base::Checkpoint,
            ..Position::new(since_cut)
        })
    }

    /// The position after a section with `chunk`. `checkpoint` is where the running checkpoint has cut a log that
    /// catches up.
    pub(super) fn advanced(&self, log: &LogCut, chunk: &Chunk, checkpoint: Option<&Position>) -> Position {
        assert_ne!(self.pace, Pace::Paused, "a paused partition has no sections");

        let base = if self.base == Base::New { Base::Section } else { self.base };
        // The chunk's epoch was read before the check that the log is still that of the cut.
        let next = Position { last_epoch: chunk.last_epoch, ..Position::at(log, chunk.end, base, self.since_cut) };
        if self.pace == Pace::InSync || chunk.end == log.end {
            return next;
        }

        // A restore prefers the backup with the highest leader epoch, and a former leader's may reach further than this
        // part of the log. So the part claims only the epoch of its last record: the leaders before that one had no
        // more.
        let mut leader_epoch = self.leader_epoch.max(chunk.last_epoch.unwrap_or(LeaderEpoch::NONE));

        // Beyond the checkpoint's entry it has all that they had too, and a replay must not ignore it for a lower
        // epoch.
        if let Some(checkpoint) = checkpoint
            && checkpoint.end < chunk.end
        {
            leader_epoch = leader_epoch.max(checkpoint.leader_epoch);
        }

        Position { leader_epoch: leader_epoch.min(log.leader_epoch), pace: Pace::CatchingUp, ..next }
    }

    /// A checkpoint has stored the log. `checkpoint` is as for [`Position::advanced`].
    pub(super) fn rebase(&mut self, checkpoint: Option<&Position>) {
        match (self.pace, checkpoint) {
            (Pace::Paused, _) => self.pace = Pace::CatchingUp,
            // This also ends the catching up of a log that grows by more than its share.
            (Pace::CatchingUp, Some(checkpoint)) => {
                if self.end <= checkpoint.end {
                    *self = *checkpoint;
                }
                self.pace = Pace::InSync;
                self.is_section_due = true;
            }
            _ => {}
        }

        self.base = Base::Checkpoint;
    }

    /// Whether a round has nothing to write for this log.
    pub(super) fn is_current(&self, log: &LogCut) -> bool {
        let is_same = (self.leader_epoch, self.log_start, self.end) == (log.leader_epoch, log.log_start, log.end);
        is_same && self.pace == Pace::InSync && !self.is_section_due
    }

    /// Whether its base and its sections have the log up to this cut.
    pub(super) fn has_reached(&self, log: &LogCut) -> bool {
        self.pace == Pace::InSync && self.end >= log.end
    }

    /// Whether what is stored, followed by the log from `end` on, gives the log's records.
    pub(super) fn is_continued_by(&self, log: &LogCut) -> bool {
        // A leader writes each offset once in its epoch, and every start or election begins another. So a log that was
        // truncated, or lost its end in a crash, is shorter or has a later epoch here. Records that are tiered or
        // deleted need no proof.
        let is_same_log = self.end <= log.from || log.epoch_of(self.end.plus(-1)) == self.last_epoch;
        let is_later = self.end <= log.end && self.leader_epoch <= log.leader_epoch;

        // A topic that had opted out of the backup needs its earlier records too.
        let has_beginning = self.from <= log.from;

        // Compaction may have removed a tombstone or a transaction marker that the stored records still need.
        let has_tombstones = log.tombstone_horizon <= self.end.max(log.from);

        is_same_log && is_later && has_beginning && has_tombstones
    }
}
