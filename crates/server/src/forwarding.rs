//! Forwards a console user's request to another broker, in an envelope with the user's principal and address.
//!
//! - The envelope is a NodeMessage on the inter-broker listener: one line of JSON, then the request. The message kind says whether
//!   that is a Kafka request without its size, or a query for a report (`reports`).
//! - The receiver requires ClusterAction of the sending broker, and authorizes the request for the principal in the envelope.
//! - The response to a Kafka request is its response frame, or empty if it has none. An empty request only tests the connection.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_client::ClientError;
use stream_security::Principal;
use stream_types::{ErrorCode, NodeId};
use stream_wire::node_message::{NodeMessageRequest, NodeMessageResponse};
use tokio::time::{sleep, timeout};

use crate::broker::Broker;
use crate::broker_links::address_of;
use crate::clients::Visit;
use crate::net::{Closer, ListenerInfo, Muter, Session};

/// The kind of NodeMessage that carries a Kafka request.
pub(crate) const MESSAGE_KIND: i8 = 72;
/// How long a request waits for metadata that its sender already has, and how often it checks.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(5);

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
    principal: String,
    address: SocketAddr,
    /// For the audit log.
    listener: String,
    /// Of the metadata that the sending broker has applied.
    metadata_offset: i64,
}

/// Sends `request` to `node` in the name of `session`, and returns the response.
///
/// # Errors
/// [`ErrorKind::Unsupported`] if a retry cannot help. The message does not name the broker.
pub(crate) async fn forward(
    broker: &Broker,
    node: NodeId,
    session: &Session,
    kind: i8,
    request: &[u8],
    wait: Duration,
) -> io::Result<Bytes> {
    let address = address_of(&broker.image(), node, &broker.config.inter_broker_listener_name);
    let address = address.map_err(io::Error::other)?;
    let (principal, listener) = (session.principal.to_string(), session.listener.name.clone());
    let mut content = serde_json::to_vec(&Caller {
        principal,
        address: session.peer,
        listener,
        metadata_offset: broker.image_offset(),
    })?;
    content.push(b'\n');
    content.extend_from_slice(request);
    let (sender_id, content) = (broker.node_id().get(), Bytes::from(content));
    let envelope = NodeMessageRequest { sender_id, kind, content, ..NodeMessageRequest::default() };
    let exchange = async {
        let connection = broker.links.lease(&address, &broker.config.cluster.broker_security, wait).await?;
        let response = connection.call(&envelope, 0, wait).await?;
        broker.links.release(address.clone(), connection);
        Ok(response)
    };
    let response = timeout(wait, exchange).await.map_err(|_| timed_out())?.map_err(|error| match error {
        ClientError::Connect { reason, kind, .. } => io::Error::new(kind, reason),
        ClientError::NoAnswer { .. } => timed_out(),
        ClientError::Disconnected { .. } => io::Error::new(ErrorKind::ConnectionReset, "connection closed"),
        other => io::Error::other(other),
    })?;
    let unsupported = |reason: &str| Err(io::Error::new(ErrorKind::Unsupported, reason));
    match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::None) => Ok(response.content),
        Some(ErrorCode::InvalidRequest) => {
            unsupported("it runs an older release, which does not serve other brokers' consoles")
        }
        Some(ErrorCode::ClusterAuthorizationFailed) => unsupported("it denies ClusterAction to the forwarding broker"),
        _ => Err(io::Error::other(String::from_utf8_lossy(&response.content).into_owned())),
    }
}

pub(crate) fn timed_out() -> io::Error {
    io::Error::new(ErrorKind::TimedOut, "no response in time")
}

/// The response to an envelope. A failure is never INVALID_REQUEST, by which the sender recognizes an older release.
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
            number: 0,
            opened: peer.opened,
            principal: Principal::parse(&caller.principal).ok_or_else(malformed)?,
            by_token: false,
            // The caller's quota and errors must not pause or close the peer's connection.
            closer: Closer::default(),
            muter: Muter::default(),
            visit: Visit::default(),
        };
        Ok(Envelope { session, request: content.slice(end + 1..), metadata_offset: caller.metadata_offset })
    }

    /// Waits briefly for the sender's metadata, so that a topic or ACL that the user has just seen there exists here too.
    pub(crate) async fn catch_up(&self, broker: &Broker) {
        let caught_up = async {
            while broker.image_offset() < self.metadata_offset {
                sleep(CATCH_UP_PAUSE).await;
            }
        };
        let _ = timeout(CATCH_UP_MAX, caught_up).await;
    }
}
