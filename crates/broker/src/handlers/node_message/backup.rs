//! The requests of `hanzo-stream backup`. A response is JSON: the result, or `{"error": message}`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use stream_rpc::to_json;
use stream_types::ErrorCode;
use stream_types::panics::isolated;
use stream_wire::node_message::MessageKind;

use super::{Request, response};
use crate::broker::Broker;
use crate::net::{Pending, Session};

pub(super) fn handle(broker: Arc<Broker>, request: &Request, kind: MessageKind, content: &[u8]) -> Pending {
    let Some(wait_ms) = std::str::from_utf8(content).ok().and_then(|text| text.parse::<u64>().ok()) else {
        return request.ready(&response(Err(ErrorCode::InvalidRequest)));
    };

    let wait = Duration::from_millis(wait_ms);
    let work = serve(broker, request.session.clone(), kind, wait);
    let responder = request.responder;
    Pending::beginning(async move {
        let content = if matches!(kind, MessageKind::TakeOverStore | MessageKind::TakeOverArchive) {
            // Spawned, so that a client disconnect leaves no takeover out of the audit log.
            tokio::spawn(isolated(work)).await.map_err(|_| ErrorCode::UnknownServerError)
        } else {
            Ok(work.await)
        };
        Pending::Ready(responder.respond(&response(content)))
    })
}

async fn serve(broker: Arc<Broker>, session: Session, kind: MessageKind, wait: Duration) -> Bytes {
    let store = &broker.store;
    let audit = |action, what: String| broker.audit.changed(&session, action, what);
    let work = Box::pin(async {
        match kind {
            MessageKind::BackUpNow => store.back_up_now().await,
            MessageKind::TakeOverStore => store.take_over(|what| audit("TakeOverStore", what)).await,
            MessageKind::TakeOverArchive => store.take_over_archive(|what| audit("TakeOverArchive", what)).await,
            _ => {
                let _permit = broker.permits.backup_listings.acquire().await;
                store.list_backups().await
            }
        }
    });

    let result = tokio::time::timeout(wait, work).await.unwrap_or_else(|_| Err(store.timeout_reason()));
    to_json(&result.unwrap_or_else(|message| json!({"error": message})))
}
