//! Whether a schema fits those that its subject has.

use serde_json::{Value, json};

use super::config::Level;
use super::{NewSchema, Registry, RegistryError, Subject, VersionChoice};
use crate::Schema;

impl Registry {
    /// What is in the way of a schema as the next version of a subject, each in one sentence.
    pub(super) fn differences(&self, subject: &Subject, new: &Schema) -> Result<Vec<String>, RegistryError> {
        let (_, level) = self.level_of(subject);
        let numbers = self.live_numbers(subject);
        let compared = if level.transitive { numbers } else { numbers.into_iter().rev().take(1).collect() };
        self.differences_from(subject, new, level, &compared)
    }

    fn live_numbers(&self, subject: &Subject) -> Vec<i32> {
        let versions = self.versions(subject).into_iter().flatten();
        versions.filter(|(_, version)| !version.is_deleted).map(|(number, _)| *number).collect()
    }

    fn differences_from(
        &self,
        subject: &Subject,
        new: &Schema,
        level: Level,
        numbers: &[i32],
    ) -> Result<Vec<String>, RegistryError> {
        let policy = self.policy_of(subject);
        let mut messages = Vec::new();
        if !level.backward && !level.forward {
            return Ok(messages);
        }
        for number in numbers.iter().rev() {
            let version = self.version(subject, VersionChoice::Number(*number), false)?.1;
            let stored = self.stored(subject.context(), version.id).ok_or_else(RegistryError::no_schema)?;
            let old = match self.parsed(subject, stored) {
                Ok(old) => old,
                // The new schema is not at fault, but nothing shows that it is compatible.
                Err(error) => {
                    let advice = "set the compatibility level to NONE to register without a check";
                    return Ok(vec![format!("version {number} cannot be compared ({error}); {advice}")]);
                }
            };
            let ways = [
                (level.backward, new, &old, format!("the new schema cannot read what version {number} wrote")),
                (level.forward, &old, new, format!("version {number} cannot read what the new schema writes")),
            ];
            for (_, reader, writer, what) in ways.into_iter().filter(|(counts, ..)| *counts) {
                let found = reader.can_read(writer, policy).err().into_iter().flatten();
                messages.extend(found.map(|difference| format!("{what}: {}: {}", difference.path, difference.message)));
            }
            if !messages.is_empty() {
                break;
            }
        }
        Ok(messages)
    }

    pub(super) fn read_compatible(
        &self,
        subject: &Subject,
        version: Option<VersionChoice>,
        schema: &NewSchema,
        normalize: bool,
        verbose: bool,
    ) -> Result<Value, RegistryError> {
        let candidate = self.candidate(subject, schema, normalize)?;
        self.check_valid(subject, &candidate)?;
        let new = candidate.schema()?;
        let messages = match version {
            None => self.differences(subject, new)?,
            // A version of a subject that is not there is no obstacle; one that is not there is a mistake.
            Some(VersionChoice::Latest) if self.live_numbers(subject).is_empty() => Vec::new(),
            Some(choice) => {
                let (number, _) = self.version(subject, choice, false)?;
                let (_, level) = self.level_of(subject);
                self.differences_from(subject, new, level, &[number])?
            }
        };
        let mut answer = json!({"is_compatible": messages.is_empty()});
        if verbose {
            answer["messages"] = messages.into();
        }
        Ok(answer)
    }
}
