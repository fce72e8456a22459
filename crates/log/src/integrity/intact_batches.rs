//! Walks the batches of a segment that are intact and at their offsets, and reports the damage between them.
//!
//! The derivation and a repair's survey share this walk, so a repair isolates exactly what a derivation fails at.
//!
//! No checksum covers a base offset. A batch that continues the one before it is right. One behind a gap must fit
//! before its successor. If nothing explains the gap and no intact batch follows, a neighbour's header must confirm it.
//! [`PLACEMENT`] has every case.

use std::io;
use std::ops::Range;

use stream_codec::batch::{BatchHeader, HEADER_BYTES, Marker};
use stream_disk::read_up_to;
use stream_types::Offset;

use self::DamagedHeaders::{Ambiguous, Destroyed, EndAt};
use self::Verdict::{InPlace, Misplaced};
use crate::files::name;
use crate::integrity::torn_write::SegmentFile;
use crate::log::Recovery;
use crate::segment::scan::{Scanner, Step, WALK_CHUNK_BYTES};

/// What is known of a segment's offsets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The base offset of the next segment.
    pub(crate) next_segment: Option<Offset>,
    /// The log reaches at least so far, and once ended there.
    pub(crate) log_end: Offset,
    /// A batch that begins at or below this offset may follow a gap: see `gaps.rs`.
    pub(crate) gap_limit: Offset,
}

/// A batch whose checksum matches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IntactBatch {
    pub(crate) position: u64,
    pub(crate) header: BatchHeader,
    pub(crate) marker: Option<Marker>,
}

/// Bytes that are no batch of the log.
#[derive(Debug)]
pub(crate) struct Damage {
    pub(crate) bytes: Range<u64>,
    /// Empty for stray bytes, and if nothing says how many records they held.
    pub(crate) offsets: Range<Offset>,
}

/// The batches of a segment whose checksums match.
pub(crate) struct IntactBatches<'a> {
    segment: &'a SegmentFile,
    scanner: Scanner,
}

pub(crate) struct PlacedBatches<'a> {
    intact: IntactBatches<'a>,
    limits: Limits,
    /// The intact batch that was read ahead.
    peeked: Option<IntactBatch>,
    /// Where the last batch that was returned ends.
    position: u64,
    end: Offset,
    /// A batch once ended at this offset.
    recovery_point: Offset,
    /// The same with its position in this segment, if the log ended there.
    known_end: Option<(u64, Offset)>,
}

impl Limits {
    /// Where the segment's offsets end.
    pub(crate) fn end(self) -> Offset {
        self.next_segment.unwrap_or(self.log_end)
    }
}

impl IntactBatch {
    pub(crate) fn end_position(&self) -> u64 {
        self.position + self.header.size() as u64
    }
}

impl<'a> IntactBatches<'a> {
    pub(crate) fn from(segment: &'a SegmentFile, position: u64) -> Self {
        IntactBatches { segment, scanner: segment.scanner(position, WALK_CHUNK_BYTES) }
    }

    pub(crate) fn next(&mut self) -> io::Result<Option<IntactBatch>> {
        loop {
            let position = self.scanner.position();
            match self.scanner.step_checked()? {
                Step::Batch(header) if header.base_offset <= name::OFFSET_MAX => {
                    let marker = self.scanner.marker(&header)?;
                    self.scanner.skip(&header);
                    return Ok(Some(IntactBatch { position, header, marker }));
                }
                Step::End => return Ok(None),
                Step::Batch(_) | Step::Bad(_) => {}
            }
            let Some(next) = self.segment.next_intact_batch(position + 1)? else { return Ok(None) };
            self.scanner = self.segment.scanner(next, WALK_CHUNK_BYTES);
        }
    }
}

impl<'a> PlacedBatches<'a> {
    /// No batch begins below `start`.
    pub(crate) fn new(segment: &'a SegmentFile, start: Offset, limits: Limits) -> Self {
        let intact = IntactBatches::from(segment, 0);
        PlacedBatches {
            intact,
            limits,
            peeked: None,
            position: 0,
            end: start,
            recovery_point: Offset::ZERO,
            known_end: None,
        }
    }

    /// Adds what the offset checkpoints say about the end of a log that is not open. They count only with an extent.
    pub(crate) fn with_checkpoints(self, recovery: Recovery) -> Self {
        let Some(extent) = recovery.extent else { return self };
        let bytes = extent.last_segment_bytes.filter(|_| extent.last_segment == self.intact.segment.base_offset);
        PlacedBatches { recovery_point: recovery.recovery_point, known_end: bytes.zip(Some(extent.end)), ..self }
    }

    /// The damage before the next batch, and that batch. There is none at the end of the file.
    pub(crate) fn next(&mut self) -> io::Result<(Option<Damage>, Option<IntactBatch>)> {
        let batch = loop {
            let batch = if self.peeked.is_some() { self.peeked.take() } else { self.intact.next()? };
            match batch {
                Some(batch) if !self.is_in_place(&batch)? => {}
                batch => break batch,
            }
        };

        let (position, offset) = match &batch {
            Some(batch) => (batch.position, batch.header.base_offset),
            None => (self.intact.segment.size, self.limits.end().max(self.end)),
        };
        let damage = Damage { bytes: self.position..position, offsets: self.end..offset };
        (self.position, self.end) = batch.map_or((position, offset), |it| (it.end_position(), it.header.next_offset()));
        Ok((Some(damage).filter(|damage| !damage.bytes.is_empty()), batch))
    }

    fn is_in_place(&mut self, batch: &IntactBatch) -> io::Result<bool> {
        let mut candidate = Candidate::new(self, batch);
        for (verdict, applies) in PLACEMENT {
            if applies(&mut candidate)? {
                return Ok(*verdict == InPlace);
            }
        }
        Ok(false)
    }

    /// Whether the first or the last of the damaged batches before this one has its base offset.
    fn is_taken(&self, batch: &IntactBatch) -> io::Result<bool> {
        const BYTES_MAX: u64 = 1 << 20;
        let base = batch.header.base_offset;
        if base == self.end && self.fields_at(self.position)?.is_some_and(|first| first.base_offset == base) {
            return Ok(true);
        }

        // Damaged lengths may not lead to the last one, but its own leads to this batch.
        let start = self.position.max(batch.position.saturating_sub(BYTES_MAX));
        let mut bytes = vec![0; (batch.position - start) as usize];
        read_up_to(&*self.intact.segment.file, &mut bytes, start)?;
        let mut rests = (0..bytes.len()).map(|at| &bytes[at..]);
        Ok(rests.any(|rest| {
            HeaderFields::parse(rest).is_some_and(|it| it.base_offset == base && it.size == rest.len() as u64)
        }))
    }

    /// The base offset of what follows the batch, whatever else is damaged of that.
    fn offset_behind(&self, batch: &IntactBatch) -> io::Result<Option<Offset>> {
        if batch.end_position() == self.intact.segment.size {
            return Ok(Some(self.limits.end()));
        }
        Ok(self.fields_at(batch.end_position())?.map(|fields| fields.base_offset))
    }

    /// Follows the headers of the damaged batches before `position`.
    fn damaged_headers(&self, position: u64) -> io::Result<DamagedHeaders> {
        const BYTES_MAX: u64 = 16 << 20;
        let (mut at, mut offset, mut is_verified) = (self.position, self.end, true);
        while at < position {
            let Some(fields) = self.fields_at(at)?.filter(|fields| fields.size >= HEADER_BYTES as u64) else {
                return Ok(Destroyed);
            };

            // A length that is too large may hide further batches.
            let end = at + fields.size;
            let has_checksum = self.intact.segment.is_one_batch(at..end.min(position), BYTES_MAX)?;
            if end > position && !has_checksum {
                let is_header = fields.base_offset == offset;
                return Ok(if is_header { Ambiguous } else { Destroyed });
            }
            is_verified &= has_checksum;
            (at, offset) = (end, offset.plus(i64::from(fields.last_offset_delta) + 1));
        }
        Ok(EndAt { offset, is_verified })
    }

    fn fields_at(&self, position: u64) -> io::Result<Option<HeaderFields>> {
        let mut bytes = [0; HEADER_BYTES];
        let filled = read_up_to(&*self.intact.segment.file, &mut bytes, position)?;
        Ok(HeaderFields::parse(&bytes[..filled]))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    InPlace,
    /// The batch counts as damage.
    Misplaced,
}

type Condition = fn(&mut Candidate<'_, '_>) -> io::Result<bool>;

/// Whether an intact batch has the right base offset. The first row that applies decides, and a batch that no row
/// applies to is misplaced. Only the calls with a `?` read the file, so the usual rows cost no read.
///
/// Add a row only for what one damaged file causes: see docs/contributors/recovery.md.
#[rustfmt::skip]
const PLACEMENT: &[(Verdict, Condition)] = &[
    // It continues the batch before it.
    (InPlace,   |it| Ok(it.base == it.previous_end && !it.follows_damage)),
    // Its offsets go back.
    (Misplaced, |it| Ok(it.base < it.previous_end)),
    // An interrupted split has copied it to the next segment already.
    (Misplaced, |it| Ok(it.follows_damage && it.limits.next_segment.is_some_and(|next| it.base >= next))),
    // It passes the segment's end, unless the log may once have ended within the damaged bytes.
    (Misplaced, |it| Ok(it.spans(it.limits.end()) && !(it.follows_damage && it.base >= it.limits.end()))),
    // The segment's index cannot address it.
    (Misplaced, |it| Ok(it.follows_gap && it.is_out_of_range())),
    // The headers of the damaged batches lead to its base offset.
    (InPlace,   |it| Ok(matches!(it.headers()?, Some(EndAt { offset, .. }) if offset == it.base))),
    // It runs into the next batch.
    (Misplaced, |it| Ok(it.next()?.is_some_and(|next| it.spans(next.header.base_offset)))),
    // As in recovery, a segment's last batch must not follow a gap across the recovery point.
    (Misplaced, |it| Ok(it.next()?.is_none() && !it.follows_damage && it.spans_recovery_point())),
    // The log once ended where its bytes end, at another offset.
    (Misplaced, |it| Ok(it.is_in_active_segment() && it.contradicts_known_end())),
    // The log may have a gap here: see `gaps.rs`.
    (InPlace,   |it| Ok(it.follows_gap && it.base <= it.limits.gap_limit)),
    // Releases before 0.8.0 left no evidence of their gaps, so one between two intact batches is believed.
    (InPlace,   |it| Ok(it.follows_gap && !it.follows_damage && it.is_followed()?)),
    // Nothing can confirm the log's last batch behind a lost sector, and it may be acknowledged.
    (InPlace,   |it| Ok(it.follows_gap && it.is_last()? && it.end > it.limits.log_end && it.headers()? == Some(Destroyed))),
    // The log may reach further than is known, so its end confirms less than the checksums of the damaged batches.
    (Misplaced, |it| Ok(it.is_last()? && matches!(it.headers()?, Some(EndAt { is_verified: true, .. })))),
    // Neither the header behind it nor the segment's end confirms it.
    (Misplaced, |it| Ok(it.walk.offset_behind(it.batch)? != Some(it.end))),
    // An intact batch confirms it.
    (InPlace,   |it| it.is_followed()),
    // Stray bytes have no offsets. A damaged batch has, and the log's end may be known only to reach further.
    (InPlace,   |it| Ok(!it.walk.is_taken(it.batch)?)),
];

/// An intact batch and its surroundings: the terms of [`PLACEMENT`].
struct Candidate<'w, 'a> {
    walk: &'w mut PlacedBatches<'a>,
    batch: &'w IntactBatch,
    limits: Limits,
    base: Offset,
    end: Offset,
    /// Where the last batch that is in place ends.
    previous_end: Offset,
    /// Offsets are missing between that batch and this one.
    follows_gap: bool,
    /// There are bytes between the two.
    follows_damage: bool,
    /// Read at most once.
    headers: Option<DamagedHeaders>,
    has_peeked: bool,
}

impl<'w, 'a> Candidate<'w, 'a> {
    fn new(walk: &'w mut PlacedBatches<'a>, batch: &'w IntactBatch) -> Self {
        Candidate {
            batch,
            limits: walk.limits,
            base: batch.header.base_offset,
            end: batch.header.next_offset(),
            previous_end: walk.end,
            follows_gap: batch.header.base_offset > walk.end,
            follows_damage: batch.position > walk.position,
            headers: None,
            has_peeked: false,
            walk,
        }
    }

    /// Whether the batch and the gap before it leave no place for a batch that ends at `limit`.
    fn spans(&self, limit: Offset) -> bool {
        self.follows_gap && self.previous_end < limit && limit < self.end
    }

    /// Compaction may have removed the batch that ended there, but not from the active segment.
    fn spans_recovery_point(&self) -> bool {
        let may_be_compacted = !self.is_in_active_segment() && self.base <= self.limits.gap_limit;
        self.spans(self.walk.recovery_point) && !may_be_compacted
    }

    fn is_out_of_range(&self) -> bool {
        self.batch.header.last_offset().get() - self.walk.intact.segment.base_offset.get() > i64::from(i32::MAX)
    }

    fn is_in_active_segment(&self) -> bool {
        self.limits.next_segment.is_none()
    }

    fn contradicts_known_end(&self) -> bool {
        self.walk.known_end.is_some_and(|(at, offset)| at == self.batch.end_position() && offset != self.end)
    }

    /// Those of the damaged bytes before the batch, if there are any.
    fn headers(&mut self) -> io::Result<Option<DamagedHeaders>> {
        if self.follows_damage && self.headers.is_none() {
            self.headers = Some(self.walk.damaged_headers(self.batch.position)?);
        }
        Ok(self.headers)
    }

    /// The next intact batch of the segment. The walk goes on with it.
    fn next(&mut self) -> io::Result<Option<IntactBatch>> {
        if !self.has_peeked {
            self.walk.peeked = self.walk.intact.next()?;
            self.has_peeked = true;
        }
        Ok(self.walk.peeked)
    }

    /// Whether an intact batch with later offsets follows directly.
    fn is_followed(&mut self) -> io::Result<bool> {
        let next = self.next()?;
        Ok(next.is_some_and(|next| next.position == self.batch.end_position() && next.header.base_offset >= self.end))
    }

    /// Whether it is the last intact batch of the log.
    fn is_last(&mut self) -> io::Result<bool> {
        Ok(self.is_in_active_segment() && self.next()?.is_none())
    }
}

/// What the headers within damaged bytes say about the offset behind them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DamagedHeaders {
    /// `is_verified` if their checksums match, which cover their counts of offsets.
    EndAt { offset: Offset, is_verified: bool },
    /// One of them has a wrong length, and its batch has further damage.
    Ambiguous,
    /// One of them is overwritten.
    Destroyed,
}

/// The fields of a header that place its batch, read without any validation.
struct HeaderFields {
    base_offset: Offset,
    size: u64,
    last_offset_delta: i32,
}

impl HeaderFields {
    fn parse(bytes: &[u8]) -> Option<HeaderFields> {
        const LENGTH_AT: usize = 8;
        const LAST_OFFSET_DELTA_AT: usize = 23;
        let length = u32::from_be_bytes(*bytes.get(LENGTH_AT..)?.first_chunk()?);
        Some(HeaderFields {
            base_offset: Offset(i64::from_be_bytes(*bytes.first_chunk()?)),
            size: u64::from(length) + stream_codec::batch::BATCH_OVERHEAD_BYTES as u64,
            last_offset_delta: i32::from_be_bytes(*bytes.get(LAST_OFFSET_DELTA_AT..)?.first_chunk()?),
        })
    }
}
