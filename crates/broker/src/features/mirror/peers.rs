//! The mirror coordinator's requests to all brokers. Each responds for the partitions and the groups that it leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_coordinator::{GroupCommand, GroupReply};
use stream_mirror::{BatchSummary, ClusterProgress, Progress};
use stream_rpc::{Lane, NodeRequest, Route, json_content};
use stream_types::mirror::{GroupScope, LocalGroup, OffsetCopy};
use stream_types::{ErrorCode, Offset};
use stream_wire::node_message::MessageKind;
use tokio::time::timeout;

use super::{Mirrors, PartitionKey};
use crate::context::Context;

const PROGRESS_ROUTE: Route = Route { lane: Lane::MirrorProgress, timeout: Duration::from_secs(3) };
const ROUTE: Route = Route { lane: Lane::Mirror, timeout: Duration::from_secs(10) };

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PeerRequest {
    /// The receiver applies the metadata up to here first.
    metadata_offset: i64,
    query: PeerQuery,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum PeerQuery {
    Progress,
    /// The logs of these partitions, each with its last batch below the offset.
    Logs(Vec<(PartitionKey, Offset)>),
    Groups(GroupScope),
    CopyOffsets(GroupScope, Vec<OffsetCopy>),
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PeerResponse {
    progress: Vec<Progress>,
    logs: Vec<(PartitionKey, LocalLog)>,
    /// By partition of `__consumer_offsets`.
    pub(super) groups: BTreeMap<i32, Vec<LocalGroup>>,
    /// The groups whose offsets are committed.
    pub(super) copied: usize,
}

/// A leader's log in this cluster.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct LocalLog {
    pub(super) start: Offset,
    pub(super) end: Offset,
    pub(super) batch: Option<BatchSummary>,
}

json_content!(PeerRequest, PeerResponse);

impl NodeRequest for PeerRequest {
    const KIND: MessageKind = MessageKind::MirrorPeer;
    type Response = PeerResponse;
}

impl Mirrors {
    pub(super) async fn progress(&self) -> ClusterProgress {
        self.call_all(PeerQuery::Progress).await.into_iter().flat_map(|response| response.progress).collect()
    }

    /// Partitions without a leader are missing.
    pub(super) async fn local_logs(&self, partitions: Vec<(PartitionKey, Offset)>) -> BTreeMap<PartitionKey, LocalLog> {
        if partitions.is_empty() {
            return BTreeMap::new();
        }
        self.call_all(PeerQuery::Logs(partitions)).await.into_iter().flat_map(|response| response.logs).collect()
    }

    /// The responses that arrive in time.
    pub(super) async fn call_all(&self, query: PeerQuery) -> Vec<PeerResponse> {
        let route = if matches!(query, PeerQuery::Progress) { PROGRESS_ROUTE } else { ROUTE };
        let (request, image) =
            (PeerRequest { metadata_offset: self.context.metadata.offset(), query }, self.context.image());
        let others = image.unfenced_brokers().filter(|broker| broker.id != self.context.node_id());
        let remote = self.context.router.call_all(route, others.map(|broker| (broker.id, request.clone())).collect());
        let local = self.serve_peer(request).await;
        remote.await.into_iter().filter_map(|(_, response)| response.ok()).chain(local).collect()
    }

    /// Serves a request of the mirror coordinator.
    ///
    /// # Errors
    /// REQUEST_TIMED_OUT when its sender has given up.
    pub(crate) async fn serve_peer(&self, request: PeerRequest) -> Result<PeerResponse, ErrorCode> {
        let serve = async {
            self.context.metadata.wait_for(request.metadata_offset).await;
            let mut response = PeerResponse::default();
            match request.query {
                PeerQuery::Progress => response.progress = self.local_progress(),
                PeerQuery::Logs(partitions) => {
                    let context = Arc::clone(&self.context);
                    let read = move || {
                        partitions
                            .into_iter()
                            .filter_map(|(key, end)| Some((key, read_log(&context, key, end)?)))
                            .collect()
                    };
                    response.logs = tokio::task::spawn_blocking(read).await.unwrap_or_default();
                }
                PeerQuery::Groups(scope) => {
                    for (shard, reply) in
                        self.groups.submit_to_each(&GroupCommand::ListMirrored(Arc::new(scope.clone())))
                    {
                        if let Ok(GroupReply::ListMirrored(groups)) = reply.wait().await
                            && let Some(groups) = self.with_start_offsets(&scope, groups).await
                        {
                            response.groups.insert(shard, groups);
                        }
                    }
                }
                PeerQuery::CopyOffsets(scope, copies) => {
                    response.copied = self.store_offsets(Arc::new(scope), copies).await
                }
            }
            response
        };
        timeout(ROUTE.timeout, serve).await.map_err(|_| ErrorCode::RequestTimedOut)
    }

    async fn store_offsets(&self, scope: Arc<GroupScope>, copies: Vec<OffsetCopy>) -> usize {
        let (image, mut replies, mut stored) = (self.context.image(), Vec::new(), 0);
        let mut resets = Vec::new();
        for copy in copies {
            // A delayed request must not reach a topic that was promoted, or has rejoined, meanwhile.
            let mut mirrors =
                copy.changes.iter().map(|change| image.mirror(*scope.topics.get(&change.partition.topic)?));
            if mirrors.all(|mirror| mirror.is_some_and(|it| it.state.is_mirror() && it.is_rejoining == copy.is_rejoin))
            {
                if copy.is_share {
                    resets.push(self.copy_start_offsets(&scope, copy));
                    continue;
                }
                replies
                    .push(self.groups.submit(&copy.group.clone(), GroupCommand::CopyOffsets(Arc::clone(&scope), copy)));
            }
        }
        for reply in replies {
            stored += usize::from(reply.wait().await == Ok(GroupReply::CopyOffsets(true)));
        }
        stored + futures_util::future::join_all(resets).await.into_iter().flatten().count()
    }
}

fn read_log(context: &Context, (topic_id, index): PartitionKey, batch_end: Offset) -> Option<LocalLog> {
    let partition = context.partitions.get(topic_id, index).filter(|partition| partition.is_leading())?;
    let reader = partition.online_reader().ok()?;
    let (start, end) = (reader.log_start(), reader.log_end());
    Some(LocalLog { start, end, batch: BatchSummary::before(reader, batch_end.min(end)).ok()? })
}
