//! Logs that are synced together in the background: those without a leader, and replicated ones below `hanzo.version` 7. No request
//! waits for that.
//!
//! A sync blocks writes to the same file, so there are few: one for everything that was written in [`SYNC_WITHIN`].

use std::sync::Arc;
use std::time::Duration;

use stream_log::SyncWork;
use stream_types::Monotonic;

use super::partition::Partition;

/// How long such a log stays unsynced, beside what the sync itself takes.
const SYNC_WITHIN: Duration = Duration::from_millis(150);

/// What one worker has to sync soon.
#[derive(Debug, Default)]
pub(super) struct SyncRound {
    partitions: Vec<Arc<Partition>>,
    /// When; of use while there are partitions.
    due: Monotonic,
}

impl SyncRound {
    /// Takes another log into this round; the first one begins it.
    pub(super) fn add(&mut self, now: Monotonic, partition: Arc<Partition>) {
        if self.partitions.is_empty() {
            self.due = now.plus(SYNC_WITHIN);
        }
        self.partitions.push(partition);
    }

    /// How long until the round is due; none where there is nothing to sync.
    pub(super) fn wait(&self, now: Monotonic) -> Option<Duration> {
        (!self.partitions.is_empty()).then(|| self.due.since(now))
    }

    /// What is to be synced now. The next round is empty.
    pub(super) fn end(&mut self) -> Vec<(Arc<Partition>, SyncWork)> {
        let partitions = std::mem::take(&mut self.partitions).into_iter();
        partitions.filter_map(|partition| partition.sync_now().map(|work| (partition, work))).collect()
    }
}
