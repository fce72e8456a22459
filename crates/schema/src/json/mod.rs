//! JSON Schema, drafts 4 to 2020-12.

mod address;
mod backtracking;
mod compatibility;
mod extent;
mod field;
mod lenient;
mod narrower;
mod outline;
mod pattern;
mod references;
mod scalar;
mod validate;

use jsonschema::Draft;
use serde_json::Value;

use self::extent::Extent;
use self::references::Joined;
use crate::document::Document;
use crate::error::SchemaError;
use crate::schema::Dependency;

pub(crate) use field::KeyCheck;
pub use field::KeyField;
pub use scalar::Scalar;
pub(crate) use validate::JsonValidator;

/// A schema, and the same with everything that it refers to in it.
#[derive(Debug)]
pub(crate) struct JsonSchema {
    document: Document,
    /// All references begin with `#`.
    whole: Value,
    draft: Draft,
    /// Schemas in it, each one once.
    schemas: usize,
    extent: Extent,
}

impl JsonSchema {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency]) -> Result<JsonSchema, SchemaError> {
        let document = Document::parse(text)?;
        if !matches!(document, Document::Map(_) | Document::Bool(_)) {
            return Err(SchemaError::part(
                "",
                "a JSON Schema is an object, as {\"type\": \"object\"}, or true or false",
            ));
        }

        let drafts = drafts_of(&document);
        let mut joined = references::join(&document, dependencies, drafts[0])?;
        pattern::change_patterns(&mut joined.whole, pattern::portable);

        // A schema that is valid as it is in any of its drafts is never repaired.
        let as_written = drafts.iter().find_map(|draft| check(&joined, joined.whole.clone(), *draft).ok());
        let (whole, draft, extent) = match as_written {
            Some(checked) => checked,
            None => {
                let repaired = |draft: Draft| check(&joined, lenient::repaired(&joined.whole, draft), draft);
                repaired(drafts[0])
                    .or_else(|error| drafts.get(1).and_then(|draft| repaired(*draft).ok()).ok_or(error))?
            }
        };

        Ok(JsonSchema { document, whole, draft, schemas: joined.schemas, extent })
    }

    pub(crate) fn check_reference_names(text: &str, dependencies: &[Dependency]) -> Result<(), SchemaError> {
        let document = Document::parse(text)?;
        references::join(&document, dependencies, drafts_of(&document)[0])?.unnamed_reference.map_or(Ok(()), Err)
    }

    pub(crate) fn canonical(&self) -> String {
        self.document.print()
    }

    pub(crate) fn normalized(&self) -> String {
        self.document.sorted().print()
    }

    pub(crate) fn validator(&self) -> Result<JsonValidator, SchemaError> {
        JsonValidator::new(&self.whole, self.draft, self.extent)
    }
}

/// Checks that `whole`, which is all or part of `joined`, is a schema of this draft.
fn check(joined: &Joined, whole: Value, draft: Draft) -> Result<(Value, Draft, Extent), SchemaError> {
    joined.check_references(&whole)?;
    let extent = Extent::of(&whole)?;
    JsonValidator::new(&backtracking::without_backtracking(&whole), draft, extent)?;
    Ok((whole, draft, extent))
}

/// The drafts that a schema may be written in, the preferred one first.
fn drafts_of(document: &Document) -> Vec<Draft> {
    match document.get("$schema").and_then(Document::text) {
        // A schema without a draft may predate the newest one.
        None => vec![Draft::Draft202012, Draft::Draft7],
        Some(name) if without_scheme(name) == "json-schema.org/schema" => vec![Draft::Draft202012, Draft::Draft7],
        // Another meta-schema is never fetched. Confluent's serializers validate such a schema as draft 7.
        Some(name) => vec![known_draft(name).unwrap_or(Draft::Draft7)],
    }
}

fn known_draft(name: &str) -> Option<Draft> {
    match without_scheme(name) {
        "json-schema.org/draft-04/schema" => Some(Draft::Draft4),
        "json-schema.org/draft-06/schema" => Some(Draft::Draft6),
        "json-schema.org/draft-07/schema" => Some(Draft::Draft7),
        "json-schema.org/draft/2019-09/schema" => Some(Draft::Draft201909),
        "json-schema.org/draft/2020-12/schema" => Some(Draft::Draft202012),
        _ => None,
    }
}

fn without_scheme(name: &str) -> &str {
    name.trim_end_matches('#').trim_start_matches("https://").trim_start_matches("http://")
}
