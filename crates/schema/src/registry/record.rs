//! Records of `_schemas`, as Confluent's registry writes and reads them: JSON keys, JSON values.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::mode::Mode;
use super::{Reference, Stored, Subject};
use crate::SchemaType;

/// A record to append; without a value it deletes what the key names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SchemaRecord {
    /// JSON. Compaction compares its bytes.
    pub key: Vec<u8>,
    /// JSON.
    pub value: Option<Vec<u8>>,
}

/// A key, whatever the order of its fields.
#[derive(Debug, Deserialize)]
pub(super) struct Key {
    pub(super) keytype: String,
    pub(super) subject: Option<String>,
    pub(super) version: Option<i32>,
}

/// The value behind a key of type SCHEMA.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaValue {
    pub(super) subject: String,
    pub(super) version: i32,
    pub(super) id: i32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) schema_type: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) references: Option<Vec<Reference>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) metadata: Option<Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) rule_set: Option<Value>,
    pub(super) schema: String,
    #[serde(default)]
    pub(super) deleted: bool,
}

/// The highest ids of all contexts, in the value of a NOOP: other readers of the topic do not look at it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct HighestIds {
    #[serde(default)]
    pub(super) highest_ids: Map<String, Value>,
    /// Only after a restore. Release 0.9.0 ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) id_floor: Option<i32>,
}

fn record(key: String, value: Option<Value>) -> SchemaRecord {
    SchemaRecord { key: key.into_bytes(), value: value.map(|value| value.to_string().into_bytes()) }
}

/// With the fields in the order in which today's registry writes them.
fn key_of(keytype: &str, subject: Option<&Subject>, magic: i32) -> String {
    let subject = subject.map_or(Value::Null, |subject| Value::from(subject.to_string()));
    format!(r#"{{"keytype":"{keytype}","subject":{subject},"magic":{magic}}}"#)
}

/// The key of a version that is new.
pub(super) fn schema_key(subject: &Subject, version: i32) -> Vec<u8> {
    let subject = Value::from(subject.to_string());
    format!(r#"{{"keytype":"SCHEMA","subject":{subject},"version":{version},"magic":1}}"#).into_bytes()
}

/// A version, under the key that it has.
pub(super) fn schema(
    key: &[u8],
    subject: &Subject,
    version: i32,
    id: i32,
    stored: &Stored,
    deleted: bool,
) -> SchemaRecord {
    let value = SchemaValue {
        subject: subject.to_string(),
        version,
        id,
        schema_type: (stored.schema_type != SchemaType::Avro).then(|| stored.schema_type.as_str().to_owned()),
        references: (!stored.references.is_empty()).then(|| stored.references.clone()),
        metadata: stored.metadata.clone(),
        rule_set: stored.rule_set.clone(),
        schema: stored.text.clone(),
        deleted,
    };
    let value = serde_json::to_vec(&value).expect("texts and numbers make JSON");
    SchemaRecord { key: key.to_vec(), value: Some(value) }
}

/// Deletes for good what is under a key.
pub(super) fn tombstone(key: &[u8]) -> SchemaRecord {
    SchemaRecord { key: key.to_vec(), value: None }
}

/// All versions up to this one are deleted, softly.
pub(super) fn delete_subject(subject: &Subject, version: i32) -> SchemaRecord {
    let value = json!({"subject": subject.to_string(), "version": version});
    record(key_of("DELETE_SUBJECT", Some(subject), 0), Some(value))
}

/// What is set for a subject, a context or all; none takes it back.
pub(super) fn config(subject: Option<&Subject>, value: Option<Value>) -> SchemaRecord {
    record(key_of("CONFIG", subject, 0), value)
}

pub(super) fn mode(subject: Option<&Subject>, mode: Option<Mode>) -> SchemaRecord {
    let name = subject.map(ToString::to_string);
    record(key_of("MODE", subject, 0), mode.map(|mode| json!({"subject": name, "mode": mode.as_str()})))
}

/// Keeps the highest ids where no compaction takes them.
pub(super) fn highest_ids<'a>(contexts: impl Iterator<Item = (&'a str, i32)>, id_floor: i32) -> SchemaRecord {
    let highest_ids = contexts.map(|(context, id)| (context.to_owned(), Value::from(id))).collect();
    let id_floor = (id_floor > 0).then_some(id_floor);
    let value = serde_json::to_value(HighestIds { highest_ids, id_floor }).expect("texts and numbers make JSON");
    record(r#"{"keytype":"NOOP","magic":0}"#.to_owned(), Some(value))
}
