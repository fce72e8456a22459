//! Reading records, and a record as JSON.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};
use stream_client::{Client, ClientError, FetchedBatch, Isolation, OffsetSpec, Uncommitted};
use stream_codec::batch::RecordView;
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;

use crate::error::{AdminError, Tried};

/// Partitions that one sentence names.
const NAMED_MAX: usize = 5;

/// Where a read to the end stops.
#[derive(Debug, Default)]
pub struct LogEnds {
    /// By topic and partition.
    pub offsets: BTreeMap<(String, i32), i64>,
    /// Those of them that are the start of an open transaction.
    pub blocked: BTreeMap<(String, i32), i64>,
}

impl LogEnds {
    /// The ends of these partitions now, for a consumer with this isolation.
    pub async fn of(
        client: &Client,
        partitions: &[(String, i32)],
        isolation: Isolation,
    ) -> Result<LogEnds, AdminError> {
        // The high watermarks come first, so that only an open transaction can leave a last stable offset below them.
        let high_watermarks = offsets(client, partitions, OffsetSpec::Latest).await?;
        if isolation != Isolation::ReadCommitted {
            return Ok(LogEnds { offsets: high_watermarks, blocked: BTreeMap::new() });
        }

        let offsets = offsets(client, partitions, OffsetSpec::LastStable).await?;
        let mut blocked = offsets.clone();
        blocked.retain(|partition, end| high_watermarks.get(partition).is_some_and(|high| *end < *high));
        Ok(LogEnds { offsets, blocked })
    }
}

/// Says at which open transactions a read has stopped, without a final period. `None` if at none.
pub fn blocked_note(blocked: &BTreeMap<(String, i32), i64>) -> Option<String> {
    let place =
        |((topic, partition), offset): (&(String, i32), &i64)| format!("{topic}-{partition} at offset {offset}");
    let mut places: Vec<String> = blocked.iter().take(NAMED_MAX).map(place).collect();
    if blocked.len() > NAMED_MAX {
        places.push(format!("and {} more", blocked.len() - NAMED_MAX));
    }

    (!places.is_empty()).then(|| {
        format!(
            "reading stopped at an open transaction in {}; its records and later ones are left out",
            places.join(", ")
        )
    })
}

/// The records of a batch; an error says which batch cannot be read.
pub fn records(fetched: &FetchedBatch) -> Result<impl Iterator<Item = Result<RecordView, AdminError>>, AdminError> {
    let unreadable = |error: stream_codec::batch::BatchError| {
        let what = format!("partition {}-{}", fetched.topic, fetched.partition);
        let reason = format!("batch at offset {}: {error}", fetched.batch.header().base_offset);
        AdminError::Cluster {
            tried: format!("reading topic '{}'", fetched.topic),
            error: Box::new(ClientError::Records { what, reason }),
        }
    };
    let records = fetched.batch.records(DECOMPRESSED_BATCH_BYTES_MAX).map_err(unreadable)?;
    Ok(records.map(move |record| record.map_err(unreadable)))
}

/// Lists offsets of only these partitions, because others may be offline.
pub async fn offsets(
    client: &Client,
    partitions: &[(String, i32)],
    spec: OffsetSpec,
) -> Result<BTreeMap<(String, i32), i64>, AdminError> {
    let mut offsets = BTreeMap::new();
    for some in partitions.chunk_by(|left, right| left.0 == right.0) {
        let Some((topic, _)) = some.first() else { continue };
        let wanted: Vec<_> = some.iter().map(|(_, index)| (*index, spec)).collect();
        let found = client.list_offsets(topic, &wanted).await;
        let found = found.tried(|| format!("looking up offsets of topic '{topic}'"))?;
        offsets.extend(found.into_iter().map(|(index, found)| ((topic.clone(), index), found.offset)));
    }
    Ok(offsets)
}

/// Whether a record has the header `name`, or `name=value`.
pub fn has_header(record: &RecordView, wanted: &str) -> bool {
    record.headers.iter().any(|header| {
        let is_pair = || {
            let (name, value) = wanted.split_once('=')?;
            Some(header.key == name.as_bytes() && header.value.as_deref() == Some(value.as_bytes()))
        };
        header.key == wanted.as_bytes() || is_pair() == Some(true)
    })
}

/// A record as an object; what is not UTF-8 is in a field of its own, in base64.
pub fn as_json(topic: &str, partition: i32, offset: i64, timestamp: i64, record: &RecordView) -> Value {
    let mut object = Map::new();
    object.insert("topic".into(), json!(topic));
    object.insert("partition".into(), json!(partition));
    object.insert("offset".into(), json!(offset));
    object.insert("timestamp".into(), json!(timestamp));
    put(&mut object, "key", record.key.as_deref());
    put(&mut object, "value", record.value.as_deref());
    let header = |header: &stream_codec::batch::RecordHeader| {
        let mut object = Map::new();
        put(&mut object, "key", Some(&header.key));
        put(&mut object, "value", header.value.as_deref());
        Value::Object(object)
    };
    object.insert("headers".into(), record.headers.iter().map(header).collect());
    Value::Object(object)
}

/// Marks the object of a record that is not committed.
pub fn mark(object: &mut Value, transaction: Option<Uncommitted>) {
    if let Some(state) = transaction {
        object["transaction"] = state.name().into();
    }
}

/// Adds a field for text, or `NAME_base64` for other bytes.
pub fn put(object: &mut Map<String, Value>, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(std::str::from_utf8) {
        None => object.insert(name.into(), Value::Null),
        Some(Ok(text)) => object.insert(name.into(), json!(text)),
        Some(Err(_)) => object.insert(format!("{name}_base64"), json!(STANDARD.encode(bytes.unwrap_or_default()))),
    };
}
