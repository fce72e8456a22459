//! Why a schema is refused.

use stream_types::limits::{SCHEMA_BYTES_MAX, SCHEMA_DEPTH_MAX, SCHEMA_NODES_MAX};

use crate::text::shortened;

/// Longest text in an error, where schemas are quoted (bytes).
const TEXT_BYTES_MAX: usize = 300;

/// What is wrong with a schema, and where.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SchemaError {
    /// The name of no schema type.
    #[error("there is no schema type {name:?}; there are AVRO, JSON and PROTOBUF")]
    Type {
        /// What was asked for.
        name: String,
    },
    /// The schema and what it refers to are too long.
    #[error("the schema and what it refers to have {bytes} bytes, at most {SCHEMA_BYTES_MAX} are allowed")]
    Bytes {
        /// Their length.
        bytes: usize,
    },
    /// Parts in parts in parts.
    #[error("the schema is nested more than {SCHEMA_DEPTH_MAX} deep; give the inner parts names and refer to them")]
    Depth,
    /// Too many types, fields or subschemas.
    #[error("the schema and what it refers to have more than {SCHEMA_NODES_MAX} parts")]
    Nodes,
    /// Short names in long ones: together they take more memory than the schema.
    #[error("the names in the schema, with those around them, are too long; shorten the outer ones")]
    Names,
    /// The text is not what its type asks for.
    #[error("line {line} column {column}{}: {problem}", in_dependency(.dependency))]
    Syntax {
        /// The dependency that has it, unless it is the schema itself.
        dependency: Option<String>,
        /// Begins at 1.
        line: usize,
        /// Begins at 1.
        column: usize,
        /// One sentence, without a final dot.
        problem: String,
    },
    /// The text can be read, and one part of it means nothing.
    #[error("{path}: {problem}")]
    Part {
        /// The way to the part.
        path: String,
        /// One sentence, without a final dot.
        problem: String,
    },
    /// A name that neither the schema nor its references define.
    #[error(
        "{path} refers to {name:?}, which is neither in the schema nor among its references ({known}); nothing is fetched"
    )]
    Reference {
        /// Where it is named.
        path: String,
        /// What is missing.
        name: String,
        /// What was handed in.
        known: String,
    },
}

impl SchemaError {
    pub(crate) fn part(path: impl Into<String>, problem: impl Into<String>) -> SchemaError {
        let path = path.into();
        let path = if path.is_empty() { "the schema".to_owned() } else { shortened(path, TEXT_BYTES_MAX) };
        SchemaError::Part { path, problem: shortened(problem.into(), TEXT_BYTES_MAX) }
    }

    /// At a byte of the text.
    pub(crate) fn syntax(text: &str, at: usize, problem: impl Into<String>) -> SchemaError {
        let before = text.get(..at).unwrap_or_default();
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
        SchemaError::at(before.matches('\n').count() + 1, before.len() - line_start + 1, problem)
    }

    pub(crate) fn at(line: usize, column: usize, problem: impl Into<String>) -> SchemaError {
        SchemaError::Syntax { dependency: None, line, column, problem: shortened(problem.into(), TEXT_BYTES_MAX) }
    }

    /// A name that nothing was handed in for.
    pub(crate) fn reference(path: &str, name: &str, known: &[String]) -> SchemaError {
        let known = if known.is_empty() { "it has none".to_owned() } else { known.join(", ") };
        let path = if path.is_empty() { "the schema" } else { path };
        let [path, name, known] = [path.to_owned(), name.to_owned(), known].map(|text| shortened(text, TEXT_BYTES_MAX));
        SchemaError::Reference { path, name, known }
    }

    /// The same error, found in the text of a dependency.
    pub(crate) fn within(self, name: &str) -> SchemaError {
        match self {
            SchemaError::Syntax { line, column, problem, .. } => {
                SchemaError::Syntax { dependency: Some(name.to_owned()), line, column, problem }
            }
            SchemaError::Part { path, problem } => SchemaError::Part { path: format!("{name}: {path}"), problem },
            other => other,
        }
    }
}

fn in_dependency(dependency: &Option<String>) -> String {
    dependency.as_ref().map(|name| format!(" of {name}")).unwrap_or_default()
}
