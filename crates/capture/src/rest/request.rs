//! The body of a produce request: `{"records": [{"key", "value", "partition", "headers"}]}`.

use std::fmt;
use std::marker::PhantomData;

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::error::Category;
use serde_json::value::RawValue;
use stream_client::ProducerRecord;
use stream_codec::batch::RecordHeader;

use super::response::Refusal;

/// Records in one request.
const RECORDS_MAX: usize = 10_000;
/// Of a parser's message, which may quote the body.
const MESSAGE_CHARACTERS_MAX: usize = 200;
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// How keys and values are embedded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Format {
    /// Any JSON value, stored as its text without white space.
    Json,
    /// A string in base64.
    Binary,
}

// Unknown fields are refused: a schema that was ignored would be lost silently.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body<'a> {
    #[serde(borrow, deserialize_with = "bounded")]
    records: Vec<Object<Record<'a>>>,
    // Generated clients send these as null.
    key_schema: Option<IgnoredAny>,
    key_schema_id: Option<IgnoredAny>,
    value_schema: Option<IgnoredAny>,
    value_schema_id: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    partition: Option<i32>,
    headers: Option<Vec<Object<Header>>>,
}

/// As in the records that a worker acquires.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    key: String,
    value: Option<String>,
    value_base64: Option<String>,
}

impl Header {
    fn decode(self) -> Result<RecordHeader, &'static str> {
        let value = match (self.value, self.value_base64) {
            (text, None) => text.map(Bytes::from),
            (None, Some(text)) => Some(BASE64.decode(text).map_err(|_| "a value_base64 that is not base64")?.into()),
            (Some(_), Some(_)) => return Err("both value and value_base64"),
        };
        Ok(RecordHeader { key: self.key.into(), value })
    }
}

/// Accepts only a JSON object. A derived struct also accepts an array of its fields.
struct Object<T>(T);

impl Format {
    pub(super) fn of(content_type: &str) -> Result<Format, Refusal> {
        const JSON: &str = "application/vnd.kafka.json.v2+json";
        const BINARY: &str = "application/vnd.kafka.binary.v2+json";
        match content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase().as_str() {
            JSON => Ok(Format::Json),
            BINARY => Ok(Format::Binary),
            _ => Err(Refusal::new(415, format!("the Content-Type must be {JSON} or {BINARY}"))),
        }
    }

    /// The records of a body. One malformed record refuses them all.
    pub(super) fn decode(self, body: &[u8]) -> Result<Vec<ProducerRecord>, Refusal> {
        let Body { records, key_schema, key_schema_id, value_schema, value_schema_id } = parse_object(body)?;
        if key_schema.or(key_schema_id).or(value_schema).or(value_schema_id).is_some() {
            let message =
                "key_schema, value_schema and their ids must be null; serialize the records and use the binary form";
            return Err(Refusal::new(422, message));
        }
        if records.is_empty() {
            return Err(Refusal::new(422, "records is empty"));
        }
        let mut decoded = Vec::with_capacity(records.len());
        for (index, Object(Record { key, value, partition, headers })) in records.into_iter().enumerate() {
            if partition.is_some_and(i32::is_negative) {
                let message = format!("records[{index}].partition is negative; leave it out to let the broker choose");
                return Err(Refusal::new(422, message));
            }
            let field = |name: &str, raw: Option<&RawValue>| {
                let not_base64 = || Refusal::new(422, format!("records[{index}].{name} is not a string in base64"));
                raw.map(|raw| self.bytes(raw.get()).ok_or_else(not_base64)).transpose()
            };
            let (key, value) = (field("key", key)?, field("value", value)?);
            let key = if self == Format::Json { key.map(normalize_escapes) } else { key };
            let headers = headers.into_iter().flatten().map(|Object(header)| header.decode()).collect::<Result<_, _>>();
            let headers =
                headers.map_err(|fault| Refusal::new(422, format!("records[{index}] has a header with {fault}")))?;
            decoded.push(ProducerRecord { partition, key, value, headers, ..ProducerRecord::default() });
        }
        Ok(decoded)
    }

    fn bytes(self, json: &str) -> Option<Bytes> {
        match self {
            Format::Json => Some(compact(json).into()),
            Format::Binary => BASE64.decode(serde_json::from_str::<String>(json).ok()?).ok().map(Bytes::from),
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Object<T>, D::Error> {
        struct Fields<T>(PhantomData<T>);

        impl<'de, T: Deserialize<'de>> Visitor<'de> for Fields<T> {
            type Value = T;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(r#"an object, as in {"records":[{"value":1}]}"#)
            }

            fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<T, A::Error> {
                T::deserialize(MapAccessDeserializer::new(fields))
            }
        }

        deserializer.deserialize_map(Fields(PhantomData)).map(Object)
    }
}

/// 400 if the body is not JSON, and 422 if it is not a `T`.
pub(super) fn parse_object<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Refusal> {
    let Object(parsed) = serde_json::from_slice(body).map_err(|error| {
        let message: String = error.to_string().chars().take(MESSAGE_CHARACTERS_MAX).collect();
        match error.classify() {
            // The parser stops at the first wrong type, before it sees a syntax error.
            Category::Data if serde_json::from_slice::<IgnoredAny>(body).is_ok() => Refusal::new(422, message),
            _ => Refusal::new(400, format!("the body is not JSON: {message}")),
        }
    })?;
    Ok(parsed)
}

/// Removes the white space between the tokens of valid JSON, so that a key's partition does not depend on it.
fn compact(json: &str) -> Vec<u8> {
    let mut bytes = json.as_bytes().to_vec();
    let (mut in_string, mut is_escaped) = (false, false);
    bytes.retain(|&byte| {
        in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        in_string || !byte.is_ascii_whitespace()
    });
    bytes
}

/// Leaves only the escapes that JSON requires, so that a key's partition does not depend on the client's encoder.
fn normalize_escapes(json: Bytes) -> Bytes {
    if !json.contains(&b'\\') {
        return json;
    }
    let (mut output, mut rest) = (Vec::with_capacity(json.len()), &json[..]);
    while let Some(start) = memchr::memchr(b'"', rest) {
        let mut values = serde_json::Deserializer::from_slice(&rest[start..]).into_iter::<&RawValue>();
        let Some(Ok(string)) = values.next() else { break };
        output.extend_from_slice(&rest[..start]);
        match serde_json::from_str::<String>(string.get()) {
            Ok(text) => serde_json::to_writer(&mut output, &text).expect("a string can be written to memory"),
            // UTF-8 cannot express a lone surrogate.
            Err(_) => output.extend_from_slice(string.get().as_bytes()),
        }
        rest = &rest[start + string.get().len()..];
    }
    output.extend_from_slice(rest);
    output.into()
}

fn bounded<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
    struct Bounded<T>(Vec<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for Bounded<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an array of records")
        }

        fn visit_seq<A: SeqAccess<'de>>(mut self, mut elements: A) -> Result<Vec<T>, A::Error> {
            while let Some(element) = elements.next_element()? {
                if self.0.len() == RECORDS_MAX {
                    return Err(A::Error::custom(format_args!("more than {RECORDS_MAX} records")));
                }
                self.0.push(element);
            }
            Ok(self.0)
        }
    }

    deserializer.deserialize_seq(Bounded(Vec::new()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(format: Format, json: &str) -> Result<Option<Bytes>, u32> {
        let records = format.decode(format!(r#"{{"records": [{{"value": {json}}}]}}"#).as_bytes());
        records.map(|mut records| records.remove(0).value).map_err(|refusal| refusal.code)
    }

    #[test]
    fn json_loses_only_the_white_space_between_tokens() {
        for (sent, stored) in [
            (r#" { "a b" : [ 1.10 , 12345678901234567890123 ] } "#, r#"{"a b":[1.10,12345678901234567890123]}"#),
            (r#"[ "\" \\" , " \ud83d" ]"#, r#"["\" \\"," \ud83d"]"#),
            (r#""""#, r#""""#),
        ] {
            assert_eq!(value(Format::Json, sent), Ok(Some(stored.into())));
        }
        assert_eq!(value(Format::Json, "null"), Ok(None));
    }

    #[test]
    fn binary_is_base64_with_or_without_padding() {
        for sent in [r#""/w==""#, r#""\/w""#] {
            assert_eq!(value(Format::Binary, sent), Ok(Some(Bytes::from_static(b"\xff"))));
        }
        assert_eq!(value(Format::Binary, r#""""#), Ok(Some(Bytes::new())));
        for sent in [r#""not base64""#, "1", "{}"] {
            assert_eq!(value(Format::Binary, sent), Err(422), "{sent}");
        }
    }

    #[test]
    fn deep_nesting_needs_no_stack() {
        let deep = "[".repeat(200_000) + &"]".repeat(200_000);
        assert_eq!(value(Format::Json, &deep), Ok(Some(deep.clone().into())));
        assert_eq!(value(Format::Json, &deep[..300_000]), Err(400));
        assert_eq!(Format::Json.decode(b"[1,").expect_err("a refusal").code, 400);
    }

    #[test]
    fn arrays_in_place_of_objects_and_negative_partitions_are_refused() {
        for (body, expected) in [
            (r#"{"records": [["key", "value", 0]]}"#, "expected an object"),
            (r#"[[{"value": 1}]]"#, "expected an object"),
            (r#"{"records": [{"partition": 0}, {"partition": -1}]}"#, "records[1].partition is negative"),
        ] {
            let refusal = Format::Json.decode(body.as_bytes()).expect_err("a refusal");
            assert_eq!(refusal.code, 422, "{body}");
            assert!(format!("{refusal:?}").contains(expected), "{refusal:?}");
        }
    }
}
