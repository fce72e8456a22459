//! Keys and values that name a schema, as JSON by the registry.

use std::sync::Arc;

use stream_codec::batch::RecordView;
use stream_schema::registry::{Registry, Subject};
use stream_schema::{Named, SchemaType, VALUE_SCHEMA_HEADER, Validator, unframe};

use crate::schemas::Schemas;

/// A value that was written otherwise.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) schema_id: Option<u32>,
    /// What it was written in.
    pub(super) format: &'static str,
    pub(super) json: String,
}

/// The schema of the value before: most of a topic have the same.
#[derive(Debug)]
struct Last {
    named: Named,
    schema: Result<(i32, SchemaType, Option<Arc<Validator>>), String>,
}

/// Reads values with the schemas that are registered now.
#[derive(Debug)]
pub(super) struct Reading<'a> {
    schemas: &'a Schemas,
    registry: Arc<Registry>,
    /// Whose context the ids are of.
    subject: Option<Subject>,
    last: Option<Last>,
}

impl Reading<'_> {
    pub(super) fn new<'a>(schemas: &'a Schemas, topic: &str) -> Reading<'a> {
        let subject = Subject::parse(&format!("{topic}-value")).ok();
        Reading { schemas, registry: schemas.registry(), subject, last: None }
    }

    /// The value of a record; none where it names no schema.
    ///
    /// # Errors
    /// Why it cannot be read by the schema that it names.
    pub(super) fn value(&mut self, record: &RecordView) -> Result<Option<Read>, String> {
        let Some(value) = &record.value else { return Ok(None) };
        let header = record.headers.iter().find(|header| header.key == VALUE_SCHEMA_HEADER);
        self.read(value, header.and_then(|header| header.value.as_deref()))
    }

    /// The same of a key.
    ///
    /// # Errors
    /// As [`Reading::value`].
    pub(super) fn key(&mut self, key: &[u8]) -> Result<Option<Read>, String> {
        self.read(key, None)
    }

    fn read(&mut self, value: &[u8], header: Option<&[u8]>) -> Result<Option<Read>, String> {
        let (named, payload) = unframe(value, header);
        if named == Named::No {
            return Ok(None);
        }
        if self.last.as_ref().is_none_or(|last| last.named != named) {
            self.last = Some(Last { named, schema: self.find(named) });
        }
        let Some(Last { schema, .. }) = &self.last else { return Ok(None) };
        let (id, schema_type, validator) = schema.as_ref().map_err(Clone::clone)?;
        let format = match schema_type {
            SchemaType::Avro => "Avro",
            SchemaType::Protobuf => "Protobuf",
            SchemaType::Json => "JSON",
        };
        let Some(validator) = validator else {
            let json = std::str::from_utf8(payload)
                .map_err(|_| format!("it does not fit schema {id}: this text is not UTF-8"))?;
            return Ok(Some(Read { schema_id: u32::try_from(*id).ok(), format, json: json.to_owned() }));
        };
        let json = validator.json(&validator.with_message_indexes(payload, header));
        let json = json.map_err(|fault| format!("it does not fit schema {id}: {} {}", fault.path, fault.message))?;
        Ok(Some(Read { schema_id: u32::try_from(*id).ok(), format, json }))
    }

    fn find(&self, named: Named) -> Result<(i32, SchemaType, Option<Arc<Validator>>), String> {
        let (Some(subject), registry) = (&self.subject, &self.registry) else {
            return Err("this topic can have no schema".to_owned());
        };
        let id = match named {
            Named::Id(id) => Some(id),
            _ => registry.judged_by(subject, named),
        };
        let id = id.ok_or("the schema that it names is not one of this topic")?;
        // JSON is shown as it is, also where its schema cannot validate records.
        if registry.schema_type(subject, id) == Some(SchemaType::Json) {
            return Ok((id, SchemaType::Json, None));
        }
        let (schema_type, validator) = self
            .schemas
            .validator(registry, subject, id)
            .map_err(|error| format!("it begins like a value with schema {id}, which cannot be used: {error}"))?;
        Ok((id, schema_type, Some(validator)))
    }
}
