//! A schema as the command line names it: a file, its type, and what it refers to.

use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use stream_client::{NewSchema, SchemaReference, SchemaType, text_file};

use crate::error::CliError;

/// Longest schema: registries take no more.
const BYTES_MAX: u64 = 4 << 20;

/// The schema's text and what belongs to it.
#[derive(Debug, Args)]
pub(crate) struct SchemaArguments {
    /// The file with the schema; - is standard input
    #[arg(value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    file: PathBuf,
    /// The schema type [default: from the file extension: .avsc, .proto or .json]
    #[arg(long = "type", value_name = "TYPE", value_enum, ignore_case = true)]
    schema_type: Option<TypeArgument>,
    /// A registered schema that this one references as NAME; may be repeated
    #[arg(long = "reference", value_name = "NAME=SUBJECT:VERSION", value_parser = reference)]
    references: Vec<SchemaReference>,
    /// Normalize the schema before registering it
    #[arg(long)]
    pub(crate) normalize: bool,
}

/// A language by its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum TypeArgument {
    /// JSON Schema
    Json,
    /// Avro
    Avro,
    /// Protocol Buffers
    Protobuf,
}

impl SchemaArguments {
    /// Reads the file.
    pub(crate) fn read(&self) -> Result<NewSchema, CliError> {
        let name = self.name();
        let wrong = |problem: &str| CliError::usage(format!("reading {name}: {problem}"));
        let source: Box<dyn Read> = match self.is_standard_input() {
            true => Box::new(std::io::stdin()),
            false => Box::new(std::fs::File::open(&self.file).map_err(|error| wrong(&error.to_string()))?),
        };
        let text = text_file::read_from(source, BYTES_MAX).map_err(|error| match error.kind() {
            ErrorKind::FileTooLarge => wrong("it is larger than the limit of 4 MiB"),
            _ => wrong(&error.to_string()),
        })?;
        if text.trim().is_empty() {
            return Err(wrong("it is empty"));
        }
        let schema_type = match self.schema_type {
            Some(TypeArgument::Json) => SchemaType::Json,
            Some(TypeArgument::Avro) => SchemaType::Avro,
            Some(TypeArgument::Protobuf) => SchemaType::Protobuf,
            None => SchemaType::of_file(&self.file, &text)
                .ok_or_else(|| wrong("unknown schema type: add --type json, --type avro or --type protobuf"))?,
        };
        Ok(NewSchema { schema_type, text, references: self.references.clone() })
    }

    fn is_standard_input(&self) -> bool {
        self.file == Path::new("-")
    }

    /// What messages call it.
    pub(crate) fn name(&self) -> String {
        if self.is_standard_input() { "standard input".to_owned() } else { self.file.display().to_string() }
    }
}

/// Reads `NAME=SUBJECT:VERSION`. A name may be an address, and a subject may have colons.
fn reference(text: &str) -> Result<SchemaReference, String> {
    let parts = text.rsplit_once(':').and_then(|(before, version)| {
        let (name, subject) = before.rsplit_once('=')?;
        let version = version.parse().ok().filter(|version| *version > 0)?;
        (!name.is_empty() && !subject.is_empty()).then(|| (name.to_owned(), subject.to_owned(), version))
    });
    let (name, subject, version) = parts.ok_or("write NAME=SUBJECT:VERSION, such as common.proto=common:1")?;
    Ok(SchemaReference { name, subject, version })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_read() {
        let read = |text| reference(text).map(|found| (found.name, found.subject, found.version));
        let expected = |name: &str, subject: &str, version| Ok((name.to_owned(), subject.to_owned(), version));
        assert_eq!(read("common.proto=common:1"), expected("common.proto", "common", 1));
        assert_eq!(read("http://a/b?c=d=:.team:common:12"), expected("http://a/b?c=d", ":.team:common", 12));
        for text in ["common", "common:1", "=common:1", "a=:1", "a=b:latest", "a=b:0", "a=b"] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
