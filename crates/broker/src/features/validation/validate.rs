//! Whether records fit the schema that counts for them.

use std::fmt;
use std::sync::Arc;

use stream_codec::batch::RecordView;
use stream_log::{BatchIds, CheckedBatch};
use stream_schema::registry::Registry;
use stream_schema::{KeyField, Named, VALUE_SCHEMA_HEADER, Validator, unframe};
use stream_types::Monotonic;

use crate::clock::Clock;
use crate::features::registry::Schemas;
use crate::storage::partitions::TopicValidation;

/// A smaller value takes as long as one of this size.
const RECORD_BYTES_MIN: usize = 64;

/// A record that does not fit.
#[derive(Debug)]
pub(super) struct Fault {
    /// Its place in the batch.
    pub(super) place: i32,
    pub(super) schema_id: Option<i32>,
    /// Whether the record names a schema that its subject does not have here.
    pub(super) is_schema_unknown: bool,
    /// Where in the value.
    pub(super) path: String,
    pub(super) message: String,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        f.write_str(&self.message)
    }
}

/// Why nothing can be said of a batch.
pub(super) struct Unvalidated(pub(super) String);

/// The schema of the records before: most batches need one.
struct Last {
    named: Named,
    id: i32,
    validator: Arc<Validator>,
}

/// Whether validation may block its thread.
#[derive(Clone, Copy)]
pub(super) enum Pace {
    /// On a connection's thread. A schema that is not compiled, a record that could take long, and the deadline all
    /// leave the batch unvalidated.
    Inline {
        clock: Clock,
        deadline: Monotonic,
    },
    Blocking,
}

impl Pace {
    /// Whether there is time for a value of this size. `untimed_bytes` counts since the clock was last read.
    fn allows(self, validator: &Validator, bytes: usize, untimed_bytes: &mut usize) -> bool {
        let Pace::Inline { clock, deadline } = self else { return true };
        let bytes_max = validator.quick_bytes_max();

        *untimed_bytes += bytes.max(RECORD_BYTES_MIN);
        if *untimed_bytes < bytes_max / 2 {
            return true;
        }
        *untimed_bytes = 0;
        bytes < bytes_max && clock.monotonic() < deadline
    }
}

/// The records that do not fit, in their order. `ids` gets the others in the same pass.
pub(super) fn validate(
    schemas: &Schemas,
    validation: &TopicValidation,
    batch: &CheckedBatch,
    pace: Pace,
    ids: &mut Option<BatchIds>,
) -> Result<Vec<Fault>, Unvalidated> {
    let registry = schemas.registry();
    let field = validation.key.as_deref().map(KeyField::new);
    let mut last: Option<Last> = None;
    let (mut faults, mut unvalidated) = (Vec::new(), None);
    let mut untimed_bytes = 0;
    let walked = batch.each(|record| {
        let Some(value) = &record.value else {
            ids.iter_mut().for_each(|ids| ids.push(&record));
            return Ok(true);
        };
        let header = record.headers.iter().find(|header| header.key == VALUE_SCHEMA_HEADER);
        let header = header.and_then(|header| header.value.as_deref());
        let (named, payload) = unframe(value, header);
        if last.as_ref().is_none_or(|last| last.named != named) {
            match find(schemas, &registry, validation, named, pace) {
                Ok(Some(found)) => last = Some(found),
                Ok(None) => {
                    faults.push(unknown_schema(&record, validation, named));
                    return Ok(true);
                }
                Err(problem) => {
                    unvalidated = Some(problem);
                    return Ok(false);
                }
            }
        }
        if last.as_ref().is_some_and(|last| !pace.allows(&last.validator, value.len(), &mut untimed_bytes)) {
            unvalidated = Some(String::new());
            return Ok(false);
        }
        if let Some(last) = &last
            && let Some(fault) =
                look_at(&record, &last.validator.with_message_indexes(payload, header), last, field.as_ref())
        {
            faults.push(fault);
        } else if let Some(ids) = ids {
            ids.push(&record);
        }
        Ok(true)
    });
    match (unvalidated, walked) {
        (Some(problem), _) => Err(Unvalidated(problem)),
        (None, Err(error)) => Err(Unvalidated(error.to_string())),
        (None, Ok(())) => Ok(faults),
    }
}

fn find(
    schemas: &Schemas,
    registry: &Registry,
    validation: &TopicValidation,
    named: Named,
    pace: Pace,
) -> Result<Option<Last>, String> {
    let subject = &validation.subject;
    let Some(id) = registry.payload_schema(subject, named) else {
        if registry.payload_schema(subject, Named::No).is_none() {
            return Err(format!(
                "the topic validates records against subject {subject}, which has no registered schema"
            ));
        }
        return Ok(None);
    };
    let found = match pace {
        Pace::Inline { .. } => schemas.known(registry, subject, id).ok_or_else(String::new),
        Pace::Blocking => schemas.validator(registry, subject, id),
    };
    let (_, validator) =
        found.map_err(|error| format!("the schema {id} of {subject} cannot be used for validation: {error}"))?;
    Ok(Some(Last { named, id, validator }))
}

fn unknown_schema(record: &RecordView, validation: &TopicValidation, named: Named) -> Fault {
    let schema_id = if let Named::Id(id) = named { Some(id) } else { None };
    let named = schema_id.map_or_else(|| "by a guid".to_owned(), |id| id.to_string());
    let message = format!("it names the schema {named}, which is not one of {}", validation.subject);
    Fault { place: record.offset_delta, schema_id, is_schema_unknown: true, path: String::new(), message }
}

fn look_at(record: &RecordView, payload: &[u8], schema: &Last, field: Option<&KeyField>) -> Option<Fault> {
    let violations = schema.validator.check_record(schema.named, payload, record.key.as_deref(), field).err()?;
    let first = violations.into_iter().next();
    let (path, message) = first.map(|first| (first.path, first.message)).unwrap_or_default();
    Some(Fault { place: record.offset_delta, schema_id: Some(schema.id), is_schema_unknown: false, path, message })
}
