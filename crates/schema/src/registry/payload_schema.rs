//! Which schema of a subject describes a payload.

use super::{Registry, RegistryError, Subject};
use crate::{Named, Schema, SchemaType};

impl Registry {
    /// The id of the schema that a payload of this subject is validated and decoded with; none where the subject has no such schema.
    #[must_use]
    pub fn payload_schema(&self, subject: &Subject, named: Named) -> Option<i32> {
        let context = self.contexts.get(subject.context())?;
        // What was written before a version was deleted stays good.
        let is_used = |id: &i32| context.is_used_by(*id, subject);
        match named {
            Named::No => {
                self.versions(subject)?.values().rfind(|version| !version.is_deleted).map(|version| version.id)
            }
            Named::Id(id) => Some(id).filter(is_used),
            Named::Guid(guid) => context.ids_with_guid(guid).find(is_used),
        }
    }

    /// The type of an id's schema in the subject's context.
    #[must_use]
    pub fn schema_type(&self, subject: &Subject, id: i32) -> Option<SchemaType> {
        self.stored(subject.context(), id).map(|stored| stored.schema_type)
    }

    /// The schema of an id in the subject's context.
    ///
    /// # Errors
    /// When it is not there, or cannot be read by this version.
    pub fn schema(&self, subject: &Subject, id: i32) -> Result<Schema, RegistryError> {
        let stored = self.stored(subject.context(), id).ok_or_else(RegistryError::no_schema)?;
        self.parsed(subject, stored)
    }
}
