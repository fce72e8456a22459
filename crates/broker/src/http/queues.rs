//! The queue routes of the REST listener: their ACLs, quotas and errors.

use std::sync::Arc;
use std::time::Duration;

use stream_capture::{QueueAction, QueueName, QueueRequest, QueueResponse, Refusal};
use stream_partition::share::AcknowledgeType;
use stream_security::acl::{Operation, ResourceType};
use stream_security::quota::QuotaType;
use stream_types::{ErrorCode, Uuid, limits};

use super::access::REVOKED;
use crate::broker::Broker;
use crate::features::share::http::{AcknowledgeRequest, AcquireRequest, Receipt, new_owner};
use crate::net::Session;
use crate::security::audit::AccessKind;

/// In quotas, dead letters and `topics problems`.
pub(super) const CLIENT_ID: &str = "rest";
/// Of the records in one response, unless the first is larger.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;

/// Checks that the caller's password has not been revoked since the request's login.
pub(super) fn check_credential(broker: &Broker, session: &Session) -> Result<(), Refusal> {
    if broker.is_revoked(session) {
        return Err(Refusal::unauthenticated(REVOKED, false));
    }
    Ok(())
}

/// Checks that the caller may read the group and the topic, and finds the topic's id.
pub(super) fn admit(
    broker: &Broker,
    session: &Session,
    QueueName { group, topic }: &QueueName,
) -> Result<Uuid, Refusal> {
    for (resource_type, noun, name) in [(ResourceType::Group, "group", group), (ResourceType::Topic, "topic", topic)] {
        if !broker.may(session, Operation::Read, resource_type, name) {
            return Err(Refusal::forbidden(format!("{} may not Read the {noun} {name}", session.principal)));
        }
    }
    if group.len() > limits::SHARE_GROUP_ID_BYTES_MAX {
        return Err(Refusal::new(422, format!("a group id may have {} bytes", limits::SHARE_GROUP_ID_BYTES_MAX)));
    }
    let image = broker.image();
    let topic_id = image.topic(topic).map(|found| found.id).ok_or_else(|| Refusal::unknown_topic(topic))?;

    // Here, because the leaders that this broker calls do not learn who the worker is.
    broker.audit.accessed(session, AccessKind::Read, topic);
    Ok(topic_id)
}

pub(super) async fn serve(
    broker: &Arc<Broker>,
    session: &Session,
    (name, topic_id): (QueueName, Uuid),
    request: QueueRequest,
) -> Result<QueueResponse, Refusal> {
    // The body may have taken a minute.
    check_credential(broker, session)?;

    let (action, receipts, delay_ms, reason) = match request {
        QueueRequest::Acquire { records_max, wait } => {
            return acquire(broker, session, (name, topic_id), records_max, wait).await;
        }
        QueueRequest::Acknowledge { action, receipts, delay_ms, reason } => (action, receipts, delay_ms, reason),
    };
    let kind = match action {
        QueueAction::Accept => AcknowledgeType::Accept,
        QueueAction::Release => AcknowledgeType::Release,
        QueueAction::Reject => AcknowledgeType::Reject,
        QueueAction::Renew if broker.queues.config(&name.group).allows_renewal => AcknowledgeType::Renew,
        QueueAction::Renew => return Err(Refusal::new(422, "the group has share.renew.acknowledge.enable=false")),
    };
    let parse = |(index, text): (usize, &String)| {
        Receipt::parse(text).ok_or_else(|| Refusal::new(422, format!("receipts[{index}] is not a receipt")))
    };
    let receipts = receipts.iter().enumerate().map(parse).collect::<Result<_, _>>()?;
    let request = AcknowledgeRequest { group_id: name.group, topic_id, kind: kind as i8, receipts, delay_ms, reason };
    Ok(QueueResponse::Outcomes(broker.queues.acknowledge_anywhere(request).await))
}

async fn acquire(
    broker: &Arc<Broker>,
    session: &Session,
    (QueueName { group, topic }, topic_id): (QueueName, Uuid),
    records_max: u32,
    wait: Duration,
) -> Result<QueueResponse, Refusal> {
    let charge = |bytes: usize| broker.quotas.record(QuotaType::Fetch, session, Some(CLIENT_ID), bytes as f64).throttle;
    // Before the acquisition, so that the pause uses up no lock.
    let (deadline, throttle) = (broker.clock.deadline(wait), charge(0));
    if throttle > wait || (!throttle.is_zero() && !broker.queues.http.stopping.sleep(throttle).await) {
        return Err(Refusal::new(
            429,
            format!("consumer_byte_rate is exceeded for another {} ms", throttle.as_millis()),
        ));
    }
    let quota_bytes = broker.quotas.at_once_max(QuotaType::Fetch, session, Some(CLIENT_ID)).unwrap_or(usize::MAX);
    let (owner, bytes_max) = (new_owner(session.peer.ip()), quota_bytes.min(RESPONSE_BYTES_MAX));
    let request = AcquireRequest { group_id: group.clone(), topic_id, owner, records_max, bytes_max };
    let acquired = broker.queues.acquire_anywhere(&request, deadline).await.map_err(|error| match error {
        ErrorCode::UnknownTopicId if broker.image().topic(&topic).is_none() => Refusal::unknown_topic(&topic),
        ErrorCode::GroupIdNotFound => Refusal::new(40902, format!("the group {group} exists and is not a share group")),
        ErrorCode::InvalidGroupId => {
            Refusal::new(422, format!("the cluster's naming rules do not allow the group {group}"))
        }
        ErrorCode::CoordinatorNotAvailable => Refusal::new(
            503,
            format!("the state of the group {group} cannot be stored; see 'hanzo-stream cluster status'"),
        ),
        error => Refusal::new(503, format!("no leader of the topic {topic} can deliver records: {error}")),
    })?;
    // The password or Read may have been revoked during the wait.
    check_credential(broker, session)?;
    admit(broker, session, &QueueName { group: group.clone(), topic })?;
    let records = acquired.map(|acquired| acquired.send()).unwrap_or_default();
    charge(records.iter().map(|record| record.get().len()).sum());
    Ok(QueueResponse::Records { records, lock_duration: broker.queues.config(&group).lock_duration })
}
