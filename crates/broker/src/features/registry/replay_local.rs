//! Replays the committed records of `_schemas` from this broker's replica.

use std::sync::Arc;
use std::time::Duration;

use stream_codec::batch::Batch;
use stream_log::{LogReader, ReadBound, ReadError};
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_schema::registry::Registry;
use stream_types::panics::isolated_fn;
use stream_types::{Offset, PartitionIndex, Uuid, limits};
use tokio::task::spawn_blocking;

use super::{Replayed, Schemas, SchemasPartition, replay_remote};
use crate::context::Context;
use crate::storage::partitions::{FetchWaiter, Partition};

/// Read from the log at a time (bytes).
const READ_BYTES: usize = 4 * 1024 * 1024;
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Replays the topic, from a local replica or from the leader, whichever it has at the time.
pub(super) async fn follow(schemas: Arc<Schemas>) {
    loop {
        if let Some((topic, partition)) = replica(&schemas.context) {
            replay(&schemas, topic, partition).await;
            continue;
        }
        schemas.publish(Registry::default(), Replayed::default());
        match SchemasPartition::find(&schemas.context) {
            Some(found) => replay_remote::replay(&schemas, found.topic).await,
            None => schemas.topics_changed().await,
        }
    }
}

fn replica(context: &Context) -> Option<(Uuid, Arc<Partition>)> {
    let id = context.image().topic(SCHEMAS_TOPIC)?.id;
    Some((id, context.partitions.get(id, PartitionIndex(0))?))
}

/// Replays the partition from its start until it is replaced, or has lost records that were replayed.
async fn replay(schemas: &Schemas, topic: Uuid, partition: Arc<Partition>) {
    let (mut registry, mut next) = (Registry::default(), Offset::ZERO);
    let (mut is_first, mut generation) = (true, None);
    loop {
        let waiter = Arc::new(FetchWaiter::default());
        partition.fetch_waiters.add(&waiter);
        if let Some(reader) = partition.reader() {
            // The log may have been replicated again meanwhile, without the tombstones of schemas that are still known here.
            if *generation.get_or_insert(reader.generation()) != reader.generation() {
                tracing::warn!("records of {SCHEMAS_TOPIC} have disappeared: it is read again from its start");
                return;
            }
            if next < reader.high_watermark() {
                partition.fetch_waiters.remove(&waiter);
                let (reader, before) = (Arc::clone(reader), registry.clone());
                match spawn_blocking(isolated_fn(move || read(&reader, next, before))).await {
                    Ok(Ok(read)) => (registry, next) = read,
                    Ok(Err(error)) => {
                        partition.read_failed(&error);
                        tracing::error!("{SCHEMAS_TOPIC} cannot be read, and schemas stay as they are: {error}");
                        tokio::time::sleep(RETRY_BACKOFF).await;
                        continue;
                    }
                    Err(_) => return,
                }
                schemas.publish(registry.clone(), Replayed { topic: Some(topic), end: next });
                is_first = false;
                continue;
            }
            if is_first {
                is_first = false;
                schemas.publish(registry.clone(), Replayed { topic: Some(topic), end: next });
            }
        }
        tokio::select! {
            () = waiter.woken() => {}
            () = schemas.topics_changed() => {}
        }
        partition.fetch_waiters.remove(&waiter);
        let is_same = replica(&schemas.context).is_some_and(|(id, now)| id == topic && Arc::ptr_eq(&now, &partition));
        if !is_same {
            return;
        }
    }
}

/// Replays everything that is committed.
fn read(reader: &LogReader, from: Offset, mut registry: Registry) -> Result<(Registry, Offset), ReadError> {
    let end = reader.high_watermark();
    let mut next = from.max(reader.log_start());
    while next < end {
        let batches = reader.read_intact(next, READ_BYTES, ReadBound::HighWatermark)?;
        // Compaction may have taken away the end of the log.
        let Some(last) = batches.last() else { break };
        next = last.header().next_offset();
        batches.iter().for_each(|batch| replay_batch(batch, &mut registry));
    }
    Ok((registry, next.max(end)))
}

/// Skips a record that it cannot decode, as other registries do: one must not make all others unavailable.
pub(super) fn replay_batch(batch: &Batch, registry: &mut Registry) {
    if batch.header().attributes.is_control() {
        return;
    }
    let base = batch.header().base_offset;
    let warn = |problem: &dyn std::fmt::Display| {
        tracing::warn!("a record of {SCHEMAS_TOPIC} in the batch at offset {base} is skipped: {problem}");
    };
    let records = match batch.records(limits::DECOMPRESSED_BATCH_BYTES_MAX) {
        Ok(records) => records,
        Err(error) => return warn(&error),
    };
    for record in records {
        match record {
            Ok(record) => {
                let Some(key) = record.key else { continue };
                if let Err(error) = registry.replay(&key, record.value.as_deref()) {
                    warn(&error);
                }
            }
            Err(error) => return warn(&error),
        }
    }
}
