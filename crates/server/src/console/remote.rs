//! The console's way to every leader and coordinator: a Kafka client that acts with the user's permissions.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use stream_client::{Client, ClientConfig, Link, Security};
use stream_types::NodeId;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::Pages;
use crate::broker::Broker;
use crate::broker_links::address_of;
use crate::handlers::connect;

/// How long one operation of [`Pages::client`] may take, with its retries.
pub(super) const REQUEST_WAIT_MAX: Duration = Duration::from_secs(5);
/// Stands for this broker until the client has metadata.
const BOOTSTRAP: &str = "this broker";

impl Pages {
    /// A client of the whole cluster in the user's name. It reaches this broker in process, and others through `forwarding`.
    pub(super) fn client(&self) -> Client {
        self.client_within(REQUEST_WAIT_MAX)
    }

    /// As [`Pages::client`], with `wait` for each operation.
    pub(super) fn client_within(&self, wait: Duration) -> Client {
        let (broker, session) = (Arc::clone(&self.broker), self.session.clone());
        let link = Link::new(move |address| {
            let (broker, session, node) = (Arc::clone(&broker), session.clone(), node_at(&broker, address));
            async move {
                let unknown = || io::Error::new(io::ErrorKind::Unsupported, "no broker is registered at this address");
                connect(broker, session, node.ok_or_else(unknown)?, wait).await
            }
        });
        Client::new(ClientConfig {
            bootstrap: vec![BOOTSTRAP.to_owned()],
            client_id: "console".to_owned(),
            timeout: wait,
            request_timeout: wait,
            security: Security::by(link),
        })
    }
}

fn node_at(broker: &Broker, address: &str) -> Option<NodeId> {
    if address == BOOTSTRAP {
        return Some(broker.node_id());
    }
    let (image, listener) = (broker.image(), &broker.config.inter_broker_listener_name);
    // A fenced broker may still be registered with an address that another one has taken over.
    let found = image.brokers().filter(|known| address_of(&image, known.id, listener).is_ok_and(|at| at == address));
    found.min_by_key(|known| known.fenced).map(|known| known.id)
}

/// Runs `work` for at most `wait`. Blocks: not for tasks.
pub(super) fn block_on<T, E: ToString>(wait: Duration, work: impl Future<Output = Result<T, E>>) -> Result<T, String> {
    let late = |_| format!("The cluster did not respond within {} seconds.", wait.as_secs());
    let done = Handle::current().block_on(async { timeout(wait, work).await });
    done.map_err(late)?.map_err(|error| error.to_string())
}
