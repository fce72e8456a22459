//! Replaying `_schemas` at a broker without a replica of it: its records are read from the leader, as a consumer reads them.

use std::time::Duration;

use stream_codec::batch::BatchIter;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_schema::registry::Registry;
use stream_types::{ErrorCode, Offset, PartitionIndex, Uuid};
use stream_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};

use super::follow::replay_batch;
use crate::broker::Broker;
use crate::broker_links::Traffic;
use crate::schemas::Replayed;

const FETCH_VERSION: i16 = 17;
const FETCH_BYTES_MAX: i32 = 4 * 1024 * 1024;
const WAIT_MS: i32 = 500;
/// Also how long a frozen leader delays the switch to its successor.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// Before a leader is asked again that did not answer.
const PAUSE: Duration = Duration::from_millis(250);
/// A few are normal while the topic is created or its leader changes.
const FAILURES_BEFORE_WARNING: u32 = 20;

/// Copies until the topic is another one, or this broker has a replica.
pub(super) async fn replay(broker: &Broker, topic: Uuid) {
    let (mut registry, mut next) = (Registry::default(), Offset::ZERO);
    let mut failures = 0_u32;
    while super::place(broker).is_some_and(|place| place.topic == topic && !place.is_here) {
        match fetch(broker, topic, next).await {
            Ok(Some((records, end))) => {
                let from = next;
                for batch in BatchIter::new(records).flatten().filter(|batch| batch.header().next_offset() > from) {
                    replay_batch(&batch, &mut registry);
                    next = batch.header().next_offset();
                }
                // The first answer may hold a part only; what is asked before its end waits.
                if next > from || end <= next {
                    let topic = (next >= end).then_some(topic);
                    broker.schemas.publish(registry.clone(), Replayed { topic, end: next.max(end) });
                }
                failures = 0;
            }
            Ok(None) => (registry, next) = (Registry::default(), Offset::ZERO),
            Err(problem) => {
                failures = failures.saturating_add(1);
                if failures == FAILURES_BEFORE_WARNING {
                    tracing::warn!("schemas cannot be read from the leader of {SCHEMAS_TOPIC}: {problem}");
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Records from this offset on, and where those end that are committed; none where the log begins later.
async fn fetch(broker: &Broker, topic: Uuid, from: Offset) -> Result<Option<(bytes::Bytes, Offset)>, String> {
    let image = broker.image();
    let found = image.topics().by_id(topic).and_then(|topic| topic.partition(PartitionIndex(0)));
    let leader = found.and_then(|partition| partition.leader).ok_or("there is none")?;
    let partition =
        FetchPartition { fetch_offset: from.get(), partition_max_bytes: FETCH_BYTES_MAX, ..FetchPartition::default() };
    let request = FetchRequest {
        max_wait_ms: WAIT_MS,
        min_bytes: 1,
        max_bytes: FETCH_BYTES_MAX,
        topics: vec![FetchTopic { topic_id: topic, partitions: vec![partition], ..FetchTopic::default() }],
        ..FetchRequest::default()
    };
    let (listener, security) = (&broker.config.inter_broker_listener_name, &broker.config.cluster.broker_security);
    let connection = broker.links.to(&image, leader, Traffic::SchemaFetch, listener, security).await?;
    let response = connection.call(&request, FETCH_VERSION, ANSWER_MAX).await.map_err(|error| error.to_string())?;
    let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
    let data = data.ok_or_else(|| format!("broker {leader} responded with error {}", response.error_code))?;
    match ErrorCode::from_code(data.error_code) {
        Some(ErrorCode::None) => {
            let records = data.records.and_then(|records| records.to_bytes()).unwrap_or_default();
            Ok(Some((records, Offset(data.high_watermark))))
        }
        Some(ErrorCode::OffsetOutOfRange) => Ok(None),
        Some(error) => Err(format!("broker {leader} responded with {error}")),
        None => Err(format!("broker {leader} responded with error {}", data.error_code)),
    }
}
