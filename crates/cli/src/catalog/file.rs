//! Reads the file, and the schemas that it names. Whatever is wrong is one line with its place.

use std::io;
use std::path::Path;

use stream_catalog::{Catalog, SchemaSource};
use stream_client::text_file;
use stream_schema::{Schema, SchemaError, SchemaType};
use stream_types::limits::CATALOG_BYTES_MAX;

use crate::error::CliError;

/// Most bytes of a schema's file: what one record of the registry can hold.
const SCHEMA_BYTES_MAX: u64 = 1024 * 1024;
/// Protobuf is no JSON; the registry reads it.
const PROTOBUF_ENDING: &str = "proto";

/// The catalog in a file; its schemas exist and can be read.
pub(super) fn read(path: &Path) -> Result<Catalog, CliError> {
    let shown = path.display();
    let text = text_file::read_at_most(path, CATALOG_BYTES_MAX as u64)
        .map_err(|error| CliError::usage(format!("reading the catalog {shown}: {error}")))?;
    let catalog = Catalog::parse(&text).map_err(|error| CliError::usage(format!("{shown} {error}")))?;
    for topic in &catalog.topics {
        let Some(name) = &topic.schema else { continue };
        check_schema(&beside(path, name)).map_err(|problem| {
            CliError::usage(format!("{shown} {}: the schema {name} of topic {} {problem}", topic.at, topic.name))
        })?;
    }
    for schema in &catalog.schemas {
        let SchemaSource::File(name) = &schema.source else { continue };
        schema_text(&beside(path, name)).map_err(|error| {
            CliError::usage(format!(
                "{shown} {}: the schema {name} of {} cannot be read: {error}",
                schema.at, schema.subject
            ))
        })?;
    }
    Ok(catalog)
}

/// A file that the catalog names.
pub(super) fn beside(catalog: &Path, name: &str) -> std::path::PathBuf {
    catalog.parent().unwrap_or(Path::new("")).join(name)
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
