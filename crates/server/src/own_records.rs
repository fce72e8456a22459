//! Records that the broker itself writes: to a partition that it leads, or through the broker that does.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_catalog::dead_letter_retention_ms;
use stream_client::partition_for_key;
use stream_codec::Records;
use stream_codec::batch::BatchBuilder;
use stream_log::CheckedBatch;
use stream_metadata::controller::{CreateTopics, NewTopic};
use stream_metadata::{Command, Reply};
use stream_types::{ErrorCode, Offset, PartitionIndex};
use stream_wire::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use tokio::sync::oneshot;

use crate::broker::Broker;
use crate::broker_links::Traffic;
use crate::partitions::{Acks, AppendListener, AppendOutcome, AppendReply, AppendRequest, Partition, WorkerEvent};

/// The newest version that names topics.
const PRODUCE_VERSION: i16 = 12;
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// Appends what was gathered, as one batch; where it begins, once it is committed.
///
/// # Errors
/// As Produce; NOT_LEADER_OR_FOLLOWER also where the broker stops.
pub(crate) async fn append(partition: &Arc<Partition>, builder: BatchBuilder) -> Result<Offset, ErrorCode> {
    let batch = builder.build().and_then(CheckedBatch::trusted).map_err(|error| {
        tracing::error!(partition = %partition.id, "cannot encode records of the broker's own: {error}");
        ErrorCode::UnknownServerError
    })?;
    let (done, appended) = oneshot::channel();
    let listener = Arc::new(Written(Mutex::new(Some(done))));
    let request = AppendRequest {
        partition: Arc::clone(partition),
        batch,
        acks: Acks::All,
        reply: AppendReply::Coordinator(listener),
    };
    let sent = partition.worker.send(WorkerEvent::Append(vec![request]));
    sent.map_err(|_| ErrorCode::NotLeaderOrFollower)?;
    // A stopping worker answers nothing.
    let outcome = appended.await.map_err(|_| ErrorCode::NotLeaderOrFollower)?;
    if outcome.error == ErrorCode::None { Ok(outcome.base_offset) } else { Err(outcome.error) }
}

/// Writes a batch to a topic, wherever the partition is that this key belongs to; once it is committed, this returns. The topic is created
/// if it is missing.
///
/// # Errors
/// As Produce; LEADER_NOT_AVAILABLE where the leader cannot be reached.
pub(crate) async fn deliver(
    broker: &Arc<Broker>,
    topic: &str,
    key: &[u8],
    builder: BatchBuilder,
) -> Result<(), ErrorCode> {
    if broker.audit.is_trail(topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    if broker.image().topic(topic).is_none() {
        create(broker, topic).await?;
    }
    let image = broker.image();
    let found = image.topic(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let index = partition_for_key(key, i32::try_from(found.partition_count()).unwrap_or(1));
    let leader = found.partition(PartitionIndex(index)).and_then(|partition| partition.leader);
    let leader = leader.ok_or(ErrorCode::LeaderNotAvailable)?;
    if leader == broker.node_id() {
        let partition = broker.partitions.get(found.id, PartitionIndex(index)).ok_or(ErrorCode::NotLeaderOrFollower)?;
        return append(&partition, builder).await.map(drop);
    }
    let records = builder.build().map_err(|_| ErrorCode::UnknownServerError)?;
    let data = PartitionProduceData { index, records: Some(Records::from(records)) };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData { name: topic.into(), partition_data: vec![data], ..Default::default() }],
        ..ProduceRequest::default()
    };
    let (config, cluster) = (&broker.config, &broker.config.cluster);
    let listener = &config.inter_broker_listener_name;
    let unreachable = |problem: String| {
        tracing::warn!("broker {leader}, which leads {topic}-{index}, cannot be reached: {problem}");
        ErrorCode::LeaderNotAvailable
    };
    let connection = broker
        .links
        .to(&image, leader, Traffic::Produce, listener, &cluster.broker_security)
        .await
        .map_err(unreachable)?;
    let answered = connection.call(&request, PRODUCE_VERSION, ANSWER_MAX).await;
    let response = answered.map_err(|error| unreachable(error.to_string()))?;
    let outcome = response.responses.first().and_then(|topic| topic.partition_responses.first());
    match outcome.and_then(|outcome| ErrorCode::from_code(outcome.error_code)) {
        Some(ErrorCode::None) => Ok(()),
        error => Err(error.unwrap_or(ErrorCode::UnknownServerError)),
    }
}

async fn create(broker: &Broker, topic: &str) -> Result<(), ErrorCode> {
    let configs = vec![("retention.ms".to_owned(), Some(dead_letter_retention_ms(topic).to_string()))];
    let new = NewTopic { configs, partition_count: 1, ..broker.default_topic(topic) };
    let command = Command::CreateTopics(CreateTopics { topics: vec![new], validate_only: false });
    if let Reply::CreateTopics(reply) = broker.controller.submit(command).await? {
        for (_, outcome) in reply.topics {
            // Of several brokers one creates it.
            outcome.map(drop).or_else(|refusal| match refusal.code {
                ErrorCode::TopicAlreadyExists => Ok(()),
                code => Err(code),
            })?;
        }
    }
    Ok(())
}

/// Tells the task how its append ended.
#[derive(Debug)]
struct Written(Mutex<Option<oneshot::Sender<AppendOutcome>>>);

impl AppendListener for Written {
    fn appended(&self, _: Offset) {}

    fn completed(&self, outcome: AppendOutcome) {
        if let Some(done) = self.0.lock().take() {
            // Nobody waits any more when the broker stops.
            let _ = done.send(outcome);
        }
    }
}
