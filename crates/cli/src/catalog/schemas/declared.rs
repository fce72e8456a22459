//! The subjects that a catalog declares, read from its files.

use std::collections::BTreeMap;

use stream_catalog::{Position, ReferenceDeclaration, SchemaDeclaration, SchemaSource, TopicDeclaration};
use stream_client::{NewSchema, SchemaReference, SchemaType};

use super::references::{LinkedFile, NEWEST};
use crate::catalog::file;
use crate::catalog::kind::Context;
use crate::error::CliError;

/// One subject as the catalog declares it.
pub(super) struct DeclaredSubject {
    pub(super) name: String,
    pub(super) schema: NewSchema,
    pub(super) level: Option<&'static str>,
    /// Whether objects may get new fields; none leaves the registry's setting.
    pub(super) is_lenient: Option<bool>,
    pub(super) is_protected: bool,
    /// Whether its references were derived from its text, so that a registered version may have unused ones too.
    pub(super) has_derived_references: bool,
}

/// Every subject once, after those that it uses.
pub(super) fn subjects(context: &Context<'_>) -> Result<Vec<DeclaredSubject>, CliError> {
    let mut all: Vec<DeclaredSubject> = Vec::new();
    for topic in &context.catalog.topics {
        all.extend(of_topic(context, topic)?);
    }
    for declared in &context.catalog.schemas {
        all.push(DeclaredSubject {
            name: declared.subject.clone(),
            schema: read_declared(context, declared)?,
            level: declared.compatibility.map(|level| level.name()),
            is_lenient: declared.is_lenient,
            is_protected: declared.is_protected,
            has_derived_references: false,
        });
    }
    let (mut subjects, mut indexes) = (Vec::<DeclaredSubject>::new(), BTreeMap::<String, usize>::new());
    for subject in all {
        let index = *indexes.entry(subject.name.clone()).or_insert(subjects.len());
        let Some(first) = subjects.get_mut(index) else {
            subjects.push(subject);
            continue;
        };
        if !is_same_text(&first.schema.text, &subject.schema.text) {
            let (path, name) = (context.paths.name(), subject.name);
            return Err(CliError::usage(format!(
                "{path} declares two different schemas for the subject {name}; keep one"
            )));
        }
        first.level = subject.level.or(first.level);
        first.is_lenient = subject.is_lenient.or(first.is_lenient);
        first.is_protected &= subject.is_protected;
    }
    Ok(subjects)
}

fn is_same_text(one: &str, other: &str) -> bool {
    one.split_whitespace().flat_map(str::chars).eq(other.split_whitespace().flat_map(str::chars))
}

fn of_topic(context: &Context<'_>, topic: &TopicDeclaration) -> Result<Vec<DeclaredSubject>, CliError> {
    let Some(name) = &topic.schema else { return Ok(Vec::new()) };
    let link = |at: Position, name: &str, listed: &[LinkedFile]| {
        LinkedFile::link(name, read(context, at, name, None)?, listed).map_err(|problem| {
            CliError::refused(format!("checking the schema {name} of topic {}", topic.name), problem)
        })
    };
    let mut parts: Vec<LinkedFile> = Vec::new();
    for name in &topic.references {
        parts.push(link(topic.references_at, name, &parts)?);
    }
    let schema = if parts.is_empty() {
        read(context, topic.schema_at, name, None)?
    } else {
        link(topic.schema_at, name, &parts)?.schema
    };
    let subject = |name, schema: NewSchema, level| DeclaredSubject {
        name,
        is_lenient: (schema.schema_type == SchemaType::Json).then_some(true),
        schema,
        level,
        is_protected: true,
        has_derived_references: true,
    };
    let own = subject(topic.subject(), schema, topic.compatibility.map(|level| level.name()));
    Ok(parts.into_iter().map(|part| subject(part.subject, part.schema, None)).chain([own]).collect())
}

/// The schema of a file that the catalog names at `at`; its language is what the file's ending says, unless it is `named`.
fn read(context: &Context<'_>, at: Position, name: &str, named: Option<SchemaType>) -> Result<NewSchema, CliError> {
    let path = context.paths.resolve(at, name);
    let wrong = |problem: String| CliError::usage(format!("the schema {}: {problem}", path.display()));
    let text = file::schema_text(&path).map_err(|error| wrong(error.to_string()))?;
    let schema_type = named
        .or_else(|| SchemaType::of_file(&path, &text))
        .ok_or_else(|| wrong("its name has to end in .json, .avsc or .proto".to_owned()))?;
    Ok(NewSchema { schema_type, text, references: Vec::new() })
}

fn read_declared(context: &Context<'_>, declared: &SchemaDeclaration) -> Result<NewSchema, CliError> {
    let reference = |used: &ReferenceDeclaration| SchemaReference {
        name: used.name.clone(),
        subject: used.subject.clone(),
        version: used.version.map_or(NEWEST, |version| version as i32),
    };
    let references: Vec<SchemaReference> = declared.references.iter().map(reference).collect();
    let named = SchemaType::ALL.into_iter().find(|known| declared.schema_type == Some(known.name()));
    match &declared.source {
        SchemaSource::File(name) => Ok(NewSchema { references, ..read(context, declared.source_at, name, named)? }),
        // A catalog names the language of each text in it.
        SchemaSource::Text(text) => {
            Ok(NewSchema { schema_type: named.unwrap_or(SchemaType::Json), text: text.clone(), references })
        }
    }
}
