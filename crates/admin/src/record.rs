//! Reading records, and a record as JSON.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};
use stream_client::{Client, ClientError, FetchedBatch, OffsetSpec};
use stream_codec::batch::RecordView;
use stream_types::limits::DECOMPRESSED_BATCH_BYTES_MAX;

use crate::error::{AdminError, Tried};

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

/// Adds a field for text, or `NAME_base64` for other bytes.
pub fn put(object: &mut Map<String, Value>, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(std::str::from_utf8) {
        None => object.insert(name.into(), Value::Null),
        Some(Ok(text)) => object.insert(name.into(), json!(text)),
        Some(Err(_)) => object.insert(format!("{name}_base64"), json!(STANDARD.encode(bytes.unwrap_or_default()))),
    };
}
