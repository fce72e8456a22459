//! Turns a matching record into a message for a page, or a line of a download.

use bytes::Bytes;
use stream_client::Uncommitted;
use stream_codec::batch::RecordView;
use stream_console::{FileFormat, Message, MessageQuery, Payload, Rendering, View};
use stream_schema::{RecordJson, parse_json, unframe};

use super::filter::{Filter, Verdict};
use super::lines::Line;
use crate::console::decoder::{Decoded, Decoder};

/// Headers shown of each record in a list, and the bytes of each. A single record gets `SINGLE_FACTOR` times as much.
const HEADERS_MAX: usize = 20;
const HEADER_BYTES_MAX: usize = 200;
const SINGLE_FACTOR: usize = 50;
/// Memory of a message besides its texts (bytes).
const MESSAGE_BYTES: usize = 500;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Location {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
}

#[derive(Debug)]
pub(super) enum Selected {
    Message(Box<Message>),
    Line(Vec<u8>),
}

#[derive(Debug)]
pub(super) struct Selector<'a> {
    pub(super) topic: &'a str,
    pub(super) query: &'a MessageQuery,
    pub(super) filter: Filter,
    pub(super) decoder: Decoder<'a>,
}

impl Selector<'_> {
    /// The result for a matching record, and its memory (bytes).
    pub(super) fn select(
        &mut self,
        location: Location,
        record: &RecordView,
        transaction: Option<Uncommitted>,
    ) -> Option<(Selected, usize)> {
        let fields = match self.filter.check(location.timestamp, record, &mut self.decoder) {
            Verdict::Rejected => return None,
            Verdict::Matches(fields) => fields,
            // A file cannot say afterwards what it has left out, so it has the record, with a mark.
            Verdict::Undecided(reason) if self.query.file.is_some() => Err(reason),
            Verdict::Undecided(reason) => {
                self.filter.skipped.add(location, &reason);
                return None;
            }
        };

        if let Some(format) = self.query.file {
            let line = self.line(format, location, record, transaction, fields);
            let bytes = line.len();
            return Some((Selected::Line(line), bytes));
        }

        let message = self.message(location, record, fields.ok().flatten().as_ref());
        let message = Message { transaction: transaction.map(Uncommitted::name), ..message };
        let headers = message.headers.iter().map(|(name, value)| name.len() + weight(value.as_ref()));
        let texts = headers.chain(message.fields.iter().flatten().map(String::len)).sum::<usize>();
        let bytes = weight(message.key.as_ref()) + weight(message.value.as_ref()) + texts;
        Some((Selected::Message(Box::new(message)), bytes + MESSAGE_BYTES))
    }

    /// Has the key and the value that a page shows. `fields` is the parsed value, or why it could not be parsed.
    fn line(
        &mut self,
        format: FileFormat,
        location: Location,
        record: &RecordView,
        transaction: Option<Uncommitted>,
        fields: Result<Option<RecordJson>, String>,
    ) -> Vec<u8> {
        let cells = self.filter.cells(fields.as_ref().ok().and_then(Option::as_ref), false);
        let mut problem = fields.err();

        let mut shown = record.clone();
        let mut is_raw = false;
        if self.query.rendering.view == View::Decoded {
            let shows_decimals = self.query.rendering.shows_decimals;
            if let Ok(key) = text_of(record.key.as_ref(), self.decoder.key(record), shows_decimals) {
                shown.key = key;
            }
            match text_of(record.value.as_ref(), self.decoder.value(record), shows_decimals) {
                Ok(value) => shown.value = value,
                Err(reason) => {
                    problem = Some(reason);
                    is_raw = true;
                }
            }
        }

        let line = Line { topic: self.topic, location, record: &shown, is_raw, problem, transaction, fields: &cells };
        line.encode(format, self.query.reads_uncommitted)
    }

    fn message(&mut self, location: Location, record: &RecordView, fields: Option<&RecordJson>) -> Message {
        let Location { partition, offset, timestamp } = location;
        let rendering = self.query.rendering;
        let factor = if self.query.limit == 1 { SINGLE_FACTOR } else { 1 };
        let (headers_max, header_bytes_max) = (HEADERS_MAX * factor, HEADER_BYTES_MAX * factor);
        let in_header = Rendering { bytes_max: header_bytes_max, is_indented: false, ..rendering };
        let headers = record.headers.iter().take(headers_max).map(|header| {
            let value = header.value.as_ref().map(|value| Payload::of(value, in_header));
            (String::from_utf8_lossy(&header.key).chars().take(header_bytes_max).collect(), value)
        });
        let decodes = rendering.view == View::Decoded;
        let key = record.key.as_ref().map(|key| {
            let decoded = if decodes { self.decoder.key(record) } else { Ok(None) };
            payload(key, decoded, Rendering { is_indented: false, ..rendering })
        });
        let value = record.value.as_ref().map(|value| {
            let decoded = if decodes { self.decoder.value(record) } else { Ok(None) };
            payload(value, decoded, rendering)
        });
        Message {
            partition,
            offset,
            timestamp,
            key,
            value,
            headers: headers.collect(),
            headers_left_out: record.headers.len().saturating_sub(headers_max),
            fields: self.filter.cells(fields, true),
            transaction: None,
        }
    }
}

/// A key or value as its schema decodes it, or as it is stored if it names none. An error says why it cannot be decoded.
fn text_of(
    stored: Option<&Bytes>,
    decoded: Result<Option<Decoded<'_>>, String>,
    shows_decimals: bool,
) -> Result<Option<Bytes>, String> {
    let Some(stored) = stored else { return Ok(None) };
    match decoded.and_then(|decoded| decoded.map(|decoded| decoded.text(shows_decimals)).transpose()) {
        Ok(text) => Ok(Some(text.map_or_else(|| stored.clone(), Bytes::from))),
        Err(reason) => {
            // Framed JSON needs no schema.
            let (_, json) = unframe(stored, None);
            let is_object = json.starts_with(b"{") && parse_json(json).is_some();
            if is_object { Ok(Some(stored.slice_ref(json))) } else { Err(reason) }
        }
    }
}

/// The stored bytes if they name no schema, or cannot be decoded with it.
fn payload(bytes: &Bytes, decoded: Result<Option<Decoded<'_>>, String>, rendering: Rendering) -> Payload {
    let show = |decoded: Decoded<'_>| {
        let text = decoded.text(rendering.shows_decimals)?;
        let payload = Payload::of_json(&text, bytes.len(), decoded.schema_id(), decoded.format, rendering);

        let paths_text = if payload.is_cut { None } else { decoded.fields().ok().filter(|fields| *fields != text) };
        Ok(Payload { paths_text, ..payload })
    };

    match decoded.and_then(|decoded| decoded.map(show).transpose()) {
        Ok(Some(payload)) => payload,
        Ok(None) => Payload::of(bytes, rendering),
        Err(problem) => {
            let payload = Payload::of(bytes, rendering);
            // Text is readable without its schema.
            let problem = payload.text.is_none().then_some(problem);
            Payload { problem, ..payload }
        }
    }
}

fn weight(payload: Option<&Payload>) -> usize {
    let texts = payload.into_iter().flat_map(|payload| [&payload.text, &payload.hex, &payload.paths_text]);
    texts.flatten().map(String::len).sum()
}
