//! Deleting: first softly, so that it can be read on, then for good.

use serde_json::Value;

use super::{Decision, Registry, RegistryError, SchemaRecord, Subject, VersionChoice, record};

impl Registry {
    pub(super) fn delete_subject(&self, subject: &Subject, permanent: bool) -> Result<Decision, RegistryError> {
        self.check_takes_changes(subject)?;
        let versions = self.versions(subject).ok_or_else(|| RegistryError::no_subject(subject))?;
        let has_live = versions.values().any(|version| !version.is_deleted);
        let numbers: Vec<i32> = match (permanent, has_live) {
            (true, true) => {
                let message = format!("Subject '{subject}' was not deleted first before being permanently deleted");
                return Err(RegistryError::new(40405, message));
            }
            (false, false) => {
                let message = format!("Subject '{subject}' was soft deleted. Set permanent=true to delete permanently");
                return Err(RegistryError::new(40404, message));
            }
            (true, false) => versions.keys().copied().collect(),
            (false, true) => {
                versions.iter().filter(|(_, version)| !version.is_deleted).map(|(number, _)| *number).collect()
            }
        };
        for number in &numbers {
            self.check_unused(subject, *number)?;
        }
        let mut records = if permanent {
            self.tombstones(subject, &numbers)
        } else {
            vec![record::delete_subject(subject, numbers.last().copied().unwrap_or_default())]
        };
        // What was set for the subject goes with it.
        let scope = Some(subject.clone());
        if self.configs.contains_key(&scope) {
            records.push(record::config(Some(subject), None));
        }
        if self.modes.contains_key(&scope) {
            records.push(record::mode(Some(subject), None));
        }
        Ok(Decision { records, answer: numbers.into() })
    }

    pub(super) fn delete_version(
        &self,
        subject: &Subject,
        choice: VersionChoice,
        permanent: bool,
    ) -> Result<Decision, RegistryError> {
        self.check_takes_changes(subject)?;
        let (number, version) = self.version(subject, choice, true)?;
        self.check_unused(subject, number)?;
        let records = match (permanent, version.is_deleted) {
            (true, false) => {
                let message = format!(
                    "Subject '{subject}' Version {number} was not deleted first before being permanently deleted"
                );
                return Err(RegistryError::new(40407, message));
            }
            (false, true) => {
                let message = format!(
                    "Subject '{subject}' Version {number} was soft deleted. Set permanent=true to delete permanently"
                );
                return Err(RegistryError::new(40406, message));
            }
            (true, true) => self.tombstones(subject, &[number]),
            (false, false) => {
                let stored = self.stored(subject.context(), version.id).ok_or_else(RegistryError::no_schema)?;
                vec![record::schema(&version.key, subject, number, version.id, stored, true)]
            }
        };
        Ok(Decision { records, answer: Value::from(number) })
    }

    /// Deletes versions for good. Compaction may take away the record with the highest id: it is noted elsewhere first.
    fn tombstones(&self, subject: &Subject, numbers: &[i32]) -> Vec<SchemaRecord> {
        let ids = self.contexts.iter().map(|(name, context)| (&**name, context.id_max));
        let versions = self.versions(subject).into_iter().flatten();
        let gone = versions.filter(|(number, _)| numbers.binary_search(number).is_ok());
        let tombstones = gone.map(|(_, version)| record::tombstone(&version.key));
        // The record of the subject's soft deletion would outlive every compaction.
        let is_last = self.versions(subject).is_some_and(|versions| versions.len() == numbers.len());
        let soft_deletion = is_last.then(|| record::tombstone(&record::delete_subject(subject, 0).key));
        std::iter::once(record::highest_ids(ids, self.id_floor)).chain(tombstones).chain(soft_deletion).collect()
    }
}
