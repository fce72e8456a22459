//! The newest version of each subject, with what it uses and how it may change.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};
use stream_client::{Client, Registry, RegistryError, SchemaReference, SchemaType, SchemaVersion};
use tokio::task::JoinSet;

use super::ExportArguments;
use crate::catalog::discovery;
use crate::catalog::kind::Kind;
use crate::error::{CliError, Tried};
use crate::registry;

/// Subjects whose settings are asked for at the same time.
const QUESTIONS_MAX: usize = 8;
/// The level that counts where none is set.
const DEFAULT_LEVEL: &str = "BACKWARD";

/// How a subject may change.
struct Settings {
    level: Option<String>,
    is_lenient: bool,
    /// Whether producers may register versions, in a registry that could prevent it.
    is_unprotected: bool,
}

/// Without a registry the rest is still worth having, unless schemas were asked for by name.
pub(super) async fn export(
    client: &Client,
    arguments: &ExportArguments,
    parts: &mut Map<String, Value>,
    remarks: &mut Vec<String>,
) -> Result<(), CliError> {
    let (named, connection) = (arguments.registry.as_deref(), &arguments.connection);
    let is_required = arguments.only.contains(&Kind::Schemas);
    let registry = match Box::pin(discovery::find(client, named, connection, false)).await {
        Err(error) if !is_required && !registry::is_named(named, connection)? => {
            remarks.push(format!("Schemas are omitted, because the registry could not be read: {error}."));
            return Ok(());
        }
        registry => registry?,
    };
    let found = match read(&registry).await {
        Err(error) if !is_required => {
            remarks.push(format!(
                "Schemas are omitted, because the registry could not be read: {error}. --registry names another one."
            ));
            return Ok(());
        }
        found => found.tried(|| "reading schemas".to_owned())?,
    };
    if found.is_empty() {
        return Ok(());
    }
    remarks.push(format!("Schemas are the newest ones of the registry {}.", registry.address()));
    if let Some(folder) = &arguments.schema_files {
        fs::create_dir_all(folder)
            .map_err(|error| CliError::local(format!("creating the directory {}", folder.display()), &error))?;
    }
    let newest: BTreeMap<&str, i32> =
        found.iter().map(|(schema, _)| (schema.subject.as_str(), schema.version)).collect();
    let mut declared = Map::new();
    for (schema, settings) in &found {
        let references = schema.references.iter().map(|used| reference(used, schema, &newest, remarks)).collect();
        declared.insert(
            schema.subject.clone(),
            declaration(schema, settings, references, arguments.schema_files.as_deref())?,
        );
    }
    parts.insert("schemas".to_owned(), Value::Object(declared));
    Ok(())
}

async fn read(registry: &Registry) -> Result<Vec<(SchemaVersion, Settings)>, RegistryError> {
    let mut newest: BTreeMap<String, SchemaVersion> = BTreeMap::new();
    for version in registry.versions(false).await? {
        if newest.get(&version.subject).is_none_or(|known| known.version < version.version) {
            newest.insert(version.subject.clone(), version);
        }
    }
    let can_protect = registry.can_protect().await?;
    let mut found = Vec::with_capacity(newest.len());
    let mut left = newest.into_values().peekable();
    while left.peek().is_some() {
        let mut questions: JoinSet<Result<_, RegistryError>> = JoinSet::new();
        for schema in left.by_ref().take(QUESTIONS_MAX) {
            let registry = registry.clone();
            questions.spawn(async move {
                let level = registry.level_in_force(&schema.subject).await?;
                let own = registry.subject_settings(Some(&schema.subject)).await?;
                let is_unprotected = can_protect && own.is_protected != Some(true);
                Ok((schema, Settings { level, is_lenient: own.is_lenient == Some(true), is_unprotected }))
            });
        }
        for answer in questions.join_all().await {
            found.push(answer?);
        }
    }
    // They come as they are answered.
    found.sort_by(|(one, _), (other, _)| one.subject.cmp(&other.subject));
    Ok(found)
}

/// A reference as the catalog has it. The newest version needs no number, which would be another one in another registry.
fn reference(
    used: &SchemaReference,
    by: &SchemaVersion,
    newest: &BTreeMap<&str, i32>,
    remarks: &mut Vec<String>,
) -> Value {
    let SchemaReference { name, subject, version } = used;
    if newest.get(subject.as_str()) == Some(version) {
        return json!({"name": name, "subject": subject});
    }
    remarks.push(format!(
        "{} uses version {version} of {subject}, which is not its newest: register that one by hand in another registry.",
        by.subject
    ));
    json!({"name": name, "subject": subject, "version": version})
}

fn declaration(
    schema: &SchemaVersion,
    settings: &Settings,
    references: Vec<Value>,
    folder: Option<&Path>,
) -> Result<Value, CliError> {
    let mut declared = Map::new();
    declared.insert("type".to_owned(), schema.schema_type.clone().into());
    match folder {
        None => declared.insert("text".to_owned(), schema.text.clone().into()),
        Some(folder) => {
            let path = folder.join(file_name(schema));
            let written = fs::write(&path, format!("{}\n", schema.text.trim_end_matches('\n')));
            written.map_err(|error| CliError::local(format!("writing {}", path.display()), &error))?;
            declared.insert("file".to_owned(), path.to_string_lossy().into())
        }
    };
    if let Some(level) = settings.level.as_ref().filter(|level| *level != DEFAULT_LEVEL) {
        declared.insert("compatibility".to_owned(), level.clone().into());
    }
    if settings.is_lenient {
        declared.insert("lenient".to_owned(), true.into());
    }
    if settings.is_unprotected {
        declared.insert("protected".to_owned(), false.into());
    }
    if !references.is_empty() {
        declared.insert("references".to_owned(), references.into());
    }
    Ok(Value::Object(declared))
}

/// The subject with the ending of its language. What could lead out of the folder is written as in addresses.
fn file_name(schema: &SchemaVersion) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    let name = utf8_percent_encode(&schema.subject, ENCODED);
    let ending = match SchemaType::ALL.into_iter().find(|known| known.name() == schema.schema_type) {
        Some(SchemaType::Avro) => "avsc",
        Some(SchemaType::Protobuf) => "proto",
        Some(SchemaType::Json) | None => "json",
    };
    format!("{name}.{ending}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schema(subject: &str, schema_type: &str, version: i32) -> SchemaVersion {
        let (subject, schema_type) = (subject.to_owned(), schema_type.to_owned());
        SchemaVersion { subject, version, id: 1, schema_type, text: "{}".to_owned(), references: Vec::new() }
    }

    #[test]
    fn files_stay_in_their_folder() {
        for (subject, schema_type, expected) in [
            ("orders-value", "AVRO", "orders-value.avsc"),
            ("../up", "JSON", "..%2Fup.json"),
            ("..", "JSON", "...json"),
            ("common.proto", "PROTOBUF", "common.proto.proto"),
            (":.team:é", "JSON", "%3A.team%3A%C3%A9.json"),
        ] {
            assert_eq!(file_name(&schema(subject, schema_type, 1)), expected);
        }
    }

    #[test]
    fn only_older_versions_are_numbered() {
        let newest = BTreeMap::from([("common", 3)]);
        let mut remarks = Vec::new();
        let mut check = |version, expected: Value| {
            let used = SchemaReference { name: "c.proto".to_owned(), subject: "common".to_owned(), version };
            assert_eq!(reference(&used, &schema("bills", "PROTOBUF", 1), &newest, &mut remarks), expected);
        };
        check(3, json!({"name": "c.proto", "subject": "common"}));
        check(2, json!({"name": "c.proto", "subject": "common", "version": 2}));
        assert_eq!(remarks.len(), 1);
        assert!(remarks[0].starts_with("bills uses version 2 of common"));
    }
}
