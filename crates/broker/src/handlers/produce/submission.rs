//! The batches of one request, until each is queued for its partition or rejected. Every slot of the response is completed exactly once.

use std::sync::Arc;

use bytes::Bytes;
use stream_codec::Str;
use stream_codec::batch::{BatchBuilder, BatchHeader};
use stream_log::CheckedBatch;
use stream_partition::ConnectionId;
use stream_types::ErrorCode;
use stream_wire::produce::ProduceRequest;
use tokio::sync::oneshot;

use super::response::{PendingResponse, record_error};
use super::verify::Unverified;
use crate::broker::Broker;
use crate::features::validation::Validated;
use crate::handlers::request::Request;
use crate::net::{Pending, ResponseAction};
use crate::storage::partitions::{
    Acks, AppendOutcome, AppendOutcomes, AppendReply, AppendRequest, AppendRequests, OtherReplicas, Partition,
    ProduceJob,
};

/// A request's batches on their way to the logs.
pub(super) struct Submission {
    pub(super) broker: Arc<Broker>,
    pub(super) connection: ConnectionId,
    pub(super) version: i16,
    pub(super) buffer_bytes: usize,
    pub(super) acks: Acks,
    pub(super) timeout_ms: i32,
    pub(super) transactional_id: Option<Str>,
    job: Arc<ProduceJob>,
    /// Receives the outcomes from `job`.
    done: oneshot::Receiver<AppendOutcomes>,
    response: PendingResponse,
    /// Batches that passed every check.
    pub(super) appends: AppendRequests,
    /// Batches that take too long to check on the connection's thread.
    pub(super) large: Vec<Large>,
    /// Batches that failed validation, perhaps only because this broker lags behind `_schemas`.
    pub(super) invalid: Vec<(usize, Arc<Partition>, Validated)>,
    /// Records that were taken out of a batch, to be stored before it.
    pub(super) dead_letters: Vec<(usize, Arc<Partition>, Vec<BatchBuilder>)>,
    /// Transactional batches that wait for their coordinator.
    pub(super) unverified: Vec<Unverified>,
    /// Batches that validation has rejected.
    pub(super) refused: Vec<(usize, Arc<Partition>, BatchHeader, AppendOutcome)>,
    /// The slots and headers of all transactional batches.
    pub(super) transactional: Vec<(usize, BatchHeader)>,
}

/// A batch that has not been checked, and its slot in the response.
pub(super) struct Large {
    pub(super) slot: usize,
    pub(super) partition: Arc<Partition>,
    pub(super) records: Bytes,
}

impl Submission {
    pub(super) fn new(broker: &Arc<Broker>, request: &Request, body: &ProduceRequest, acks: Acks) -> Submission {
        let response = PendingResponse::new(broker, request, body);
        let (job, done) = ProduceJob::new(response.slot_count());

        Submission {
            broker: Arc::clone(broker),
            connection: ConnectionId(request.session.number),
            version: request.version(),
            buffer_bytes: request.buffer_bytes,
            acks,
            timeout_ms: body.timeout_ms,
            transactional_id: body.transactional_id.clone(),
            job: Arc::new(job),
            done,
            response,
            appends: AppendRequests::new(),
            large: Vec::new(),
            invalid: Vec::new(),
            dead_letters: Vec::new(),
            unverified: Vec::new(),
            refused: Vec::new(),
            transactional: Vec::new(),
        }
    }

    /// Accepts a valid batch. A transactional one still needs verification.
    pub(super) fn push(&mut self, slot: usize, partition: Arc<Partition>, batch: CheckedBatch) {
        if batch.header().attributes.is_transactional() {
            self.begin_verification(slot, partition, batch);
        } else {
            self.queue(slot, partition, batch);
        }
    }

    /// Keeps a batch for [`Submission::append`].
    pub(super) fn queue(&mut self, slot: usize, partition: Arc<Partition>, batch: CheckedBatch) {
        let reply = AppendReply::Produce { job: Arc::clone(&self.job), slot };
        let batch = batch.in_buffer_of(self.buffer_bytes);
        self.appends.push(AppendRequest { partition, batch, acks: self.acks.clone(), reply });
    }

    /// Fails a slot, and reports the rejection to its partition.
    pub(super) fn reject(
        &self,
        slot: usize,
        partition: &Partition,
        header: Option<BatchHeader>,
        outcome: AppendOutcome,
    ) {
        // Before the response: the partition must know of the gap when the producer's next batch arrives.
        if let Some(header) = header {
            partition.rejected(self.broker.clock.monotonic(), &header, outcome.error);
        }
        self.fail_slot(slot, &partition.id.topic, partition.id.partition.get(), outcome);
    }

    pub(super) fn fail_slot(&self, slot: usize, topic: &str, index: i32, outcome: AppendOutcome) {
        if let Acks::None(closer) = &self.acks {
            // There will be no response, so the error is counted here. The disconnect makes the producer refresh its metadata.
            record_error(&self.broker, &self.response.visit, slot, topic, outcome.error);
            closer.close(format!("produce with acks=0 to {topic}-{index} failed: {}", outcome.error));
        }
        self.job.complete(slot, outcome);
    }

    /// Notes for the status who sends records that have expired already. Only here is the client known.
    fn report_expired_batches(&self) {
        let clock = &self.broker.clock;
        let now = clock.wall();
        for AppendRequest { partition, batch, .. } in &self.appends {
            if let Some(expired) = partition.reader().and_then(|reader| reader.expired_batch(batch.header(), now)) {
                let client = self.response.visit.client().map(|client| &client.identity);
                self.broker.metrics.expired_arrivals.record(clock.now(), &partition.id.topic, client, expired);
            }
        }
    }

    /// Queues the batches for their logs, which fixes their order. The response is ready when every slot has its outcome.
    pub(super) fn append(mut self) -> Pending {
        self.report_expired_batches();
        let transactional = self.take_transactional();
        let is_acks_zero = matches!(self.acks, Acks::None(_));
        let other_replicas = OtherReplicas::of(&self.appends, &self.job, self.timeout_ms);

        let Submission { broker, appends, done, response, .. } = self;
        broker.workers.append(appends);

        if is_acks_zero {
            response.start_throttle(&broker);
        } else if response.slot_count() == 0 {
            return Pending::Ready(response.finish(&broker, AppendOutcomes::new()));
        }

        Pending::later(async move {
            // This waits with acks=0 too: a later request of another API must find the batches appended.
            let outcomes = other_replicas.outcomes(done).await;

            // A worker that stops drops its batches, which may or may not have been appended.
            let mut outcomes = outcomes.unwrap_or_else(|| response.all_failed(ErrorCode::RequestTimedOut));
            if let Some(transactional) = transactional {
                Box::pin(transactional.report_sequence_errors(&broker, &mut outcomes)).await;
            }

            // A producer that gives up after three retries must not use them up before its wait is over.
            if outcomes.iter().any(|outcome| outcome.is_held) {
                Box::pin(broker.stopping.sleep(stream_log::PRODUCER_HOLD / 3)).await;
            }

            if is_acks_zero { ResponseAction::NoOp } else { response.finish(&broker, outcomes) }
        })
    }
}
