//! Walks the batches of a segment that are intact and at their offsets, and reports the damage between them.
//!
//! The derivation and a repair's survey share this walk, so a repair isolates exactly what a derivation fails at.
//!
//! No checksum covers a base offset. A batch that continues the one before it is right. One behind a gap must fit
//! before its successor. If nothing explains the gap and no intact batch follows, a neighbour's header must confirm it.

use std::io;
use std::ops::Range;

use stream_codec::batch::{BatchHeader, HEADER_BYTES, Marker};
use stream_disk::read_up_to;
use stream_types::Offset;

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
        let header = &batch.header;
        let (base, end) = (header.base_offset, header.next_offset());
        let follows_damage = batch.position > self.position;
        if base == self.end && !follows_damage {
            return Ok(true);
        }

        // An interrupted split has copied it to the next segment already.
        let is_copied = follows_damage && self.limits.next_segment.is_some_and(|next| base >= next);
        if base < self.end || is_copied {
            return Ok(false);
        }

        // One that is too high passes the segment's end, or runs into the next batch.
        let previous_end = self.end;
        let spans = |limit: Offset| base > previous_end && previous_end < limit && limit < end;
        let is_out_of_range = header.last_offset().get() - self.intact.segment.base_offset.get() > i64::from(i32::MAX);
        // The log may once have ended within the damaged bytes.
        let is_beyond_end = follows_damage && base >= self.limits.end();
        if (spans(self.limits.end()) && !is_beyond_end) || (base > self.end && is_out_of_range) {
            return Ok(false);
        }
        let headers = follows_damage.then(|| self.damaged_headers(batch.position)).transpose()?;
        if matches!(headers, Some(DamagedHeaders::EndAt { offset, .. }) if offset == base) {
            return Ok(true);
        }
        self.peeked = self.intact.next()?;

        // As in recovery, a segment's last batch must not follow a gap across the recovery point.
        let is_active = self.limits.next_segment.is_none();
        let may_be_compacted = !is_active && base <= self.limits.gap_limit;
        let is_too_high = match self.peeked {
            Some(next) => spans(next.header.base_offset),
            None => spans(self.recovery_point) && !follows_damage && !may_be_compacted,
        };
        let has_other_end = self.known_end.is_some_and(|(at, offset)| at == batch.end_position() && offset != end);
        if is_too_high || (is_active && has_other_end) {
            return Ok(false);
        }
        self.is_confirmed(batch, headers)
    }

    /// For a batch that fits behind a gap, or behind damaged bytes with these `headers`. The next one is peeked.
    fn is_confirmed(&self, batch: &IntactBatch, headers: Option<DamagedHeaders>) -> io::Result<bool> {
        let (base, end) = (batch.header.base_offset, batch.header.next_offset());
        let is_last = self.limits.next_segment.is_none() && self.peeked.is_none();

        // Releases before 0.8.0 left no evidence of their gaps, so one between two intact batches is believed.
        let is_followed =
            self.peeked.is_some_and(|it| it.position == batch.end_position() && it.header.base_offset >= end);
        if base > self.end && (base <= self.limits.gap_limit || (is_followed && headers.is_none())) {
            return Ok(true);
        }

        // Nothing can confirm the log's last batch behind a lost sector, and it may be acknowledged.
        if is_last && end > self.limits.log_end && base > self.end && headers == Some(DamagedHeaders::Destroyed) {
            return Ok(true);
        }

        // The log may reach further than is known, so its end confirms less than the checksums of the damaged batches.
        if is_last && matches!(headers, Some(DamagedHeaders::EndAt { is_verified: true, .. })) {
            return Ok(false);
        }

        // Stray bytes have no offsets. A damaged batch has, and the log's end may be known only to reach further.
        Ok(self.offset_behind(batch)? == Some(end) && (is_followed || !self.is_taken(batch)?))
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
                return Ok(DamagedHeaders::Destroyed);
            };

            // A length that is too large may hide further batches.
            let end = at + fields.size;
            let has_checksum = self.intact.segment.is_one_batch(at..end.min(position), BYTES_MAX)?;
            if end > position && !has_checksum {
                let is_header = fields.base_offset == offset;
                return Ok(if is_header { DamagedHeaders::Ambiguous } else { DamagedHeaders::Destroyed });
            }
            is_verified &= has_checksum;
            (at, offset) = (end, offset.plus(i64::from(fields.last_offset_delta) + 1));
        }
        Ok(DamagedHeaders::EndAt { offset, is_verified })
    }

    fn fields_at(&self, position: u64) -> io::Result<Option<HeaderFields>> {
        let mut bytes = [0; HEADER_BYTES];
        let filled = read_up_to(&*self.intact.segment.file, &mut bytes, position)?;
        Ok(HeaderFields::parse(&bytes[..filled]))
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
