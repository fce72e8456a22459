//! The requests of `hanzo-stream backup`. A response is JSON: the result, or `{"error": message}`.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use stream_rpc::to_json;
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use super::{Request, response};
use crate::broker::Broker;
use crate::net::Pending;

pub(super) fn handle(broker: Arc<Broker>, request: &Request, kind: MessageKind, content: &[u8]) -> Pending {
    let Some(wait_ms) = std::str::from_utf8(content).ok().and_then(|text| text.parse::<u64>().ok()) else {
        return request.ready(&response(Err(ErrorCode::InvalidRequest)));
    };
    let responder = request.responder;
    Pending::beginning(async move {
        let store = &broker.store;
        let work = Box::pin(async {
            match kind {
                MessageKind::BackUpNow => store.back_up_now().await,
                MessageKind::TakeOverStore => store.take_over().await,
                MessageKind::TakeOverArchive => store.take_over_archive().await,
                _ => {
                    let _permit = broker.permits.backup_listings.acquire().await;
                    store.list_backups().await
                }
            }
        });
        let result = tokio::time::timeout(Duration::from_millis(wait_ms), work).await;
        let result = result.unwrap_or_else(|_| Err(store.timeout_reason()));
        let content = to_json(&result.unwrap_or_else(|message| json!({"error": message})));
        Pending::Ready(responder.respond(&response(Ok(content))))
    })
}
