//! Deleting schemas, and setting a subject's compatibility level.

use super::{Form, Inputs, required};
use crate::Asked;
use crate::address::path;
use crate::api::{CONFIRM, EXECUTE, Route};
use crate::fields::Fields;

/// A change of a subject in the schema registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SubjectChange {
    /// A soft deletion.
    Delete {
        /// The subject.
        subject: String,
        /// None for all versions.
        version: Option<i32>,
    },
    /// Sets the compatibility level.
    Compatibility {
        /// The subject.
        subject: String,
        /// Such as `BACKWARD`.
        level: String,
    },
}

pub(super) const ROUTES: &[Route] = &[
    Route::change(
        "deleteSubject",
        "/schemas/{subject}/delete",
        "Soft-deletes a subject, or one of its versions.",
        &[("version", "integer", "Only this version."), CONFIRM, EXECUTE],
    ),
    Route::change(
        "setCompatibility",
        "/schemas/{subject}/compatibility",
        "Sets a subject's compatibility level.",
        &[("level", "string", "Such as `BACKWARD`, `FULL_TRANSITIVE` or `NONE`."), EXECUTE],
    ),
];

const LEVELS: &[&str] =
    &["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];

impl SubjectChange {
    pub(crate) fn verb(&self) -> &'static str {
        match self {
            SubjectChange::Delete { version: Some(_), .. } => "Delete the version",
            SubjectChange::Delete { .. } => "Delete the subject",
            SubjectChange::Compatibility { .. } => "Set the compatibility",
        }
    }

    pub(crate) fn home(&self) -> String {
        let (SubjectChange::Delete { subject, .. } | SubjectChange::Compatibility { subject, .. }) = self;
        path(&["schemas", subject])
    }
}

pub(super) fn parse(subject: &str, verb: &str, fields: &Fields) -> Result<Option<SubjectChange>, String> {
    let subject = subject.to_owned();
    Ok(Some(match verb {
        "delete" => SubjectChange::Delete { subject, version: fields.number("version")? },
        "compatibility" => SubjectChange::Compatibility { subject, level: required(fields, "level")?.to_uppercase() },
        _ => return Ok(None),
    }))
}

pub(super) fn form(asked: &Asked, subject: &str, verb: &str, inputs: Inputs<'_>) -> Option<Form> {
    let (title, inputs) = match verb {
        "delete" => ("Delete a schema", inputs.optional("version", "Version", "empty for the whole subject", "all")),
        "compatibility" => {
            let mut fields = inputs.0.clone();
            fields.set_default(
                "level",
                asked.visit.console.schema(subject, None, None).unwrap_or_default().compatibility,
            );
            ("Set the compatibility", Inputs(&fields).select("level", "Compatibility level", LEVELS))
        }
        _ => return None,
    };
    Some(Form { title, trail: Some((path(&["schemas", subject]), subject.to_owned())), inputs })
}
