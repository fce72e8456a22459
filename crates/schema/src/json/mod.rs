//! JSON Schema, drafts 4 to 2020-12.

mod backtracking;
mod compatibility;
mod extent;
mod field;
mod narrower;
mod outline;
mod references;
mod scalar;
mod validate;

use jsonschema::Draft;
use serde_json::Value;

use self::extent::Extent;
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
        let named = draft_of(&document)?;
        let draft = named.unwrap_or_default();
        let (whole, schemas) = references::join(&document, dependencies, draft)?;
        let extent = Extent::of(&whole)?;
        let linear = backtracking::without_backtracking(&whole);
        let mut schema = JsonSchema { document, whole, draft, schemas, extent };
        if let Err(error) = JsonValidator::new(&linear, draft, extent) {
            // Who names no draft may write as people did before the newest one.
            schema.draft = Draft::Draft7;
            if named.is_some() || JsonValidator::new(&linear, schema.draft, extent).is_err() {
                return Err(error);
            }
        }
        Ok(schema)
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

/// What `$schema` names.
fn draft_of(document: &Document) -> Result<Option<Draft>, SchemaError> {
    let Some(name) = document.get("$schema") else { return Ok(None) };
    let name = name.text().unwrap_or_default();
    let version = name.trim_end_matches('#').trim_start_matches("https://").trim_start_matches("http://");
    match version {
        "json-schema.org/draft-04/schema" => Ok(Some(Draft::Draft4)),
        "json-schema.org/draft-06/schema" => Ok(Some(Draft::Draft6)),
        "json-schema.org/draft-07/schema" => Ok(Some(Draft::Draft7)),
        "json-schema.org/draft/2019-09/schema" => Ok(Some(Draft::Draft201909)),
        "json-schema.org/draft/2020-12/schema" | "json-schema.org/schema" => Ok(Some(Draft::Draft202012)),
        _ => {
            let problem = format!("{name:?} is not a known draft; write https://json-schema.org/draft/2020-12/schema");
            Err(SchemaError::part("/$schema", problem))
        }
    }
}
