//! A tiered log that has lost its producer snapshots or its leader epochs gets them back from the store. Its local
//! batches alone would not show that a retry is the duplicate of a tiered batch.

use std::sync::Arc;

use stream_log::{LogError, LogState};
use stream_store::tier::Manifests;

use super::key_of;
use crate::broker::Broker;
use crate::features::store::restore_log::RestoreError;
use crate::storage::partitions::Partition;

/// How many tiered segments are asked for their state. Those behind a damaged one are nearly as good.
const CANDIDATES_MAX: usize = 4;

/// Why a log still lacks the state.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("tiered storage has no intact state of the producers")]
    Absent,
    #[error("tiered storage has not provided its state: {0}")]
    Failed(RestoreError),
}

/// One attempt. The caller has the partition's turn to repair.
pub(super) async fn restore(broker: &Broker, partition: &Arc<Partition>) -> Result<(), Obstacle> {
    if !partition.lacks_tiered_state() {
        return Ok(());
    }

    for index in 0..CANDIDATES_MAX {
        let state = match read_state(broker, partition, index).await {
            Ok(Some(state)) => state,
            Ok(None) => break,
            Err(RestoreError::Store(error)) if error.is_damage() => continue,
            Err(error) => return Err(Obstacle::Failed(error)),
        };

        let now = broker.clock.wall();
        if partition.with_writer(move |log| log.restore_tiered_state(&state, now)).await.map_err(failed(partition))? {
            return Ok(());
        }
    }

    // The log does without the older epochs. Only the operator gives up producers.
    if let Some(reader) = partition.reader() {
        reader.stop_awaiting_tiered_epochs();
    }
    if partition.lacks_tiered_state() { Err(Obstacle::Absent) } else { Ok(()) }
}

/// For `cluster accept-loss`: forgets the producers of the tiered records if the store does not have them, or if that
/// `is_forced`. Returns what the operator should know.
pub(super) async fn accept_loss(
    broker: &Broker,
    partition: &Arc<Partition>,
    is_forced: bool,
    is_dry_run: bool,
) -> Result<Option<String>, LogError> {
    let Err(obstacle) = restore(broker, partition).await else { return Ok(None) };
    let node = broker.node_id();
    if matches!(obstacle, Obstacle::Failed(_)) && !is_forced {
        return Ok(Some(format!(
            "{obstacle}; add --force to have broker {node} forget the producers of the tiered records"
        )));
    }

    if !is_dry_run {
        let now = broker.clock.wall();
        partition.with_writer(move |log| log.forget_tiered_state(now)).await?;
        tracing::info!(partition = %partition.id, "the producers of the tiered records are forgotten: {obstacle}");
    }
    Ok(Some(format!(
        "{obstacle}, so broker {node} forgets those of the tiered records; their retries are stored twice"
    )))
}

/// The state at the end of a tiered segment that ends within the local log. The earlier it is, the more follows from it.
async fn read_state(broker: &Broker, partition: &Partition, index: usize) -> Result<Option<LogState>, RestoreError> {
    let key = key_of(partition);
    let (Some(range), Some(reader)) = (broker.image().tiered(key.topic_id, key.partition), partition.reader()) else {
        return Ok(None);
    };
    let start = reader.missing_offsets().map_or(reader.local_start(), |hole| hole.start.min(reader.local_start()));
    let log_end = reader.log_end();

    let read = |store, _| async move {
        let tiered = Manifests::new(store);
        let manifest = tiered.get(key, range).await?;
        let mut within = manifest.segments().filter(|segment| (start..=log_end).contains(&segment.id.end));
        let Some(segment) = within.nth(index) else { return Ok(None) };

        let stored = tiered.state(key, &segment.id).await?;
        Ok(Some(LogState { offset: segment.id.end, epochs: stored.epochs, producers: stored.producers }))
    };
    Ok(broker.store.request(read).await?)
}

/// Damage in the local batches behind the state has to be isolated first.
fn failed(partition: &Partition) -> impl Fn(LogError) -> Obstacle {
    |error| {
        if error.is_damage() {
            partition.found_damaged(&error.to_string());
        }
        Obstacle::Failed(error.into())
    }
}
