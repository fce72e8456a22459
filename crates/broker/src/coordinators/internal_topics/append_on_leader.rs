//! Appends the broker's own records to a partition, whichever broker leads it.
//!
//! Another leader gets a NodeMessage, which needs only ClusterAction and counts for no quota.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use stream_codec::batch::BatchBuilder;
use stream_log::CheckedBatch;
use stream_rpc::{Backoff, Call, CallError, Content, NodeRequest, Peer, Route};
use stream_types::panics::isolated_fn;
use stream_types::{ErrorCode, PartitionIndex, TopicPartition};
use stream_wire::node_message::MessageKind;
use tokio::task::spawn_blocking;

use super::append::{build, submit, trusted};
use super::{InternalTopic, Writers};
use crate::context::Context;
use crate::storage::partitions::{Partition, error_map};

/// The leader of a topic that was just created may learn of it later than this broker.
const NEW_TOPIC_RETRIES: u32 = 100;
const NEW_TOPIC_BACKOFF: Duration = Duration::from_millis(50);

/// One batch for one partition. On the wire: the partition's index (int32), the topic's name after its length (int16), the batch.
#[derive(Clone, Debug)]
pub(crate) struct AppendRequest {
    pub(crate) partition: TopicPartition,
    batch: Bytes,
}

impl Content for AppendRequest {
    fn encode(&self) -> Bytes {
        let topic = self.partition.topic.as_bytes();
        let (index, length) = (self.partition.partition.get().to_be_bytes(), (topic.len() as u16).to_be_bytes());
        [&index[..], &length, topic, &self.batch].concat().into()
    }

    fn decode(mut content: Bytes) -> Option<AppendRequest> {
        let (index, length) = (content.try_get_i32().ok()?, usize::from(content.try_get_u16().ok()?));
        let partition = TopicPartition::new(std::str::from_utf8(content.get(..length)?).ok()?, PartitionIndex(index));
        Some(AppendRequest { partition, batch: content.slice(length..) })
    }
}

impl NodeRequest for AppendRequest {
    const KIND: MessageKind = MessageKind::AppendRecords;
    type Response = ();
}

/// The same for the dead letters of a priority topic, which may use the disk's headroom.
#[derive(Debug)]
pub(crate) struct PriorityAppend(AppendRequest);

impl Content for PriorityAppend {
    fn encode(&self) -> Bytes {
        self.0.encode()
    }

    fn decode(content: Bytes) -> Option<PriorityAppend> {
        AppendRequest::decode(content).map(PriorityAppend)
    }
}

impl NodeRequest for PriorityAppend {
    const KIND: MessageKind = MessageKind::AppendPriorityRecords;
    type Response = ();
}

/// Either request.
#[derive(Clone)]
struct Append {
    request: AppendRequest,
    has_priority: bool,
}

/// Appends dead letters of the topic `source` as one batch, and returns once it is committed.
///
/// # Errors
/// [`CallError::Rejected`] has the code of Produce.
pub(crate) async fn append_on_leader(
    context: &Context,
    source: &str,
    partition: TopicPartition,
    route: Route,
    builder: BatchBuilder,
) -> Result<(), CallError> {
    let request = AppendRequest { partition, batch: build(builder).map_err(CallError::rejected)? };
    let call = Append { request, has_priority: context.config.disk.priority.includes(source) };

    let local = || async { submit(&admit(context, &call)?, trusted(call.request.batch.clone())?).await.map(drop) };
    context.router.call_leader(&call.request.partition, route, Some(new_topic_backoff()), &call, local).await
}

/// As [`append_on_leader`], but the topic's limits apply on this broker too.
///
/// # Errors
/// The same.
pub(crate) async fn append_checked(
    context: &Arc<Context>,
    source: &str,
    partition: TopicPartition,
    route: Route,
    batch: Bytes,
) -> Result<(), CallError> {
    let request = AppendRequest { partition, batch };
    let call = Append { request, has_priority: context.config.disk.priority.includes(source) };

    let local = || serve_append(Arc::clone(context), call.clone());
    context.router.call_leader(&call.request.partition, route, Some(new_topic_backoff()), &call, local).await
}

fn new_topic_backoff() -> Backoff {
    Backoff::new(NEW_TOPIC_BACKOFF).retries(NEW_TOPIC_RETRIES).only_if(CallError::is_stale_metadata)
}

/// Serves another broker's request. Its batch is checked as a producer's is, but not validated against a schema.
///
/// # Errors
/// As Produce.
async fn serve_append(context: Arc<Context>, append: Append) -> Result<(), ErrorCode> {
    let partition = admit(&context, &append)?;
    let (rules, now) = (partition.rules(), context.clock.wall());
    let checked = spawn_blocking(isolated_fn(move || CheckedBatch::check(append.request.batch, &rules, now))).await;
    let batch = checked.map_err(error_map::task_error)?.map_err(|error| error_map::check_error(&error).error)?;
    if batch.header().has_producer_id() || batch.header().attributes.is_transactional() {
        return Err(ErrorCode::InvalidRecord);
    }
    submit(&partition, batch).await.map(drop)
}

/// The local replica, if the batch may go there.
fn admit(context: &Context, append: &Append) -> Result<Arc<Partition>, ErrorCode> {
    let TopicPartition { topic, partition } = &append.request.partition;
    if InternalTopic::named(context, topic).is_some_and(|topic| topic.writers() != Writers::BrokersAndClients) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let image = context.image();
    let partition =
        context.partition(image.topic(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?, partition.get())?;
    // The reserve is for what the cluster cannot work without.
    if !context.disk_space.admits_dead_letters(&partition, append.has_priority, append.request.batch.len()) {
        return Err(ErrorCode::KafkaStorageError);
    }
    Ok(partition)
}

impl Call for Append {
    type Response = ();

    async fn send(&self, peer: Peer<'_>) -> Result<(), CallError> {
        if self.has_priority {
            PriorityAppend(self.request.clone()).send(peer).await
        } else {
            self.request.send(peer).await
        }
    }
}

impl PriorityAppend {
    pub(crate) async fn serve(self, context: Arc<Context>) -> Result<(), ErrorCode> {
        serve_append(context, Append { request: self.0, has_priority: true }).await
    }
}

impl AppendRequest {
    pub(crate) async fn serve(self, context: Arc<Context>) -> Result<(), ErrorCode> {
        serve_append(context, Append { request: self, has_priority: false }).await
    }
}
