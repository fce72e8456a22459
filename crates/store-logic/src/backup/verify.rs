//! Verifies batches on their way into a backup, and on their way out.
//!
//! A batch's checksum covers neither its base offset nor its leader epoch, and that of a piece only shows what was uploaded. Releases
//! up to 0.6.0 uploaded a damaged epoch as it was.

use std::io;

use bytes::Bytes;
use stream_codec::batch::{BatchError, BatchHeader, BatchIter, HEADER_BYTES, check_checksum};
use stream_log::{LogReader, RangeError, ReadBound, ReadError, SlicePart};
use stream_types::{LeaderEpoch, Offset};

use super::manifest::{PartitionId, Piece};
use crate::buffers::whole_batch;

/// A log in which a backup has met damaged batches. The broker starts its repair.
#[derive(Clone, Debug)]
pub struct LogDamage {
    /// The partition.
    pub id: PartitionId,
    /// What is wrong.
    pub reason: String,
}

/// Why a log cannot be read as it was at a cut.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadFailure {
    #[error("{0}")]
    Damaged(String),
    #[error("{0}")]
    Other(String),
}

impl ReadFailure {
    pub(super) fn damage(&self, id: PartitionId) -> Option<LogDamage> {
        match self {
            ReadFailure::Damaged(reason) => Some(LogDamage { id, reason: reason.clone() }),
            ReadFailure::Other(_) => None,
        }
    }
}

impl From<ReadError> for ReadFailure {
    fn from(error: ReadError) -> ReadFailure {
        // A hole is damage whose repair has begun.
        if error.is_damage() && !matches!(error, ReadError::Missing { .. }) {
            ReadFailure::Damaged(error.to_string())
        } else {
            ReadFailure::Other(error.to_string())
        }
    }
}

impl From<RangeError> for ReadFailure {
    fn from(error: RangeError) -> ReadFailure {
        ReadFailure::Damaged(error.to_string())
    }
}

impl Piece {
    /// Whether no batch in its `bytes` overlaps the one before it.
    pub fn has_ascending_offsets(bytes: &Bytes) -> bool {
        headers(bytes).is_sorted_by(|one, next| one.next_offset() <= next.base_offset)
    }

    /// Whether its `bytes` need no closer look: their offsets ascend, and all batches have the piece's last epoch.
    pub fn is_uniform(&self, bytes: &Bytes) -> bool {
        let has_one_epoch = headers(bytes).iter().all(|header| Some(header.partition_leader_epoch) == self.last_epoch);
        has_one_epoch && Piece::has_ascending_offsets(bytes)
    }

    /// Its `bytes` with a neighbour's epoch in place of each that no log can have had, and the offset of the first such batch.
    /// `None` if there is none.
    ///
    /// The records are intact, so leaving them out would only add a loss. At worst an epoch begins one batch early or late.
    pub fn correct_epochs(&self, bytes: &Bytes) -> Option<(Bytes, Offset)> {
        let headers = headers(bytes);
        // It comes from the log's epochs, not from a batch.
        let highest = self.last_epoch.unwrap_or(LeaderEpoch(i32::MAX)).max(LeaderEpoch::NONE);
        let mut previous = LeaderEpoch::NONE;
        let mut epochs = Vec::with_capacity(headers.len());

        for (index, header) in headers.iter().enumerate() {
            let found = header.partition_leader_epoch;
            let next = headers.get(index + 1).map(|next| next.partition_leader_epoch);
            let is_last = next.is_none() && header.next_offset() == self.end;
            // Of two epochs that descend, the second is the wrong one if it contradicts the earlier batches too.
            let limit = next.filter(|next| (previous..=highest).contains(next)).unwrap_or(highest);

            if is_last && self.last_epoch.is_some() && found != LeaderEpoch::NONE {
                previous = highest;
            } else if (previous..=limit).contains(&found) {
                previous = found;
            } else if index == 0 && limit != LeaderEpoch(i32::MAX) {
                previous = limit;
            }
            epochs.push(previous);
        }
        with_epochs(bytes, &headers, &epochs)
    }
}

/// As [`Piece::correct_epochs`], for batches that follow one of the epoch `lowest`. A piece alone cannot show that its first is too low.
pub fn raise_epochs(bytes: &Bytes, lowest: LeaderEpoch) -> Option<(Bytes, Offset)> {
    let headers = headers(bytes);
    let epochs: Vec<LeaderEpoch> = headers.iter().map(|header| header.partition_leader_epoch.max(lowest)).collect();
    with_epochs(bytes, &headers, &epochs)
}

/// Appends about `bytes_max` bytes to `out`, and verifies them like a Fetch. Returns the headers of the whole batches.
pub(super) fn read_verified(
    log: &LogReader,
    offset: Offset,
    bytes_max: usize,
    out: &mut Vec<u8>,
) -> Result<Vec<BatchHeader>, ReadFailure> {
    let damaged = |reason: String| {
        log.suspect(offset);
        ReadFailure::Damaged(reason)
    };
    let unreadable = |error: io::Error| ReadFailure::Other(format!("cannot read its log: {error}"));

    // A read returns either one range of a file, or batches from memory.
    let slice = log.read_for_upload(offset, bytes_max, ReadBound::LogEnd)?;
    let start = out.len();
    let verified_bytes = match (slice.parts.as_slice(), slice.append_to(out)) {
        // Also a range that a Fetch would trust: these bytes may replace the only other copy.
        ([SlicePart::File { file, position, .. }], Ok(())) => log.verify_bytes(offset, file, *position, out, start)?,
        ([SlicePart::File { file, position, len }], Err(error)) => {
            // The log knows which I/O errors are damage.
            log.verify(offset, file, *position, *len)?;
            if file.len().is_ok_and(|size| size < *position + *len as u64) {
                return Err(damaged("a log file has become shorter".to_owned()));
            }
            return Err(unreadable(error));
        }
        (_, read) => read.map(|()| 0).map_err(unreadable)?,
    };

    // The log has not verified batches from memory, and may have stopped early in a segment that was deleted meanwhile.
    let corrupt = |error: BatchError| damaged(format!("records are corrupt on disk: {error}"));
    let mut headers = Vec::new();
    let mut position = start;
    while let Some(header) = whole_batch(&out[position..]).map_err(corrupt)? {
        if position >= start + verified_bytes {
            check_checksum(&out[position..], &header).map_err(corrupt)?;
        }
        position += header.size();
        headers.push(header);
    }
    Ok(headers)
}

/// Sets the epoch of the batch at the start of `bytes`, which has this `header`.
pub(super) fn set_epoch(bytes: &mut [u8], header: &BatchHeader, partition_leader_epoch: LeaderEpoch) {
    bytes[..HEADER_BYTES].copy_from_slice(&BatchHeader { partition_leader_epoch, ..*header }.to_bytes());
}

fn headers(bytes: &Bytes) -> Vec<BatchHeader> {
    BatchIter::new(bytes.clone()).map_while(Result::ok).map(|batch| *batch.header()).collect()
}

fn with_epochs(bytes: &Bytes, headers: &[BatchHeader], epochs: &[LeaderEpoch]) -> Option<(Bytes, Offset)> {
    let (first, _) = headers.iter().zip(epochs).find(|(header, epoch)| header.partition_leader_epoch != **epoch)?;

    let mut corrected = bytes.to_vec();
    let mut position = 0;
    for (header, epoch) in headers.iter().zip(epochs) {
        set_epoch(&mut corrected[position..], header, *epoch);
        position += header.size();
    }
    Some((corrected.into(), first.base_offset))
}

#[cfg(test)]
mod tests {
    use stream_codec::batch::BatchBuilder;

    use super::*;
    use crate::backup::{BackupId, Blob};

    /// The epochs after the correction of a piece that ends in epoch 6, if it needs one.
    fn corrected(epochs: &[i32]) -> Option<Vec<i32>> {
        let mut bytes = Vec::new();
        for (offset, epoch) in (0..).zip(epochs) {
            let mut batch = BatchBuilder::new().base_offset(Offset(offset)).leader_epoch(LeaderEpoch(*epoch));
            batch.push(0, None, None, &[]);
            bytes.extend_from_slice(&batch.build().unwrap());
        }

        let blob = Blob::of(&bytes, BackupId(1), 1, 0);
        let piece =
            Piece { from: Offset::ZERO, end: Offset(epochs.len() as i64), last_epoch: Some(LeaderEpoch(6)), blob };
        let (bytes, _) = piece.correct_epochs(&bytes.into())?;
        Some(headers(&bytes).iter().map(|header| header.partition_leader_epoch.get()).collect())
    }

    #[test]
    fn any_flipped_bit_leaves_epochs_that_a_log_accepts() {
        let intact = [1, 1, 1, 3, 6, 6];
        assert_eq!(corrected(&intact), None);
        assert_eq!(corrected(&[-1, -1]), None);
        assert_eq!(corrected(&[1, 5, 1, 3, 6, 6]), Some(intact.to_vec()));

        for index in 0..intact.len() {
            for bit in 0..32 {
                let mut damaged = intact;
                damaged[index] ^= 1 << bit;
                let epochs = corrected(&damaged).unwrap_or(damaged.to_vec());
                assert!(epochs.is_sorted(), "{damaged:?} became {epochs:?}");
                assert!(epochs[0] >= 0, "{damaged:?} became {epochs:?}");
                assert_eq!(epochs.last(), Some(&6), "of {damaged:?}");
            }
        }
    }
}
