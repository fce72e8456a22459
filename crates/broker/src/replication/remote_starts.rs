//! Followers that wait for their epochs and producers from the object store, after OFFSET_MOVED_TO_TIERED_STORAGE.
//!
//! A fetcher only leaves a request here, and continues with its other partitions. It repeats the fetch after a backoff, and with it the
//! request, until the log has restarted.

use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use stream_replication::FetchPosition;
use stream_types::Offset;
use tokio::sync::mpsc;

use super::Key;
use crate::storage::partitions::Partition;

/// Partitions whose state is loaded at the same time.
const LOADS_MAX: usize = 32;

/// The requests that are under way, at most one for each partition.
#[derive(Debug, Default)]
pub(crate) struct RemoteStarts {
    /// Set once the broker is registered.
    loader: OnceLock<mpsc::Sender<StartRequest>>,
    loading: Arc<Mutex<HashSet<Key>>>,
}

/// A fetch that the leader could not serve. The partition's next request is taken once this one is dropped.
#[derive(Debug)]
pub(crate) struct StartRequest {
    pub(crate) partition: Arc<Partition>,
    pub(crate) position: FetchPosition,
    /// The leader's.
    pub(crate) log_start: Offset,
    /// Where the leader's deduplication window begins, if it has one.
    pub(crate) window_start: Option<Offset>,
    loading: Arc<Mutex<HashSet<Key>>>,
}

impl RemoteStarts {
    /// The requests from now on, for the one task that serves them.
    pub(crate) fn subscribe(&self) -> mpsc::Receiver<StartRequest> {
        let (loader, requests) = mpsc::channel(LOADS_MAX);
        assert!(self.loader.set(loader).is_ok(), "one task loads remote state");
        requests
    }

    /// Does nothing while the partition has a request, or too many others have.
    pub(super) fn request(
        &self,
        partition: &Arc<Partition>,
        position: FetchPosition,
        log_start: Offset,
        window_start: Option<Offset>,
    ) {
        let Some(loader) = self.loader.get() else { return };
        let mut loading = self.loading.lock();
        if loading.len() < LOADS_MAX && loading.insert((partition.topic_id, partition.id.partition)) {
            drop(loading);

            // If the leader has outrun the last restart, it would outrun another one at its oldest record too.
            let was_outrun = position.fetch_offset > Offset::ZERO
                && position.fetch_offset.get() == partition.last_remote_start.load(Ordering::Relaxed);
            let window_start = window_start.filter(|_| !was_outrun);

            let (partition, loading) = (Arc::clone(partition), Arc::clone(&self.loading));
            // Fails only when the broker stops.
            let _ = loader.try_send(StartRequest { partition, position, log_start, window_start, loading });
        }
    }
}

impl Drop for StartRequest {
    fn drop(&mut self) {
        self.loading.lock().remove(&(self.partition.topic_id, self.partition.id.partition));
    }
}
