//! The requests about retention that waits for groups.

use std::sync::Arc;

use bytes::Bytes;
use stream_rpc::to_json;
use stream_wire::node_message::MessageKind;

use super::command_line::resource_name;
use super::{Request, respond_blocking, serve};
use crate::broker::Broker;
use crate::features::retention_groups::{PositionsRequest, ReleaseRequest};
use crate::monitoring::reports::{HoldScope, Viewer};
use crate::net::Pending;

pub(super) fn positions(broker: Arc<Broker>, request: &Request, content: Bytes) -> Pending {
    serve(request, content, |wanted: PositionsRequest| async move {
        broker.retention_groups.positions_of_group(&wanted).await
    })
}

pub(super) fn release(broker: &Broker, request: &Request, content: Bytes) -> Pending {
    serve(request, content, |release: ReleaseRequest| {
        std::future::ready(broker.retention_groups.serve_release(&release))
    })
}

pub(super) fn describe(broker: Arc<Broker>, request: &Request, kind: MessageKind, content: &[u8]) -> Pending {
    let name = resource_name(content).unwrap_or_default().to_owned();
    let scope = if kind == MessageKind::TopicHolds { HoldScope::Topic(name) } else { HoldScope::Group(name) };
    let viewer = Viewer { broker, session: request.session.clone() };
    respond_blocking(request, viewer.broker.permits.holds.clone(), move || Ok(to_json(&scope.collect(&viewer))))
}
