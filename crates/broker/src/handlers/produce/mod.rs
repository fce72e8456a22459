//! Produce (key 0), versions 3–13.
//!
//! - Stage 1, in request order: batches are checked and handed to their partitions' workers; then the connection may begin its
//!   next Produce. Every record is validated, on the connection's thread. A batch that decompresses to too much, or needs another codec, is
//!   validated on one of a few other threads, while earlier requests are written and synced.
//! - Stage 2: the response is sent when every partition is appended (acks=1) or committed (acks=all), or when other in-sync replicas took longer
//!   than `timeout_ms`.
//! - Needs Write on each topic, and on the transactional id of transactional records.
//! - The first batch of a transaction in a partition waits for its coordinator, which verifies the partition, or from v12 adds it
//!   (KIP-890). Transactional batches are acknowledged once committed, also with acks=1.
//! - Where the topic asks for it, records have to fit their schema (`validation`). A transaction with a rejected batch cannot commit.
//! - Every rejection is reported to the partition, so that no later batch of the producer overtakes one that will be retried.
//! - acks=0: no response; an error closes the connection.
//! - A client above `producer_byte_rate` gets a throttle time, during which its connection is not read (KIP-219).
//! - v3+: exactly one batch of magic 2 a partition. v7: zstd. v8: record errors (KIP-467).
//!   v10: leader hints (KIP-951). v13: topics by id.
//! - Versions 0–2 are advertised for old librdkafka (KAFKA-18659) and refused.

mod peek;
mod rejected;
mod verify;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_codec::batch::{BatchBuilder, BatchHeader};
use stream_codec::{Records, Str};
use stream_log::CheckedBatch;
use stream_partition::TopicRef;
use stream_security::acl::{Operation, ResourceType};
use stream_security::quota::QuotaType;
use stream_types::panics::{isolated, isolated_fn};
use stream_types::{ErrorCode, Monotonic, PartitionIndex, Uuid, limits, planted};
use stream_wire::api::ApiKey;
use stream_wire::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceRequest,
    ProduceResponse, TopicProduceResponse,
};
use tokio::sync::oneshot;
use tokio::task::JoinError;

use self::peek::{idempotent_header, is_intact, is_transactional, is_zstd};
use self::rejected::TransactionalBatches;
use self::verify::Unverified;
use super::leaders::{LeaderEndpoint, Leaders};
use super::request::{Request, Responder};
use crate::broker::Broker;
use crate::coordinators::internal_topics::{InternalTopic, Writers};
use crate::features::registry::Freshness;
use crate::features::validation::{Sender, Validated, Verdict};
use crate::monitoring::clients::Visit;
use crate::net::{ChannelThrottle, ListenerInfo, Pending, ResponseAction};
use crate::storage::partitions::{
    Acks, AppendOutcome, AppendReply, AppendRequest, OtherReplicas, Partition, ProduceJob, error_map,
};

/// The first version that may carry zstd.
const ZSTD_VERSION: i16 = 7;
/// The first version with leader hints.
const HINTS_VERSION: i16 = 10;

/// The partitions of one topic, in the order of their slots in the response.
#[derive(Debug)]
struct TopicSlots {
    name: Str,
    topic_id: Uuid,
    partitions: Vec<i32>,
}

/// The client of a request: its error counters, and its throttle if it is over its quota.
#[derive(Debug)]
struct ProducerClient {
    visit: Visit,
    pause: Option<(ChannelThrottle, Duration)>,
}

impl ProducerClient {
    fn of(broker: &Broker, request: &Request) -> ProducerClient {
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

/// Appends batches to partitions.
pub(crate) fn handle(broker: &Arc<Broker>, request: &Request) -> Pending {
    let body: ProduceRequest = match request.decode() {
        Ok(body) => body,
        Err(pending) => return pending,
    };
    if !may_be_transactional(broker, request, &body) {
        return reject_all(broker, request, &body, ErrorCode::TransactionalIdAuthorizationFailed);
    }
    let acks = match body.acks {
        0 => Acks::None(request.session.closer.clone()),
        1 => Acks::Leader,
        -1 if planted::is("acks-all-waits-for-the-leader-alone") => Acks::Leader,
        -1 => Acks::All,
        _ => return reject_all(broker, request, &body, ErrorCode::InvalidRequiredAcks),
    };
    let producer_client = ProducerClient::of(broker, request);
    let slot_count = body.topic_data.iter().map(|topic| topic.partition_data.len()).sum();
    let (job, done) = ProduceJob::new(slot_count);
    let mut submission = Submission {
        broker: Arc::clone(broker),
        version: request.version(),
        buffer_bytes: request.buffer_bytes,
        acks,
        timeout_ms: body.timeout_ms,
        transactional_id: body.transactional_id.clone(),
        job: Arc::new(job),
        appends: Vec::new(),
        large: Vec::new(),
        invalid: Vec::new(),
        dead_letters: Vec::new(),
        unverified: Vec::new(),
        refused: Vec::new(),
        transactional: Vec::new(),
    };
    let topics = submission.fill(request, body);
    let listener = Arc::clone(&request.session.listener);
    let transactional = submission.take_transactional();
    let pending_response = PendingResponse {
        broker: Arc::clone(broker),
        responder: request.responder,
        listener,
        producer_client,
        topics,
        done,
        transactional,
    };
    if submission.large.is_empty() && submission.unverified.is_empty() {
        let is_acks_zero = submission.is_acks_zero();
        let others = submission.append();
        return pending_response.respond(slot_count, is_acks_zero, others);
    }
    let (session, client_id) = (request.session.clone(), request.client_id.clone());
    let sender = sender(request);
    // Spawned, so that a client disconnect does not cancel the append. The connection begins no other request until it ends, which
    // keeps a producer's batches in order.
    let checking = tokio::spawn(isolated(submission.complete(sender)));
    Pending::beginning(async move {
        let Ok(Ok((is_acks_zero, others, spent))) = checking.await else {
            return Pending::Ready(ResponseAction::Close("the check of a batch ended early".to_owned()));
        };
        let PendingResponse { broker, responder, .. } = &pending_response;
        let (broker, api) = (Arc::clone(broker), (responder.api, responder.version));
        let pending = pending_response.respond(slot_count, is_acks_zero, others);
        if !broker.quotas.limits_any(QuotaType::Request) {
            return pending;
        }
        broker.quotas.charge_time(api, &session, client_id.as_deref(), spent, pending)
    })
}

/// The client, as dead letters and the console name it.
fn sender(request: &Request) -> Sender {
    Sender {
        user: request.session.principal.to_string(),
        client_id: request.client_id.as_deref().unwrap_or_default().to_owned(),
        from: request.session.peer.ip().to_string(),
    }
}

/// What the response needs, beside the outcomes.
struct PendingResponse {
    broker: Arc<Broker>,
    responder: Responder,
    listener: Arc<ListenerInfo>,
    producer_client: ProducerClient,
    topics: Vec<TopicSlots>,
    done: oneshot::Receiver<Vec<AppendOutcome>>,
    transactional: Option<Box<TransactionalBatches>>,
}

impl PendingResponse {
    /// The response to batches that have been given to their logs.
    fn respond(self, slot_count: usize, is_acks_zero: bool, others: OtherReplicas) -> Pending {
        let PendingResponse { broker, responder, listener, producer_client, topics, done, transactional } = self;
        if is_acks_zero {
            producer_client.pause(&broker);
        } else if slot_count == 0 {
            return Pending::Ready(respond(&broker, responder, &listener, &producer_client, topics, Vec::new()));
        }
        Pending::later(async move {
            // A log's writer that ends leaves its batches unanswered.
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

/// Whether the client may use the transactional id of what it sends, if any of that is transactional.
fn may_be_transactional(broker: &Broker, request: &Request, body: &ProduceRequest) -> bool {
    if !broker.authorization.is_on() {
        return true;
    }
    let mut records =
        body.topic_data.iter().flat_map(|topic| &topic.partition_data).filter_map(|data| data.records.as_ref());
    if !records.any(is_transactional) {
        return true;
    }
    body.transactional_id
        .as_deref()
        .is_some_and(|id| broker.may(&request.session, Operation::Write, ResourceType::TransactionalId, id))
}

/// A request's batches on their way to the logs.
struct Submission {
    broker: Arc<Broker>,
    version: i16,
    buffer_bytes: usize,
    acks: Acks,
    timeout_ms: i32,
    transactional_id: Option<Str>,
    job: Arc<ProduceJob>,
    /// What may be appended.
    appends: Vec<AppendRequest>,
    /// What takes too long to check on the connection's thread.
    large: Vec<Large>,
    /// What failed validation, perhaps only because this broker lags behind `_schemas`.
    invalid: Vec<(usize, Arc<Partition>, Validated)>,
    /// Records that were taken out of a batch, to be stored before it.
    dead_letters: Vec<(usize, Arc<Partition>, Vec<BatchBuilder>)>,
    /// Transactional batches that wait for their coordinator.
    unverified: Vec<Unverified>,
    /// What validation has refused.
    refused: Vec<(usize, Arc<Partition>, BatchHeader, AppendOutcome)>,
    /// The slots and headers of all transactional batches.
    transactional: Vec<(usize, BatchHeader)>,
}

/// A batch that has not been checked, and its place among the request's.
struct Large {
    slot: usize,
    partition: Arc<Partition>,
    records: Bytes,
}

/// How many bytes of a request's batches may still be decompressed, and validated, on the connection's thread.
struct InlineBudget {
    decompressed: usize,
    validated: usize,
}

/// The result of validation on the connection's thread.
enum InlineValidation {
    Checked(CheckedBatch),
    Large(Bytes),
}

impl Submission {
    fn is_acks_zero(&self) -> bool {
        matches!(self.acks, Acks::None(_))
    }

    /// Sorts the request's batches; the slots follow its order.
    fn fill(&mut self, request: &Request, body: ProduceRequest) -> Vec<TopicSlots> {
        let broker = Arc::clone(&self.broker);
        let (image, now) = (broker.image(), broker.clock.monotonic());
        let mut topics = Vec::with_capacity(body.topic_data.len());
        let mut slot = 0;
        let mut budget = InlineBudget {
            decompressed: limits::OPENED_AT_ONCE_BYTES_MAX,
            validated: limits::VALIDATED_AT_ONCE_BYTES_MAX,
        };
        for topic in body.topic_data {
            let known =
                if self.version >= 13 { image.topics().by_id(topic.topic_id) } else { image.topic(&topic.name) };
            let name = known.map_or(&*topic.name, |known| &known.name);
            // What is not known by its id has no name to be denied by.
            let is_denied = (known.is_some() || self.version < 13)
                && !broker.may(&request.session, Operation::Write, ResourceType::Topic, name);
            let mut topic_slots = TopicSlots {
                name: topic.name,
                topic_id: topic.topic_id,
                partitions: Vec::with_capacity(topic.partition_data.len()),
            };
            for data in topic.partition_data {
                topic_slots.partitions.push(data.index);
                let partition = match known {
                    _ if is_denied => Err(ErrorCode::TopicAuthorizationFailed),
                    None if self.version >= 13 => Err(ErrorCode::UnknownTopicId),
                    None => Err(ErrorCode::UnknownTopicOrPartition),
                    Some(known) => broker.partition(known, data.index),
                };
                match partition {
                    Ok(partition) => self.add(now, slot, partition, data.records, &mut budget),
                    Err(error) => {
                        if let Some(header) = data.records.as_ref().and_then(idempotent_header).filter(|_| !is_denied) {
                            let topic = if self.version >= 13 {
                                TopicRef::Id(topic_slots.topic_id)
                            } else {
                                TopicRef::Name(Box::from(&*topic_slots.name))
                            };
                            broker.partitions.early_rejections.record(now, topic, PartitionIndex(data.index), &header);
                        }
                        let outcome = AppendOutcome::refused(error, None);
                        self.fail_slot(slot, format_args!("{}-{}", topic_slots.name, data.index), outcome);
                    }
                }
                slot += 1;
            }
            topics.push(topic_slots);
        }
        topics
    }

    /// Adds a batch for a partition that this broker holds.
    fn add(
        &mut self,
        now: Monotonic,
        slot: usize,
        partition: Arc<Partition>,
        records: Option<Records>,
        budget: &mut InlineBudget,
    ) {
        let header = records.as_ref().and_then(idempotent_header);
        if let Some(header) = &header {
            self.broker.partitions.early_rejections.transfer(now, &partition, header);
            if header.attributes.is_transactional() {
                self.transactional.push((slot, *header));
            }
        }
        if let Err(refusal) = partition.admit(now, header.as_ref()) {
            return self.fail_slot(slot, format_args!("{}", partition.id), partition.outcome_of(&refusal));
        }
        match self.validate_inline(&partition, records, budget) {
            Ok(InlineValidation::Checked(batch)) => self.push(slot, partition, batch),
            Ok(InlineValidation::Large(records)) => self.large.push(Large { slot, partition, records }),
            Err(outcome) => self.reject(slot, &partition, header, outcome),
        }
    }

    /// Whether records may go to a partition, and as much of a check as the `budget` allows.
    fn validate_inline(
        &self,
        partition: &Partition,
        records: Option<Records>,
        budget: &mut InlineBudget,
    ) -> Result<InlineValidation, AppendOutcome> {
        may_append(&self.broker, partition, records.as_ref())?;
        if self.version < ZSTD_VERSION && records.as_ref().is_some_and(|records| is_zstd(records) && is_intact(records))
        {
            let message = format!("zstd needs Produce version {ZSTD_VERSION} or above");
            return Err(AppendOutcome::refused(ErrorCode::UnsupportedCompressionType, message));
        }
        let records = records.and_then(|records| records.to_bytes()).unwrap_or_default();
        let (now, decompressed_before) = (self.broker.clock.wall(), budget.decompressed);
        let checked = CheckedBatch::check_quickly(&records, &partition.rules(), now, &mut budget.decompressed);
        let Some(mut batch) = checked.map_err(|error| error_map::check_error(&error))? else {
            return Ok(InlineValidation::Large(records));
        };
        let is_valid = partition.validation().is_none_or(|rules| {
            let bytes = batch.size().max(decompressed_before - budget.decompressed);
            let Some(left) = budget.validated.checked_sub(bytes) else { return false };
            budget.validated = left;
            self.broker.validation.fits_at_once(partition, &rules, &mut batch)
        });
        Ok(if is_valid { InlineValidation::Checked(batch) } else { InlineValidation::Large(records) })
    }

    /// Does what has to wait, and appends. Returns whether there is no response, whom it waits for, and the time spent on checks.
    async fn complete(mut self, sender: Sender) -> Result<(bool, OtherReplicas, Duration), JoinError> {
        let mut spent = Duration::ZERO;
        if !self.large.is_empty() {
            (self, spent) = self.off_thread(Submission::check_large).await?;
        }
        if !self.invalid.is_empty() {
            let lacks_schema = self.invalid.iter().any(|(.., validated)| validated.lacks_schema());
            let freshness = self.broker.schemas.catch_up(lacks_schema).await;
            let (concluded, more) =
                self.off_thread(move |submission| submission.conclude_invalid(freshness, &sender)).await?;
            (self, spent) = (concluded, spent + more);
            self.reject_refused().await;
        }
        // Before the append: after it, a retry of the batch is a duplicate, and its invalid records could be lost.
        self.store_dead_letters().await;
        self.verify().await;
        // One partition may be named twice: its batches keep their order.
        self.appends.sort_by_key(|append| append.reply.slot());
        Ok((self.is_acks_zero(), self.append(), spent))
    }

    /// Runs a step that takes its time; returns how long it took.
    async fn off_thread(
        mut self,
        step: impl FnOnce(&mut Submission) + Send + 'static,
    ) -> Result<(Submission, Duration), JoinError> {
        let permit = self.broker.permits.batch_validations.acquire().await;
        let memory = self.broker.memory.reserve_for_decompression().await;
        tokio::task::spawn_blocking(isolated_fn(move || {
            let began = self.broker.clock.monotonic();
            step(&mut self);
            let spent = self.broker.clock.monotonic().since(began);
            drop((permit, memory));
            (self, spent)
        }))
        .await
    }

    /// Checks what was left over, and whether records fit their schema.
    fn check_large(&mut self) {
        for Large { slot, partition, records } in std::mem::take(&mut self.large) {
            let header = BatchHeader::parse(&records).ok();
            let checked = CheckedBatch::check(records, &partition.rules(), self.broker.clock.wall());
            match (checked, partition.validation()) {
                (Err(error), _) => self.reject(slot, &partition, header, error_map::check_error(&error)),
                (Ok(batch), None) => self.push(slot, Arc::clone(&partition), partition.with_ids(batch)),
                (Ok(batch), Some(rules)) => match self.broker.validation.check(&partition, rules, batch) {
                    validated if validated.is_valid() => self.push(slot, partition, validated.batch),
                    validated => self.invalid.push((slot, partition, validated)),
                },
            }
        }
    }

    fn conclude_invalid(&mut self, freshness: Freshness, sender: &Sender) {
        for (slot, partition, validated) in std::mem::take(&mut self.invalid) {
            let header = *validated.batch.header();
            match self.broker.validation.conclude(&partition, validated, freshness, sender) {
                Verdict::Append(batch, dead_letters) => {
                    if !dead_letters.is_empty() {
                        self.dead_letters.push((slot, Arc::clone(&partition), dead_letters));
                    }
                    self.push(slot, partition, batch);
                }
                Verdict::Refuse(outcome) => self.refused.push((slot, partition, header, outcome)),
            }
        }
    }

    fn push(&mut self, slot: usize, partition: Arc<Partition>, batch: CheckedBatch) {
        if batch.header().attributes.is_transactional() {
            self.begin_verification(slot, partition, batch);
        } else {
            self.queue(slot, partition, batch);
        }
    }

    fn queue(&mut self, slot: usize, partition: Arc<Partition>, batch: CheckedBatch) {
        let reply = AppendReply::Produce { job: Arc::clone(&self.job), slot };
        let batch = batch.in_buffer_of(self.buffer_bytes);
        self.appends.push(AppendRequest { partition, batch, acks: self.acks.clone(), reply });
    }

    fn reject(&self, slot: usize, partition: &Partition, header: Option<BatchHeader>, outcome: AppendOutcome) {
        // Before the response: the partition must know of the gap when the producer's next batch arrives.
        if let Some(header) = header {
            partition.rejected(self.broker.clock.monotonic(), &header, outcome.error);
        }
        self.fail_slot(slot, format_args!("{}", partition.id), outcome);
    }

    fn fail_slot(&self, slot: usize, partition: std::fmt::Arguments<'_>, outcome: AppendOutcome) {
        if let Acks::None(closer) = &self.acks {
            closer.close(format!("produce with acks=0 to {partition} failed: {}", outcome.error));
        }
        self.job.complete(slot, outcome);
    }

    /// Stores the invalid records. If that fails, the whole batch is rejected, so that the producer retries it.
    async fn store_dead_letters(&mut self) {
        for (slot, partition, dead_letters) in std::mem::take(&mut self.dead_letters) {
            let Some(rules) = partition.validation() else { continue };
            if let Err(outcome) = self.broker.validation.store_dead_letters(&partition, &rules, dead_letters).await
                && !planted::is("a-failed-dead-letter-is-dropped")
            {
                let index = self.appends.iter().position(|append| append.reply.slot() == slot);
                let header = index.map(|index| *self.appends.remove(index).batch.header());
                self.reject(slot, &partition, header, outcome);
            }
        }
    }

    /// Gives the batches to their partitions' workers; returns the replicas that the response waits for.
    fn append(self) -> OtherReplicas {
        let others = OtherReplicas::of(&self.appends, &self.job, self.timeout_ms);
        self.broker.workers.append(self.appends);
        others
    }
}

/// Whether clients may write to a partition now, and records like these.
fn may_append(broker: &Broker, partition: &Partition, records: Option<&Records>) -> Result<(), AppendOutcome> {
    let topic = &partition.id.topic;
    match InternalTopic::named(broker, topic).map(InternalTopic::writers) {
        Some(Writers::Coordinator) => {
            let message = format!("Cannot append to internal topic {topic}");
            return Err(AppendOutcome::refused(ErrorCode::InvalidTopicException, message));
        }
        Some(Writers::Brokers) => {
            let message = format!("{topic} is the audit log, which only the broker writes");
            return Err(AppendOutcome::refused(ErrorCode::TopicAuthorizationFailed, message));
        }
        Some(Writers::BrokersAndClients) | None => {}
    }
    // The reserve is for Kafka's own topics and the metadata log.
    let bytes = records.map_or(0, Records::len);
    if partition.reader().is_some_and(|reader| !broker.disk_space.admits(&reader.dir(), bytes)) {
        let message = "the log directory is full; records are accepted again when space is free".to_owned();
        return Err(AppendOutcome::refused(ErrorCode::KafkaStorageError, message));
    }
    Ok(())
}

fn respond(
    broker: &Broker,
    responder: Responder,
    listener: &ListenerInfo,
    producer_client: &ProducerClient,
    topics: Vec<TopicSlots>,
    outcomes: Vec<AppendOutcome>,
) -> ResponseAction {
    for outcome in outcomes.iter().filter(|outcome| !outcome.error.is_none()) {
        broker.metrics.error(ApiKey::Produce, outcome.error);
        producer_client.visit.client().inspect(|client| client.failed(ApiKey::Produce));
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

fn reject_all(broker: &Broker, request: &Request, body: &ProduceRequest, error: ErrorCode) -> Pending {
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
