//! A schema of any type.

use std::str::FromStr;

use stream_types::limits::SCHEMA_BYTES_MAX;

use crate::avro::AvroSchema;
use crate::compatibility::{Incompatibility, Policy};
use crate::error::SchemaError;
use crate::json::JsonSchema;
use crate::outline::{FieldChanges, Outline};
use crate::protobuf::ProtobufSchema;
use crate::validator::{Compiled, Validator};

/// What a schema is written in.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum SchemaType {
    /// Where a request names no type.
    #[default]
    Avro,
    /// JSON Schema.
    Json,
    /// A `.proto` file.
    Protobuf,
}

impl SchemaType {
    /// As requests and answers name it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            SchemaType::Avro => "AVRO",
            SchemaType::Json => "JSON",
            SchemaType::Protobuf => "PROTOBUF",
        }
    }
}

impl FromStr for SchemaType {
    type Err = SchemaError;

    fn from_str(name: &str) -> Result<SchemaType, SchemaError> {
        let types = [SchemaType::Avro, SchemaType::Json, SchemaType::Protobuf];
        let known = types.into_iter().find(|schema_type| schema_type.as_str() == name);
        known.ok_or_else(|| SchemaError::Type { name: name.chars().take(40).collect() })
    }
}

/// A schema that another one refers to. Dependencies are given in an order in which each uses earlier ones only.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Dependency {
    /// What the schema that refers to it calls it: the value of `$ref`, the file of an `import`, the name of a type.
    pub name: String,
    /// The schema itself.
    pub text: String,
}

/// A schema that was read and checked.
#[derive(Debug)]
pub struct Schema {
    canonical: String,
    parts: Parts,
}

#[derive(Debug)]
enum Parts {
    Avro(AvroSchema),
    Json(JsonSchema),
    Protobuf(ProtobufSchema),
}

impl Schema {
    /// Reads a schema, with everything that it refers to.
    ///
    /// # Errors
    /// The first thing that is wrong, with its place.
    pub fn parse(schema_type: SchemaType, text: &str, dependencies: &[Dependency]) -> Result<Schema, SchemaError> {
        Schema::read(schema_type, text, dependencies, true)
    }

    /// Reads a schema that a registry has accepted before, perhaps an older one that did not look at everything: the
    /// defaults of Avro's fields may be of other types, and its names may have any characters.
    ///
    /// # Errors
    /// As [`parse`](Schema::parse).
    pub fn parse_stored(
        schema_type: SchemaType,
        text: &str,
        dependencies: &[Dependency],
    ) -> Result<Schema, SchemaError> {
        Schema::read(schema_type, text, dependencies, false)
    }

    fn read(
        schema_type: SchemaType,
        text: &str,
        dependencies: &[Dependency],
        is_new: bool,
    ) -> Result<Schema, SchemaError> {
        check_bytes(text, dependencies)?;
        let parts = match schema_type {
            SchemaType::Avro => Parts::Avro(AvroSchema::parse(text, dependencies, is_new)?),
            SchemaType::Json => Parts::Json(JsonSchema::parse(text, dependencies)?),
            SchemaType::Protobuf => Parts::Protobuf(ProtobufSchema::parse(text, dependencies)?),
        };
        let canonical = match &parts {
            Parts::Avro(schema) => schema.canonical(),
            Parts::Json(schema) => schema.canonical(),
            Parts::Protobuf(schema) => schema.canonical(),
        };
        Ok(Schema { canonical, parts })
    }

    /// What it is written in.
    #[must_use]
    pub fn schema_type(&self) -> SchemaType {
        match self.parts {
            Parts::Avro(_) => SchemaType::Avro,
            Parts::Json(_) => SchemaType::Json,
            Parts::Protobuf(_) => SchemaType::Protobuf,
        }
    }

    /// The text that is stored and returned; schemas with the same one are the same.
    #[must_use]
    pub fn canonical(&self) -> &str {
        &self.canonical
    }

    /// A text that is the same for more schemas: the order in which things are written does not count either.
    #[must_use]
    pub fn normalized(&self) -> String {
        match &self.parts {
            Parts::Avro(schema) => schema.normalized(),
            Parts::Json(schema) => schema.normalized(),
            Parts::Protobuf(schema) => schema.normalized(),
        }
    }

    /// Protobuf only: the file as a `FileDescriptorProto` in base64, which [`parse`](Schema::parse) reads too.
    #[must_use]
    pub fn serialized(&self) -> Option<String> {
        if let Parts::Protobuf(schema) = &self.parts { Some(schema.serialized()) } else { None }
    }

    /// Protobuf only: the file without extensions and custom options.
    pub(crate) fn without_extensions(&self) -> Option<String> {
        if let Parts::Protobuf(schema) = &self.parts { Some(schema.without_extensions()) } else { None }
    }

    /// Checks that every `$ref` of a JSON Schema has a dependency of its own spelling. [`parse`](Schema::parse) does without that for one
    /// that is unused, or that reaches a dependency by another spelling.
    ///
    /// # Errors
    /// The first that has none, or what is wrong with the texts.
    pub fn check_reference_names(text: &str, dependencies: &[Dependency]) -> Result<(), SchemaError> {
        check_bytes(text, dependencies)?;
        JsonSchema::check_reference_names(text, dependencies)
    }

    /// Whether everything that was written with `older` can be read with this one. "BACKWARD" asks the new schema
    /// about the last one, "FORWARD" the last one about the new one.
    ///
    /// # Errors
    /// The first reasons against it. What cannot be told within the limits is one of them.
    pub fn can_read(&self, older: &Schema, policy: Policy) -> Result<(), Vec<Incompatibility>> {
        match (&self.parts, &older.parts) {
            (Parts::Avro(new), Parts::Avro(old)) => new.can_read(old),
            (Parts::Json(new), Parts::Json(old)) => new.can_read(old, policy),
            (Parts::Protobuf(new), Parts::Protobuf(old)) => new.can_read(old),
            _ => {
                let [old, new] = [older, self].map(|schema| schema.schema_type().as_str());
                let message = format!("the type changed from {old} to {new}; register it under another subject");
                Err(vec![Incompatibility { path: "/".to_owned(), message }])
            }
        }
    }

    /// Makes what validates payloads. It takes a fraction of a millisecond and some memory: once for each schema in use.
    ///
    /// # Errors
    /// The schema is one that accepts payloads by rules which cannot be checked.
    pub fn validator(&self) -> Result<Validator, SchemaError> {
        let compiled = match &self.parts {
            Parts::Avro(schema) => Compiled::Avro(schema.clone()),
            Parts::Json(schema) => Compiled::Json(Box::new(schema.validator()?)),
            Parts::Protobuf(schema) => Compiled::Protobuf(schema.clone()),
        };
        Ok(Validator { compiled, outline: self.outline() })
    }

    /// What this version does to the fields of an older one.
    #[must_use]
    pub fn field_changes(&self, older: &Schema) -> FieldChanges {
        self.outline().changes_since(&older.outline())
    }

    fn outline(&self) -> Outline {
        match &self.parts {
            Parts::Avro(schema) => schema.outline(),
            Parts::Json(schema) => schema.outline(),
            Parts::Protobuf(schema) => schema.outline(),
        }
    }
}

/// Refuses a schema that is too long together with its dependencies.
pub(crate) fn check_bytes(text: &str, dependencies: &[Dependency]) -> Result<(), SchemaError> {
    let lengths = dependencies.iter().map(|dependency| dependency.name.len() + dependency.text.len());
    let bytes = text.len() + lengths.sum::<usize>();
    if bytes > SCHEMA_BYTES_MAX { Err(SchemaError::Bytes { bytes }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schemas_and_validators_are_shared_between_threads() {
        fn check<T: Send + Sync>() {}
        check::<Schema>();
        check::<Validator>();
    }

    #[test]
    fn types_have_names() {
        for name in ["AVRO", "JSON", "PROTOBUF"] {
            assert_eq!(name.parse::<SchemaType>().unwrap().as_str(), name);
        }
        assert_eq!(SchemaType::default(), SchemaType::Avro);
        assert!("json".parse::<SchemaType>().unwrap_err().to_string().contains("AVRO, JSON and PROTOBUF"));
    }
}
