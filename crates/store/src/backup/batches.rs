//! Finds a partition's batches in the backups, for the repair of its log.

use std::cmp::Reverse;
use std::ops::Range;

use stream_remote::backup::{PartitionId, Piece, Writer};
use stream_remote::tier::PartitionKey;
use stream_types::Offset;

use super::{Backups, StoredPiece};
use crate::read::{Stored, StoredBatches, StoredIn};
use crate::{Owner, Store, StoreError};

/// Reads the piece that has the start of `offsets`, from the newest backup of any broker. An earlier backup replaces a damaged one.
pub(crate) async fn read_batches(
    store: &Store,
    owner: &Owner,
    key: PartitionKey,
    offsets: &Range<Offset>,
) -> Result<Stored, StoreError> {
    let id = PartitionId { topic_id: key.topic_id, index: key.partition };
    let checkpoints = Backups::checkpoints(store).await?;
    let has_tails = checkpoints.found().any(|found| found.manifest.tail.is_some());
    match read_from(checkpoints, owner, id, offsets).await? {
        Stored::Absent { .. } if has_tails => read_from(Backups::find(store, None).await?, owner, id, offsets).await,
        stored => Ok(stored),
    }
}

async fn read_from(
    mut backups: Backups,
    owner: &Owner,
    id: PartitionId,
    offsets: &Range<Offset>,
) -> Result<Stored, StoreError> {
    let mut until = offsets.end;
    loop {
        let pieces = pieces_from(&backups, owner, id, offsets.start);
        // The next piece may be intact even if this one is not.
        until = pieces.iter().map(|(_, piece)| piece.from).filter(|from| *from > offsets.start).fold(until, Ord::min);
        let Some((writer, piece)) = pieces.into_iter().find(|(_, piece)| piece.from <= offsets.start) else {
            return Ok(Stored::Absent { until });
        };
        let StoredPiece { bytes, absent, damage } = backups.reader().read(id, writer, &piece).await?;
        match absent.into_iter().find(|absent| absent.end > offsets.start).zip(damage) {
            // The log compares leader epochs, so it can also use an earlier backup that the reader cannot prove to be the same.
            Some((absent, damage)) if absent.start <= offsets.start => {
                until = until.min(absent.end);
                backups.reject(writer, damage).await?;
            }
            later => {
                let wanted = offsets.start..later.map_or(piece.end, |(absent, _)| absent.start).min(offsets.end);
                return Ok(Stored::Batches(StoredBatches::within(&bytes, wanted.end, &wanted, StoredIn::Backup)));
            }
        }
    }
}

/// The pieces that end above `offset`, those of the latest leader first.
fn pieces_from(backups: &Backups, owner: &Owner, id: PartitionId, offset: Offset) -> Vec<(Writer, Piece)> {
    // Another generation may have written other records with the same offsets and leader epochs.
    let own = backups
        .found()
        .map(|found| &found.manifest)
        .filter(|manifest| manifest.cluster_id == owner.cluster_id && manifest.writer.generation == owner.generation);
    let mut entries: Vec<_> = own.filter_map(|manifest| Some((manifest.writer, manifest.entry(id)?))).collect();
    entries.sort_by_key(|(_, entry)| Reverse((entry.leader_epoch, entry.end)));
    let pieces = entries.into_iter().flat_map(|(writer, entry)| entry.pieces.iter().map(move |piece| (writer, *piece)));
    pieces.filter(|(_, piece)| piece.end > offset).collect()
}
