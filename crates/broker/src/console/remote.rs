//! The console's way to every leader and coordinator: a Kafka client that acts with the user's permissions.

use std::time::Duration;

use stream_client::Client;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::Pages;
use crate::handlers::client;

/// How long one operation of [`Pages::client`] may take, with its retries.
pub(super) const REQUEST_WAIT_MAX: Duration = Duration::from_secs(5);

impl Pages {
    /// A client of the whole cluster in the user's name. It reaches this broker in process, and others through `forwarding`.
    pub(super) fn client(&self) -> Client {
        self.client_within(REQUEST_WAIT_MAX)
    }

    /// As [`Pages::client`], with `wait` for each operation.
    pub(super) fn client_within(&self, wait: Duration) -> Client {
        client(&self.broker, self.session.clone(), "console", wait)
    }
}

/// Runs `work` for at most `wait`. Blocks: not for tasks.
pub(super) fn block_on<T, E: ToString>(wait: Duration, work: impl Future<Output = Result<T, E>>) -> Result<T, String> {
    let late = |_| format!("The cluster did not respond within {} seconds.", wait.as_secs());
    let done = Handle::current().block_on(async { timeout(wait, work).await });
    done.map_err(late)?.map_err(|error| error.to_string())
}
