//! Translates Protobuf's standard JSON for the well-known types into the form of ordinary messages, which `json.rs` writes.

use prost_reflect::prost_types::{Duration, Timestamp};
use serde_json::{Map, Value, json};

use crate::json_value::mismatch;

/// The years 1 to 9999 (seconds since 1970).
const TIMESTAMP_SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
/// 10,000 years.
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;
const WRAPPERS: &[&str] = &["Double", "Float", "Int64", "UInt64", "Int32", "UInt32", "Bool", "String", "Bytes"];

/// A type whose standard JSON is not an object of its fields.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WellKnown {
    Any,
    Timestamp,
    Duration,
    FieldMask,
    Wrapper,
    Struct,
    ListValue,
    Value,
}

impl WellKnown {
    pub(super) fn of(full_name: &str) -> Option<WellKnown> {
        Some(match full_name.strip_prefix("google.protobuf.")? {
            "Any" => WellKnown::Any,
            "Timestamp" => WellKnown::Timestamp,
            "Duration" => WellKnown::Duration,
            "FieldMask" => WellKnown::FieldMask,
            "Struct" => WellKnown::Struct,
            "ListValue" => WellKnown::ListValue,
            "Value" => WellKnown::Value,
            name if WRAPPERS.contains(&name.strip_suffix("Value")?) => WellKnown::Wrapper,
            _ => return None,
        })
    }

    /// The message's fields; none if `json` is not the kind of value that the standard has for this type. `Any` needs the encoder.
    pub(super) fn fields(self, json: &Value) -> Option<Result<Value, String>> {
        Some(match (self, json) {
            (WellKnown::Timestamp, Value::String(text)) => {
                timestamp(text).ok_or_else(|| mismatch("a time with its zone, such as \"2026-03-01T12:00:00Z\"", json))
            }
            (WellKnown::Duration, Value::String(text)) => {
                duration(text).ok_or_else(|| mismatch("a duration in seconds, such as \"1.5s\"", json))
            }
            (WellKnown::FieldMask, Value::String(text)) => Ok(field_mask(text)),
            (WellKnown::Wrapper, Value::String(_) | Value::Number(_) | Value::Bool(_)) => Ok(json!({"value": json})),
            (WellKnown::Struct, Value::Object(members)) => Ok(structure(members)),
            (WellKnown::ListValue, Value::Array(items)) => Ok(list(items)),
            (WellKnown::Value, _) => Ok(value(json)),
            _ => return None,
        })
    }
}

fn timestamp(text: &str) -> Option<Value> {
    // The library would take a time without a zone, or a date, for UTC.
    let clock = text.get("2026-03-01T".len()..).filter(|_| text.is_ascii())?;
    if !clock.contains(['Z', 'z', '+', '-']) {
        return None;
    }

    let Timestamp { seconds, nanos } = text.parse().ok()?;
    TIMESTAMP_SECONDS.contains(&seconds).then(|| json!({"seconds": seconds, "nanos": nanos}))
}

fn duration(text: &str) -> Option<Value> {
    let Duration { seconds, nanos } = text.is_ascii().then(|| text.parse().ok())??;
    (seconds.unsigned_abs() <= DURATION_SECONDS_MAX).then(|| json!({"seconds": seconds, "nanos": nanos}))
}

/// `user.displayName,id` names the paths `user.display_name` and `id`.
fn field_mask(text: &str) -> Value {
    let mut snake_case = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_ascii_uppercase() {
            snake_case.push('_');
        }
        snake_case.push(character.to_ascii_lowercase());
    }
    json!({"paths": snake_case.split(',').filter(|path| !path.is_empty()).collect::<Value>()})
}

fn structure(members: &Map<String, Value>) -> Value {
    only("fields", members.iter().map(|(name, member)| (name.clone(), value(member))).collect())
}

fn list(items: &[Value]) -> Value {
    only("values", items.iter().map(value).collect())
}

fn value(json: &Value) -> Value {
    match json {
        Value::Null => only("null_value", 0.into()),
        Value::Bool(_) => only("bool_value", json.clone()),
        Value::Number(_) => only("number_value", json.clone()),
        Value::String(_) => only("string_value", json.clone()),
        Value::Array(items) => only("list_value", list(items)),
        Value::Object(members) => only("struct_value", structure(members)),
    }
}

/// An object of one field. `json!` would copy the value at each level.
fn only(field: &str, value: Value) -> Value {
    Value::from_iter([(field, value)])
}
