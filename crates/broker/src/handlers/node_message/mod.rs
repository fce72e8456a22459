//! NodeMessage (key 10000), version 0.
//!
//! - Requests between nodes, and some of the command line. Not advertised.
//! - The table in `stream_wire::node_message` has each kind's listeners and ACL. The ACL is checked first; an unknown kind needs
//!   ClusterAction.
//! - A kind that is unknown, or not served on the listener, gets INVALID_REQUEST: senders recognize an older release by that.
//! - A request that a console forwards is also authorized for the original principal (`forwarding`).

mod backup;
mod check_partitions;
mod command_line;
mod dead_letters;
mod erase_key;
mod holds;
mod mirror;
mod passwords;
mod poll_quorum;
mod queues;
mod quorum;
mod record_access;
mod repair;
mod restore_topic;
mod retention_forecast;
mod set_aside;
mod share_state;
mod validate_records;

use std::sync::Arc;

use bytes::Bytes;
use stream_rpc::{Content, NodeRequest, to_json};
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, NodeId};
use stream_wire::node_message::{MessageKind, NodeMessageRequest, NodeMessageResponse, Permission, ServedOn};

use super::in_process;
use super::request::Request;
use crate::broker::Broker;
use crate::context::{PermitPool, TakePlanRequest};
use crate::coordinators::internal_topics::{AppendRequest, PriorityAppend};
use crate::coordinators::transactions::{LastTransactionsRequest, RejectedBatch};
use crate::features::lag::BacklogsRequest;
use crate::features::mirror::PeerRequest;
use crate::features::registry::{ForwardedRequest, ReadRequest};
use crate::features::store::{ArchiveGroupRequest, InspectStoreRequest};
use crate::monitoring::health::{duplicate_broker, known_nodes};
use crate::net::{Pending, Session};
use crate::replication::has_room;
use crate::replication::leader_logs::{self, LeaderLogsRequest};
use crate::security::audit;
use crate::security::credentials::RedundantCredentialsRequest;
use crate::storage::partitions::error_map;

pub(crate) use poll_quorum::probe_overdue_brokers;

pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: NodeMessageRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    match admit(broker, &request.session, &body) {
        Ok(kind) => {
            record_access::audit(broker, &request.session, kind, &body.content);
            dispatch(Arc::clone(broker), request, kind, body)
        }
        Err(error) => request.ready(&response(Err(error))),
    }
}

/// Applies the kind's row of the table.
fn admit(broker: &Broker, session: &Session, body: &NodeMessageRequest) -> Result<MessageKind, ErrorCode> {
    let kind = MessageKind::from_code(body.kind);
    let on_cluster = |operation| (broker.may_on_cluster(session, operation), ErrorCode::ClusterAuthorizationFailed);
    let (is_allowed, denial) = match kind.map_or(Permission::ClusterAction, MessageKind::permission) {
        Permission::ClusterAction => on_cluster(Operation::ClusterAction),
        Permission::DescribeCluster => on_cluster(Operation::Describe),
        Permission::AlterCluster => on_cluster(Operation::Alter),
        Permission::DescribeTopic => {
            let topic = command_line::resource_name(&body.content)?;
            (broker.may(session, Operation::Describe, ResourceType::Topic, topic), ErrorCode::TopicAuthorizationFailed)
        }
        Permission::ReadTopics | Permission::ByHandler => (true, ErrorCode::TopicAuthorizationFailed),
        Permission::DescribeGroup => {
            let group = command_line::resource_name(&body.content)?;
            (broker.may(session, Operation::Describe, ResourceType::Group, group), ErrorCode::GroupAuthorizationFailed)
        }
    };
    if !is_allowed {
        return Err(denial);
    }
    let listener = if session.listener.is_controller { ServedOn::Controller } else { ServedOn::Broker };
    kind.filter(|kind| [ServedOn::Any, listener].contains(&kind.served_on())).ok_or(ErrorCode::InvalidRequest)
}

fn dispatch(broker: Arc<Broker>, request: &Request, kind: MessageKind, body: NodeMessageRequest) -> Pending {
    let (sender, content) = (NodeId(body.sender_id), body.content);
    let context = || Arc::clone(&broker.context);
    let ready = |result| request.ready(&response(result));
    match kind {
        MessageKind::Quorum => ready(Ok(quorum::raft_message(&broker, sender, &body.sender_address, content))),
        MessageKind::Command => respond_later(request, quorum::command(context(), sender, content)),
        MessageKind::QuorumStatus => ready(quorum::quorum_status(&broker)),
        MessageKind::ChangeVoters => respond_later(request, quorum::change_voters(context(), sender, content)),
        MessageKind::PollQuorum => {
            let messages = poll_quorum::serve(context(), sender);
            respond_later(request, async { Ok(messages.await) })
        }
        MessageKind::Registry => serve(request, content, |forwarded: ForwardedRequest| async move {
            Ok(broker.schemas.serve_forwarded(forwarded).await)
        }),
        MessageKind::Voters => ready(quorum::voters(&broker, &content)),
        MessageKind::UnreachableVoters => respond_later(request, quorum::unreachable_voters(context())),
        MessageKind::Clock => ready(Ok(broker.clock.wall().0.to_be_bytes().to_vec().into())),
        MessageKind::Findings => command_line::findings(&broker, request, &content),
        MessageKind::Symptoms => command_line::symptoms(broker, request, &content),
        MessageKind::KnownNode => ready(Ok(known_nodes::respond(&broker, sender).encode())),
        MessageKind::AuditEvents => {
            let listener = Arc::clone(&request.session.listener);
            respond_later(
                request,
                async move { audit::append_forwarded(&broker, &listener.name, sender, content).await },
            )
        }
        MessageKind::AppendRecords => serve(request, content, |append: AppendRequest| append.serve(context())),
        MessageKind::AppendPriorityRecords => serve(request, content, |append: PriorityAppend| append.serve(context())),
        MessageKind::ReplicaHasRoom => ready(decode(content).map(|query| has_room::serve(&broker, &query).encode())),
        MessageKind::ReadSchemas => {
            serve(request, content, |read: ReadRequest| async move { broker.schemas.serve_read(read).await })
        }
        MessageKind::ForwardedRequest | MessageKind::ForwardedQuery => {
            in_process::handle_forwarded(&broker, request, kind, &content)
        }
        MessageKind::LeaderLogs => serve_blocking(broker, request, content, |broker, queries: LeaderLogsRequest| {
            leader_logs::serve(broker, &queries)
        }),
        MessageKind::LogRange | MessageKind::AcceptLoss => repair::handle(broker, request, kind, content),
        MessageKind::DuplicateBroker => {
            ready(decode(content).map(|probe| duplicate_broker::serve(&broker, sender, &probe).encode()))
        }
        MessageKind::DeclaredUsers => ready(Ok(broker.credentials.declared_users().encode())),
        MessageKind::DeclaredAcls => ready(Ok(broker.config.declared.acls.encode())),
        MessageKind::JaasUsers => ready(Ok(command_line::jaas_users(&broker))),
        MessageKind::ScramSalts => ready(command_line::scram_salts(&broker, &content)),
        MessageKind::ComparePasswords => passwords::compare(broker, request, content),
        MessageKind::RedundantCredentials => {
            serve_blocking(broker, request, content, |broker, _: RedundantCredentialsRequest| {
                Ok(broker.credentials.overrides(&broker.image()).redundant)
            })
        }
        MessageKind::ListBackups
        | MessageKind::BackUpNow
        | MessageKind::TakeOverStore
        | MessageKind::TakeOverArchive => backup::handle(broker, request, kind, &content),
        MessageKind::ListSetAside | MessageKind::DeleteSetAside => set_aside::handle(broker, request, kind, &content),
        MessageKind::RejectedBatch => {
            serve(request, content, |batch: RejectedBatch| broker.transactions.serve_rejected(&batch))
        }
        _ => dispatch_for_groups(broker, request, kind, content),
    }
}

/// The kinds about groups, their positions, transactions, mirrors, the store, restored topics, erasures, dead letters and previews.
fn dispatch_for_groups(broker: Arc<Broker>, request: &Request, kind: MessageKind, content: Bytes) -> Pending {
    match kind {
        MessageKind::ShareState => share_state::operate(&broker, request, content),
        MessageKind::ShareSubscribe => share_state::subscribe(broker, request, content),
        MessageKind::ShareStateReset => share_state::reset(&broker, request, content),
        MessageKind::ShareArchiving => share_state::archiving(&broker, request, content),
        MessageKind::QueueAcquire => queues::acquire(&broker, request, content),
        MessageKind::QueueWatch => queues::watch(&broker, request, content),
        MessageKind::QueueAcknowledge => queues::acknowledge(&broker, request, content),
        MessageKind::QueueHandover => queues::hand_over(&broker, request, content),
        MessageKind::QueueActivity => queues::activity(broker, request, content),
        MessageKind::InFlight => queues::in_flight(broker, request, content),
        MessageKind::Backlogs => {
            serve_blocking(broker, request, content, |broker, backlogs: BacklogsRequest| broker.lag.serve(&backlogs))
        }
        MessageKind::LostRecords | MessageKind::GroupBacklogs => {
            command_line::backlogs(&broker, request, kind, &content)
        }
        MessageKind::PendingOffsets => command_line::pending_offsets(broker, request, &content),
        MessageKind::ArchiveGroup => serve(request, content, |offsets: ArchiveGroupRequest| async move {
            broker.store.serve_archive_group(&offsets).await
        }),
        MessageKind::InspectStore => serve(request, content, |inspection: InspectStoreRequest| async move {
            Ok(broker.store.serve_inspection(inspection).await)
        }),
        MessageKind::RestoreTopic
        | MessageKind::RestoreProgress
        | MessageKind::UndoWindow
        | MessageKind::RestorePeer => restore_topic::handle(broker, request, kind, content),
        MessageKind::GroupPositions => holds::positions(broker, request, content),
        MessageKind::ReleaseHold => holds::release(&broker, request, content),
        MessageKind::TopicHolds | MessageKind::GroupHolds => holds::describe(broker, request, kind, &content),
        MessageKind::MirrorChange
        | MessageKind::MirrorStatus
        | MessageKind::MirrorPromotions
        | MessageKind::MirrorRole
        | MessageKind::MirrorVerify => mirror::handle(broker, request, kind, content),
        MessageKind::MirrorPeer => {
            serve(request, content, |peer: PeerRequest| async move { broker.mirrors.serve_peer(peer).await })
        }
        MessageKind::LastTransactions => serve(request, content, |last: LastTransactionsRequest| async move {
            broker.transactions.serve_last_transactions(&last).await
        }),
        MessageKind::ForecastRetention => retention_forecast::handle(broker, request, content),
        MessageKind::HaveSchemas => command_line::have_schemas(broker, request, content),
        MessageKind::EraseKey => erase_key::handle(broker, request, &content),
        MessageKind::SeesAllTransactions => {
            let sees_all = broker.would_show_every(&request.session, ResourceType::TransactionalId);
            request.ready(&response(Ok(to_json(&sees_all))))
        }
        MessageKind::CheckPartitions => {
            request.ready(&response(check_partitions::serve(&broker, &request.session, &content)))
        }
        MessageKind::ValidateRecords => validate_records::handle(broker, request, content),
        MessageKind::StampRules => request.ready(&response(dead_letters::stamp_rules(&broker, &content))),
        MessageKind::AuthorizeWriters => dead_letters::authorize_writers(broker, request, content),
        MessageKind::TakePlan => serve(request, content, |take: TakePlanRequest| async move {
            Ok(broker.plans.take(&take, broker.clock.monotonic()))
        }),
        _ => request.ready(&response(Err(ErrorCode::InvalidRequest))),
    }
}

/// Decodes a request, and responds with the result of `handler`.
fn serve<R: NodeRequest, F>(request: &Request, content: Bytes, handler: impl FnOnce(R) -> F) -> Pending
where
    F: Future<Output = Result<R::Response, ErrorCode>> + Send + 'static,
{
    match decode(content) {
        Ok(decoded) => respond_later(request, handler(decoded)),
        Err(error) => request.ready(&response(Err(error))),
    }
}

/// As [`serve`], on a thread that may block.
fn serve_blocking<R: NodeRequest>(
    broker: Arc<Broker>,
    request: &Request,
    content: Bytes,
    handler: impl FnOnce(&Broker, R) -> Result<R::Response, ErrorCode> + Send + 'static,
) -> Pending {
    respond_blocking(request, broker.permits.peer_reads.clone(), move || {
        Ok(handler(&broker, decode(content)?)?.encode())
    })
}

fn decode<R: NodeRequest>(content: Bytes) -> Result<R, ErrorCode> {
    R::decode(content).ok_or(ErrorCode::InvalidRequest)
}

fn respond_later<T: Content>(
    request: &Request,
    result: impl Future<Output = Result<T, ErrorCode>> + Send + 'static,
) -> Pending {
    let responder = request.responder;
    Pending::later(async move { responder.respond(&response(result.await.map(|content| content.encode()))) })
}

/// Computes the response on a thread that may block. The connection begins no other request meanwhile.
fn respond_blocking(
    request: &Request,
    permits: PermitPool,
    compute: impl FnOnce() -> Result<Bytes, ErrorCode> + Send + 'static,
) -> Pending {
    let responder = request.responder;
    Pending::beginning(async move {
        let content = permits.run(compute).await.map_err(error_map::task_error).flatten();
        Pending::Ready(responder.respond(&response(content)))
    })
}

fn response(result: Result<Bytes, ErrorCode>) -> NodeMessageResponse {
    match result {
        Ok(content) => NodeMessageResponse { content, ..NodeMessageResponse::default() },
        Err(error) => NodeMessageResponse { error_code: error.code(), ..NodeMessageResponse::default() },
    }
}
