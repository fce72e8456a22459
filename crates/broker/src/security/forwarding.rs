//! Forwards a console user's request to another broker, in an envelope with the user's principal and address.
//!
//! - The envelope is a NodeMessage on the inter-broker listener: one line of JSON, then the request. The message kind says whether
//!   that is a Kafka request without its size, or a query for a report (`reports`).
//! - The receiver requires ClusterAction of the sending broker, and authorizes the request for the principal in the envelope.
//! - The response to a Kafka request is its response frame, or empty if it has none. An empty request only tests the connection.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use stream_client::ClientError;
use stream_rpc::{Call, CallError, Peer};
use stream_security::Principal;
use stream_types::{ErrorCode, Monotonic, NodeId};
use stream_wire::node_message::{MessageKind, NodeMessageResponse};
use tokio::time::timeout;

use crate::context::Context;
use crate::net::{ChannelThrottle, Closer, ListenerInfo, Session};
use crate::telemetry::clients::Visit;

/// How long a request waits for metadata that its sender already has.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// The sending side.
#[derive(Debug)]
pub(crate) struct Forwarding {
    context: Arc<Context>,
    /// When a query to each broker timed out, unless one has ended otherwise since.
    pub(crate) timed_out: Mutex<BTreeMap<NodeId, Monotonic>>,
}

/// An encoded envelope.
struct Outgoing {
    kind: MessageKind,
    content: Bytes,
}

/// A forwarded request.
#[derive(Debug)]
pub(crate) struct Envelope {
    /// The original caller.
    pub(crate) session: Session,
    pub(crate) request: Bytes,
    metadata_offset: i64,
}

/// The original caller.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Caller {
    /// See [`Principal::encode`].
    principal: String,
    address: SocketAddr,
    /// For the audit log.
    listener: String,
    /// Of the metadata that the sending broker has applied.
    metadata_offset: i64,
}

impl Forwarding {
    pub(crate) fn new(context: Arc<Context>) -> Forwarding {
        Forwarding { context, timed_out: Mutex::default() }
    }

    /// Sends `request` to `node` in the name of `session`, and returns the response.
    ///
    /// # Errors
    /// [`ErrorKind::Unsupported`] if a retry cannot help. The message does not name the broker.
    pub(crate) async fn forward(
        &self,
        node: NodeId,
        session: &Session,
        kind: MessageKind,
        request: &[u8],
        wait: Duration,
    ) -> io::Result<Bytes> {
        let (principal, listener) = (session.principal.encode(), session.listener.name.clone());
        let metadata_offset = self.context.metadata.offset();
        let mut content = serde_json::to_vec(&Caller { principal, address: session.peer, listener, metadata_offset })?;
        content.push(b'\n');
        content.extend_from_slice(request);
        self.context.router.call_leased(node, wait, &Outgoing { kind, content: content.into() }).await.map_err(io_error)
    }
}

impl Call for Outgoing {
    type Response = Bytes;

    async fn send(&self, peer: Peer<'_>) -> Result<Bytes, CallError> {
        peer.node_message(self.kind, self.content.clone()).await
    }
}

fn io_error(error: CallError) -> io::Error {
    let unsupported = |reason: &str| io::Error::new(ErrorKind::Unsupported, reason);
    match error {
        CallError::TimedOut => timed_out(),
        CallError::Unreachable(ClientError::Connect { reason, kind, .. }) => io::Error::new(kind, reason),
        CallError::Unreachable(ClientError::Disconnected { .. }) => {
            io::Error::new(ErrorKind::ConnectionReset, "connection closed")
        }
        CallError::Rejected(ErrorCode::ClusterAuthorizationFailed, _) => {
            unsupported("it denies ClusterAction to the forwarding broker")
        }
        CallError::Rejected(_, reason) => io::Error::other(reason),
        other => io::Error::other(other),
    }
}

pub(crate) fn timed_out() -> io::Error {
    io::Error::new(ErrorKind::TimedOut, "no response in time")
}

/// The response to an envelope. A failure is never INVALID_REQUEST, which stands for an unknown kind of message.
pub(crate) fn response(result: io::Result<Bytes>) -> NodeMessageResponse {
    match result {
        Ok(content) => NodeMessageResponse { content, ..NodeMessageResponse::default() },
        Err(error) => {
            NodeMessageResponse { error_code: ErrorCode::UnknownServerError.code(), content: error.to_string().into() }
        }
    }
}

impl Envelope {
    /// Opens an envelope from a `peer` that has ClusterAction.
    ///
    /// # Errors
    /// If it is malformed, is inside another envelope, or came to a controller listener.
    pub(crate) fn open(peer: &Session, content: &Bytes) -> io::Result<Envelope> {
        if peer.is_http() || peer.listener.is_controller {
            return Err(io::Error::other("an envelope must come directly from a broker, on a broker listener"));
        }
        let malformed = || io::Error::other("the envelope is malformed");
        let end = content.iter().position(|byte| *byte == b'\n').ok_or_else(malformed)?;
        let caller: Caller = serde_json::from_slice(&content[..end]).map_err(|_| malformed())?;
        let session = Session {
            listener: Arc::new(ListenerInfo { name: caller.listener, ..(*peer.listener).clone() }),
            peer: caller.address,
            is_from_own_host: false,
            is_denied: false,
            number: 0,
            opened: peer.opened,
            principal: Principal::decode(&caller.principal).ok_or_else(malformed)?,
            credential: None,
            // The caller's quota and errors must not pause or close the peer's connection.
            closer: Closer::default(),
            channel_throttle: ChannelThrottle::default(),
            visit: Visit::default(),
        };
        Ok(Envelope { session, request: content.slice(end + 1..), metadata_offset: caller.metadata_offset })
    }

    /// Waits briefly for the sender's metadata, so that a topic or ACL that the user has just seen there exists here too.
    pub(crate) async fn catch_up(&self, context: &Context) {
        let _ = timeout(CATCH_UP_MAX, context.metadata.wait_for(self.metadata_offset)).await;
    }
}
