//! Damage to the files of a closed log.
//!
//! No checksum can detect the following, so it is left out. A failing case is no reason to extend this list.
//!
//! 1. Without `hanzo-extents`: batches that are missing at the end of a segment, a lost segment, and any change to a
//!    leader epoch or to a file without a checksum of its own.
//! 2. A base offset that changes in a log with gaps, where the batch may fit into one. The same goes for neighbours
//!    that change alike, and for a batch that moves exactly to the end of a hole: older releases left such gaps.
//! 3. A leader epoch that has no other evidence. In a header that the file and the extent do not cover, that is
//!    a plausible one, or that of an epoch's first batch.
//!    In the file, it is an entry behind the extent. Or two pieces of evidence at once.
//! 4. Any change to the files that only record an event: `*.restored`, `hanzo-last-gap` and `hanzo-compacted-end`.
//! 5. A lost tail behind the recovery point, in a compacted log that has diverged: it may have replaced earlier values.
//!
//! Damage behind the recovery point may look like a lost unsynced tail. That is drawn, and may shorten the log.

use std::path::{Path, PathBuf};

use stream_codec::batch::BatchHeader;
use stream_log::{Hole, LogReader};
use stream_types::{LeaderEpoch, Offset};

use crate::replica::Replica;
use crate::steps::Share;

/// The ends of the names of the files beside the segments.
pub const FILE_KINDS: &[&str] = &[
    ".snapshot",
    ".index",
    ".timeindex",
    ".txnindex",
    ".txnindex",
    EPOCHS,
    EPOCHS,
    HOLES,
    "hanzo-tombstone-horizon",
    "hanzo-remote-start",
    "hanzo-checkpoint.deleted",
];
const EPOCHS: &str = "leader-epoch-checkpoint";
const HOLES: &str = "hanzo-holes";
/// No step writes a larger batch, and a damaged length exceeds it.
const BATCH_BYTES_MAX: usize = 255;
/// These have a checksum, or are compared with the batches when they are used.
const SELF_CHECKING: &[&str] = &[".snapshot", ".index", ".timeindex", "hanzo-checkpoint.deleted"];

#[derive(Clone, Copy, Debug)]
pub enum Damage {
    Batch(Share, Field),
    /// With all of its files.
    LoseSegment(Share),
    File(&'static str, Share, Harm),
    LoseAll(&'static str),
    /// As a full disk does.
    LoseExtent,
}

/// Where one bit of a batch changes.
#[derive(Clone, Copy, Debug)]
pub enum Field {
    /// That bit of the base offset.
    BaseOffset(usize),
    Length,
    /// That bit of the leader epoch.
    Epoch(usize),
    Magic,
    /// So many bytes behind the magic byte, wrapping around.
    Checksummed(usize),
}

#[derive(Clone, Copy, Debug)]
pub enum Harm {
    Remove,
    Halve,
    Flip(Share),
}

impl Damage {
    fn needs_extent(self) -> bool {
        match self {
            Damage::Batch(_, field) => matches!(field, Field::Epoch(_)),
            Damage::File(kind, ..) | Damage::LoseAll(kind) => !SELF_CHECKING.contains(&kind),
            Damage::LoseSegment(_) => true,
            Damage::LoseExtent => false,
        }
    }

    fn changes_epochs(self) -> bool {
        matches!(self, Damage::Batch(_, Field::Epoch(_)) | Damage::File(EPOCHS, ..) | Damage::LoseAll(EPOCHS))
    }

    /// Whether it may look like a lost tail, if it is behind the recovery point.
    pub fn may_shorten_log(self) -> bool {
        use Damage::{Batch, File, LoseAll, LoseSegment};
        matches!(self, Batch(..) | LoseSegment(_) | File(".log" | HOLES, ..) | LoseAll(HOLES))
    }
}

impl Replica {
    /// Does what is detectable of `damages`. `log` is as it was before the stop.
    pub fn damage(&mut self, damages: &[Damage], log: &LogReader, may_have_gaps: bool) {
        // A full disk may have kept a lost segment out of the list, or a damaged file from being restored.
        let listed = String::from_utf8_lossy(&self.memory.read_ignoring_errors(&self.dir.join(HOLES))).into_owned();
        let is_listed = |hole: &Hole| listed.contains(&format!("hole {} {} ", hole.offsets.start, hole.offsets.end));
        let are_files_whole = log.holes().iter().all(is_listed) && !self.has_unrestored_files;
        if are_files_whole && damages.iter().any(|damage| matches!(damage, Damage::LoseExtent)) {
            self.checkpoint.extent = None;
        }
        let segment_damages = damages.iter().filter(|damage| damage.may_shorten_log()).count();
        let epoch_damages = damages.iter().filter(|damage| damage.changes_epochs()).count();

        for damage in damages.iter().filter(|damage| self.checkpoint.extent.is_some() || !damage.needs_extent()) {
            match *damage {
                Damage::Batch(_, Field::BaseOffset(_)) if may_have_gaps => {}
                Damage::Batch(_, Field::Epoch(_)) if epoch_damages > 1 => {}
                Damage::Batch(share, field) => self.damage_batch(share, field, segment_damages == 1, log),
                Damage::LoseSegment(share) => {
                    let Some(path) = share.of(&self.files(".log")).cloned() else { continue };
                    for extension in ["log", "index", "timeindex", "txnindex", "snapshot"] {
                        let _ = self.disk.remove(&path.with_extension(extension));
                    }
                }
                Damage::File(EPOCHS, _, Harm::Flip(_) | Harm::Halve) if !self.are_epochs_covered() => {}
                Damage::File(kind, share, harm) => {
                    if let Some(path) = share.of(&self.files(kind)) {
                        self.harm(path, harm);
                    }
                }
                Damage::LoseAll(kind) => self.files(kind).iter().for_each(|path| self.harm(path, Harm::Remove)),
                Damage::LoseExtent => {}
            }
        }
        self.disk.sync_dir(&self.dir).expect("syncs");
    }

    /// `is_alone` if nothing else is damaged of the segments.
    fn damage_batch(&self, share: Share, field: Field, is_alone: bool, log: &LogReader) {
        let mut batches = Vec::new();
        for path in self.files(".log") {
            let (bytes, mut position) = (self.memory.read_ignoring_errors(&path), 0);
            while let Some(header) = bytes.get(position..).and_then(|rest| BatchHeader::parse(rest).ok()) {
                batches.push((path.clone(), position, header));
                position += header.size();
            }
        }
        let index = batches.len() * share.0 / 100;
        let Some((path, position, header)) = batches.get(index) else { return };

        let neighbours = &batches[index.saturating_sub(2)..batches.len().min(index + 3)];
        let has_moved_neighbour = neighbours.windows(2).any(|pair| pair[0].2.next_offset() != pair[1].2.base_offset)
            || neighbours.iter().any(|(path, position, header)| *position == 0 && !is_named(path, header));
        let previous = index.checked_sub(1).map(|previous| batches[previous].2);
        let begins_epoch = header.base_offset <= log.log_start()
            || previous.is_none_or(|previous| previous.partition_leader_epoch != header.partition_leader_epoch);

        // The extent leaves out the segments that are in the tier, even if their deletion was interrupted.
        let tiered_end = self.tier.last().map_or(Offset::ZERO, |state| state.offset);
        let is_attested = self.are_epochs_in_extent
            && log.unknown().epochs.is_empty()
            && (tiered_end..self.checkpoint.recovery_point).contains(&header.base_offset)
            && self.stored_epochs().last().map(|(epoch, _)| *epoch) == log.latest_epoch();

        let (byte, bit) = match field {
            Field::BaseOffset(bit) if has_moved_neighbour || self.fits_hole(header, bit) => return,
            Field::BaseOffset(bit) => (7 - bit / 8, bit % 8),
            Field::Length => (10, 0),
            Field::Epoch(bit) if !is_attested && (bit == 0 || begins_epoch || !is_alone) => return,
            Field::Epoch(bit) => (15 - bit / 8, bit % 8),
            Field::Magic => (16, 0),
            // With a damaged length, that could be any field of a later batch.
            Field::Checksummed(_) if header.size() > BATCH_BYTES_MAX => return,
            // The count of offsets could change alike with the next base offset.
            Field::Checksummed(_) if has_moved_neighbour => return,
            Field::Checksummed(distance) => (17 + distance % (header.size() - 17), 0),
        };
        let flip = |content: &mut Vec<u8>| content.get_mut(position + byte).into_iter().for_each(|it| *it ^= 1 << bit);
        self.memory.damage(path, flip).expect("the file is there");
    }

    /// Whether the batch would end where a segment begins or the log ended, if that bit of its base offset were set.
    fn fits_hole(&self, header: &BatchHeader, bit: usize) -> bool {
        let base_offset = header.next_offset().plus(1 << bit);
        let is_next = |segment: &PathBuf| is_named(segment, &BatchHeader { base_offset, ..*header });
        base_offset == self.checkpoint.recovery_point || self.files(".log").iter().any(is_next)
    }

    /// Whether every entry of the epoch checkpoint is below the extent's end.
    fn are_epochs_covered(&self) -> bool {
        self.are_epochs_in_extent
            && self.stored_epochs().iter().all(|(_, start)| *start < self.checkpoint.recovery_point)
    }

    fn stored_epochs(&self) -> Vec<(LeaderEpoch, Offset)> {
        let text = String::from_utf8_lossy(&self.memory.read_ignoring_errors(&self.dir.join(EPOCHS))).into_owned();
        let parse =
            |(epoch, start): (&str, &str)| Some((LeaderEpoch(epoch.parse().ok()?), Offset(start.parse().ok()?)));
        text.lines().skip(2).filter_map(|line| parse(line.split_once(' ')?)).collect()
    }

    fn harm(&self, path: &Path, harm: Harm) {
        let harmed = match harm {
            Harm::Remove => self.disk.remove(path),
            Harm::Halve => self.memory.damage(path, |content| content.truncate(content.len() / 2)),
            Harm::Flip(share) => self.memory.damage(path, |content| {
                let position = content.len() * share.0 / 100;
                content.get_mut(position).into_iter().for_each(|byte| *byte ^= 1);
            }),
        };
        harmed.expect("the file is there");
    }

    /// Sorted by name.
    pub fn files(&self, kind: &str) -> Vec<PathBuf> {
        let entries = self.disk.list(&self.dir).expect("lists").into_iter();
        let mut paths: Vec<_> = entries.filter(|it| it.name.ends_with(kind)).map(|it| self.dir.join(it.name)).collect();
        paths.sort();
        paths
    }
}

/// Whether the segment has the name of this batch.
fn is_named(segment: &Path, header: &BatchHeader) -> bool {
    segment.ends_with(format!("{:020}.log", header.base_offset.get()))
}
