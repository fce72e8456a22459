//! Adds to the run markers that the commit rule of `auto` covers every record here. After a power loss this broker is then a witness, and an
//! election need not wait for a third replica.
//!
//! Records from before `hanzo.version` 7, or from a run under `never`, may have been committed without a sync. So those are synced first.

use std::sync::Arc;
use std::time::Duration;

use stream_metadata::features::is_durable_by_default;
use stream_partition::RunFacts;
use stream_types::Offset;

use crate::broker::Broker;
use crate::storage::partitions::Partition;

/// The pause between two looks at the logs doubles up to the second. A log that cannot be opened is awaited for ever.
const BACKOFF_MIN: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// A log that may have unsynced records from before the rule.
struct OlderRecords {
    partition: Arc<Partition>,
    /// Its log end once it applies the rule.
    end: Option<Offset>,
}

pub(super) async fn mark_commit_rule(broker: Arc<Broker>, run: RunFacts, broker_epoch: i64) {
    let mut applied = broker.controller.follow_applied();
    if applied.wait_for(|_| is_durable_by_default(&broker.image())).await.is_err() {
        return;
    }

    // A replica that is assigned later applies the rule from its first record.
    let older = |partition| OlderRecords { partition, end: None };
    let mut unsynced: Vec<OlderRecords> = broker.partitions.all().into_iter().map(older).collect();
    let mut backoff = BACKOFF_MIN;
    loop {
        unsynced.retain_mut(|older| !older.sync());
        if unsynced.is_empty() {
            break;
        }
        tokio::time::sleep(backoff).await;
        backoff = BACKOFF_MAX.min(backoff * 2);
    }

    let log_dirs = Arc::clone(&broker.log_dirs);
    // The thread ends early only with the runtime.
    let _ = tokio::task::spawn_blocking(move || log_dirs.mark_commit_rule(&run, broker_epoch)).await;
}

impl OlderRecords {
    /// Requests their sync. Returns whether none is needed any more.
    fn sync(&mut self) -> bool {
        // A directory that has failed gets no new marker.
        let partition = &self.partition;
        if partition.is_deleted() || partition.is_offline() {
            return true;
        }
        let Some(reader) = partition.reader().filter(|_| partition.has_sync_reports()) else { return false };

        let end = *self.end.get_or_insert_with(|| reader.log_end());
        let is_synced = reader.batches_synced_offset() >= end.min(reader.log_end());
        if !is_synced {
            partition.sync_at_once();
        }
        is_synced
    }
}
