//! FindCoordinator (key 10), versions 0–6.
//!
//! - The first request for a group creates `__consumer_offsets`, the first for a transactional id `__transaction_state`. The answer
//!   leaves when its partitions are open, and is COORDINATOR_NOT_AVAILABLE, which clients retry, while that takes too long.
//! - Needs Describe on each group or transactional id.
//! - v1: key types; 0 is a group, 1 a transactional id. Until the cluster has transactions enabled, those are refused with a code
//!   that clients do not retry.
//! - v4: several keys at once (KIP-699).
//! - v6: key type 2, a share partition as `group:topicId:partition` (KIP-932). It needs ClusterAction.

use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_coordinator::partition_for_group;
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, PartitionIndex, Uuid};
use stream_wire::find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};

use super::list_answer::ListAnswer;
use super::request::{Request, Responder};
use super::transactional;
use crate::broker::Broker;
use crate::coordinators::internal_topics::InternalTopic;
use crate::net::{Pending, ResponseAction, Session};

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// Clients ask again after their own backoff.
const CREATION_MAX: Duration = Duration::from_secs(5);

/// A key, and why the client is refused, if it is.
type Key = (Str, Option<(ErrorCode, &'static str)>);

/// Says who coordinates groups or transactional ids.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: FindCoordinatorRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let keys = if request.version() < 4 { vec![body.key] } else { body.coordinator_keys };
    let internal = match body.key_type {
        TRANSACTION => InternalTopic::Transactions,
        SHARE => InternalTopic::ShareState,
        _ => InternalTopic::Offsets,
    };
    let topic = internal.name();
    let with_refusal = |key: Str| {
        let refusal = refusal(broker, request, body.key_type, &key);
        (key, refusal)
    };
    let keys: Vec<Key> = keys.into_iter().map(with_refusal).collect();
    // A denied request creates nothing.
    if broker.image().topic(topic).is_some() || keys.iter().all(|(_, refusal)| refusal.is_some()) {
        return Pending::Ready(answer(request.responder, &keys, |key| find(broker, &request.session, topic, key)));
    }
    let (broker, session, responder) = (Arc::clone(broker), request.session.clone(), request.responder);
    Pending::later(async move {
        // Whether it came in time shows in the image.
        let _ = tokio::time::timeout(CREATION_MAX, internal.ensure_or_warn(&broker)).await;
        answer(responder, &keys, |key| find(&broker, &session, topic, key))
    })
}

fn refusal(broker: &Broker, request: &Request, key_type: i8, key: &str) -> Option<(ErrorCode, &'static str)> {
    let session = &request.session;
    match key_type {
        GROUP if broker.may(session, Operation::Describe, ResourceType::Group, key) => None,
        GROUP => Some((ErrorCode::GroupAuthorizationFailed, "Group authorization failed.")),
        TRANSACTION => {
            let error = transactional::admit(broker, session, Operation::Describe, key).err()?;
            let may = broker.would_let(session, Operation::Describe, ResourceType::TransactionalId, key);
            Some((error, if may { transactional::DISABLED } else { "Transactional Id authorization failed." }))
        }
        SHARE if request.version() < 6 => Some((ErrorCode::InvalidRequest, "Share partitions need version 6.")),
        SHARE if !broker.may_on_cluster(session, Operation::ClusterAction) => {
            Some((ErrorCode::ClusterAuthorizationFailed, "Cluster authorization failed."))
        }
        SHARE if !is_share_key(key) => Some((ErrorCode::InvalidRequest, "The key is not group:topicId:partition.")),
        SHARE => None,
        _ => Some((ErrorCode::InvalidRequest, "The key type is unknown.")),
    }
}

/// A group id may contain colons (KAFKA-20183).
fn is_share_key(key: &str) -> bool {
    let mut parts = key.rsplitn(3, ':');
    parts.next().is_some_and(|partition| partition.parse::<i32>().is_ok())
        && parts.next().is_some_and(|topic_id| topic_id.parse::<Uuid>().is_ok())
        && parts.next().is_some_and(|group_id| !group_id.is_empty())
}

fn find(broker: &Broker, session: &Session, topic: &str, (key, refusal): &Key) -> Coordinator {
    if let Some((error, message)) = *refusal {
        return nobody(key.clone(), error, message);
    }
    let image = broker.image();
    let endpoint = image.topic(topic).and_then(|topic| {
        let count = i32::try_from(topic.partition_count()).ok().filter(|count| *count > 0)?;
        let index = PartitionIndex(partition_for_group(key, count));
        let leader = image.broker(topic.partition(index)?.leader?).filter(|broker| !broker.fenced)?;
        // The state of the local replica matters only if it is the leader.
        let held = broker.partitions.get(topic.id, index).filter(|_| leader.id == broker.node_id());
        if held.is_some_and(|partition| partition.is_offline() || partition.unopened().is_some()) {
            return None;
        }
        let endpoint = leader.endpoint(&session.listener.name)?;
        Some((leader.id, Str::from(endpoint.host.as_str()), i32::from(endpoint.port)))
    });
    match endpoint {
        Some((node_id, host, port)) => Coordinator {
            key: key.clone(),
            node_id: node_id.get(),
            host,
            port,
            error_code: ErrorCode::None.code(),
            error_message: Some(Str::EMPTY),
        },
        None => nobody(key.clone(), ErrorCode::CoordinatorNotAvailable, "The coordinator is not available."),
    }
}

fn nobody(key: Str, error: ErrorCode, message: &'static str) -> Coordinator {
    Coordinator {
        key,
        node_id: -1,
        host: Str::EMPTY,
        port: -1,
        error_code: error.code(),
        error_message: Some(message.into()),
    }
}

/// Says of each key what `find` finds.
fn answer<K>(responder: Responder, keys: &[K], find: impl Fn(&K) -> Coordinator) -> ResponseAction {
    if responder.version >= 4 {
        let mut answer = ListAnswer::new(responder, &FindCoordinatorResponse::default(), keys.len());
        keys.iter().for_each(|key| answer.push(&find(key)));
        return answer.finish();
    }
    let Some(only) = keys.first().map(find) else { return responder.respond(&FindCoordinatorResponse::default()) };
    // Kafka names the error here, even that there is none, and leaves it empty from v4 on.
    let message = if only.error_code == 0 { Some(ErrorCode::None.name().into()) } else { only.error_message };
    responder.respond(&FindCoordinatorResponse {
        error_code: only.error_code,
        error_message: message,
        node_id: only.node_id,
        host: only.host,
        port: only.port,
        ..Default::default()
    })
}
