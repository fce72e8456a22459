//! Schemas that others use, and what may not be deleted because of that.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Reference, Registry, RegistryError, Stored, Subject, Version, Versions};
use crate::{Dependency, Schema};

const REFERENCES_MAX: usize = 1_000;

impl Registry {
    pub(super) fn in_context(&self, context: &str) -> impl Iterator<Item = (&Subject, &Arc<Versions>)> {
        let context = context.to_owned();
        self.subjects.iter().filter(move |(subject, _)| subject.context() == context)
    }

    /// What a reference means now, with the number of its version.
    pub(super) fn referred(
        &self,
        from: &Subject,
        reference: &Reference,
    ) -> Result<(Subject, i32, &Version), RegistryError> {
        let missing = || {
            let Reference { name, subject, version } = reference;
            RegistryError::invalid(format!(
                "the reference {name:?} names version {version} of the subject {subject:?}, which is not registered"
            ))
        };
        let subject = from.beside(&reference.subject)?;
        let versions = self.versions(&subject).ok_or_else(missing)?;
        let found = match reference.version {
            -1 => versions.iter().rev().find(|(_, version)| !version.is_deleted),
            number => versions.get_key_value(&number),
        };
        let (number, version) = found.ok_or_else(missing)?;
        Ok((subject, *number, version))
    }

    /// References with the versions that they mean now.
    pub(super) fn pinned(&self, from: &Subject, references: &[Reference]) -> Result<Vec<Reference>, RegistryError> {
        let pin =
            |reference: &Reference| Ok(Reference { version: self.referred(from, reference)?.1, ..reference.clone() });
        references.iter().map(pin).collect()
    }

    /// Everything that the references need, each after what it uses itself.
    pub(super) fn dependencies(
        &self,
        from: &Subject,
        references: &[Reference],
    ) -> Result<Vec<Dependency>, RegistryError> {
        let (mut found, mut names) = (Vec::new(), BTreeSet::new());
        self.collect(from, references, &mut names, &mut found)?;
        Ok(found)
    }

    fn collect(
        &self,
        from: &Subject,
        references: &[Reference],
        names: &mut BTreeSet<String>,
        found: &mut Vec<Dependency>,
    ) -> Result<(), RegistryError> {
        for reference in references {
            if !names.insert(reference.name.clone()) {
                continue;
            }
            if names.len() > REFERENCES_MAX {
                return Err(RegistryError::invalid(format!("it needs more than {REFERENCES_MAX} other schemas")));
            }
            let (subject, _, version) = self.referred(from, reference)?;
            let stored = self.stored(subject.context(), version.id).ok_or_else(RegistryError::no_schema)?;
            // Each name is followed once, so this ends even if imported schemas refer to each other.
            self.collect(&subject, &stored.references, names, found)?;
            found.push(Dependency { name: reference.name.clone(), text: stored.text.clone() });
        }
        Ok(())
    }

    /// A registered schema, read again.
    pub(super) fn parsed(&self, subject: &Subject, stored: &Stored) -> Result<Schema, RegistryError> {
        let dependencies = self.dependencies(subject, &stored.references)?;
        Schema::parse_stored(stored.schema_type, &stored.text, &dependencies).map_err(RegistryError::invalid)
    }

    /// Ids of the schemas that use this version; with `deleted`, soft-deleted ones too.
    pub(super) fn referenced_by(&self, subject: &Subject, number: i32, deleted: bool) -> BTreeSet<i32> {
        let mut ids = BTreeSet::new();
        for (from, versions) in self.in_context(subject.context()) {
            for version in versions.values().filter(|version| deleted || !version.is_deleted) {
                let Some(stored) = self.stored(from.context(), version.id) else { continue };
                let uses = |reference: &Reference| {
                    reference.version == number && from.beside(&reference.subject).is_ok_and(|named| named == *subject)
                };
                if stored.references.iter().any(uses) {
                    ids.insert(version.id);
                }
            }
        }
        ids
    }

    /// # Errors
    /// When others use the version.
    pub(super) fn check_unused(&self, subject: &Subject, number: i32) -> Result<(), RegistryError> {
        let ids = self.referenced_by(subject, number, false);
        if ids.is_empty() {
            return Ok(());
        }
        let ids: Vec<String> = ids.iter().take(10).map(ToString::to_string).collect();
        let message = format!(
            "One or more references exist to version {number} of the subject {subject}: from the schemas with the ids {}; delete those first",
            ids.join(", ")
        );
        Err(RegistryError::new(42206, message))
    }
}
