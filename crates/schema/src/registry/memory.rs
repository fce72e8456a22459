//! About how much memory a registry takes, and which requests add to it.

use serde_json::{Map, Value};

use super::{Reference, Registry, Request, Subject};

/// A version, a context, or the configuration or mode of a subject: its name, and its entries in the maps (bytes).
const ENTRY_BYTES: usize = 1024;
/// A JSON value or a reference beside its texts (bytes).
const VALUE_BYTES: usize = 128;
/// The first node of a JSON object's map (bytes).
const OBJECT_BYTES: usize = 512;

impl Registry {
    /// About how much memory it takes, with the schemas that are only soft-deleted.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let versions: usize = self.subjects.values().map(|versions| versions.len()).sum();
        let entries = versions + self.contexts.len() + self.configs.len() + self.modes.len();

        let schemas = self.contexts.values().flat_map(|context| context.schemas());
        let schema_bytes: usize = schemas.map(|(_, stored)| stored.bytes).sum();
        let config_bytes: usize = self.configs.values().map(|config| config.bytes()).sum();
        entries * ENTRY_BYTES + schema_bytes + config_bytes
    }

    /// Whether the request has to be refused when memory is used up. A subject that exists can always be configured.
    #[must_use]
    pub fn grows_by(&self, request: &Request) -> bool {
        let is_unknown = |subject: &Subject| !self.subjects.contains_key(subject);
        match request {
            Request::Register { .. } => true,
            Request::SetConfig { subject, .. } => {
                subject.as_ref().is_some_and(is_unknown) && !self.configs.contains_key(subject)
            }
            Request::SetMode { subject, .. } => {
                subject.as_ref().is_some_and(is_unknown) && !self.modes.contains_key(subject)
            }
            _ => false,
        }
    }
}

/// A stored schema. `values` are its metadata and rules.
pub(super) fn schema_bytes<'a>(text: &str, references: &[Reference], values: impl Iterator<Item = &'a Value>) -> usize {
    let references: usize = references.iter().map(|it| VALUE_BYTES + it.name.len() + it.subject.len()).sum();
    text.len() + references + values.map(value_bytes).sum::<usize>()
}

/// The fields of a JSON object.
pub(super) fn object_bytes(fields: &Map<String, Value>) -> usize {
    OBJECT_BYTES + fields.iter().map(|(name, value)| name.len() + value_bytes(value)).sum::<usize>()
}

/// The parser has limited the depth.
fn value_bytes(value: &Value) -> usize {
    let content = match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(value_bytes).sum(),
        Value::Object(fields) => object_bytes(fields),
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    };
    VALUE_BYTES + content
}
