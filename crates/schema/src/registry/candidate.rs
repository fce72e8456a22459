//! A schema that a client sends, and the search for it among the stored ones.
//!
//! A stored schema is found even if it would be refused as a new one: another registry may have accepted it.

use super::identity::{compact, digest};
use super::metadata::Attachments;
use super::{NewSchema, Reference, Registry, RegistryError, Stored, Subject, VersionChoice};
use crate::{Schema, SchemaType};

/// The schema of a request.
pub(super) struct Candidate {
    schema_type: SchemaType,
    references: Vec<Reference>,
    pub(super) attachments: Attachments,
    /// Parsed as leniently as stored schemas are.
    schema: Result<Schema, RegistryError>,
    /// Whether it is valid as a new schema.
    validity: Result<(), RegistryError>,
    canonical: [u8; 16],
    /// Protobuf only.
    normalized: Option<[u8; 16]>,
}

/// A version that has the candidate's schema.
pub(super) struct Match<'a> {
    pub(super) number: i32,
    pub(super) id: i32,
    pub(super) stored: &'a Stored,
}

impl Candidate {
    pub(super) fn schema(&self) -> Result<&Schema, RegistryError> {
        self.schema.as_ref().map_err(Clone::clone)
    }

    pub(super) fn to_stored(&self) -> Result<Stored, RegistryError> {
        let Attachments { metadata, rule_set } = self.attachments.clone();
        let text = self.schema()?.canonical().to_owned();
        Ok(Stored::new(self.schema_type, text, self.references.clone(), metadata, rule_set))
    }
}

impl Registry {
    pub(super) fn candidate(
        &self,
        subject: &Subject,
        new: &NewSchema,
        normalize: bool,
    ) -> Result<Candidate, RegistryError> {
        let [metadata, rule_set] =
            [&new.metadata, &new.rule_set].map(|part| part.clone().filter(|part| !part.is_null()));
        let keeps_text = new.schema.trim().is_empty() && (metadata.is_some() || rule_set.is_some());
        let (named, text, references) = match self.latest(subject).filter(|_| keeps_text) {
            Some(latest) => (Some(latest.schema_type.as_str()), &latest.text, latest.references.as_slice()),
            None => (new.schema_type.as_deref(), &new.schema, new.references.as_deref().unwrap_or_default()),
        };
        let named = named.filter(|name| !name.is_empty());
        let schema_type = named.map_or(Ok(SchemaType::Avro), str::parse).map_err(RegistryError::invalid)?;
        let references = self.pinned(subject, references)?;
        let dependencies = self.dependencies(subject, &references)?;
        let mut schema = Schema::parse(schema_type, text, &dependencies).map_err(|error| match named {
            Some(_) => RegistryError::invalid(error),
            None => RegistryError::invalid(format!("{error}; without schemaType it is read as Avro")),
        });
        let validity = schema.as_ref().map(|_| ()).map_err(Clone::clone);
        let parse_stored = |text: &str| Schema::parse_stored(schema_type, text, &dependencies);
        if schema_type == SchemaType::Avro {
            schema = schema.or_else(|error| parse_stored(text).map_err(|_| error));
        }
        if normalize || self.normalizes(subject) {
            schema = schema.and_then(|schema| parse_stored(&schema.normalized()).map_err(RegistryError::invalid));
        }
        let canonical = schema.as_ref().map_or_else(|_| digest(&compact(text)), |schema| digest(schema.canonical()));
        let protobuf = schema.as_ref().ok().filter(|_| schema_type == SchemaType::Protobuf);
        let normalized = protobuf.map(|schema| digest(&schema.normalized()));
        let attachments = Attachments { metadata, rule_set };
        Ok(Candidate { schema_type, references, attachments, schema, validity, canonical, normalized })
    }

    /// The schema of the newest version that is not deleted.
    pub(super) fn latest(&self, subject: &Subject) -> Option<&Stored> {
        let (_, version) = self.version(subject, VersionChoice::Latest, false).ok()?;
        self.stored(subject.context(), version.id).map(|stored| &**stored)
    }

    /// The newest eligible version with the candidate's schema, and its own attachments or else those that it inherits.
    pub(super) fn find_version(
        &self,
        subject: &Subject,
        candidate: &Candidate,
        inherits_from: Option<&Stored>,
        is_eligible: impl Fn(i32, &super::Version) -> bool,
    ) -> Option<Match<'_>> {
        let versions = self.versions(subject)?;
        [&candidate.attachments, &candidate.attachments.inheriting(inherits_from, None)].into_iter().find_map(
            |attachments| {
                let eligible = versions.iter().rev().filter(|(number, version)| is_eligible(**number, version));
                let matches = eligible.filter_map(|(number, version)| {
                    let stored = self.stored(subject.context(), version.id)?;
                    let likeness = self.likeness(subject, candidate, stored).filter(|_| attachments.select(stored))?;
                    Some((likeness, Match { number: *number, id: version.id, stored }))
                });
                matches.min_by_key(|(likeness, _)| *likeness).map(|(_, found)| found)
            },
        )
    }

    /// The id under which the subject's context has the candidate.
    pub(super) fn find_id(&self, subject: &Subject, candidate: &Candidate) -> Option<i32> {
        let matches = self.contexts.get(subject.context())?.schemas().filter_map(|(id, stored)| {
            Some((self.likeness(subject, candidate, stored).filter(|_| candidate.attachments.equal(stored))?, id))
        });
        matches.min().map(|(_, id)| id)
    }

    pub(super) fn is_same(&self, subject: &Subject, candidate: &Candidate, stored: &Stored) -> bool {
        self.likeness(subject, candidate, stored).is_some() && candidate.attachments.equal(stored)
    }

    /// Refuses an invalid schema, unless the context has it already.
    pub(super) fn check_valid(&self, subject: &Subject, candidate: &Candidate) -> Result<(), RegistryError> {
        let Err(error) = &candidate.validity else { return Ok(()) };
        let mut schemas = self.contexts.get(subject.context()).into_iter().flat_map(|context| context.schemas());
        if schemas.any(|(_, stored)| self.likeness(subject, candidate, stored).is_some()) {
            Ok(())
        } else {
            Err(error.clone())
        }
    }

    fn likeness(&self, subject: &Subject, candidate: &Candidate, stored: &Stored) -> Option<Likeness> {
        if stored.schema_type != candidate.schema_type || stored.references != candidate.references {
            return None;
        }
        let fingerprint = self.fingerprint(subject, stored)?;
        if fingerprint.canonical == candidate.canonical {
            return Some(Likeness::Canonical);
        }
        (fingerprint.reordered? == candidate.normalized?).then_some(Likeness::Reordered)
    }
}

/// How a stored text equals a candidate; the closer match first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Likeness {
    Canonical,
    Reordered,
}
