//! Heartbeats while the controller's thread waits for its disk. Without them a slow sync would cost a follower its session, and the
//! active controller its leadership.

use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use stream_types::{Monotonic, NodeId};
use tokio::sync::Notify;

use super::handle::ControllerHandle;

/// As Raft's own heartbeats.
const INTERVAL: Duration = Duration::from_millis(150);
/// After this time the node falls silent, so that a controller with a hung disk is replaced.
const STALL_MAX: Duration = Duration::from_secs(4);

type Messages = Vec<(NodeId, Bytes)>;

/// What to send for the controller's thread, and since when that is busy.
#[derive(Debug, Default)]
pub(super) struct KeepAlive {
    busy: Mutex<Option<(Monotonic, Messages)>>,
    begun: Notify,
}

impl KeepAlive {
    pub(super) fn begin(&self, now: Monotonic, messages: Messages) {
        if !messages.is_empty() {
            *self.busy.lock() = Some((now, messages));
            self.begun.notify_one();
        }
    }

    pub(super) fn end(&self) {
        *self.busy.lock() = None;
    }
}

impl ControllerHandle {
    /// Runs until it is dropped. On a single node it never wakes.
    pub(crate) async fn send_keep_alives(self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let busy = self.keep_alive.busy.lock().clone();
            match busy {
                Some((since, messages)) if (INTERVAL..STALL_MAX).contains(&self.clock.monotonic().since(since)) => {
                    messages.into_iter().for_each(|(to, message)| self.peers.send(to, message));
                }
                Some(_) => {}
                None => self.keep_alive.begun.notified().await,
            }
        }
    }
}
