//! Which records a round uploads, and how they are divided into pieces and objects.
//!
//! A round appends to the pieces of the previous manifest. Small pieces at the end are read and uploaded again together with the new
//! records, so a log that grows slowly has a logarithmic number of them. The pieces of a tiered log last only
//! until their segment is tiered, so they are merged only as far as the size of the manifest requires.
//!
//! After an election or a restore the broker has no previous entry, but another backup has the records. A piece whose checksum equals
//! that of the log's bytes is copied within the store instead of being uploaded.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use stream_types::{Offset, WallMillis, planted};

use super::Limits;
use super::cut::{Chunk, Cut, LogCut, PartitionCut, State};
use super::keys::{BackupId, Key, Writer};
use super::manifest::{Blob, Entry, Manifest, PartitionId, Piece};
use super::tail_object::{TailRange, TailStart};
use super::verify::{LogDamage, ReadFailure};
use crate::buffers::{Buffer, BufferPool};

/// A piece is merged with the data after it while it is at most this many times as large.
const MERGE_RATIO: usize = 2;
/// In a tiered log, merges at first end at the size of a piece divided by two to this power: at 64 KiB.
const MERGE_DOUBLINGS: usize = 7;
/// That limit doubles with so many pieces of the log, or of the whole manifest.
const LOG_PIECES_PER_DOUBLING: usize = 128;
const MANIFEST_PIECES_PER_DOUBLING: usize = 4096;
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
    /// Those of them that are damaged, until the driver takes them.
    pub(super) damage: Vec<LogDamage>,
    /// The objects that this round has written. It deletes those that no kept manifest names.
    pub(super) written: BTreeSet<Key>,
    /// For partitions that this broker has not backed up: the pieces in other backups that have an object of their own.
    pub(super) donors: BTreeMap<PartitionId, Donor>,
    /// The number of pieces in the previous manifest.
    pub(super) previous_pieces: usize,
    writer: Writer,
    limits: Limits,
    buffers: BufferPool,
    /// The changes to undo come first. These are the indexes of the next one in the cut, and of its next partition.
    undo_position: (usize, usize),
    /// What has been uploaded for them, so that the partition's next entry can reuse it.
    undone: BTreeMap<PartitionId, Entry>,
    /// The index in the cut of the partition that is being read, and its pieces once that has begun.
    position: usize,
    pieces: Option<Vec<Piece>>,
    /// The number and content of the object that collects small pieces.
    pack: Option<(u32, Buffer)>,
    object_count: u32,
}

/// The last completed backup.
#[derive(Clone, Copy)]
pub(super) struct Previous<'a> {
    pub(super) manifest: Option<&'a Manifest>,
    pub(super) completed_at: Option<WallMillis>,
    pub(super) missing: &'a BTreeSet<Key>,
    /// From where on the pieces of these logs have records that compaction has removed.
    pub(super) outdated: &'a BTreeMap<PartitionId, Offset>,
}

/// Another backup of a partition.
#[derive(Debug)]
pub(super) struct Donor {
    pub(super) writer: Writer,
    pub(super) entry: Entry,
}

/// An object to store.
#[derive(Clone, Debug)]
pub(super) struct Object {
    pub(super) key: Key,
    pub(super) bytes: Bytes,
    /// One with the same content.
    pub(super) original: Option<Key>,
}

/// What reading one piece has led to.
struct Progress {
    object: Option<Object>,
    /// At the end of the log's cut.
    entry: Option<Entry>,
}

impl Round {
    pub(super) fn new(cut: Cut, writer: Writer, limits: Limits, buffers: BufferPool) -> Round {
        Round {
            cut,
            id: BackupId::default(),
            released: BTreeSet::new(),
            entries: BTreeMap::new(),
            omitted: Vec::new(),
            interrupted: BTreeSet::new(),
            damage: Vec::new(),
            written: BTreeSet::new(),
            donors: BTreeMap::new(),
            previous_pieces: 0,
            writer,
            limits,
            buffers,
            undo_position: (0, 0),
            undone: BTreeMap::new(),
            position: 0,
            pieces: None,
            pack: None,
            object_count: 0,
        }
    }

    /// Reads logs until an object is full. `None` when every partition has its entry and every object was returned.
    pub(super) fn next_object(&mut self, previous: Previous<'_>) -> Option<Object> {
        if let Some(object) = self.next_undo_object(previous) {
            return Some(object);
        }
        while let Some(partition) = self.cut.partitions.get(self.position).cloned() {
            let earlier = previous.manifest.and_then(|manifest| manifest.entry(partition.id));
            let read = match &partition.state {
                State::Led(log) => {
                    self.read_piece(partition.id, log, previous, self.merged_bytes_max(&partition, earlier))
                }
                State::Unavailable => Err(ReadFailure::Other("its leader is not ready".to_owned())),
                State::Other(_) => {
                    let is_released =
                        self.released.contains(&partition.id) || planted::is("a-backup-forgets-a-partition");
                    // This broker may have led it only between two checkpoints, and the next leader may have no backup yet.
                    let is_in_tail =
                        self.cut.tail.as_ref().is_some_and(|tail| tail.last_objects.contains_key(&partition.id));
                    let kept = match earlier {
                        _ if is_released => None,
                        None if is_in_tail => self.only_in_tail(partition.id, previous),
                        _ => self.frozen(earlier, previous),
                    };
                    self.finish_partition(kept);
                    continue;
                }
            };
            match read {
                Ok(Progress { object, entry }) => {
                    if entry.is_some() {
                        self.finish_partition(entry);
                    }
                    if object.is_some() {
                        return object;
                    }
                }
                Err(reason) => {
                    // Also the pieces that were to be merged stay: they may be the only intact copy.
                    let kept = self.frozen(earlier, previous).or_else(|| self.only_in_tail(partition.id, previous));
                    self.omit(&partition, &reason, kept);
                }
            }
        }
        self.close_pack()
    }

    fn next_undo_object(&mut self, previous: Previous<'_>) -> Option<Object> {
        loop {
            let (change, index) = self.undo_position;
            let (undo, logs) = self.cut.undo.get(change)?;
            let Some((id, log)) = undo.partitions.get(index).map(|one| one.entry.id).zip(logs.get(index).cloned())
            else {
                self.undo_position = (change + 1, 0);
                continue;
            };
            let Progress { object, entry } = self.read_piece(id, &log, previous, 0).unwrap_or_else(|_| {
                // The links are gone or damaged. What earlier backups have is still worth keeping.
                let pieces = self.earlier_pieces(id, &log, previous);
                let end = pieces.last().map_or(log.from, |last| last.end);
                Progress { object: None, entry: Some(Entry { end, ..log.entry(id, pieces) }) }
            });
            if let Some(entry) = entry {
                self.undone.insert(id, entry.clone());
                self.cut.undo[change].0.partitions[index].entry = entry;
                self.undo_position = (change, index + 1);
            }
            if object.is_some() {
                return object;
            }
        }
    }

    /// Makes an object of one blob.
    pub(super) fn own_object(&mut self, bytes: Bytes) -> (Blob, Object) {
        self.object_count += 1;
        let blob = Blob::of(&bytes, self.id, self.object_count, 0);
        self.written.insert(blob.key(self.writer));
        (blob, Object { key: blob.key(self.writer), bytes, original: None })
    }

    /// Adds at most one piece to the current partition.
    fn read_piece(
        &mut self,
        id: PartitionId,
        log: &LogCut,
        previous: Previous<'_>,
        merged_bytes_max: usize,
    ) -> Result<Progress, ReadFailure> {
        let is_first = self.pieces.is_none();
        let mut pieces = self.pieces.take().unwrap_or_else(|| self.earlier_pieces(id, log, previous));
        let from = pieces.last().map_or(log.from, |piece| piece.end);
        let donated = self.next_donated(id, from);

        let mut buffer = self.buffers.take();
        let out = &mut buffer.bytes;
        let mut chunk = match donated {
            Some((_, piece)) if piece.from == from => log.read(from, piece.blob.size as usize, None, out)?,
            _ => log.read(from, self.limits.piece_bytes, donated.map(|(_, piece)| piece.from), out)?,
        };
        if is_first
            && donated.is_none()
            && let Some(from) = take_small_pieces(&mut pieces, &chunk, log, merged_bytes_max)
        {
            out.clear();
            chunk = log.read(from, self.limits.piece_bytes, None, out)?;
        }

        let Chunk { from, end, last_epoch, .. } = chunk;
        let mut object = None;
        if !out.is_empty() {
            let original = donated.filter(|(_, piece)| piece.from == from && piece.blob.verify(out).is_ok());
            let blob;
            (blob, object) = self.place(buffer.freeze());
            if let Some((object, (writer, piece))) = object.as_mut().zip(original) {
                object.original = Some(piece.blob.key(writer));
            }
            pieces.push(Piece { from, end, last_epoch, blob });
        }
        if end < log.end {
            self.pieces = Some(pieces);
            return Ok(Progress { object, entry: None });
        }
        // They differ by a millisecond between two cuts, which must not make a change of an idle log.
        let unchanged =
            previous.manifest.and_then(|manifest| manifest.entry(id)).filter(|entry| entry.pieces == pieces);
        let append_times = unchanged.map_or(&log.append_times, |entry| &entry.append_times).clone();
        Ok(Progress { object, entry: Some(Entry { append_times, ..log.entry(id, pieces) }) })
    }

    /// The first piece from `from` on that another backup has in an object of its own.
    fn next_donated(&self, id: PartitionId, from: Offset) -> Option<(Writer, Piece)> {
        let Donor { writer, entry } = self.donors.get(&id)?;
        let later = &entry.pieces[entry.pieces.partition_point(|piece| piece.from < from)..];
        let is_whole_object =
            |piece: &&Piece| piece.blob.size as usize >= self.limits.pack_bytes && piece.blob.position == 0;
        later.iter().find(is_whole_object).map(|piece| (*writer, *piece))
    }

    /// The longest run of stored pieces that this log continues.
    fn earlier_pieces(&self, id: PartitionId, log: &LogCut, previous: Previous<'_>) -> Vec<Piece> {
        let entries = previous.manifest.and_then(|manifest| manifest.entry(id)).into_iter().chain(self.undone.get(&id));
        let runs = entries.map(|entry| self.reusable(entry, log, previous));
        runs.max_by_key(|pieces| pieces.last().map(|last| last.end)).unwrap_or_default()
    }

    fn reusable(&self, entry: &Entry, log: &LogCut, previous: Previous<'_>) -> Vec<Piece> {
        let end = previous.outdated.get(&entry.id).map_or(log.end, |outdated| log.end.min(*outdated));
        let is_usable = |piece: &Piece| {
            piece.end <= end && !piece.blob.is_in_tail && !previous.missing.contains(&piece.blob.key(self.writer))
        };
        let needed = entry.pieces.iter().copied().skip_while(|piece| piece.end <= log.from);
        let pieces: Vec<Piece> = needed.take_while(is_usable).collect();
        let (Some(first), Some(last)) = (pieces.first(), pieces.last()) else { return pieces };
        let is_same_log =
            log.epoch_of(last.end.plus(-1)) == last.last_epoch || planted::is("a-backup-ignores-truncation");
        // Otherwise the pieces may hold values whose tombstones are gone, or values that were deleted.
        let has_tombstones = entry.tombstone_horizon == log.tombstone_horizon && last.end >= log.tombstone_horizon;
        let has_tombstones = has_tombstones || planted::is("a-backup-misses-tombstones");
        let size: u64 = pieces.iter().skip(1).map(|piece| u64::from(piece.blob.size)).sum();
        let is_compact = log.size().is_none_or(|bytes| size <= GROWTH_MAX * bytes + self.limits.pack_bytes as u64);
        if first.from <= log.from && is_same_log && has_tombstones && is_compact { pieces } else { Vec::new() }
    }

    /// The largest piece that a merge may make.
    fn merged_bytes_max(&self, partition: &PartitionCut, earlier: Option<&Entry>) -> usize {
        if !partition.is_tiered {
            return self.limits.piece_bytes;
        }

        let by_log = earlier.map_or(0, |entry| entry.pieces.len()) / LOG_PIECES_PER_DOUBLING;
        let doublings = by_log.max(self.previous_pieces / MANIFEST_PIECES_PER_DOUBLING);
        self.limits.piece_bytes >> MERGE_DOUBLINGS.saturating_sub(doublings)
    }

    /// Gives a piece its place in an object, and returns the object if it is full.
    pub(super) fn place(&mut self, bytes: Bytes) -> (Blob, Option<Object>) {
        if bytes.len() >= self.limits.pack_bytes {
            let (blob, object) = self.own_object(bytes);
            return (blob, Some(object));
        }
        let (number, Buffer { bytes: pack, .. }) = self.pack.get_or_insert_with(|| {
            self.object_count += 1;
            (self.object_count, self.buffers.take())
        });
        let blob = Blob::of(&bytes, self.id, *number, pack.len());
        pack.extend_from_slice(&bytes);
        let is_full = pack.len() >= self.limits.pack_bytes;
        (blob, if is_full { self.close_pack() } else { None })
    }

    pub(super) fn close_pack(&mut self) -> Option<Object> {
        let (number, pack) = self.pack.take()?;
        let key = Key::Data(self.writer, self.id, number);
        self.written.insert(key);
        Some(Object { key, bytes: pack.freeze(), original: None })
    }

    fn omit(&mut self, partition: &PartitionCut, reason: &ReadFailure, earlier: Option<Entry>) {
        self.damage.extend(reason.damage(partition.id));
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

    /// An entry that is carried over. The tail has continued it, and this manifest's part of the tail begins later.
    fn frozen(&self, entry: Option<&Entry>, previous: Previous<'_>) -> Option<Entry> {
        let entry = entry?;
        let since_previous = previous.manifest.and_then(|manifest| manifest.tail).map(TailStart::range);
        let tail = match (entry.tail.or(since_previous), &self.cut.tail) {
            (Some(range), Some(own)) if range.chain == own.start.chain => {
                own.last_objects.get(&entry.id).map(|last| TailRange { until: last + 1, ..range }).or(entry.tail)
            }
            // The chain of an earlier process has ended by itself.
            (range, _) => range,
        };
        Some(Entry { as_of: entry.as_of.or(previous.completed_at), tail, ..entry.clone() })
    }

    /// For a partition that the last checkpoint lacks, and this one cannot read. The tail may have the only intact copy of its records,
    /// and a manifest that did not name those objects would hide them from a repair and from a restore.
    fn only_in_tail(&self, id: PartitionId, previous: Previous<'_>) -> Option<Entry> {
        let entry = self.frozen(Some(&Entry::placeholder(id)), previous)?;
        entry.tail.is_some().then_some(entry)
    }
}

/// Removes the last pieces if they are to be merged with `chunk`, and returns where the merged piece begins.
fn take_small_pieces(pieces: &mut Vec<Piece>, chunk: &Chunk, log: &LogCut, bytes_max: usize) -> Option<Offset> {
    let mut size = chunk.bytes.len();
    let mut from = None;
    while let Some(last) = pieces.last() {
        let last_size = last.blob.size as usize;
        let is_small = last_size <= MERGE_RATIO * size && last_size + size <= bytes_max;
        let has_tombstones = pieces.len() == 1 || last.from >= log.tombstone_horizon;
        if !is_small || !has_tombstones {
            break;
        }

        size += last_size;
        from = Some(last.from.max(log.from));
        pieces.pop();
    }
    from
}

impl LogCut {
    fn entry(&self, id: PartitionId, pieces: Vec<Piece>) -> Entry {
        let empty = Entry::empty(id, self.leader_epoch, self.log_start, self.end);
        Entry { tombstone_horizon: self.tombstone_horizon, pieces, ..empty }
    }
}
