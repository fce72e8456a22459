//! Appends events to partition 0 of `hanzo.audit.topic`. Other brokers send them to its leader in a NodeMessage, because Produce is
//! rejected for this topic whatever the client's permissions.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use stream_codec::batch::BatchBuilder;
use stream_rpc::{Content, Lane, NodeRequest, Route, json_content};
use stream_types::{ErrorCode, NodeId, PartitionIndex, TopicPartition};
use stream_wire::node_message::MessageKind;

use crate::context::Context;
use crate::coordinators::internal_topics::{self, InternalTopic};

const ROUTE: Route = Route { lane: Lane::Audit, timeout: Duration::from_secs(15) };
/// Several times what a broker sends at once.
const CONTENT_BYTES_MAX: usize = 2 << 20;

/// Events that are appended together.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AuditBatch {
    pub(super) topic: String,
    /// The timestamp and the value of each record.
    pub(super) events: Vec<(i64, String)>,
}

json_content!(AuditBatch);

impl NodeRequest for AuditBatch {
    const KIND: MessageKind = MessageKind::AuditEvents;
    type Response = ();
}

/// Returns when the batch is committed. The topic is created if it is missing.
pub(super) async fn append_on_leader(context: &Context, batch: &AuditBatch) -> Result<(), ErrorCode> {
    InternalTopic::Audit(&batch.topic).ensure(context).await.map_err(|error| error.code)?;
    let partition = TopicPartition::new(batch.topic.as_str(), PartitionIndex(0));
    let appended = context.router.call_leader(&partition, ROUTE, None, batch, || append(context, batch)).await;
    appended.map_err(|error| error.code())
}

/// Appends what the broker `sender` forwards on the listener named `listener`. The caller has checked ClusterAction.
pub(crate) async fn append_forwarded(
    context: &Context,
    listener: &str,
    sender: NodeId,
    content: Bytes,
) -> Result<(), ErrorCode> {
    let is_other_broker = sender != context.node_id() && context.image().broker(sender).is_some();
    if listener != context.config.inter_broker_listener_name || !is_other_broker {
        return Err(ErrorCode::BrokerIdNotRegistered);
    }
    if content.len() > CONTENT_BYTES_MAX {
        return Err(ErrorCode::MessageTooLarge);
    }
    let batch = AuditBatch::decode(content).ok_or(ErrorCode::InvalidRequest)?;
    if batch.events.is_empty() || batch.events.iter().any(|(timestamp, _)| *timestamp < 0) {
        return Err(ErrorCode::InvalidRequest);
    }
    if !matches!(InternalTopic::named(context, &batch.topic), Some(InternalTopic::Audit(_))) {
        return Err(ErrorCode::InvalidTopicException);
    }
    append(context, &batch).await
}

async fn append(context: &Context, batch: &AuditBatch) -> Result<(), ErrorCode> {
    let id = context.image().topic(&batch.topic).map(|topic| topic.id).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let partition = context.partitions.get(id, PartitionIndex(0)).ok_or(ErrorCode::NotLeaderOrFollower)?;
    if partition.reader().is_none() {
        return Err(ErrorCode::NotLeaderOrFollower);
    }

    let mut builder = BatchBuilder::new();
    for (timestamp, json) in &batch.events {
        builder.push(*timestamp, None, Some(json.as_bytes()), &[]);
    }
    // The reserve is for what the cluster cannot work without.
    if !context.disk_space.admits(&partition, builder.size()) {
        return Err(ErrorCode::KafkaStorageError);
    }
    internal_topics::append(&partition, builder).await.map(drop)
}
