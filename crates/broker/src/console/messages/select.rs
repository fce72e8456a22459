//! Turns a matching record into a message for a page, or a line of a download.

use bytes::Bytes;
use stream_client::Uncommitted;
use stream_codec::batch::RecordView;
use stream_console::{Message, MessageQuery, Payload, Rendering, View};

use super::filter::Filter;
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
        if !self.filter.matches(location, record, &mut self.decoder) {
            return None;
        }
        if let Some(format) = self.query.file {
            let decoded =
                if self.query.rendering.view == View::Decoded { self.decoder.value(record) } else { Ok(None) };
            let json =
                decoded.ok().flatten().and_then(|decoded| decoded.text(self.query.rendering.shows_decimals).ok());
            let fields = self.filter.cells(record, &mut self.decoder, false);
            let line = Line { topic: self.topic, location, record, json, transaction, fields: &fields };
            let line = line.encode(format, self.query.reads_uncommitted);
            let bytes = line.len();
            return Some((Selected::Line(line), bytes));
        }
        let message = Message { transaction: transaction.map(Uncommitted::name), ..self.message(location, record) };
        let headers = message.headers.iter().map(|(name, value)| name.len() + weight(value.as_ref()));
        let texts = headers.chain(message.fields.iter().flatten().map(String::len)).sum::<usize>();
        let bytes = weight(message.key.as_ref()) + weight(message.value.as_ref()) + texts;
        Some((Selected::Message(Box::new(message)), bytes + MESSAGE_BYTES))
    }

    fn message(&mut self, Location { partition, offset, timestamp }: Location, record: &RecordView) -> Message {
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
            fields: self.filter.cells(record, &mut self.decoder, true),
            transaction: None,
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
