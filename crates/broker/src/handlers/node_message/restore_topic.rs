//! The requests of `topics restore`. Beside the table's ACL, a restore needs Read on the old name and what
//! CreateTopics would need for the new topic.

use std::sync::Arc;

use bytes::Bytes;
use stream_client::{PLANNING_MAX, RestoreRefusal, RestoreReport, RestoreTopic};
use stream_metadata::Reply;
use stream_rpc::{from_json, to_json};
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use super::command_line::resource_name;
use super::{Pending, Request, respond_later, serve};
use crate::broker::Broker;
use crate::features::topic_restore::RestorePeerRequest;
use crate::net::Session;
use crate::security::audit::AccessKind;
use crate::security::audit::AuditedChange;

pub(super) fn handle(broker: Arc<Broker>, request: &Request, kind: MessageKind, content: Bytes) -> Pending {
    if kind == MessageKind::RestorePeer {
        return serve(request, content, |peer: RestorePeerRequest| async move {
            broker.topic_restores.serve_peer(peer).await
        });
    }
    let session = request.session.clone();
    respond_later(request, async move {
        match kind {
            MessageKind::UndoWindow => {
                let (image, topic) = (broker.image(), resource_name(&content)?);
                Ok(to_json(&image.topic(topic).and_then(|_| broker.store.undo_window_ms(&image, topic))))
            }
            MessageKind::RestoreProgress => {
                Ok(to_json(&Box::pin(broker.topic_restores.progress(resource_name(&content)?)).await))
            }
            _ => {
                let restore: RestoreTopic = from_json(&content).ok_or(ErrorCode::InvalidRequest)?;
                authorize(&broker, &session, &restore)?;
                if !restore.dry_run {
                    broker.audit.accessed(&session, AccessKind::Read, &restore.topic);
                }

                // The planning is a part of the change. It goes on after a disconnect, so it has to keep its permit.
                let begun =
                    broker.audit.run(&session, content.len(), |change| begin(Arc::clone(&broker), change, restore));
                Ok(to_json(&begun.await.unwrap_or_else(|error| Err(RestoreRefusal::retriable(error.to_string())))))
            }
        }
    })
}

fn authorize(broker: &Broker, session: &Session, restore: &RestoreTopic) -> Result<(), ErrorCode> {
    let is_allowed = broker.may(session, Operation::Read, ResourceType::Topic, &restore.topic)
        && broker.may_create_topic(session, &restore.name);
    if is_allowed { Ok(()) } else { Err(ErrorCode::TopicAuthorizationFailed) }
}

async fn begin(
    broker: Arc<Broker>,
    change: AuditedChange,
    restore: RestoreTopic,
) -> Result<RestoreReport, RestoreRefusal> {
    let _permit = broker.permits.backup_listings.acquire().await;
    let planned = tokio::time::timeout(PLANNING_MAX, Box::pin(broker.topic_restores.prepare(restore))).await;
    let (report, command) =
        planned.unwrap_or_else(|_| Err(RestoreRefusal::retriable(broker.store.timeout_reason())))?;
    let Some(command) = command else { return Ok(report) };

    let time = stream_admin::time::format_moment(report.timestamp);
    let detail = format!(" source={} at={time}", report.topic);
    match broker.change_with_detail(change.session(), command, detail).await {
        Ok(Reply::RestoreTopic(Err(error))) => Err(RestoreRefusal::permanent(error.message)),
        Err(code) => Err(RestoreRefusal::retriable(format!("no controller responds: {code}"))),
        Ok(_) => Ok(report),
    }
}
