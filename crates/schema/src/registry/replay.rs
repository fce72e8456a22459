//! What records change.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::Value;
use thiserror::Error;

use super::config::Config;
use super::mode::Mode;
use super::record::{HighestIds, Key, SchemaValue};
use super::{Context, Registry, RegistryError, Stored, Subject, Version};
use crate::SchemaType;

/// A record that says nothing to this registry. It changes nothing.
#[derive(Debug, Error)]
pub enum ReplayError {
    /// Key or value are not the JSON that they should be.
    #[error("the {part} is not what a registry writes: {problem}")]
    Unreadable {
        /// `key` or `value`.
        part: &'static str,
        /// What is wrong.
        problem: String,
    },
    /// Written by something newer.
    #[error("there is no record of type {0:?}")]
    KeyType(String),
}

fn read<T: DeserializeOwned>(part: &'static str, bytes: &[u8]) -> Result<T, ReplayError> {
    serde_json::from_slice(bytes).map_err(|error| ReplayError::Unreadable { part, problem: error.to_string() })
}

fn name(text: &str) -> Result<Subject, ReplayError> {
    Subject::parse(text).map_err(|error: RegistryError| ReplayError::Unreadable { part: "key", problem: error.message })
}

impl Registry {
    /// Takes in a record of `_schemas`.
    ///
    /// # Errors
    /// When it cannot be understood; nothing has changed then.
    pub fn replay(&mut self, key_bytes: &[u8], value: Option<&[u8]>) -> Result<(), ReplayError> {
        let key: Key = read("key", key_bytes)?;
        let subject = key.subject.as_deref().map(name).transpose()?;
        match (key.keytype.as_str(), subject) {
            ("SCHEMA", Some(subject)) => self.replay_schema(key_bytes, subject, key.version.unwrap_or_default(), value),
            ("DELETE_SUBJECT", Some(subject)) => self.replay_delete_subject(&subject, value),
            // A whole subject is gone for good, in the words of older registries.
            ("CLEAR_SUBJECT", Some(subject)) => {
                for version in self.subjects.remove(&subject).unwrap_or_default().values() {
                    self.context_mut(&subject).release(version.id, &subject);
                }
                Ok(())
            }
            ("CONFIG", subject) => {
                match value.map(|value| read::<Value>("value", value)).transpose()? {
                    Some(value) => drop(self.configs.insert(subject, Arc::new(Config::stored(&value)))),
                    None => drop(self.configs.remove(&subject)),
                }
                Ok(())
            }
            ("MODE", subject) => {
                let value = value.map(|value| read::<Value>("value", value)).transpose()?;
                match value.as_ref().and_then(|value| Mode::parse(value.get("mode")?.as_str()?)) {
                    Some(mode) => drop(self.modes.insert(subject, mode)),
                    None => drop(self.modes.remove(&subject)),
                }
                Ok(())
            }
            ("NOOP", _) => {
                let ids: HighestIds = value.map(|value| read("value", value)).transpose()?.unwrap_or_default();
                self.id_floor = self.id_floor.max(ids.id_floor.unwrap_or_default());
                for (context, id) in ids.highest_ids {
                    let id = id.as_i64().and_then(|id| i32::try_from(id).ok()).unwrap_or_default();
                    self.note_id(&context.into(), id);
                }
                Ok(())
            }
            ("CONTEXT", _) => Ok(()),
            (other, _) => Err(ReplayError::KeyType(other.to_owned())),
        }
    }

    fn note_id(&mut self, context: &Arc<str>, id: i32) {
        let context = Arc::make_mut(self.contexts.entry(Arc::clone(context)).or_default());
        context.id_max = context.id_max.max(id);
    }

    fn replay_schema(
        &mut self,
        key: &[u8],
        subject: Subject,
        version: i32,
        value: Option<&[u8]>,
    ) -> Result<(), ReplayError> {
        let Some(value) = value else {
            self.forget(&subject, version);
            return Ok(());
        };
        let value: SchemaValue = read("value", value)?;
        let schema_type = match value.schema_type.as_deref() {
            None => SchemaType::Avro,
            Some(name) => name.parse().map_err(|error: crate::SchemaError| ReplayError::Unreadable {
                part: "value",
                problem: error.to_string(),
            })?,
        };
        let references = value.references.unwrap_or_default();
        let SchemaValue { id, schema: text, metadata, rule_set, deleted: is_deleted, .. } = value;
        let versions = Arc::make_mut(self.subjects.entry(subject.clone()).or_default());
        let replaced = versions.insert(version, Version { id, is_deleted, key: key.into() });
        let context = self.context_mut(&subject);
        context.insert(id, &subject, Stored::new(schema_type, text, references, metadata, rule_set));
        if let Some(replaced) = replaced {
            context.release(replaced.id, &subject);
        }
        Ok(())
    }

    /// A version is gone for good, and its schema with the last version that has it.
    fn forget(&mut self, subject: &Subject, version: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else { return };
        let Some(gone) = Arc::make_mut(versions).remove(&version) else { return };
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        let context = self.context_mut(subject);
        if context.release(gone.id, subject) {
            context.remove(gone.id);
        }
    }

    fn context_mut(&mut self, subject: &Subject) -> &mut Context {
        Arc::make_mut(self.contexts.entry(subject.shared_context()).or_default())
    }

    fn replay_delete_subject(&mut self, subject: &Subject, value: Option<&[u8]>) -> Result<(), ReplayError> {
        let Some(value) = value else { return Ok(()) };
        let value: BTreeMap<String, Value> = read("value", value)?;
        let last = value.get("version").and_then(Value::as_i64).unwrap_or(i64::MAX);
        if let Some(versions) = self.subjects.get_mut(subject) {
            for (number, version) in Arc::make_mut(versions) {
                version.is_deleted |= i64::from(*number) <= last;
            }
        }
        Ok(())
    }
}
