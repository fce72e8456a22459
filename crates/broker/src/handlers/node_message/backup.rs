//! The requests of `hanzo-stream backup`. A response is JSON: the result, or `{"error": message}`.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use stream_rpc::to_json;
use stream_security::acl::{Operation, ResourceType};
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use super::{Request, response};
use crate::broker::Broker;
use crate::features::store::StoreState;
use crate::net::{Pending, Session};

pub(super) fn handle(broker: Arc<Broker>, request: &Request, kind: MessageKind, content: &[u8]) -> Pending {
    let Some(wait_ms) = std::str::from_utf8(content).ok().and_then(|text| text.parse::<u64>().ok()) else {
        return request.ready(&response(Err(ErrorCode::InvalidRequest)));
    };

    let wait = Duration::from_millis(wait_ms);
    let (session, responder) = (request.session.clone(), request.responder);
    Pending::beginning(async move {
        let result = Box::pin(serve(broker, &session, kind, wait)).await;
        let content = to_json(&result.unwrap_or_else(|message| json!({"error": message})));
        Pending::Ready(responder.respond(&response(Ok(content))))
    })
}

async fn serve(broker: Arc<Broker>, session: &Session, kind: MessageKind, wait: Duration) -> Result<Value, String> {
    let store = Arc::clone(&broker.store);
    match kind {
        MessageKind::BackUpNow => within(&store, wait, store.back_up_now()).await,
        MessageKind::TakeOverStore | MessageKind::TakeOverArchive => {
            let taken_over = broker.audit.run(session, 0, |change| async move {
                if kind == MessageKind::TakeOverStore {
                    within(&store, wait, store.take_over(&change)).await
                } else {
                    within(&store, wait, store.take_over_archive(&change)).await
                }
            });
            taken_over.await.map_err(|error| error.to_string())?
        }
        _ => {
            let list = async {
                let _permit = broker.permits.backup_listings.acquire().await;
                store.list_backups().await
            };
            let mut backups = within(&store, wait, list).await?;
            hide_topics(&broker, session, &mut backups);
            Ok(backups)
        }
    }
}

/// The newest backup names the topics that a restore would return empty.
fn hide_topics(broker: &Broker, session: &Session, backups: &mut Value) {
    let sees = |topic: &str| broker.would_let(session, Operation::Describe, ResourceType::Topic, topic);
    let newest = backups.as_array_mut().and_then(|backups| backups.last_mut());
    if let Some(Value::Array(topics)) = newest.and_then(|newest| newest.get_mut("empty_topics")) {
        topics.retain(|topic| topic.as_str().is_some_and(sees));
    }
}

/// Cancels `work` after the client's timeout.
fn within(
    store: &StoreState,
    wait: Duration,
    work: impl Future<Output = Result<Value, String>>,
) -> impl Future<Output = Result<Value, String>> {
    let work = Box::pin(work);
    async move { tokio::time::timeout(wait, work).await.unwrap_or_else(|_| Err(store.timeout_reason())) }
}
