//! Validates payloads.

use std::borrow::Cow;

use stream_types::limits::{VIOLATION_TEXT_BYTES_MAX, VIOLATIONS_MAX};

use crate::avro::AvroSchema;
use crate::frame::{Named, split_header};
use crate::json::{JsonValidator, KeyCheck, KeyField};
use crate::json_text::JsonText;
use crate::outline::Outline;
use crate::protobuf::ProtobufSchema;
use crate::schema::SchemaType;
use crate::text::shortened;

/// Validates payloads by one schema; shared between threads.
#[derive(Debug)]
pub struct Validator {
    pub(crate) compiled: Compiled,
    pub(crate) outline: Outline,
}

#[derive(Debug)]
pub(crate) enum Compiled {
    Avro(AvroSchema),
    Json(Box<JsonValidator>),
    Protobuf(ProtobufSchema),
}

/// One thing that is wrong with a payload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// Where in the payload, as `/data/total_tokens`; empty for the whole of it.
    pub path: String,
    /// The rule of the schema that is broken, as `/properties/data/required`, or what the encoding asks for.
    pub rule: String,
    /// One sentence, without a final dot.
    pub message: String,
}

/// JSON that was encoded with a schema.
#[derive(Debug)]
pub struct Encoded {
    /// Without the schema's id.
    pub payload: Vec<u8>,
    /// The first values that are valid, but probably not what the user meant.
    pub warnings: Vec<Violation>,
}

/// Which message type of a Protobuf schema a payload is encoded as. Other schemas have only one type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageType<'a> {
    /// The one that the value names or has the fields of, by preference the first of the file.
    Implied,
    /// The one of this name, with or without its package.
    Named(&'a str),
    /// The one that the value names, or else the one that this payload has.
    Of(&'a [u8]),
}

impl Violation {
    pub(crate) fn new(path: impl Into<String>, rule: impl Into<String>, message: impl Into<String>) -> Violation {
        Violation {
            path: shortened(path.into(), VIOLATION_TEXT_BYTES_MAX),
            rule: shortened(rule.into(), VIOLATION_TEXT_BYTES_MAX),
            message: shortened(message.into(), VIOLATION_TEXT_BYTES_MAX),
        }
    }

    pub(crate) fn invalid_json(error: &serde_json::Error) -> Violation {
        Violation::new("", "JSON", format!("invalid JSON: {error}"))
    }
}

impl Validator {
    /// Validates one payload, without the id that may be before it: a JSON text, an Avro datum, or a Protobuf message
    /// with the path of its type.
    ///
    /// # Errors
    /// The first things that are wrong.
    pub fn check(&self, payload: &[u8]) -> Result<(), Vec<Violation>> {
        self.check_with(payload, None)
    }

    /// Validates a record as brokers do: its payload, how that names its schema, and whether the key is what `field` says.
    ///
    /// # Errors
    /// The first things that are wrong.
    pub fn check_record(
        &self,
        named: Named,
        payload: &[u8],
        key: Option<&[u8]>,
        field: Option<&KeyField>,
    ) -> Result<(), Vec<Violation>> {
        let key = field.map(|field| KeyCheck { field, key, outline: &self.outline });
        let schema_type = match &self.compiled {
            Compiled::Json(_) => return self.check_with(payload, key),
            Compiled::Avro(_) => SchemaType::Avro,
            Compiled::Protobuf(_) => SchemaType::Protobuf,
        };
        if named == Named::No {
            let kind = schema_type.as_str();
            let message = format!("the value does not begin with the id of its schema, as {kind} values do");
            return Err(vec![Violation::new("", "", message)]);
        }
        match key {
            Some(key) => {
                self.json(payload).and_then(|json| key.check_decoded(&json)).map_err(|violation| vec![violation])
            }
            None => self.check_with(payload, None),
        }
    }

    /// Whether its payloads are Protobuf messages.
    pub fn is_protobuf(&self) -> bool {
        matches!(self.compiled, Compiled::Protobuf(_))
    }

    /// Whether the schema has this field.
    pub fn declares(&self, field: &KeyField) -> bool {
        field.is_declared(&self.outline)
    }

    /// The payload as the other methods take it: a Protobuf message gets the message indexes of its schema header in front.
    pub fn with_message_indexes<'a>(&self, payload: &'a [u8], header: Option<&[u8]>) -> Cow<'a, [u8]> {
        match (&self.compiled, header.and_then(split_header)) {
            (Compiled::Protobuf(_), Some((_, indexes))) if ProtobufSchema::are_message_indexes(indexes) => {
                Cow::Owned([indexes, payload].concat())
            }
            _ => Cow::Borrowed(payload),
        }
    }

    /// Every payload below this size is validated in well below a millisecond. It is 0 for a schema that can be slow.
    pub fn quick_bytes_max(&self) -> usize {
        if let Compiled::Json(validator) = &self.compiled { validator.quick_bytes_max() } else { 0 }
    }

    fn check_with(&self, payload: &[u8], key: Option<KeyCheck<'_>>) -> Result<(), Vec<Violation>> {
        let result = match &self.compiled {
            Compiled::Avro(schema) => schema.check(payload).map_err(|violation| vec![violation]),
            Compiled::Json(validator) => validator.check(payload, key),
            Compiled::Protobuf(schema) => schema.check(payload).map_err(|violation| vec![violation]),
        };
        debug_assert!(result.as_ref().err().is_none_or(|found| (1..=VIOLATIONS_MAX).contains(&found.len())));
        result
    }

    /// JSON text as a valid payload of this schema, without the schema's id: the inverse of [`Validator::json_with_types`].
    ///
    /// # Errors
    /// The first place where the text does not match the schema, or could be of several types.
    pub fn encode(&self, json: &str, message_type: MessageType<'_>) -> Result<Encoded, Violation> {
        let without_warnings = |payload: Vec<u8>| Encoded { payload, warnings: Vec::new() };
        let encoded = match &self.compiled {
            Compiled::Avro(schema) => schema.encode(json)?,
            Compiled::Json(_) => without_warnings(json.as_bytes().to_vec()),
            Compiled::Protobuf(schema) => without_warnings(schema.encode(json, message_type)?),
        };
        self.check(&encoded.payload).err().into_iter().flatten().next().map_or(Ok(encoded), Err)
    }

    /// Encodes text that was typed without its quotes as a JSON string; none if the schema does not take that.
    pub fn encode_bare_string(&self, text: &str, message_type: MessageType<'_>) -> Option<Encoded> {
        let encoded = self.encode(&serde_json::Value::from(text).to_string(), message_type).ok()?;
        // A number that a decimal cannot hold must not get in as base64.
        encoded.warnings.is_empty().then_some(encoded)
    }

    /// As [`Validator::json`], with Avro decimals as exact numbers. None if the schema has no decimal, or the payload is invalid.
    pub fn json_with_decimals(&self, payload: &[u8]) -> Option<String> {
        match &self.compiled {
            Compiled::Avro(schema) if schema.has_decimals() => {
                schema.json(payload, JsonText::with_decimals()).ok().map(JsonText::finish)
            }
            _ => None,
        }
    }

    /// The form that is shown and exported. Unlike [`Validator::json`], it names a union's branch or a message's type where the value
    /// alone does not determine it, so it encodes to the same payload again.
    ///
    /// # Errors
    /// As [`Validator::json`].
    pub fn json_with_types(&self, payload: &[u8], shows_decimals: bool) -> Result<String, Violation> {
        self.write_json(payload, JsonText::with_types(shows_decimals)).map(JsonText::finish)
    }

    /// An Avro datum or a Protobuf message as JSON text, with the names that the schema has: the form that paths apply to.
    /// Bytes are in base64. What is JSON already is returned as it is, without being validated.
    ///
    /// # Errors
    /// What is wrong with it, or that it would be too long.
    pub fn json(&self, payload: &[u8]) -> Result<String, Violation> {
        self.write_json(payload, JsonText::default()).map(JsonText::finish)
    }

    /// Whether any form of the payload's JSON matches: with or without the names of types, and with decimals in base64 or as numbers.
    pub fn has_json_form(&self, payload: &[u8], is_match: impl Fn(&str) -> bool) -> bool {
        let has_form = |shows_decimals: bool| {
            let with_types = self.write_json(payload, JsonText::with_types(shows_decimals));
            let is_only_form = with_types.as_ref().is_ok_and(|json| !json.has_type_name);
            if with_types.is_ok_and(|json| is_match(&json.finish())) {
                return true;
            }

            let plain = if shows_decimals { JsonText::with_decimals() } else { JsonText::default() };
            !is_only_form && self.write_json(payload, plain).is_ok_and(|json| is_match(&json.finish()))
        };

        let has_decimals = matches!(&self.compiled, Compiled::Avro(schema) if schema.has_decimals());
        has_form(false) || (has_decimals && has_form(true))
    }

    fn write_json(&self, payload: &[u8], json: JsonText) -> Result<JsonText, Violation> {
        match &self.compiled {
            Compiled::Avro(schema) => schema.json(payload, json),
            Compiled::Json(_) => {
                let text = std::str::from_utf8(payload);
                text.map(JsonText::verbatim).map_err(|_| Violation::new("", "JSON", "this text is not UTF-8"))
            }
            Compiled::Protobuf(schema) => schema.json(payload, json),
        }
    }
}
