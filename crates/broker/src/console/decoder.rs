//! Decodes keys and values that name a schema into JSON, with this broker's copy of the registry.

use std::borrow::Cow;
use std::sync::Arc;

use stream_codec::batch::{RecordHeader, RecordView};
use stream_metadata::{ConfigResource, MetadataImage};
use stream_schema::registry::{Registry, RegistryError, Subject};
use stream_schema::{KEY_SCHEMA_HEADER, Named, SchemaType, VALUE_SCHEMA_HEADER, Validator, Violation, unframe};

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

/// A key or value that names a usable schema. Each form of its JSON is written only on demand.
#[derive(Debug)]
pub(super) struct Decoded<'a> {
    id: i32,
    /// Its stored format.
    pub(super) format: &'static str,
    /// None for JSON.
    validator: Option<Arc<Validator>>,
    /// With the message indexes of its header.
    payload: Cow<'a, [u8]>,
}

impl Decoded<'_> {
    pub(super) fn schema_id(&self) -> Option<u32> {
        u32::try_from(self.id).ok()
    }

    /// The form that is shown, downloaded and edited. An error says why it does not match its schema.
    pub(super) fn text(&self, shows_decimals: bool) -> Result<String, String> {
        self.write(|validator| validator.json_with_types(&self.payload, shows_decimals))
    }

    /// The form that paths apply to, with Avro decimals in base64.
    pub(super) fn fields(&self) -> Result<String, String> {
        self.write(|validator| validator.json(&self.payload))
    }

    /// [`Decoded::fields`] with decimals as numbers, if the schema has any.
    pub(super) fn fields_with_decimals(&self) -> Option<String> {
        self.validator.as_ref()?.json_with_decimals(&self.payload)
    }

    pub(super) fn is_protobuf(&self) -> bool {
        self.validator.as_ref().is_some_and(|validator| validator.is_protobuf())
    }

    /// A search looks at every form, so that a download has the same records as its page.
    pub(super) fn has_form(&self, is_match: impl Fn(&str) -> bool) -> bool {
        match &self.validator {
            Some(validator) => validator.has_json_form(&self.payload, is_match),
            None => std::str::from_utf8(&self.payload).is_ok_and(is_match),
        }
    }

    fn write(&self, json: impl FnOnce(&Validator) -> Result<String, Violation>) -> Result<String, String> {
        let mismatch = |problem: String| format!("it does not match schema {}: {problem}", self.id);
        match &self.validator {
            Some(validator) => json(validator).map_err(|fault| mismatch(format!("{} {}", fault.path, fault.message))),
            None => String::from_utf8(self.payload.to_vec()).map_err(|_| mismatch("this text is not UTF-8".to_owned())),
        }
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
    /// Why the schema that it names cannot be used.
    pub(super) fn value<'r>(&mut self, record: &'r RecordView) -> Result<Option<Decoded<'r>>, String> {
        record.value.as_ref().map_or(Ok(None), |value| self.decode(Part::Value, value, &record.headers))
    }

    /// The key of a record; none where it names no schema.
    ///
    /// # Errors
    /// As [`Decoder::value`].
    pub(super) fn key<'r>(&mut self, record: &'r RecordView) -> Result<Option<Decoded<'r>>, String> {
        record.key.as_ref().map_or(Ok(None), |key| self.decode(Part::Key, key, &record.headers))
    }

    /// JSON to edit and resend.
    pub(super) fn editable(&mut self, part: Part, bytes: &[u8], headers: &[RecordHeader]) -> Option<String> {
        self.decode(part, bytes, headers).ok()??.text(true).ok()
    }

    fn decode<'r>(
        &mut self,
        part: Part,
        value: &'r [u8],
        headers: &[RecordHeader],
    ) -> Result<Option<Decoded<'r>>, String> {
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

        let payload =
            validator.as_ref().map_or(payload.into(), |validator| validator.with_message_indexes(payload, header));
        Ok(Some(Decoded { id: *id, format, validator: validator.clone(), payload }))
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
