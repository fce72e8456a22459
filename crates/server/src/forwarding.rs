//! Forwards a console user's request to another broker, in an envelope with the user's principal and address.
//!
//! - The envelope is a NodeMessage on the inter-broker listener: one line of JSON, then the request without its size.
//! - The receiver requires ClusterAction of the sending broker, and authorizes the request for the principal in the envelope.
//! - The response is the request's response frame, or empty if it has none. An empty request only tests the way.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_client::ClientError;
use stream_security::Principal;
use stream_types::{ErrorCode, NodeId};
use stream_wire::node_message::NodeMessageRequest;
use tokio::time::timeout;

use crate::broker::Broker;
use crate::broker_links::address_of;
use crate::clients::Visit;
use crate::net::{Closer, ListenerInfo, Muter, Session};

/// The kind of NodeMessage.
pub(crate) const MESSAGE_KIND: i8 = 72;

/// The original caller.
#[derive(Debug, Serialize, Deserialize)]
struct Caller {
    principal: String,
    address: SocketAddr,
    /// For the audit log.
    listener: String,
}

/// Sends `request` to `node` in the name of `session`, and returns the response frame.
///
/// # Errors
/// [`ErrorKind::Unsupported`] if a retry cannot help. The message does not name the broker.
pub(crate) async fn forward(
    broker: &Broker,
    node: NodeId,
    session: &Session,
    request: &[u8],
    wait: Duration,
) -> io::Result<Bytes> {
    let address = address_of(&broker.image(), node, &broker.config.inter_broker_listener_name);
    let address = address.map_err(io::Error::other)?;
    let (principal, listener) = (session.principal.to_string(), session.listener.name.clone());
    let mut content = serde_json::to_vec(&Caller { principal, address: session.peer, listener })?;
    content.push(b'\n');
    content.extend_from_slice(request);
    let (sender_id, content) = (broker.node_id().get(), Bytes::from(content));
    let envelope = NodeMessageRequest { sender_id, kind: MESSAGE_KIND, content, ..NodeMessageRequest::default() };
    let exchange = async {
        let connection = broker.links.lease(&address, &broker.config.cluster.broker_security, wait).await?;
        let response = connection.call(&envelope, 0, wait).await?;
        broker.links.release(address.clone(), connection);
        Ok(response)
    };
    let late = || io::Error::new(ErrorKind::TimedOut, "no response in time");
    let response = timeout(wait, exchange).await.map_err(|_| late())?.map_err(|error| match error {
        ClientError::Connect { reason, kind, .. } => io::Error::new(kind, reason),
        ClientError::NoAnswer { .. } => late(),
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

/// The original caller's session and request; `None` if the envelope is malformed. `peer` must have ClusterAction.
pub(crate) fn open(peer: &Session, envelope: &Bytes) -> Option<(Session, Bytes)> {
    let end = envelope.iter().position(|byte| *byte == b'\n')?;
    let caller: Caller = serde_json::from_slice(&envelope[..end]).ok()?;
    let session = Session {
        listener: Arc::new(ListenerInfo { name: caller.listener, ..(*peer.listener).clone() }),
        peer: caller.address,
        number: 0,
        opened: peer.opened,
        principal: Principal::parse(&caller.principal)?,
        by_token: false,
        // The caller's quota and errors must not pause or close the peer's connection.
        closer: Closer::default(),
        muter: Muter::default(),
        visit: Visit::default(),
    };
    Some((session, envelope.slice(end + 1..)))
}
