//! A schema that a client sends, and the search for it among the stored ones.
//!
//! A stored schema is found even if it would be refused as a new one: another registry may have accepted it.
//!
//! Among the versions of its subject a schema is also found in an equivalent form, as in Confluent's registry. Ids are shared between
//! subjects only by equal text and references.

use stream_types::limits::SCHEMA_BYTES_MAX;

use super::identity::{compact, digest, resolved_digest};
use super::metadata::Attachments;
use super::mode::Mode;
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
    /// Avro only.
    resolved: Option<[u8; 16]>,
    /// Whether the order of its references does not count.
    is_normalized: bool,
    /// What an import stores if the schema cannot be parsed: records name its id all the same.
    imported_text: Option<String>,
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
        let text = match (&self.schema, &self.imported_text) {
            (Err(_), Some(text)) => text.clone(),
            _ => self.schema()?.canonical().to_owned(),
        };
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

        // The other registry may have permanently deleted what a soft-deleted version refers to.
        let is_import = self.mode_of(subject) == Mode::Import && new.id.is_some_and(|id| id > 0);
        let references = match self.pinned(subject, references) {
            Err(_) if is_import => references.to_vec(),
            pinned => pinned?,
        };
        let (dependencies, missing) = match self.dependencies(subject, &references) {
            Err(error) if is_import => (Vec::new(), Err(error)),
            dependencies => (dependencies?, Ok(())),
        };

        let mut schema = Schema::parse(schema_type, text, &dependencies).map_err(|error| match named {
            Some(_) => RegistryError::invalid(error),
            None => RegistryError::invalid(format!("{error}; without schemaType it is read as Avro")),
        });
        let validity = schema.as_ref().map(|_| ()).map_err(Clone::clone);
        let parse_stored = |text: &str| Schema::parse_stored(schema_type, text, &dependencies);
        if schema_type == SchemaType::Avro {
            schema = schema.or_else(|error| parse_stored(text).map_err(|_| error));
        }
        let is_normalized = normalize || self.normalizes(subject);
        if is_normalized {
            schema = schema.and_then(|schema| parse_stored(&schema.normalized()).map_err(RegistryError::invalid));
        }
        let schema = missing.and(schema);

        let canonical = schema.as_ref().map_or_else(|_| digest(&compact(text)), |schema| digest(schema.canonical()));
        let parsed_as = |wanted: SchemaType| schema.as_ref().ok().filter(|_| schema_type == wanted);
        let normalized = parsed_as(SchemaType::Protobuf).map(|schema| digest(&schema.normalized()));
        let resolved = parsed_as(SchemaType::Avro).and_then(|_| resolved_digest(text, &dependencies));
        let is_storable = is_import && !text.trim().is_empty() && text.len() <= SCHEMA_BYTES_MAX;
        Ok(Candidate {
            schema_type,
            references,
            attachments: Attachments { metadata, rule_set },
            schema,
            validity,
            canonical,
            normalized,
            resolved,
            is_normalized,
            imported_text: is_storable.then(|| text.clone()),
        })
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
                    let likeness = self
                        .likeness(subject, candidate, stored)
                        .or_else(|| self.is_equivalent(subject, candidate, stored).then_some(Likeness::Equivalent))?;
                    attachments.select(stored).then_some((likeness, Match { number: *number, id: version.id, stored }))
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
        self.text_likeness(subject, candidate, stored)
    }

    /// Whether it is the stored schema in another spelling, or without its references.
    fn is_equivalent(&self, subject: &Subject, candidate: &Candidate, stored: &Stored) -> bool {
        let targets = |references: &[Reference]| {
            let mut targets = Vec::new();
            for reference in references {
                let (subject, number, _) = self.referred(subject, reference).ok()?;
                targets.push((reference.name.clone(), subject, number));
            }
            if candidate.is_normalized {
                targets.sort();
                targets.dedup();
            }
            Some(targets)
        };
        if stored.schema_type != candidate.schema_type
            || (!candidate.references.is_empty()
                && targets(&candidate.references).is_none_or(|own| Some(own) != targets(&stored.references)))
        {
            return false;
        }

        // A schema that lacks a reference which it needs is invalid, whatever its text.
        match candidate.resolved {
            Some(resolved) => self.resolved_digest_of(subject, stored) == Some(resolved),
            None => candidate.schema.is_ok() && self.text_likeness(subject, candidate, stored).is_some(),
        }
    }

    fn text_likeness(&self, subject: &Subject, candidate: &Candidate, stored: &Stored) -> Option<Likeness> {
        let fingerprint = self.fingerprint(subject, stored);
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
    Equivalent,
}
