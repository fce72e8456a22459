//! Which records a round uploads, and how they are divided into pieces and objects.
//!
//! A round appends to the pieces of the previous manifest. Small pieces at the end are read and uploaded again together with the new
//! records, so a log that grows slowly has a logarithmic number of them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_log::LogReader;
use stream_types::{Offset, WallMillis, planted};

use super::Limits;
use super::cut::{Chunk, Cut, LogCut, PartitionCut, State};
use super::keys::{BackupId, Key, Writer};
use super::manifest::{Blob, Entry, Manifest, PartitionId, Piece};

/// A piece is merged with the data after it while it is at most this many times as large.
const MERGE_RATIO: usize = 2;
/// The pieces of a log are replaced when they are this many times as large as the log, which compaction has shrunk.
const GROWTH_MAX: u64 = 2;

/// A round under way.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) cut: Cut,
    pub(super) id: BackupId,
    /// Partitions that their new leaders have backed up.
    pub(super) released: BTreeSet<PartitionId>,
    pub(super) entries: BTreeMap<PartitionId, Entry>,
    /// Why partitions that this broker leads keep their earlier state.
    pub(super) omitted: Vec<String>,
    /// Those of them that were compacted after the cut.
    pub(super) interrupted: BTreeSet<PartitionId>,
    /// The objects that this round has written. It deletes those that no kept manifest names.
    pub(super) written: BTreeSet<Key>,
    writer: Writer,
    limits: Limits,
    /// The index in the cut of the partition that is being read, and its pieces once that has begun.
    position: usize,
    pieces: Option<Vec<Piece>>,
    /// The number and content of the object that collects small pieces.
    pack: Option<(u32, Vec<u8>)>,
    object_count: u32,
}

/// The last completed backup.
#[derive(Clone, Copy)]
pub(super) struct Previous<'a> {
    pub(super) manifest: Option<&'a Manifest>,
    pub(super) completed_at: Option<WallMillis>,
    pub(super) missing: &'a BTreeSet<Key>,
}

/// An object to upload.
pub(super) type Object = (Key, Bytes);

impl Round {
    pub(super) fn new(cut: Cut, writer: Writer, limits: Limits) -> Round {
        Round {
            cut,
            id: BackupId::default(),
            released: BTreeSet::new(),
            entries: BTreeMap::new(),
            omitted: Vec::new(),
            interrupted: BTreeSet::new(),
            written: BTreeSet::new(),
            writer,
            limits,
            position: 0,
            pieces: None,
            pack: None,
            object_count: 0,
        }
    }

    /// Reads logs until an object is full. `None` when every partition has its entry and every object was returned.
    pub(super) fn next_object(&mut self, previous: Previous<'_>) -> Option<Object> {
        while let Some(partition) = self.cut.partitions.get(self.position).cloned() {
            let earlier = previous.manifest.and_then(|manifest| manifest.entry(partition.id));
            let read = match &partition.state {
                State::Led(log) => self.read_piece(partition.id, log, earlier, previous.missing),
                State::Unavailable => Err("its leader is not ready".to_owned()),
                State::Other(_) => {
                    let is_released =
                        self.released.contains(&partition.id) || planted::is("a-backup-forgets-a-partition");
                    self.finish_partition(frozen(earlier.filter(|_| !is_released), previous));
                    continue;
                }
            };
            match read {
                Ok(Some(object)) => return Some(object),
                Ok(None) => {}
                Err(reason) => self.omit(&partition, &reason, frozen(earlier, previous)),
            }
        }
        self.close_pack()
    }

    /// Makes an object of one blob.
    pub(super) fn own_object(&mut self, bytes: Bytes) -> (Blob, Object) {
        self.object_count += 1;
        let blob = Blob::of(&bytes, self.id, self.object_count, 0);
        self.written.insert(blob.key(self.writer));
        (blob, (blob.key(self.writer), bytes))
    }

    /// Adds at most one piece to the current partition, and finishes the partition at the end of its cut.
    fn read_piece(
        &mut self,
        id: PartitionId,
        log: &LogCut,
        earlier: Option<&Entry>,
        missing: &BTreeSet<Key>,
    ) -> Result<Option<Object>, String> {
        let is_first = self.pieces.is_none();
        let mut pieces = match (self.pieces.take(), earlier) {
            (Some(pieces), _) => pieces,
            (None, Some(entry)) => self.reusable(entry, log, &*log.open()?, missing),
            (None, None) => Vec::new(),
        };
        let mut chunk = log.read(pieces.last().map_or(log.from, |piece| piece.end), self.limits.piece_bytes)?;
        if is_first && let Some(from) = self.take_small_pieces(&mut pieces, &chunk, log) {
            chunk = log.read(from, self.limits.piece_bytes)?;
        }
        let Chunk { from, end, last_epoch, bytes } = chunk;
        let mut object = None;
        if !bytes.is_empty() {
            let blob;
            (blob, object) = self.place(bytes);
            pieces.push(Piece { from, end, last_epoch, blob });
        }
        if end < log.end {
            self.pieces = Some(pieces);
        } else {
            let LogCut { leader_epoch, log_start, tombstone_horizon, .. } = *log;
            let entry = Entry { id, leader_epoch, log_start, end: log.end, tombstone_horizon, as_of: None, pieces };
            self.finish_partition(Some(entry));
        }
        Ok(object)
    }

    /// The earlier pieces that this log continues.
    fn reusable(&self, entry: &Entry, log: &LogCut, reader: &LogReader, missing: &BTreeSet<Key>) -> Vec<Piece> {
        let is_usable = |piece: &Piece| piece.end <= log.end && !missing.contains(&piece.blob.key(self.writer));
        let needed = entry.pieces.iter().copied().skip_while(|piece| piece.end <= log.from);
        let pieces: Vec<Piece> = needed.take_while(is_usable).collect();
        let (Some(first), Some(last)) = (pieces.first(), pieces.last()) else { return pieces };
        let is_same_log =
            reader.epoch_of(last.end.plus(-1)) == last.last_epoch || planted::is("a-backup-ignores-truncation");
        // Otherwise the pieces may hold values whose tombstones are gone, or values that were deleted.
        let has_tombstones = entry.tombstone_horizon == log.tombstone_horizon && last.end >= log.tombstone_horizon;
        let has_tombstones = has_tombstones || planted::is("a-backup-misses-tombstones");
        let size: u64 = pieces.iter().skip(1).map(|piece| u64::from(piece.blob.size)).sum();
        let is_compact = size <= GROWTH_MAX * reader.size().bytes + self.limits.pack_bytes as u64;
        if first.from <= log.from && is_same_log && has_tombstones && is_compact { pieces } else { Vec::new() }
    }

    /// Removes the last pieces if they are to be merged with `chunk`, and returns where the merged piece begins.
    fn take_small_pieces(&self, pieces: &mut Vec<Piece>, chunk: &Chunk, log: &LogCut) -> Option<Offset> {
        let (mut size, mut from) = (chunk.bytes.len(), None);
        while let Some(last) = pieces.last() {
            let last_size = last.blob.size as usize;
            let is_small = last_size <= MERGE_RATIO * size && last_size + size <= self.limits.piece_bytes;
            let has_tombstones = pieces.len() == 1 || last.from >= log.tombstone_horizon;
            if !is_small || !has_tombstones {
                break;
            }
            (size, from) = (size + last_size, Some(last.from.max(log.from)));
            pieces.pop();
        }
        from
    }

    /// Gives a piece its place in an object, and returns the object if it is full.
    fn place(&mut self, bytes: Vec<u8>) -> (Blob, Option<Object>) {
        if bytes.len() >= self.limits.pack_bytes {
            let (blob, object) = self.own_object(bytes.into());
            return (blob, Some(object));
        }
        let (number, pack) = self.pack.get_or_insert_with(|| {
            self.object_count += 1;
            (self.object_count, Vec::new())
        });
        let blob = Blob::of(&bytes, self.id, *number, pack.len());
        pack.extend_from_slice(&bytes);
        let is_full = pack.len() >= self.limits.pack_bytes;
        (blob, if is_full { self.close_pack() } else { None })
    }

    fn close_pack(&mut self) -> Option<Object> {
        let (number, bytes) = self.pack.take()?;
        let key = Key::Data(self.writer, self.id, number);
        self.written.insert(key);
        Some((key, bytes.into()))
    }

    fn omit(&mut self, partition: &PartitionCut, reason: &str, earlier: Option<Entry>) {
        if matches!(&partition.state, State::Led(log) if log.was_compacted()) {
            self.interrupted.insert(partition.id);
        }
        self.omitted.push(format!("{} was not backed up: {reason}", partition.name));
        self.finish_partition(earlier);
    }

    fn finish_partition(&mut self, entry: Option<Entry>) {
        self.entries.extend(entry.map(|entry| (entry.id, entry)));
        (self.position, self.pieces) = (self.position + 1, None);
    }
}

/// An entry that is carried over unchanged.
fn frozen(entry: Option<&Entry>, previous: Previous<'_>) -> Option<Entry> {
    entry.map(|entry| Entry { as_of: entry.as_of.or(previous.completed_at), ..entry.clone() })
}
