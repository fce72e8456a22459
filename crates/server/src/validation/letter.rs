//! Dead letters: the record as it was, and in headers where it came from and what was wrong.

use bytes::Bytes;
use stream_codec::batch::{BatchBuilder, BatchError, RecordHeader};
use stream_codec::compression::Compression;
use stream_log::CheckedBatch;
use stream_types::WallMillis;

use super::validate::Fault;
use crate::partitions::Partition;
use crate::problems::Sender;

/// Records of one batch of letters, about (bytes).
const BATCH_BYTES: usize = 512 * 1024;

/// Writes a letter for each fault. Its key is the source topic.
pub(super) fn write(
    partition: &Partition,
    batch: &CheckedBatch,
    faults: &[Fault],
    sender: &Sender,
    now: WallMillis,
) -> Result<Vec<BatchBuilder>, BatchError> {
    let header = *batch.header();
    let topic = &partition.id.topic;
    let (mut batches, mut builder) = (Vec::new(), new_batch());
    let mut faults = faults.iter().peekable();
    batch.each(|record| {
        let Some(fault) = faults.next_if(|fault| fault.place == record.offset_delta) else { return Ok(true) };
        let mut headers = record.headers.clone();
        let mut add = |name: &str, value: Option<Bytes>| {
            headers.push(RecordHeader { key: Bytes::from(format!("dead_letter.{name}")), value });
        };
        let text = |text: String| Some(Bytes::from(text));
        add("topic", text(topic.to_string()));
        add("partition", text(partition.id.partition.to_string()));
        add("key", record.key.clone());
        add("timestamp", text(header.base_timestamp.wrapping_add(record.timestamp_delta).to_string()));
        add("error", text(fault.message.clone()));
        add("path", text(fault.path.clone()));
        add("schema_id", fault.schema_id.map(|id| Bytes::from(id.to_string())));
        add("user", text(sender.user.clone()));
        add("client_id", text(sender.client_id.clone()));
        if header.has_producer_id() {
            add("producer_id", text(header.producer_id.0.to_string()));
            add("producer_epoch", text(header.producer_epoch.0.to_string()));
            add("sequence", text(header.base_sequence.plus(record.offset_delta).0.to_string()));
        }
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers_bytes: usize = headers.iter().map(|header| header.key.len() + length(&header.value)).sum();
        // A large record gets its own batch: together with others it could exceed the topic's max.message.bytes.
        if builder.record_count() > 0 && builder.size() + length(&record.value) + headers_bytes > BATCH_BYTES {
            batches.push(std::mem::replace(&mut builder, new_batch()));
        }
        builder.push(now.0, Some(topic.as_bytes()), record.value.as_deref(), &headers);
        Ok(true)
    })?;
    if builder.record_count() > 0 {
        batches.push(builder);
    }
    Ok(batches)
}

fn new_batch() -> BatchBuilder {
    BatchBuilder::new().compression(Compression::Zstd)
}
