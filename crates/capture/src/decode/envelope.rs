//! One event as the standard's envelope. An invalid event gets one too, with what it has, as the value of its dead letter.

use std::ops::Range;

use serde_json::value::RawValue;

use super::fields::Fields;
use super::json::{Document, close_object, is_number, is_object, write_key, write_member};
use super::{EventKind, Fault, RequestHead, properties, timestamp};
use crate::tokens::Team;

/// An envelope of this size fits into a batch under Kafka's default `max.message.bytes`.
const ENVELOPE_BYTES_MAX: usize = 1_000_000;
/// The largest AI event that the SDKs send by default. Below it, the topic's `max.message.bytes` decides.
const AI_ENVELOPE_BYTES_MAX: usize = 12_000_000;
/// What an envelope adds to its event, without the members that come from the request (bytes).
const FRAME_BYTES: usize = 256;

/// Writes the envelopes of one request.
pub(super) struct EnvelopeWriter {
    kind: EventKind,
    arrival_ms: i64,
    sent_at_ms: Option<i64>,
    /// From the end of the timestamp to the start of the members of `data`.
    team_members: String,
    /// Members such as `ip` and `sent_at`, each with a comma after it.
    request_members: Vec<u8>,
    /// For the properties of events that do not name their SDK.
    library_members: String,
    /// The random bits of the next generated id. Counting up keeps the ids of one request in order (RFC 9562, 6.2).
    next_id: u128,
}

/// Where an envelope is in the output.
pub(super) struct Span {
    pub(super) value: Range<usize>,
    pub(super) id: Range<usize>,
    /// From the start of `value`.
    pub(super) content: Range<usize>,
    pub(super) fault: Option<Fault>,
    pub(super) is_time_replaced: bool,
}

impl EventKind {
    /// The largest envelope in bytes, and the fault of a larger one.
    fn size_limit(self) -> (usize, Fault) {
        if self == EventKind::Ai {
            (AI_ENVELOPE_BYTES_MAX, Fault::AI_TOO_LARGE)
        } else {
            (ENVELOPE_BYTES_MAX, Fault::TOO_LARGE)
        }
    }
}

impl EnvelopeWriter {
    pub(super) fn new(head: &RequestHead, document: &Document<'_>, team: &Team) -> EnvelopeWriter {
        let time_of = |value: Option<&RawValue>| timestamp::of_value(value?, head.arrival_ms);
        let sent_at_ms = time_of(document.sent_at).or(head.sent_at_ms).filter(|time_ms| timestamp::is_valid(*time_ms));
        let mut request_members = head.ip.map(|ip| format!(r#""ip":"{ip}","#).into_bytes()).unwrap_or_default();
        for (key, time_ms) in [("sent_at", sent_at_ms), ("created_at", time_of(document.created_at))] {
            let Some(time_ms) = time_ms else { continue };
            write_key(key, &mut request_members);
            timestamp::write(time_ms, &mut request_members);
            request_members.push(b',');
        }
        if document.is_historical {
            request_members.extend_from_slice(br#""historical_migration":true,"#);
        }
        EnvelopeWriter {
            kind: head.kind,
            arrival_ms: head.arrival_ms,
            sent_at_ms,
            team_members: format!(r#","team_id":{},"data":{{"#, team.json),
            request_members,
            library_members: head.sdk_info.as_deref().and_then(properties::library_members).unwrap_or_default(),
            next_id: u128::from_le_bytes(head.random),
        }
    }

    /// How much larger than its event an envelope usually is, at most.
    pub(super) fn added_bytes(&self) -> usize {
        FRAME_BYTES + self.team_members.len() + self.request_members.len() + self.library_members.len()
    }

    pub(super) fn write(&mut self, event: &RawValue, output: &mut Vec<u8>) -> Span {
        let (fields, start) = (Fields::of(event, self.kind), output.len());
        let (bytes_max, too_large) = self.kind.size_limit();
        // Merging person properties takes memory for each key.
        let is_too_large = event.get().len() > bytes_max
            || fields.person.iter().flatten().any(|value| value.get().len() > ENVELOPE_BYTES_MAX);
        output.extend_from_slice(br#"{"schema":"hanzo.stream.v1","id":"#);
        let id_start = output.len();
        match fields.id() {
            Some(uuid) => output.extend_from_slice(uuid.get().as_bytes()),
            None => self.write_new_id(output),
        }
        let id = id_start..output.len();
        output.extend_from_slice(br#","type":"insights.event.captured","source":"insights-capture","timestamp":"#);
        let time_ms = self.time_of(&fields);
        let replaced_time = fields.timestamp.filter(|_| time_ms.is_none());
        timestamp::write(time_ms.unwrap_or_else(|| self.arrival_ms - fields.age_ms()), output);
        let content_start = output.len() - start;
        output.extend_from_slice(self.team_members.as_bytes());
        write_member("event", if is_object(event) { fields.event } else { Some(event) }, output);
        match fields.distinct_id {
            Some(number) if is_number(number) => {
                output.extend_from_slice(format!(r#""distinct_id":"{}","#, number.get()).as_bytes());
            }
            other => write_member("distinct_id", other, output),
        }
        if is_too_large {
            write_member("properties", fields.properties, output);
        } else {
            properties::write(&fields, &self.library_members, output);
        }
        write_member("session_id", fields.session_id, output);
        write_member("window_id", fields.window_id, output);
        let content = content_start..output.len() - start;
        output.extend_from_slice(&self.request_members);
        write_member("options", fields.options, output);
        write_member("original_timestamp", replaced_time, output);
        fields.write_extra(event, output);
        close_object(output);
        output.push(b'}');
        // A line break can only be white space here. Without any, each envelope is one line.
        let envelope = &mut output[start..];
        if memchr::memchr2(b'\n', b'\r', envelope).is_some() {
            envelope.iter_mut().filter(|byte| matches!(byte, b'\n' | b'\r')).for_each(|byte| *byte = b' ');
        }
        let fault = if is_too_large || envelope.len() > bytes_max { Some(too_large) } else { fields.fault(event) };
        Span { fault, is_time_replaced: replaced_time.is_some(), value: start..output.len(), id, content }
    }

    /// `None` if the event has no usable timestamp.
    fn time_of(&self, fields: &Fields<'_>) -> Option<i64> {
        let event_ms = timestamp::of_value(fields.timestamp?, self.arrival_ms)?;
        timestamp::corrected(event_ms, self.sent_at_ms.filter(|_| !fields.ignores_sent_at), self.arrival_ms)
    }

    /// A UUID of version 7.
    fn write_new_id(&mut self, output: &mut Vec<u8>) {
        self.next_id = self.next_id.wrapping_add(1);
        let (high, low) = ((self.next_id >> 62) & 0xfff, self.next_id & ((1 << 62) - 1));
        let id = ((self.arrival_ms as u128) << 80) | (7 << 76) | (high << 64) | (2 << 62) | low;
        let mut digits = [0; 32];
        hex::encode_to_slice(id.to_be_bytes(), &mut digits).expect("16 bytes are 32 digits");

        output.push(b'"');
        for (index, digit) in digits.into_iter().enumerate() {
            if matches!(index, 8 | 12 | 16 | 20) {
                output.push(b'-');
            }
            output.push(digit);
        }
        output.push(b'"');
    }
}
