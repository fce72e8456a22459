//! Copying and deleting a group's offsets.

use maud::html;

use super::{Form, Inputs, optional, required};
use crate::address::path;
use crate::api::{CONFIRM, EXECUTE, Route};
use crate::fields::Fields;

/// A change of committed offsets, or of a share group's start offsets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OffsetsChange {
    /// Commits a group's offsets for another group.
    Copy {
        /// The source.
        group: String,
        /// The group that gets them; it need not exist.
        target: String,
        /// None for all topics.
        topic: Option<String>,
    },
    /// Deletes a group's offsets in one topic.
    Delete {
        /// The group.
        group: String,
        /// The topic.
        topic: String,
    },
}

pub(super) const ROUTES: &[Route] = &[
    Route::change(
        "copyOffsets",
        "/groups/{group}/copy-offsets",
        "Copies a group's offsets to a new group, or to one without active members.",
        &[("target", "string", "The group that gets them."), ("topic", "string", "Only this topic."), CONFIRM, EXECUTE],
    ),
    Route::change(
        "deleteOffsets",
        "/groups/{group}/delete-offsets",
        "Deletes a group's offsets in a topic that it no longer consumes.",
        &[("topic", "string", "The topic."), CONFIRM, EXECUTE],
    ),
];

impl OffsetsChange {
    pub(crate) fn verb(&self) -> &'static str {
        match self {
            OffsetsChange::Copy { .. } => "Copy the offsets",
            OffsetsChange::Delete { .. } => "Delete the offsets",
        }
    }

    pub(crate) fn home(&self) -> String {
        let (OffsetsChange::Copy { group, .. } | OffsetsChange::Delete { group, .. }) = self;
        path(&["groups", group])
    }

    pub(crate) fn confirmation(&self, warns: bool) -> Option<&str> {
        match self {
            OffsetsChange::Copy { target, .. } => warns.then_some(target),
            OffsetsChange::Delete { group, .. } => Some(group),
        }
    }
}

pub(super) fn parse(group: &str, verb: &str, fields: &Fields) -> Result<Option<OffsetsChange>, String> {
    let group = group.to_owned();
    Ok(Some(match verb {
        "copy-offsets" => {
            OffsetsChange::Copy { group, target: required(fields, "target")?, topic: optional(fields, "topic") }
        }
        "delete-offsets" => OffsetsChange::Delete { group, topic: required(fields, "topic")? },
        _ => return Ok(None),
    }))
}

pub(super) fn form(group: &str, verb: &str, inputs: Inputs<'_>) -> Option<Form> {
    let (title, inputs) = match verb {
        "copy-offsets" => {
            let target = inputs.required("target", "Target group", "a new group, or one without active members");
            ("Copy offsets", html! { (target) (inputs.optional("topic", "Topic", "", "all with committed offsets")) })
        }
        "delete-offsets" => {
            ("Delete offsets", inputs.required("topic", "Topic", "one that the group no longer consumes"))
        }
        _ => return None,
    };
    Some(Form { title, trail: Some((path(&["groups", group]), group.to_owned())), inputs })
}
