//! Offsets below the local start (KIP-405).
//!
//! A partition whose records are still being downloaded is empty in the response, so it delays no other partition. The download goes
//! on, and a later Fetch finds its result. A Fetch with nothing else to return waits for at least `remote.fetch.max.wait.ms`.

use stream_store::read::Unavailable;
use tokio::time::Instant;

use super::ReadPass;
use crate::broker::Broker;

/// The partitions of a pass whose remote records were not available.
#[derive(Clone, Copy, Debug)]
pub(super) struct RemoteWait {
    /// Of the first of them.
    generation: u64,
    is_loading: bool,
    pub(super) has_failed: bool,
}

impl RemoteWait {
    pub(super) fn of(unavailable: &Unavailable) -> RemoteWait {
        let Unavailable { error, is_loading, generation } = unavailable;
        RemoteWait { generation: *generation, is_loading: *is_loading, has_failed: error.is_some() }
    }

    pub(super) fn and(self, later: RemoteWait) -> RemoteWait {
        RemoteWait {
            is_loading: self.is_loading || later.is_loading,
            has_failed: self.has_failed || later.has_failed,
            ..self
        }
    }

    /// Waits until it is worth reading again; without remote partitions, for ever.
    pub(super) async fn over(wait: Option<RemoteWait>, broker: &Broker) {
        match wait.zip(broker.store.remote_reads.reader()) {
            Some((wait, reader)) => reader.loaded(wait.generation).await,
            None => std::future::pending().await,
        }
    }
}

impl ReadPass {
    /// Whether the response would have no records only because a download is not finished.
    pub(super) fn awaits_download(&self) -> bool {
        self.bytes == 0 && self.remote.is_some_and(|wait| wait.is_loading)
    }

    /// When to respond at the latest. A failure does not end the wait at once: clients fetch again without a pause.
    pub(super) fn deadline(&self, broker: &Broker, began: Instant, requested: Instant) -> Instant {
        let Some(wait) = self.remote else { return requested };
        let remote = began + broker.store.remote_reads.fetch_wait();
        match (wait.has_failed, self.awaits_download()) {
            (true, true) => remote,
            (true, false) => requested.min(remote),
            (false, true) => requested.max(remote),
            (false, false) => requested,
        }
    }
}
