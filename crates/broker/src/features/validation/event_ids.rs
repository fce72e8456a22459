//! Finds the event id of a record, for deduplication. Avro and Protobuf values are decoded by the schemas of the topic's subject.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use stream_codec::batch::RecordView;
use stream_log::{DedupConfig, EventId, IdHasher, IdSource};
use stream_metadata::config_def::dedup::{DedupSettings, IdLocation};
use stream_schema::registry::Subject;
use stream_schema::{KeyField, Named, Scalar, SchemaType, VALUE_SCHEMA_HEADER, unframe};

use super::Validation;
use crate::clock;
use crate::features::registry::Schemas;

/// Unknown schemas that one topic waits for.
const AWAITED_MAX: usize = 64;

#[derive(Debug)]
struct KeyId;

#[derive(Debug)]
struct HeaderId(String);

#[derive(Debug)]
struct ValueId {
    field: KeyField,
    subject: Option<Subject>,
    /// Weak, because the schemas' context owns the partitions.
    schemas: Weak<Schemas>,
    awaited: Mutex<Awaited>,
}

/// A follower, or a broker that starts, can read a record before it has replayed its schema.
#[derive(Debug, Default)]
struct Awaited {
    schemas: VecDeque<Named>,
    arrivals: u64,
}

impl Validation {
    /// For the logs of a topic with these settings. Each call draws a new secret.
    pub(crate) fn dedup_config(&self, settings: &DedupSettings) -> DedupConfig {
        let secret = clock::random_16();
        let hasher = match &settings.id {
            IdLocation::Key => IdHasher::new(KeyId, secret),
            IdLocation::Header(name) => IdHasher::new(HeaderId(name.clone()), secret),
            IdLocation::Value(path) => {
                let (subject, schemas) = (Subject::parse(&settings.subject).ok(), Arc::downgrade(&self.schemas));
                IdHasher::new(
                    ValueId { field: KeyField::new(path), subject, schemas, awaited: Mutex::default() },
                    secret,
                )
            }
        };
        let id_settings = match &settings.id {
            IdLocation::Key => "key".to_owned(),
            IdLocation::Header(name) => format!("header:{name}"),
            IdLocation::Value(path) => format!("value:{path}\n{}", settings.subject),
        };
        DedupConfig { hasher, id_settings, window_ms: settings.window_ms }
    }
}

impl IdSource for KeyId {
    fn id_of<'a>(&self, record: &'a RecordView) -> EventId<'a> {
        EventId::Bytes(record.key.as_deref().unwrap_or_default().into())
    }
}

impl IdSource for HeaderId {
    fn id_of<'a>(&self, record: &'a RecordView) -> EventId<'a> {
        let header = record.headers.iter().rfind(|header| header.key == self.0);
        EventId::Bytes(header.and_then(|header| header.value.as_deref()).unwrap_or_default().into())
    }
}

impl IdSource for ValueId {
    fn id_of<'a>(&self, record: &'a RecordView) -> EventId<'a> {
        let Some(value) = &record.value else { return EventId::Missing };
        let header = record.headers.iter().find(|header| header.key == VALUE_SCHEMA_HEADER);
        let header = header.and_then(|header| header.value.as_deref());
        let (named, payload) = unframe(value, header);
        // Protobuf can look like white space and then like any string that it holds, but it never begins with a brace.
        if (named == Named::No || payload.starts_with(b"{\""))
            && let Some(scalar) = self.field.scalar(payload)
        {
            return event_id(scalar);
        }
        (named != Named::No).then(|| self.decode(named, payload, header)).flatten().unwrap_or(EventId::Missing)
    }

    fn generation(&self) -> u64 {
        let mut awaited = self.awaited.lock();
        let count = awaited.schemas.len();
        if count > 0
            && let Some((schemas, subject)) = self.schemas.upgrade().zip(self.subject.as_ref())
        {
            let registry = schemas.registry();
            awaited.schemas.retain(|named| registry.payload_schema(subject, *named).is_none());
            awaited.arrivals += u64::from(awaited.schemas.len() < count);
        }
        awaited.arrivals
    }
}

impl ValueId {
    fn decode<'a>(&self, named: Named, payload: &'a [u8], header: Option<&[u8]>) -> Option<EventId<'a>> {
        let (schemas, subject) = (self.schemas.upgrade()?, self.subject.as_ref()?);
        let registry = schemas.registry();
        let Some(id) = registry.payload_schema(subject, named) else {
            let awaited = &mut self.awaited.lock().schemas;
            if !awaited.contains(&named) {
                awaited.push_front(named);
                awaited.truncate(AWAITED_MAX);
            }
            return Some(EventId::Unreadable);
        };
        if registry.schema_type(subject, id)? == SchemaType::Json {
            return self.field.scalar(payload).map(event_id);
        }
        let (schema_type, validator) = schemas.validator(&registry, subject, id).ok()?;
        let json = validator.json(&validator.with_message_indexes(payload, header)).ok()?;
        match self.field.scalar(json.as_bytes())? {
            // That is how a number that was never set is decoded.
            Scalar::Number(b"0" | b"0.0") if schema_type == SchemaType::Protobuf => None,
            Scalar::Number(digits) => Some(EventId::Number(digits.to_vec().into())),
            Scalar::Text(text) => Some(EventId::Bytes(text.into_owned().into())),
        }
    }
}

fn event_id(scalar: Scalar<'_>) -> EventId<'_> {
    match scalar {
        Scalar::Text(text) => EventId::Bytes(text),
        Scalar::Number(digits) => EventId::Number(Cow::Borrowed(digits)),
    }
}
