//! Reads the pieces of a backup, for `restore`, `topics restore`, a lost disk and the repair of a log alike.
//!
//! A damaged object costs only the batches that no other object has. The tail and other checkpoints usually have the same ones, but
//! they may also be from another history or compaction. So a replacement counts only if it has the checksum of the piece itself.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use stream_codec::batch::{Batch, BatchIter};
use stream_store_logic::backup::{BackupId, Entry, Key, Manifest, PartitionId, Piece, Writer};
use stream_types::{LeaderEpoch, Offset, WallMillis};
use tokio::sync::OnceCell;

use super::find::{manifest_keys, read_manifest};
use super::replay::TailCache;
use crate::error::unless_damaged;
use crate::{Store, StoreError};

/// Of each broker, the checkpoints before a damaged object that are searched. A restart in between has ended the tail of the first.
const EARLIER_MAX: usize = 2;
/// Their tails are read this far beyond the time of that object, in case a round was late (milliseconds).
const TAIL_MARGIN_MS: i64 = 300_000;

/// Clones share what they have read.
#[derive(Clone, Debug)]
pub struct PieceReader {
    store: Store,
    tails: TailCache,
    /// The other backups, by the one that wrote the damaged object. Only the last are kept, because each can be large.
    others: Arc<Mutex<Option<(BackupId, Others)>>>,
}

type Others = Arc<OnceCell<Vec<Manifest>>>;

/// What the store still has of a piece.
#[derive(Clone, Debug, Default)]
pub struct StoredPiece {
    /// Whole batches whose checksums match.
    pub bytes: Bytes,
    /// The offsets whose batches no object has, ascending.
    pub absent: Vec<Range<Offset>>,
    /// Why its own object was rejected, also if nothing is absent.
    pub damage: Option<StoreError>,
    /// The first batch that was uploaded with a wrong leader epoch. It has that of a neighbour in `bytes`.
    pub wrong_epoch: Option<Offset>,
}

impl StoredPiece {
    /// The leader epoch of its last batch that begins below `end`.
    pub fn last_epoch_below(&self, end: Offset) -> Option<LeaderEpoch> {
        let headers = BatchIter::new(self.bytes.clone()).map_while(Result::ok).map(|batch| *batch.header());
        headers.take_while(|header| header.base_offset < end).map(|header| header.partition_leader_epoch).max()
    }

    /// For a caller that accepts no loss.
    ///
    /// # Errors
    /// The damage, if batches are absent.
    pub fn complete(self) -> Result<StoredPiece, StoreError> {
        self.damage.clone().filter(|_| !self.absent.is_empty()).map_or(Ok(self), Err)
    }
}

impl PieceReader {
    /// One that has read nothing yet.
    pub fn new(store: &Store) -> PieceReader {
        PieceReader::with_tails(store, TailCache::skipping_damaged())
    }

    pub(super) fn with_tails(store: &Store, tails: TailCache) -> PieceReader {
        PieceReader { store: store.clone(), tails, others: Arc::default() }
    }

    /// Whether the object is one of a tail, and was verified as a whole.
    pub fn is_verified(&self, key: Key) -> bool {
        self.tails.is_verified(key)
    }

    /// Reads a piece that a manifest of `writer` names.
    ///
    /// # Errors
    /// When the store is unavailable. Damage is no error.
    pub async fn read(&self, id: PartitionId, writer: Writer, piece: &Piece) -> Result<StoredPiece, StoreError> {
        let stored = self.read_as_uploaded(id, writer, piece).await?;

        // The log may have been damaged when the piece was read from it. Nothing says which of two overlapping batches is right.
        if !Piece::has_ascending_offsets(&stored.bytes) {
            let damage = Some(StoreError::damaged(piece.blob.key(writer), "the offsets of its batches overlap"));
            return Ok(StoredPiece { absent: Vec::from([piece.from..piece.end]), damage, ..StoredPiece::default() });
        }
        Ok(match piece.correct_epochs(&stored.bytes) {
            Some((bytes, offset)) => StoredPiece { bytes, wrong_epoch: Some(offset), ..stored },
            None => stored,
        })
    }

    async fn read_as_uploaded(
        &self,
        id: PartitionId,
        writer: Writer,
        piece: &Piece,
    ) -> Result<StoredPiece, StoreError> {
        match self.tails.read_blob(&self.store, writer, &piece.blob).await {
            Ok(bytes) => Ok(StoredPiece { bytes, ..StoredPiece::default() }),
            Err(damage) if damage.is_damage() => {
                Ok(StoredPiece { damage: Some(damage), ..Box::pin(self.replace(id, writer, piece)).await? })
            }
            Err(error) => Err(error),
        }
    }

    async fn replace(&self, id: PartitionId, writer: Writer, piece: &Piece) -> Result<StoredPiece, StoreError> {
        let remains = self.read_remains(writer, piece).await?;
        let own = intact_batches(&remains, piece);
        let Key::Data(Writer { generation, .. }, backup, _) = piece.blob.key(writer) else {
            unreachable!("a blob is in a data object")
        };
        let others = {
            let mut last = self.others.lock();
            last.take_if(|(known, _)| *known != backup);
            Arc::clone(&last.get_or_insert_with(|| (backup, Others::default())).1)
        };
        let mut found = by_offset(BatchIter::new(own.bytes.clone()).flatten());
        for manifest in others.get_or_try_init(|| self.read_others(generation, backup)).await? {
            let Some(entry) = manifest.entry(id) else { continue };
            // They take the place of its own, whose offsets and leader epochs no checksum covers.
            found.append(&mut self.read_same_offsets(manifest.writer, entry, piece).await?);
            if let Some(bytes) = assemble(&found, piece) {
                return Ok(StoredPiece { bytes, ..StoredPiece::default() });
            }
        }
        Ok(own)
    }

    /// The bytes of a piece, as far as its object still has them.
    async fn read_remains(&self, writer: Writer, piece: &Piece) -> Result<Bytes, StoreError> {
        let (key, range) = (piece.blob.key(writer).to_string(), piece.blob.range());
        let read = async {
            let size = self.store.size(&key).await?;
            self.store.get_range(&key, range.start.min(size)..range.end.min(size)).await
        };
        Ok(unless_damaged(read.await)?.unwrap_or_default())
    }

    /// Of each broker, the checkpoints before `backup` with their tails, and the newest, to which a scrub may have uploaded a copy.
    async fn read_others(&self, generation: u64, backup: BackupId) -> Result<Vec<Manifest>, StoreError> {
        let mut stored = BTreeMap::<Writer, Vec<BackupId>>::new();
        for key in manifest_keys(&self.store).await? {
            if let Key::Manifest(writer, id) = key
                && writer.generation == generation
            {
                stored.entry(writer).or_default().push(id);
            }
        }
        let (until, mut manifests) = (WallMillis(backup.time().0.saturating_add(TAIL_MARGIN_MS)), Vec::new());
        for (writer, mut ids) in stored {
            ids.sort();
            let (earlier, later) = ids.split_at(ids.partition_point(|id| *id < backup));
            for id in earlier.iter().rev().take(EARLIER_MAX).chain(later.last()) {
                if let Some(mut manifest) = unless_damaged(read_manifest(&self.store, writer, *id).await)? {
                    self.tails.replay(&self.store, &mut manifest, Some(until)).await?;
                    manifests.push(manifest);
                }
            }
        }
        Ok(manifests)
    }

    /// The batches of `entry` from the start of `wanted` on, up to the size of that.
    async fn read_same_offsets(
        &self,
        writer: Writer,
        entry: &Entry,
        wanted: &Piece,
    ) -> Result<BTreeMap<Offset, Bytes>, StoreError> {
        let (mut found, mut size) = (BTreeMap::new(), 0);
        for piece in entry.pieces.iter().filter(|piece| piece.end > wanted.from) {
            // A replay may have moved the end of `wanted` before its last batches, which its checksum covers all the same.
            if piece.from >= wanted.end && (size == 0 || size >= wanted.blob.size as usize) {
                break;
            }
            let bytes = unless_damaged(self.tails.read_blob(&self.store, writer, &piece.blob).await)?;
            let batches = BatchIter::new(bytes.unwrap_or_default()).flatten();
            found.append(&mut by_offset(
                batches.filter(|it| (wanted.from..piece.end).contains(&it.header().base_offset)),
            ));
            size = found.values().map(Bytes::len).sum();
        }
        Ok(found)
    }
}

fn by_offset(batches: impl Iterator<Item = Batch>) -> BTreeMap<Offset, Bytes> {
    batches.map(|batch| (batch.header().base_offset, batch.bytes().clone())).collect()
}

/// The first of these batches, if they are exactly the piece.
fn assemble(batches: &BTreeMap<Offset, Bytes>, piece: &Piece) -> Option<Bytes> {
    let mut bytes = Vec::new();
    for batch in batches.values() {
        if bytes.len() < piece.blob.size as usize {
            bytes.extend_from_slice(batch);
        }
    }
    piece.blob.verify(&bytes).ok().map(|()| bytes.into())
}

/// The batches that are left in the `remains` of a piece.
fn intact_batches(remains: &Bytes, piece: &Piece) -> StoredPiece {
    let nothing = StoredPiece { absent: Vec::from([piece.from..piece.end]), ..StoredPiece::default() };
    let (mut bytes, mut absent) = (Vec::new(), Vec::new());
    let (mut position, mut next, mut has_skipped) = (0, piece.from, false);
    while position < remains.len() && next < piece.end {
        let Ok(batch) = Batch::parse_checked(&remains.slice(position..)) else {
            position += 1;
            has_skipped = true;
            continue;
        };
        let header = batch.header();
        if has_skipped && header.base_offset >= piece.end {
            break;
        }
        // No checksum covers these fields, and it may as well be the batch before it that is wrong.
        let is_in_piece = (next..piece.end).contains(&header.base_offset) && header.next_offset() <= piece.end;
        if !is_in_piece || piece.last_epoch.is_some_and(|last| header.partition_leader_epoch > last) {
            return nothing;
        }
        absent.extend((has_skipped && next < header.base_offset).then_some(next..header.base_offset));
        bytes.extend_from_slice(batch.bytes());
        (position, next, has_skipped) = (position + header.size(), header.next_offset(), false);
    }
    let is_cut = has_skipped || remains.len() < piece.blob.size as usize;
    absent.extend((is_cut && next < piece.end).then_some(next..piece.end));
    // No missing batch explains the damage, so it is in an offset or a leader epoch of any of them.
    if absent.is_empty() {
        return nothing;
    }
    StoredPiece { bytes: bytes.into(), absent, ..StoredPiece::default() }
}
