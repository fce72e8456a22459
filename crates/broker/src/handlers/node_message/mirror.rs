//! The requests of `hanzo-stream mirror`. A response is a `Result` as one line of JSON; record batches may follow it.

use std::sync::Arc;

use bytes::Bytes;
use stream_mirror::api::{Change, ChangeRequest, Changed, Refusal, VerifyRequest};
use stream_mirror::peer::PeerRequest;
use stream_rpc::{from_json, to_json};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use super::{Pending, Request, Session, response};
use crate::broker::Broker;
use crate::features::mirror::UNCONFIRMED;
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
    let session = audited.session();
    let work = broker.mirrors.change(&request, (&session.principal, session.peer.ip()));
    let Some((action, flag)) = audit_action(&request) else { return work.await };

    let attempt = audited.attempt(action, format_args!("{}{flag}", audit_object(&request)));
    let result = work.await;

    match (&result, &request.change) {
        (Ok(_), Change::Skip { .. } | Change::ResumeGroups(_)) => attempt.succeeded(),
        (Ok(changed), _) => {
            audit_topics(&broker, &audited, &request, changed, (action, flag));
            attempt.dismiss();
        }
        (Err(refusal), _) if refusal.message == UNCONFIRMED => drop(attempt),
        (Err(_), _) => attempt.dismiss(),
    }
    result
}

/// The action of a request's events, and the flag at their end. A dry run and a renewal have no event.
fn audit_action(request: &ChangeRequest) -> Option<(&'static str, &'static str)> {
    if request.is_dry_run {
        return None;
    }

    Some(match &request.change {
        Change::Start(options) if options.copy_again => ("StartMirror", " copy_again=true"),
        Change::Start(options) => ("StartMirror", if options.rejoin { " rejoin=true" } else { "" }),
        Change::Promote { .. } => ("PromoteMirror", ""),
        Change::CancelPromotion => ("PromoteMirror", " cancelled=true"),
        Change::Force => ("PromoteMirror", " force=true"),
        Change::Demote => ("DemoteTopic", ""),
        Change::UndoDemote => ("DemoteTopic", " undo=true"),
        Change::Skip { undo, .. } => ("SkipInMirror", if *undo { " undo=true" } else { " undo=false" }),
        Change::ResumeGroups(_) => ("ResumeMirror", ""),
        Change::RenewPromotion { .. } => return None,
    })
}

/// What the request names.
fn audit_object(request: &ChangeRequest) -> String {
    match (&request.change, &request.topics) {
        (Change::Skip { items, .. }, _) => items.join(","),
        (Change::ResumeGroups(groups), _) => format!("groups {}", groups.join(",")),
        (_, Some(topics)) => format!("topics {}", topics.join(",")),
        (_, None) => "all topics".to_owned(),
    }
}

/// One event for each thing that a start, a promotion or a demotion has changed.
fn audit_topics(
    broker: &Broker,
    audited: &AuditedChange,
    request: &ChangeRequest,
    changed: &Changed,
    (action, flag): (&'static str, &str),
) {
    for topic in &changed.topics {
        audited.changed(action, format_args!("topic {topic}{flag}"));
    }
    for removed in &changed.plan.removed {
        audited.changed(action, format_args!("removed {removed}{flag}"));
    }

    let Change::Start(options) = &request.change else { return };
    if !options.skip.is_empty() {
        audited.changed("SkipInMirror", format_args!("{} undo=false", options.skip.join(",")));
    }
    if request.topics.is_none() && broker.image().mirror_source().all_except.is_some() {
        audited.changed(action, format_args!("all topics of cluster {}", changed.plan.source_cluster_id));
    }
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
