//! What is kept of a record that is wanted: a message for a page, or a line of a file.

use bytes::Bytes;
use stream_codec::batch::{Batch, RecordView};
use stream_http::console::{Form, Message, Payload, Shown, Wanted};

use super::conditions::Conditions;
use super::lines::line;
use super::reading::{Read, Reading};

/// Headers that are shown of each record in a list, and how much of each (bytes); of a record that is alone so many times more.
const HEADERS_MAX: usize = 20;
const HEADER_BYTES_MAX: usize = 200;
const ALONE: usize = 50;
/// What a message takes beside its texts (bytes).
const MESSAGE_BYTES: usize = 500;

/// Where a record is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Place {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
}

/// A record that was found.
#[derive(Debug)]
pub(super) enum Kept {
    Message(Box<Message>),
    Line(Vec<u8>),
}

/// Says what is wanted, and what to keep of it.
#[derive(Debug)]
pub(super) struct Picker<'a> {
    pub(super) topic: &'a str,
    pub(super) wanted: &'a Wanted,
    pub(super) conditions: Conditions,
    pub(super) reading: Reading<'a>,
}

impl Picker<'_> {
    /// Whether a batch has to be opened.
    pub(super) fn may_be_in(&self, batch: &Batch) -> bool {
        self.conditions.may_be_in(batch)
    }

    /// What is kept of a record that is wanted, and the memory that it takes (bytes).
    pub(super) fn pick(&mut self, place: Place, record: &RecordView) -> Option<(Kept, usize)> {
        if !self.conditions.is_wanted(place.timestamp, record, &mut self.reading) {
            return None;
        }
        if let Some(format) = self.wanted.file {
            let read = if self.wanted.shown.form == Form::Own { self.reading.value(record) } else { Ok(None) };
            let json = read.ok().flatten().map(|read| read.json);
            let line = line(format, self.topic, place, record, json);
            let bytes = line.len();
            return Some((Kept::Line(line), bytes));
        }
        let message = self.message(place, record);
        let headers = message.headers.iter().map(|(name, value)| name.len() + weight(value.as_ref()));
        let bytes = weight(message.key.as_ref()) + weight(message.value.as_ref()) + headers.sum::<usize>();
        Some((Kept::Message(Box::new(message)), bytes + MESSAGE_BYTES))
    }

    fn message(&mut self, Place { partition, offset, timestamp }: Place, record: &RecordView) -> Message {
        let shown = self.wanted.shown;
        let times = if self.wanted.limit == 1 { ALONE } else { 1 };
        let (headers_max, header_bytes_max) = (HEADERS_MAX * times, HEADER_BYTES_MAX * times);
        let in_header = Shown { bytes_max: header_bytes_max, is_indented: false, ..shown };
        let headers = record.headers.iter().take(headers_max).map(|header| {
            let value = header.value.as_ref().map(|value| Payload::of(value, in_header));
            (String::from_utf8_lossy(&header.key).chars().take(header_bytes_max).collect(), value)
        });
        let headers = headers.collect();
        let is_read = shown.form == Form::Own;
        let key = record.key.as_ref().map(|key| {
            let read = if is_read { self.reading.key(key) } else { Ok(None) };
            payload(key, read, Shown { is_indented: false, ..shown })
        });
        let value = record.value.as_ref().map(|value| {
            let read = if is_read { self.reading.value(record) } else { Ok(None) };
            payload(value, read, shown)
        });
        let headers_left_out = record.headers.len().saturating_sub(headers_max);
        Message { partition, offset, timestamp, key, value, headers, headers_left_out, transaction: None }
    }
}

/// The bytes as they are where they name no schema, or cannot be read by it.
fn payload(bytes: &Bytes, read: Result<Option<Read>, String>, shown: Shown) -> Payload {
    match read {
        Ok(Some(read)) => Payload::of_json(&read.json, bytes.len(), read.schema_id, read.format, shown),
        Ok(None) => Payload::of(bytes, shown),
        Err(problem) => {
            let payload = Payload::of(bytes, shown);
            // Text needs no schema to be read.
            let problem = Some(problem).filter(|_| payload.text.is_none());
            Payload { problem, ..payload }
        }
    }
}

fn weight(payload: Option<&Payload>) -> usize {
    payload.map_or(0, |payload| payload.text.as_ref().or(payload.hex.as_ref()).map_or(0, String::len))
}
