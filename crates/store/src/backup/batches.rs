//! Finds a partition's batches in the backups, for the repair of its log.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use futures_util::future::join_all;
use stream_store_logic::backup::{PartitionId, Piece, Writer};
use stream_store_logic::tier::PartitionKey;
use stream_types::Offset;
use tokio::sync::Mutex;

use super::{Backups, PieceReader, StoredPiece};
use crate::read::{Stored, StoredBatches, StoredIn};
use crate::{Owner, Store, StoreError};

/// Small pieces are read together, up to this number and size. One at a time, each would cost the store's latency.
pub const JOINED_PIECES_MAX: usize = 16;
const JOINED_BYTES_MAX: usize = 8 << 20;

/// The backups as they were read last, for all repairs that run at the same time.
#[derive(Debug, Default)]
pub struct SharedBackups {
    last: parking_lot::Mutex<LastRead>,
    turn: Mutex<()>,
}

#[derive(Debug, Default)]
struct LastRead {
    begun: u64,
    /// With the number of that read.
    backups: Option<(u64, Arc<Backups>)>,
}

impl SharedBackups {
    /// The backups, by a read that begins after this call. Callers that wait together share one.
    ///
    /// # Errors
    /// When the store is unavailable. An empty volume, or the bucket of another cluster, lacks everything and proves nothing.
    pub async fn read(&self, store: &Store) -> Result<Arc<Backups>, StoreError> {
        let before = self.last.lock().begun;
        let _turn = self.turn.lock().await;
        let number = {
            let mut last = self.last.lock();
            if let Some((_, backups)) = last.backups.as_ref().filter(|(number, _)| *number > before) {
                return Ok(Arc::clone(backups));
            }
            last.begun += 1;
            last.begun
        };
        store.check_owner().await?;
        let backups = Arc::new(Box::pin(Backups::find_skipping_damaged(store, None)).await?);
        self.last.lock().backups = Some((number, Arc::clone(&backups)));
        Ok(backups)
    }

    /// Reads the piece that has the start of `offsets`, from the newest backup of any broker. Only a new read shows that it is absent.
    pub(crate) async fn read_batches(
        &self,
        store: &Store,
        owner: &Owner,
        key: PartitionKey,
        offsets: &Range<Offset>,
    ) -> Result<Stored, StoreError> {
        let id = PartitionId { topic_id: key.topic_id, index: key.partition };
        let known = self.last.lock().backups.clone();
        if let Some((_, known)) = known
            && let found @ Stored::Batches(_) = read_from(&known, owner, id, offsets).await?
        {
            return Ok(found);
        }
        read_from(&*self.read(store).await?, owner, id, offsets).await
    }
}

/// An earlier backup replaces a damaged one.
async fn read_from(
    backups: &Backups,
    owner: &Owner,
    id: PartitionId,
    offsets: &Range<Offset>,
) -> Result<Stored, StoreError> {
    let (mut backups, mut until, mut first_horizon) = (Cow::Borrowed(backups), offsets.end, None);
    loop {
        let mut pieces = Vec::new();
        for (found, entry) in backups.entries(owner, id) {
            let next = entry.pieces.iter().filter(|piece| piece.end > offsets.start).take(2);
            pieces.extend(next.map(|piece| (found.manifest.writer, entry.tombstone_horizon, *piece)));
        }
        // The next piece may be intact even if this one is not.
        until = pieces.iter().map(|(.., piece)| piece.from).filter(|from| *from > offsets.start).fold(until, Ord::min);
        let Some((writer, horizon, piece)) = pieces.into_iter().find(|(.., piece)| piece.from <= offsets.start) else {
            return Ok(Stored::Absent { until });
        };
        // It could have a value whose tombstone the rest of the range lacks.
        if *first_horizon.get_or_insert(horizon) != horizon {
            return Ok(Stored::Absent { until });
        }
        let stored = backups.reader().read(id, writer, &piece).await?;
        match (stored_from(&stored, &piece, offsets), stored.damage) {
            (Stored::Batches(batches), _) => {
                let entries = backups.entries(owner, id);
                let own = entries.iter().filter(|(found, _)| found.manifest.writer == writer);
                let pieces: Vec<_> = own.flat_map(|(_, entry)| &entry.pieces).map(|piece| (writer, *piece)).collect();
                let batches = extend(&backups.reader(), id, batches, &pieces, offsets.end).await;
                return Ok(Stored::Batches(StoredBatches { tombstone_horizon: horizon, ..batches }));
            }
            // The log compares leader epochs, so it can also use a backup that the reader cannot prove to be the same.
            (Stored::Absent { until: end }, Some(damage)) => {
                until = until.min(end);
                Box::pin(backups.to_mut().reject(writer, damage)).await?;
            }
            (absent, None) => return Ok(absent),
        }
    }
}

/// Adds those of the `pieces` that follow `first`, up to `end`. It stops before a failure, which the next read meets.
pub(crate) async fn extend(
    reader: &PieceReader,
    id: PartitionId,
    mut first: StoredBatches,
    pieces: &[(Writer, Piece)],
    end: Offset,
) -> StoredBatches {
    let mut size = first.bytes.len();
    let mut reads = Vec::new();
    for (writer, piece) in pieces.iter().filter(|(_, piece)| (first.end..end).contains(&piece.from)) {
        size += piece.blob.size as usize;
        if size > JOINED_BYTES_MAX || reads.len() == JOINED_PIECES_MAX {
            break;
        }
        reads.push(async move { (piece, reader.read(id, *writer, piece).await) });
    }
    if reads.is_empty() {
        return first;
    }

    let mut bytes = Vec::from(first.bytes);
    for (piece, read) in join_all(reads).await {
        let next = match read.map(|stored| stored_from(&stored, piece, &(piece.from..end))) {
            Ok(Stored::Batches(next)) if piece.from == first.end => next,
            _ => break,
        };
        bytes.extend_from_slice(&next.bytes);
        first.end = next.end;
    }
    StoredBatches { bytes: bytes.into(), ..first }
}

/// What a piece has at the start of `offsets`.
pub(crate) fn stored_from(stored: &StoredPiece, piece: &Piece, offsets: &Range<Offset>) -> Stored {
    match stored.absent.iter().find(|absent| absent.end > offsets.start) {
        Some(absent) if absent.start <= offsets.start => Stored::Absent { until: absent.end.min(offsets.end) },
        later => {
            let wanted = offsets.start..later.map_or(piece.end, |absent| absent.start).min(offsets.end);
            Stored::Batches(StoredBatches::within(&stored.bytes, wanted.end, &wanted, StoredIn::Backup))
        }
    }
}
