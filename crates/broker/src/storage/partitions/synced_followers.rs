//! The followed partitions whose syncs have ended, until their leader is told. The flusher adds them, and their fetcher takes them.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use stream_replication::PartitionKey;
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(crate) struct SyncedFollowers {
    state: Mutex<State>,
    added: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// For a report, which goes out at once.
    to_report: BTreeSet<PartitionKey>,
    /// For the fetch session. It names them too, because the leader may have ignored the report.
    to_fetch: BTreeSet<PartitionKey>,
}

impl SyncedFollowers {
    pub(super) fn add(&self, key: PartitionKey) {
        let mut state = self.state.lock();
        state.to_report.insert(key);
        state.to_fetch.insert(key);
        drop(state);
        self.added.notify_one();
    }

    /// Waits until a report is due, and returns its partitions. Only one task may wait.
    pub(crate) async fn next_report(&self) -> BTreeSet<PartitionKey> {
        loop {
            let keys = self.take_to_report();
            if !keys.is_empty() {
                return keys;
            }
            self.added.notified().await;
        }
    }

    pub(crate) fn take_to_report(&self) -> BTreeSet<PartitionKey> {
        std::mem::take(&mut self.state.lock().to_report)
    }

    pub(crate) fn take_to_fetch(&self) -> BTreeSet<PartitionKey> {
        std::mem::take(&mut self.state.lock().to_fetch)
    }
}
