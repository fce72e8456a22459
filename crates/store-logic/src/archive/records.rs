//! Turns an object back into the records that it was written from.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use stream_codec::batch::{Batch, BatchBuilder, RecordHeader};
use stream_types::Offset;

use super::ArchiveError;
use super::name::{ArchivedPartition, parse_timestamp};
use super::object::read_lines;

#[derive(Deserialize)]
struct Line {
    timestamp: Option<String>,
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    headers: Vec<Header>,
}

#[derive(Deserialize)]
struct Header {
    key: String,
    value: Option<String>,
    value_base64: Option<String>,
}

/// Checks the object at `key`, and returns its records as one uncompressed batch, at their offsets.
pub fn read_batch(partition: &ArchivedPartition, key: &str, object: &[u8]) -> Result<Batch, ArchiveError> {
    let damaged = |reason: String| ArchiveError::Damaged { key: key.to_owned(), reason };
    let lines = read_lines(partition, key, object)?;
    let first = lines.first().map_or(Offset::ZERO, |(offset, _)| *offset);

    let mut builder = BatchBuilder::new().base_offset(first).base_timestamp(0);
    for (offset, line) in lines {
        push_line(&mut builder, offset.get() - first.get(), &line)
            .ok_or_else(|| damaged(format!("the line of offset {offset} is not a record")))?;
    }
    builder.build().and_then(|bytes| Batch::parse(&bytes)).map_err(|error| damaged(error.to_string()))
}

/// None if the line is invalid.
fn push_line(builder: &mut BatchBuilder, offset_delta: i64, line: &[u8]) -> Option<()> {
    let line: Line = serde_json::from_slice(line).ok()?;
    let timestamp = line.timestamp.as_deref().map_or(Some(-1), parse_timestamp)?;
    let key = bytes_of(line.key, line.key_base64).ok()?;
    let value = bytes_of(line.value, line.value_base64).ok()?;

    let mut headers = Vec::new();
    for header in line.headers {
        let value = bytes_of(header.value, header.value_base64).ok()?;
        headers.push(RecordHeader { key: header.key.into(), value });
    }

    builder.push_at(i32::try_from(offset_delta).ok()?, timestamp, key.as_deref(), value.as_deref(), &headers);
    Some(())
}

fn bytes_of(text: Option<String>, base64: Option<String>) -> Result<Option<Bytes>, base64::DecodeError> {
    let decoded = base64.map(|base64| STANDARD.decode(base64)).transpose()?;
    Ok(text.map(String::into_bytes).or(decoded).map(Bytes::from))
}

#[cfg(test)]
mod tests {
    use stream_codec::batch::RecordView;
    use stream_types::{PartitionIndex, Uuid};

    use super::super::object::ObjectWriter;
    use super::*;

    #[test]
    fn an_object_gives_back_its_records() {
        let partition = ArchivedPartition { topic: "usage".into(), topic_id: Uuid::ZERO, partition: PartitionIndex(2) };
        let parts = [None, Some(&b""[..]), Some("é\n\"".as_bytes()), Some(&b"\xff\0"[..])];
        let places = [(7, 1_772_366_400_250), (8, -1), (20, 0), (21, 1_709_251_199_999)];

        let mut writer = ObjectWriter::new(&partition);
        let mut written = Vec::new();
        for ((offset, timestamp), part) in places.into_iter().zip(parts) {
            let part = part.map(Bytes::copy_from_slice);
            let headers = vec![RecordHeader { key: Bytes::from_static(b"h"), value: part.clone() }];
            let record = RecordView { offset_delta: 0, timestamp_delta: 0, key: part.clone(), value: part, headers };
            writer.push(Offset(offset), timestamp, &record);
            written.push((offset, timestamp, record.key, record.value, record.headers));
        }

        let batch = read_batch(&partition, &partition.key(Offset(7), 0), &writer.finish()).unwrap();
        let read = batch.records(usize::MAX).unwrap().map(Result::unwrap).map(|record| {
            (batch.offset_of(&record).get(), batch.timestamp_of(&record), record.key, record.value, record.headers)
        });
        assert_eq!(read.collect::<Vec<_>>(), written);
    }
}
