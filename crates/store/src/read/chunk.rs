//! Verified batches from one range of a segment.

use std::ops::Range;

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchIter};
use stream_log::{AbortedTransaction, EpochStart};
use stream_types::Offset;

/// A range of a segment between two entries of its index: whole batches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Span {
    pub(crate) positions: Range<u64>,
    /// From the base offset of its first batch. Batches at or above the end are not served.
    pub(crate) offsets: Range<Offset>,
    /// Those of the segment. No checksum of a batch covers its leader epoch.
    pub(super) epochs: Vec<EpochStart>,
}

/// Where a batch ends.
#[derive(Clone, Copy, Debug)]
struct BatchEnd {
    offset: Offset,
    position: usize,
}

/// Every batch from the requested offset to `end`.
#[derive(Debug)]
pub(crate) struct Chunk {
    pub(crate) end: Offset,
    bytes: Bytes,
    ends: Vec<BatchEnd>,
    /// Those that overlap the batches.
    pub(super) aborted: Vec<AbortedTransaction>,
    /// No segment has the requested offset, so markers may be missing before its batches.
    pub(super) is_after_loss: bool,
}

/// The result of [`Chunk::take`].
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Taken {
    pub(super) bytes: Bytes,
    /// Where to continue.
    pub(super) next: Offset,
    /// The next batch did not fit.
    pub(super) is_full: bool,
}

impl Chunk {
    /// For offsets without batches.
    pub(super) fn empty(end: Offset) -> Chunk {
        Chunk { end, bytes: Bytes::new(), ends: Vec::new(), aborted: Vec::new(), is_after_loss: false }
    }

    /// Keeps the batches from the one with offset `from`. The chunk ends before the first damaged batch; it is an error
    /// only if no batch is left.
    pub(crate) fn verify(bytes: &Bytes, span: &Span, from: Offset) -> Result<Chunk, String> {
        let mut chunk = Chunk::empty(span.offsets.end);
        let mut start = 0;
        let mut position = 0;
        let mut expected = span.offsets.start;
        // A gap is believed only after a batch whose checksum is right.
        let mut follows_gap = false;
        let mut may_skip = false;

        while expected < span.offsets.end && (position < bytes.len() || !may_skip) {
            let batch = match check(&bytes.slice(position..), span, expected, from, may_skip) {
                Ok(Some((batch, is_intact))) => {
                    may_skip = is_intact;
                    batch
                }
                Ok(None) => break,
                Err(reason) => {
                    // No checksum covers the base offset: a batch after a gap is trusted only if the next one fits.
                    chunk.ends.truncate(chunk.ends.len().saturating_sub(follows_gap.into()));
                    let position = span.positions.start + position as u64;
                    let message = || format!("the batch at offset {expected} (byte {position}) is corrupt: {reason}");
                    chunk.end = chunk.ends.last().ok_or_else(message)?.offset;
                    break;
                }
            };

            follows_gap = batch.header().base_offset > expected;
            position += batch.bytes().len();
            expected = batch.header().next_offset();

            // A span begins at an index entry, so its first batches may lie below the requested offset.
            if expected <= from {
                start = position;
            } else {
                chunk.ends.push(BatchEnd { offset: expected, position: position - start });
            }
        }

        chunk.bytes = bytes.slice(start..start + chunk.ends.last().map_or(0, |end| end.position));
        chunk.ends.shrink_to_fit();
        Ok(chunk)
    }

    /// What it takes in memory beside its batches.
    pub(super) fn overhead_bytes(&self) -> usize {
        size_of_val(&self.ends[..]) + size_of_val(&self.aborted[..])
    }

    /// The size of its batches below `offset`.
    pub(super) fn bytes_below(&self, offset: Offset) -> usize {
        self.ends[..self.ends.partition_point(|end| end.offset <= offset)].last().map_or(0, |end| end.position)
    }

    /// Whole batches within `offsets`, from the one that holds their start. With `min_one` the first may exceed
    /// `bytes_max`.
    pub(super) fn take(&self, offsets: Range<Offset>, bytes_max: usize, min_one: bool) -> Taken {
        let (before, rest) = self.ends.split_at(self.ends.partition_point(|end| end.offset <= offsets.start));
        let start = before.last().map_or(0, |end| end.position);
        let allowed = &rest[..rest.partition_point(|end| end.offset <= offsets.end)];
        let fitting = allowed.partition_point(|end| end.position - start <= bytes_max);
        let taken = &allowed[..fitting.max(min_one.into()).min(allowed.len())];

        let is_full = taken.len() < allowed.len();
        let next = if is_full {
            taken.last().map_or(offsets.start, |end| end.offset)
        } else if allowed.len() < rest.len() {
            offsets.end
        } else {
            self.end.min(offsets.end)
        };
        Taken { bytes: self.bytes.slice(start..taken.last().map_or(start, |end| end.position)), next, is_full }
    }

    /// From the one that holds `offset`.
    pub(super) fn batches_from(&self, offset: Offset) -> impl Iterator<Item = Batch> + use<> {
        BatchIter::new(self.bytes.slice(self.bytes_below(offset)..)).map_while(Result::ok)
    }
}

/// The batch at the start of `bytes`, which must not begin below `expected`, and whether its checksum is right; `None`
/// if it begins at the span's end. A wrong checksum is no error below `from`, so that a consumer can seek past the
/// batch.
fn check(
    bytes: &Bytes,
    span: &Span,
    expected: Offset,
    from: Offset,
    may_skip: bool,
) -> Result<Option<(Batch, bool)>, String> {
    let offsets = expected..span.offsets.end;
    let batch = Batch::parse(bytes).map_err(|error| error.to_string())?;
    let header = batch.header();
    let base = header.base_offset;
    let delta = i64::from(header.last_offset_delta);

    if base == offsets.end && may_skip {
        return Ok(None);
    }

    // The checksum covers neither the base offset nor the leader epoch, so both are compared with the index.
    let fits = offsets.contains(&base) && (0..offsets.end.get() - base.get()).contains(&delta);
    if !fits || (base != offsets.start && !may_skip) {
        return Err(format!("its base offset {base} and last offset delta {delta} do not match the index"));
    }

    let epoch = span.epochs[..span.epochs.partition_point(|epoch| epoch.start_offset <= base)].last();
    if header.next_offset() > from && epoch.is_some_and(|epoch| epoch.epoch != header.partition_leader_epoch) {
        return Err(format!("its leader epoch {} does not match the index", header.partition_leader_epoch.get()));
    }

    match Batch::parse_checked(bytes) {
        Err(error) if header.next_offset() > from => Err(error.to_string()),
        checked => Ok(Some((batch, checked.is_ok()))),
    }
}

#[cfg(test)]
mod tests {
    use stream_codec::batch::{BatchBuilder, BatchHeader};

    use super::*;

    /// Batches of ten records at these base offsets, and the size of one.
    fn segment(bases: &[i64]) -> (Vec<u8>, usize) {
        let mut bytes = Vec::new();
        for base in bases {
            let mut builder = BatchBuilder::new().base_offset(Offset(*base));
            for _ in 0..10 {
                builder.push(5, None, Some(b"value"), &[]);
            }
            bytes.extend_from_slice(&builder.build().expect("a batch"));
        }
        let size = bytes.len() / bases.len();
        (bytes, size)
    }

    fn verify(bytes: &[u8], end: i64, from: i64) -> Result<Chunk, String> {
        let epoch = BatchHeader::parse(&segment(&[0]).0).expect("a header").partition_leader_epoch;
        let epochs = vec![EpochStart { epoch, start_offset: Offset(0) }];
        let span = Span { positions: 0..bytes.len() as u64, offsets: Offset(0)..Offset(end), epochs };
        Chunk::verify(&Bytes::copy_from_slice(bytes), &span, Offset(from))
    }

    fn bases(chunk: &Chunk) -> Vec<i64> {
        chunk.batches_from(Offset::ZERO).map(|batch| batch.header().base_offset.get()).collect()
    }

    #[test]
    fn whole_batches_are_taken_within_the_size_and_the_offsets() {
        let (bytes, size) = segment(&[0, 10, 20, 50]);
        let chunk = verify(&bytes, 70, 15).expect("intact");
        assert_eq!(bases(&chunk), [10, 20, 50]);
        let take = |offsets: Range<i64>, bytes_max, min_one| {
            let taken = chunk.take(Offset(offsets.start)..Offset(offsets.end), bytes_max, min_one);
            (taken.bytes.len() / size, taken.next.get(), taken.is_full)
        };
        assert_eq!(take(15..99, 9 * size, false), (3, 70, false));
        assert_eq!(take(15..99, 3 * size - 1, false), (2, 30, true));
        assert_eq!(take(15..99, 1, true), (1, 20, true));
        assert_eq!(take(15..99, 1, false), (0, 15, true));
        assert_eq!(take(20..30, 9 * size, true), (1, 30, false));
        assert_eq!(take(30..50, 9 * size, true), (0, 50, false));
        assert_eq!(take(60..99, 9 * size, true), (0, 70, false));
    }

    #[test]
    fn batches_above_the_end_are_left_out() {
        assert_eq!(bases(&verify(&segment(&[0, 10, 20]).0, 20, 0).expect("intact")), [0, 10]);
    }

    #[test]
    fn a_damaged_batch_ends_the_chunk_and_can_be_skipped() {
        let (mut bytes, size) = segment(&[0, 10, 20]);
        bytes[2 * size - 2] ^= 1;
        let before = verify(&bytes, 30, 0).expect("the first batch is intact");
        assert_eq!((bases(&before), before.end), (vec![0], Offset(10)));
        let message = verify(&bytes, 30, 10).expect_err("damaged");
        assert!(message.starts_with(&format!("the batch at offset 10 (byte {size}) is corrupt")), "{message}");
        assert_eq!(bases(&verify(&bytes, 30, 20).expect("the last batch is intact")), [20]);
    }

    #[test]
    fn no_flipped_bit_changes_or_skips_a_record() {
        let (intact, size) = segment(&[0, 10, 20]);
        for bit in 0..intact.len() * 8 {
            let mut bytes = intact.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let Ok(chunk) = verify(&bytes, 30, 0) else { continue };
            assert_eq!(chunk.bytes, intact[..chunk.end.get() as usize / 10 * size], "bit {bit}");
        }
    }
}
