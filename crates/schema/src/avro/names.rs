//! Names of types, with and without their namespaces.

use std::collections::HashMap;

use super::{Type, TypeId};
use crate::document::Document;
use crate::error::SchemaError;

/// Longest name with its namespace, which all inner types have too (bytes).
const NAME_BYTES_MAX: usize = 1000;

/// The types that have no name of the user's.
pub(super) const PRIMITIVES: &[(&str, Type)] = &[
    ("null", Type::Null),
    ("boolean", Type::Boolean),
    ("int", Type::Int),
    ("long", Type::Long),
    ("float", Type::Float),
    ("double", Type::Double),
    ("bytes", Type::Bytes),
    ("string", Type::String),
];

/// The types that have been defined so far.
#[derive(Debug, Default)]
pub(super) struct Names {
    known: HashMap<String, TypeId>,
}

impl Names {
    pub(super) fn define(&mut self, full: &str, type_id: TypeId, path: &str) -> Result<(), SchemaError> {
        if self.known.insert(full.to_owned(), type_id).is_some() {
            let problem = format!("{full} is defined twice, and differently; rename one, or use only its name");
            return Err(SchemaError::part(path, problem));
        }
        Ok(())
    }

    /// A name as it is written in a namespace; one that is not there may have none.
    pub(super) fn find(&self, name: &str, namespace: &str) -> Option<(TypeId, String)> {
        [qualified(name, namespace), name.to_owned()]
            .into_iter()
            .find_map(|full| self.known.get(&full).map(|type_id| (*type_id, full)))
    }
}

pub(super) fn qualified(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.trim_start_matches('.').to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

/// The full name that a definition gives, and its namespace.
pub(super) fn defined(document: &Document, namespace: &str, path: &str) -> Result<(String, String), SchemaError> {
    let Some(name) = document.get("name").and_then(Document::text) else {
        return Err(SchemaError::part(path, "a type of this kind needs a name: add \"name\""));
    };
    let given = document.get("namespace").and_then(Document::text);
    let full = qualified(name, given.unwrap_or(namespace));
    if full.len() > NAME_BYTES_MAX {
        return Err(SchemaError::Names);
    }
    if is_primitive(&full) {
        return Err(SchemaError::part(path, format!("{full} is the name of an Avro type; choose another")));
    }
    let namespace = full.rsplit_once('.').map_or("", |(namespace, _)| namespace).to_owned();
    Ok((full, namespace))
}

pub(super) fn is_primitive(name: &str) -> bool {
    PRIMITIVES.iter().any(|(primitive, _)| *primitive == name)
}

/// Whether a type of this kind has a name of its own.
pub(super) fn is_definition(kind: &str) -> bool {
    matches!(kind, "record" | "error" | "enum" | "fixed")
}

pub(super) fn is_name(name: &str) -> bool {
    let mut characters = name.chars();
    characters.next().is_some_and(|first| first.is_ascii_alphabetic() || first == '_')
        && characters.all(|next| next.is_ascii_alphanumeric() || next == '_')
}

pub(super) fn not_a_name(name: &str) -> String {
    let name: String = name.chars().take(100).collect();
    format!("{name:?} is not a valid name; use letters, digits and _, and do not begin with a digit")
}
