//! New versions.

use std::sync::Arc;

use serde_json::{Value, json};

use super::candidate::{Candidate, Match};
use super::mode::Mode;
use super::read::described;
use super::record;
use super::{Decision, NewSchema, Registry, RegistryError, Stored, Subject, VersionChoice};
use crate::SchemaType;

/// As the `version` of a request: the schema is to be the newest version, even if an older one has it.
const NEWEST: i32 = -1;

impl Registry {
    pub(super) fn register(
        &self,
        subject: &Subject,
        new: &NewSchema,
        normalize: bool,
        force: bool,
    ) -> Result<Decision, RegistryError> {
        if subject.name().is_empty() {
            return Err(RegistryError::new(42208, "The specified subject '' is not a valid subject: it is empty"));
        }
        self.check_takes_changes(subject)?;
        let mut candidate = self.candidate(subject, new, normalize)?;
        let is_import = self.mode_of(subject) == Mode::Import;
        let wanted_id = new.id.filter(|id| *id > 0);
        if let Some(id) = wanted_id.filter(|_| !is_import) {
            let message = format!("Subject {subject} is not in import mode, and so the schema cannot have the id {id}");
            return Err(RegistryError::not_permitted(message));
        }
        let required_number = match new.version {
            Some(NEWEST) => self.version(subject, VersionChoice::Latest, false).ok().map(|(number, _)| number),
            number => number.filter(|number| is_import && *number > 0),
        };
        // An import is stored as it is.
        let previous = self.latest(subject).filter(|_| !is_import);
        let existing = self.find_version(subject, &candidate, previous, |number, version| {
            !version.is_deleted
                && wanted_id.is_none_or(|id| id == version.id)
                && required_number.is_none_or(|required| required == number)
        });
        if let Some(Match { number, id, stored }) = existing {
            return Ok(Decision::nothing(registered(number, id, stored, new)));
        }
        if !is_import {
            self.check_valid(subject, &candidate)?;
        }
        if previous.is_some() && !force {
            let differences = self.differences(subject, candidate.schema()?)?;
            if !differences.is_empty() {
                return Err(self.incompatible(subject, &differences));
            }
        }
        let number = self.next_version(subject, new, is_import)?;
        candidate.attachments = candidate.attachments.inheriting(previous, Some(number));
        let id = match wanted_id {
            Some(id) => self.checked_id(subject, id, &candidate)?,
            None => self.find_id(subject, &candidate).map_or_else(|| self.next_id(subject), Ok)?,
        };
        // A known id keeps its text, and with it its guid.
        let stored = match self.stored(subject.context(), id) {
            Some(known) => Arc::clone(known),
            None => Arc::new(candidate.to_stored()?),
        };
        let records =
            vec![record::schema(&self.version_key(subject, number, id)?, subject, number, id, &stored, false)];
        Ok(Decision { records, answer: registered(number, id, &stored, new) })
    }

    /// The key of the version's record. An import may restore a soft-deleted version, but never gives a version another schema.
    fn version_key(&self, subject: &Subject, number: i32, id: i32) -> Result<Vec<u8>, RegistryError> {
        match self.versions(subject).and_then(|versions| versions.get(&number)) {
            None => Ok(record::schema_key(subject, number)),
            Some(version) if version.id == id => Ok(version.key.to_vec()),
            Some(version) => Err(RegistryError::not_permitted(format!(
                "Version {number} of {subject} already has the schema with id {}; import under another version, or delete it permanently first",
                version.id
            ))),
        }
    }

    fn incompatible(&self, subject: &Subject, differences: &[String]) -> RegistryError {
        let (level, _) = self.level_of(subject);
        let message = format!(
            "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", whose level is {level}: {}",
            differences.join("; ")
        );
        RegistryError::new(409, message)
    }

    /// Deleted versions keep their numbers.
    fn next_version(&self, subject: &Subject, new: &NewSchema, is_import: bool) -> Result<i32, RegistryError> {
        let last = self.versions(subject).and_then(|versions| versions.keys().next_back().copied()).unwrap_or_default();
        match (new.version.filter(|version| *version > 0), last.checked_add(1)) {
            (Some(version), _) if is_import => Ok(version),
            (_, None) => Err(RegistryError::not_permitted(format!(
                "Subject {subject} has the highest possible version, {last}; use another subject"
            ))),
            (Some(version), Some(next)) if version != next => {
                Err(RegistryError::invalid(format!("the next version of {subject} is {next}, not {version}")))
            }
            (_, Some(next)) => Ok(next),
        }
    }

    /// Lower ids are never assigned: one that looks free may belong to a deleted schema that records still name.
    fn next_id(&self, subject: &Subject) -> Result<i32, RegistryError> {
        let last = self.contexts.get(subject.context()).map_or(0, |context| context.id_max).max(self.id_floor);
        last.checked_add(1).ok_or_else(|| {
            RegistryError::not_permitted(format!(
                "No schema id is left after {last}; register in another context, or in IMPORT mode with an unused id"
            ))
        })
    }

    /// An id that somebody brings, if it does not mean something else.
    fn checked_id(&self, subject: &Subject, id: i32, candidate: &Candidate) -> Result<i32, RegistryError> {
        match self.stored(subject.context(), id) {
            Some(known) if !self.is_same(subject, candidate, known) => {
                let message =
                    format!("Overwrite new schema with id {id} is not permitted: it is the id of another schema.");
                Err(RegistryError::not_permitted(message))
            }
            _ => Ok(id),
        }
    }

    pub(super) fn lookup(
        &self,
        subject: &Subject,
        new: &NewSchema,
        normalize: bool,
        deleted: bool,
    ) -> Result<Value, RegistryError> {
        self.version(subject, VersionChoice::Latest, deleted)?;
        let candidate = self.candidate(subject, new, normalize)?;
        match self.find_version(subject, &candidate, self.latest(subject), |_, version| deleted || !version.is_deleted)
        {
            Some(Match { number, id, stored }) => Ok(described(subject, number, id, stored, echoed(stored, new))),
            None => self.check_valid(subject, &candidate).and(Err(RegistryError::no_schema())),
        }
    }

    /// A version that is not deleted, or one that is where that is allowed.
    pub(super) fn version(
        &self,
        subject: &Subject,
        choice: VersionChoice,
        deleted: bool,
    ) -> Result<(i32, &super::Version), RegistryError> {
        let versions = self.versions(subject).ok_or_else(|| RegistryError::no_subject(subject))?;
        let mut seen = versions.iter().filter(|(_, version)| deleted || !version.is_deleted);
        let (number, version) = match choice {
            VersionChoice::Latest => seen.next_back().ok_or_else(|| RegistryError::no_subject(subject))?,
            VersionChoice::Number(number) => {
                if seen.clone().next().is_none() {
                    return Err(RegistryError::no_subject(subject));
                }
                seen.find(|(known, _)| **known == number).ok_or_else(|| RegistryError::no_version(number))?
            }
        };
        Ok((*number, version))
    }
}

/// The text for whoever sent the schema. Clients that send a FileDescriptorProto keep the answer, to read records by it later.
fn echoed(stored: &Stored, new: &NewSchema) -> String {
    let is_base64 = new.schema.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte));
    let is_serialized = stored.schema_type == SchemaType::Protobuf && is_base64 && !new.schema.is_empty();
    if is_serialized { new.schema.clone() } else { stored.text.clone() }
}

fn registered(number: i32, id: i32, stored: &Stored, new: &NewSchema) -> Value {
    let guid = stored.guid.to_string();
    let mut answer = json!({"id": id, "version": number, "guid": guid, "schema": echoed(stored, new)});
    super::read::add_parts(&mut answer, stored);
    answer
}
