//! Keys and values to produce, serialized with the registry's schemas in its wire format.

use std::sync::Arc;

use stream_client::ProducerRecord;
use stream_console::{Content, Refused};
use stream_schema::registry::{Registry, Subject};
use stream_schema::{KeyField, MessageType, Named, SchemaType, Validator, Violation, unframe};

use crate::console::decoder::Part;
use crate::features::registry::Schemas;
use crate::storage::partitions::TopicValidation;

/// The schemas for the keys, or for the values, of one topic.
pub(super) struct Serializer<'a> {
    pub(super) schemas: &'a Schemas,
    pub(super) registry: Arc<Registry>,
    pub(super) subject: Subject,
    pub(super) part: Part,
    /// The header that names the schema in place of a prefix.
    pub(super) header: Option<&'a [u8]>,
}

/// A key or a value as it is produced.
pub(super) struct Serialized {
    pub(super) bytes: Vec<u8>,
    /// `Avro, schema 7`; none for bytes that were given.
    pub(super) format: Option<String>,
    pub(super) warnings: Vec<String>,
}

impl Serialized {
    pub(super) fn as_given(bytes: &[u8]) -> Serialized {
        Serialized { bytes: bytes.to_vec(), format: None, warnings: Vec::new() }
    }
}

impl Serializer<'_> {
    /// The type of the subject's latest schema.
    pub(super) fn latest_type(&self) -> Option<SchemaType> {
        self.registry.schema_type(&self.subject, self.registry.payload_schema(&self.subject, Named::No)?)
    }

    pub(super) fn serialize(&self, content: &Content, message: Option<&str>) -> Result<Serialized, Refused> {
        match content {
            Content::Bytes(bytes) => Ok(Serialized::as_given(bytes)),
            Content::Auto(text) if self.latest_type().is_none() => Ok(Serialized::as_given(text.as_bytes())),
            Content::Auto(json) | Content::Schema(json) => self.with_latest(json, message),
            Content::Edited { json, original } => self.like(json, original),
        }
    }

    fn with_latest(&self, json: &str, message: Option<&str>) -> Result<Serialized, Refused> {
        // Consumers would follow the header, and take the prefix for data.
        if unframe(&[], self.header).0 != Named::No {
            let (part, subject) = (self.part.name(), &self.subject);
            let why = format!(
                "The header __{part}_schema_id already names a schema. Remove it to use the latest one of {subject}."
            );
            return Err(why.into());
        }
        let no_schema = || format!("Subject {} has no schema. Register one, or choose the format Text.", self.subject);
        let id = self.registry.payload_schema(&self.subject, Named::No).ok_or_else(no_schema)?;
        let (schema_type, validator) = self.validator(id)?;
        let message = message.map_or(MessageType::Implied, MessageType::Named);
        let encoded = validator.encode(json, message).or_else(|violation| match schema_type {
            // Keys are often of Avro's type string, and nobody types the quotes.
            SchemaType::Avro => validator.encode_bare_string(json, message).ok_or(violation),
            _ => Err(violation),
        });
        let encoded = encoded.map_err(|violation| self.mismatch(id, &violation))?;
        let bytes = [&[0], id.to_be_bytes().as_slice(), &encoded.payload].concat();
        Ok(Serialized { bytes, format: Some(format_name(schema_type, id)), warnings: self.warnings(&encoded.warnings) })
    }

    /// With the schema and the framing of `original`, and its message type unless the value names another.
    fn like(&self, json: &str, original: &[u8]) -> Result<Serialized, Refused> {
        let (named, payload) = unframe(original, self.header);
        let unknown = || format!("The schema of the original {} is not in the registry.", self.part.name());
        let id = self.id_of(named).ok_or_else(unknown)?;
        let (schema_type, validator) = self.validator(id)?;
        let example = validator.with_message_indexes(payload, self.header);
        let encoded = validator.encode(json, MessageType::Of(&example));
        let encoded = encoded.map_err(|violation| self.mismatch(id, &violation))?;

        // Message indexes that stand in the header are not repeated in the payload.
        let (prefix, indexes) = (original.len() - payload.len(), example.len() - payload.len());
        let Some(body) = encoded.payload.strip_prefix(&example[..indexes]) else {
            let part = self.part.name();
            return Err(
                format!("The header __{part}_schema_id names another message type than the {part} does.").into()
            );
        };
        let bytes = [&original[..prefix], body].concat();
        Ok(Serialized { bytes, format: Some(format_name(schema_type, id)), warnings: self.warnings(&encoded.warnings) })
    }

    /// Validates as the leader will, which would acknowledge a record that it turns into a dead letter.
    pub(super) fn validate(&self, validation: &TopicValidation, record: &ProducerRecord) -> Result<(), Refused> {
        let Some(value) = &record.value else { return Ok(()) };
        let (named, payload) = unframe(value, self.header);
        let unknown =
            || format!("The topic validates records, and subject {} has no schema for this one.", self.subject);
        let id = self.registry.payload_schema(&self.subject, named).ok_or_else(unknown)?;
        let (_, validator) = self.validator(id)?;
        let field = validation.key.as_deref().map(KeyField::new);
        let payload = validator.with_message_indexes(payload, self.header);
        let violations = validator.check_record(named, &payload, record.key.as_deref(), field.as_ref()).err();
        violations.iter().flatten().next().map_or(Ok(()), |violation| Err(self.mismatch(id, violation)))
    }

    fn id_of(&self, named: Named) -> Option<i32> {
        match named {
            Named::No => None,
            Named::Id(id) => Some(id),
            Named::Guid(_) => self.registry.payload_schema(&self.subject, named),
        }
    }

    fn validator(&self, id: i32) -> Result<(SchemaType, Arc<Validator>), Refused> {
        let found = self.schemas.validator(&self.registry, &self.subject, id);
        found.map_err(|error| format!("Schema {id} of {} cannot be used: {error}.", self.subject).into())
    }

    fn warnings(&self, warnings: &[Violation]) -> Vec<String> {
        let sentence = |Violation { path, message, .. }: &Violation| {
            let at = if path.is_empty() { "" } else { " at " };
            format!("In the {}{at}{path}, {message}.", self.part.name())
        };
        warnings.iter().map(sentence).collect()
    }

    fn mismatch(&self, id: i32, Violation { path, message, .. }: &Violation) -> Refused {
        let place = if path.is_empty() { String::new() } else { format!(" at {path}") };
        format!("The {} does not match schema {id} of {}{place}: {message}.", self.part.name(), self.subject).into()
    }
}

fn format_name(schema_type: SchemaType, id: i32) -> String {
    let name = match schema_type {
        SchemaType::Avro => "Avro",
        SchemaType::Json => "JSON Schema",
        SchemaType::Protobuf => "Protobuf",
    };
    format!("{name} in the registry's wire format, schema {id}")
}
