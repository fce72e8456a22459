//! The kinds about damaged logs.

use std::sync::Arc;

use bytes::Bytes;
use stream_rpc::{from_json, to_json};
use stream_types::ErrorCode;
use stream_wire::node_message::MessageKind;

use super::{Pending, Request, respond_later, serve_blocking};
use crate::broker::Broker;
use crate::replication::log_ranges::{self, LogRangeRequest};

pub(super) fn handle(broker: Arc<Broker>, request: &Request, kind: MessageKind, content: Bytes) -> Pending {
    if kind == MessageKind::LogRange {
        return serve_blocking(broker, request, content, |broker, range: LogRangeRequest| {
            Ok(log_ranges::serve(broker, &range))
        });
    }

    let session = request.session.clone();
    respond_later(request, async move {
        let accept = from_json(&content).ok_or(ErrorCode::InvalidRequest)?;
        Ok(to_json(&broker.accept_loss(session, accept).await?))
    })
}
