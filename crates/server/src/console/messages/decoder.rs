//! Decodes keys and values that name a schema into JSON, with this broker's copy of the registry.

use std::sync::Arc;

use stream_codec::batch::RecordView;
use stream_schema::registry::{Registry, Subject};
use stream_schema::{Named, SchemaType, VALUE_SCHEMA_HEADER, Validator, unframe};

use crate::schemas::Schemas;

/// A key or value as JSON text.
#[derive(Debug)]
pub(super) struct Decoded {
    pub(super) schema_id: Option<u32>,
    /// Its stored format.
    pub(super) format: &'static str,
    pub(super) json: String,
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
    /// The topic's value subject; ids belong to its context.
    subject: Option<Subject>,
    key_subject: Option<Subject>,
    last: Option<CachedSchema>,
}

impl Decoder<'_> {
    pub(super) fn new<'a>(schemas: &'a Schemas, topic: &str) -> Decoder<'a> {
        let [subject, key_subject] = ["value", "key"].map(|part| Subject::parse(&format!("{topic}-{part}")).ok());
        Decoder { schemas, registry: schemas.registry(), subject, key_subject, last: None }
    }

    /// Whether the topic's keys or values have an Avro or Protobuf schema.
    pub(super) fn has_binary_schema(&self) -> bool {
        let latest_type = |subject| self.registry.schema_type(subject, self.registry.judged_by(subject, Named::No)?);
        self.subject.iter().chain(&self.key_subject).filter_map(latest_type).any(|found| found != SchemaType::Json)
    }

    /// The value of a record; none where it names no schema.
    ///
    /// # Errors
    /// Why it cannot be read by the schema that it names.
    pub(super) fn value(&mut self, record: &RecordView) -> Result<Option<Decoded>, String> {
        let Some(value) = &record.value else { return Ok(None) };
        let header = record.headers.iter().find(|header| header.key == VALUE_SCHEMA_HEADER);
        self.decode(value, header.and_then(|header| header.value.as_deref()))
    }

    /// The same of a key.
    ///
    /// # Errors
    /// As [`Decoder::value`].
    pub(super) fn key(&mut self, key: &[u8]) -> Result<Option<Decoded>, String> {
        self.decode(key, None)
    }

    fn decode(&mut self, value: &[u8], header: Option<&[u8]>) -> Result<Option<Decoded>, String> {
        let (named, payload) = unframe(value, header);
        // Big-endian numbers begin with zeros too.
        if matches!(named, Named::No | Named::Id(..=0)) {
            return Ok(None);
        }
        if self.last.as_ref().is_none_or(|last| last.named != named) {
            self.last = Some(CachedSchema { named, schema: self.find(named) });
        }
        let Some(CachedSchema { schema, .. }) = &self.last else { return Ok(None) };
        let (id, schema_type, validator) = schema.as_ref().map_err(Clone::clone)?;
        let format = match schema_type {
            SchemaType::Avro => "Avro",
            SchemaType::Protobuf => "Protobuf",
            SchemaType::Json => "JSON",
        };
        let Some(validator) = validator else {
            let json = std::str::from_utf8(payload)
                .map_err(|_| format!("it does not match schema {id}: this text is not UTF-8"))?;
            return Ok(Some(Decoded { schema_id: u32::try_from(*id).ok(), format, json: json.to_owned() }));
        };
        let json = validator.json(&validator.with_message_indexes(payload, header));
        let json = json.map_err(|fault| format!("it does not match schema {id}: {} {}", fault.path, fault.message))?;
        Ok(Some(Decoded { schema_id: u32::try_from(*id).ok(), format, json }))
    }

    fn find(&self, named: Named) -> Result<(i32, SchemaType, Option<Arc<Validator>>), String> {
        let (Some(subject), registry) = (&self.subject, &self.registry) else {
            return Err("the topic name is not a valid subject".to_owned());
        };
        let id = match named {
            Named::Id(id) => Some(id),
            _ => registry.judged_by(subject, named),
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
