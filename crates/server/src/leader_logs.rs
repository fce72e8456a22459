//! Requests to a partition's leader from a broker that does not fetch from it: for its log start, and whether it holds a batch.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_log::LastBatch;
use stream_metadata::MetadataImage;
use stream_partition::Confirmation;
use stream_types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};

use crate::broker::Broker;
use crate::broker_links::Traffic;

/// The kind of NodeMessage. Release 0.3.0 refuses it, which counts as no response.
pub(crate) const MESSAGE_KIND: i8 = 74;
const QUERIES_MAX: usize = 1_000;
const WAIT_MAX: Duration = Duration::from_secs(10);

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
pub(crate) async fn request<T>(broker: &Broker, queries: Vec<(T, Query)>) -> Vec<(T, Query, LeaderLog)> {
    let mut by_leader: BTreeMap<NodeId, Vec<(T, Query)>> = BTreeMap::new();
    queries.into_iter().for_each(|(item, query)| by_leader.entry(query.leader).or_default().push((item, query)));
    let mut found = Vec::new();
    for (leader, mut queries) in by_leader {
        while !queries.is_empty() {
            let (items, sent): (Vec<T>, Vec<Query>) = queries.drain(..queries.len().min(QUERIES_MAX)).unzip();
            let Some(logs) = send(broker, leader, &sent).await else { break };
            found.extend(
                items.into_iter().zip(sent).zip(logs).filter_map(|((item, query), log)| Some((item, query, log?))),
            );
        }
    }
    found
}

async fn send(broker: &Broker, leader: NodeId, queries: &[Query]) -> Option<Vec<Option<LeaderLog>>> {
    let (listener, security) = (&broker.config.inter_broker_listener_name, &broker.config.cluster.broker_security);
    let connection = broker.links.to(&broker.image(), leader, Traffic::LeaderLogs, listener, security).await.ok()?;
    let content = serde_json::to_vec(queries).ok()?.into();
    let response = connection.node_message(broker.node_id().get(), MESSAGE_KIND, content, WAIT_MAX).await.ok()?;
    serde_json::from_slice(&response).ok()
}

/// May wait for the disk.
pub(crate) fn respond(broker: &Broker, content: &[u8]) -> Result<Bytes, ErrorCode> {
    let queries = serde_json::from_slice::<Vec<Query>>(content).ok();
    let queries = queries.filter(|queries| queries.len() <= QUERIES_MAX).ok_or(ErrorCode::InvalidRequest)?;
    let look_up = |query: &Query| {
        let partition = broker.partitions.get(query.topic_id, query.partition)?;
        partition.check_leader_epoch(query.leader_epoch).ok().filter(|()| !partition.is_damaged())?;
        let batch = query.batch.map(|(offset, epoch, crc)| LastBatch { offset, epoch, crc });
        let confirmation = batch.map(|batch| partition.confirm(query.leader_epoch, batch));
        let holds_batch =
            confirmation.filter(|known| *known != Confirmation::Unknown).map(|known| known == Confirmation::Holds);
        Some(LeaderLog { log_start: partition.reader()?.log_start(), holds_batch })
    };
    let logs: Vec<Option<LeaderLog>> = queries.iter().map(look_up).collect();
    serde_json::to_vec(&logs).map(Bytes::from).map_err(|_| ErrorCode::UnknownServerError)
}
