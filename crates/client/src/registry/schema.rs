//! Schemas as the registry is given them, and as it answers.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use serde_json::{Value, json};

/// In which language a schema is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SchemaType {
    /// JSON Schema
    Json,
    /// Avro
    Avro,
    /// Protocol Buffers
    Protobuf,
}

impl SchemaType {
    /// Each language.
    pub const ALL: [SchemaType; 3] = [SchemaType::Json, SchemaType::Avro, SchemaType::Protobuf];

    /// The registry's name for it.
    pub fn name(self) -> &'static str {
        match self {
            SchemaType::Json => "JSON",
            SchemaType::Avro => "AVRO",
            SchemaType::Protobuf => "PROTOBUF",
        }
    }

    /// What a file seems to hold: `.avsc` is Avro, `.proto` Protobuf, and `.json` JSON Schema, unless it declares an Avro type.
    pub fn of_file(path: &Path, text: &str) -> Option<SchemaType> {
        match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "avsc" => Some(SchemaType::Avro),
            "proto" => Some(SchemaType::Protobuf),
            "json" if is_avro(text) => Some(SchemaType::Avro),
            "json" => Some(SchemaType::Json),
            _ => None,
        }
    }
}

/// Whether JSON declares a type that JSON Schema does not have.
fn is_avro(text: &str) -> bool {
    let declared = serde_json::from_str::<Value>(text).unwrap_or_default();
    matches!(declared["type"].as_str(), Some("record" | "enum" | "fixed"))
}

/// A schema that another one uses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SchemaReference {
    /// What the other one calls it: a type, a file, an address.
    pub name: String,
    /// Where it is registered.
    pub subject: String,
    /// Which version is meant.
    pub version: i32,
}

/// A schema to register or to compare.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewSchema {
    /// Its language.
    pub schema_type: SchemaType,
    /// Its text.
    pub text: String,
    /// Registered schemas that it uses.
    pub references: Vec<SchemaReference>,
}

impl NewSchema {
    pub(super) fn body(&self) -> Value {
        let reference = |reference: &SchemaReference| {
            let SchemaReference { name, subject, version } = reference;
            json!({"name": name, "subject": subject, "version": version})
        };
        let mut body = json!({"schemaType": self.schema_type.name(), "schema": self.text});
        if !self.references.is_empty() {
            body["references"] = self.references.iter().map(reference).collect();
        }
        body
    }
}

/// A version of a subject.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SchemaVersion {
    /// The subject.
    pub subject: String,
    /// The number, from 1.
    pub version: i32,
    /// The id of the schema, which records carry.
    pub id: i32,
    /// The registry's name for its language.
    pub schema_type: String,
    /// Its text.
    pub text: String,
    /// Registered schemas that it uses.
    pub references: Vec<SchemaReference>,
}

impl SchemaReference {
    fn read(answer: &Value) -> Option<SchemaReference> {
        Some(SchemaReference {
            name: answer["name"].as_str()?.to_owned(),
            subject: answer["subject"].as_str()?.to_owned(),
            version: number(&answer["version"])?,
        })
    }
}

impl SchemaVersion {
    pub(super) fn read(answer: &Value) -> Option<SchemaVersion> {
        Some(SchemaVersion {
            subject: answer["subject"].as_str()?.to_owned(),
            version: number(&answer["version"])?,
            id: number(&answer["id"])?,
            schema_type: answer["schemaType"].as_str().unwrap_or(SchemaType::Avro.name()).to_owned(),
            text: answer["schema"].as_str()?.to_owned(),
            references: answer["references"]
                .as_array()
                .into_iter()
                .flatten()
                .map(SchemaReference::read)
                .collect::<Option<_>>()?,
        })
    }
}

/// How a record names its schema.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum SchemaId {
    /// The id in front of the payload.
    Id(i32),
    /// The GUID in front of the payload or in a header.
    Guid([u8; 16]),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Id(id) => write!(f, "{id}"),
            SchemaId::Guid(guid) => {
                let hex = format!("{:032x}", u128::from_be_bytes(*guid));
                f.write_str(&[&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
            }
        }
    }
}

/// Which version of a subject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VersionChoice {
    /// The one of this number.
    Number(i32),
    /// The one with the highest number.
    Latest,
}

impl fmt::Display for VersionChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            VersionChoice::Number(number) => write!(f, "{number}"),
            VersionChoice::Latest => f.write_str("latest"),
        }
    }
}

impl FromStr for VersionChoice {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<VersionChoice, &'static str> {
        match text.parse() {
            _ if text == "latest" => Ok(VersionChoice::Latest),
            Ok(number) if number > 0 => Ok(VersionChoice::Number(number)),
            _ => Err("a version is a number from 1, or latest"),
        }
    }
}

pub(super) fn number(value: &Value) -> Option<i32> {
    value.as_i64().and_then(|number| number.try_into().ok())
}

/// A number, or several.
pub(super) fn numbers(value: &Value) -> Vec<i32> {
    match value.as_array() {
        Some(numbers) => numbers.iter().filter_map(number).collect(),
        None => number(value).into_iter().collect(),
    }
}

/// What a registry says against a schema. Confluent's repeats the old schema and its settings there, which are no reasons.
pub(super) fn reasons<'a>(messages: impl Iterator<Item = &'a str>) -> Vec<String> {
    const NO_REASONS: [&str; 3] = ["{oldSchema:", "{validateFields:", "{compatibility:"];
    messages.filter(|message| !NO_REASONS.iter().any(|start| message.starts_with(start))).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_type_is_that_of_the_file() {
        for (path, text, expected) in [
            ("a/order.avsc", "", Some(SchemaType::Avro)),
            ("order.PROTO", "", Some(SchemaType::Protobuf)),
            ("order.json", r#"{"type": "object"}"#, Some(SchemaType::Json)),
            ("order.json", r#"{"type": "record", "name": "Order", "fields": []}"#, Some(SchemaType::Avro)),
            ("order.json", "{", Some(SchemaType::Json)),
            ("order.txt", "{}", None),
            ("-", "{}", None),
        ] {
            assert_eq!(SchemaType::of_file(Path::new(path), text), expected, "{path}");
        }
    }

    #[test]
    fn answers_of_both_registries_are_read() {
        let answer = json!({"subject": "s", "version": 2, "id": 7, "schema": "\"long\"", "guid": "x"});
        let version = SchemaVersion::read(&answer).expect("a version");
        assert_eq!((version.version, version.id, version.schema_type.as_str()), (2, 7, "AVRO"));
        assert_eq!(SchemaVersion::read(&json!({"id": 7})), None);
        assert_eq!((numbers(&json!([1, 2])), numbers(&json!(3))), (vec![1, 2], vec![3]));
        let messages =
            ["{errorType:'TYPE_MISMATCH'}", "{oldSchemaVersion: 1}", "{oldSchema: '{}'}", "{validateFields: 'false'}"];
        assert_eq!(reasons(messages.into_iter()), messages[..2]);
    }

    #[test]
    fn versions_are_numbers_or_the_latest() {
        assert_eq!("latest".parse(), Ok(VersionChoice::Latest));
        assert_eq!("3".parse(), Ok(VersionChoice::Number(3)));
        for text in ["0", "-1", "newest", ""] {
            assert!(text.parse::<VersionChoice>().is_err(), "{text}");
        }
    }
}
