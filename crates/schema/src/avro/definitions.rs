//! Puts the definition of each named type at its first use, and its name everywhere else.
//!
//! Java's parser lets a name precede its definition, and lets several files define one type alike. `parse.rs` sees neither. Moving the
//! definitions of the references into the schema is the same job, and gives the resolved schema.

use std::cell::OnceCell;
use std::collections::{HashMap, HashSet};

use serde_json::Value;
use stream_types::limits::SCHEMA_DEPTH_MAX;

use super::identity::{Detail, essence};
use super::names::{defined, is_definition, is_primitive, qualified};
use crate::document::Document;
use crate::error::SchemaError;

/// The named types of some documents. A malformed part is left as it is, for the parser to report.
#[derive(Default)]
pub(super) struct Definitions<'a> {
    /// By full name.
    first: HashMap<String, First<'a>>,
    /// The names whose definitions have been placed.
    placed: HashSet<String>,
    /// Documents that were added.
    documents: usize,
    /// The number of the document whose text is being placed.
    source: usize,
}

/// The first definition of a name.
struct First<'a> {
    definition: &'a Document,
    /// The namespace around it.
    around: String,
    /// The number of its document.
    source: usize,
    /// Kept, because any number of short definitions may be compared with a long one.
    essence: OnceCell<Value>,
}

impl<'a> Definitions<'a> {
    /// Makes the types of a document available.
    pub(super) fn add(&mut self, document: &'a Document) {
        self.documents += 1;
        let source = self.documents;
        each_definition(document, "", &mut |full, definition, namespace| {
            let first = || First { definition, around: namespace.to_owned(), source, essence: OnceCell::new() };
            self.first.entry(full).or_insert_with(first);
        });
    }

    /// The document that was added last, with the definition of every type that it uses and no earlier call has placed.
    pub(super) fn arrange(&mut self, document: &Document) -> Result<Document, SchemaError> {
        self.source = self.documents;
        self.place(document, "", 0)
    }

    fn place(&mut self, document: &Document, namespace: &str, depth: usize) -> Result<Document, SchemaError> {
        // A chain of short definitions can nest deeper than any text may.
        if depth > 2 * SCHEMA_DEPTH_MAX {
            return Err(SchemaError::Depth);
        }

        if let Some(first) = self.unplaced(document, namespace) {
            let (definition, around, source) = (first.definition, first.around.clone(), first.source);
            let inner = defined(definition, &around, "")?.1;
            let outer_source = std::mem::replace(&mut self.source, source);
            let mut placed = self.place(definition, &around, depth)?;
            self.source = outer_source;

            if let Document::Map(entries) = &mut placed {
                entries.retain(|(key, _)| key != "namespace");
                entries.push(("namespace".to_owned(), Document::Text(inner)));
            }
            return Ok(placed);
        }

        let mut inner = namespace.to_owned();
        if let Some((full, own)) = definition_of(document, namespace) {
            if !self.placed.insert(full.clone()) && self.repeats(document, namespace) {
                return Ok(Document::Text(full));
            }
            inner = own;
        }

        match document {
            Document::List(branches) => {
                let branches = branches.iter().map(|branch| self.place(branch, namespace, depth + 1));
                Ok(Document::List(branches.collect::<Result<_, _>>()?))
            }
            Document::Map(_) => match inner_key(document) {
                Some("fields") => {
                    with_member(document, "fields", |fields| self.place_fields(fields, &inner, depth + 1))
                }
                Some(key) => with_member(document, key, |of| self.place(of, namespace, depth + 1)),
                None => Ok(document.clone()),
            },
            other => Ok(other.clone()),
        }
    }

    fn place_fields(&mut self, fields: &Document, namespace: &str, depth: usize) -> Result<Document, SchemaError> {
        let Document::List(fields) = fields else { return Ok(fields.clone()) };
        let fields = fields.iter().map(|field| with_member(field, "type", |of| self.place(of, namespace, depth + 2)));
        Ok(Document::List(fields.collect::<Result<_, _>>()?))
    }

    /// The definition that a name stands for, if this is its first use.
    fn unplaced(&self, document: &Document, namespace: &str) -> Option<&First<'a>> {
        let name = used_name(document)?;
        let meanings = [qualified(name, namespace), name.to_owned()];

        // A type of this namespace from an earlier document hides one without a namespace, even before it is placed.
        let hides = self.first.get(&meanings[0]).is_some_and(|first| first.source < self.source);
        let meanings = if hides { &meanings[..1] } else { &meanings[..] };

        if meanings.iter().any(|full| self.placed.contains(full)) {
            return None;
        }
        meanings.iter().find_map(|full| self.first.get(full))
    }

    /// Whether a definition, and each one inside it, says what the first of its name says.
    fn repeats(&self, document: &Document, namespace: &str) -> bool {
        let mut is_alike = true;
        each_definition(document, namespace, &mut |full, definition, namespace| {
            is_alike &= self.first.get(&full).is_some_and(|first| {
                let expected = first.essence.get_or_init(|| essence(first.definition, &first.around, Detail::Data));
                *expected == essence(definition, namespace, Detail::Data)
            });
        });
        is_alike
    }
}

/// The full name and the namespace of a record, enum or fixed.
pub(super) fn definition_of(document: &Document, namespace: &str) -> Option<(String, String)> {
    let kind = document.get("type")?.text()?;
    is_definition(kind).then(|| defined(document, namespace, "").ok()).flatten()
}

/// The named type that `"Name"` or `{"type": "Name"}` uses.
pub(super) fn used_name(document: &Document) -> Option<&str> {
    if let Document::Text(name) = document {
        return (!is_primitive(name)).then_some(name);
    }
    let name = document.get("type")?.text()?;
    (!is_primitive(name) && !is_definition(name) && !matches!(name, "array" | "map")).then_some(name)
}

/// The member of a type that holds other types.
fn inner_key(document: &Document) -> Option<&'static str> {
    match document.get("type")?.text() {
        Some("record" | "error") => Some("fields"),
        Some("array") => Some("items"),
        Some("map") => Some("values"),
        Some(_) => None,
        None => Some("type"),
    }
}

/// Visits each definition with its full name and the namespace around it, from the outside in.
fn each_definition<'a>(document: &'a Document, namespace: &str, visit: &mut impl FnMut(String, &'a Document, &str)) {
    if let Document::List(branches) = document {
        return branches.iter().for_each(|branch| each_definition(branch, namespace, visit));
    }

    let mut inner = namespace.to_owned();
    if let Some((full, own)) = definition_of(document, namespace) {
        visit(full, document, namespace);
        inner = own;
    }

    match inner_key(document).and_then(|key| Some((key, document.get(key)?))) {
        Some(("fields", Document::List(fields))) => {
            fields.iter().filter_map(|field| field.get("type")).for_each(|of| each_definition(of, &inner, visit));
        }
        Some((_, of)) => each_definition(of, &inner, visit),
        None => {}
    }
}

/// A copy of an object with one member changed.
fn with_member(
    document: &Document,
    key: &str,
    mut change: impl FnMut(&Document) -> Result<Document, SchemaError>,
) -> Result<Document, SchemaError> {
    let Document::Map(entries) = document else { return Ok(document.clone()) };
    let mut copy = Vec::with_capacity(entries.len());
    for (name, value) in entries {
        copy.push((name.clone(), if name == key { change(value)? } else { value.clone() }));
    }
    Ok(Document::Map(copy))
}

#[cfg(test)]
mod tests {
    use crate::Dependency;
    use crate::avro::AvroSchema;

    #[test]
    fn a_resolved_name_prefers_the_reference_in_its_namespace() {
        let text = r#"{"type": "fixed", "name": "shop.Id", "size": 4}"#.to_owned();
        let dependencies = [Dependency { name: "shop.Id".to_owned(), text }];
        let schema = r#"[{"type": "fixed", "name": "Id", "size": 8},
            {"type": "record", "name": "shop.Order", "fields": [{"name": "id", "type": "Id"}]}]"#;

        let resolved = AvroSchema::resolved(schema, &dependencies).expect("a schema").canonical();
        assert!(resolved.contains(r#""size":4"#), "{resolved}");
    }
}
