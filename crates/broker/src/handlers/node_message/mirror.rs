//! The requests of `hanzo-stream mirror`. A response is a `Result` as one line of JSON; record batches may follow it.

use std::sync::Arc;

use bytes::Bytes;
use stream_mirror::api::{ChangeRequest, Changed, Refusal, VerifyRequest};
use stream_mirror::peer::PeerRequest;
use stream_rpc::{from_json, to_json};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use super::{Pending, Request, Session, response};
use crate::broker::Broker;
use crate::security::audit::AccessKind;
use crate::security::audit::AuditedChange;

/// Any client can send a request to verify, and it is parsed before it is authorized.
const REQUEST_BYTES_MAX: usize = 1024 * 1024;

pub(super) fn handle(broker: Arc<Broker>, request: &Request, kind: MessageKind, content: Bytes) -> Pending {
    let (responder, session) = (request.responder, request.session.clone());
    Pending::beginning(async move {
        Pending::Ready(responder.respond(&response(Box::pin(serve(broker, session, kind, content)).await)))
    })
}

async fn serve(broker: Arc<Broker>, session: Session, kind: MessageKind, content: Bytes) -> Result<Bytes, ErrorCode> {
    let invalid = ErrorCode::InvalidRequest;
    match kind {
        _ if content.len() > REQUEST_BYTES_MAX => Err(ErrorCode::MessageTooLarge),
        MessageKind::MirrorChange => {
            let request = from_json(&content).ok_or(invalid)?;
            let start = |audited| change(Arc::clone(&broker), audited, request);
            let changed = broker.audit.run(&session, content.len(), start).await;
            Ok(to_json(&changed.unwrap_or_else(|error| Err(Refusal::retriable(error.to_string())))))
        }
        MessageKind::MirrorVerify => verify(&broker, &session, from_json(&content).ok_or(invalid)?).await,
        MessageKind::MirrorPromotions => Ok(to_json(&broker.mirrors.promotions().await?)),
        MessageKind::MirrorRole => describe_role(&broker, &session, from_json(&content).ok_or(invalid)?).await,
        _ => {
            let _permit = broker.permits.mirror_status.acquire().await;
            let mut status = broker.mirrors.status(from_json(&content).ok_or(invalid)?).await;
            // A user with Alter on the cluster promotes all topics, and could grant itself any permission.
            let sees_all =
                broker.would_let_on_cluster(&session, Operation::Alter) || broker.would_show_everything(&session);
            if !sees_all && let Ok(status) = &mut status {
                let sees = |kind: ResourceType, name: &str| broker.would_let(&session, Operation::Describe, kind, name);
                status.hide(|topic| sees(ResourceType::Topic, topic), |group| sees(ResourceType::Group, group));
            }
            Ok(to_json(&status))
        }
    }
}

async fn describe_role(broker: &Broker, session: &Session, mut request: PeerRequest) -> Result<Bytes, ErrorCode> {
    let all_except = request.all_except.take();
    let mut peer = broker.mirrors.describe_role(request).await?;

    // Afterwards, because this broker has then caught up with the controller, and knows the newest topics.
    if let Some(except) = all_except {
        let may_describe = |topic: &str| broker.would_let(session, Operation::Describe, ResourceType::Topic, topic);
        peer.hidden_topics = broker.mirrors.count_hidden_topics(except, may_describe).await;
    }
    Ok(to_json(&peer))
}

async fn change(broker: Arc<Broker>, audited: AuditedChange, request: ChangeRequest) -> Result<Changed, Refusal> {
    broker.mirrors.change(&request, &audited).await
}

async fn verify(broker: &Broker, session: &Session, request: VerifyRequest) -> Result<Bytes, ErrorCode> {
    let (mirrors, image) = (&broker.mirrors, broker.image());
    let topics = match &request {
        VerifyRequest::Ranges(topics) if topics.is_empty() => image
            .mirrors()
            .map(|(topic, _)| topic.name.to_string())
            .filter(|name| mirrors.is_verifiable(name))
            .collect(),
        VerifyRequest::Ranges(topics) => topics.clone(),
        VerifyRequest::Read { topic, .. } => vec![topic.clone()],
    };
    if !topics.iter().all(|topic| broker.may(session, Operation::Read, ResourceType::Topic, topic)) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    let refuse = |refusal: Refusal| Ok(to_json(&Err::<(), _>(refusal)));
    match topics.iter().find(|topic| !mirrors.is_verifiable(topic)) {
        Some(topic) => return refuse(format!("{topic} is not a mirror topic").into()),
        None if topics.is_empty() => return refuse("there are no mirror topics".to_owned().into()),
        None => {}
    }
    let _permit = broker.permits.mirror_verify.acquire().await;
    let VerifyRequest::Read { topic, partition, start, end } = request else {
        return Ok(to_json(&mirrors.source_ranges(&topics).await));
    };
    broker.audit.accessed(session, AccessKind::Read, &topic);
    match mirrors.read_source(&topic, partition, start..end).await {
        Ok((read, batches)) => {
            Ok([vec![to_json(&Ok::<_, Refusal>(read)), Bytes::from_static(b"\n")], batches].concat().concat().into())
        }
        Err(refusal) => refuse(refusal),
    }
}
