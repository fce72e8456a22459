//! Replays `_schemas` on a broker without a replica, by reading from the leader.

use std::time::Duration;

use stream_codec::batch::BatchIter;
use stream_metadata::image::SCHEMAS_TOPIC;
use stream_rpc::{CallError, Lane, Route};
use stream_schema::registry::Registry;
use stream_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Uuid};

use super::read_on_leader::{ReadRequest, ReadResponse};
use super::replay_local::replay_batch;
use super::{Replayed, Schemas, SchemasPartition};
use crate::context::Context;

const ROUTE: Route = Route { lane: Lane::SchemaFetch, timeout: Duration::from_secs(10) };
const RETRY_BACKOFF: Duration = Duration::from_millis(250);
/// A few are normal while the topic is created or its leader changes.
const FAILURES_BEFORE_WARNING: u32 = 20;

/// Replays until the topic is replaced, or this broker has a replica.
pub(super) async fn replay(schemas: &Schemas, topic: Uuid) {
    let (context, partition) = (&schemas.context, SchemasPartition::id());
    let (mut registry, mut next) = (Registry::default(), Offset::ZERO);
    let mut failures = 0_u32;
    let mut epoch = truncating_epoch(context, topic);
    while SchemasPartition::find(context).is_some_and(|found| found.topic == topic && !found.has_local_replica) {
        if std::mem::replace(&mut epoch, truncating_epoch(context, topic)) != epoch {
            (registry, next) = (Registry::default(), Offset::ZERO);
        }
        let read = ReadRequest { topic_id: topic, offset: next };
        // A broker that leads has a replica, which ends this loop.
        let local = || async { Err(ErrorCode::NotLeaderOrFollower) };
        match context.router.call_leader(&partition, ROUTE, None, &read, local).await {
            Ok(ReadResponse { high_watermark: end, batches }) => {
                let from = next;
                for batch in BatchIter::new(batches).flatten().filter(|batch| batch.header().next_offset() > from) {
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

/// The leader epoch of a mirror that was truncated. Records that were replayed in an earlier one may be set aside.
fn truncating_epoch(context: &Context, topic: Uuid) -> Option<LeaderEpoch> {
    let image = context.image();
    image.mirror_partition(topic, PartitionIndex(0)).truncation?;
    Some(image.topics().by_id(topic)?.partition(PartitionIndex(0))?.leader_epoch)
}
