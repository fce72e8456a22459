//! The members of one event, and whether they are valid.

use serde_json::value::RawValue;

use super::json::{self, close_object, for_members, is_number, is_object, is_string, is_true, write_member};
use super::{EventKind, Fault};

/// Levels of arrays and objects in an event. Consumers' parsers recurse.
const DEPTH_MAX: usize = 64;
/// The response of the v1 protocol repeats every id (bytes).
const ID_BYTES_MAX: usize = 128;
pub(super) const PERSON_KEYS: [&str; 3] = ["$set", "$set_once", "$unset"];

/// Null counts as absent.
#[derive(Default)]
pub(super) struct Fields<'a> {
    /// The envelope has its team instead.
    token: Option<&'a RawValue>,
    uuid: Option<&'a RawValue>,
    pub(super) event: Option<&'a RawValue>,
    pub(super) distinct_id: Option<&'a RawValue>,
    /// `$distinct_id`
    legacy_distinct_id: Option<&'a RawValue>,
    pub(super) timestamp: Option<&'a RawValue>,
    offset: Option<&'a RawValue>,
    pub(super) properties: Option<&'a RawValue>,
    pub(super) session_id: Option<&'a RawValue>,
    pub(super) window_id: Option<&'a RawValue>,
    pub(super) options: Option<&'a RawValue>,
    /// As [`PERSON_KEYS`].
    pub(super) person: [Option<&'a RawValue>; 3],
    /// Whether the timestamp is exempt from the correction of clock skew.
    pub(super) ignores_sent_at: bool,
    /// Whether the properties name the SDK or its version.
    pub(super) has_library: bool,
    has_extra: bool,
}

impl<'a> Fields<'a> {
    pub(super) fn of(event: &'a RawValue, kind: EventKind) -> Fields<'a> {
        let mut fields = Fields::default();
        for_members(event, |key, value| match fields.slot(&key, value) {
            Some(slot) => *slot = non_null(value),
            None => fields.has_extra |= non_null(value).is_some(),
        });
        fields.distinct_id = fields.distinct_id.or(fields.legacy_distinct_id);
        if kind == EventKind::Person && fields.event.is_none() {
            fields.event = serde_json::from_str(r#""$identify""#).ok();
        }
        for_members(fields.properties.unwrap_or(RawValue::NULL), |key, value| match &*key {
            "distinct_id" => fields.distinct_id = fields.distinct_id.or(non_null(value)),
            "$session_id" if is_string(value) => fields.session_id = fields.session_id.or(Some(value)),
            "$window_id" if is_string(value) => fields.window_id = fields.window_id.or(Some(value)),
            "$ignore_sent_at" => fields.ignores_sent_at = is_true(value),
            "$lib" | "$lib_version" => fields.has_library = true,
            _ => {}
        });
        for_members(fields.options.unwrap_or(RawValue::NULL), |key, value| {
            if key == "disable_skew_correction" && non_null(value).is_some() {
                fields.ignores_sent_at = is_true(value);
            }
        });
        fields
    }

    /// `None` for a member that has no place of its own in the envelope.
    fn slot(&mut self, key: &str, value: &RawValue) -> Option<&mut Option<&'a RawValue>> {
        Some(match key {
            "api_key" | "token" | "$token" => &mut self.token,
            "uuid" if is_string(value) => &mut self.uuid,
            "event" => &mut self.event,
            "distinct_id" => &mut self.distinct_id,
            "$distinct_id" => &mut self.legacy_distinct_id,
            "timestamp" => &mut self.timestamp,
            "offset" => &mut self.offset,
            "properties" => &mut self.properties,
            "session_id" if is_string(value) => &mut self.session_id,
            "window_id" if is_string(value) => &mut self.window_id,
            "options" => &mut self.options,
            _ => &mut self.person[PERSON_KEYS.iter().position(|person_key| *person_key == key)?],
        })
    }

    pub(super) fn id(&self) -> Option<&'a RawValue> {
        self.uuid.filter(|uuid| uuid.get().len() <= ID_BYTES_MAX)
    }

    /// Browsers may send an event's age instead of its time.
    pub(super) fn age_ms(&self) -> i64 {
        self.offset.and_then(|offset| offset.get().parse::<u32>().ok()).map_or(0, i64::from)
    }

    /// The other members get an object of their own, so that a client cannot forge `ip` or a later field of the envelope.
    pub(super) fn write_extra(&self, event: &RawValue, output: &mut Vec<u8>) {
        if !self.has_extra {
            return;
        }
        output.extend_from_slice(br#""extra":{"#);
        let mut known = Fields::default();
        for_members(event, |key, value| {
            if known.slot(&key, value).is_none() {
                write_member(&key, non_null(value), output);
            }
        });
        close_object(output);
        output.push(b',');
    }

    pub(super) fn fault(&self, event: &RawValue) -> Option<Fault> {
        let (path, message) = if !is_object(event) {
            ("/data", "the event is not an object")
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
