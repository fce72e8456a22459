//! What a leader does for an HTTP acquisition: it waits for records, or acquires and decodes them.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use stream_partition::share::{AcknowledgeType, Acknowledgement, Demand};
use stream_rpc::{NodeRequest, json_content};
use stream_types::{ErrorCode, Offset, Uuid};
use stream_wire::node_message::MessageKind;

use super::{Receipt, public_name};
use crate::clock;
use crate::features::share::read::{READ_BYTES_MAX, each_record, record_bytes};
use crate::features::share::{Delivery, FetchPlan, Queues};

/// How long a leader holds a [`WatchRequest`].
pub(super) const WATCH_WAIT: Duration = Duration::from_secs(5);

/// Acquires records of the partitions that the receiver leads, without waiting.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AcquireRequest {
    pub(crate) group_id: String,
    pub(crate) topic_id: Uuid,
    pub(crate) owner: String,
    pub(crate) records_max: u32,
    /// Of the records as JSON. The first one may exceed it.
    pub(crate) bytes_max: usize,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct AcquireResponse {
    /// As the worker gets them.
    pub(super) records: Vec<Box<RawValue>>,
    /// Whether records may be there that could not be acquired yet.
    pub(super) is_loading: bool,
}

/// A long poll that acquires nothing. Its response says whether records are available.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct WatchRequest {
    pub(super) group_id: String,
    pub(super) topic_id: Uuid,
    /// False to wait only until the state is loaded.
    pub(super) waits: bool,
}

json_content!(AcquireRequest, AcquireResponse, WatchRequest);

impl NodeRequest for AcquireRequest {
    const KIND: MessageKind = MessageKind::QueueAcquire;
    type Response = AcquireResponse;
}

impl NodeRequest for WatchRequest {
    const KIND: MessageKind = MessageKind::QueueWatch;
    type Response = bool;
}

/// The acquired records of one partition.
#[derive(Default)]
struct Decoded {
    records: Vec<Box<RawValue>>,
    /// Acquired offsets that have no record.
    gaps: Vec<Acknowledgement>,
    /// The offsets that do not fit into the response.
    excess: Range<Offset>,
}

impl Queues {
    pub(crate) async fn serve_watch(self: Arc<Self>, request: WatchRequest) -> Result<bool, ErrorCode> {
        let mut plan = self.plan_topic(&request.group_id, request.topic_id, "", 0)?;
        if request.waits {
            plan.deadline += WATCH_WAIT;
            // It may outlive its workers, and must not bring back a group that was deleted.
            plan.subscribes = false;
        }
        let pass = self.fetch(&plan).await;
        match pass.errors.first() {
            _ if pass.available_bytes > 0 => Ok(true),
            Some((_, error)) => Err(*error),
            None if pass.has_failed_write => Err(ErrorCode::CoordinatorNotAvailable),
            None if pass.is_loading => Err(ErrorCode::CoordinatorLoadInProgress),
            None => Ok(false),
        }
    }

    pub(crate) async fn serve_acquire(self: Arc<Self>, request: AcquireRequest) -> Result<AcquireResponse, ErrorCode> {
        let AcquireRequest { group_id, topic_id, owner, records_max, mut bytes_max } = request;
        let plan = self.plan_topic(&group_id, topic_id, &owner, records_max)?;
        let pass = self.fetch_now(&plan).await;
        if let Some(queue) = plan.partitions.iter().find_map(|id| self.find(&group_id, *id)) {
            queue.totals.lock().note_worker(self.context.clock.monotonic(), public_name(&owner));
        }
        let is_loading = pass.is_loading || pass.has_failed_write || !pass.errors.is_empty();
        let has_acquired = !pass.deliveries.is_empty();
        let mut response = AcquireResponse { records: Vec::new(), is_loading };
        let mut deliveries = Vec::new();
        for (_, delivery) in pass.deliveries {
            let min_one = response.records.is_empty();
            let decoded = self.decompressing(move || (decode(&delivery, bytes_max, min_one), delivery));
            let (Decoded { records, gaps, excess }, delivery) = decoded.await?;
            delivery.queue.update(|machine, now| {
                machine.cancel(&owner, excess);
                // If the lock has expired, the next acquisition finds these gaps.
                let _ = machine.acknowledge(now, &owner, &gaps);
            });
            self.write([&delivery.queue]);
            bytes_max = bytes_max.saturating_sub(records.iter().map(|record| record.get().len()).sum());
            response.records.extend(records);
            deliveries.push(delivery);
        }
        deliveries.into_iter().for_each(|delivery| _ = delivery.send());
        // More may follow the gaps.
        response.is_loading |= has_acquired && response.records.is_empty();
        Ok(response)
    }

    /// For the topic's partitions that this broker leads, from a random one on.
    fn plan_topic(
        &self,
        group_id: &str,
        topic_id: Uuid,
        owner: &str,
        records_max: u32,
    ) -> Result<FetchPlan, ErrorCode> {
        let image = self.context.image();
        let topic = image.topics().by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let led = topic.partitions.iter().filter(|(_, partition)| partition.leader == Some(self.context.node_id()));
        let mut partitions: Vec<_> = led.map(|(index, _)| (topic_id, *index)).collect();
        let first =
            (clock::random_u64() as usize).checked_rem(partitions.len()).ok_or(ErrorCode::NotLeaderOrFollower)?;
        partitions.rotate_left(first);
        Ok(FetchPlan {
            group_id: group_id.into(),
            partitions,
            demand: Demand { owner: owner.into(), records_max: records_max.into(), is_strict: true, is_first: true },
            bytes_max: READ_BYTES_MAX,
            bytes_min: 1,
            deadline: self.context.clock.deadline(Duration::ZERO),
            awaits_loading: true,
            subscribes: true,
        })
    }
}

fn decode(delivery: &Delivery, bytes_max: usize, min_one: bool) -> Decoded {
    let (source, owner) = (&delivery.queue.partition.id, &*delivery.owner);
    let (mut decoded, mut offsets, mut bytes) = (Decoded::default(), Vec::new(), 0);
    let end = delivery.acquisition.ranges.last().map_or(Offset::ZERO, |last| last.offsets.end);
    decoded.excess = end..end;
    let result = each_record(&delivery.records, |offset, timestamp, record| {
        let Some(acquired) = delivery.acquisition.find(&(offset..offset.plus(1))) else { return offset < end };
        if bytes + record_bytes(&record) > bytes_max && !(min_one && offsets.is_empty()) {
            decoded.excess.start = offset;
            return false;
        }
        let mut json =
            stream_admin::record::as_json(&source.topic, source.partition.get(), offset.get(), timestamp, &record);
        json["delivery_count"] = acquired.delivery_count.into();
        json["receipt"] = Receipt { partition: source.partition, offset, owner: owner.to_owned() }.to_string().into();
        let json = to_raw_value(&json).expect("its keys are strings");
        bytes += json.get().len();
        decoded.records.push(json);
        offsets.push(offset);
        true
    });
    match (result, offsets.last()) {
        (Ok(()), _) => {}
        (Err(_), Some(last)) => decoded.excess.start = last.plus(1),
        // Their locks expire, so that they do not block the partition.
        (Err(reason), None) => {
            tracing::warn!(partition = %source, "records cannot be delivered over HTTP: {reason}");
            return decoded;
        }
    }
    let acquired =
        delivery.acquisition.ranges.iter().flat_map(|range| range.offsets.start.0..range.offsets.end.0).map(Offset);
    let gaps = acquired.filter(|offset| *offset < decoded.excess.start && offsets.binary_search(offset).is_err());
    decoded.gaps =
        gaps.map(|offset| Acknowledgement { offsets: offset..offset.plus(1), kind: AcknowledgeType::Gap }).collect();
    decoded
}
