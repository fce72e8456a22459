//! Groups queued batches by partition, appends each group with one write, and reports each outcome to its request.

use std::sync::Arc;

use smallvec::SmallVec;
use stream_log::{AppendError, Appended, CheckedBatch, SyncWork};
use stream_partition::{Append, Appender, Outcome, Refusal, Writer};
use stream_types::{ErrorCode, Monotonic};

use super::error_map;
use super::partition::Partition;
use super::produce_job::{AppendOutcome, AppendReply};
use super::worker::{Acks, AppendRequest, AppendRequests};
use crate::clock::Clock;
use crate::net::Closer;

/// The batches of several partitions, in the order in which they came.
pub(super) type Gathered = SmallVec<(Arc<Partition>, AppendRequests), 1>;

/// Adds batches to those of their partitions.
pub(super) fn gather(appends: &mut Gathered, requests: impl IntoIterator<Item = AppendRequest>) {
    for request in requests {
        // Few partitions are written at a time: a scan beats a map.
        match appends.iter_mut().find(|(partition, _)| Arc::ptr_eq(partition, &request.partition)) {
            Some((_, gathered)) => gathered.push(request),
            None => appends.push((Arc::clone(&request.partition), SmallVec::from([request]))),
        }
    }
}

/// Appends the gathered batches, and returns the syncs that they need.
pub(super) fn append_all(clock: Clock, appends: Gathered) -> Vec<(Arc<Partition>, SyncWork)> {
    let mut works = Vec::with_capacity(appends.len());
    for (partition, requests) in appends {
        if let Some(work) = append_queued(clock, &partition, requests) {
            works.push((partition, work));
        }
    }
    works
}

/// Appends batches that the partition's route has counted, and returns the sync that they need.
pub(super) fn append_queued(clock: Clock, partition: &Arc<Partition>, requests: AppendRequests) -> Option<SyncWork> {
    // Lock the log first. Once the route is empty, later batches may go to another thread, which must wait for these.
    let writer = partition.writer();
    partition.route.unqueue(requests.len());

    append(clock, partition, writer, requests)
}

/// Appends batches to one partition with one write, and returns the sync that they need.
pub(super) fn append(
    clock: Clock,
    partition: &Arc<Partition>,
    mut writer: Writer<'_, Producing>,
    requests: AppendRequests,
) -> Option<SyncWork> {
    let appends = requests.into_iter().map(Producing::append);
    let effects = writer.append(clock.now(), appends);

    // The effects wake other threads, which should not find the log locked.
    drop(writer);
    partition.carry_out(effects)
}

/// The producer of a batch that is being appended.
#[derive(Debug)]
pub(crate) struct Producing {
    partition: Arc<Partition>,
    reply: AppendReply,
    /// With acks=0 an error closes the connection.
    closer: Option<Closer>,
    records: i32,
    bytes: usize,
}

impl Appender for Producing {
    fn placed(&self, appended: &Appended) {
        self.reply.appended(appended.first_offset);
        self.partition.traffic.produced(u64::try_from(self.records).unwrap_or(0), self.bytes as u64);
    }
}

impl Producing {
    fn append(request: AppendRequest) -> Append<Producing> {
        let AppendRequest { partition, batch, acks, reply } = request;
        let (acks, closer) = match acks {
            Acks::None(closer) => (stream_partition::Acks::None, Some(closer)),
            Acks::Leader => (stream_partition::Acks::Leader, None),
            Acks::All => (stream_partition::Acks::All, None),
        };
        let leader_epoch = match &reply {
            AppendReply::Coordinator(listener) => listener.leader_epoch(),
            AppendReply::Produce { .. } => None,
        };

        let origin = reply.origin();
        let records = batch.header().record_count;
        let bytes = batch.size();
        Append { batch, origin, acks, leader_epoch, token: Producing { partition, reply, closer, records, bytes } }
    }

    /// Reports the outcome of the append.
    pub(super) fn complete(self, outcome: Outcome) {
        let outcome = match outcome {
            Ok(appended) => AppendOutcome {
                error: ErrorCode::None,
                message: None,
                base_offset: appended.first_offset,
                log_append_time: appended.append_time,
                log_start_offset: appended.log_start,
                record_errors: Vec::new(),
                is_held: false,
            },
            Err(refusal) => self.partition.outcome_of(&refusal),
        };

        finish(&self.partition, self.closer.as_ref(), &self.reply, outcome);
    }
}

impl Partition {
    /// Whether the log has this batch already; an error if it has other records with its sequences. Takes its time.
    pub(crate) fn is_retry(&self, batch: &CheckedBatch) -> Result<bool, Refusal> {
        match self.reader() {
            Some(reader) if batch.header().has_producer_id() => reader.is_retry(batch).map_err(Refusal::Log),
            _ => Ok(false),
        }
    }

    /// The response to a batch that the replica has rejected.
    pub(crate) fn outcome_of(&self, refusal: &Refusal) -> AppendOutcome {
        match refusal {
            Refusal::Log(error) => {
                if let AppendError::Damaged { reason } = error {
                    self.found_damaged(reason);
                }
                // An offline directory was logged when it failed.
                if refusal.is_no_space() {
                    tracing::error!(partition = %self.id, "cannot write records to this partition's log: {error}");
                }
                // KafkaJS shows its user only the error code.
                if matches!(error, AppendError::NotARetry { .. }) {
                    tracing::warn!(partition = %self.id, "refused a batch that is no retry: {error}");
                }
                let is_held = matches!(error, AppendError::SequencesUnknown { .. });
                AppendOutcome { is_held, ..AppendOutcome::refused(error_map::append_error(error), error.to_string()) }
            }
            Refusal::EarlierBatchRejected(error) => AppendOutcome::refused(
                *error,
                "an earlier batch of this producer was rejected and must be retried first".to_owned(),
            ),
            Refusal::NotOpen => AppendOutcome::refused(self.not_open(), None),
            Refusal::NotLeader => AppendOutcome::refused(ErrorCode::NotLeaderOrFollower, None),
            Refusal::NotEnoughReplicas => AppendOutcome::refused(ErrorCode::NotEnoughReplicas, None),
            Refusal::NotEnoughReplicasAfterAppend => {
                AppendOutcome::refused(ErrorCode::NotEnoughReplicasAfterAppend, None)
            }
            Refusal::Offline => AppendOutcome::refused(ErrorCode::KafkaStorageError, None),
            Refusal::Mirror => AppendOutcome::refused(
                ErrorCode::PolicyViolation,
                format!("{} is a mirror topic, and read-only until it is promoted", self.id.topic),
            ),
            Refusal::Switching => AppendOutcome::refused(
                ErrorCode::NotEnoughReplicas,
                format!("{} is being promoted, or is demoted", self.id.topic),
            ),
            Refusal::Deleted => AppendOutcome::refused(ErrorCode::UnknownTopicOrPartition, None),
        }
    }
}

/// Completes a request that no worker has taken.
pub(super) fn refuse(now: Monotonic, request: AppendRequest, outcome: AppendOutcome) {
    request.partition.rejected(now, request.batch.header(), outcome.error);

    let closer = match &request.acks {
        Acks::None(closer) => Some(closer),
        Acks::Leader | Acks::All => None,
    };
    finish(&request.partition, closer, &request.reply, outcome);
}

fn finish(partition: &Partition, closer: Option<&Closer>, reply: &AppendReply, outcome: AppendOutcome) {
    if let Some(closer) = closer
        && outcome.error != ErrorCode::None
    {
        closer.close(format!("produce with acks=0 to {} failed: {}", partition.id, outcome.error));
    }
    reply.complete(outcome);
}
