//! What nodes exchange stays compatible with the previous release in both directions. The JSON is derived from Rust names, so a rename
//! fails here: keep the old name with `#[serde(rename)]`, and give a new field `#[serde(default)]`.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use stream_client::{Finding, RestoreRefusal, RestoreReport};
use stream_codec::{Message, decode_body, to_bytes};
use stream_metadata::Command;
use stream_mirror::api;
use stream_quorum::{MemberChange, QuorumStatus};
use stream_rpc::{Content, NodeRequest, quorum};
use stream_types::NodeId;
use stream_wire::node_message::{MessageKind, NodeMessageRequest, NodeMessageResponse};

use crate::context::TakePlanRequest;
use crate::coordinators::{internal_topics, share_state, transactions};
use crate::features::lag;
use crate::features::registry::ForwardedRequest;
use crate::features::store::{ArchiveGroupRequest, InspectStoreRequest};
use crate::features::topic_restore::RestorePeerRequest;
use crate::features::{mirror, registry, retention_groups, share};
use crate::monitoring::health::duplicate_broker::DuplicateBrokerRequest;
use crate::monitoring::reports;
use crate::replication::has_room::HasRoomRequest;
use crate::replication::leader_logs::LeaderLogsRequest;
use crate::replication::log_ranges::{LogRange, LogRangeRequest};
use crate::security::audit;
use crate::security::credentials::RedundantCredentialsRequest;
use crate::security::forwarding;

type RegistryResponse = <ForwardedRequest as NodeRequest>::Response;

/// Variants of the JSON that a recording of a healthy cluster lacks, such as refusals.
const MESSAGES: &str = include_str!("../../../tests/released/bc8b93a/node-message-variants.txt");

#[test]
fn every_released_message_is_decoded_and_encoded_as_before() {
    for line in MESSAGES.lines() {
        let (kind, json) = line.split_once(' ').expect("a line is a kind and a message");
        match kind {
            "command" => check::<Command>(json),
            "reply" => check::<crate::quorum_driver::Decided>(json),
            "quorum-status" => check::<QuorumStatus>(json),
            "member-change" => check::<MemberChange>(json),
            "registry-request" => check::<stream_schema::registry::Request>(json),
            "registry-reply" => check::<RegistryResponse>(json),
            _ => panic!("unknown kind of message: {kind}"),
        }
    }
}

#[test]
fn a_request_and_a_response_of_every_kind_are_as_in_bc8b93a() {
    check_exchanges(include_str!("../../../tests/released/bc8b93a/node-messages.txt"), 63);
    check_exchanges(include_str!("../../../tests/released/bc8b93a/node-messages-5.txt"), 63);
}

/// Only a node with a full disk sends it, so the recording has none.
#[test]
fn replica_has_room_is_as_in_bc8b93a() {
    let request = Bytes::from(r#"{"topic_id":[0,1,2,3,4,5,6,7,8,9,10,11,12,13,14,15],"partition":1}"#);

    check_call::<HasRoomRequest>(MessageKind::from_code(121).unwrap(), &request, &Bytes::from_static(&[1]));
}

/// Requests and their responses, as tests/released/record_messages.py captured them between nodes.
fn check_exchanges(recorded: &str, kind_count: usize) {
    let lines: Vec<&str> = recorded.lines().collect();
    let mut kinds = BTreeSet::new();
    for exchange in lines.chunks(2) {
        let (request, response) = (body::<NodeMessageRequest>(exchange[0]), body::<NodeMessageResponse>(exchange[1]));
        if response.error_code != 0 {
            continue;
        }
        kinds.insert(request.kind);
        let kind = MessageKind::from_code(request.kind).unwrap_or_else(|| panic!("the release sends {}", request.kind));
        check_exchange(kind, &request.content, &response.content);
    }
    assert_eq!(kinds.len(), kind_count, "{kinds:?}");
}

fn check_exchange(kind: MessageKind, request: &Bytes, response: &Bytes) {
    let open_envelope = || {
        let (caller, enclosed) = request.split_at(request.iter().position(|byte| *byte == b'\n').unwrap());
        check::<forwarding::Caller>(caller);
        &enclosed[1..]
    };
    match kind {
        // The crate `quorum` checks its own encoding.
        MessageKind::Quorum => assert!(!request.is_empty() && response.is_empty()),
        MessageKind::Command => {
            check::<Command>(request);
            check::<crate::quorum_driver::Decided>(response);
        }
        MessageKind::QuorumStatus => check::<QuorumStatus>(response),
        MessageKind::ChangeVoters => check::<MemberChange>(request),
        MessageKind::PollQuorum => assert_eq!(quorum::pack(quorum::unpack(response.clone())), response),
        MessageKind::Registry => {
            check::<ForwardedRequest>(request);
            check::<RegistryResponse>(response);
        }
        MessageKind::Voters => {
            assert_eq!(request, "released-cluster");
            check::<Vec<(NodeId, String)>>(response);
        }
        MessageKind::Findings => {
            check::<u64>(request);
            assert_extends(&Finding::encode_all(&Finding::decode_all(response).unwrap()), response);
        }
        MessageKind::KnownNode => assert!(request.is_empty() && matches!(response[..], [0 | 1])),
        MessageKind::AuditEvents => check::<audit::AuditBatch>(request),
        MessageKind::Backlogs => {
            check::<lag::BacklogsRequest>(request);
            check::<<lag::BacklogsRequest as NodeRequest>::Response>(response);
        }
        MessageKind::LostRecords => check::<Vec<stream_client::LostRecords>>(response),
        // It encloses Kafka's own protocol.
        MessageKind::ForwardedRequest => assert_eq!(open_envelope().is_empty(), response.is_empty()),
        MessageKind::ForwardedQuery => {
            check::<reports::Query>(open_envelope());
            check::<reports::Report>(response);
        }
        MessageKind::ArchiveGroup => check::<ArchiveGroupRequest>(request),
        MessageKind::Clock => assert!(request.is_empty() && response.len() == size_of::<i64>()),
        MessageKind::InFlight => check::<Vec<stream_types::InFlight>>(response),
        MessageKind::Symptoms => check::<stream_admin::problems::Symptoms>(response),
        MessageKind::PendingOffsets => check::<Vec<stream_client::PendingOffsets>>(response),
        MessageKind::TopicHolds | MessageKind::GroupHolds => check::<Vec<stream_admin::holds::GroupHold>>(response),
        MessageKind::DeclaredUsers => check::<Vec<String>>(response),
        _ => check_administration(kind, request, response),
    }
}

/// What the command line asks of a broker, and a mirror of its source.
fn check_administration(kind: MessageKind, request: &Bytes, response: &Bytes) {
    match kind {
        // Their responses are written with literal keys, which no rename changes.
        MessageKind::ListBackups
        | MessageKind::BackUpNow
        | MessageKind::TakeOverStore
        | MessageKind::TakeOverArchive => check::<u64>(request),
        MessageKind::MirrorChange => {
            check::<api::ChangeRequest>(request);
            check::<Result<api::Changed, api::Refusal>>(response);
        }
        MessageKind::MirrorStatus => check::<Result<api::Status, api::Refusal>>(response),
        MessageKind::MirrorPromotions => check::<Vec<stream_mirror::rejoin::PromotedTopic>>(response),
        MessageKind::MirrorVerify => {
            check::<api::VerifyRequest>(request);
            // Batches may follow the JSON.
            let json = response.split(|byte| *byte == b'\n').next().unwrap();
            match serde_json::from_slice(request).unwrap() {
                api::VerifyRequest::Read { .. } => check::<Result<api::SourceRead, api::Refusal>>(json),
                api::VerifyRequest::Ranges(_) => check::<Result<api::SourceRanges, api::Refusal>>(json),
            }
        }
        MessageKind::QueueActivity => check::<Vec<stream_admin::queues::QueueActivity>>(response),
        MessageKind::GroupBacklogs => check::<Vec<stream_client::GroupBacklog>>(response),
        MessageKind::RestoreProgress => check::<stream_client::RestoreProgress>(response),
        MessageKind::UndoWindow => check::<Option<i64>>(response),
        MessageKind::LogRange => {
            check_content::<LogRangeRequest>(request);
            // Batches follow the JSON, which may get more fields.
            let json_end = response.iter().position(|byte| *byte == b'\n').unwrap();
            check::<LogRange>(&response[..json_end]);
            let range = <LogRange as Content>::decode(response.clone()).unwrap();
            assert_eq!(range.records, response.slice(json_end + 1..));
            assert!(Content::encode(&range).ends_with(&response[json_end..]));
        }
        MessageKind::AcceptLoss => {
            check::<stream_client::AcceptLoss>(request);
            check::<stream_client::LossReport>(response);
        }
        MessageKind::RestoreTopic => {
            check::<stream_client::RestoreTopic>(request);
            check::<Result<RestoreReport, RestoreRefusal>>(response);
        }
        MessageKind::MirrorRole => {
            check::<stream_mirror::peer::PeerRequest>(request);
            check::<stream_mirror::peer::Peer>(response);
        }
        MessageKind::ListSetAside | MessageKind::DeleteSetAside => {
            check::<Vec<String>>(request);
            check::<Vec<stream_client::SetAsideCopy>>(response);
        }
        MessageKind::DeclaredAcls => check::<Vec<stream_metadata::commands::DeclaredAcl>>(response),
        MessageKind::JaasUsers => check::<Vec<String>>(response),
        _ => check_node_request(kind, request, response),
    }
}

/// The kinds that have a [`NodeRequest`].
fn check_node_request(kind: MessageKind, request: &Bytes, response: &Bytes) {
    match kind {
        MessageKind::InspectStore => check_call::<InspectStoreRequest>(kind, request, response),
        MessageKind::ShareState => check_call::<share_state::StateRequest>(kind, request, response),
        MessageKind::ShareSubscribe => check_call::<share_state::SubscribeRequest>(kind, request, response),
        MessageKind::ShareStateReset => check_call::<share_state::ResetNotice>(kind, request, response),
        MessageKind::ShareArchiving => check_call::<share_state::ArchivingNotice>(kind, request, response),
        MessageKind::QueueAcquire => check_call::<share::http::AcquireRequest>(kind, request, response),
        MessageKind::QueueWatch => check_call::<share::http::WatchRequest>(kind, request, response),
        MessageKind::QueueAcknowledge => check_call::<share::http::AcknowledgeRequest>(kind, request, response),
        MessageKind::AppendRecords => check_call::<internal_topics::AppendRequest>(kind, request, response),
        MessageKind::ReadSchemas => check_call::<registry::ReadRequest>(kind, request, response),
        MessageKind::LeaderLogs => check_call::<LeaderLogsRequest>(kind, request, response),
        MessageKind::DuplicateBroker => check_call::<DuplicateBrokerRequest>(kind, request, response),
        MessageKind::RejectedBatch => check_call::<transactions::RejectedBatch>(kind, request, response),
        MessageKind::GroupPositions => check_call::<retention_groups::PositionsRequest>(kind, request, response),
        MessageKind::ReleaseHold => check_call::<retention_groups::ReleaseRequest>(kind, request, response),
        MessageKind::RedundantCredentials => check_call::<RedundantCredentialsRequest>(kind, request, response),
        MessageKind::MirrorPeer => check_call::<mirror::PeerRequest>(kind, request, response),
        MessageKind::QueueHandover => check_call::<share::Handover>(kind, request, response),
        MessageKind::TakePlan => check_call::<TakePlanRequest>(kind, request, response),
        MessageKind::RestorePeer => check_call::<RestorePeerRequest>(kind, request, response),
        MessageKind::LastTransactions => check_call::<transactions::LastTransactionsRequest>(kind, request, response),
        _ => panic!("the previous release does not send {kind:?}"),
    }
}

fn check_call<R: NodeRequest>(kind: MessageKind, request: &Bytes, response: &Bytes) {
    assert_eq!(R::KIND, kind);
    check_content::<R>(request);
    check_content::<R::Response>(response);
}

/// A binary content has to stay the same, and JSON may get more fields.
fn check_content<T: Content>(released: &Bytes) {
    let sent = T::decode(released.clone()).unwrap_or_else(|| panic!("cannot decode {released:?}")).encode();
    if sent != released {
        assert_extends(&sent, released);
    }
}

/// Decodes a line of a recording, which must encode to the same bytes again.
fn body<M: Message>(line: &str) -> M {
    let mut pieces = line.splitn(3, ' ').nth(2).unwrap().split('%');
    let mut bytes = Vec::from(pieces.next().unwrap());
    for piece in pieces {
        bytes.push(u8::from_str_radix(&piece[..2], 16).unwrap());
        bytes.extend_from_slice(&piece.as_bytes()[2..]);
    }
    let message = decode_body::<M>(bytes.clone().into(), 0).unwrap_or_else(|error| panic!("{line}: {error}"));
    assert_eq!(to_bytes(&message, 0).unwrap(), bytes, "{line}");
    message
}

fn check<T: Serialize + DeserializeOwned>(json: &(impl AsRef<[u8]> + ?Sized)) {
    let json = std::str::from_utf8(json.as_ref()).unwrap();
    let message: T = serde_json::from_str(json).unwrap_or_else(|error| panic!("cannot decode {json}: {error}"));
    assert_extends(&serde_json::to_vec(&message).unwrap(), json.as_bytes());
}

fn assert_extends(sent: &[u8], released: &[u8]) {
    let [sent, released] = [sent, released].map(|json| serde_json::from_slice::<Value>(json).unwrap());
    assert!(extends(&sent, &released), "the release expects {released}\nbut gets {sent}");
}

/// Whether `sent` is `released` with at most more fields, which the release ignores.
fn extends(sent: &Value, released: &Value) -> bool {
    match (sent, released) {
        (Value::Object(sent), Value::Object(released)) => {
            released.iter().all(|(name, value)| sent.get(name).is_some_and(|sent| extends(sent, value)))
        }
        (Value::Array(sent), Value::Array(released)) => {
            sent.len() == released.len() && sent.iter().zip(released).all(|(sent, value)| extends(sent, value))
        }
        _ => sent == released,
    }
}
