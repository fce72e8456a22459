//! Walking over the records of a body while it is decompressed: they are looked at piece by piece, and nothing is kept.

use std::io::{self, BufRead, Read};

use super::check::{BodyFacts, MALFORMED, Walked, walk_record};
use super::dead_letter::{NAME_BYTES_MAX, marks_dead_letter};
use super::find::{deltas, varint};
use super::varint::Cursor;
use super::{BatchError, BatchHeader};

/// Decompressed at a time (bytes).
const PIECE_BYTES: usize = 64 * 1024;
/// Longest form of a record's length (bytes).
const LENGTH_BYTES_MAX: usize = 5;

/// Checks that `source` gives the records that `header` says, and what is to be known of them.
pub(super) fn check_stream(source: &mut dyn Read, header: &BatchHeader) -> io::Result<Result<BodyFacts, BatchError>> {
    let mut pieces = Pieces { source, buffer: vec![0; PIECE_BYTES], position: 0, filled: 0 };
    let mut facts = BodyFacts::default();
    for index in 0..header.record_count {
        let Some(record) = pieces.record()? else {
            return Ok(Err(BatchError::InvalidRecord { index, reason: MALFORMED }));
        };
        if let Err(error) = facts.note(header, index, &record) {
            return Ok(Err(error));
        }
    }
    if !pieces.fill_buf()?.is_empty() {
        let reason = "the header says that there is none";
        return Ok(Err(BatchError::InvalidRecord { index: header.record_count, reason }));
    }
    Ok(Ok(facts))
}

/// The newest piece of a body.
struct Pieces<'a> {
    source: &'a mut dyn Read,
    buffer: Vec<u8>,
    /// What was passed over of the piece (bytes).
    position: usize,
    /// The piece's size (bytes).
    filled: usize,
}

impl Pieces<'_> {
    /// Passes over the next record; `None` if there is none that is whole.
    fn record(&mut self) -> io::Result<Option<Walked>> {
        loop {
            let rest = self.buffer.get(self.position..self.filled).unwrap_or_default();
            let mut cursor = Cursor::new(rest);
            if let Some(record) = walk_record(&mut cursor) {
                self.position += cursor.position();
                return Ok(Some(record));
            }
            // Either it is none, or the piece ends before it does.
            let mut cursor = Cursor::new(rest);
            match cursor.varint().map(usize::try_from) {
                Some(Ok(len)) if len > PIECE_BYTES - LENGTH_BYTES_MAX => {
                    self.position += cursor.position();
                    return large_record(&mut self.take(len as u64));
                }
                Some(Ok(len)) if len > cursor.remaining() => {}
                None if rest.len() < LENGTH_BYTES_MAX => {}
                _ => return Ok(None),
            }
            if !self.refill()? {
                return Ok(None);
            }
        }
    }

    /// Adds to what is left of the piece; whether there was more.
    fn refill(&mut self) -> io::Result<bool> {
        self.buffer.copy_within(self.position..self.filled, 0);
        self.filled -= self.position;
        self.position = 0;
        let before = self.filled;
        while self.filled < self.buffer.len() {
            let count = self.source.read(&mut self.buffer[self.filled..])?;
            if count == 0 {
                break;
            }
            self.filled += count;
        }
        Ok(self.filled > before)
    }
}

impl Read for Pieces<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}

impl BufRead for Pieces<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.position == self.filled {
            self.refill()?;
        }
        Ok(self.buffer.get(self.position..self.filled).unwrap_or_default())
    }

    fn consume(&mut self, count: usize) {
        self.position += count;
    }
}

/// As [`walk_record`], of a record that is larger than a piece: `record` has its bytes after the length.
fn large_record(record: &mut io::Take<&mut Pieces<'_>>) -> io::Result<Option<Walked>> {
    let bytes = record.limit() as usize;
    let Some((timestamp_delta, offset_delta)) = deltas(record)? else { return Ok(None) };
    let Some(has_key) = skip_field(record)? else { return Ok(None) };
    if skip_field(record)?.is_none() {
        return Ok(None);
    }
    let Some(header_count @ 0..) = varint(record)? else { return Ok(None) };

    let mut is_dead_letter = false;
    let mut name: Vec<u8> = Vec::new();
    for _ in 0..header_count {
        name.clear();
        // A name can be as large as its record, so only its start is kept.
        let keep_start = |piece: &[u8]| {
            let room = NAME_BYTES_MAX - name.len();
            name.extend_from_slice(&piece[..piece.len().min(room)]);
        };
        if read_field(record, keep_start)? != Some(true) || skip_field(record)?.is_none() {
            return Ok(None);
        }
        is_dead_letter |= marks_dead_letter(&name);
    }
    Ok((record.limit() == 0).then_some(Walked { timestamp_delta, offset_delta, has_key, is_dead_letter, bytes }))
}

/// Passes over a length and as many bytes; whether they are not null. `None` if the record ends before them.
fn skip_field(record: &mut io::Take<&mut Pieces<'_>>) -> io::Result<Option<bool>> {
    read_field(record, |_| {})
}

/// As [`skip_field`], and shows `visit` the bytes piece by piece.
fn read_field(record: &mut io::Take<&mut Pieces<'_>>, mut visit: impl FnMut(&[u8])) -> io::Result<Option<bool>> {
    let mut left = match varint(record)? {
        Some(-1) => return Ok(Some(false)),
        Some(len @ 0..) => len as usize,
        _ => return Ok(None),
    };
    while left > 0 {
        let piece = record.fill_buf()?;
        let count = piece.len().min(left);
        if count == 0 {
            return Ok(None);
        }
        visit(&piece[..count]);
        record.consume(count);
        left -= count;
    }
    Ok(Some(true))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Batch, BatchBuilder, HEADER_BYTES, RecordHeader, check_body, check_small_body};
    use crate::compression::Compression;

    const LIMIT: usize = 1 << 26;

    fn batch(compression: Compression, sizes: &[usize]) -> Batch {
        let mut builder = BatchBuilder::new().compression(compression);
        let header = RecordHeader { key: "h".into(), value: Some(vec![1; 90_000].into()) };
        for (number, size) in (0i64..).zip(sizes) {
            let key = (number % 3 > 0).then_some(&b"key"[..]);
            let headers = if size % 2 == 1 { std::slice::from_ref(&header) } else { &[] };
            builder.push(1000 - number, key, Some(&vec![number as u8; *size]), headers);
        }
        Batch::parse_checked(&builder.build().expect("a batch")).expect("a batch")
    }

    /// `batch` with another body, its length and checksum right.
    fn with_body(batch: &Batch, body: &[u8]) -> (Vec<u8>, BatchHeader) {
        let mut header = *batch.header();
        header.batch_length = (HEADER_BYTES - 12 + body.len()) as i32;
        header.seal(body);
        ([&header.to_bytes()[..], body].concat(), header)
    }

    #[test]
    fn compressed_records_are_checked_as_others_are() {
        let sizes: Vec<usize> = (0..300).chain([65_500, 65_530, 65_536, 70_001, 3, 1 << 20, 0]).collect();
        let facts = {
            let plain = batch(Compression::None, &sizes);
            check_body(plain.bytes(), plain.header(), 0).expect("valid")
        };
        assert_eq!((facts.max_timestamp, facts.min_timestamp, facts.first_keyless), (1000, 694, Some(0)));
        assert!((1 << 20..(1 << 20) + 20).contains(&facts.record_bytes_max), "{facts:?}");
        for compression in Compression::ALL {
            let packed = batch(compression, &sizes);
            assert_eq!(check_body(packed.bytes(), packed.header(), LIMIT), Ok(facts), "{compression}");
            for count in [-1, 1] {
                let mut lying = *packed.header();
                lying.record_count += count;
                let refused = check_body(packed.bytes(), &lying, LIMIT);
                assert!(matches!(refused, Err(BatchError::InvalidRecord { .. } | BatchError::TrailingBytes { .. })));
            }
        }
    }

    #[test]
    fn a_body_is_valid_compressed_exactly_if_it_is_without() {
        let plain = batch(Compression::None, &[3, 70_001, 5, 66_000]);
        let body = plain.stored_body();
        let places = (0..40).chain(70_000..70_040).chain(160_000..160_060).chain(body.len() - 40..body.len());
        for place in places {
            for bit in [1, 0x40, 0x80] {
                let mut damaged = body.to_vec();
                damaged[place] ^= bit;
                let (bytes, header) = with_body(&plain, &damaged);
                let (cut, cut_header) = with_body(&plain, &damaged[..place]);
                for (bytes, header) in [(bytes, header), (cut, cut_header)] {
                    let expected = check_body(&bytes, &header, 0);
                    let packed = Compression::Lz4.compress(&bytes[HEADER_BYTES..]).expect("compresses");
                    let (packed, mut packed_header) = with_body(&plain, &packed);
                    packed_header.attributes = packed_header.attributes.with_compression(Compression::Lz4);
                    let found = check_body(&packed, &packed_header, LIMIT);
                    assert_eq!(found.ok(), expected.ok(), "byte {place}, bit {bit}");
                }
            }
        }
    }

    #[test]
    fn what_is_small_is_checked_at_once() {
        for compression in Compression::ALL {
            let packed = batch(compression, &[100, 200, 30_000]);
            let mut budget = 40_000;
            let facts = check_small_body(packed.bytes(), packed.header(), &mut budget).expect("valid");
            assert_eq!(facts, check_body(packed.bytes(), packed.header(), LIMIT).ok(), "{compression}");
            assert_eq!(budget > 30_000, compression == Compression::None, "{compression}: {budget} bytes are left");
            let again = check_small_body(packed.bytes(), packed.header(), &mut budget).expect("valid");
            assert_eq!(again.is_some(), compression == Compression::None, "{compression}");
            let (garbage, header) = with_body(&packed, &[0x55; 60]);
            let refused = check_small_body(&garbage, &header, &mut 40_000);
            assert!(matches!(refused, Ok(None)) || compression == Compression::None, "{compression}");
            assert!(check_body(&garbage, &header, LIMIT).is_err(), "{compression}");
        }
    }
}
