//! Requests to a partition's leader from a broker that does not fetch from it: for its log start, and whether it holds a batch.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_log::LastBatch;
use stream_metadata::MetadataImage;
use stream_partition::Confirmation;
use stream_rpc::{Lane, NodeRequest, Route, json_content};
use stream_types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use stream_wire::node_message::MessageKind;

use crate::context::Context;

const QUERIES_MAX: usize = 1_000;
const ROUTE: Route = Route { lane: Lane::LeaderLogs, timeout: Duration::from_secs(10) };

#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct LeaderLogsRequest(Vec<Query>);

json_content!(LeaderLogsRequest);

impl NodeRequest for LeaderLogsRequest {
    const KIND: MessageKind = MessageKind::LeaderLogs;
    type Response = Vec<Option<LeaderLog>>;
}

/// For one partition.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Query {
    topic_id: Uuid,
    partition: PartitionIndex,
    pub(crate) leader: NodeId,
    pub(crate) leader_epoch: LeaderEpoch,
    /// The fields of a [`LastBatch`].
    batch: Option<(Offset, LeaderEpoch, Option<u32>)>,
}

/// From a broker that leads in the query's epoch, with an intact log.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct LeaderLog {
    pub(crate) log_start: Offset,
    holds_batch: Option<bool>,
}

impl Query {
    /// `None` while the partition has no leader.
    pub(crate) fn new(
        image: &MetadataImage,
        topic_id: Uuid,
        partition: PartitionIndex,
        batch: Option<LastBatch>,
    ) -> Option<Query> {
        let assigned = image.topics().by_id(topic_id)?.partition(partition)?;
        let batch = batch.map(|batch| (batch.offset, batch.epoch, batch.crc));
        Some(Query { topic_id, partition, leader: assigned.leader?, leader_epoch: assigned.leader_epoch, batch })
    }
}

impl LeaderLog {
    pub(crate) fn confirmation(self) -> Confirmation {
        self.holds_batch
            .map_or(Confirmation::Unknown, |holds| if holds { Confirmation::Holds } else { Confirmation::Lacks })
    }
}

/// Sends each query to its leader, which may be this broker. Returns the responses there are, with the items that they belong to.
pub(crate) async fn request<T>(context: &Context, queries: Vec<(T, Query)>) -> Vec<(T, Query, LeaderLog)> {
    let mut by_leader: BTreeMap<NodeId, Vec<(T, Query)>> = BTreeMap::new();
    queries.into_iter().for_each(|(item, query)| by_leader.entry(query.leader).or_default().push((item, query)));
    let mut found = Vec::new();
    for (leader, mut queries) in by_leader {
        while !queries.is_empty() {
            let (items, sent): (Vec<T>, Vec<Query>) = queries.drain(..queries.len().min(QUERIES_MAX)).unzip();
            let sent = LeaderLogsRequest(sent);
            let Ok(logs) = context.router.call(leader, ROUTE, &sent).await else { break };
            found.extend(
                items.into_iter().zip(sent.0).zip(logs).filter_map(|((item, query), log)| Some((item, query, log?))),
            );
        }
    }
    found
}

/// May wait for the disk.
pub(crate) fn serve(context: &Context, request: &LeaderLogsRequest) -> Result<Vec<Option<LeaderLog>>, ErrorCode> {
    if request.0.len() > QUERIES_MAX {
        return Err(ErrorCode::InvalidRequest);
    }
    let look_up = |query: &Query| {
        let partition = context.partitions.get(query.topic_id, query.partition)?;
        partition.check_leader_epoch(query.leader_epoch).ok().filter(|()| !partition.is_damaged())?;
        let batch = query.batch.map(|(offset, epoch, crc)| LastBatch { offset, epoch, crc });
        let confirmation = batch.map(|batch| partition.confirm(query.leader_epoch, batch));
        let holds_batch =
            confirmation.filter(|known| *known != Confirmation::Unknown).map(|known| known == Confirmation::Holds);
        Some(LeaderLog { log_start: partition.reader()?.log_start(), holds_batch })
    };
    Ok(request.0.iter().map(look_up).collect())
}
