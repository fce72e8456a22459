//! Decodes keys and values that name a schema into JSON, with this broker's copy of the registry.

use std::sync::Arc;

use stream_codec::batch::{RecordHeader, RecordView};
use stream_metadata::{ConfigResource, MetadataImage};
use stream_schema::registry::{Registry, RegistryError, Subject};
use stream_schema::{KEY_SCHEMA_HEADER, Named, SchemaType, VALUE_SCHEMA_HEADER, Validator, unframe};

use crate::features::registry::Schemas;

/// The part of a record that a schema describes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Part {
    Key,
    Value,
}

impl Part {
    pub(super) fn name(self) -> &'static str {
        match self {
            Part::Key => "key",
            Part::Value => "value",
        }
    }

    /// The subject with its schemas. Schema ids belong to that subject's context.
    pub(super) fn subject(self, image: &MetadataImage, topic: &str) -> Result<Subject, RegistryError> {
        let configured = match self {
            Part::Key => None,
            Part::Value => image.configs().value(&ConfigResource::topic(topic), "hanzo.validation.subject"),
        };
        let configured = configured.and_then(|subject| Subject::parse(&subject.replace("{topic}", topic)).ok());
        configured.map_or_else(|| Subject::parse(&format!("{topic}-{}", self.name())), Ok)
    }

    /// The value of the header that names its schema in place of a prefix.
    pub(super) fn header(self, headers: &[RecordHeader]) -> Option<&[u8]> {
        let name = match self {
            Part::Key => KEY_SCHEMA_HEADER,
            Part::Value => VALUE_SCHEMA_HEADER,
        };
        headers.iter().find(|header| header.key == name)?.value.as_deref()
    }
}

/// A key or value as JSON text.
#[derive(Debug)]
pub(super) struct Decoded {
    pub(super) schema_id: Option<u32>,
    /// Its stored format.
    pub(super) format: &'static str,
    /// With Avro decimals in base64.
    pub(super) json: String,
    /// With them as numbers, if the schema has any.
    pub(super) with_decimals: Option<String>,
}

impl Decoded {
    pub(super) fn into_text(self, shows_decimals: bool) -> String {
        match self.with_decimals {
            Some(text) if shows_decimals => text,
            _ => self.json,
        }
    }

    /// A search looks at both forms, so that a download has the same records as its page.
    pub(super) fn has_form(&self, is_match: impl Fn(&str) -> bool) -> bool {
        is_match(&self.json) || self.with_decimals.as_deref().is_some_and(is_match)
    }
}

/// The schema of the previous payload: most records of a topic share one.
#[derive(Debug)]
struct CachedSchema {
    named: Named,
    schema: Result<(i32, SchemaType, Option<Arc<Validator>>), String>,
}

/// Decodes with the schemas that are registered now.
#[derive(Debug)]
pub(super) struct Decoder<'a> {
    schemas: &'a Schemas,
    registry: Arc<Registry>,
    /// By [`Part`], like `last`.
    subjects: [Option<Subject>; 2],
    last: [Option<CachedSchema>; 2],
}

impl Decoder<'_> {
    pub(super) fn new<'a>(schemas: &'a Schemas, image: &MetadataImage, topic: &str) -> Decoder<'a> {
        let subjects = [Part::Key, Part::Value].map(|part| part.subject(image, topic).ok());
        Decoder { schemas, registry: schemas.registry(), subjects, last: [None, None] }
    }

    /// Whether the topic's keys or values have an Avro or Protobuf schema.
    pub(super) fn has_binary_schema(&self) -> bool {
        let latest_type =
            |subject| self.registry.schema_type(subject, self.registry.payload_schema(subject, Named::No)?);
        self.subjects.iter().flatten().filter_map(latest_type).any(|found| found != SchemaType::Json)
    }

    /// The value of a record; none where it names no schema.
    ///
    /// # Errors
    /// Why it cannot be read by the schema that it names.
    pub(super) fn value(&mut self, record: &RecordView) -> Result<Option<Decoded>, String> {
        record.value.as_ref().map_or(Ok(None), |value| self.decode(Part::Value, value, &record.headers))
    }

    /// The same of a key.
    ///
    /// # Errors
    /// As [`Decoder::value`].
    pub(super) fn key(&mut self, record: &RecordView) -> Result<Option<Decoded>, String> {
        record.key.as_ref().map_or(Ok(None), |key| self.decode(Part::Key, key, &record.headers))
    }

    /// JSON to edit and resend. Decimals stay base64 if a number could be encoded as another type, such as a double.
    pub(super) fn editable(&mut self, part: Part, bytes: &[u8], headers: &[RecordHeader]) -> Option<String> {
        let decoded = self.decode(part, bytes, headers).ok()??;
        let (.., validator) = self.last[part as usize].as_ref()?.schema.as_ref().ok()?;
        let is_ambiguous = validator.as_ref().is_some_and(|validator| validator.has_ambiguous_decimals());
        Some(decoded.into_text(!is_ambiguous))
    }

    fn decode(&mut self, part: Part, value: &[u8], headers: &[RecordHeader]) -> Result<Option<Decoded>, String> {
        let header = part.header(headers);
        let (named, payload) = unframe(value, header);
        // Big-endian numbers begin with zeros too.
        if matches!(named, Named::No | Named::Id(..=0)) {
            return Ok(None);
        }
        if self.last[part as usize].as_ref().is_none_or(|last| last.named != named) {
            self.last[part as usize] = Some(CachedSchema { named, schema: self.find(part, named) });
        }
        let Some(CachedSchema { schema, .. }) = &self.last[part as usize] else { return Ok(None) };
        let (id, schema_type, validator) = schema.as_ref().map_err(Clone::clone)?;
        let format = match schema_type {
            SchemaType::Avro => "Avro",
            SchemaType::Protobuf => "Protobuf",
            SchemaType::Json => "JSON",
        };
        let Some(validator) = validator else {
            let json = std::str::from_utf8(payload)
                .map_err(|_| format!("it does not match schema {id}: this text is not UTF-8"))?;
            return Ok(Some(Decoded {
                schema_id: u32::try_from(*id).ok(),
                format,
                json: json.to_owned(),
                with_decimals: None,
            }));
        };
        let json = validator.json(&validator.with_message_indexes(payload, header));
        let json = json.map_err(|fault| format!("it does not match schema {id}: {} {}", fault.path, fault.message))?;
        Ok(Some(Decoded {
            schema_id: u32::try_from(*id).ok(),
            format,
            json,
            with_decimals: validator.json_with_decimals(payload),
        }))
    }

    fn find(&self, part: Part, named: Named) -> Result<(i32, SchemaType, Option<Arc<Validator>>), String> {
        let (Some(subject), registry) = (&self.subjects[part as usize], &self.registry) else {
            return Err("the topic name is not a valid subject".to_owned());
        };
        let id = match named {
            Named::Id(id) => Some(id),
            _ => registry.payload_schema(subject, named),
        };
        let id = id.ok_or("it names a schema that is not registered for this topic")?;
        // JSON is shown as it is, also where its schema cannot validate records.
        if registry.schema_type(subject, id) == Some(SchemaType::Json) {
            return Ok((id, SchemaType::Json, None));
        }
        let (schema_type, validator) = self
            .schemas
            .validator(registry, subject, id)
            .map_err(|error| format!("it names schema {id}, which cannot be used: {error}"))?;
        Ok((id, schema_type, Some(validator)))
    }
}
