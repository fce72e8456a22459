//! Tries schemas on records that exist: what would a topic do with its newest records, if its schema or its validation were as the
//! file says? Only topics are looked at whose records will be validated, and of each a bounded number within a bounded time.

use std::collections::BTreeSet;
use std::time::Duration;

use stream_admin::record::{offsets, records};
use stream_client::{Client, ConfigResource, Consumer, ConsumerOptions, OffsetSpec, StartAt};
use stream_codec::batch::RecordView;
use stream_schema::{KeyField, Named, Schema, SchemaType, VALUE_SCHEMA_HEADER, Validator, unframe};
use stream_types::ErrorCode;
use tokio::time::{Instant, timeout_at};

use super::change::{Action, Change};
use super::kind::{Context, Kind, Work};
use super::schemas::planned;
use crate::error::{CliError, Tried};

/// Newest records of a topic that are validated.
const RECORDS_MAX: i64 = 1_000;
/// How long the records of one topic are read, and those of all together.
const TOPIC_TIME_MAX: Duration = Duration::from_secs(2);
const TIME_MAX: Duration = Duration::from_secs(10);
/// Bytes of one answer.
const ANSWER_BYTES_MAX: i32 = 8 << 20;

const MODE_KEY: &str = "hanzo.validation";
const FIELD_KEY: &str = "hanzo.validation.key";
const SUBJECT_KEY: &str = "hanzo.validation.subject";

/// What became of the records of a topic.
#[derive(Debug, Default, PartialEq, Eq)]
struct Outcome {
    validated: usize,
    faults: usize,
    /// What is wrong with the first of them.
    first: String,
}

/// Tells in each change how many records would not fit after it, and returns what else is to be known.
pub(super) async fn add(context: &Context<'_>, changes: &mut [Change]) -> Vec<String> {
    let mut notes = Vec::new();
    let end = Instant::now() + TIME_MAX;
    for topic in topics(context, changes) {
        match timeout_at(end, try_topic(context, changes, &topic)).await {
            Ok(Ok(Some((place, outcome)))) if outcome.faults > 0 => {
                if let Some(change) = changes.get_mut(place) {
                    change.impact.add_count(format!("invalid records in topic {topic}"), outcome.faults as i64);
                    change.dangers.push(change.impact.measured(outcome.text(&topic)));
                }
            }
            Ok(Ok(Some((_, outcome)))) if outcome.validated > 0 => notes.push(outcome.text(&topic)),
            Ok(Ok(_)) => {}
            Ok(Err(error)) => {
                notes.push(format!("the schema was not tested against records of topic {topic}: {error}"))
            }
            Err(_) => {
                notes.push(format!("the schema was not tested against records of topic {topic}: timed out"));
            }
        }
    }
    notes
}

/// A note for each topic that begins to validate with a subject that has no schema, and gets none from these changes.
pub(super) async fn missing_schemas(context: &Context<'_>, changes: &[Change]) -> Vec<String> {
    let names = |is_wanted: fn(&Change) -> bool| -> BTreeSet<String> {
        changes.iter().filter(|change| is_wanted(change)).map(|change| change.name.clone()).collect()
    };
    let registered = names(|change| matches!(&change.work, Work::Schema(work) if work.schema.is_some()));
    let changed = names(|change| {
        change.kind == Kind::Topics && (change.action == Action::Create || is_validated_otherwise(change))
    });

    let mut topics = Vec::new();
    for topic in context.catalog.topics.iter().filter(|topic| changed.contains(&topic.name)) {
        let subject = topic.validation_subject().filter(|subject| !registered.contains(subject));
        topics.extend(subject.map(|subject| (topic.name.clone(), subject)));
    }
    let missing = stream_admin::validation::find_missing_schemas(context.client, &topics).await;
    missing.into_iter().map(|missing| missing.text).collect()
}

/// Topics whose validation may change.
fn topics(context: &Context<'_>, changes: &[Change]) -> BTreeSet<String> {
    let mut topics = BTreeSet::new();
    for change in changes {
        match &change.work {
            Work::Schema(work) if work.schema.is_some() => {
                topics.extend(change.name.strip_suffix("-value").map(str::to_owned));
                let declared = context.catalog.topics.iter();
                let validated = declared.filter(|topic| topic.config.get(SUBJECT_KEY) == Some(&change.name));
                topics.extend(validated.map(|topic| topic.name.clone()));
            }
            Work::Topic(_) if is_validated_otherwise(change) => {
                topics.insert(change.name.clone());
            }
            _ => {}
        }
    }
    topics
}

/// Whether a topic that exists gets another configuration of its validation.
fn is_validated_otherwise(change: &Change) -> bool {
    let is_declared = change.action == Action::Alter && !change.is_undeclared;
    is_declared && change.differences.iter().any(|difference| difference.key.starts_with(MODE_KEY))
}

/// Validates the newest records of a topic. Tells also which change it is about; nothing where nothing is validated.
async fn try_topic(
    context: &Context<'_>,
    changes: &[Change],
    topic: &str,
) -> Result<Option<(usize, Outcome)>, CliError> {
    let client = context.client;
    let configs = match client.describe_configs(&ConfigResource::topic(topic), false).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => return Ok(None),
        configs => configs.tried(|| "reading its configuration".to_owned())?,
    };
    let declared = context.catalog.topics.iter().find(|declared| declared.name == topic);
    let declared = declared.map(|declared| declared.settings_over(|_| true)).unwrap_or_default();
    let setting = |key: &str| {
        let found = || configs.iter().find(|config| config.name == key)?.value.clone();
        declared.get(key).cloned().or_else(found).filter(|value| !value.is_empty())
    };
    if setting(MODE_KEY).is_none_or(|mode| mode == "off") {
        return Ok(None);
    }
    let subject = setting(SUBJECT_KEY).unwrap_or_else(|| "{topic}-value".to_owned()).replace("{topic}", topic);
    let place = changes.iter().position(|change| change.kind == Kind::Schemas && change.name == subject);
    let place = place.or_else(|| changes.iter().position(|change| change.kind == Kind::Topics && change.name == topic));
    let (Some(place), Some(schema)) = (place, schema(context, changes, &subject).await?) else { return Ok(None) };
    let wrong = |error: stream_schema::SchemaError| CliError::refused("reading the schema", error.to_string());
    let rules = Rules {
        is_json: schema.schema_type() == SchemaType::Json,
        validator: schema.validator().map_err(wrong)?,
        field: setting(FIELD_KEY).map(|field| KeyField::new(&field)),
    };
    let outcome = validate_newest(client, topic, &rules).await?;
    Ok(Some((place, outcome)))
}

/// The schema that a subject will have.
async fn schema(context: &Context<'_>, changes: &[Change], subject: &str) -> Result<Option<Schema>, CliError> {
    let registry = context.registry().await?;
    let tried = || format!("reading the schema of '{subject}'");
    let parsed = match planned::new_schema(changes, subject) {
        Some(new) => planned::parse(registry, changes, subject, new).await?,
        None => match registry.latest(subject).await.tried(tried)? {
            Some(found) => planned::parse_version(registry, &found).await?,
            None => return Ok(None),
        },
    };
    parsed.map(Some).map_err(|error| CliError::refused(tried(), error.to_string()))
}

struct Rules {
    is_json: bool,
    validator: Validator,
    field: Option<KeyField>,
}

impl Rules {
    /// What is wrong with a record; nothing of one that the schema does not validate.
    fn check(&self, record: &RecordView) -> Option<Result<(), String>> {
        let value = record.value.as_deref()?;
        let header = record.headers.iter().find(|header| header.key == VALUE_SCHEMA_HEADER);
        let (named, payload) = unframe(value, header.and_then(|header| header.value.as_deref()));
        // Only JSON can be read without the schema that it was written by.
        if !self.is_json && named != Named::No {
            return None;
        }
        let found = self.validator.check_record(named, payload, record.key.as_deref(), self.field.as_ref());
        Some(found.map_err(|violations| match violations.into_iter().next() {
            Some(first) if first.path.is_empty() => first.message,
            Some(first) => format!("{}: {}", first.path, first.message),
            None => "validation failed".to_owned(),
        }))
    }
}

impl Outcome {
    fn add(&mut self, verdict: Result<(), String>, place: impl Fn() -> String) {
        self.validated += 1;
        let Err(reason) = verdict else { return };
        self.faults += 1;
        if self.faults == 1 {
            self.first = format!("{} ({reason})", place());
        }
    }

    fn text(&self, topic: &str) -> String {
        let Outcome { validated, faults, first } = self;
        match faults {
            0 => format!("the newest records of topic {topic} match its schema: {validated} were tested"),
            _ => {
                format!(
                    "{faults} of the newest {validated} records of topic {topic} fail validation; the first: {first}"
                )
            }
        }
    }
}

async fn validate_newest(client: &Client, topic: &str, rules: &Rules) -> Result<Outcome, CliError> {
    let tried = || "reading them".to_owned();
    let found = client.topic(topic).await.tried(tried)?;
    let partitions: Vec<_> = found.partitions.iter().map(|found| (topic.to_owned(), found.index)).collect();
    let firsts = offsets(client, &partitions, OffsetSpec::Earliest).await?;
    let ends = offsets(client, &partitions, OffsetSpec::LastStable).await?;
    let share = RECORDS_MAX / (partitions.len() as i64).max(1) + 1;
    let start = |(partition, end): (&(String, i32), &i64)| {
        let first = firsts.get(partition).copied().unwrap_or(0);
        (partition.0.clone(), partition.1, StartAt::Offset(end.saturating_sub(share).max(first)))
    };
    let starts: Vec<_> = ends.iter().map(start).collect();

    let options =
        ConsumerOptions { reset: Some(StartAt::Latest), max_bytes: ANSWER_BYTES_MAX, ..ConsumerOptions::default() };
    let mut consumer = Consumer::new(client.clone(), options);
    consumer.set_ends(ends.clone());
    consumer.assign(&starts).await.tried(tried)?;

    let mut outcome = Outcome::default();
    let deadline = Instant::now() + TOPIC_TIME_MAX;
    while Instant::now() < deadline
        && let Ok(next) = timeout_at(deadline, consumer.next_before_end()).await
        && let Some(fetched) = next.tried(tried)?
    {
        let end = ends.get(&(topic.to_owned(), fetched.partition)).copied().unwrap_or(0);
        for record in records(&fetched)? {
            let record = record?;
            let offset = fetched.batch.offset_of(&record).0;
            if !(fetched.from_offset..end).contains(&offset) {
                continue;
            }
            if let Some(verdict) = rules.check(&record) {
                outcome.add(verdict, || format!("offset {offset} of partition {}", fetched.partition));
            }
        }
    }
    Ok(outcome)
}
