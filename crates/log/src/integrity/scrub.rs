//! Verifies segments that no client reads, on the disk and not in the page cache.
//!
//! A segment is opened by its name, which compaction, truncation, retention and a move take away. The log's own thread does those, and
//! retires the segment each time. So that thread lists the segments, and confirms damage: see [`Log::is_current`].

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use stream_codec::batch::check_checksum;
use stream_types::Offset;

use crate::error::is_unreadable;
use crate::integrity::verify_reads::{RangeError, check_epoch};
use crate::log::Log;
use crate::read::reader::LogReader;
use crate::segment::Segment;
use crate::segment::scan::{Scanner, Step};

/// The caller is told of the progress this often (bytes).
const STEP_BYTES: u64 = 256 * 1024;
/// A larger batch is read only if another one follows it: a damaged length can ask for the rest of the segment.
const PLAUSIBLE_BATCH_BYTES: usize = 4 << 20;

/// The first `size` bytes of a segment, whose offsets are below `end`. It keeps no file open.
#[derive(Clone, Debug)]
pub struct ScrubRange {
    segment: Weak<Segment>,
    size: u64,
    end: Offset,
    /// The log ended in it, so its last batch ends at `end`. A gap may follow a closed segment.
    is_last: bool,
}

/// The first damage in a segment.
#[derive(Debug, thiserror::Error)]
#[error("the scrub found damage in {} at offset {offset}: {error}", path.display())]
pub struct SegmentDamage {
    /// The batches of the segment below this offset are intact.
    pub offset: Offset,
    path: PathBuf,
    error: RangeError,
    segment: ScrubRange,
}

impl Log {
    /// The segments that reach above the log start, oldest first, as far as they are written now.
    pub fn segments_to_scrub(&self) -> Vec<ScrubRange> {
        let view = self.reader.view.read();
        let closed_ends = view.segments.iter().skip(1).map(|next| next.base_offset);
        let ends = closed_ends.chain((view.end.position > 0).then_some(view.end.offset));
        let kept = view.segments.iter().zip(ends).filter(|(_, end)| *end > view.log_start);
        let range = |(segment, end): (&Arc<Segment>, Offset)| {
            let is_last = segment.base_offset == view.end.segment;
            ScrubRange { segment: Arc::downgrade(segment), size: segment.size(), end, is_last }
        };
        kept.map(range).collect()
    }

    /// The segment of which recovery has skipped the beginning.
    pub fn skipped_segment(&self) -> Option<ScrubRange> {
        let base_offset = self.reader.recovered.resumed_at?.segment;
        let is_skipped = |range: &ScrubRange| range.segment.upgrade().is_some_and(|it| it.base_offset == base_offset);
        self.segments_to_scrub().into_iter().find(is_skipped)
    }

    /// Whether the damage is in this log, and not in a file that was replaced or deleted while it was read.
    pub fn is_current(&self, damage: &SegmentDamage) -> bool {
        let ScrubRange { segment, end, .. } = &damage.segment;
        self.check_online().is_ok()
            && segment.upgrade().is_some_and(|segment| !segment.is_retired())
            && self.segments_to_scrub().iter().any(|range| range.segment.ptr_eq(segment) && range.end >= *end)
            && damage.offset >= self.reader.log_start()
    }
}

impl ScrubRange {
    /// Verifies the checksums, offsets and leader epochs of the batches from the log start on. `pace` gets the size of each step, and
    /// says whether to continue. An I/O error that is no damage ends the scrub of this segment.
    pub fn scrub(&self, reader: &LogReader, mut pace: impl FnMut(u64) -> bool) -> Option<SegmentDamage> {
        let segment = self.segment.upgrade()?;
        let mut offset = segment.base_offset;
        let error = match self.verify(reader, &segment, &mut offset, &mut pace) {
            Ok(verified) => verified.err()?,
            Err(error) if is_unreadable(&error) => RangeError::Unreadable(error),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData) => {
                RangeError::Unreadable(error)
            }
            Err(_) => return None,
        };
        Some(SegmentDamage { offset, path: segment.log_path(), error, segment: self.clone() })
    }

    /// Advances `offset` past each intact batch.
    fn verify(
        &self,
        reader: &LogReader,
        segment: &Segment,
        offset: &mut Offset,
        pace: &mut impl FnMut(u64) -> bool,
    ) -> io::Result<Result<(), RangeError>> {
        let size = self.size;
        let mut next_base = segment.base_offset;
        *offset = next_base.max(reader.log_start());
        let file = reader.disk.open_uncached(&segment.log_path())?;
        // No consumer gets the batches below the log start, and no replica could replace them.
        let mut paced = if *offset > next_base { segment.first_position_of(*offset, size)? } else { 0 };
        let mut scanner = Scanner::new(Arc::clone(&file), paced, size, 0);
        let mut jump = None;
        loop {
            let position = scanner.position();
            if position - paced >= STEP_BYTES || position == size {
                if !pace(position - paced) || segment.is_retired() {
                    return Ok(Ok(()));
                }
                paced = position;
            }
            let header = match scanner.step()? {
                Step::Batch(header) => header,
                Step::End if self.is_last && *offset < self.end => {
                    return Ok(Err(RangeError::WrongOffset { position }));
                }
                Step::End => return Ok(check_end(reader, segment, *offset, jump, position)),
                Step::Bad(error) => return Ok(Err(RangeError::Corrupt(error))),
            };
            if header.size() > PLAUSIBLE_BATCH_BYTES
                && let Step::Bad(error) =
                    Scanner::new(Arc::clone(&file), position + header.size() as u64, size, 0).step()?
            {
                return Ok(Err(RangeError::Corrupt(error)));
            }
            if let Err(error) = check_checksum(scanner.batch(&header)?, &header) {
                return Ok(Err(RangeError::Corrupt(error)));
            }
            if !(next_base..self.end).contains(&header.base_offset) || header.next_offset() > self.end {
                return Ok(Err(RangeError::WrongOffset { position }));
            }
            if let Err(error) = check_epoch(&header, reader.epoch_of(header.last_offset())) {
                return Ok(Err(error));
            }
            // A damaged header may claim that its batch ends below the log start.
            jump = Some(header.base_offset).filter(|base| *base > *offset);
            if jump.is_some_and(|base| next_base < *offset && base > reader.gap_limit(&reader.view.read())) {
                return Ok(Err(RangeError::WrongOffset { position }));
            }
            next_base = header.next_offset();
            *offset = next_base.max(*offset);
            scanner.skip(&header);
        }
    }
}

/// Checks that no offset is missing between the segment's batches, which reach to `end`, and the next segment. `jump` is
/// the base offset of the last batch, if a gap precedes it.
fn check_end(
    reader: &LogReader,
    segment: &Segment,
    end: Offset,
    jump: Option<Offset>,
    position: u64,
) -> Result<(), RangeError> {
    // A hole that begins behind a damaged base offset confirms nothing: it was computed from that offset.
    let is_doubtful = {
        let view = reader.view.read();
        jump.is_some_and(|base| base > reader.gap_limit(&view)) && view.missing().any(|hole| hole.start == end)
    };

    // The active segment may have grown and rolled since the scrub began. So its size is compared last.
    let lacks_offsets = !reader.is_accounted_for(segment.base_offset, end) && position == segment.size();
    if is_doubtful || lacks_offsets {
        return Err(RangeError::WrongOffset { position });
    }
    Ok(())
}
