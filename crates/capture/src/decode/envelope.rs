//! One event as the standard's envelope. An invalid event gets one too, with what it has, as the value of its dead letter.

use std::borrow::Cow;
use std::collections::HashSet;
use std::ops::Range;

use serde_json::value::RawValue;

use super::json::{self, for_members, is_number, is_object, is_string};
use super::{Fault, RequestHead, timestamp};
use crate::tokens::Team;

/// An envelope of this size fits into a batch under Kafka's default `max.message.bytes`.
const ENVELOPE_BYTES_MAX: usize = 1_000_000;
/// Levels of arrays and objects in an event. Consumers' parsers recurse.
const DEPTH_MAX: usize = 64;
/// The response of the second protocol repeats every id (bytes).
const ID_BYTES_MAX: usize = 128;
/// What an envelope adds to its event, without the team, the address and the time of sending (bytes).
const FRAME_BYTES: usize = 224;
const PERSON_KEYS: [&str; 2] = ["$set", "$set_once"];

/// Writes the envelopes of one request.
pub(super) struct EnvelopeWriter {
    arrival_ms: i64,
    sent_at_ms: Option<i64>,
    /// From the end of the timestamp to the start of the members of `data`.
    team_members: String,
    /// The members `ip` and `sent_at`, each with a comma after it.
    request_members: Vec<u8>,
    /// The random bits of the next generated id. Counting up keeps the ids of one request in order (RFC 9562, 6.2).
    next_id: u128,
}

/// Where an envelope is in the output.
pub(super) struct Span {
    pub(super) value: Range<usize>,
    pub(super) id: Range<usize>,
    pub(super) fault: Option<Fault>,
}

/// The members of an event. Null counts as absent.
#[derive(Default)]
struct Fields<'a> {
    uuid: Option<&'a RawValue>,
    event: Option<&'a RawValue>,
    distinct_id: Option<&'a RawValue>,
    timestamp: Option<&'a RawValue>,
    /// Browsers may send an event's age in milliseconds instead of its time.
    offset: Option<&'a RawValue>,
    properties: Option<&'a RawValue>,
    session_id: Option<&'a RawValue>,
    options: Option<&'a RawValue>,
    /// As [`PERSON_KEYS`].
    person: [Option<&'a RawValue>; 2],
}

impl EnvelopeWriter {
    pub(super) fn new(head: &RequestHead, sent_at_ms: Option<i64>, team: &Team) -> EnvelopeWriter {
        let sent_at_ms = sent_at_ms.filter(|time_ms| timestamp::is_valid(*time_ms));
        let mut request_members = head.ip.map(|ip| format!(r#""ip":"{ip}","#).into_bytes()).unwrap_or_default();
        if let Some(sent_at_ms) = sent_at_ms {
            request_members.extend_from_slice(br#""sent_at":"#);
            timestamp::write(sent_at_ms, &mut request_members);
            request_members.push(b',');
        }
        EnvelopeWriter {
            arrival_ms: head.arrival_ms,
            sent_at_ms,
            team_members: format!(r#","team_id":{},"data":{{"#, team.json),
            request_members,
            next_id: u128::from_le_bytes(head.random),
        }
    }

    /// How much larger than its event an envelope usually is, at most.
    pub(super) fn added_bytes(&self) -> usize {
        FRAME_BYTES + self.team_members.len() + self.request_members.len()
    }

    pub(super) fn write(&mut self, event: &RawValue, output: &mut Vec<u8>) -> Span {
        let (fields, start) = (Fields::of(event), output.len());
        output.extend_from_slice(br#"{"schema":"hanzo.stream.v1","id":"#);
        let id_start = output.len();
        match fields.uuid.filter(|uuid| is_string(uuid) && uuid.get().len() <= ID_BYTES_MAX) {
            Some(uuid) => output.extend_from_slice(uuid.get().as_bytes()),
            None => self.write_new_id(output),
        }
        let id = id_start..output.len();
        output.extend_from_slice(br#","type":"insights.event.captured","source":"insights-capture","timestamp":"#);
        timestamp::write(self.time_of(&fields), output);
        output.extend_from_slice(self.team_members.as_bytes());
        write_member("event", if is_object(event) { fields.event } else { Some(event) }, output);
        match fields.distinct_id {
            Some(number) if is_number(number) => {
                output.extend_from_slice(format!(r#""distinct_id":"{}","#, number.get()).as_bytes());
            }
            other => write_member("distinct_id", other, output),
        }
        if event.get().len() <= ENVELOPE_BYTES_MAX {
            write_properties(&fields, output);
        } else {
            write_member("properties", fields.properties, output);
        }
        write_member("session_id", fields.session_id.filter(|id| is_string(id)), output);
        output.extend_from_slice(&self.request_members);
        write_member("options", fields.options, output);
        close_object(output);
        output.push(b'}');
        // A line break can only be white space here. Without any, each envelope is one line.
        let envelope = &mut output[start..];
        if memchr::memchr2(b'\n', b'\r', envelope).is_some() {
            envelope.iter_mut().filter(|byte| matches!(byte, b'\n' | b'\r')).for_each(|byte| *byte = b' ');
        }
        Span { fault: fields.fault(event, envelope.len()), value: start..output.len(), id }
    }

    fn time_of(&self, fields: &Fields<'_>) -> i64 {
        match fields.timestamp.and_then(timestamp::of_value) {
            None => {
                let age_ms = fields.offset.and_then(|offset| offset.get().parse::<u32>().ok());
                self.arrival_ms - i64::from(age_ms.unwrap_or(0))
            }
            event_ms => timestamp::corrected(event_ms, self.sent_at_ms, self.arrival_ms),
        }
    }

    /// A UUID of version 7.
    fn write_new_id(&mut self, output: &mut Vec<u8>) {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        self.next_id = self.next_id.wrapping_add(1);
        let (high, low) = ((self.next_id >> 62) & 0xfff, self.next_id & ((1 << 62) - 1));
        let id = ((self.arrival_ms as u128) << 80) | (7 << 76) | (high << 64) | (2 << 62) | low;
        output.push(b'"');
        for index in 0..32 {
            if matches!(index, 8 | 12 | 16 | 20) {
                output.push(b'-');
            }
            output.push(DIGITS[((id >> (124 - 4 * index)) & 0xf) as usize]);
        }
        output.push(b'"');
    }
}

impl<'a> Fields<'a> {
    fn of(event: &'a RawValue) -> Fields<'a> {
        let mut fields = Fields::default();
        for_members(event, |key, value| {
            let field = match &*key {
                "uuid" => &mut fields.uuid,
                "event" => &mut fields.event,
                "distinct_id" => &mut fields.distinct_id,
                "timestamp" => &mut fields.timestamp,
                "offset" => &mut fields.offset,
                "properties" => &mut fields.properties,
                "session_id" => &mut fields.session_id,
                "options" => &mut fields.options,
                "$set" => &mut fields.person[0],
                "$set_once" => &mut fields.person[1],
                _ => return,
            };
            *field = non_null(value);
        });
        if let Some(properties) =
            fields.properties.filter(|_| fields.distinct_id.is_none() || fields.session_id.is_none())
        {
            for_members(properties, |key, value| match &*key {
                "distinct_id" => fields.distinct_id = fields.distinct_id.or(non_null(value)),
                "$session_id" => fields.session_id = fields.session_id.or(non_null(value)),
                _ => {}
            });
        }
        fields
    }

    fn fault(&self, event: &RawValue, envelope_bytes: usize) -> Option<Fault> {
        let (path, message) = if !is_object(event) {
            ("/data", "the event is not an object")
        } else if envelope_bytes.max(event.get().len()) > ENVELOPE_BYTES_MAX {
            ("", "the event has more than 1000000 bytes")
        } else if !self.event.is_some_and(is_string) {
            ("/data/event", "the event has no name")
        } else if !self.distinct_id.is_some_and(|id| is_string(id) || is_number(id)) {
            ("/data/distinct_id", "the event has no distinct_id")
        } else if self.properties.is_some_and(|properties| !is_object(properties)) {
            ("/data/properties", "the properties are not an object")
        } else if self.uuid.is_some_and(|uuid| uuid.get().len() > ID_BYTES_MAX) {
            ("/id", "the uuid is too long")
        } else if json::is_deeper_than(event.get().as_bytes(), DEPTH_MAX) {
            ("/data", "the event is nested more than 64 levels deep")
        } else {
            return None;
        };
        Some(Fault { path, message })
    }
}

fn non_null(value: &RawValue) -> Option<&RawValue> {
    (value.get() != "null").then_some(value)
}

/// Moves `$set` and `$set_once` into the properties. Where both places have one, they are merged, and the event's own keys win.
fn write_properties(fields: &Fields<'_>, output: &mut Vec<u8>) {
    if fields.person.iter().all(Option::is_none) || fields.properties.is_some_and(|properties| !is_object(properties)) {
        return write_member("properties", fields.properties, output);
    }
    output.extend_from_slice(br#""properties":{"#);
    let mut nested = [None; 2];
    if let Some(properties) = fields.properties {
        for_members(properties, |key, value| match PERSON_KEYS.iter().position(|person_key| *person_key == key) {
            Some(index) => nested[index] = Some(value),
            None => write_member(&key, Some(value), output),
        });
    }
    for ((key, own), nested) in PERSON_KEYS.into_iter().zip(fields.person).zip(nested) {
        let Some((own, nested)) = own.zip(nested).filter(|(own, nested)| is_object(own) && is_object(nested)) else {
            write_member(key, own.or(nested), output);
            continue;
        };
        write_key(key, output);
        output.push(b'{');
        let mut own_keys = HashSet::<Cow<'_, str>>::new();
        for_members(own, |key, value| {
            write_member(&key, Some(value), output);
            own_keys.insert(key);
        });
        for_members(nested, |key, value| write_member(&key, Some(value).filter(|_| !own_keys.contains(&key)), output));
        close_object(output);
        output.push(b',');
    }
    close_object(output);
    output.push(b',');
}

/// With a comma after it; nothing if the value is absent.
fn write_member(key: &str, value: Option<&RawValue>, output: &mut Vec<u8>) {
    if let Some(value) = value {
        write_key(key, output);
        output.extend_from_slice(value.get().as_bytes());
        output.push(b',');
    }
}

fn write_key(key: &str, output: &mut Vec<u8>) {
    serde_json::to_writer(&mut *output, key).expect("a string can be written to memory");
    output.push(b':');
}

fn close_object(output: &mut Vec<u8>) {
    output.pop_if(|last| *last == b',');
    output.push(b'}');
}
