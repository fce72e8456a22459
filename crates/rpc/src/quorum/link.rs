//! The connections to one other node.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use stream_client::{ClientError, Connection, Security};
use stream_types::{ErrorCode, NodeId};
use stream_wire::node_message::{MessageKind, NodeMessageRequest, NodeMessageResponse};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{PeerListener, PeerSettings};
use crate::pool::CONNECT_TIMEOUT;
use crate::{CallError, ClientId, NodeIdentity, Peer, connect};

const VERSION: i16 = 0;
/// Bytes that may be queued for one node. Raft resends what is dropped.
const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A node that was never reached is not reported for this long: those of a new cluster start one after the other.
const START_MAX: Duration = Duration::from_secs(5);

/// How often, and after which pause, a connection is attempted when one has ended.
const RECONNECT_ATTEMPTS: usize = 10;
const RECONNECT_BACKOFF: Duration = Duration::from_millis(20);

/// Whether a node is reachable, so that each change is logged once.
#[derive(Debug, Default)]
struct Reachability {
    was_reached: bool,
    failing_since: Option<Instant>,
    is_missed: bool,
    met_wrong_node: bool,
}

impl Reachability {
    /// A node that rejects this one has started. Another node at its address is logged even if it is missed already.
    fn note_error(&mut self, error: &ClientError) {
        self.was_reached |= matches!(error, ClientError::Tls { .. } | ClientError::Authentication { .. });
        if matches!(error, ClientError::WrongNode { .. }) && !std::mem::replace(&mut self.met_wrong_node, true) {
            (self.was_reached, self.is_missed) = (true, false);
        }
    }

    /// Records an attempt. Returns whether the node is reachable, if that is to be logged.
    fn note(&mut self, is_reached: bool, now: Instant) -> Option<bool> {
        if is_reached {
            self.was_reached = true;
            self.failing_since = None;
            self.met_wrong_node = false;
            return std::mem::take(&mut self.is_missed).then_some(true);
        }
        let since = *self.failing_since.get_or_insert(now);
        let may_be_starting = !self.was_reached && now.duration_since(since) < START_MAX;
        if self.is_missed || may_be_starting {
            return None;
        }
        self.is_missed = true;
        Some(false)
    }
}

/// Messages that are not sent yet.
#[derive(Debug, Default)]
pub(super) struct Queue {
    pub(super) messages: VecDeque<Bytes>,
    bytes: usize,
}

impl Queue {
    pub(super) fn has_room(&self, message: &Bytes) -> bool {
        self.bytes + message.len() <= QUEUE_BYTES_MAX
    }

    pub(super) fn push(&mut self, message: Bytes) {
        self.bytes += message.len();
        self.messages.push_back(message);
    }

    fn pop(&mut self) -> Option<Bytes> {
        let message = self.messages.pop_front()?;
        self.bytes -= message.len();
        Some(message)
    }
}

/// Both connections to a node, and the queue of the first.
#[derive(Debug)]
pub(super) struct Link {
    from: NodeId,
    from_address: String,
    to: NodeId,
    cluster_id: Arc<str>,
    address: String,
    security: Security,
    queue: Mutex<Queue>,
    arrived: Notify,
    /// Another link has taken its place.
    is_closed: AtomicBool,
    requests: tokio::sync::Mutex<Option<Arc<Connection>>>,
}

impl Link {
    pub(super) fn new(settings: &PeerSettings, to: NodeId, address: String) -> Link {
        Link {
            from: settings.node_id,
            from_address: settings.own_address.clone(),
            to,
            cluster_id: Arc::clone(&settings.cluster_id),
            address,
            security: settings.security.clone(),
            queue: Mutex::default(),
            arrived: Notify::new(),
            is_closed: AtomicBool::new(false),
            requests: tokio::sync::Mutex::new(None),
        }
    }

    pub(super) fn send(&self, message: Bytes) {
        let mut queue = self.queue.lock();
        if queue.has_room(&message) {
            queue.push(message);
            self.arrived.notify_one();
        }
    }

    fn next(&self) -> Option<Bytes> {
        self.queue.lock().pop()
    }

    fn request(&self, kind: MessageKind, content: Bytes) -> NodeMessageRequest {
        let sender_address = self.from_address.as_str().into();
        NodeMessageRequest { sender_id: self.from.get(), sender_address, kind: kind.code(), content }
    }

    async fn connect(&self) -> Result<Connection, ClientError> {
        let expected = NodeIdentity { cluster_id: Arc::clone(&self.cluster_id), node_id: self.to };
        connect(&self.address, &expected, ClientId::Node, &self.security, CONNECT_TIMEOUT).await
    }

    /// Reports a refused connection, so that the controller need not wait for the node's session to expire.
    async fn reconnect(&self, listener: &dyn PeerListener) -> Result<Connection, ClientError> {
        let connected = self.connect().await;
        if connected.as_ref().is_err_and(ClientError::is_nobody_there) {
            listener.peer_is_gone(self.to);
        }
        connected
    }

    /// A killed process closes its sockets one by one, so its listener may still accept a connection and then reset it. Only the next
    /// attempt is refused. A follower has nothing to send to a dead leader, and would otherwise wait for its election timeout.
    async fn replace_ended(&self, listener: &dyn PeerListener) -> Option<Connection> {
        for _ in 0..RECONNECT_ATTEMPTS {
            match self.reconnect(listener).await {
                Err(error) if is_reset(&error) => tokio::time::sleep(RECONNECT_BACKOFF).await,
                connected => return connected.ok(),
            }
        }
        None
    }

    /// Ends its task: the node has another address.
    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.arrived.notify_one();
    }

    /// Sends messages until the link is closed.
    pub(super) async fn run(self: Arc<Link>, listener: Arc<dyn PeerListener>) {
        let mut connection: Option<Connection> = None;
        let mut reach = Reachability::default();
        while !self.is_closed.load(Ordering::Acquire) {
            tokio::select! {
                () = self.arrived.notified() => {}
                () = ended(connection.as_ref()) => connection = self.replace_ended(&*listener).await,
            }
            while let Some(message) = self.next() {
                if !connection.as_ref().is_some_and(Connection::is_usable) {
                    let connected = self.reconnect(&*listener).await;
                    connected.as_ref().err().inspect(|error| reach.note_error(error));
                    if reach.note(connected.is_ok(), Instant::now()).is_some() {
                        self.log(connected.as_ref().err());
                    }
                    connection = connected.ok();
                    if connection.is_none() {
                        // Raft resends what still matters.
                        *self.queue.lock() = Queue::default();
                        break;
                    }
                }
                let request = self.request(MessageKind::Quorum, message);
                if let Some(open) = &connection
                    && open.tell(&request, VERSION).await.is_err()
                {
                    connection = self.replace_ended(&*listener).await;
                }
            }
        }
    }

    fn log(&self, error: Option<&ClientError>) {
        match error {
            Some(error) => tracing::warn!("node {} of the cluster cannot be reached: {error}", self.to),
            None => tracing::info!("node {} of the cluster is reachable at {}", self.to, self.address),
        }
    }

    /// One request, on a connection of its own.
    pub(super) async fn probe(&self, kind: MessageKind, wait: Duration) -> Result<Bytes, CallError> {
        let connection = self.connect().await?;
        let peer = Peer { connection: &connection, sender: self.from, timeout: wait };
        peer.node_message(kind, Bytes::new()).await
    }

    pub(super) async fn call(&self, kind: MessageKind, content: Bytes, wait: Duration) -> Result<Bytes, ErrorCode> {
        let connection = {
            let mut requests = self.requests.lock().await;
            match requests.as_ref().filter(|connection| connection.is_usable()) {
                Some(connection) => Arc::clone(connection),
                None => {
                    let connected = self.connect().await.map_err(|error| {
                        tracing::debug!("request to node {} failed: {error}", self.to);
                        ErrorCode::NetworkException
                    })?;
                    Arc::clone(requests.insert(Arc::new(connected)))
                }
            }
        };
        let response = connection.call(&self.request(kind, content), VERSION, wait).await;
        let NodeMessageResponse { error_code, content } = response.map_err(|error| match error {
            ClientError::NoAnswer { .. } => ErrorCode::RequestTimedOut,
            _ => ErrorCode::NetworkException,
        })?;
        match ErrorCode::from_code(error_code) {
            Some(ErrorCode::None) => Ok(content),
            Some(error) => Err(error),
            None => Err(ErrorCode::UnknownServerError),
        }
    }
}

/// Whether the node accepted the connection and closed it during the handshake.
fn is_reset(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::Disconnected { .. }
            | ClientError::Tls { .. }
            | ClientError::Connect { kind: ErrorKind::ConnectionReset, .. }
    )
}

/// Waits for the end of a connection; for ever, if there is none.
async fn ended(connection: Option<&Connection>) {
    match connection {
        Some(connection) => connection.ended().await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_starts_later_is_no_news_and_one_that_goes_away_is() {
        let start = Instant::now();
        let said = |attempts: &[(u64, bool)]| {
            let mut reach = Reachability::default();
            let note = |(at, is_reached): &(u64, bool)| reach.note(*is_reached, start + Duration::from_secs(*at));
            attempts.iter().map(note).collect::<Vec<_>>()
        };
        assert_eq!(said(&[(0, false), (1, false), (2, true)]), [None; 3]);
        assert_eq!(said(&[(0, false), (5, false), (6, false), (7, true)]), [None, Some(false), None, Some(true)]);
        assert_eq!(said(&[(0, true), (60, false), (61, false), (62, true)]), [None, Some(false), None, Some(true)]);
        let mut reach = Reachability::default();
        reach.note_error(&ClientError::Authentication {
            address: "node-2".into(),
            mechanism: "PLAIN",
            reason: "no such user".into(),
        });
        assert_eq!(reach.note(false, start), Some(false), "it is there, and queue does not help");
    }
}
