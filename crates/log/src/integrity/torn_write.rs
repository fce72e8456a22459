//! Tells a torn write from damage, and finds the intact batches behind a bad one.
//!
//! A crash leaves a file too short, or with zeros in the sectors that were not written. It changes no bit otherwise.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use stream_codec::batch::{BatchHeader, CHECKSUMMED_AT, HEADER_BYTES, crc32c};
use stream_disk::{DiskFile, read_up_to};
use stream_types::Offset;

use crate::segment::scan::{Scanner, Step, WALK_CHUNK_BYTES};

const SECTOR_BYTES: u64 = 512;
/// A larger last batch with a wrong length counts as torn.
const BATCH_BYTES_MAX: u64 = 64 << 20;

/// A segment's file.
#[derive(Debug)]
pub(crate) struct SegmentFile {
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) base_offset: Offset,
    pub(crate) size: u64,
}

/// What a bad batch is evidence of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Diagnosis {
    /// A crash explains it.
    pub(crate) is_torn: bool,
    /// The segment has an intact batch at or behind it.
    pub(crate) has_intact_batches: bool,
}

impl SegmentFile {
    /// For the batch at `position`, which has a wrong checksum, length or offset.
    pub(crate) fn diagnose(&self, position: u64) -> io::Result<Diagnosis> {
        let mut header = [0; HEADER_BYTES];
        let filled = read_up_to(&*self.file, &mut header, position)?;
        let claimed = BatchHeader::parse(&header[..filled]).map_or(HEADER_BYTES, |header| header.size()) as u64;
        let next = self.next_intact_batch(position)?;
        let is_short = position + claimed > self.size;
        let is_torn = match next {
            // A wrong length looks like a short file, and the records of a torn batch may contain batches. Only real ones fill the file.
            Some(next) if is_short && self.is_intact_from(next)? => self.has_zeroed_sector(position, next)?,
            None if is_short && self.has_wrong_length(position, &header)? => false,
            _ => is_short || self.has_zeroed_sector(position, position + claimed)?,
        };
        Ok(Diagnosis { is_torn, has_intact_batches: next.is_some() })
    }

    /// The position of the first batch from `from` on whose checksum matches.
    pub(crate) fn next_intact_batch(&self, from: u64) -> io::Result<Option<u64>> {
        let mut buffer = Vec::new();
        for start in (from..self.size).step_by(WALK_CHUNK_BYTES) {
            buffer.resize((self.size - start).min((WALK_CHUNK_BYTES + HEADER_BYTES - 1) as u64) as usize, 0);
            let filled = read_up_to(&*self.file, &mut buffer, start)?;
            for (position, bytes) in (start..).zip(buffer[..filled].windows(HEADER_BYTES)) {
                let is_plausible = BatchHeader::parse(bytes).is_ok_and(|header| {
                    let relative = header.base_offset.get().checked_sub(self.base_offset.get());
                    relative.is_some_and(|relative| u32::try_from(relative).is_ok())
                });
                if is_plausible && matches!(self.scanner(position, HEADER_BYTES).step_checked()?, Step::Batch(_)) {
                    return Ok(Some(position));
                }
            }
        }
        Ok(None)
    }

    pub(crate) fn scanner(&self, position: u64, chunk: usize) -> Scanner {
        Scanner::new(Arc::clone(&self.file), position, self.size, chunk)
    }

    /// Whether the rest of the file has the checksum of the batch at `position`, which is then complete.
    fn has_wrong_length(&self, position: u64, header: &[u8]) -> io::Result<bool> {
        Ok(BatchHeader::parse(header).is_ok() && self.is_one_batch(position..self.size, BATCH_BYTES_MAX)?)
    }

    /// Whether the checksum at the start of these bytes covers all of them. More than `bytes_max` are not read.
    pub(crate) fn is_one_batch(&self, bytes: Range<u64>, bytes_max: u64) -> io::Result<bool> {
        let size = bytes.end - bytes.start;
        if !(HEADER_BYTES as u64..=bytes_max).contains(&size) {
            return Ok(false);
        }

        let mut batch = vec![0; size as usize];
        read_up_to(&*self.file, &mut batch, bytes.start)?;
        let (prefix, checksummed) = batch.split_at(CHECKSUMMED_AT);
        Ok(prefix.ends_with(&crc32c(checksummed).to_be_bytes()))
    }

    fn is_intact_from(&self, position: u64) -> io::Result<bool> {
        let mut scanner = self.scanner(position, WALK_CHUNK_BYTES);
        loop {
            match scanner.step_checked()? {
                Step::Batch(header) => scanner.skip(&header),
                Step::End => return Ok(true),
                Step::Bad(_) => return Ok(false),
            }
        }
    }

    /// Whether the range's part of some sector is all zeros.
    fn has_zeroed_sector(&self, mut start: u64, end: u64) -> io::Result<bool> {
        let mut buffer = Vec::new();
        while start < end {
            let chunk_end = end.min((start + 1).next_multiple_of(WALK_CHUNK_BYTES as u64));
            buffer.resize((chunk_end - start) as usize, 0);
            let filled = read_up_to(&*self.file, &mut buffer, start)?;
            let (first, rest) = buffer[..filled].split_at(filled.min((SECTOR_BYTES - start % SECTOR_BYTES) as usize));
            let mut sectors = [first].into_iter().chain(rest.chunks(SECTOR_BYTES as usize));
            if sectors.any(|sector| sector.iter().all(|byte| *byte == 0)) {
                return Ok(true);
            }
            start = chunk_end;
        }
        Ok(false)
    }
}
