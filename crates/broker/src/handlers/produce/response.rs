//! Builds the response from the outcome of each partition, with leader hints and the throttle time.

use std::sync::Arc;
use std::time::Duration;

use stream_security::quota::QuotaType;
use stream_types::ErrorCode;
use stream_wire::api::ApiKey;
use stream_wire::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceRequest,
    ProduceResponse, TopicProduceResponse,
};

use crate::broker::Broker;
use crate::handlers::leaders::{LeaderEndpoint, Leaders};
use crate::handlers::request::{Request, Responder};
use crate::net::{ChannelThrottle, ListenerInfo, Pending, ResponseAction};
use crate::storage::partitions::{AppendOutcome, AppendOutcomes};
use crate::telemetry::clients::Visit;

/// The first version with leader hints.
const HINTS_VERSION: i16 = 10;

/// Of one request, only so many refused batches are noted for the status, which takes a lock.
const NOTED_REFUSALS_MAX: usize = 64;

/// A response that lacks only the outcomes of its partitions.
pub(super) struct PendingResponse {
    responder: Responder,
    listener: Arc<ListenerInfo>,
    /// The client's error counters.
    pub(super) visit: Visit,
    /// Set if the client is over its quota.
    throttle: Option<(ChannelThrottle, Duration)>,
    /// Their partitions are in slot order.
    topics: Vec<TopicProduceResponse>,
}

impl PendingResponse {
    /// Lists the request's partitions, and charges its size to the client's quota.
    pub(super) fn new(broker: &Broker, request: &Request, body: &ProduceRequest) -> PendingResponse {
        let mut topics = Vec::with_capacity(body.topic_data.len());
        for topic in &body.topic_data {
            let mut partition_responses = Vec::with_capacity(topic.partition_data.len());
            for data in &topic.partition_data {
                partition_responses.push(PartitionProduceResponse { index: data.index, ..Default::default() });
            }
            topics.push(TopicProduceResponse {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partition_responses,
            });
        }

        let session = &request.session;
        let usage =
            broker.quotas.record(QuotaType::Produce, session, request.client_id.as_deref(), request.body.len() as f64);
        let throttle = (!usage.throttle.is_zero()).then(|| (session.channel_throttle.clone(), usage.throttle));

        PendingResponse {
            responder: request.responder,
            listener: Arc::clone(&session.listener),
            visit: session.visit.clone(),
            throttle,
            topics,
        }
    }

    /// The number of partitions in the request.
    pub(super) fn slot_count(&self) -> usize {
        self.topics.iter().map(|topic| topic.partition_responses.len()).sum()
    }

    /// The same error for every slot.
    pub(super) fn all_failed(&self, error: ErrorCode) -> AppendOutcomes {
        std::iter::repeat_n(AppendOutcome::refused(error, None), self.slot_count()).collect()
    }

    /// Mutes the connection if the client is over its quota. Returns `throttle_time_ms`.
    pub(super) fn start_throttle(&self, broker: &Broker) -> i32 {
        match &self.throttle {
            Some((channel, duration)) => broker.quotas.pause(channel, *duration),
            None => 0,
        }
    }

    /// Encodes the response, given one outcome for each slot.
    pub(super) fn finish(self, broker: &Broker, outcomes: AppendOutcomes) -> ResponseAction {
        let has_errors = outcomes.iter().any(|outcome| !outcome.error.is_none());
        let mut leaders = None;
        if has_errors {
            record_errors(broker, &self.visit, &self.topics, &outcomes);
            if self.responder.version >= HINTS_VERSION {
                leaders = Some(Leaders::new(broker));
            }
        }

        let throttle_time_ms = self.start_throttle(broker);
        let mut response = ProduceResponse { responses: self.topics, throttle_time_ms, node_endpoints: Vec::new() };
        let mut outcomes = outcomes.into_iter();
        for topic in &mut response.responses {
            for partition in &mut topic.partition_responses {
                let outcome = outcomes.next().expect("every slot has an outcome");
                if let Some(leaders) = &mut leaders
                    && let Some((leader_id, leader_epoch)) =
                        leaders.of(outcome.error, (topic.topic_id, topic.name.as_str()), partition.index)
                {
                    partition.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
                }
                set_outcome(partition, outcome);
            }
        }

        // With the new leaders' addresses, the producer can retry without a Metadata request (KIP-951).
        if let Some(leaders) = leaders {
            for LeaderEndpoint { node_id, host, port, rack } in leaders.endpoints(&self.listener.name) {
                response.node_endpoints.push(NodeEndpoint { node_id, host, port, rack });
            }
        }

        self.responder.respond(&response)
    }
}

fn set_outcome(partition: &mut PartitionProduceResponse, outcome: AppendOutcome) {
    partition.error_code = outcome.error.code();
    partition.error_message = outcome.message.map(Into::into);
    partition.base_offset = outcome.base_offset.get();
    partition.log_append_time_ms = outcome.log_append_time.0;
    partition.log_start_offset = outcome.log_start_offset.get();

    for (batch_index, message) in outcome.record_errors {
        let batch_index_error_message = Some(message.into());
        partition.record_errors.push(BatchIndexAndErrorMessage { batch_index, batch_index_error_message });
    }
}

#[cold]
fn record_errors(broker: &Broker, visit: &Visit, topics: &[TopicProduceResponse], outcomes: &[AppendOutcome]) {
    let image = broker.image();
    let slots = topics.iter().flat_map(|topic| std::iter::repeat_n(topic, topic.partition_responses.len()));
    let failed = slots.zip(outcomes).filter(|(_, outcome)| !outcome.error.is_none());

    for (number, (topic, outcome)) in failed.enumerate() {
        // From version 13 on, the request has only the id.
        let name = image.topics().by_id(topic.topic_id).map_or(&*topic.name, |known| &known.name);
        record_error(broker, visit, number, name, outcome.error);
    }
}

/// Counts a refused batch. It is noted for the status if its `number` within the request is low.
pub(super) fn record_error(broker: &Broker, visit: &Visit, number: usize, topic: &str, error: ErrorCode) {
    broker.metrics.error(ApiKey::Produce, error);
    if let Some(client) = visit.client() {
        client.failed(ApiKey::Produce);
    }

    if number < NOTED_REFUSALS_MAX {
        let client = visit.client().map(|client| &client.identity);
        broker.metrics.produce_refusals.record(broker.clock.monotonic(), topic, client, error);
    }
}

/// Responds with `error` for every partition.
pub(super) fn reject_all(broker: &Broker, request: &Request, body: &ProduceRequest, error: ErrorCode) -> Pending {
    let response = PendingResponse::new(broker, request, body);
    let outcomes = response.all_failed(error);
    Pending::Ready(response.finish(broker, outcomes))
}
