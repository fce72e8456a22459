//! The batches of one request, until each is queued for its partition or rejected. Every slot of the response is completed exactly once.

use std::sync::Arc;

use bytes::Bytes;
use stream_codec::Str;
use stream_codec::batch::{BatchBuilder, BatchHeader};
use stream_log::CheckedBatch;
use stream_partition::ConnectionId;
use stream_wire::produce::ProduceRequest;

use super::response::record_error;
use super::verify::Unverified;
use crate::broker::Broker;
use crate::features::validation::Validated;
use crate::handlers::request::Request;
use crate::storage::partitions::{
    Acks, AppendOutcome, AppendReply, AppendRequest, OtherReplicas, Partition, ProduceJob,
};
use crate::telemetry::clients::Visit;

/// A request's batches on their way to the logs.
pub(super) struct Submission {
    pub(super) broker: Arc<Broker>,
    pub(super) connection: ConnectionId,
    pub(super) version: i16,
    pub(super) buffer_bytes: usize,
    pub(super) acks: Acks,
    /// With acks=0 there is no response in which errors could be counted.
    unanswered_client: Option<Visit>,
    pub(super) timeout_ms: i32,
    pub(super) transactional_id: Option<Str>,
    pub(super) job: Arc<ProduceJob>,
    /// What may be appended.
    pub(super) appends: Vec<AppendRequest>,
    /// What takes too long to check on the connection's thread.
    pub(super) large: Vec<Large>,
    /// What failed validation, perhaps only because this broker lags behind `_schemas`.
    pub(super) invalid: Vec<(usize, Arc<Partition>, Validated)>,
    /// Records that were taken out of a batch, to be stored before it.
    pub(super) dead_letters: Vec<(usize, Arc<Partition>, Vec<BatchBuilder>)>,
    /// Transactional batches that wait for their coordinator.
    pub(super) unverified: Vec<Unverified>,
    /// What validation has refused.
    pub(super) refused: Vec<(usize, Arc<Partition>, BatchHeader, AppendOutcome)>,
    /// The slots and headers of all transactional batches.
    pub(super) transactional: Vec<(usize, BatchHeader)>,
}

/// A batch that has not been checked, and its place among the request's.
pub(super) struct Large {
    pub(super) slot: usize,
    pub(super) partition: Arc<Partition>,
    pub(super) records: Bytes,
}

impl Submission {
    pub(super) fn new(
        broker: &Arc<Broker>,
        request: &Request,
        body: &ProduceRequest,
        acks: Acks,
        job: ProduceJob,
    ) -> Submission {
        Submission {
            broker: Arc::clone(broker),
            connection: ConnectionId(request.session.number),
            version: request.version(),
            buffer_bytes: request.buffer_bytes,
            unanswered_client: matches!(acks, Acks::None(_)).then(|| request.session.visit.clone()),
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
        }
    }

    pub(super) fn is_acks_zero(&self) -> bool {
        matches!(self.acks, Acks::None(_))
    }

    pub(super) fn push(&mut self, slot: usize, partition: Arc<Partition>, batch: CheckedBatch) {
        if batch.header().attributes.is_transactional() {
            self.begin_verification(slot, partition, batch);
        } else {
            self.queue(slot, partition, batch);
        }
    }

    pub(super) fn queue(&mut self, slot: usize, partition: Arc<Partition>, batch: CheckedBatch) {
        let reply = AppendReply::Produce { job: Arc::clone(&self.job), slot };
        let batch = batch.in_buffer_of(self.buffer_bytes);
        self.appends.push(AppendRequest { partition, batch, acks: self.acks.clone(), reply });
    }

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
        if let Some(visit) = &self.unanswered_client {
            record_error(&self.broker, visit, slot, topic, outcome.error);
        }
        if let Acks::None(closer) = &self.acks {
            closer.close(format!("produce with acks=0 to {topic}-{index} failed: {}", outcome.error));
        }
        self.job.complete(slot, outcome);
    }

    /// Gives the batches to their partitions' workers; returns the replicas that the response waits for.
    pub(super) fn append(self) -> OtherReplicas {
        let others = OtherReplicas::of(&self.appends, &self.job, self.timeout_ms);
        self.broker.workers.append(self.appends);
        others
    }
}
