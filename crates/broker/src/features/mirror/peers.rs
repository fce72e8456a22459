//! The mirror coordinator's requests to all brokers. Each responds for the partitions and the groups that it leads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_codec::batch::BatchIter;
use stream_coordinator::transaction::{TxnCommand, TxnReply};
use stream_coordinator::{GroupCommand, GroupReply};
use stream_mirror::{BatchSummary, ClusterProgress, Progress};
use stream_rpc::{Lane, NodeRequest, Route, json_content};
use stream_store::read::RemoteRead;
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
    /// Aborts the open transactions with these topics.
    FenceWriters(BTreeSet<String>),
    /// The committed transactions that truncating these logs to the offsets would tear.
    Torn(Vec<(PartitionKey, Offset)>),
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
    /// The partitions of `__transaction_state` that have no such transaction left.
    pub(super) fenced: Vec<i32>,
    /// As [`stream_log::Log::torn_records`].
    pub(super) torn: Vec<(PartitionKey, Option<(Offset, i64)>)>,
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
                        let logs = partitions
                            .into_iter()
                            .filter_map(|(key, end)| Some((key, end, read_log(&context, key, end)?)));
                        logs.collect::<Vec<_>>()
                    };
                    for (key, end, log) in tokio::task::spawn_blocking(read).await.unwrap_or_default() {
                        response.logs.extend(self.with_tiered_batch(key, end, log).await.map(|log| (key, log)));
                    }
                }
                PeerQuery::Torn(partitions) => {
                    for (key, end) in partitions {
                        let Some(partition) = self.context.partitions.get(key.0, key.1).filter(|it| it.is_leading())
                        else {
                            continue;
                        };
                        let torn = partition.with_writer(move |log| log.torn_records(end)).await;
                        response.torn.extend(torn.map(|torn| (key, torn)));
                    }
                }
                PeerQuery::FenceWriters(topics) => {
                    let command = TxnCommand::FenceWriters(Arc::new(topics));
                    for (shard, reply) in self.services.transactions.coordinator.submit_to_each(&command) {
                        response.fenced.extend((reply.wait().await == Ok(TxnReply::Done)).then_some(shard));
                    }
                }
                PeerQuery::Groups(scope) => {
                    for (shard, reply) in
                        self.services.groups.submit_to_each(&GroupCommand::ListMirrored(Arc::new(scope.clone())))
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

    /// Adds the last batch below `end` if it is only in tiered storage. `None` if that cannot be read now.
    async fn with_tiered_batch(&self, (topic_id, index): PartitionKey, end: Offset, log: LocalLog) -> Option<LocalLog> {
        let (partition, end) = (self.context.partitions.get(topic_id, index)?, end.min(log.end));
        if end <= log.start || end > partition.reader()?.local_start() {
            return Some(log);
        }
        let (reader, source) = self.services.store.remote_reads.source(&self.context.image(), &partition)?;
        let RemoteRead::Records(records) = reader.read_wait(&source, end.plus(-1), 1).await.ok()? else {
            return Some(log);
        };
        let first = records.parts.into_iter().flat_map(BatchIter::new).next().transpose().ok()?;
        Some(LocalLog { batch: first.and_then(|batch| BatchSummary::of(batch.header(), end)), ..log })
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
                replies.push(
                    self.services
                        .groups
                        .submit(&copy.group.clone(), GroupCommand::CopyOffsets(Arc::clone(&scope), copy)),
                );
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
