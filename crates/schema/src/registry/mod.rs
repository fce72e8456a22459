//! The schema registry as a machine: subjects and their versions, levels of compatibility, modes.
//!
//! [`Registry::read`] answers, [`Registry::decide`] proposes records for the topic `_schemas` and the answer to give once they are
//! committed, and only [`Registry::replay`] changes anything. The records are those of Confluent's registry. A copy is cheap: whoever
//! reads keeps the one they began with.
//!
//! An id belongs to one schema of its context for ever, also when the schema is deleted for good: records may still name it.

mod candidate;
mod compatible;
mod config;
mod context;
mod delete;
mod error;
mod identity;
mod imported;
mod memory;
mod metadata;
mod mode;
mod payload_schema;
mod reachable;
mod read;
mod record;
mod references;
mod register;
mod replay;
mod request;
mod skip_ids;
mod subject;
mod validator_cache;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use serde_json::Value;

use crate::SchemaType;
use context::Context;
use identity::{Fingerprint, Guid};

pub use error::RegistryError;
pub use imported::validation_problems;
pub use record::SchemaRecord;
pub use replay::ReplayError;
pub use request::{Format, NewSchema, Reference, Request, Settings, VersionChoice};
pub use subject::Subject;
pub use validator_cache::{SchemaKey, ValidatorCache};

/// Everything that is registered.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    subjects: BTreeMap<Subject, Arc<Versions>>,
    contexts: BTreeMap<Arc<str>, Arc<Context>>,
    /// New ids are above this in every context, also in one that was created after the backup.
    id_floor: i32,
    /// What was set for a subject, for a context, or (`None`) for all.
    configs: BTreeMap<Option<Subject>, Arc<config::Config>>,
    modes: BTreeMap<Option<Subject>, mode::Mode>,
}

/// Versions of a subject, by number.
type Versions = BTreeMap<i32, Version>;

/// One schema under a subject.
#[derive(Clone, Debug)]
struct Version {
    id: i32,
    /// Soft: it can be read by those who ask for it, and deleted for good.
    is_deleted: bool,
    /// The key of its record as it was written: compaction compares bytes, and there have been several orders of its fields.
    key: Arc<[u8]>,
}

/// A schema as its record has it.
#[derive(Debug)]
struct Stored {
    schema_type: SchemaType,
    /// Canonical for the registry that wrote it, which may be another one.
    text: String,
    references: Vec<Reference>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
    guid: Guid,
    /// About how much memory the fields above take.
    bytes: usize,
    /// Computed at the first comparison, so that replay parses no schema.
    fingerprint: OnceLock<Fingerprint>,
    /// Avro only, and computed only for the versions of a subject in which a schema is looked up.
    resolved_digest: OnceLock<Option<[u8; 16]>>,
}

/// What came of a change.
#[derive(Clone, PartialEq, Debug)]
pub struct Decision {
    /// To be appended together; none where all is as it should be.
    pub records: Vec<SchemaRecord>,
    /// What to say once they are committed.
    pub answer: Value,
}

impl Decision {
    fn nothing(answer: Value) -> Decision {
        Decision { records: Vec::new(), answer }
    }
}

impl Registry {
    /// How many schemas there are that are not deleted, over all subjects.
    #[must_use]
    pub fn schema_count(&self) -> usize {
        let live = |versions: &Arc<Versions>| versions.values().filter(|version| !version.is_deleted).count();
        self.subjects.values().map(live).sum()
    }

    /// Decides a change.
    ///
    /// # Errors
    /// Why it is refused.
    pub fn decide(&self, request: &Request) -> Result<Decision, RegistryError> {
        match request {
            Request::Register { subject, schema, normalize, force } => {
                self.register(subject, schema, *normalize, *force)
            }
            Request::DeleteSubject { subject, permanent } => self.delete_subject(subject, *permanent),
            Request::DeleteVersion { subject, version, permanent } => {
                self.delete_version(subject, *version, *permanent)
            }
            Request::SetConfig { subject, settings } => self.set_config(subject.as_ref(), settings),
            Request::DeleteConfig { subject } => self.delete_config(subject.as_ref()),
            Request::SetMode { subject, mode, force } => self.set_mode(subject.as_ref(), mode, *force),
            Request::DeleteMode { subject, recursive } => self.delete_mode(subject.as_ref(), *recursive),
            _ => self.read(request).map(Decision::nothing),
        }
    }

    fn versions(&self, subject: &Subject) -> Option<&Versions> {
        self.subjects.get(subject).map(|versions| &**versions)
    }

    fn stored(&self, context: &str, id: i32) -> Option<&Arc<Stored>> {
        self.contexts.get(context)?.schema(id)
    }
}

impl Stored {
    fn new(
        schema_type: SchemaType,
        text: String,
        references: Vec<Reference>,
        metadata: Option<Value>,
        rule_set: Option<Value>,
    ) -> Stored {
        let guid = Guid::of(&text, &references, metadata.as_ref(), rule_set.as_ref());
        let bytes = memory::schema_bytes(&text, &references, metadata.iter().chain(&rule_set));
        Stored {
            schema_type,
            text,
            references,
            metadata,
            rule_set,
            guid,
            bytes,
            fingerprint: OnceLock::new(),
            resolved_digest: OnceLock::new(),
        }
    }
}

#[cfg(test)]
mod foreign_tests;
#[cfg(test)]
mod tests;
