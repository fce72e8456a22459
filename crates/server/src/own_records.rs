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
use stream_metadata::{Command, ConfigResource, ConfigResourceType, Reply};
use stream_types::{ErrorCode, Offset, PartitionIndex};
use stream_wire::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use tokio::sync::oneshot;

use crate::broker::Broker;
use crate::broker_links::Traffic;
use crate::partitions::{Acks, AppendListener, AppendOutcome, AppendReply, AppendRequest, Partition};

/// The newest version that names topics.
const PRODUCE_VERSION: i16 = 12;
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// The leader of a topic that was just created may learn of it later than this broker.
const NEW_TOPIC_RETRIES: u32 = 100;
const NEW_TOPIC_BACKOFF: Duration = Duration::from_millis(50);
/// Room for the headers that a dead letter has in addition to its record (bytes).
const DEAD_LETTER_HEADERS_BYTES: i32 = 64 * 1024;

/// Appends what was gathered, as one batch; where it begins, once it is committed.
///
/// # Errors
/// As Produce; NOT_LEADER_OR_FOLLOWER also where the broker stops.
pub(crate) async fn append(partition: &Arc<Partition>, builder: BatchBuilder) -> Result<Offset, ErrorCode> {
    let batch = builder.build().and_then(CheckedBatch::trusted).map_err(|error| {
        tracing::error!(partition = %partition.id, "cannot encode records of the broker's own: {error}");
        ErrorCode::UnknownServerError
    })?;
    submit(partition, batch).await
}

/// Queues a batch at once. The future is ready when it is committed; dropping it does not cancel the append.
pub(crate) fn submit(
    partition: &Arc<Partition>,
    batch: CheckedBatch,
) -> impl Future<Output = Result<Offset, ErrorCode>> + use<> {
    let (done, appended) = oneshot::channel();
    let reply = AppendReply::Coordinator(Arc::new(Written(Mutex::new(Some(done)))));
    partition.worker.append(AppendRequest { partition: Arc::clone(partition), batch, acks: Acks::All, reply });
    async move {
        // A stopping worker drops the request.
        let outcome = appended.await.map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        if outcome.error == ErrorCode::None { Ok(outcome.base_offset) } else { Err(outcome.error) }
    }
}

/// Writes dead letters of `source` to `topic`, whichever broker leads their partition, and returns once they are committed. The topic is
/// created if it is missing.
///
/// # Errors
/// As Produce; LEADER_NOT_AVAILABLE where the leader cannot be reached.
pub(crate) async fn deliver(
    broker: &Arc<Broker>,
    topic: &str,
    source: &str,
    builder: BatchBuilder,
) -> Result<(), ErrorCode> {
    if broker.audit.is_trail(topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    if broker.image().topic(topic).is_none() {
        create(broker, dead_letter_topic(broker, topic, source)).await?;
    }
    let image = broker.image();
    let found = image.topic(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let index = partition_for_key(source.as_bytes(), i32::try_from(found.partition_count()).unwrap_or(1));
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
    let is_still_leader = || {
        let image = broker.image();
        image.topics().by_id(found.id).and_then(|topic| topic.partition(PartitionIndex(index))?.leader) == Some(leader)
    };
    let mut retries = 0;
    loop {
        let answered = connection.call(&request, PRODUCE_VERSION, ANSWER_MAX).await;
        let response = answered.map_err(|error| unreachable(error.to_string()))?;
        let outcome = response.responses.first().and_then(|topic| topic.partition_responses.first());
        match outcome.and_then(|outcome| ErrorCode::from_code(outcome.error_code)) {
            Some(ErrorCode::None) => return Ok(()),
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::NotLeaderOrFollower)
                if retries < NEW_TOPIC_RETRIES && is_still_leader() =>
            {
                retries += 1
            }
            error => return Err(error.unwrap_or(ErrorCode::UnknownServerError)),
        }
        tokio::time::sleep(NEW_TOPIC_BACKOFF).await;
    }
}

/// A dead letter is the only copy of an acknowledged record: its topic is as durable as the source, and takes records as large.
fn dead_letter_topic(broker: &Broker, name: &str, source: &str) -> NewTopic {
    let image = broker.image();
    let mut new = NewTopic { partition_count: 1, ..broker.default_topic(name) };
    let partition = image.topic(source).and_then(|topic| topic.partition(PartitionIndex(0)));
    let replicas = partition.map_or(1, |found| found.replicas.len().saturating_sub(found.removing_replicas.len()));
    // The source may still list a broker that was unregistered.
    let replicas = i16::try_from(replicas.min(image.brokers().count())).unwrap_or(i16::MAX);
    if replicas > 1 {
        new.replication_factor = new.replication_factor.max(replicas);
    }
    new.configs.push(("retention.ms".to_owned(), Some(dead_letter_retention_ms(name).to_string())));
    let resource = ConfigResource { kind: ConfigResourceType::Topic, name: source.to_owned() };
    let limit = image.configs().value(&resource, "max.message.bytes").and_then(|text| text.parse::<i32>().ok());
    let default = broker.static_config.effective_number(&image, "message.max.bytes").unwrap_or(0);
    if let Some(limit) = limit.filter(|limit| i64::from(*limit) > default) {
        let limit = limit.saturating_add(DEAD_LETTER_HEADERS_BYTES);
        new.configs.push(("max.message.bytes".to_owned(), Some(limit.to_string())));
    }
    new
}

async fn create(broker: &Broker, new: NewTopic) -> Result<(), ErrorCode> {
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
