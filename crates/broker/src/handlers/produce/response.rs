//! Builds the response from the outcome of each partition, with leader hints and the throttle time.

use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_security::quota::QuotaType;
use stream_types::{ErrorCode, Uuid};
use stream_wire::api::ApiKey;
use stream_wire::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceRequest,
    ProduceResponse, TopicProduceResponse,
};
use tokio::sync::oneshot;

use super::rejected::TransactionalBatches;
use crate::broker::Broker;
use crate::handlers::leaders::{LeaderEndpoint, Leaders};
use crate::handlers::request::{Request, Responder};
use crate::net::{ChannelThrottle, ListenerInfo, Pending, ResponseAction};
use crate::storage::partitions::{AppendOutcome, OtherReplicas};
use crate::telemetry::clients::Visit;

/// The first version with leader hints.
const HINTS_VERSION: i16 = 10;

/// Of one request, only so many refused batches are noted for the status, which takes a lock.
const NOTED_REFUSALS_MAX: usize = 64;

/// The partitions of one topic, in the order of their slots in the response.
#[derive(Debug)]
pub(super) struct TopicSlots {
    pub(super) name: Str,
    pub(super) topic_id: Uuid,
    pub(super) partitions: Vec<i32>,
}

/// The client of a request: its error counters, and its throttle if it is over its quota.
#[derive(Debug)]
pub(super) struct ProducerClient {
    visit: Visit,
    pause: Option<(ChannelThrottle, Duration)>,
}

impl ProducerClient {
    pub(super) fn of(broker: &Broker, request: &Request) -> ProducerClient {
        let (session, client_id) = (&request.session, request.client_id.as_deref());
        let usage = broker.quotas.record(QuotaType::Produce, session, client_id, request.body.len() as f64);
        let pause = (!usage.throttle.is_zero()).then(|| (session.channel_throttle.clone(), usage.throttle));
        ProducerClient { visit: session.visit.clone(), pause }
    }

    /// Starts the throttle, and returns `throttle_time_ms`.
    fn pause(&self, broker: &Broker) -> i32 {
        self.pause.as_ref().map_or(0, |(channel_throttle, throttle)| broker.quotas.pause(channel_throttle, *throttle))
    }
}

/// What the response needs, beside the outcomes.
pub(super) struct PendingResponse {
    pub(super) broker: Arc<Broker>,
    pub(super) responder: Responder,
    pub(super) listener: Arc<ListenerInfo>,
    pub(super) producer_client: ProducerClient,
    pub(super) topics: Vec<TopicSlots>,
    pub(super) done: oneshot::Receiver<Vec<AppendOutcome>>,
    pub(super) transactional: Option<Box<TransactionalBatches>>,
}

impl PendingResponse {
    /// The response to batches that have been given to their logs.
    pub(super) fn respond(self, slot_count: usize, is_acks_zero: bool, others: OtherReplicas) -> Pending {
        let PendingResponse { broker, responder, listener, producer_client, topics, done, transactional } = self;
        if is_acks_zero {
            producer_client.pause(&broker);
        } else if slot_count == 0 {
            return Pending::Ready(respond(&broker, responder, &listener, &producer_client, topics, Vec::new()));
        }
        Pending::later(async move {
            // A worker that stops drops its batches, which may or may not have been appended.
            let unknown = || vec![AppendOutcome::refused(ErrorCode::RequestTimedOut, None); slot_count];
            // Also with acks=0: a later request of another API must find the batches appended.
            let mut outcomes = others.outcomes(done).await.unwrap_or_else(unknown);
            if let Some(transactional) = transactional {
                Box::pin(transactional.report_sequence_errors(&broker, &mut outcomes)).await;
            }
            if is_acks_zero {
                ResponseAction::NoOp
            } else {
                respond(&broker, responder, &listener, &producer_client, topics, outcomes)
            }
        })
    }
}

fn respond(
    broker: &Broker,
    responder: Responder,
    listener: &ListenerInfo,
    producer_client: &ProducerClient,
    topics: Vec<TopicSlots>,
    outcomes: Vec<AppendOutcome>,
) -> ResponseAction {
    if outcomes.iter().any(|outcome| !outcome.error.is_none()) {
        record_errors(broker, &producer_client.visit, &topics, &outcomes);
    }
    let mut leaders: Option<Leaders> = None;
    let mut outcomes = outcomes.into_iter();
    let mut response = ProduceResponse { throttle_time_ms: producer_client.pause(broker), ..Default::default() };
    for topic_slots in topics {
        let mut leader_of = |index, error: ErrorCode| {
            if error.is_none() || responder.version < HINTS_VERSION {
                return LeaderIdAndEpoch::default();
            }
            let leaders = leaders.get_or_insert_with(|| Leaders::new(broker));
            let leader = leaders.of(error, (topic_slots.topic_id, &topic_slots.name), index);
            leader.map_or_else(LeaderIdAndEpoch::default, |(leader_id, leader_epoch)| LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
            })
        };
        let partition_responses = topic_slots
            .partitions
            .into_iter()
            .zip(outcomes.by_ref())
            .map(|(index, outcome)| PartitionProduceResponse {
                current_leader: leader_of(index, outcome.error),
                index,
                error_code: outcome.error.code(),
                base_offset: outcome.base_offset.get(),
                log_append_time_ms: outcome.log_append_time.0,
                log_start_offset: outcome.log_start_offset.get(),
                record_errors: outcome
                    .record_errors
                    .into_iter()
                    .map(|(batch_index, message)| BatchIndexAndErrorMessage {
                        batch_index,
                        batch_index_error_message: Some(message.into()),
                    })
                    .collect(),
                error_message: outcome.message.map(Into::into),
            })
            .collect();
        response.responses.push(TopicProduceResponse {
            name: topic_slots.name,
            topic_id: topic_slots.topic_id,
            partition_responses,
        });
    }
    if let Some(leaders) = leaders {
        let endpoints = leaders.endpoints(&listener.name).into_iter();
        let node = |LeaderEndpoint { node_id, host, port, rack }| NodeEndpoint { node_id, host, port, rack };
        response.node_endpoints = endpoints.map(node).collect();
    }
    responder.respond(&response)
}

#[cold]
fn record_errors(broker: &Broker, visit: &Visit, topics: &[TopicSlots], outcomes: &[AppendOutcome]) {
    let image = broker.image();
    let slots = topics.iter().flat_map(|topic| std::iter::repeat_n(topic, topic.partitions.len()));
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

pub(super) fn reject_all(broker: &Broker, request: &Request, body: &ProduceRequest, error: ErrorCode) -> Pending {
    let mut outcomes = Vec::new();
    let mut topics = Vec::new();
    for topic in &body.topic_data {
        let partitions: Vec<i32> = topic.partition_data.iter().map(|data| data.index).collect();
        outcomes.extend(partitions.iter().map(|_| AppendOutcome::refused(error, None)));
        topics.push(TopicSlots { name: topic.name.clone(), topic_id: topic.topic_id, partitions });
    }
    Pending::Ready(respond(
        broker,
        request.responder,
        &request.session.listener,
        &ProducerClient::of(broker, request),
        topics,
        outcomes,
    ))
}
