//! FindCoordinator (key 10), versions 0–6.
//!
//! - The first request for a group creates `__consumer_offsets`; the answer leaves when its partitions are open, and is
//!   COORDINATOR_NOT_AVAILABLE, which clients retry, while that takes too long.
//! - Needs Describe on each group.
//! - v1: key types; 0 is a group. Coordinators of transactions (1) and of share groups (2, v6) do not exist yet: refused
//!   with codes that clients do not retry.
//! - v4: several keys at once (KIP-699).

use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_coordinator::partition_for_group;
use stream_security::acl::{Operation, ResourceType};
use stream_types::{ErrorCode, PartitionIndex};
use stream_wire::find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};

use super::list_answer::ListAnswer;
use super::request::{Request, Responder};
use crate::broker::Broker;
use crate::coordinator::{OFFSETS_TOPIC, ensure_offsets_topic};
use crate::net::{Answer, Pending, Session};

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
/// Clients ask again after their own backoff.
const CREATION_MAX: Duration = Duration::from_secs(5);

/// Says who coordinates groups.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: FindCoordinatorRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    let keys = if request.version() < 4 { vec![body.key] } else { body.coordinator_keys };
    let refusal = match body.key_type {
        GROUP => None,
        TRANSACTION => Some((ErrorCode::TransactionalIdAuthorizationFailed, "This broker has no transactions yet.")),
        _ => Some((ErrorCode::InvalidRequest, "This broker coordinates consumer groups only.")),
    };
    if let Some((error, message)) = refusal {
        return Pending::Ready(answer(request.responder, &keys, |key| nobody(key.clone(), error, message)));
    }
    let may_ask = |key: Str| {
        let may = broker.may(&request.session, Operation::Describe, ResourceType::Group, &key);
        (key, may)
    };
    let keys: Vec<(Str, bool)> = keys.into_iter().map(may_ask).collect();
    // A denied request creates nothing.
    if broker.image().topic(OFFSETS_TOPIC).is_some() || !keys.iter().any(|(_, may)| *may) {
        return Pending::Ready(answer(request.responder, &keys, |key| find_allowed(broker, &request.session, key)));
    }
    let broker = Arc::clone(broker);
    let session = request.session.clone();
    let responder = request.responder;
    Pending::later(async move {
        // Whether it came in time shows in the image.
        let _ = tokio::time::timeout(
            CREATION_MAX,
            ensure_offsets_topic(&broker.config, &broker.controller, || broker.image()),
        )
        .await;
        answer(responder, &keys, |key| find_allowed(&broker, &session, key))
    })
}

fn find_allowed(broker: &Broker, session: &Session, (group_id, may): &(Str, bool)) -> Coordinator {
    if *may {
        return find(broker, session, group_id.clone());
    }
    nobody(group_id.clone(), ErrorCode::GroupAuthorizationFailed, "Group authorization failed.")
}

fn find(broker: &Broker, session: &Session, group_id: Str) -> Coordinator {
    let image = broker.image();
    let endpoint = image.topic(OFFSETS_TOPIC).and_then(|topic| {
        let count = i32::try_from(topic.partition_count()).ok().filter(|count| *count > 0)?;
        let index = PartitionIndex(partition_for_group(&group_id, count));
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
            key: group_id,
            node_id: node_id.get(),
            host,
            port,
            error_code: ErrorCode::None.code(),
            error_message: Some(Str::EMPTY),
        },
        None => nobody(group_id, ErrorCode::CoordinatorNotAvailable, "The coordinator is not available."),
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
fn answer<K>(responder: Responder, keys: &[K], find: impl Fn(&K) -> Coordinator) -> Answer {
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
