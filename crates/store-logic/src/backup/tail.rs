//! The tail of a continuous backup: what a broker has committed since its last checkpoint, in a chain of objects.
//!
//! A process has one chain. Each checkpoint names the first object after its cut, and renews the claim before it is
//! published, so a restore never follows the chain of another copy of the cluster. A round takes a [`Cut`], like a
//! checkpoint, and writes what has changed. It counts once its last object is stored.
//!
//! A partition has a *position* while its sections continue each other. They can be restored only on top of a *base*:
//! an entry of a checkpoint or of the anchor, or a section with the beginning of the log. A large log without a
//! position, as after an election, waits for a checkpoint. A new partition, and one that the anchor has, catches up in
//! the chain without delaying the others.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_types::{LeaderEpoch, Offset, WallMillis};

use super::Limits;
use super::cut::{Chunk, Cut, LogCut, State, TailCut};
use super::keys::{BackupId, Key, Writer};
use super::manifest::{Blob, Manifest, PartitionId, Piece, compress};
use super::position::{Base, Pace, Position};
use super::tail_object::{ChainWindow, Section, TailObject, TailStart};
use super::verify::{LogDamage, ReadFailure};
use crate::buffers::BufferPool;

/// A read fails when the log changes under it. One that keeps failing leaves the partition to the checkpoints, which
/// report why.
const FAILURES_MAX: u32 = 3;

/// The chain of one process.
#[derive(Debug)]
pub struct Tail {
    writer: Writer,
    chain: BackupId,
    limits: Limits,
    buffers: BufferPool,
    /// What a stored manifest has recorded.
    window: ChainWindow,
    /// At most that of the limits.
    object_bytes: usize,
    /// The number of the next object.
    next: u32,
    /// Counts the cuts of rounds and of checkpoints.
    cuts: u64,
    /// The start and the number of the newest checkpoint's cut, or of the anchor. No round begins before the first.
    checkpoint: Option<(TailStart, u64)>,
    /// A manifest that names this chain is stored.
    is_anchored: bool,
    /// The newest object is not the last of a round, so a last one is due even if it is empty.
    has_uncounted: bool,
    /// The time of the last round that covered every partition.
    complete_at: Option<WallMillis>,
    /// The metadata that a restore would have.
    image: Option<Bytes>,
    positions: BTreeMap<PartitionId, Position>,
    /// Where the checkpoint that is being written will put the partitions that catch up.
    checkpoint_positions: BTreeMap<PartitionId, Position>,
    /// The partitions of the newest cut, or of the anchor's image. Any other is new.
    known: BTreeSet<PartitionId>,
    /// The highest leader epoch and end in this process's manifests and sections. A replay ignores a section that is
    /// not above them.
    stored: BTreeMap<PartitionId, (LeaderEpoch, Offset)>,
    damage: Vec<LogDamage>,
    /// The last object with a section of each partition, since the cut of the last stored checkpoint.
    last_objects: BTreeMap<PartitionId, u32>,
    /// Partitions for which a checkpoint was requested.
    awaited: BTreeSet<PartitionId>,
    round: Option<Round>,
}

/// An object of the chain.
#[derive(Debug)]
pub struct TailUpload {
    /// Its name.
    pub key: Key,
    /// Its content.
    pub bytes: Bytes,
    /// It makes its round count, so it may be sent only when all earlier objects are stored.
    pub is_last: bool,
}

/// What a restore would have after a round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Coverage {
    /// Every record up to its cut.
    Complete,
    /// Less: a log is not open, could not be read just now, catches up, or waits for a checkpoint.
    Incomplete {
        /// One should begin now.
        is_checkpoint_due: bool,
    },
}

#[derive(Debug)]
struct Round {
    cut: Cut,
    number: u64,
    /// The index in the cut of the partition that is being read.
    index: usize,
    /// How much it reads of each partition that catches up.
    share_bytes: usize,
    /// One of those has more.
    has_backlog: bool,
    /// It began before the chain, and reads nothing.
    is_early: bool,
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
            buffers: BufferPool::default(),
            window: ChainWindow::NARROW,
            object_bytes: limits.tail_object_bytes,
            next: 1,
            cuts: 0,
            checkpoint: None,
            is_anchored: false,
            has_uncounted: false,
            complete_at: None,
            image: None,
            positions: BTreeMap::new(),
            checkpoint_positions: BTreeMap::new(),
            known: BTreeSet::new(),
            stored: BTreeMap::new(),
            damage: Vec::new(),
            last_objects: BTreeMap::new(),
            awaited: BTreeSet::new(),
            round: None,
        }
    }

    /// The same tail, sharing its buffers.
    #[must_use]
    pub fn with_buffers(self, buffers: BufferPool) -> Tail {
        Tail { buffers, ..self }
    }

    /// The id of the chain.
    pub fn chain(&self) -> BackupId {
        self.chain
    }

    /// How many objects may be in flight. It never shrinks.
    pub fn window(&self) -> ChainWindow {
        self.window
    }

    /// Ends objects at this size, if that is below the limit: a round takes as long as its largest request.
    pub fn set_object_bytes(&mut self, bytes: usize) {
        self.object_bytes = bytes.min(self.limits.tail_object_bytes);
    }

    /// The size at which an object ends.
    pub fn object_bytes(&self) -> usize {
        self.object_bytes
    }

    /// Begins the chain behind its stored `anchor`, whose image has these `partitions`.
    pub fn resume(&mut self, anchor: &Manifest, partitions: BTreeSet<PartitionId>) {
        assert!(self.checkpoint.is_none(), "an anchor comes before the first checkpoint");
        let start = anchor.tail.expect("an anchor names a chain");
        assert_eq!((start.chain, start.next), (self.chain, self.next), "the anchor names this chain's first object");

        self.cuts += 1;
        self.checkpoint = Some((start, self.cuts));
        self.is_anchored = true;
        self.known = partitions;

        // Nothing is proved yet: a log may not even be open. Each round compares the log with its position before it
        // reads.
        for entry in &anchor.partitions {
            self.note_stored(entry.id, entry.leader_epoch, entry.end);
            self.positions.extend(Position::after(entry, self.cuts).map(|position| (entry.id, position)));
        }
    }

    /// Ties a checkpoint to the chain. No round may take its cut between that of the checkpoint and this call.
    pub fn begin_checkpoint(&mut self, cut: &mut Cut) {
        assert!(cut.tail.is_none(), "a checkpoint is tied to one place in one chain");
        assert!(self.last_objects.values().all(|last| *last < self.next), "a checkpoint names only earlier objects");

        self.cuts += 1;
        self.note_new_partitions(cut);

        let mut is_base = !self.is_anchored;
        for partition in &cut.partitions {
            let State::Led(log) = &partition.state else { continue };
            let continued = self.positions.get(&partition.id).filter(|position| position.is_continued_by(log));
            if continued.is_some_and(|position| position.pace == Pace::InSync) {
                continue;
            }

            is_base = true;
            let mut position = Position::at(log, log.end, Base::Pending, self.cuts);
            if continued.is_some() {
                self.checkpoint_positions.insert(partition.id, position);
                continue;
            }

            if self.stored.get(&partition.id).is_some_and(|(_, end)| *end >= log.end) {
                position.pace = Pace::Paused;
            }
            position.is_section_due = self.is_anchored;
            self.positions.insert(partition.id, position);
        }

        if self.checkpoint.is_none() {
            self.image = Some(cut.metadata.image.clone());
        }

        // Otherwise a change back to the chain's last image would not be uploaded.
        self.image.take_if(|image| *image != cut.metadata.image);

        let start = TailStart { chain: self.chain, next: self.next, is_base, window: ChainWindow::WIDE };
        self.checkpoint = Some((start, self.cuts));
        cut.tail = Some(TailCut { start, last_objects: self.last_objects.clone(), stored: self.stored.clone() });
    }

    /// That checkpoint is stored, or has found `manifest` to be current. A restore no longer reads the objects before
    /// its cut.
    pub fn complete_checkpoint(&mut self, manifest: &Manifest) {
        let Some((start, cut)) = self.checkpoint else { return };
        self.is_anchored = true;
        if let Some(recorded) = manifest.tail.filter(|recorded| recorded.chain == self.chain) {
            self.window = self.window.max(recorded.window);
        }

        self.last_objects.retain(|_, last| *last >= start.next);
        for entry in &manifest.partitions {
            self.note_stored(entry.id, entry.leader_epoch, entry.end);
        }

        let checkpoint_positions = std::mem::take(&mut self.checkpoint_positions);
        self.positions.retain(|id, position| {
            let entry = manifest.entry(*id);

            // It got its position after this checkpoint's cut, so the manifest says nothing about it.
            if position.since_cut > cut {
                return true;
            }
            if entry.is_some_and(|entry| entry.as_of.is_none()) {
                position.rebase(checkpoint_positions.get(id));
            }

            // An entry that the checkpoint has carried over names the objects that continue it.
            let is_in_chain = entry.is_some_and(|entry| entry.tail.is_none_or(|range| range.chain == start.chain));
            (is_in_chain && position.base == Base::Checkpoint) || position.base == Base::New
        });

        // Only the cut of a checkpoint makes a base pending, and this checkpoint has the newest.
        assert!(
            self.positions.values().all(|position| position.base != Base::Pending),
            "no position waits for a checkpoint that is stored"
        );
        self.awaited.retain(|id| !self.positions.contains_key(id));
    }

    /// Begins a round, unless the chain has no anchor and no checkpoint has begun. The previous round must have ended.
    pub fn begin(&mut self, cut: Cut) {
        assert!(self.round.is_none(), "a round ends before the next begins");
        assert!(cut.undo.is_empty(), "only a checkpoint uploads changes to undo");

        self.cuts += 1;
        self.note_new_partitions(&cut);

        let behind =
            cut.partitions.iter().filter(|partition| match (&partition.state, self.positions.get(&partition.id)) {
                (State::Led(log), Some(position)) => {
                    position.pace == Pace::CatchingUp && position.end.max(log.from) < log.end
                }
                _ => false,
            });
        let share_bytes = self.limits.piece_bytes.div_ceil(behind.count().max(1));

        let is_early = self.checkpoint.is_none();
        self.round = Some(Round {
            cut,
            number: self.cuts,
            index: 0,
            share_bytes,
            has_backlog: false,
            is_early,
            has_failed: false,
            is_over: is_early,
        });
    }

    /// Reads the logs for the round's next object.
    pub fn next_object(&mut self) -> Option<TailUpload> {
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
        let Round { cut, number, has_failed, is_early, .. } = self.round.take().expect("a round has begun");
        if is_early {
            return Coverage::Incomplete { is_checkpoint_due: false };
        }

        let mut is_complete = !has_failed && self.is_anchored;
        let mut is_checkpoint_due = false;
        let mut held = BTreeSet::new();
        for partition in &cut.partitions {
            match (&partition.state, self.positions.get(&partition.id)) {
                (State::Other(_), _) => continue,
                (State::Unavailable, _) => is_complete = false,
                (State::Led(log), Some(position)) => {
                    is_complete &= position.base != Base::Pending && position.has_reached(log);
                }
                (State::Led(_), None) => {
                    is_complete = false;
                    is_checkpoint_due |= self.awaited.insert(partition.id);
                }
            }
            held.insert(partition.id);
        }

        // A position from a later cut stays: this round's cut may be from before the broker led that partition.
        self.positions.retain(|id, position| held.contains(id) || position.since_cut > number);
        self.awaited.retain(|id| held.contains(id));

        if !is_complete {
            return Coverage::Incomplete { is_checkpoint_due };
        }
        self.complete_at = Some(cut.time);
        Coverage::Complete
    }

    /// Has the next round write an object even if nothing has changed, as a sign of life.
    pub fn request_object(&mut self) {
        self.has_uncounted = true;
    }

    /// Whether the round's reads have failed, so that another should follow at once.
    pub fn has_failed(&self) -> bool {
        self.round.as_ref().is_some_and(|round| round.has_failed)
    }

    /// Whether the round has uploaded only a part of a partition that catches up.
    pub fn has_backlog(&self) -> bool {
        self.round.as_ref().is_some_and(|round| round.has_backlog)
    }

    /// The damaged logs that the rounds have met since the last call.
    pub fn take_damage(&mut self) -> Vec<LogDamage> {
        std::mem::take(&mut self.damage)
    }

    /// Only a new partition is uploaded in parts from its beginning. Of an older one, a backup of an earlier generation
    /// may have more, and a restore would prefer the part.
    fn note_new_partitions(&mut self, cut: &Cut) {
        for partition in &cut.partitions {
            let is_new = self.checkpoint.is_some() && !self.known.contains(&partition.id);
            if is_new && !matches!(partition.state, State::Other(_)) && !self.stored.contains_key(&partition.id) {
                self.positions.insert(partition.id, Position::new(self.cuts));
            }
        }

        self.known = cut.partitions.iter().map(|partition| partition.id).collect();
        self.stored.retain(|id, _| self.known.contains(id));
    }

    fn note_stored(&mut self, id: PartitionId, leader_epoch: LeaderEpoch, end: Offset) {
        let highest = self.stored.entry(id).or_insert((leader_epoch, end));
        *highest = (*highest).max((leader_epoch, end));
    }

    fn collect(&mut self, round: &mut Round) -> Option<TailUpload> {
        assert!(self.checkpoint.is_some(), "a chain has no object before its first checkpoint begins");

        let mut buffer = self.buffers.take();
        let content = &mut buffer.bytes;
        let mut sections = Vec::new();
        while content.len() < self.object_bytes && round.index < round.cut.partitions.len() {
            if let Some(section) = self.next_section(round, content) {
                self.last_objects.insert(section.id, self.next);
                self.note_stored(section.id, section.leader_epoch, section.end);
                sections.push(section);
            }
        }

        // The last object is sent alone. Where requests are slow, an empty one ends the round sooner than these records.
        let is_slow = self.object_bytes < self.limits.tail_object_bytes;
        let is_sent_with_others = is_slow && self.has_uncounted && !sections.is_empty();
        round.is_over = round.index == round.cut.partitions.len() && !is_sent_with_others;
        let Cut { time, metadata, is_consistent, partitions, .. } = &round.cut;

        // After a failed read the round gets no last object, so a restore does not stop at this incomplete cut.
        let is_last = round.is_over && !round.has_failed;
        let mut image = None;
        if is_last && self.image.as_ref() != Some(&metadata.image) {
            let compressed = compress(&metadata.image);
            image = Some(Blob::of(&compressed, self.chain, self.next, content.len()));
            content.extend_from_slice(&compressed);
            self.image = Some(metadata.image.clone());
        }

        if sections.is_empty() && image.is_none() && !(is_last && self.has_uncounted) {
            return None;
        }

        let is_omitted = |state: &State, id| match state {
            State::Led(log) => !self.positions.get(id).is_some_and(|position| position.has_reached(log)),
            State::Unavailable => true,
            State::Other(_) => self.positions.contains_key(id),
        };
        let mut omitted = Vec::new();
        for partition in partitions {
            if is_last && is_omitted(&partition.state, &partition.id) {
                omitted.push(partition.id);
            }
        }

        let object = TailObject {
            time: *time,
            is_last,
            window: self.window,
            is_consistent: *is_consistent,
            metadata_offset: metadata.offset,
            image,
            sections,
            omitted,
            follows_at: self.complete_at,
        };
        let key = Key::Data(self.writer, self.chain, self.next);

        self.has_uncounted = !is_last;
        self.next += 1;
        Some(TailUpload { key, bytes: object.encode(buffer), is_last })
    }

    /// Adds batches of the round's current partition to `content`, and goes on to the next partition unless the round
    /// needs more.
    fn next_section(&mut self, round: &mut Round, content: &mut Vec<u8>) -> Option<Section> {
        let partition = &round.cut.partitions[round.index];
        let id = partition.id;
        let is_new = self.positions.get(&id).is_some_and(|position| position.base == Base::New);

        let mut section = None;
        if let State::Led(log) = &partition.state {
            match self.read_section(id, log, round, content) {
                Ok(read) => section = read,
                Err(failure) => {
                    self.damage.extend(failure.damage(id));
                    round.has_failed |= self.count_failure(id);
                }
            }

            if section.as_ref().is_some_and(|section| section.end < log.end) {
                // The index stays, so the round goes on with this partition until it reaches the cut.
                if self.positions[&id].pace == Pace::InSync {
                    return section;
                }
                round.has_backlog = true;
            }
        }
        round.index += 1;

        // The round's image has the new partition, and a restore must not take it for one whose backup is lost.
        if is_new && section.is_none() {
            self.positions.entry(id).and_modify(|position| position.base = Base::Section);
            return Some(Section::of_new_partition(id));
        }
        section
    }

    /// `None` if nothing has changed, or the partition waits for a checkpoint.
    fn read_section(
        &mut self,
        id: PartitionId,
        log: &LogCut,
        round: &Round,
        content: &mut Vec<u8>,
    ) -> Result<Option<Section>, ReadFailure> {
        let known = self.positions.get(&id).copied();
        // A checkpoint has begun it at a later cut.
        if known.is_some_and(|position| position.since_cut > round.number) {
            return Ok(None);
        }

        // A small log need not wait for a checkpoint, which may have large ones to upload.
        let continued = known.filter(|position| position.is_continued_by(log));
        if continued.is_none_or(|position| position.base == Base::Pending && position.is_section_due)
            && let Some(chunk) = self.read_small_log(id, log, content)
        {
            self.positions.insert(id, Position::at(log, log.end, Base::Section, round.number));
            return Ok(Some(self.section(id, log, None, chunk, content)));
        }
        let Some(position) = continued else {
            self.positions.remove(&id);
            return Ok(None);
        };

        let bytes_max = match position.pace {
            _ if position.is_current(log) => return Ok(None),
            Pace::Paused => {
                self.positions.insert(id, Position { is_section_due: false, ..position });
                return Ok(None);
            }
            Pace::CatchingUp if position.base == Base::New => round.share_bytes.max(self.limits.pack_bytes),
            Pace::CatchingUp => round.share_bytes,
            Pace::InSync => self.object_bytes - content.len(),
        };

        // Any offsets between the position and `log.from` are tiered or deleted, so the section then needs no earlier
        // one.
        let follows = (position.base != Base::New && position.end >= log.from).then_some(position.end);
        let chunk = log.read(follows.unwrap_or(log.from), bytes_max, None, content)?;

        // The position moves only after a successful read, so a failure skips no record.
        self.positions.insert(id, position.advanced(log, &chunk, self.checkpoint_positions.get(&id)));
        Ok(Some(self.section(id, log, follows, chunk, content)))
    }

    /// The whole log, if one section can replace what is stored. A failed read is left to the checkpoint, which reports
    /// it.
    fn read_small_log(&self, id: PartitionId, log: &LogCut, content: &mut Vec<u8>) -> Option<Chunk> {
        let is_ignored = self.stored.get(&id).is_some_and(|stored| *stored >= (log.leader_epoch, log.end));
        if is_ignored || self.awaited.contains(&id) {
            return None;
        }

        let chunk = log.read(log.from, self.limits.pack_bytes, None, content).ok()?;
        if chunk.end < log.end {
            content.truncate(chunk.bytes.start);
            return None;
        }
        Some(chunk)
    }

    /// The section that has led to the partition's position.
    fn section(&self, id: PartitionId, log: &LogCut, follows: Option<Offset>, chunk: Chunk, content: &[u8]) -> Section {
        let Chunk { from, end, last_epoch, bytes } = chunk;
        // `LogCut::read` fails for batches that break either.
        assert!(end <= log.end, "a section has no record above its cut");
        assert!(follows.is_none_or(|previous| previous <= end), "a section never ends before the one that it follows");

        let blob = Blob::of(&content[bytes.clone()], self.chain, self.next, bytes.start);
        let piece = (!bytes.is_empty()).then_some(Piece { from, end, last_epoch, blob });
        let Position { leader_epoch, log_start, .. } = self.positions[&id];
        let has_horizon = follows.is_none() && log.tombstone_horizon > Offset::ZERO;
        let tombstone_horizon = has_horizon.then_some(log.tombstone_horizon);
        let append_times = log.append_times_of(from, end);
        Section { id, leader_epoch, log_start, end, follows, piece, tombstone_horizon, append_times }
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
