//! The long polls of broker-only nodes, and the probes of those that stop polling.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_types::NodeId;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::context::Context;

const PROBE_ATTEMPTS: usize = 3;
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const PROBE_BACKOFF: Duration = Duration::from_millis(200);
/// How often the active controller checks for broker-only nodes whose next request is overdue.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// A poll in progress. If its node disconnects, that process may be gone.
struct Poll {
    context: Arc<Context>,
    node: NodeId,
    is_complete: bool,
}

/// The Raft messages for `node`.
pub(super) async fn serve(context: Arc<Context>, node: NodeId) -> Bytes {
    let mut poll = Poll { context, node, is_complete: false };
    let messages = poll.context.controller.poll_messages(node).await;
    poll.is_complete = true;
    messages
}

impl Drop for Poll {
    fn drop(&mut self) {
        // Without a runtime this process is ending.
        if !self.is_complete && Handle::try_current().is_ok() {
            self.context.spawn("broker probe", probe(Arc::clone(&self.context), self.node));
        }
    }
}

/// Probes broker-only nodes that died between two requests, or before this node became the active controller.
pub(crate) async fn probe_overdue_brokers(context: Arc<Context>) {
    loop {
        sleep(PROBE_INTERVAL).await;
        if context.controller.is_active() {
            for node in context.controller.overdue_brokers() {
                probe(Arc::clone(&context), node).await;
            }
        }
    }
}

/// Has a broker fenced, before its session expires, if all its listeners refuse connections.
async fn probe(context: Arc<Context>, node: NodeId) {
    for _ in 0..PROBE_ATTEMPTS {
        let image = context.image();
        let Some(registered) = image.broker(node).filter(|registered| !registered.fenced) else { return };
        let mut is_there = registered.endpoints.is_empty();
        for endpoint in &registered.endpoints {
            let connecting = TcpStream::connect((endpoint.host.as_str(), endpoint.port));
            let connected = timeout(PROBE_TIMEOUT, connecting).await;
            is_there |= !matches!(connected, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused);
        }
        if !is_there {
            return context.controller.lost(node);
        }
        // Its last sockets may be closing.
        sleep(PROBE_BACKOFF).await;
    }
}
