//! A schema of the registry that must exist, whatever its subject. Most are declared with their topic instead.

use std::collections::BTreeSet;

use crate::error::CatalogError;
use crate::fields::{Fields, list, text};
use crate::topic::{Compatibility, compatibility};
use crate::yaml::{Node, Position};

/// The registry's names for the languages of schemas.
const TYPES: [&str; 3] = ["JSON", "AVRO", "PROTOBUF"];

/// `schema_evolution`: which changes of the catalog's schemas `apply` accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SchemaEvolution {
    /// Those that the subject's compatibility level allows.
    #[default]
    Compatible,
    /// Of these, only those that remove, rename and retype no field.
    Additive,
}

impl SchemaEvolution {
    pub(crate) fn parse(node: &Node) -> Result<SchemaEvolution, CatalogError> {
        match text(node, "schema_evolution")? {
            "compatible" => Ok(SchemaEvolution::Compatible),
            "additive" => Ok(SchemaEvolution::Additive),
            _ => Err(CatalogError::new(node.at, "schema_evolution is compatible or additive")),
        }
    }
}

/// One entry of the `schemas` part.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SchemaDeclaration {
    /// Where it begins.
    pub at: Position,
    /// The subject whose newest version it is.
    pub subject: String,
    /// The registry's name for its language; none is what the file's ending says.
    pub schema_type: Option<&'static str>,
    /// The schema itself.
    pub source: SchemaSource,
    /// Where `file` is given. Its path is relative to that catalog file.
    pub source_at: Position,
    /// Registered schemas that it uses.
    pub references: Vec<ReferenceDeclaration>,
    /// Which changes of it are allowed; none is the registry's default.
    pub compatibility: Option<Compatibility>,
    /// Whether objects of a JSON schema may get new optional fields; none leaves the registry's setting.
    pub is_lenient: Option<bool>,
    /// Whether producers are kept from registering new versions.
    pub is_protected: bool,
}

/// Where the text of a schema is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SchemaSource {
    /// In a file, relative to the catalog's.
    File(String),
    /// In the catalog.
    Text(String),
}

/// A schema that another one uses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReferenceDeclaration {
    /// What the other one calls it.
    pub name: String,
    /// Its subject.
    pub subject: String,
    /// Which version; none is the newest.
    pub version: Option<u32>,
}

impl SchemaDeclaration {
    pub(crate) fn parse(at: Position, subject: &str, node: &Node) -> Result<SchemaDeclaration, CatalogError> {
        const KEYS: &[&str] = &["type", "file", "text", "references", "compatibility", "lenient", "protected"];
        let fields = Fields::of(node, "a schema", KEYS)?;
        let source = match (fields.text("file")?, fields.text("text")?) {
            (Some(file), None) => SchemaSource::File(file.to_owned()),
            (None, Some(text)) => SchemaSource::Text(text.to_owned()),
            _ => return Err(CatalogError::new(at, "a schema has either a file or a text")),
        };
        let schema_type = match fields.text("type")? {
            None if matches!(source, SchemaSource::Text(_)) => {
                return Err(CatalogError::new(at, "the schema type is missing; give type: JSON, AVRO or PROTOBUF"));
            }
            None => None,
            Some(name) => {
                let known = TYPES.into_iter().find(|known| known.eq_ignore_ascii_case(name));
                let place = fields.node("type").map_or(at, |node| node.at);
                Some(known.ok_or_else(|| CatalogError::new(place, "type is JSON, AVRO or PROTOBUF"))?)
            }
        };
        let references = fields.node("references").map(references).transpose()?.unwrap_or_default();
        Ok(SchemaDeclaration {
            at,
            subject: subject.to_owned(),
            schema_type,
            source,
            source_at: fields.node("file").map_or(at, |node| node.at),
            references,
            compatibility: compatibility(fields)?,
            is_lenient: fields.optional_flag("lenient")?,
            is_protected: fields.optional_flag("protected")?.unwrap_or(true),
        })
    }
}

fn references(node: &Node) -> Result<Vec<ReferenceDeclaration>, CatalogError> {
    let mut references = Vec::new();
    for item in list(node, "references", "name, subject and version")? {
        let fields = Fields::of(item, "a reference", &["name", "subject", "version"])?;
        let (Some(name), Some(subject)) = (fields.text("name")?, fields.text("subject")?) else {
            return Err(CatalogError::new(item.at, "a reference has a name and a subject"));
        };
        let version = fields.count("version")?;
        references.push(ReferenceDeclaration { name: name.to_owned(), subject: subject.to_owned(), version });
    }
    Ok(references)
}

/// Each schema after those that it uses.
pub(crate) fn in_order(mut left: Vec<SchemaDeclaration>) -> Result<Vec<SchemaDeclaration>, CatalogError> {
    let mut ordered = Vec::with_capacity(left.len());
    while let Some(first) = left.first() {
        let (at, subject) = (first.at, first.subject.clone());
        let missing: BTreeSet<String> = left.iter().map(|schema| schema.subject.clone()).collect();
        let waits = |schema: &SchemaDeclaration| {
            schema.references.iter().any(|used| used.subject != schema.subject && missing.contains(&used.subject))
        };
        let (waiting, ready): (Vec<_>, Vec<_>) = left.into_iter().partition(waits);
        if ready.is_empty() {
            return Err(CatalogError::new(
                at,
                format!("the schema of {subject} has a circular reference, or depends on one"),
            ));
        }
        ordered.extend(ready);
        left = waiting;
    }
    Ok(ordered)
}

#[cfg(test)]
mod tests {
    use crate::catalog::Catalog;

    fn check(text: &str, expected: Result<&[&str], &str>) {
        let found = Catalog::parse(text)
            .map(|catalog| catalog.schemas.into_iter().map(|schema| schema.subject).collect::<Vec<_>>());
        match (found, expected) {
            (Ok(found), Ok(expected)) => assert_eq!(found, expected, "{text}"),
            (Err(error), Err(expected)) => assert!(error.to_string().contains(expected), "{text}: {error}"),
            (found, _) => panic!("{text}: {found:?}"),
        }
    }

    #[test]
    fn schemas_come_after_those_that_they_use() {
        check(
            "schemas:\n  bills: {file: bill.proto, references: [{name: money.proto, subject: money}]}\n  \
             money: {type: protobuf, text: 'syntax = \"proto3\";', references: [{name: x, subject: elsewhere, version: 2}]}",
            Ok(&["money", "bills"]),
        );
        check(
            "schemas:\n  a: {file: a.json, references: [{name: b, subject: b}]}\n  b: {file: b.json, references: [{name: a, subject: a}]}",
            Err("line 2 column 3: the schema of a has a circular reference"),
        );
    }

    #[test]
    fn what_is_missing_or_doubled_is_named() {
        for (text, expected) in [
            ("schemas: {a: {}}", "a schema has either a file or a text"),
            ("schemas: {a: {file: a.json, text: '{}'}}", "a schema has either a file or a text"),
            ("schemas: {a: {text: '{}'}}", "give type: JSON, AVRO or PROTOBUF"),
            ("schemas: {a: {file: a.json, type: xml}}", "line 1 column 35: type is JSON, AVRO or PROTOBUF"),
            ("schemas: {a: {file: a.json, references: [{name: b}]}}", "a reference has a name and a subject"),
            ("schemas: {a: {file: a.json, compatibility: SOME}}", "compatibility is one of NONE, BACKWARD"),
            (
                "topics: {t: {schema: t.json}}\nschemas: {t-value: {file: t.json}}",
                "line 2 column 11: topic t has this schema already; keep one",
            ),
        ] {
            check(text, Err(expected));
        }
    }
}
