//! The connections to one other node.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use stream_client::{ClientError, Connection, Security};
use stream_types::{ErrorCode, NodeId};
use stream_wire::node_message::{NodeMessageRequest, NodeMessageResponse};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{MessageKind, PeerSettings, Witness};

const VERSION: i16 = 0;
/// What waits for a node that does not take it; the quorum says again what matters (bytes).
const WAITING_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How long a node may take to accept a connection.
const DIAL_MAX: Duration = Duration::from_secs(2);

/// How long nobody wonders about a node that was never reached: those of a new cluster start one after the other.
const START_MAX: Duration = Duration::from_secs(5);

/// Whether a node is reached, for the log: each change is said once.
#[derive(Debug, Default)]
struct Reach {
    was_reached: bool,
    failing_since: Option<Instant>,
    is_missed: bool,
}

impl Reach {
    /// Notes why an attempt failed: who refuses this node has started.
    fn note_error(&mut self, error: &ClientError) {
        self.was_reached |= matches!(error, ClientError::Tls { .. } | ClientError::Authentication { .. });
    }

    /// Notes an attempt. Gives whether the node is reached, if that is worth a line.
    fn note(&mut self, is_reached: bool, now: Instant) -> Option<bool> {
        if is_reached {
            self.was_reached = true;
            self.failing_since = None;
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

/// Messages for a node that has not taken them yet.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    pub(super) messages: VecDeque<Bytes>,
    bytes: usize,
}

impl Waiting {
    /// Whether there is room for one more like this.
    pub(super) fn has_room(&self, message: &Bytes) -> bool {
        self.bytes + message.len() <= WAITING_BYTES_MAX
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

/// Both connections to a node, and what waits for the first.
#[derive(Debug)]
pub(super) struct Link {
    from: NodeId,
    from_address: String,
    to: NodeId,
    address: String,
    security: Security,
    waiting: Mutex<Waiting>,
    arrived: Notify,
    /// Another link has taken its place.
    is_over: AtomicBool,
    /// For questions.
    questions: tokio::sync::Mutex<Option<Arc<Connection>>>,
}

impl Link {
    pub(super) fn new(settings: &PeerSettings, to: NodeId, address: String) -> Link {
        Link {
            from: settings.node_id,
            from_address: settings.own_address.clone(),
            to,
            address,
            security: settings.security.clone(),
            waiting: Mutex::default(),
            arrived: Notify::new(),
            is_over: AtomicBool::new(false),
            questions: tokio::sync::Mutex::new(None),
        }
    }

    pub(super) fn send(&self, message: Bytes) {
        let mut waiting = self.waiting.lock();
        if waiting.has_room(&message) {
            waiting.push(message);
            self.arrived.notify_one();
        }
    }

    fn next(&self) -> Option<Bytes> {
        self.waiting.lock().pop()
    }

    fn request(&self, kind: MessageKind, content: Bytes) -> NodeMessageRequest {
        let sender_address = self.from_address.as_str().into();
        NodeMessageRequest { sender_id: self.from.get(), sender_address, kind: kind as i8, content }
    }

    async fn dial(&self) -> Result<Connection, ClientError> {
        Connection::open(&self.address, "hanzo-stream-node", &self.security, DIAL_MAX).await
    }

    /// As [`Link::dial`]. Whoever hears at once that the node's process is gone need not wait for it to fall silent.
    async fn dial_again(&self, witness: &dyn Witness) -> Result<Connection, ClientError> {
        let dialled = self.dial().await;
        if dialled.as_ref().is_err_and(ClientError::is_nobody_there) {
            witness.is_gone(self.to);
        }
        dialled
    }

    /// Ends its task: the node is somewhere else.
    pub(super) fn end(&self) {
        self.is_over.store(true, Ordering::Release);
        self.arrived.notify_one();
    }

    /// Carries messages until another link takes its place.
    pub(super) async fn carry(self: Arc<Link>, witness: Arc<dyn Witness>) {
        let mut connection: Option<Connection> = None;
        let mut reach = Reach::default();
        while !self.is_over.load(Ordering::Acquire) {
            tokio::select! {
                () = self.arrived.notified() => {}
                () = ended(connection.as_ref()) => {
                    connection = self.dial_again(&*witness).await.ok();
                }
            }
            while let Some(message) = self.next() {
                if !connection.as_ref().is_some_and(Connection::is_usable) {
                    let dialled = self.dial_again(&*witness).await;
                    dialled.as_ref().err().inspect(|error| reach.note_error(error));
                    if reach.note(dialled.is_ok(), Instant::now()).is_some() {
                        self.say(dialled.as_ref().err());
                    }
                    connection = dialled.ok();
                    if connection.is_none() {
                        // What is old says nothing new any more.
                        *self.waiting.lock() = Waiting::default();
                        break;
                    }
                }
                let request = self.request(MessageKind::Quorum, message);
                if let Some(open) = &connection
                    && open.tell(&request, VERSION).await.is_err()
                {
                    connection = None;
                }
            }
        }
    }

    fn say(&self, error: Option<&ClientError>) {
        match error {
            Some(error) => tracing::warn!("node {} of the cluster cannot be reached: {error}", self.to),
            None => tracing::info!("node {} of the cluster is reachable at {}", self.to, self.address),
        }
    }

    pub(super) async fn ask(&self, kind: MessageKind, content: Bytes, wait: Duration) -> Result<Bytes, ErrorCode> {
        let connection = {
            let mut questions = self.questions.lock().await;
            match questions.as_ref().filter(|connection| connection.is_usable()) {
                Some(connection) => Arc::clone(connection),
                None => {
                    let dialled = self.dial().await.map_err(|error| {
                        tracing::debug!("request to node {} failed: {error}", self.to);
                        ErrorCode::NetworkException
                    })?;
                    Arc::clone(questions.insert(Arc::new(dialled)))
                }
            }
        };
        let answer = connection.call(&self.request(kind, content), VERSION, wait).await;
        let NodeMessageResponse { error_code, content } = answer.map_err(|error| match error {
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
            let mut reach = Reach::default();
            let note = |(at, is_reached): &(u64, bool)| reach.note(*is_reached, start + Duration::from_secs(*at));
            attempts.iter().map(note).collect::<Vec<_>>()
        };
        assert_eq!(said(&[(0, false), (1, false), (2, true)]), [None; 3]);
        assert_eq!(said(&[(0, false), (5, false), (6, false), (7, true)]), [None, Some(false), None, Some(true)]);
        assert_eq!(said(&[(0, true), (60, false), (61, false), (62, true)]), [None, Some(false), None, Some(true)]);
        let mut reach = Reach::default();
        reach.note_error(&ClientError::Authentication {
            address: "node-2".into(),
            mechanism: "PLAIN",
            reason: "no such user".into(),
        });
        assert_eq!(reach.note(false, start), Some(false), "it is there, and waiting does not help");
    }
}
