//! Writes JSON as an Avro datum: the inverse of `datum.rs`.
//!
//! - `union.rs` says which branch a value stands for.
//! - Bytes and fixed are base64. Logical types are given as their underlying type, and a decimal may also be a number.
//! - A missing field takes its default, or null if its type allows that. An unknown field is an error.

use std::collections::HashMap;

use serde_json::{Map, Value};
use stream_types::limits::{PAYLOAD_DEPTH_MAX, VIOLATIONS_MAX};

use super::decimal::DecimalType;
use super::union::Reading;
use super::{AvroSchema, Field, Type, TypeId};
use crate::exact_json::ExactJson;
use crate::exact_number::ExactNumber;
use crate::json_value::{QUOTED_BYTES_MAX, base64_bytes, float, mismatch, number};
use crate::text::shortened;
use crate::validator::{Encoded, Violation};
use crate::varint::put_zigzag;

/// Nested defaults can take exponential time.
const STEPS_MAX: usize = 5_000_000;
/// Defaults can make a datum much larger than its JSON (bytes).
const DATUM_BYTES_MAX: usize = 16 * 1024 * 1024;
const EXHAUSTED: &str = "the value is too large or too complex to encode";

impl AvroSchema {
    pub(crate) fn encode(&self, text: &str) -> Result<Encoded, Violation> {
        let json = self.parse_value(text).map_err(|error| Violation::invalid_json(&error))?;

        // An integer such as `1.0` is taken only where the value has no other reading: a union must not change its branch for it.
        self.encode_with(Encoder::new(self, &json)).or_else(|violation| {
            let Ok(json) = ExactJson::parse(text) else { return Err(violation) };
            self.encode_with(Encoder { takes_whole_floats: true, ..Encoder::new(self, &json) })
        })
    }

    fn encode_with(&self, mut encoder: Encoder<'_>) -> Result<Encoded, Violation> {
        let json = encoder.json;
        let written = if matches!(self.get(self.root), Type::Bytes) {
            // Serializers write top-level bytes without their length.
            encoder.bytes(self.root, json.root()).map(|bytes| encoder.out = bytes)
        } else {
            encoder.value(self.root, json.root())
        };

        match written {
            Ok(()) => Ok(Encoded { payload: encoder.out, warnings: encoder.warnings }),
            Err(problem) => Err(encoder.violation(problem)),
        }
    }
}

pub(super) struct Encoder<'a> {
    pub(super) schema: &'a AvroSchema,
    json: &'a ExactJson,
    out: Vec<u8>,
    warnings: Vec<Violation>,
    /// Fields and items on the way; after an error, the way to it.
    path: Vec<String>,
    steps: usize,
    /// Defaults spell bytes as characters U+0000 to U+00FF.
    pub(super) in_default: bool,
    /// Whether `1.0` and `1e3` are integers.
    takes_whole_floats: bool,
    /// Whether it only finds out if a value fits a branch. What it writes meanwhile is discarded.
    in_trial: bool,
    /// Whether a value fits a union, by the union and the value's address.
    pub(super) tried: HashMap<(TypeId, usize), bool>,
}

impl<'a> Encoder<'a> {
    pub(super) fn new(schema: &'a AvroSchema, json: &'a ExactJson) -> Encoder<'a> {
        Encoder {
            schema,
            json,
            out: Vec::new(),
            warnings: Vec::new(),
            path: Vec::new(),
            steps: 0,
            in_default: false,
            takes_whole_floats: false,
            in_trial: false,
            tried: HashMap::new(),
        }
    }

    /// The inner result says whether the value fits the branch. The outer one fails if that is too expensive to tell.
    pub(super) fn try_reading(&mut self, reading: Reading<'a>) -> Result<Result<(), String>, String> {
        let (length, depth, warnings) = (self.out.len(), self.path.len(), self.warnings.len());
        let was_in_trial = std::mem::replace(&mut self.in_trial, true);
        let written = self.value(reading.branch, reading.value);
        self.in_trial = was_in_trial;
        if self.is_exhausted() {
            return Err(EXHAUSTED.to_owned());
        }

        self.out.truncate(length);
        self.path.truncate(depth);
        self.warnings.truncate(warnings);
        Ok(written)
    }

    fn value(&mut self, type_id: TypeId, value: &'a Value) -> Result<(), String> {
        self.steps += 1;
        if self.is_exhausted() {
            return Err(EXHAUSTED.to_owned());
        }
        let of = self.schema.get(type_id);
        let wrong = || mismatch(&of.describe(), value);
        match (of, value) {
            (Type::Null, Value::Null) => {}
            (Type::Boolean, Value::Bool(value)) => self.out.push(u8::from(*value)),
            (Type::Int, _) => {
                self.long(self.integer(value).filter(|int| i32::try_from(*int).is_ok()).ok_or_else(wrong)?)
            }
            (Type::Long, _) => self.long(self.integer(value).ok_or_else(wrong)?),
            // Not in a union, where a default such as "1" belongs to a string.
            (Type::Float | Type::Double, Value::String(text)) if self.in_default && !self.in_trial => {
                let number: f64 = text.parse().map_err(|_| wrong())?;
                match of {
                    Type::Float => self.out.extend((number as f32).to_le_bytes()),
                    _ => self.out.extend(number.to_le_bytes()),
                }
            }
            (Type::Float, _) => self.out.extend(float(value).ok_or_else(wrong)?.to_le_bytes()),
            (Type::Double, _) => self.out.extend(number(value).ok_or_else(wrong)?.to_le_bytes()),
            (Type::String, Value::String(text)) => self.sized(text.as_bytes()),
            (Type::Bytes, _) => {
                let bytes = self.bytes(type_id, value)?;
                self.sized(&bytes);
            }
            (Type::Fixed { size, .. }, _) => {
                let bytes = self.bytes(type_id, value)?;
                if bytes.len() != *size {
                    return Err(wrong());
                }
                self.out.extend(bytes);
            }
            (Type::Enum { symbols, .. }, Value::String(symbol)) => {
                let index = symbols.iter().position(|known| known == symbol);
                self.count(index.ok_or_else(|| mismatch(&format!("one of {}", symbols.join(", ")), value))?);
            }
            (Type::Array(items), Value::Array(values)) => {
                self.begin_blocks(values.len());
                for (index, value) in values.iter().enumerate() {
                    self.inner(index.to_string(), *items, value)?;
                }
                self.count(0);
            }
            (Type::Map(values), Value::Object(entries)) => {
                self.begin_blocks(entries.len());
                for (key, value) in entries {
                    self.sized(key.as_bytes());
                    self.inner(key.clone(), *values, value)?;
                }
                self.count(0);
            }
            (Type::Record { fields, .. }, Value::Object(entries)) => self.record(fields, entries)?,
            (Type::Union(branches), _) if self.in_trial => self.check_union(type_id, branches, value)?,
            (Type::Union(branches), _) => {
                let reading = self.choose(branches, value)?;
                self.count(reading.index);
                self.value(reading.branch, reading.value)?;
            }
            _ => return Err(wrong()),
        }
        Ok(())
    }

    fn integer(&self, value: &Value) -> Option<i64> {
        if value.is_f64() && self.takes_whole_floats {
            return ExactNumber::parse(self.json.literal(value)?)?.to_integer()?.try_into().ok();
        }
        value.as_i64()
    }

    fn violation(&self, message: String) -> Violation {
        let path: String = self.path.iter().map(|step| format!("/{step}")).collect();
        Violation::new(path, "Avro", message)
    }

    fn is_exhausted(&self) -> bool {
        self.steps > STEPS_MAX || self.out.len() > DATUM_BYTES_MAX || self.path.len() > PAYLOAD_DEPTH_MAX
    }

    fn inner(&mut self, step: String, type_id: TypeId, value: &'a Value) -> Result<(), String> {
        self.path.push(step);
        self.value(type_id, value)?;
        self.path.pop();
        Ok(())
    }

    fn record(&mut self, fields: &'a [Field], entries: &'a Map<String, Value>) -> Result<(), String> {
        if fields.iter().filter(|field| entries.contains_key(&field.name)).count() < entries.len() && !self.in_default {
            let unknown = entries.keys().find(|key| fields.iter().all(|field| field.name != **key));
            self.path.extend(unknown.cloned());
            return Err("the schema has no such field".to_owned());
        }
        for field in fields {
            if let Some(value) = entries.get(&field.name) {
                self.inner(field.name.clone(), field.type_id, value)?;
                continue;
            }
            let was_in_default = std::mem::replace(&mut self.in_default, true);
            let written = self.inner(field.name.clone(), field.type_id, field.default.as_ref().unwrap_or(&Value::Null));
            self.in_default = was_in_default;
            if written.is_err() && field.default.is_none() {
                return Err("this field is required".to_owned());
            }
            written?;
        }
        Ok(())
    }

    fn bytes(&mut self, type_id: TypeId, value: &Value) -> Result<Vec<u8>, String> {
        if !self.in_default {
            return match self.schema.decimals.get(&type_id).copied() {
                Some(decimal) => self.decimal(decimal, value),
                None => base64_bytes(value),
            };
        }
        let bytes = value.as_str().and_then(|text| text.chars().map(|char| u8::try_from(char).ok()).collect());
        bytes.ok_or_else(|| mismatch("bytes", value))
    }

    fn decimal(&mut self, decimal: DecimalType, value: &Value) -> Result<Vec<u8>, String> {
        let quote = |text: &str| shortened(text.to_owned(), QUOTED_BYTES_MAX);
        if let Some(literal) = self.json.literal(value) {
            return decimal.encode(literal).map_err(|problem| format!("{} {problem}", quote(literal)));
        }

        let Some(bytes) = base64_bytes(value).ok().filter(|bytes| decimal.size.is_none_or(|size| bytes.len() == size))
        else {
            return Err(mismatch("a decimal as a number without quotes, or its bytes in base64", value));
        };

        // Exports contain such strings too, so they cannot be refused.
        if bytes.is_empty() && self.warnings.len() < VIOLATIONS_MAX {
            let message = "\"\" is stored as an empty decimal, which consumers may fail to read; write a number";
            self.warnings.push(self.violation(message.to_owned()));
        }
        if let Some(text) = value.as_str().filter(|text| ExactNumber::parse(text).is_some())
            && self.warnings.len() < VIOLATIONS_MAX
            && let Some(stored) = decimal.decode(&bytes)
        {
            let text = quote(text);
            let message =
                format!("\"{text}\" is read as base64 and stands for {stored}; write a number without quotes");
            self.warnings.push(self.violation(message));
        }
        Ok(bytes)
    }

    /// All items go into one block; without items there is only the empty block that ends them.
    fn begin_blocks(&mut self, items: usize) {
        if items > 0 {
            self.count(items);
        }
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.out.extend_from_slice(bytes);
    }

    fn count(&mut self, count: usize) {
        self.long(count as i64);
    }

    fn long(&mut self, value: i64) {
        put_zigzag(&mut self.out, value);
    }
}

#[cfg(test)]
mod tests {
    use crate::{MessageType, Schema, SchemaType};

    const ORDER: &str = r#"{"type": "record", "name": "Order", "fields": [
        {"name": "id", "type": "long"},
        {"name": "note", "type": ["null", "bytes", "string"]},
        {"name": "size", "type": ["float", "int"], "default": 1.5},
        {"name": "tags", "type": {"type": "map", "values": {"type": "array", "items": "boolean"}}, "default": {}},
        {"name": "raw", "type": "bytes", "default": "\u00ff"},
        {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, "default": "NEW"},
        {"name": "next", "type": ["null", "Order"], "default": null}]}"#;

    /// The datum decoded again, or the place and the text of the error.
    fn round_trip(schema: &str, json: &str) -> String {
        let validator = Schema::parse(SchemaType::Avro, schema, &[]).unwrap().validator().unwrap();
        match validator.encode(json, MessageType::Implied) {
            Ok(datum) => validator.json_with_types(&datum.payload, false).unwrap(),
            Err(violation) => format!("{}: {}", violation.path, violation.message),
        }
    }

    #[test]
    fn what_is_decoded_can_be_encoded() {
        let full = r#"{"id":-9223372036854775808,"note":{"string":"abcd"},"size":16777217,"tags":{"a":[true],"b":[]},"raw":"AAE=","state":"PAID","next":null}"#;
        assert_eq!(round_trip(ORDER, full), full);
        let defaults = r#"{"id":1,"note":null,"size":1.5,"tags":{},"raw":"/w==","state":"NEW","next":null}"#;
        assert_eq!(round_trip(ORDER, r#"{"id": 1}"#), defaults);
        assert_eq!(round_trip(r#"["null", "string"]"#, r#"{"string": "a"}"#), r#""a""#);
        assert_eq!(round_trip(r#""double""#, r#""NaN""#), r#""NaN""#);
        assert_eq!(round_trip(r#""bytes""#, r#""/w==""#), r#""/w==""#);
    }

    #[test]
    fn errors_name_the_field() {
        for (json, expected) in [
            ("{}", "/id: this field is required"),
            (r#"{"id": "1"}"#, r#"/id: expected long, found "1""#),
            (r#"{"id": 1, "nte": 1}"#, "/nte: the schema has no such field"),
            (r#"{"id": 1, "note": 2}"#, "/note: expected null or bytes or string, found 2"),
            (
                r#"{"id": 1, "note": "abcd"}"#,
                r#"/note: the value fits bytes and string; name the one that you mean, as in {"bytes": VALUE}"#,
            ),
            (r#"{"id": 1, "next": {"id": 2, "state": "X"}}"#, r#"/next/state: expected one of NEW, PAID, found "X""#),
        ] {
            assert_eq!(round_trip(ORDER, json), expected);
        }
    }

    #[test]
    fn a_default_that_contains_itself_ends() {
        let schema = r#"{"type": "record", "name": "R", "fields": [{"name": "r", "type": "R", "default": {}}]}"#;
        assert!(round_trip(schema, "{}").ends_with("too complex to encode"));
    }
}
