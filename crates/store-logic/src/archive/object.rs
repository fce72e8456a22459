//! The content of an object: gzip, with one line of JSON for each record.
//!
//! Every line has every field, and a value is never nested: query engines infer one schema for all lines. Keys and values
//! are strings if they are UTF-8, and in the `_base64` field otherwise. A broker never holds a whole line.

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use serde::Serialize;
use stream_codec::batch::RecordView;
use stream_types::Offset;

use super::ArchiveError;
use super::name::{ArchivedPartition, timestamp_text};

/// More than any object that a broker writes: a full one, and a largest record of which every byte is escaped (bytes).
const DECOMPRESSED_BYTES_MAX: u64 = 2 << 30;
/// Enough for the fields up to the offset (bytes).
const HEAD_BYTES_MAX: usize = 512;
const IN_MEMORY: &str = "writing to memory does not fail";

/// An object is closed after the record that reaches either size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ObjectLimits {
    /// Before compression.
    pub line_bytes: u64,
    /// After compression: an object is built in memory and sent in one request.
    pub compressed_bytes: usize,
}

impl ObjectLimits {
    /// The limits of a broker.
    pub const BROKER: ObjectLimits = ObjectLimits { line_bytes: 64 << 20, compressed_bytes: 8 << 20 };
}

#[derive(Serialize)]
struct Line<'a> {
    topic: &'a str,
    topic_id: &'a str,
    partition: i32,
    offset: i64,
    timestamp: Option<String>,
    key: Option<&'a str>,
    key_base64: Option<String>,
    value: Option<&'a str>,
    value_base64: Option<String>,
    headers: Vec<Header<'a>>,
}

#[derive(Serialize)]
struct Header<'a> {
    key: Cow<'a, str>,
    value: Option<&'a str>,
    value_base64: Option<String>,
}

/// Turns the records of one partition into lines.
#[derive(Debug)]
pub struct LineFormat {
    partition: ArchivedPartition,
    topic_id: String,
}

impl LineFormat {
    /// For the records of this partition.
    pub fn new(partition: &ArchivedPartition) -> LineFormat {
        LineFormat { partition: partition.clone(), topic_id: partition.topic_id.to_string() }
    }

    /// A record's line, with its newline. `archive verify` compares it with objects of every release, byte for byte.
    pub fn line(&self, offset: Offset, timestamp_ms: i64, record: &RecordView) -> Vec<u8> {
        let mut line = Vec::new();
        self.write(&mut line, offset, timestamp_ms, record);
        line
    }

    fn write(&self, out: &mut impl Write, offset: Offset, timestamp_ms: i64, record: &RecordView) {
        let headers = record.headers.iter().map(|header| {
            let (value, value_base64) = text_or_base64(header.value.as_deref());
            Header { key: String::from_utf8_lossy(&header.key), value, value_base64 }
        });
        let (key, key_base64) = text_or_base64(record.key.as_deref());
        let (value, value_base64) = text_or_base64(record.value.as_deref());
        let line = Line {
            topic: &self.partition.topic,
            topic_id: &self.topic_id,
            partition: self.partition.partition.get(),
            offset: offset.get(),
            timestamp: timestamp_text(timestamp_ms),
            key,
            key_base64,
            value,
            value_base64,
            headers: headers.collect(),
        };

        serde_json::to_writer(&mut *out, &line).expect(IN_MEMORY);
        out.write_all(b"\n").expect(IN_MEMORY);
    }
}

/// Builds one object.
#[derive(Debug)]
pub(super) struct ObjectWriter {
    format: LineFormat,
    out: BufWriter<Counted>,
}

#[derive(Debug)]
struct Counted {
    gzip: GzEncoder<Vec<u8>>,
    bytes: u64,
}

impl ObjectWriter {
    pub(super) fn new(partition: &ArchivedPartition) -> ObjectWriter {
        let out = BufWriter::new(Counted { gzip: GzEncoder::new(Vec::new(), Compression::new(3)), bytes: 0 });
        ObjectWriter { format: LineFormat::new(partition), out }
    }

    pub(super) fn push(&mut self, offset: Offset, timestamp_ms: i64, record: &RecordView) {
        self.format.write(&mut self.out, offset, timestamp_ms, record);
    }

    pub(super) fn is_full(&self, limits: ObjectLimits) -> bool {
        let written = self.out.get_ref();
        written.bytes + self.out.buffer().len() as u64 >= limits.line_bytes
            || written.gzip.get_ref().len() >= limits.compressed_bytes
    }

    pub(super) fn finish(self) -> Bytes {
        self.out.into_inner().expect(IN_MEMORY).gzip.finish().expect(IN_MEMORY).into()
    }
}

impl Write for Counted {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.gzip.write(bytes).inspect(|written| self.bytes += *written as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.gzip.flush()
    }
}

fn text_or_base64(bytes: Option<&[u8]>) -> (Option<&str>, Option<String>) {
    let Some(bytes) = bytes else { return (None, None) };
    str::from_utf8(bytes).map_or_else(|_| (None, Some(STANDARD.encode(bytes))), |text| (Some(text), None))
}

/// What an object holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Contents {
    /// The offset of each record, ascending, with the checksum of its line. Never empty.
    lines: Vec<(Offset, u32)>,
}

impl Contents {
    /// Reads and checks the object at `key`.
    pub fn read(partition: &ArchivedPartition, key: &str, object: &[u8]) -> Result<Contents, ArchiveError> {
        let damaged = |reason: String| ArchiveError::Damaged { key: key.to_owned(), reason };
        let ArchivedPartition { topic, topic_id, partition } = partition;
        let prefix = format!(r#"{{"topic":"{topic}","topic_id":"{topic_id}","partition":{partition},"offset":"#);
        let mut next = ArchivedPartition::parse_key(*topic_id, key).map_or(Offset::ZERO, |(_, first)| first);
        let mut source = BufReader::new(MultiGzDecoder::new(object).take(DECOMPRESSED_BYTES_MAX));
        let (mut lines, mut head) = (Vec::new(), Vec::new());
        while let Some(checksum) = read_line(&mut source, &mut head).map_err(|error| damaged(error.to_string()))? {
            let offset = offset_after(&prefix, &head).filter(|offset| (next.get()..i64::MAX).contains(&offset.get()));
            let wrong = || damaged(format!("line {} is not the next record of this partition", lines.len() + 1));
            let offset = offset.ok_or_else(wrong)?;
            lines.push((offset, checksum));
            next = offset.plus(1);
        }
        if lines.is_empty() { Err(damaged("it is empty".to_owned())) } else { Ok(Contents { lines }) }
    }

    /// The offsets of its records.
    pub fn offsets(&self) -> impl Iterator<Item = Offset> {
        self.lines.iter().map(|(offset, _)| *offset)
    }

    /// The offset after its last record.
    pub fn end(&self) -> Offset {
        self.lines.last().map_or(Offset::ZERO, |(offset, _)| offset.plus(1))
    }

    /// The first offset at which both have a record, but not the same one.
    pub(super) fn first_conflict(&self, other: &Contents) -> Option<Offset> {
        let differs = |(offset, checksum): &&(Offset, u32)| {
            let found = other.lines.binary_search_by_key(offset, |(offset, _)| *offset);
            found.is_ok_and(|index| other.lines[index].1 != *checksum)
        };
        self.lines.iter().find(differs).map(|(offset, _)| *offset)
    }
}

/// Checks an object like [`Contents::read`], and returns its lines with their offsets. All of them are in memory.
pub fn read_lines(
    partition: &ArchivedPartition,
    key: &str,
    object: &[u8],
) -> Result<Vec<(Offset, Bytes)>, ArchiveError> {
    let contents = Contents::read(partition, key, object)?;

    let mut text = Vec::new();
    let read = MultiGzDecoder::new(object).take(DECOMPRESSED_BYTES_MAX).read_to_end(&mut text);
    read.expect("the same bytes have just been decompressed");

    let text = Bytes::from(text);
    let lines = text.split_inclusive(|byte| *byte == b'\n').map(|line| text.slice_ref(line));
    Ok(contents.offsets().zip(lines).collect())
}

/// Consumes a line and returns its checksum; `head` gets its first bytes. `None` at the end.
fn read_line(source: &mut impl BufRead, head: &mut Vec<u8>) -> io::Result<Option<u32>> {
    head.clear();
    let mut checksum = 0;
    loop {
        let buffer = source.fill_buf()?;
        if buffer.is_empty() {
            return if head.is_empty() { Ok(None) } else { Err(io::Error::other("its last line is incomplete")) };
        }
        let end = buffer.iter().position(|byte| *byte == b'\n');
        let len = end.map_or(buffer.len(), |end| end + 1);
        checksum = stream_codec::batch::crc32c_append(checksum, &buffer[..len]);
        head.extend_from_slice(&buffer[..len.min(HEAD_BYTES_MAX - head.len())]);
        source.consume(len);
        if end.is_some() {
            return Ok(Some(checksum));
        }
    }
}

fn offset_after(prefix: &str, head: &[u8]) -> Option<Offset> {
    let rest = head.strip_prefix(prefix.as_bytes())?;
    let digits = &rest[..rest.iter().position(|byte| *byte == b',')?];
    str::from_utf8(digits).ok()?.parse().ok().map(Offset)
}
