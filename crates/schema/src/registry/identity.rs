//! What makes two schemas the same.

use std::fmt;

use md5::{Digest, Md5};
use serde_json::Value;

use super::{Reference, Registry, Stored, Subject};
use crate::document::Document;
use crate::{Schema, SchemaType};

/// Identifies what a text means, however the registry that stored it prints schemas.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fingerprint {
    /// Of the text as this registry prints it; of the text itself if it cannot be parsed.
    pub(super) canonical: [u8; 16],
    /// Of the normalized text, for Protobuf that another registry printed: Confluent's moves each `oneof` behind the other fields.
    pub(super) reordered: Option<[u8; 16]>,
}

impl Registry {
    /// None while a reference is missing.
    pub(super) fn fingerprint(&self, subject: &Subject, stored: &Stored) -> Option<Fingerprint> {
        if let Some(fingerprint) = stored.fingerprint.get() {
            return Some(*fingerprint);
        }
        let schema = match stored.schema_type {
            // Its canonical text needs no compilation.
            SchemaType::Json => None,
            other => {
                Schema::parse_stored(other, &stored.text, &self.dependencies(subject, &stored.references).ok()?).ok()
            }
        };
        let canonical =
            schema.as_ref().map_or_else(|| digest(&compact(&stored.text)), |schema| digest(schema.canonical()));
        let foreign =
            schema.filter(|schema| stored.schema_type == SchemaType::Protobuf && schema.canonical() != stored.text);
        let reordered = foreign.map(|schema| digest(&schema.normalized()));
        Some(*stored.fingerprint.get_or_init(|| Fingerprint { canonical, reordered }))
    }
}

pub(super) fn digest(text: &str) -> [u8; 16] {
    Md5::digest(text.as_bytes()).into()
}

/// JSON without white space; any other text as it is.
pub(super) fn compact(text: &str) -> String {
    Document::parse(text).map_or_else(|_| text.to_owned(), |document| document.print())
}

/// MD5 of a schema with all that belongs to it, written as a UUID. Records may name their schema by it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Guid([u8; 16]);

impl Guid {
    pub(super) fn bytes(self) -> [u8; 16] {
        self.0
    }

    pub(super) fn of(text: &str, references: &[Reference], metadata: Option<&Value>, rule_set: Option<&Value>) -> Guid {
        let mut hash = Md5::new();
        hash.update(text.as_bytes());
        for reference in references {
            hash.update(reference.name.as_bytes());
            hash.update(reference.subject.as_bytes());
            hash.update(reference.version.to_be_bytes());
        }
        for part in [metadata, rule_set].into_iter().flatten() {
            hash.update(part.to_string().as_bytes());
        }
        Guid(hash.finalize().into())
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|range| hex::encode(&self.0[range]));
        f.write_str(&groups.join("-"))
    }
}
