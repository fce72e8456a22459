//! Logs whose reads fail although no record is known to be damaged, as with a file that belongs to another user.
//!
//! Such an error is no evidence against the records, so nothing is repaired or deleted. `node/unserved` has another replica lead.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use stream_log::{DiskError, ReadError};
use stream_replication::PartitionKey;
use tokio::sync::Notify;

use super::{Partition, PartitionTable};

/// Reads keep failing once so many retries in a row have failed.
const RETRIES_MIN: u32 = 2;

/// The last error of each such log, and how many retries have failed.
#[derive(Debug, Default)]
pub(crate) struct UnreadableLogs {
    logs: Mutex<BTreeMap<PartitionKey, (DiskError, u32)>>,
    added: Notify,
}

impl UnreadableLogs {
    /// The logs whose reads keep failing.
    pub(crate) fn confirmed(&self) -> Vec<(PartitionKey, DiskError)> {
        let logs = self.logs.lock();
        let confirmed = logs.iter().filter(|(_, (_, retries))| *retries >= RETRIES_MIN);
        confirmed.map(|(key, (error, _))| (*key, error.clone())).collect()
    }

    /// Waits until there is a read to retry.
    pub(crate) async fn any(&self) {
        while self.logs.lock().is_empty() {
            self.added.notified().await;
        }
    }

    /// Retries each read once. May wait for the disk.
    pub(crate) fn retry(&self, partitions: &PartitionTable) {
        let logs = self.logs.lock().clone();
        for (key @ (topic_id, index), (error, retries)) in logs {
            let partition = partitions.get(topic_id, index);
            let error = partition.as_ref().and_then(|partition| match partition.reader() {
                Some(reader) => reader.probe_segment(&error.path).err(),
                // Opening has its own retries.
                None => partition.unopened().map(|_| error),
            });
            if let Some(error) = error {
                self.logs.lock().insert(key, (error, retries.saturating_add(1)));
                continue;
            }

            // Its event ids may have been skipped, and "healthy" must mean that repeats are found.
            if let Some(partition) = partition.filter(|partition| partition.deduplicates()) {
                partition.schedule_id_load();
            }
            self.logs.lock().remove(&key);
        }
    }

    pub(super) fn add(&self, partition: &Partition, error: &DiskError) {
        self.logs.lock().entry((partition.topic_id, partition.id.partition)).or_insert_with(|| (error.clone(), 0));
        self.added.notify_one();
    }
}

impl Partition {
    /// Has a failed read retried. Damage is repaired instead, and a lack of descriptors would follow the clients to the next leader.
    pub(super) fn note_unreadable(&self, error: &ReadError) {
        if let ReadError::Disk(cause) = error
            && !(error.is_damage() || error.would_wait() || cause.is_no_space())
        {
            self.worker.unopened.unreadable.add(self, cause);
        }
    }
}
