//! The objects of a continuous backup, and how a restore applies them to a checkpoint.
//!
//! ```text
//! batches and the image, as the header places them | header: JSON in gzip | the header's size: u32
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_types::{LeaderEpoch, Offset, WallMillis};

use super::keys::{BackupId, Key};
use super::manifest::{AppendTimes, Blob, Entry, FormatError, Manifest, PartitionId, Piece, decode, encode};
use crate::buffers::Buffer;

/// So many consecutive objects of a chain may be in flight, but never the last of a round with another. Readers rely
/// on this to tell an interrupted round from damage, so it is part of the format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ChainWindow(u8);

impl ChainWindow {
    /// Of a chain that records none, as until its first checkpoint is stored.
    pub const NARROW: ChainWindow = ChainWindow(4);
    /// What a checkpoint records.
    pub const WIDE: ChainWindow = ChainWindow(32);

    /// The number of objects.
    pub fn objects(self) -> u32 {
        self.max(ChainWindow::NARROW).0.into()
    }

    fn is_narrow(&self) -> bool {
        *self == ChainWindow::NARROW
    }
}

impl Default for ChainWindow {
    fn default() -> ChainWindow {
        ChainWindow::NARROW
    }
}

/// What a restore writes in place of a chain's next object. The broker's create-if-absent then fails, and it stops at once.
pub const SEAL: &[u8] = b"hanzo-stream restore has ended this chain.\n";

/// Where the tail continues a checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TailStart {
    /// The chain.
    pub chain: BackupId,
    /// Its first object that the checkpoint may lack.
    pub next: u32,
    /// Without this checkpoint, the chain cannot restore every partition.
    pub is_base: bool,
    /// The largest that the chain uses until its next manifest.
    #[serde(default, skip_serializing_if = "ChainWindow::is_narrow")]
    pub window: ChainWindow,
}

/// The objects `from..until` of a chain, as far as they exist.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct TailRange {
    /// The chain.
    pub chain: BackupId,
    /// The first object.
    pub from: u32,
    /// The number after the last.
    pub until: u32,
}

/// What a broker with a continuous backup writes every few seconds, also when it is idle.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    /// Its chain.
    pub chain: BackupId,
    /// All objects below this number are stored.
    pub next: u32,
    /// They had every committed record at this time.
    pub complete_at: Option<WallMillis>,
    /// Differs between two heartbeats.
    pub count: u64,
    /// The time between two heartbeats (milliseconds).
    pub period_ms: u64,
}

/// The header of one object.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TailObject {
    /// The time of its round's cut.
    pub time: WallMillis,
    /// With this object and those before it, every log has reached that cut.
    pub is_last: bool,
    /// The chain's when this was sent. A reader may have come from a manifest that has a smaller one.
    #[serde(default, skip_serializing_if = "ChainWindow::is_narrow")]
    pub window: ChainWindow,
    pub(super) is_consistent: bool,
    pub(super) metadata_offset: i64,
    /// If the metadata has changed.
    pub image: Option<Blob>,
    pub(super) sections: Vec<Section>,
    /// The broker's partitions that have not reached the cut, and those that it has just stopped leading.
    pub omitted: Vec<PartitionId>,
    /// The earlier objects had every committed record at this time. An idle broker writes none, so it can be much later
    /// than theirs. Release 0.9.0 does not write it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follows_at: Option<WallMillis>,
}

/// What has changed in one log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Section {
    pub(super) id: PartitionId,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) log_start: Offset,
    pub(super) end: Offset,
    /// The end of the previous section; `None` if this one needs no earlier record.
    pub(super) follows: Option<Offset>,
    pub(super) piece: Option<Piece>,
    /// Of a compacted log, if it follows nothing. Release 0.5.0 does not write it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) tombstone_horizon: Option<Offset>,
    /// Of the records in `piece`, with deduplication. Release 0.5.0 does not write it either.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) append_times: AppendTimes,
}

impl Section {
    /// The empty log that a partition is created with. Every other backup of it supersedes this.
    pub(super) fn of_new_partition(id: PartitionId) -> Section {
        Section {
            id,
            leader_epoch: LeaderEpoch(0),
            log_start: Offset::ZERO,
            end: Offset::ZERO,
            follows: None,
            piece: None,
            tombstone_horizon: None,
            append_times: Vec::new(),
        }
    }
}

impl TailStart {
    /// All objects from here on.
    pub fn range(self) -> TailRange {
        TailRange { chain: self.chain, from: self.next, until: u32::MAX }
    }
}

impl TailRange {
    pub(super) fn contains(self, chain: BackupId, number: u32) -> bool {
        self.chain == chain && (self.from..self.until).contains(&number)
    }
}

impl Heartbeat {
    /// Reads the object.
    pub fn decode(bytes: &[u8]) -> Result<Heartbeat, FormatError> {
        decode(bytes)
    }

    /// The object.
    pub fn encode(&self) -> Bytes {
        encode(self)
    }
}

impl TailObject {
    /// Reads the object that has this key, and verifies all of it.
    pub fn decode(bytes: &[u8], key: Key) -> Result<TailObject, FormatError> {
        let object = TailObject::decode_header(bytes, key)?;
        object.blobs().try_for_each(|blob| blob.verify(bytes.get(blob.byte_range()).ok_or_else(too_short)?))?;
        Ok(object)
    }

    /// How many bytes at the end of an object are its header, by the last of them.
    pub fn header_bytes(suffix: &[u8]) -> usize {
        suffix.last_chunk::<4>().map_or(0, |size| (u32::from_be_bytes(*size) as usize).saturating_add(size.len()))
    }

    /// Reads only the header, from the object's last bytes. Its blobs are verified when they are read.
    pub fn decode_header(suffix: &[u8], key: Key) -> Result<TailObject, FormatError> {
        let (rest, size) = suffix.split_last_chunk::<4>().ok_or_else(too_short)?;
        let header_at = rest.len().checked_sub(u32::from_be_bytes(*size) as usize).ok_or_else(too_short)?;
        let object: TailObject = decode(&rest[header_at..])?;
        if object.blobs().any(|blob| blob.key(key.writer()) != key) {
            return Err(FormatError::new("it is another object of the backup"));
        }
        let is_valid = object.changes().all(|change| change.is_valid());
        if is_valid { Ok(object) } else { Err(FormatError::new("its offsets are invalid")) }
    }

    /// Each log that has changed, as an entry with only its new piece.
    pub fn changes(&self) -> impl Iterator<Item = Entry> {
        self.sections.iter().map(|section| {
            let entry = Entry::empty(section.id, section.leader_epoch, section.log_start, section.end);
            Entry { pieces: Vec::from_iter(section.piece), ..entry }
        })
    }

    fn blobs(&self) -> impl Iterator<Item = Blob> {
        self.sections.iter().filter_map(|section| Some(section.piece?.blob)).chain(self.image)
    }

    pub(super) fn encode(&self, mut content: Buffer) -> Bytes {
        let header = encode(self);
        content.bytes.extend_from_slice(&header);
        content.bytes.extend_from_slice(&(header.len() as u32).to_be_bytes());
        content.freeze()
    }
}

fn too_short() -> FormatError {
    FormatError::new("it is cut short")
}

impl Manifest {
    /// Applies the objects of one round, the last of which [`TailObject::is_last`].
    pub fn replay(&mut self, round: &[TailObject]) {
        self.replay_across(round, None);
    }

    /// The same, behind an `unreadable` object. What a section does not follow becomes a piece in that, which a reader finds absent.
    pub fn replay_across(&mut self, round: &[TailObject], unreadable: Option<Key>) {
        let Some(last) = round.last() else { return };
        // The caller splits the chain at this flag, whatever the store has returned.
        assert!(last.is_last, "only a complete round is replayed");
        assert_eq!(round.iter().filter(|object| object.is_last).count(), 1, "rounds are replayed one at a time");
        let before = self.time;
        let omitted: BTreeSet<PartitionId> = last.omitted.iter().copied().collect();
        for section in round.iter().flat_map(|object| &object.sections) {
            let index = match self.partitions.binary_search_by_key(&section.id, |entry| entry.id) {
                Ok(index) => index,
                Err(_) if section.follows.is_some() && unreadable.is_none() => continue,
                Err(index) => {
                    self.partitions.insert(index, Entry::placeholder(section.id));
                    index
                }
            };
            let entry = &mut self.partitions[index];
            if !entry.apply(section, unreadable) {
                entry.as_of.get_or_insert(before);
            } else if !omitted.contains(&section.id) {
                entry.as_of = None;
            }
        }

        // A partition that catches up stays as old as it was, until it reaches a cut.
        let complete_at = before.max(last.follows_at.unwrap_or(before));
        for id in &last.omitted {
            if let Ok(index) = self.partitions.binary_search_by_key(id, |entry| entry.id) {
                self.partitions[index].as_of.get_or_insert(complete_at);
            }
        }

        // A round that was under way at the checkpoint's cut is older than the checkpoint.
        let is_newer = (last.metadata_offset, last.time) >= (self.metadata_offset, self.time);
        if is_newer {
            (self.time, self.is_consistent) = (last.time, last.is_consistent);
            self.metadata_offset = last.metadata_offset;
            self.image = last.image.unwrap_or(self.image);
        }
    }

    /// Applies an object from before the checkpoint to the entries that were carried over, and that name this range.
    pub fn replay_earlier(&mut self, range: TailRange, object: &TailObject, unreadable: Option<Key>) {
        for section in &object.sections {
            let Ok(index) = self.partitions.binary_search_by_key(&section.id, |entry| entry.id) else { continue };
            let entry = &mut self.partitions[index];
            if entry.tail == Some(range) && entry.apply(section, unreadable) {
                entry.as_of = entry.as_of.max(Some(object.time));
            }
        }
    }
}

impl Entry {
    /// `false` if the section begins behind this entry.
    fn apply(&mut self, section: &Section, unreadable: Option<Key>) -> bool {
        if (section.leader_epoch, section.end) <= (self.leader_epoch, self.end) {
            self.log_start = self.log_start.max(section.log_start).min(self.end);
            return true;
        }
        match section.follows {
            Some(from) if from > self.end => {
                let Some(Key::Data(_, chain, number)) = unreadable else { return false };
                // Its checksum is that of no batch.
                let blob = Blob::of(&[0], chain, number, 0);
                self.pieces.push(Piece { from: self.end, end: from, last_epoch: None, blob });
            }
            // The section was read later, so it is right if the log has been truncated since the checkpoint.
            Some(from) => {
                self.pieces.retain(|piece| piece.from < from);
                self.pieces.last_mut().into_iter().for_each(|last| last.end = last.end.min(from));
            }
            None => {
                self.pieces.clear();
                self.tombstone_horizon = section.tombstone_horizon.unwrap_or(self.tombstone_horizon);
            }
        }
        self.pieces.extend(section.piece);
        if let Some((first, _)) = section.append_times.first() {
            self.append_times.retain(|(offset, _)| offset < first);
            self.append_times.extend(&section.append_times);
        }
        (self.leader_epoch, self.log_start, self.end) = (section.leader_epoch, section.log_start, section.end);
        true
    }
}
