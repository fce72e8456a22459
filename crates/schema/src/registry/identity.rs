//! What makes two schemas the same.

use std::fmt;

use md5::{Digest, Md5};
use serde_json::Value;

use super::{Reference, Registry, Stored, Subject};
use crate::avro::AvroSchema;
use crate::document::Document;
use crate::{Dependency, Schema, SchemaType};

/// Identifies what a text means, however the registry that stored it prints schemas.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fingerprint {
    /// Of the text as this registry prints it; of the text itself if it cannot be parsed.
    pub(super) canonical: [u8; 16],
    /// Of the normalized text, for Protobuf that another registry printed: Confluent's moves each `oneof` behind the other fields.
    pub(super) reordered: Option<[u8; 16]>,
}

impl Registry {
    pub(super) fn fingerprint(&self, subject: &Subject, stored: &Stored) -> Fingerprint {
        if let Some(fingerprint) = stored.fingerprint.get() {
            return *fingerprint;
        }
        let schema = match stored.schema_type {
            // Its canonical text needs no compilation.
            SchemaType::Json => None,
            other => {
                let Ok(dependencies) = self.dependencies(subject, &stored.references) else {
                    // Not cached: the reference may still be imported.
                    return Fingerprint { canonical: digest(&compact(&stored.text)), reordered: None };
                };
                Schema::parse_stored(other, &stored.text, &dependencies).ok()
            }
        };
        let canonical =
            schema.as_ref().map_or_else(|| digest(&compact(&stored.text)), |schema| digest(schema.canonical()));
        let foreign =
            schema.filter(|schema| stored.schema_type == SchemaType::Protobuf && schema.canonical() != stored.text);
        let reordered = foreign.map(|schema| digest(&schema.normalized()));
        *stored.fingerprint.get_or_init(|| Fingerprint { canonical, reordered })
    }

    /// The [`resolved_digest`] of a stored Avro schema; none while a reference is missing.
    pub(super) fn resolved_digest_of(&self, subject: &Subject, stored: &Stored) -> Option<[u8; 16]> {
        if let Some(digest) = stored.resolved_digest.get() {
            return *digest;
        }
        let dependencies = self.dependencies(subject, &stored.references).ok()?;
        *stored.resolved_digest.get_or_init(|| resolved_digest(&stored.text, &dependencies))
    }
}

/// Identifies an Avro schema with its references written out, however it is spelled; none if it cannot be parsed.
pub(super) fn resolved_digest(text: &str, dependencies: &[Dependency]) -> Option<[u8; 16]> {
    AvroSchema::resolved(text, dependencies).ok().map(|schema| digest(&schema.identity()))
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
