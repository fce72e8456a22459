//! Requests in the name of a user who is already authenticated: from this broker's console or capture over a connection without a
//! socket, or forwarded by another broker.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use stream_client::{Client, ClientConfig, Link, Security};
use stream_codec::Decoder;
use stream_disk::read_up_to;
use stream_rpc::address_of;
use stream_types::panics::{isolated, isolated_fn};
use stream_types::{NodeId, limits};
use stream_wire::api::ApiKey;
use stream_wire::node_message::MessageKind;
use stream_wire::{frame, header};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::task::spawn_blocking;

use super::begin_admitted;
use super::request::{Request, Responder};
use crate::broker::Broker;
use crate::monitoring::reports::{self, GroupScope, Query};
use crate::net::{ListenerInfo, OutputSegment, Pending, ResponseAction, Session};
use crate::security::forwarding::{self, Envelope};
use crate::telemetry::large_work::START_BYTES;

/// What one side may have written before the other one reads it (bytes).
const BUFFER_BYTES: usize = 64 * 1024;
/// Stands for this broker until a client has metadata.
const BOOTSTRAP: &str = "this broker";
const DISK_HANGS: &str = "it is fenced because its disk hangs";

/// A client of the whole cluster in the name of `session`, with `wait` for each operation. It reaches this broker in process, and
/// others through `forwarding`.
pub(crate) fn client(broker: &Arc<Broker>, session: Session, client_id: &str, wait: Duration) -> Client {
    let broker = Arc::clone(broker);
    let link = Link::new(move |address| {
        let (broker, session, node) = (Arc::clone(&broker), session.clone(), node_at(&broker, address));
        async move {
            let unknown = || io::Error::new(io::ErrorKind::Unsupported, "no broker is registered at this address");
            connect(broker, session, node.ok_or_else(unknown)?, wait).await
        }
    });
    Client::new(ClientConfig {
        bootstrap: vec![BOOTSTRAP.to_owned()],
        client_id: client_id.to_owned(),
        timeout: wait,
        request_timeout: wait,
        security: Security::by(link),
    })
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

/// The client's end of a connection to `node`. Requests are served in the name of `session`, one after another; another broker gets
/// `wait` for each.
///
/// # Errors
/// If `node` is another broker, and does not accept forwarded requests.
async fn connect(broker: Arc<Broker>, session: Session, node: NodeId, wait: Duration) -> io::Result<DuplexStream> {
    if node != broker.node_id() {
        broker.forwarding.forward(node, &session, MessageKind::ForwardedRequest, &[], wait).await?;
    }
    let (near, mut far) = duplex(BUFFER_BYTES);
    tokio::spawn(isolated(async move {
        if let Err(error) = serve(&mut far, &broker, &session, node, wait).await
            && error.kind() != io::ErrorKind::UnexpectedEof
        {
            tracing::debug!("an in-process connection to broker {node} ended: {error}");
        }
    }));
    Ok(near)
}

/// Ends when the client disconnects.
async fn serve(
    stream: &mut DuplexStream,
    broker: &Arc<Broker>,
    session: &Session,
    node: NodeId,
    wait: Duration,
) -> io::Result<()> {
    loop {
        let mut prefix = [0; frame::SIZE_BYTES];
        stream.read_exact(&mut prefix).await?;
        let size = frame::size(prefix, limits::OTHER_REQUEST_BYTES_MAX).map_err(io::Error::other)?;
        let mut request = BytesMut::zeroed(size);
        stream.read_exact(&mut request).await?;
        let response = if node == broker.node_id() {
            respond(broker, decode(broker, session.clone(), request.freeze())?).await?
        } else {
            broker.forwarding.forward(node, session, MessageKind::ForwardedRequest, &request, wait).await?
        };
        stream.write_all(&response).await?;
    }
}

/// Serves the envelope in `content`. The caller has checked that the peer has ClusterAction.
pub(super) fn handle_forwarded(broker: &Arc<Broker>, outer: &Request, kind: MessageKind, content: &Bytes) -> Pending {
    let envelope = match Envelope::open(&outer.session, content) {
        Ok(envelope) => envelope,
        Err(error) => return outer.ready(&forwarding::response(Err(error))),
    };
    let (broker, responder) = (Arc::clone(broker), outer.responder);
    // The connection begins no other request meanwhile, so it holds one response at a time.
    Pending::beginning(async move {
        let result = match kind {
            MessageKind::ForwardedQuery => serve_query(broker, envelope).await,
            _ => serve_request(&broker, envelope).await,
        };
        Pending::Ready(responder.respond(&forwarding::response(result)))
    })
}

async fn serve_request(broker: &Arc<Broker>, envelope: Envelope) -> io::Result<Bytes> {
    if broker.disk_watch.is_withdrawn() {
        return Err(io::Error::other(DISK_HANGS));
    }
    if envelope.request.is_empty() {
        return Ok(Bytes::new());
    }
    envelope.catch_up(broker).await;
    respond(broker, decode(broker, envelope.session, envelope.request)?).await
}

async fn serve_query(broker: Arc<Broker>, envelope: Envelope) -> io::Result<Bytes> {
    let query: Query = serde_json::from_slice(&envelope.request)?;
    if !broker.disk_watch.is_withdrawn() {
        envelope.catch_up(&broker).await;
    } else if query.status || !query.findings {
        return Err(io::Error::other(DISK_HANGS));
    }
    let permits = broker.permits.reports.clone();
    let report = permits.run(move || {
        let is_large =
            matches!(query.groups, Some(GroupScope::All | GroupScope::Reading(_))) && broker.groups.has_many_offsets();
        Arc::clone(&broker).large_work.reporting.run_if(is_large, move || {
            let mut json = Vec::with_capacity(START_BYTES);
            serde_json::to_writer(&mut json, &reports::report(&broker, &envelope.session, &query)).map(|()| json)
        })
    });
    Ok(report.await.map_err(io::Error::other)??.into())
}

fn decode(broker: &Broker, mut session: Session, request: Bytes) -> io::Result<Request> {
    let buffer_bytes = request.len();
    if buffer_bytes > limits::OTHER_REQUEST_BYTES_MAX {
        return Err(io::Error::other(format!("the request exceeds {} bytes", limits::OTHER_REQUEST_BYTES_MAX)));
    }
    let mut decoder = Decoder::new(request);
    let head = header::decode(&mut decoder).map_err(io::Error::other)?;
    let api =
        ApiKey::from_code(head.api_key).filter(|key| key.api().listeners.broker && key.api().serves(head.api_version));
    let unknown = || io::Error::other(format!("API {} v{} is not served", head.api_key, head.api_version));
    let api = api.ok_or_else(unknown)?;
    if matches!(api, ApiKey::Metadata | ApiKey::FindCoordinator | ApiKey::DescribeCluster) {
        // These name brokers by the caller's listener, and brokers do not register their HTTP listeners.
        let name = broker.config.inter_broker_listener_name.clone();
        session.listener = Arc::new(ListenerInfo { name, ..(*session.listener).clone() });
    }
    let responder = Responder { api, version: head.api_version, correlation_id: head.correlation_id };
    Ok(Request { responder, session, client_id: head.client_id, body: decoder.rest(), buffer_bytes })
}

/// The response frame; empty if the request has no response.
async fn respond(broker: &Arc<Broker>, request: Request) -> io::Result<Bytes> {
    let segments = match execute(broker, request).await {
        ResponseAction::Send(response) => response.segments,
        ResponseAction::NoOp => return Ok(Bytes::new()),
        ResponseAction::Close(reason) => return Err(io::Error::other(reason)),
    };
    if segments.iter().all(|segment| matches!(segment, OutputSegment::Bytes(_))) {
        return concatenate(&segments);
    }
    spawn_blocking(isolated_fn(move || concatenate(&segments))).await.map_err(io::Error::other)?
}

/// Runs a request as a connection does: with the same permissions, quotas and audit events.
async fn execute(broker: &Arc<Broker>, request: Request) -> ResponseAction {
    broker.metrics.request(request.responder.api);
    let mut pending = begin_admitted(broker, request);
    loop {
        match pending {
            Pending::Ready(response) => return response,
            Pending::Later(response) | Pending::Parked(response) => return response.await,
            Pending::Beginning(stage) => pending = stage.await,
        }
    }
}

/// Blocks if a segment is a file range.
fn concatenate(segments: &[OutputSegment]) -> io::Result<Bytes> {
    let mut frame = Vec::new();
    for segment in segments {
        match segment {
            OutputSegment::Bytes(bytes) => frame.extend_from_slice(bytes),
            OutputSegment::File { file, position, len } => {
                let start = frame.len();
                frame.resize(start + len, 0);
                if read_up_to(&**file, &mut frame[start..], *position)? < *len {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
        }
    }
    Ok(frame.into())
}
