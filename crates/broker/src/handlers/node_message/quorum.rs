//! Requests for a controller.

use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use stream_rpc::to_json;
use stream_types::{ErrorCode, NodeId};

use crate::context::Context;

/// The response is empty: Raft answers with a message of its own.
pub(super) fn raft_message(context: &Context, sender: NodeId, address: &str, message: Bytes) -> Bytes {
    context.controller.receive(sender, address, message);
    Bytes::new()
}

/// The response names the metadata entry with the change; the sender waits until it has applied that too.
pub(super) async fn command(context: Arc<Context>, sender: NodeId, content: Bytes) -> Result<Bytes, ErrorCode> {
    let command = decode(sender, "metadata change", &content)?;
    tokio::select! {
        biased;
        decided = context.controller.decide(command) => Ok(to_json(&decided?)),
        // A stopping node publishes no more replies. When the whole cluster stops, the command would wait for a leader, and delay the stop.
        () = context.stopping.requested() => Err(ErrorCode::NotController),
    }
}

pub(super) async fn change_voters(context: Arc<Context>, sender: NodeId, content: Bytes) -> Result<Bytes, ErrorCode> {
    context.controller.propose_members(decode(sender, "voter change", &content)?).await.map(|()| Bytes::new())
}

pub(super) fn quorum_status(context: &Context) -> Result<Bytes, ErrorCode> {
    let status = context.controller.status();
    if status.leader != Some(context.node_id()) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    Ok(to_json(&*status))
}

/// The addresses of the voters, for a node of the same cluster.
pub(super) fn voters(context: &Context, cluster_id: &[u8]) -> Result<Bytes, ErrorCode> {
    if cluster_id != context.image().cluster_id().as_bytes() {
        return Err(ErrorCode::InconsistentClusterId);
    }
    Ok(context.controller.voter_addresses())
}

pub(super) async fn unreachable_voters(context: Arc<Context>) -> Result<Bytes, ErrorCode> {
    Ok(to_json(&context.controller.unreachable_voters().await))
}

fn decode<T: DeserializeOwned>(sender: NodeId, what: &str, content: &[u8]) -> Result<T, ErrorCode> {
    serde_json::from_slice(content).map_err(|error| {
        tracing::error!("node {sender} requested an unknown {what}: {error}");
        ErrorCode::InvalidRequest
    })
}
