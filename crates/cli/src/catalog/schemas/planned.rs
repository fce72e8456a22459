//! Parses schemas as the registry will, once the changes planned so far are made.

use std::collections::BTreeSet;

use stream_client::{NewSchema, Registry, SchemaReference, SchemaVersion, VersionChoice};
use stream_schema::{Dependency, Schema, SchemaError, SchemaType};

use crate::catalog::change::Change;
use crate::catalog::kind::Work;
use crate::error::{CliError, Tried};

/// Schemas that one schema may need.
const DEPENDENCIES_MAX: usize = 1_000;

/// Another registry may accept a schema that cannot be parsed here, so the caller decides what an error means.
pub(in crate::catalog) type Parsed = Result<Schema, SchemaError>;

/// The version that the changes add to a subject.
pub(in crate::catalog) fn new_schema<'a>(changes: &'a [Change], subject: &str) -> Option<&'a NewSchema> {
    changes.iter().find_map(|change| match &change.work {
        Work::Schema(work) if change.name == subject => work.schema.as_ref(),
        _ => None,
    })
}

/// Whether a schema refers to a version that the changes add.
pub(super) fn has_new_parts(changes: &[Change], subject: &str, schema: &NewSchema) -> bool {
    schema.references.iter().any(|used| referenced(changes, &qualified(subject, used)).is_some())
}

pub(in crate::catalog) async fn parse(
    registry: &Registry,
    changes: &[Change],
    subject: &str,
    schema: &NewSchema,
) -> Result<Parsed, CliError> {
    let dependencies = dependencies(registry, changes, subject, &schema.references).await?;
    Ok(schema.schema_type.name().parse::<SchemaType>().and_then(|of| Schema::parse(of, &schema.text, &dependencies)))
}

pub(crate) async fn parse_version(registry: &Registry, version: &SchemaVersion) -> Result<Parsed, CliError> {
    let dependencies = dependencies(registry, &[], &version.subject, &version.references).await?;
    Ok(version.schema_type.parse::<SchemaType>().and_then(|of| Schema::parse_stored(of, &version.text, &dependencies)))
}

/// Everything that the references need, each after what it uses itself.
pub(super) async fn dependencies(
    registry: &Registry,
    changes: &[Change],
    subject: &str,
    references: &[SchemaReference],
) -> Result<Vec<Dependency>, CliError> {
    enum Step {
        Read(SchemaReference),
        Add(Dependency),
    }
    let (mut found, mut names) = (Vec::new(), BTreeSet::<String>::new());
    let mut steps: Vec<Step> = references.iter().rev().map(|used| Step::Read(qualified(subject, used))).collect();
    while let Some(step) = steps.pop() {
        match step {
            Step::Add(dependency) => found.push(dependency),
            Step::Read(reference) if names.contains(&reference.name) => {}
            Step::Read(_) if names.len() == DEPENDENCIES_MAX => {
                let reason = format!("it has more than {DEPENDENCIES_MAX} references");
                return Err(CliError::refused("reading the schema", reason));
            }
            Step::Read(reference) => {
                let (text, references) = read(registry, changes, &reference).await?;
                names.insert(reference.name.clone());
                steps.push(Step::Add(Dependency { name: reference.name, text }));
                steps.extend(references.iter().rev().map(|used| Step::Read(qualified(&reference.subject, used))));
            }
        }
    }
    Ok(found)
}

/// A referenced subject is in the context of the subject that refers to it, unless it names its own.
pub(super) fn qualified(from: &str, reference: &SchemaReference) -> SchemaReference {
    match from.strip_prefix(":.").and_then(|rest| rest.split_once(':')) {
        Some((context, _)) if !reference.subject.starts_with(":.") => {
            SchemaReference { subject: format!(":.{context}:{}", reference.subject), ..reference.clone() }
        }
        _ => reference.clone(),
    }
}

/// The version that a reference means, if the changes add it.
fn referenced<'a>(changes: &'a [Change], reference: &SchemaReference) -> Option<&'a NewSchema> {
    changes.iter().find_map(|change| match &change.work {
        Work::Schema(work) if change.name == reference.subject => {
            work.schema.as_ref().filter(|_| reference.version <= 0 || reference.version == work.next_version)
        }
        _ => None,
    })
}

async fn read(
    registry: &Registry,
    changes: &[Change],
    reference: &SchemaReference,
) -> Result<(String, Vec<SchemaReference>), CliError> {
    if let Some(new) = referenced(changes, reference) {
        return Ok((new.text.clone(), new.references.clone()));
    }
    let SchemaReference { subject, version, .. } = reference;
    let choice = if *version > 0 { VersionChoice::Number(*version) } else { VersionChoice::Latest };
    let (found, _) = registry.version(subject, choice).await.tried(|| format!("reading the schema of '{subject}'"))?;
    Ok((found.text, found.references))
}
