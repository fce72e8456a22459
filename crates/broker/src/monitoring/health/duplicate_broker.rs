//! Whether the process that is registered with this broker's id still runs.
//!
//! The controller cannot tell: a copy of a node responds to its heartbeats too. So the broker that it refuses asks the registered one.

use std::time::Duration;

use bytes::Bytes;
use stream_rpc::{Content, NodeRequest};
use stream_types::NodeId;
use stream_wire::node_message::MessageKind;

use crate::context::Context;

/// A process that is silent for longer is replaced, and exits when it learns that.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The response says whether the receiver has the sender's node id in that cluster.
#[derive(Debug)]
pub(crate) struct DuplicateBrokerRequest {
    cluster_id: Bytes,
}

impl Content for DuplicateBrokerRequest {
    fn encode(&self) -> Bytes {
        self.cluster_id.clone()
    }

    fn decode(cluster_id: Bytes) -> Option<Self> {
        Some(DuplicateBrokerRequest { cluster_id })
    }
}

impl NodeRequest for DuplicateBrokerRequest {
    const KIND: MessageKind = MessageKind::DuplicateBroker;
    type Response = bool;
}

/// The address at which it responds.
pub(crate) async fn find(context: &Context) -> Option<String> {
    let address = context.router.address(context.node_id()).ok()?;
    let request = DuplicateBrokerRequest { cluster_id: context.image().cluster_id().to_owned().into() };
    context.router.probe(context.node_id(), TIMEOUT, &request).await.ok()?.then_some(address)
}

pub(crate) fn serve(context: &Context, sender: NodeId, request: &DuplicateBrokerRequest) -> bool {
    sender == context.node_id() && request.cluster_id == context.image().cluster_id().as_bytes()
}
