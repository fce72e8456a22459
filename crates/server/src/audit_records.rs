//! Writes events to partition 0 of `hanzo.audit.topic`. Its leader appends; other brokers forward to it in a NodeMessage, because Produce
//! is refused for this topic whatever the client's permissions.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_client::Connection;
use stream_codec::batch::BatchBuilder;
use stream_metadata::controller::{CreateTopics, NewTopic};
use stream_metadata::{Command, Reply};
use stream_types::{ErrorCode, NodeId, PartitionIndex};

use crate::broker::Broker;
use crate::health::inter_broker;
use crate::own_records;

/// The kind of NodeMessage whose content is an [`AuditBatch`] in JSON.
pub(crate) const MESSAGE_KIND: i8 = 66;
const RESPONSE_MAX: Duration = Duration::from_secs(15);

/// Events that are appended together.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AuditBatch {
    pub(crate) topic: String,
    /// The timestamp and the value of each record.
    pub(crate) events: Vec<(i64, String)>,
}

/// Writes batches one after the other, wherever the leader is.
#[derive(Debug, Default)]
pub(crate) struct AuditWriter {
    to_leader: Option<(NodeId, Connection)>,
}

impl AuditWriter {
    /// Returns when the batch is committed. The topic is created if it is missing.
    pub(crate) async fn write(&mut self, broker: &Broker, batch: &AuditBatch) -> Result<(), ErrorCode> {
        if broker.image().topic(&batch.topic).is_none() {
            create(broker, &batch.topic).await?;
        }
        let image = broker.image();
        let leader = image.topic(&batch.topic).and_then(|topic| topic.partition(PartitionIndex(0))?.leader);
        let leader = leader.ok_or(ErrorCode::LeaderNotAvailable)?;
        if leader == broker.node_id() {
            return append(broker, batch).await;
        }
        let connection = match self.to_leader.take() {
            Some((node, connection)) if node == leader && connection.is_usable() => connection,
            _ => inter_broker::connect(broker, &image, leader).await.map_err(|_| ErrorCode::NetworkException)?,
        };
        let content = Bytes::from(serde_json::to_vec(batch).map_err(|_| ErrorCode::UnknownServerError)?);
        let response = connection.node_message(broker.node_id().get(), MESSAGE_KIND, content, RESPONSE_MAX).await;
        response.map_err(|error| error.code().unwrap_or(ErrorCode::NetworkException))?;
        self.to_leader = Some((leader, connection));
        Ok(())
    }
}

/// Appends what the broker `sender` forwards on the listener named `listener`. The caller has checked ClusterAction.
pub(crate) async fn append_forwarded(
    broker: Arc<Broker>,
    listener: &str,
    sender: NodeId,
    content: Bytes,
) -> Result<(), ErrorCode> {
    /// Several times what a broker sends at once.
    const CONTENT_BYTES_MAX: usize = 2 << 20;
    let is_other_broker = sender != broker.node_id() && broker.image().broker(sender).is_some();
    if listener != broker.config.inter_broker_listener_name || !is_other_broker {
        return Err(ErrorCode::BrokerIdNotRegistered);
    }
    if content.len() > CONTENT_BYTES_MAX {
        return Err(ErrorCode::MessageTooLarge);
    }
    let batch: AuditBatch = serde_json::from_slice(&content).map_err(|_| ErrorCode::InvalidRequest)?;
    if batch.events.is_empty() || batch.events.iter().any(|(timestamp, _)| *timestamp < 0) {
        return Err(ErrorCode::InvalidRequest);
    }
    if !broker.audit.is_trail(&batch.topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    append(&broker, &batch).await
}

async fn append(broker: &Broker, batch: &AuditBatch) -> Result<(), ErrorCode> {
    let id = broker.image().topic(&batch.topic).map(|topic| topic.id).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let partition = broker.partitions.get(id, PartitionIndex(0)).ok_or(ErrorCode::NotLeaderOrFollower)?;
    let reader = partition.reader().ok_or(ErrorCode::NotLeaderOrFollower)?;
    let mut builder = BatchBuilder::new();
    for (timestamp, json) in &batch.events {
        builder.push(*timestamp, None, Some(json.as_bytes()), &[]);
    }
    // The reserve is for what the cluster cannot work without.
    if !broker.disk_space.admits(&reader.dir(), builder.size()) {
        return Err(ErrorCode::KafkaStorageError);
    }
    own_records::append(&partition, builder).await.map(drop)
}

async fn create(broker: &Broker, topic: &str) -> Result<(), ErrorCode> {
    let configs = vec![("cleanup.policy".to_owned(), Some("delete".to_owned()))];
    let new = NewTopic { configs, partition_count: 1, ..broker.default_topic(topic) };
    let command = Command::CreateTopics(CreateTopics { topics: vec![new], validate_only: false });
    let Reply::CreateTopics(reply) = broker.controller.submit(command).await? else { return Ok(()) };
    let mut errors = reply.topics.into_iter().filter_map(|(_, outcome)| Some(outcome.err()?.code));
    // Another broker may have been faster.
    errors.find(|code| *code != ErrorCode::TopicAlreadyExists).map_or(Ok(()), Err)
}
