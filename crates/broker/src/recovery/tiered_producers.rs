//! A tiered log that has lost its producer snapshots gets them back from the store. Its local batches alone would not show that a
//! retry is the duplicate of a tiered batch.

use std::sync::Arc;

use stream_log::LogState;
use stream_store::backoff;
use stream_store::tier::Manifests;
use tokio::sync::oneshot;

use super::key_of;
use crate::broker::Broker;
use crate::features::store::restore_log::RestoreError;
use crate::storage::partitions::{Partition, blocking};

/// Restores the producers of those of these logs that are open and lack them. The receiver ends when that is done.
pub(super) fn start(broker: &Arc<Broker>, partitions: Vec<Arc<Partition>>) -> oneshot::Receiver<()> {
    let (is_running, is_done) = oneshot::channel();
    let shared = Arc::clone(broker);
    broker.spawn("tiered producers", async move {
        Box::pin(restore_all(&shared, partitions)).await;
        drop(is_running);
    });
    is_done
}

/// Waits for the end of an outage.
async fn restore_all(broker: &Broker, mut partitions: Vec<Arc<Partition>>) {
    let image = broker.image();
    partitions.retain(|partition| image.tiered(partition.topic_id, partition.id.partition).is_some());
    if partitions.is_empty() || broker.store.client.is_none() {
        return;
    }
    let lacks = |partition: &Arc<Partition>| partition.writer().log().is_some_and(|log| log.lacks_tiered_producers());
    let lacking = blocking(move || Ok(partitions.into_iter().filter(lacks).collect::<Vec<_>>())).await;
    for partition in lacking.unwrap_or_default() {
        for failures in 1.. {
            match restore(broker, &partition).await {
                Ok(()) => break,
                Err(RestoreError::Store(error)) if !error.is_damage() => tokio::time::sleep(backoff(failures)).await,
                Err(error) => {
                    tracing::warn!(partition = %partition.id, "the producers of its tiered records stay unknown: {error}");
                    break;
                }
            }
        }
    }
}

async fn restore(broker: &Broker, partition: &Arc<Partition>) -> Result<(), RestoreError> {
    let key = key_of(partition);
    let (Some(range), Some(reader)) = (broker.image().tiered(key.topic_id, key.partition), partition.reader()) else {
        return Ok(());
    };
    let (local_start, log_end) = (reader.local_start(), reader.log_end());
    let intact_end = reader.missing_offsets().map_or(log_end, |hole| hole.start);

    let read = |store, _| async move {
        let tiered = Manifests::new(store);
        let manifest = tiered.get(key, range).await?;

        // A state is checked against the log's leader epochs, which a hole may have taken.
        let last_until = |end| manifest.segments().rfind(|segment| (local_start..=end).contains(&segment.id.end));
        let Some(last) = last_until(intact_end).or_else(|| last_until(log_end)) else { return Ok(None) };
        let stored = tiered.state(key, &last.id).await?;
        Ok(Some(LogState { offset: last.id.end, epochs: stored.epochs, producers: stored.producers }))
    };
    if let Some(state) = broker.store.request(read).await? {
        let now = broker.clock.wall();
        partition.with_writer(move |log| log.restore_producers(&state, now)).await?;
    }
    Ok(())
}
