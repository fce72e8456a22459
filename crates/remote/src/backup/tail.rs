//! The tail of a continuous backup: what a broker has committed since its last checkpoint, in a chain of objects.
//!
//! A process has one chain. Each checkpoint names the first object after its cut, and renews the claim before it is published, so a
//! restore never follows the chain of another copy of the cluster. A round takes a [`Cut`], like a checkpoint, and writes what has
//! changed. It counts once its last object is stored.
//!
//! A partition has a *position* while its sections continue each other. They can be restored only on top of a *base*: an entry of a
//! checkpoint, or a section with the whole log. A large log without a position, as after an election, waits for a checkpoint.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_types::{LeaderEpoch, Offset};

use super::Limits;
use super::cut::{Chunk, Cut, LogCut, State, TailCut};
use super::keys::{BackupId, Key, Writer};
use super::manifest::{Blob, Manifest, PartitionId, Piece, compress};
use super::tail_object::{Section, TailObject, TailStart};

/// A read fails when the log changes under it. One that keeps failing leaves the partition to the checkpoints, which report why.
const FAILURES_MAX: u32 = 3;

/// The chain of one process.
#[derive(Debug)]
pub struct Tail {
    writer: Writer,
    chain: BackupId,
    limits: Limits,
    /// The number of the next object.
    next: u32,
    /// Counts the cuts of rounds and of checkpoints.
    cuts: u64,
    /// The start and the number of the newest checkpoint's cut. No round begins before the first.
    checkpoint: Option<(TailStart, u64)>,
    /// A checkpoint that names this chain is stored.
    is_anchored: bool,
    /// The newest object is not the last of a round, so a last one is due even if it is empty.
    has_uncounted: bool,
    /// The metadata that a restore would have.
    image: Option<Bytes>,
    positions: BTreeMap<PartitionId, Position>,
    /// The last object with a section of each partition, since the cut of the last stored checkpoint.
    last_objects: BTreeMap<PartitionId, u32>,
    /// Partitions for which a checkpoint was requested.
    awaited: BTreeSet<PartitionId>,
    round: Option<Round>,
}

/// What a restore would have after a round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Coverage {
    /// Every record up to its cut.
    Complete,
    /// Less: a log is not open, could not be read just now, or waits for a checkpoint.
    Incomplete {
        /// One should begin now.
        is_checkpoint_due: bool,
    },
}

/// How far a partition is uploaded.
#[derive(Clone, Copy, Debug)]
struct Position {
    leader_epoch: LeaderEpoch,
    log_start: Offset,
    /// The first offset that is backed up.
    from: Offset,
    end: Offset,
    /// The epoch that wrote the offset before `end`.
    last_epoch: Option<LeaderEpoch>,
    base: Base,
    /// The cut in which it got that base.
    since_cut: u64,
    failures: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Base {
    /// The checkpoint that is being written.
    Pending,
    /// A section with the whole log.
    Section,
    /// A stored checkpoint.
    Checkpoint,
}

#[derive(Debug)]
struct Round {
    cut: Cut,
    number: u64,
    /// The index in the cut of the partition that is being read.
    index: usize,
    has_failed: bool,
    is_over: bool,
}

impl Tail {
    /// `chain` differs from the ids of all backups and chains.
    pub fn new(writer: Writer, chain: BackupId, limits: Limits) -> Tail {
        Tail {
            writer,
            chain,
            limits,
            next: 1,
            cuts: 0,
            checkpoint: None,
            is_anchored: false,
            has_uncounted: false,
            image: None,
            positions: BTreeMap::new(),
            last_objects: BTreeMap::new(),
            awaited: BTreeSet::new(),
            round: None,
        }
    }

    /// Ties a checkpoint to the chain. No round may take its cut between that of the checkpoint and this call.
    pub fn begin_checkpoint(&mut self, cut: &mut Cut) {
        assert!(cut.tail.is_none(), "a checkpoint is tied to one place in one chain");
        assert!(self.last_objects.values().all(|last| *last < self.next), "a checkpoint names only earlier objects");
        self.cuts += 1;
        let mut is_base = !self.is_anchored;
        for partition in &cut.partitions {
            let State::Led(log) = &partition.state else { continue };
            if !self.positions.get(&partition.id).is_some_and(|position| position.is_continued_by(log)) {
                let position = Position::at(log, log.end, Base::Pending, self.cuts);
                self.positions.insert(partition.id, position);
                is_base = true;
            }
        }
        if self.checkpoint.is_none() {
            self.image = Some(cut.metadata.image.clone());
        }
        // Otherwise a change back to the chain's last image would not be uploaded.
        self.image.take_if(|image| *image != cut.metadata.image);
        let start = TailStart { chain: self.chain, next: self.next, is_base };
        self.checkpoint = Some((start, self.cuts));
        cut.tail = Some(TailCut { start, last_objects: self.last_objects.clone() });
    }

    /// That checkpoint is stored, or has found `manifest` to be current. A restore no longer reads the objects before its cut.
    pub fn complete_checkpoint(&mut self, manifest: &Manifest) {
        let Some((start, cut)) = self.checkpoint else { return };
        self.is_anchored = true;
        self.last_objects.retain(|_, last| *last >= start.next);
        self.positions.retain(|id, position| {
            let entry = manifest.entry(*id);
            if position.since_cut > cut {
                return true;
            }
            if entry.is_some_and(|entry| entry.as_of.is_none()) {
                position.base = Base::Checkpoint;
            }
            // An entry that the checkpoint has carried over names the objects that continue it.
            let is_in_chain = entry.is_some_and(|entry| entry.tail.is_none_or(|range| range.chain == start.chain));
            is_in_chain && position.base == Base::Checkpoint
        });
        // Only the cut of a checkpoint makes a base pending, and this checkpoint has the newest.
        assert!(
            self.positions.values().all(|position| position.base != Base::Pending),
            "no position waits for a checkpoint that is stored"
        );
        self.awaited.retain(|id| !self.positions.contains_key(id));
    }

    /// Begins a round, unless no checkpoint has begun yet. The previous round must have ended.
    pub fn begin(&mut self, cut: Cut) {
        assert!(self.round.is_none(), "a round ends before the next begins");
        assert!(cut.undo.is_empty(), "only a checkpoint uploads changes to undo");
        self.cuts += 1;
        let is_over = self.checkpoint.is_none();
        self.round = Some(Round { cut, number: self.cuts, index: 0, has_failed: false, is_over });
    }

    /// Reads the logs for the round's next object. It must be stored before the next call.
    pub fn next_object(&mut self) -> Option<(Key, Bytes)> {
        let mut round = self.round.take()?;
        let object = if round.is_over { None } else { self.collect(&mut round) };
        assert!(object.is_some() || round.is_over, "a round has another object until it has read every partition");
        self.round = Some(round);
        object
    }

    /// Ends the round, whose objects are stored.
    pub fn end(&mut self) -> Coverage {
        // The coverage would otherwise vouch for records that were never uploaded.
        assert!(self.round.as_ref().is_none_or(|round| round.is_over), "a round ends after its last partition");
        let Round { cut, number, has_failed, .. } = self.round.take().expect("a round has begun");
        let (mut is_complete, mut is_checkpoint_due) = (!has_failed && self.is_anchored, false);
        let mut held = BTreeSet::new();
        for partition in &cut.partitions {
            match (&partition.state, self.positions.get(&partition.id)) {
                (State::Other(_), _) => continue,
                (State::Unavailable, _) => is_complete = false,
                (State::Led(_), Some(position)) => is_complete &= position.base != Base::Pending,
                (State::Led(_), None) => {
                    is_complete = false;
                    is_checkpoint_due |= self.checkpoint.is_some() && self.awaited.insert(partition.id);
                }
            }
            held.insert(partition.id);
        }
        self.positions.retain(|id, position| held.contains(id) || position.since_cut > number);
        self.awaited.retain(|id| held.contains(id));
        if is_complete { Coverage::Complete } else { Coverage::Incomplete { is_checkpoint_due } }
    }

    /// Has the next round write an object even if nothing has changed, as a sign of life.
    pub fn request_object(&mut self) {
        self.has_uncounted = true;
    }

    /// Whether the round's reads have failed, so that another should follow at once.
    pub fn has_failed(&self) -> bool {
        self.round.as_ref().is_some_and(|round| round.has_failed)
    }

    fn collect(&mut self, round: &mut Round) -> Option<(Key, Bytes)> {
        assert!(self.checkpoint.is_some(), "a chain has no object before its first checkpoint begins");
        let (mut content, mut sections) = (Vec::new(), Vec::new());
        while content.len() < self.limits.piece_bytes
            && let Some(partition) = round.cut.partitions.get(round.index)
        {
            let mut is_read = true;
            if let State::Led(log) = &partition.state {
                match self.read_section(partition.id, log, round.number, &mut content) {
                    Ok(Some(section)) => {
                        is_read = section.end == log.end;
                        self.last_objects.insert(partition.id, self.next);
                        sections.push(section);
                    }
                    Ok(None) => {}
                    Err(_) => round.has_failed |= self.count_failure(partition.id),
                }
            }
            round.index += usize::from(is_read);
        }
        round.is_over = round.index == round.cut.partitions.len();
        let Cut { time, metadata, is_consistent, partitions, .. } = &round.cut;
        let is_last = round.is_over && !round.has_failed;
        let mut image = None;
        if is_last && self.image.as_ref() != Some(&metadata.image) {
            image = Some(self.place(&compress(&metadata.image), &mut content));
            self.image = Some(metadata.image.clone());
        }
        if sections.is_empty() && image.is_none() && !(is_last && self.has_uncounted) {
            return None;
        }
        let is_omitted = |state: &State, id| match state {
            State::Led(_) => !self.positions.contains_key(id),
            State::Unavailable => true,
            State::Other(_) => false,
        };
        let object = TailObject {
            time: *time,
            is_last,
            is_consistent: *is_consistent,
            metadata_offset: metadata.offset,
            image,
            sections,
            omitted: partitions
                .iter()
                .filter(|one| is_last && is_omitted(&one.state, &one.id))
                .map(|one| one.id)
                .collect(),
        };
        self.has_uncounted = !is_last;
        self.next += 1;
        Some((Key::Data(self.writer, self.chain, self.next - 1), object.encode(content)))
    }

    /// Adds the partition's next batches to `content`. `None` if nothing has changed, or it waits for a checkpoint.
    fn read_section(
        &mut self,
        id: PartitionId,
        log: &LogCut,
        cut: u64,
        content: &mut Vec<u8>,
    ) -> Result<Option<Section>, String> {
        let known = self.positions.get(&id).copied();
        // A checkpoint has begun it at a later cut.
        if known.is_some_and(|position| position.since_cut > cut) {
            return Ok(None);
        }
        let (follows, chunk, base, since_cut) = match known.filter(|position| position.is_continued_by(log)) {
            Some(position) if position.is_current(log) => return Ok(None),
            // The offsets in between are tiered or deleted, so this section has all that is needed.
            Some(position) if position.end < log.from => {
                (None, log.read(log.from, self.limits.piece_bytes, None)?, position.base, position.since_cut)
            }
            Some(Position { end, base, since_cut, .. }) => {
                (Some(end), log.read(end, self.limits.piece_bytes, None)?, base, since_cut)
            }
            None => {
                self.positions.remove(&id);
                let whole = (!self.awaited.contains(&id)).then(|| log.read(log.from, self.limits.pack_bytes, None));
                let Some(chunk) = whole.and_then(Result::ok).filter(|chunk| chunk.end == log.end) else {
                    return Ok(None);
                };
                (None, chunk, Base::Section, cut)
            }
        };
        let Chunk { from, end, last_epoch, bytes } = chunk;
        // `LogCut::read` fails for batches that break either.
        assert!(end <= log.end, "a section has no record above its cut");
        assert!(follows.is_none_or(|previous| previous <= end), "a section never ends before the one that it follows");
        let piece = (!bytes.is_empty()).then(|| Piece { from, end, last_epoch, blob: self.place(&bytes, content) });
        self.positions.insert(id, Position::at(log, end, base, since_cut));
        let LogCut { leader_epoch, log_start, tombstone_horizon, .. } = *log;
        let tombstone_horizon = Some(tombstone_horizon).filter(|horizon| follows.is_none() && *horizon > Offset::ZERO);
        let append_times = log.append_times_of(from, end);
        Ok(Some(Section { id, leader_epoch, log_start, end, follows, piece, tombstone_horizon, append_times }))
    }

    fn place(&self, bytes: &[u8], content: &mut Vec<u8>) -> Blob {
        let blob = Blob::of(bytes, self.chain, self.next, content.len());
        content.extend_from_slice(bytes);
        blob
    }

    /// Whether the round fails with the read. Otherwise it goes on without the partition.
    fn count_failure(&mut self, id: PartitionId) -> bool {
        let Some(position) = self.positions.get_mut(&id) else { return false };
        position.failures += 1;
        if position.failures >= FAILURES_MAX {
            self.positions.remove(&id);
        }
        self.positions.contains_key(&id)
    }
}

impl Position {
    fn at(log: &LogCut, end: Offset, base: Base, since_cut: u64) -> Position {
        let LogCut { leader_epoch, log_start, from, .. } = *log;
        Position {
            leader_epoch,
            log_start,
            from,
            end,
            last_epoch: log.epoch_of(end.plus(-1)),
            base,
            since_cut,
            failures: 0,
        }
    }

    fn is_current(&self, log: &LogCut) -> bool {
        (self.leader_epoch, self.log_start, self.end) == (log.leader_epoch, log.log_start, log.end)
    }

    /// Whether the log has the same records up to here, and no removed tombstone or newly wanted record is missing from the chain.
    fn is_continued_by(&self, log: &LogCut) -> bool {
        let is_same_log = self.end <= log.from || log.epoch_of(self.end.plus(-1)) == self.last_epoch;
        is_same_log && self.end <= log.end && self.from <= log.from && log.tombstone_horizon <= self.end.max(log.from)
    }
}
