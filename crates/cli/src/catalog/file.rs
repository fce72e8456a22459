//! Reads the catalog's files, and the schemas that they name. Whatever is wrong is one line with its place.

use std::io;
use std::path::{Path, PathBuf};

use stream_catalog::{Catalog, CatalogError, CatalogFile, Position, SchemaSource};
use stream_client::text_file;
use stream_schema::{Schema, SchemaError, SchemaType};
use stream_types::limits::CATALOG_BYTES_MAX;

use crate::error::CliError;
use crate::output::quoted;

/// Most bytes of a schema's file: what one record of the registry can hold.
const SCHEMA_BYTES_MAX: u64 = 1024 * 1024;
/// Protobuf is no JSON; the registry reads it.
const PROTOBUF_ENDING: &str = "proto";

/// The files of one catalog, in the order of the command line.
#[derive(Clone, Copy)]
pub(super) struct CatalogPaths<'a>(pub(super) &'a [PathBuf]);

impl CatalogPaths<'_> {
    /// The merged catalog. Its schemas exist and can be read.
    pub(super) fn read(self) -> Result<Catalog, CliError> {
        let mut read = Vec::new();
        for path in self.0 {
            let name = path.display().to_string();
            let unreadable = |error: io::Error| CliError::usage(format!("reading the catalog {name}: {error}"));
            let text = text_file::read_at_most(path, CATALOG_BYTES_MAX as u64).map_err(unreadable)?;
            let directory = Path::new(".").join(directory_of(path)).canonicalize().map_err(unreadable)?;
            read.push((name, directory, text));
        }

        let files: Vec<_> = read.iter().map(|(name, directory, text)| CatalogFile { name, directory, text }).collect();
        let catalog = Catalog::parse_files(&files).map_err(|error| self.error(&error))?;

        self.check_schemas(&catalog)?;
        Ok(catalog)
    }

    /// `topics.yaml line 3 column 5`.
    pub(super) fn place(self, at: Position) -> String {
        format!("{} {at}", self.0[at.file].display())
    }

    pub(super) fn error(self, error: &CatalogError) -> CliError {
        CliError::usage(format!("{}: {}", self.place(error.at), error.problem))
    }

    /// The path of a file that the catalog names at `at`.
    pub(super) fn resolve(self, at: Position, name: &str) -> PathBuf {
        directory_of(&self.0[at.file]).join(name)
    }

    /// What a sentence calls the catalog: `topics.yaml`, or `the catalog of a.yaml, b.yaml`.
    pub(super) fn name(self) -> String {
        let names: Vec<String> = self.0.iter().map(|path| path.display().to_string()).collect();
        match &names[..] {
            [only] => only.clone(),
            _ => format!("the catalog of {}", names.join(", ")),
        }
    }

    /// The files as arguments of a suggested command.
    pub(super) fn arguments(self) -> String {
        self.0.iter().map(|path| quoted(&path.display().to_string())).collect::<Vec<_>>().join(" ")
    }

    fn check_schemas(self, catalog: &Catalog) -> Result<(), CliError> {
        for topic in &catalog.topics {
            let Some(name) = &topic.schema else { continue };
            // The topic may begin in another file than the one that names its schema.
            let at = if topic.at.file == topic.schema_at.file { topic.at } else { topic.schema_at };
            check_schema(&self.resolve(at, name)).map_err(|problem| {
                CliError::usage(format!("{}: the schema {name} of topic {} {problem}", self.place(at), topic.name))
            })?;
        }

        for schema in &catalog.schemas {
            let SchemaSource::File(name) = &schema.source else { continue };
            let at = if schema.at.file == schema.source_at.file { schema.at } else { schema.source_at };
            schema_text(&self.resolve(at, name)).map_err(|error| {
                let place = self.place(at);
                CliError::usage(format!("{place}: the schema {name} of {} cannot be read: {error}", schema.subject))
            })?;
        }
        Ok(())
    }
}

fn directory_of(catalog: &Path) -> &Path {
    catalog.parent().unwrap_or(Path::new(""))
}

/// The text of a schema.
pub(super) fn schema_text(path: &Path) -> io::Result<String> {
    text_file::read_at_most(path, SCHEMA_BYTES_MAX)
}

fn check_schema(path: &Path) -> Result<(), String> {
    let text = schema_text(path).map_err(|error| format!("cannot be read: {error}"))?;
    if path.extension().is_some_and(|ending| ending == PROTOBUF_ENDING) {
        return Ok(());
    }
    // An Avro schema may have comments.
    let is_avro = path.extension().is_some_and(|ending| ending == "avsc");
    if is_avro && !matches!(Schema::parse(SchemaType::Avro, &text, &[]), Err(SchemaError::Syntax { .. })) {
        return Ok(());
    }
    serde_json::from_str::<serde_json::Value>(&text).map(|_| ()).map_err(|error| format!("is not JSON: {error}"))
}
