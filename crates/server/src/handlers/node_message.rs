//! NodeMessage (key 10000), version 0.
//!
//! - What the nodes of a cluster say to each other: messages of the metadata quorum, changes for the active controller, also of who
//!   decides, and what that knows of the quorum. Not advertised.
//! - Needs ClusterAction on the cluster; the health report for `cluster status` needs Describe.
//! - The lost records of a group, for `groups describe`, need Describe on the group and on each topic.
//! - Listeners for clients take only these, backlogs, leaders' logs, the broker's identity, archive offsets, registry requests and audit events: a broker that is no controller may lead their topics.
//! - A request that a console forwards is authorized for the original principal (`forwarding`).
//! - A change is answered with the entry of the metadata log that holds it: whoever asked waits until it has that entry too.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_client::{Client, Finding};
use stream_metadata::Command;
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, NodeId};
use stream_wire::node_message::{NodeMessageRequest, NodeMessageResponse};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::inside;
use super::request::Request;
use crate::audit_records;
use crate::broker::{ArchiveGroupRequest, Broker};
use crate::duplicate_broker;
use crate::forwarding;
use crate::health::{self, known_nodes};
use crate::lag;
use crate::leader_logs;
use crate::net::Pending;
use crate::peers::MessageKind;
use crate::registry;
use crate::reports;

/// How often a node is looked for that has hung up, how long each time, and the pause after it.
const LOOKS: usize = 3;
const LOOK_MAX: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(200);
/// How often the active controller checks for broker-only nodes whose next request is overdue.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Limit the threads that compute lag. They are separate because a request for lost records waits for other brokers' backlogs.
static BACKLOG_PERMITS: Semaphore = Semaphore::const_new(4);
static LOST_RECORDS_PERMITS: Semaphore = Semaphore::const_new(2);

/// Takes in what another node says.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: NodeMessageRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if body.kind == Finding::MESSAGE_KIND {
        return report_health(broker, request, &body);
    }
    if body.kind == Client::LOST_RECORDS_MESSAGE_KIND {
        return report_lost_records(broker, request, &body);
    }
    if !broker.may_on_cluster(&request.session, Operation::ClusterAction) {
        return request.ready(&refused(ErrorCode::ClusterAuthorizationFailed));
    }
    let (sender, listener) = (NodeId(body.sender_id), &request.session.listener);
    match body.kind {
        known_nodes::MESSAGE_KIND if listener.is_controller => {
            request.ready(&NodeMessageResponse { content: known_nodes::respond(broker, sender), ..Default::default() })
        }
        forwarding::MESSAGE_KIND | reports::MESSAGE_KIND => inside::handle_forwarded(broker, request, &body),
        lag::remote::MESSAGE_KIND => {
            let broker = Arc::clone(broker);
            respond_blocking(request, &BACKLOG_PERMITS, move || lag::remote::respond(&broker, &body.content))
        }
        leader_logs::MESSAGE_KIND => {
            let broker = Arc::clone(broker);
            respond_blocking(request, &BACKLOG_PERMITS, move || leader_logs::respond(&broker, &body.content))
        }
        duplicate_broker::MESSAGE_KIND => {
            let content = duplicate_broker::respond(broker, body.sender_id, &body.content);
            request.ready(&NodeMessageResponse { content, ..Default::default() })
        }
        audit_records::MESSAGE_KIND => {
            let (broker, listener, responder) = (Arc::clone(broker), Arc::clone(listener), request.responder);
            Pending::later(async move {
                let appended = audit_records::append_forwarded(broker, &listener.name, sender, body.content).await;
                responder.respond(&appended.map_or_else(refused, |()| NodeMessageResponse::default()))
            })
        }
        ArchiveGroupRequest::MESSAGE_KIND => {
            let Ok(asked) = serde_json::from_slice::<ArchiveGroupRequest>(&body.content) else {
                return request.ready(&refused(ErrorCode::InvalidRequest));
            };
            let (broker, responder) = (Arc::clone(broker), request.responder);
            Pending::later(async move {
                let served = broker.serve_archive_group(&asked).await;
                responder.respond(&served.map_or_else(refused, |()| NodeMessageResponse::default()))
            })
        }
        _ => from_peer(broker, request, body),
    }
}

fn from_peer(broker: &Arc<Broker>, request: &Request, body: NodeMessageRequest) -> Pending {
    let is_controller = request.session.listener.is_controller;
    match MessageKind::from_code(body.kind).filter(|kind| is_controller || *kind == MessageKind::Schemas) {
        Some(MessageKind::Schemas) => ask_registry(broker, request, &body),
        Some(MessageKind::Quorum) => {
            broker.controller.receive(NodeId(body.sender_id), &body.sender_address, body.content);
            request.ready(&NodeMessageResponse::default())
        }
        Some(MessageKind::Command) => {
            let command: Command = match serde_json::from_slice(&body.content) {
                Ok(command) => command,
                Err(error) => {
                    tracing::error!("node {} requested an unknown metadata change: {error}", body.sender_id);
                    return request.ready(&refused(ErrorCode::InvalidRequest));
                }
            };
            let (broker, responder) = (Arc::clone(broker), request.responder);
            Pending::later(async move {
                let decided = broker.controller.decide(command).await;
                let content = decided.and_then(|decided| {
                    serde_json::to_vec(&decided).map_err(|error| {
                        tracing::error!("cannot encode the response to another node: {error}");
                        ErrorCode::UnknownServerError
                    })
                });
                responder.respond(&content.map_or_else(refused, |content| NodeMessageResponse {
                    content: Bytes::from(content),
                    ..NodeMessageResponse::default()
                }))
            })
        }
        Some(MessageKind::Status) => {
            let status = broker.controller.status();
            if status.leader != Some(broker.node_id()) {
                return request.ready(&refused(ErrorCode::NotLeaderOrFollower));
            }
            match serde_json::to_vec(&*status) {
                Ok(content) => {
                    request.ready(&NodeMessageResponse { content: Bytes::from(content), ..Default::default() })
                }
                Err(error) => {
                    tracing::error!("cannot encode the quorum description: {error}");
                    request.ready(&refused(ErrorCode::UnknownServerError))
                }
            }
        }
        Some(MessageKind::Voters) => request.ready(&voters(broker, &body)),
        Some(MessageKind::Clock) => request.ready(&wall_clock(broker)),
        Some(MessageKind::Members) => change_members(broker, request, &body),
        Some(MessageKind::Collect) => {
            let (broker, responder, sender) = (Arc::clone(broker), request.responder, NodeId(body.sender_id));
            Pending::later(async move {
                let mut asking = Asking { broker: Arc::clone(&broker), node: sender, is_answered: false };
                let content = broker.controller.collect(sender).await;
                asking.is_answered = true;
                responder.respond(&NodeMessageResponse { content, ..Default::default() })
            })
        }
        None => request.ready(&refused(ErrorCode::InvalidRequest)),
    }
}

/// A node that nobody can connect to waits for its messages. Should it hang up, its process may be gone.
struct Asking {
    broker: Arc<Broker>,
    node: NodeId,
    is_answered: bool,
}

impl Drop for Asking {
    fn drop(&mut self) {
        if self.is_answered || self.broker.stopping.is_asked() {
            return;
        }
        // Without a runtime this process is ending.
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(look_for(Arc::clone(&self.broker), self.node));
        }
    }
}

/// Probes broker-only nodes that died between two requests, or before this node became the active controller. Runs until it stops.
pub(crate) async fn probe_overdue_brokers(broker: Arc<Broker>) {
    while broker.stopping.goes_on_after(PROBE_INTERVAL).await {
        if broker.controller.is_active() {
            for node in broker.controller.overdue_brokers() {
                look_for(Arc::clone(&broker), node).await;
            }
        }
    }
}

/// Has a broker fenced where its machine answers that nobody listens for its clients: nobody waits until it has been silent for long
/// enough.
async fn look_for(broker: Arc<Broker>, node: NodeId) {
    for _ in 0..LOOKS {
        let image = broker.image();
        let Some(registered) = image.broker(node).filter(|registered| !registered.fenced) else { return };
        let mut is_there = registered.endpoints.is_empty();
        for endpoint in &registered.endpoints {
            let connecting = TcpStream::connect((endpoint.host.as_str(), endpoint.port));
            let connected = timeout(LOOK_MAX, connecting).await;
            is_there |= !matches!(connected, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused);
        }
        if !is_there {
            return broker.controller.lost(node);
        }
        // Its last sockets may be closing.
        sleep(PAUSE).await;
    }
}

/// Responds to `groups describe` with the values of `kafka_consumer_group_lost_records`.
fn report_lost_records(broker: &Arc<Broker>, request: &Request, body: &NodeMessageRequest) -> Pending {
    let group = std::str::from_utf8(&body.content).ok().filter(|group| i16::try_from(group.len()).is_ok());
    let Some(group) = group.map(Box::<str>::from) else { return request.ready(&refused(ErrorCode::InvalidRequest)) };
    if !broker.may(&request.session, Operation::Describe, ResourceType::Group, &group) {
        return request.ready(&refused(ErrorCode::GroupAuthorizationFailed));
    }
    let (broker, session) = (Arc::clone(broker), request.session.clone());
    respond_blocking(request, &LOST_RECORDS_PERMITS, move || {
        let mut committed = broker.groups.census().committed;
        committed.retain(|offset| {
            offset.group == group && broker.would_let(&session, Operation::Describe, ResourceType::Topic, &offset.topic)
        });
        let lags = lag::report(&broker, committed).lags.into_iter();
        let rows: Vec<_> = lags.filter_map(|lag| Some((lag.topic, lag.partition?, lag.backlog?.lost?))).collect();
        serde_json::to_vec(&rows).map(Bytes::from).map_err(|_| ErrorCode::UnknownServerError)
    })
}

/// Computes the response on a thread that may block. The connection begins no other request meanwhile.
fn respond_blocking(
    request: &Request,
    permits: &'static Semaphore,
    compute: impl FnOnce() -> Result<Bytes, ErrorCode> + Send + 'static,
) -> Pending {
    let responder = request.responder;
    Pending::beginning(async move {
        let permit = permits.acquire().await;
        let content = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            compute()
        });
        let content = content.await.unwrap_or(Err(ErrorCode::UnknownServerError));
        let response = content.map_or_else(refused, |content| NodeMessageResponse { content, ..Default::default() });
        Pending::Ready(responder.respond(&response))
    })
}

/// Responds to `cluster status` with this broker's findings.
fn report_health(broker: &Arc<Broker>, request: &Request, body: &NodeMessageRequest) -> Pending {
    if !broker.may_on_cluster(&request.session, Operation::Describe) {
        return request.ready(&refused(ErrorCode::ClusterAuthorizationFailed));
    }
    let wait_ms = std::str::from_utf8(&body.content).ok().and_then(|text| text.parse::<u64>().ok());
    let Some(wait_ms) = wait_ms.filter(|_| !request.session.listener.is_controller) else {
        return request.ready(&refused(ErrorCode::InvalidRequest));
    };
    let (broker, responder) = (Arc::clone(broker), request.responder);
    // The connection begins no other request meanwhile, and every partition is visited off the threads that poll sockets.
    Pending::beginning(async move {
        let mut findings = health::inter_broker::findings(&broker, Duration::from_millis(wait_ms)).await;
        let response = tokio::task::spawn_blocking(move || {
            findings.extend(health::findings(&broker));
            NodeMessageResponse { content: Finding::encode_all(&findings), ..NodeMessageResponse::default() }
        });
        Pending::Ready(responder.respond(&response.await.unwrap_or_else(|_| refused(ErrorCode::UnknownServerError))))
    })
}

/// A broker passes on what its schema registry was asked, and has decided who may.
fn ask_registry(broker: &Arc<Broker>, request: &Request, body: &NodeMessageRequest) -> Pending {
    let Ok(question) = serde_json::from_slice(&body.content) else {
        tracing::error!("node {} sent an unknown schema registry request", body.sender_id);
        return request.ready(&refused(ErrorCode::InvalidRequest));
    };
    let (broker, responder) = (Arc::clone(broker), request.responder);
    Pending::later(async move {
        let reply = registry::answer_broker(&broker, question).await;
        let content = serde_json::to_vec(&reply).map_or_else(|_| Bytes::new(), Bytes::from);
        responder.respond(&NodeMessageResponse { content, ..NodeMessageResponse::default() })
    })
}

/// Somebody else is to vote in the quorum.
fn change_members(broker: &Arc<Broker>, request: &Request, body: &NodeMessageRequest) -> Pending {
    let Ok(change) = serde_json::from_slice(&body.content) else {
        tracing::error!("node {} requested an unknown voter change", body.sender_id);
        return request.ready(&refused(ErrorCode::InvalidRequest));
    };
    let (broker, responder) = (Arc::clone(broker), request.responder);
    Pending::later(async move {
        let begun = broker.controller.propose_members(change).await;
        responder.respond(&begun.map_or_else(refused, |()| NodeMessageResponse::default()))
    })
}

/// The addresses of the voters, for a node of the cluster that the request names.
fn voters(broker: &Broker, body: &NodeMessageRequest) -> NodeMessageResponse {
    if body.content != broker.image().cluster_id().as_bytes() {
        return refused(ErrorCode::InconsistentClusterId);
    }
    NodeMessageResponse { content: broker.controller.voter_addresses(), ..NodeMessageResponse::default() }
}

fn wall_clock(broker: &Broker) -> NodeMessageResponse {
    NodeMessageResponse {
        content: broker.clock.wall().0.to_be_bytes().to_vec().into(),
        ..NodeMessageResponse::default()
    }
}

fn refused(error: ErrorCode) -> NodeMessageResponse {
    NodeMessageResponse { error_code: error.code(), ..NodeMessageResponse::default() }
}
