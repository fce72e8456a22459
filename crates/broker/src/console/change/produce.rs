//! Producing one record, and reading the one that is edited and resent.

use std::time::Duration;

use bytes::Bytes;
use stream_admin::dead_letters::{Original, original_at};
use stream_client::{
    Client, ClientError, Delivery, OffsetSpec, Producer, ProducerOptions, ProducerRecord, ReadBatch, Topic,
    Uncommitted, partition_for_key,
};
use stream_codec::batch::{RecordHeader, RecordView, marks_dead_letter};
use stream_console::{Content, Effect, LetterTarget, NewRecord, Refused, StoredPayload, StoredRecord};
use stream_metadata::config_def::dedup::DedupSettings;
use stream_schema::{Named, SchemaType, indented, unframe};
use stream_security::acl::{Operation, ResourceType};
use stream_types::limits;
use tokio::sync::mpsc;

use super::encode::{Serialized, Serializer};
use super::{Pages, admit, authorize, no_topic, refusal, run, run_admin, try_run};
use crate::console::decoder::{Decoder, Part};
use crate::features::registry::Freshness;
use crate::storage::partitions::TopicSettings;

/// How long a record is retried, as during a leader election.
const DELIVERY_WAIT_MAX: Duration = Duration::from_secs(15);
/// Decoded JSON that would be longer is not indented (bytes).
const INDENTED_BYTES_MAX: usize = 1024 * 1024;
const REPEATS_NOTE: &str = "The topic deduplicates: a record with the key and id of a recent one is not stored.";

pub(super) fn produce(pages: &Pages, name: &str, new: &NewRecord, executes: bool) -> Result<Effect, Refused> {
    authorize(pages, Operation::Write, ResourceType::Topic, name)?;
    let (broker, image) = (&pages.broker, pages.broker.image());
    image.topic(name).ok_or_else(|| no_topic(name))?;
    let validation = TopicSettings::of(&broker.config, &broker.static_config, &image, name).validation;
    let needs_schemas = [&new.key, &new.value].into_iter().flatten().any(|part| !matches!(part, Content::Bytes(_)));
    if needs_schemas || validation.is_some() {
        await_schemas(pages)?;
    }
    let client = pages.client();
    let topic = run(client.topic(name))?;
    let header = |(name, value): &(Vec<u8>, Option<Vec<u8>>)| RecordHeader {
        key: name.clone().into(),
        value: value.clone().map(Bytes::from),
    };
    let headers: Vec<RecordHeader> = new.headers.iter().map(header).collect();
    let [keys, values] = serializers(pages, name, &headers)?;
    let key = new.key.as_ref().map(|key| keys.serialize(key, None)).transpose()?;
    let value = match &new.value {
        Some(Content::Auto(json)) if values.latest_type() == Some(SchemaType::Json) && is_unframed(pages, &topic) => {
            Some(Serialized::as_given(json.as_bytes()))
        }
        value => value.as_ref().map(|value| values.serialize(value, new.message.as_deref())).transpose()?,
    };
    let details = [describe("Key", key.as_ref(), "null"), describe("Value", value.as_ref(), "null (tombstone)")];
    let warnings = key.iter().chain(&value).flat_map(|part| part.warnings.clone()).collect();
    let (key, value) = (key.map(|key| Bytes::from(key.bytes)), value.map(|value| Bytes::from(value.bytes)));
    let index = new.partition.unwrap_or_else(|| default_partition(&topic, key.as_deref()));
    let Some(partition) = topic.partition(index) else {
        return Err(format!("Topic {name} has no partition {index}.").into());
    };
    if partition.leader < 0 {
        return Err(Refused::unavailable(format!("Partition {name}-{index} is offline: LEADER_NOT_AVAILABLE.")));
    }
    let record = ProducerRecord { partition: Some(index), key, value, headers: headers.clone(), timestamp: None };
    if let Some(validation) = &validation {
        values.validate(validation, &record)?;
    }
    let deduplicates = DedupSettings::of(&image, &broker.static_config, name).is_some();
    let (first, title) = match executes {
        true if deduplicates => dedup_outcome(pages, name, index, deliver(pages, name, index, record)?),
        true => (format!("Produced to {name}-{index} at offset {}.", deliver(pages, name, index, record)?), None),
        false if deduplicates => (format!("One record for partition {name}-{index}. {REPEATS_NOTE}"), None),
        false => (format!("One record for partition {name}-{index}."), None),
    };
    let says = [first].into_iter().chain(details).chain([format!("Headers: {}", headers.len())]).collect();
    Ok(Effect { says, warnings, title, ..Effect::default() })
}

/// A repeat is acknowledged like any record. Only reading its offset tells them apart. Returns a line, and the [`Effect::title`].
fn dedup_outcome(pages: &Pages, name: &str, index: i32, offset: i64) -> (String, Option<&'static str>) {
    let may_read = pages.broker.would_let(&pages.session, Operation::Read, ResourceType::Topic, name);
    match may_read.then(|| run(record_at(&pages.client(), name, index, offset))) {
        Some(Ok(Some(_))) => (format!("Produced to {name}-{index} at offset {offset}."), None),
        Some(Ok(None)) => {
            let line = format!("Dropped as a repeat: {name}-{index} has no record at offset {offset}. {REPEATS_NOTE}");
            (line, Some("Record not stored"))
        }
        _ => {
            let line = format!("Acknowledged by {name}-{index} at offset {offset}. {REPEATS_NOTE}");
            (line, Some("Record sent, but perhaps not stored"))
        }
    }
}

/// Without the registry's state, a topic with a schema would be taken for one without.
fn await_schemas(pages: &Pages) -> Result<(), Refused> {
    match try_run(pages.broker.schemas.catch_up(false))? {
        Freshness::Current => Ok(()),
        Freshness::Unknown if pages.broker.schemas.replayed().topic.is_some() => Ok(()),
        _ => Err(Refused::unavailable("The schema registry is unavailable. Retry, or choose the format Text.")),
    }
}

/// For keys and for values.
fn serializers<'a>(pages: &'a Pages, topic: &str, headers: &'a [RecordHeader]) -> Result<[Serializer<'a>; 2], Refused> {
    let (schemas, image) = (&pages.broker.schemas, pages.broker.image());
    let serializer = |part: Part| {
        let subject = part.subject(&image, topic).map_err(|error| Refused::from(error.message))?;
        Ok::<_, Refused>(Serializer {
            schemas,
            registry: schemas.registry(),
            subject,
            part,
            header: part.header(headers),
        })
    };
    Ok([serializer(Part::Key)?, serializer(Part::Value)?])
}

/// Whether the topic's producers write JSON without a schema id, which their consumers then could not parse. Decided by the newest
/// record of one partition, if the user may read it.
fn is_unframed(pages: &Pages, topic: &Topic) -> bool {
    if !pages.broker.would_let(&pages.session, Operation::Read, ResourceType::Topic, &topic.name) {
        return false;
    }
    let client = pages.client();
    let newest = run(async {
        let ends = client.offsets_of(std::slice::from_ref(topic), OffsetSpec::Latest).await?;
        let Some(((_, partition), end)) = ends.into_iter().max_by_key(|(_, end)| *end) else { return Ok(None) };
        // The last offset may be a transaction marker.
        for offset in (end.saturating_sub(2).max(0)..end).rev() {
            if let Some(value) =
                record_at(&client, &topic.name, partition, offset).await?.and_then(|(record, _)| record.value)
            {
                return Ok(Some(value));
            }
        }
        Ok(None)
    });
    newest.ok().flatten().is_some_and(|value| unframe(&value, None).0 == Named::No)
}

/// The key's partition; without a key, the first one that is online.
fn default_partition(topic: &Topic, key: Option<&[u8]>) -> i32 {
    match key {
        Some(key) => partition_for_key(key, i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)),
        None => topic.partitions.iter().find(|partition| partition.leader >= 0).map_or(0, |online| online.index),
    }
}

fn describe(label: &str, part: Option<&Serialized>, if_null: &str) -> String {
    let Some(Serialized { bytes, format, .. }) = part else { return format!("{label}: {if_null}") };
    let unit = if bytes.len() == 1 { "byte" } else { "bytes" };
    format!("{label}: {} {unit}, {}", bytes.len(), format.as_deref().unwrap_or("as given"))
}

/// Produces with acks=all and idempotence, and writes the audit event: leaders audit no Produce request. Returns the offset.
fn deliver(pages: &Pages, topic: &str, partition: i32, record: ProducerRecord) -> Result<i64, Refused> {
    let (sender, mut deliveries) = mpsc::channel(1);
    let on_delivery = move |delivery: Delivery| _ = sender.try_send(delivery);
    let client = pages.client_within(DELIVERY_WAIT_MAX);
    let mut producer = run(Producer::start(client, ProducerOptions::default(), on_delivery))?;

    let change = admit(pages)?;
    let attempt = change.attempt("Produce", format_args!("partition {topic}-{partition} unconfirmed"));
    let result: Result<i64, ClientError> = try_run(async {
        producer.send(topic, record).await?;
        producer.flush().await?;
        Ok(deliveries.recv().await.and_then(|delivery| delivery.result.ok()).unwrap_or(-1))
    })?;
    let may_be_stored = deliveries.try_recv().is_ok_and(|delivery| delivery.may_be_stored);

    let error = match result {
        Ok(offset) => {
            change.changed("Produce", format_args!("partition {topic}-{partition} offset={offset}"));
            attempt.dismiss();
            return Ok(offset);
        }
        Err(error) if may_be_stored || error.is_in_doubt() => {
            let why = refusal(error).why;
            return Err(Refused::unavailable(format!(
                "{why} The record may have been written: check before you retry."
            )));
        }
        Err(error) => error,
    };

    attempt.dismiss();
    match error {
        ClientError::Connect { reason, .. } => {
            Err(Refused::unavailable(format!("The leader of partition {topic}-{partition} is unavailable: {reason}.")))
        }
        error => Err(refusal(error)),
    }
}

/// The record at an offset, with its key and value decoded where they name a schema. Of a dead letter, the record inside it.
pub(in crate::console) fn stored_record(
    pages: &Pages,
    name: &str,
    partition: i32,
    offset: i64,
) -> Result<StoredRecord, Refused> {
    authorize(pages, Operation::Read, ResourceType::Topic, name)?;
    let client = pages.client();
    let topic = run(client.topic(name))?;
    let ends = run(client.list_offsets(name, &[(partition, OffsetSpec::Latest)]))?;
    let is_written = ends.get(&partition).is_some_and(|end| (0..end.offset).contains(&offset));
    let record = if is_written { run(record_at(&client, name, partition, offset))? } else { None };
    let (record, transaction) =
        record.ok_or_else(|| format!("Partition {name}-{partition} has no record at offset {offset}."))?;

    let may_be_letter = record.headers.iter().any(|header| marks_dead_letter(&header.key));
    let original =
        if may_be_letter { run_admin(Box::pin(original_at(&client, name, partition, offset)))? } else { None };
    let (topic, record, letter) = match original {
        Some(Original { topic, record, untrusted_writer }) => {
            (run(client.topic(&topic))?, record, Some(LetterTarget { topic, untrusted_writer }))
        }
        None => {
            let RecordView { key, value, headers, .. } = record;
            (topic, ProducerRecord { partition: Some(partition), key, value, headers, timestamp: None }, None)
        }
    };

    try_run(pages.broker.schemas.catch_up(false))?;
    let mut decoder = Decoder::new(&pages.broker.schemas, &pages.broker.image(), &topic.name);
    let mut payload = |part: Part, bytes: &Bytes, is_indented: bool| {
        let json = decoder.editable(part, bytes, &record.headers).map(|json| {
            let lines = indented(json.as_bytes(), INDENTED_BYTES_MAX).filter(|_| is_indented);
            lines.and_then(|lines| String::from_utf8(lines).ok()).unwrap_or(json)
        });
        StoredPayload { bytes: bytes.to_vec(), json }
    };
    let of_key = record.key.as_deref().map(|key| default_partition(&topic, Some(key)));
    let header = |header: &RecordHeader| (header.key.to_vec(), header.value.as_deref().map(<[u8]>::to_vec));
    Ok(StoredRecord {
        partition: record.partition.filter(|index| of_key != Some(*index) && topic.partition(*index).is_some()),
        key: record.key.as_ref().map(|key| payload(Part::Key, key, false)),
        value: record.value.as_ref().map(|value| payload(Part::Value, value, true)),
        headers: record.headers.iter().map(header).collect(),
        is_uncommitted: transaction.is_some(),
        letter,
    })
}

/// `offset` is below the high watermark.
async fn record_at(
    client: &Client,
    topic: &str,
    partition: i32,
    offset: i64,
) -> Result<Option<(RecordView, Option<Uncommitted>)>, ClientError> {
    let read = client.read_batches(topic, partition, offset..offset + 1, 1).await?;
    let Some(ReadBatch { batch, transaction }) = read.batches.first() else { return Ok(None) };
    let corrupt = |reason: String| ClientError::Records { what: format!("partition {topic}-{partition}"), reason };
    for record in batch.records(limits::DECOMPRESSED_BATCH_BYTES_MAX).map_err(|error| corrupt(error.to_string()))? {
        let record = record.map_err(|error| corrupt(error.to_string()))?;
        if batch.offset_of(&record).get() == offset {
            return Ok(Some((record, *transaction)));
        }
    }
    Ok(None)
}
