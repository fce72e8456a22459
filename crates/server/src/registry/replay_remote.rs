//! Replays `_schemas` on a broker without a replica, by reading from the leader.

use std::time::Duration;

use bytes::Bytes;
use stream_codec::batch::BatchIter;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_rpc::{Call, CallError, KafkaRequest, Lane, Peer, Route};
use stream_schema::registry::Registry;
use stream_types::{ErrorCode, Offset, Uuid};
use stream_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};

use super::replay_local::replay_batch;
use super::{Replayed, Schemas, SchemasPartition};

const FETCH_VERSION: i16 = 17;
const FETCH_BYTES_MAX: i32 = 4 * 1024 * 1024;
const WAIT_MS: i32 = 500;
const ROUTE: Route = Route { lane: Lane::SchemaFetch, timeout: Duration::from_secs(10) };
const RETRY_BACKOFF: Duration = Duration::from_millis(250);
/// A few are normal while the topic is created or its leader changes.
const FAILURES_BEFORE_WARNING: u32 = 20;

/// A long poll for the committed records from `offset` on. The response has them, and the high watermark.
struct Read {
    topic_id: Uuid,
    offset: Offset,
}

/// Replays until the topic is replaced, or this broker has a replica.
pub(super) async fn replay(schemas: &Schemas, topic: Uuid) {
    let (context, partition) = (&schemas.context, SchemasPartition::id());
    let (mut registry, mut next) = (Registry::default(), Offset::ZERO);
    let mut failures = 0_u32;
    while SchemasPartition::find(context).is_some_and(|found| found.topic == topic && !found.has_local_replica) {
        let read = Read { topic_id: topic, offset: next };
        // A broker that leads has a replica, which ends this loop.
        let local = || async { Err(ErrorCode::NotLeaderOrFollower) };
        match context.router.call_leader(&partition, ROUTE, None, &read, local).await {
            Ok((records, end)) => {
                let from = next;
                for batch in BatchIter::new(records).flatten().filter(|batch| batch.header().next_offset() > from) {
                    replay_batch(&batch, &mut registry);
                    next = batch.header().next_offset();
                }
                // The first response may have only a part. Requests wait until the end is reached.
                if next > from || end <= next {
                    let topic = (next >= end).then_some(topic);
                    schemas.publish(registry.clone(), Replayed { topic, end: next.max(end) });
                }
                failures = 0;
            }
            Err(CallError::Rejected(ErrorCode::OffsetOutOfRange, _)) => {
                (registry, next) = (Registry::default(), Offset::ZERO)
            }
            Err(error) => {
                failures = failures.saturating_add(1);
                if failures == FAILURES_BEFORE_WARNING {
                    tracing::warn!("schemas cannot be read from the leader of {SCHEMAS_TOPIC}: {error}");
                }
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        }
    }
}

impl Call for Read {
    type Response = (Bytes, Offset);

    async fn send(&self, peer: Peer<'_>) -> Result<(Bytes, Offset), CallError> {
        let partition = FetchPartition {
            fetch_offset: self.offset.get(),
            partition_max_bytes: FETCH_BYTES_MAX,
            ..FetchPartition::default()
        };
        let request = FetchRequest {
            max_wait_ms: WAIT_MS,
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX,
            topics: vec![FetchTopic { topic_id: self.topic_id, partitions: vec![partition], ..FetchTopic::default() }],
            ..FetchRequest::default()
        };
        let response = KafkaRequest { request, version: FETCH_VERSION }.send(peer).await?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let code = data.as_ref().map_or(response.error_code, |data| data.error_code);
        match (ErrorCode::from_code(code), data) {
            (Some(ErrorCode::None), Some(data)) => Ok((
                data.records.and_then(|records| records.to_bytes()).unwrap_or_default(),
                Offset(data.high_watermark),
            )),
            (code, _) => Err(CallError::rejected(code.unwrap_or(ErrorCode::UnknownServerError))),
        }
    }
}
