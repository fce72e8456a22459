//! Decides which of a topic's `references` a schema file uses, and under which names.
//!
//! The parser reports one missing name at a time, and a listed file is added for each. A file therefore has the same references in
//! every topic that lists it.

use std::path::{Component, Path, PathBuf};

use serde_json::Value;
use stream_client::{NewSchema, SchemaReference, SchemaType};
use stream_schema::{Dependency, Schema, SchemaError};

/// What registries take for the newest version of a referenced subject.
pub(super) const NEWEST: i32 = -1;

/// A schema file with the references found so far.
#[derive(Clone)]
pub(super) struct LinkedFile {
    /// Relative to the catalog.
    path: PathBuf,
    /// Its subject where other files refer to it: an Avro type's full name, else the file's name in the catalog.
    pub(super) subject: String,
    pub(super) schema: NewSchema,
    /// Direct and indirect, each after what it uses.
    dependencies: Vec<Dependency>,
}

impl LinkedFile {
    /// Links a file to those of `listed` that it uses. The error says what is wrong with the schema.
    pub(super) fn link(name: &str, schema: NewSchema, listed: &[LinkedFile]) -> Result<LinkedFile, String> {
        let path = normalized(Path::new(name));
        let mut file = LinkedFile { path, subject: name.to_owned(), schema, dependencies: Vec::new() };
        let parsed = loop {
            // Clients need each file under the name that the schema uses, even where the parser can do without it.
            if let Some(error) = file.unnamed_reference()
                && let Ok(linked) = file.resolve(&error, listed, LinkedFile::unnamed_reference)
            {
                file = linked;
                continue;
            }

            match file.parse() {
                Ok(parsed) => break parsed,
                Err(error) => file = file.resolve(&error, listed, |linked| linked.parse().err())?,
            }
        };
        if file.schema.schema_type == SchemaType::Avro {
            file.subject = avro_name(&parsed).unwrap_or(file.subject);
            return Ok(file);
        }
        // The parser does not miss a name that another reference brought along.
        for Dependency { name, .. } in file.dependencies.clone() {
            let is_used = ['"', '#'].iter().any(|end| file.schema.text.contains(&format!("\"{name}{end}")));
            if let Some(part) = file.find(&name, listed).filter(|_| is_used && !file.refers_to(&name)) {
                file = file.with(&name, part)?;
            }
        }
        Ok(file)
    }

    /// Whether defaults fit their types is checked only for a schema that becomes a new version.
    fn parse(&self) -> Result<Schema, SchemaError> {
        Schema::parse_stored(self.schema.schema_type.name().parse()?, &self.schema.text, &self.dependencies)
    }

    fn unnamed_reference(&self) -> Option<SchemaError> {
        if self.schema.schema_type != SchemaType::Json {
            return None;
        }
        Schema::check_reference_names(&self.schema.text, &self.dependencies).err()
    }

    /// The file with one more reference, which provides the name that `error` misses. `check` has found that error.
    fn resolve(
        &self,
        error: &SchemaError,
        listed: &[LinkedFile],
        check: fn(&LinkedFile) -> Option<SchemaError>,
    ) -> Result<LinkedFile, String> {
        let SchemaError::Reference { name: missing, .. } = error else { return Err(error.to_string()) };
        let address = missing.split('#').next().unwrap_or_default();
        if let Some(part) = self.find(address, listed).filter(|_| !self.refers_to(address)) {
            return self.with(address, part);
        }
        // An Avro type or a `$id` may be defined anywhere in a file.
        let mut problem = format!("{error}; the topic's references must list each file before those that use it");
        for part in listed.iter().filter(|part| !self.refers_to(&part.subject)) {
            let Ok(linked) = self.with(&part.subject, part) else { continue };
            match check(&linked) {
                Some(SchemaError::Reference { name, .. }) if name == *missing => {}
                None | Some(SchemaError::Reference { .. }) => return Ok(linked),
                Some(other) => problem = other.to_string(),
            }
        }
        Err(problem)
    }

    /// The listed file at an address: relative to this file, to the catalog, or to some import root.
    fn find<'a>(&self, address: &str, listed: &'a [LinkedFile]) -> Option<&'a LinkedFile> {
        if address.is_empty() || self.schema.schema_type == SchemaType::Avro {
            return None;
        }
        let at = |path: PathBuf| listed.iter().find(|part| part.path == path);
        at(normalized(&self.path.with_file_name(address)))
            .or_else(|| at(normalized(Path::new(address))))
            .or_else(|| listed.iter().find(|part| part.path.ends_with(address)))
    }

    fn refers_to(&self, name: &str) -> bool {
        self.schema.references.iter().any(|reference| reference.name == name)
    }

    fn with(&self, name: &str, part: &LinkedFile) -> Result<LinkedFile, String> {
        let mut file = self.clone();
        let direct = Dependency { name: name.to_owned(), text: part.schema.text.clone() };
        for dependency in part.dependencies.iter().chain([&direct]) {
            match file.dependencies.iter().find(|known| known.name == dependency.name) {
                None => file.dependencies.push(dependency.clone()),
                Some(known) if known == dependency => {}
                Some(known) => return Err(format!("it uses two different files as {:?}; rename one", known.name)),
            }
        }
        file.schema.references.push(SchemaReference {
            name: direct.name,
            subject: part.subject.clone(),
            version: NEWEST,
        });
        Ok(file)
    }
}

fn avro_name(schema: &Schema) -> Option<String> {
    let declared: Value = serde_json::from_str(schema.canonical()).ok()?;
    let name = declared["name"].as_str()?;
    Some(declared["namespace"].as_str().map_or_else(|| name.to_owned(), |namespace| format!("{namespace}.{name}")))
}

/// Without `.`, and with `..` only at the start.
fn normalized(path: &Path) -> PathBuf {
    let mut result = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if result.file_name().is_some() => {
                result.pop();
            }
            other => result.push(other),
        }
    }
    result
}
