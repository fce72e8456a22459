//! Replaying `_schemas` for as long as this broker has a replica of it. Only what is committed counts.

use std::sync::Arc;
use std::time::Duration;

use stream_codec::batch::Batch;
use stream_log::{LogReader, ReadBound, ReadError};
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_schema::registry::Registry;
use stream_types::{Offset, PartitionIndex, Uuid, limits};
use tokio::task::spawn_blocking;

use super::copy;
use crate::broker::Broker;
use crate::partitions::{FetchWaiter, Partition};
use crate::schemas::Replayed;

/// Read from the log at a time (bytes).
const READ_BYTES: usize = 4 * 1024 * 1024;
/// Before a log is read again that could not be.
const PAUSE: Duration = Duration::from_secs(1);

/// Follows the topic until the broker stops.
pub(crate) async fn follow(broker: Arc<Broker>) {
    loop {
        match replica(&broker) {
            Some((topic, partition)) => {
                tokio::select! {
                    () = replay(&broker, topic, partition) => {}
                    () = broker.stopping.asked() => return,
                }
            }
            None => {
                broker.schemas.publish(Registry::default(), Replayed::default());
                let elsewhere = super::place(&broker).map(|place| place.topic);
                let copying = async {
                    match elsewhere {
                        Some(topic) => copy::replay(&broker, topic).await,
                        None => broker.schemas.topics_changed().await,
                    }
                };
                tokio::select! {
                    () = copying => {}
                    () = broker.stopping.asked() => return,
                }
            }
        }
    }
}

fn replica(broker: &Broker) -> Option<(Uuid, Arc<Partition>)> {
    let id = broker.image().topic(SCHEMAS_TOPIC)?.id;
    Some((id, broker.partitions.get(id, PartitionIndex(0))?))
}

/// Replays the partition from its start until it is another one, or has lost records that were replayed.
async fn replay(broker: &Broker, topic: Uuid, partition: Arc<Partition>) {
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
                match spawn_blocking(move || read(&reader, next, before)).await {
                    Ok(Ok(read)) => (registry, next) = read,
                    Ok(Err(error)) => {
                        partition.read_failed(&error);
                        tracing::error!("{SCHEMAS_TOPIC} cannot be read, and schemas stay as they are: {error}");
                        tokio::time::sleep(PAUSE).await;
                        continue;
                    }
                    Err(_) => return,
                }
                broker.schemas.publish(registry.clone(), Replayed { topic: Some(topic), end: next });
                is_first = false;
                continue;
            }
            if is_first {
                is_first = false;
                broker.schemas.publish(registry.clone(), Replayed { topic: Some(topic), end: next });
            }
        }
        tokio::select! {
            () = waiter.woken() => {}
            () = broker.schemas.topics_changed() => {}
        }
        partition.fetch_waiters.remove(&waiter);
        let is_same = replica(broker).is_some_and(|(id, now)| id == topic && Arc::ptr_eq(&now, &partition));
        if !is_same {
            return;
        }
    }
}

/// Everything that is committed.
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

/// A record that means nothing here is passed over, as other registries do: it must not take away all others.
pub(super) fn replay_batch(batch: &Batch, registry: &mut Registry) {
    if batch.header().attributes.is_control() {
        return;
    }
    let base = batch.header().base_offset;
    let complain = |problem: &dyn std::fmt::Display| {
        tracing::warn!("a record of {SCHEMAS_TOPIC} in the batch at offset {base} is skipped: {problem}");
    };
    let records = match batch.records(limits::DECOMPRESSED_BATCH_BYTES_MAX) {
        Ok(records) => records,
        Err(error) => return complain(&error),
    };
    for record in records {
        match record {
            Ok(record) => {
                let Some(key) = record.key else { continue };
                if let Err(error) = registry.replay(&key, record.value.as_deref()) {
                    complain(&error);
                }
            }
            Err(error) => return complain(&error),
        }
    }
}
