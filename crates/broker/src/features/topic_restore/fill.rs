//! A leader copies one partition from the store. The followers replicate it as they do any other batches.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use stream_client::RestoreRefusal;
use stream_codec::batch::{Batch, BatchIter};
use stream_log::LogReader;
use stream_mirror::{abort_markers, placeholder};
use stream_partition::MirrorAppend;
use stream_store::backoff;
use stream_store::read::{Stored, StoredBatches};
use stream_store_logic::backup::RestorePlan;
use stream_store_logic::tier::PartitionKey;
use stream_types::{LeaderEpoch, Offset};

use super::{TopicRestores, refusal};
use crate::storage::partitions::{Partition, blocking};

const COMMIT_POLL: Duration = Duration::from_millis(5);
const LOG_START_WAIT: Duration = Duration::from_secs(10);
/// A restore leaves the producers of other topics this much room above the disk's reserve, or a twentieth of a small disk.
const MARGIN_BYTES_MAX: u64 = 256 << 20;
/// A failure is shown from this attempt on: the first ones are usually an election.
const REPORTED_FAILURES: u32 = 3;

/// The copy of one partition, in one leader epoch.
pub(super) struct Fill {
    pub(super) restores: Arc<TopicRestores>,
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
}

/// Whether the log has all that was planned, and every replica that can be elected has it too.
pub(super) fn is_filled(partition: &Partition, reader: &LogReader, plan: &RestorePlan) -> bool {
    let end = reader.log_end();
    end >= plan.end
        && reader.last_stable_offset() == end
        && reader.oldest_open_transaction().is_none()
        && reader.log_start() >= plan.log_start
        && partition.is_deletion_replicated(plan.log_start) == Ok(true)
}

impl Fill {
    /// Ends when the partition is complete, or has another leader.
    pub(super) async fn run(self) {
        let key = (self.partition.topic_id, self.partition.id.partition);
        let mut failures = 0;
        while self.is_current() {
            let Err(mut obstacle) = Box::pin(self.copy()).await else { break };
            failures += 1;
            if !obstacle.is_retriable {
                obstacle.message += "; put the object back, or delete the new topic and choose another time with --at";
            }
            if failures >= REPORTED_FAILURES && self.is_current() {
                let message = obstacle.message.clone();
                if self.restores.obstacles.lock().insert(key, obstacle).is_none() {
                    tracing::warn!(partition = %self.partition.id, "the restore is stalled: {message}");
                }
            }
            tokio::time::sleep(backoff(failures)).await;
        }
        self.restores.obstacles.lock().remove(&key);
    }

    fn is_current(&self) -> bool {
        let partition = &self.partition;
        partition.leader_epoch() == self.leader_epoch
            && !partition.is_deleted()
            && self.restores.context.image().is_restoring(partition.topic_id)
    }

    async fn copy(&self) -> Result<(), RestoreRefusal> {
        let whole = self.restores.plan(self.partition.topic_id).await?;
        let index = usize::try_from(self.partition.id.partition.get()).unwrap_or(usize::MAX);
        let plan =
            whole.partitions.get(index).ok_or_else(|| RestoreRefusal::permanent("its plan lacks the partition"))?;
        let offline = |_| RestoreRefusal::retriable(format!("the log of {} is offline", self.partition.id));
        let reader = Arc::clone(self.partition.online_reader().map_err(offline)?);
        let source = PartitionKey { topic_id: whole.source_id, partition: self.partition.id.partition };
        let mut next = reader.log_end().max(plan.log_start);
        while next < plan.end {
            // For one piece, so that a stalled partition holds up no other.
            let _permit = self.restores.context.permits.refills.acquire().await;
            let read = self.restores.store.read_planned(source, plan, next);
            let StoredBatches { bytes, end, .. } = match read.await.map_err(refusal)? {
                Stored::Batches(batches) => batches,
                Stored::Absent { until } => {
                    self.skip_absent(&reader, next..until).await?;
                    next = until;
                    continue;
                }
            };
            let wanted = |batch: &Batch| batch.header().next_offset() > next && batch.header().base_offset < end;
            self.append(&reader, BatchIter::new(bytes).map_while(Result::ok).filter(wanted).collect()).await?;
            next = end.max(reader.log_end());
        }
        // Compaction, or the loss of its last records, can leave the log short of its old end.
        self.append(&reader, Vec::from_iter((reader.log_end() < plan.end).then(|| placeholder(plan.end)))).await?;
        self.append(&reader, abort_markers(&reader, self.restores.context.clock.wall())).await?;
        self.set_log_start(&reader, plan.log_start).await
    }

    /// Continues the log behind offsets that no object has. Open transactions are aborted there, because their markers may be absent.
    async fn skip_absent(&self, reader: &LogReader, absent: Range<Offset>) -> Result<(), RestoreRefusal> {
        let (name, lost) = (&self.partition.id, format!("offsets {} to {}", absent.start, absent.end.plus(-1)));
        let (markers, end) = (abort_markers(reader, self.restores.context.clock.wall()), absent.end);
        if reader.log_end().plus(markers.len() as i64) > end {
            let reason =
                format!("an object with the {lost} of {name} is damaged, and may have ended open transactions");
            return Err(RestoreRefusal::permanent(reason));
        }
        // First, so that no crash leaves a loss that nothing reports.
        let noted = self.partition.with_writer(move |log| log.note_loss(absent)).await;
        noted.map_err(|error| RestoreRefusal::retriable(format!("{name}: {error}")))?;
        tracing::error!(partition = %name,
            "{lost} are not restored, because no intact object has them; {} transactions that were open there are aborted", markers.len());
        self.append(reader, markers).await?;
        self.append(reader, Vec::from_iter((reader.log_end() < end).then(|| placeholder(end)))).await
    }

    /// Returns when the batches are committed, so that the followers stay in sync.
    async fn append(&self, reader: &LogReader, batches: Vec<Batch>) -> Result<(), RestoreRefusal> {
        if !batches.is_empty() {
            self.check_space(reader).await?;
            let append =
                MirrorAppend { leader_epoch: self.leader_epoch, log_end: reader.log_end(), batches, age_ms: None };
            let failed = |reason| RestoreRefusal::retriable(format!("{}: {reason}", self.partition.id));
            self.partition.append_mirrored(append).await.map_err(failed)?;
            self.restores.obstacles.lock().remove(&(self.partition.topic_id, self.partition.id.partition));
        }
        while reader.high_watermark() < reader.log_end() {
            if !self.is_current() {
                return Err(RestoreRefusal::retriable("it has another leader"));
            }
            tokio::time::sleep(COMMIT_POLL).await;
        }
        Ok(())
    }

    async fn check_space(&self, reader: &LogReader) -> Result<(), RestoreRefusal> {
        let (store, dir) = (Arc::clone(&self.restores.store), reader.dir());
        let is_short = move || Ok(dir.parent().is_some_and(|dir| store.is_short_of_space(dir, MARGIN_BYTES_MAX)));
        match blocking(is_short).await {
            Ok(true) => Err(RestoreRefusal::retriable(format!(
                "the disk of broker {} is nearly full",
                self.restores.context.node_id()
            ))),
            _ => Ok(()),
        }
    }

    /// As DeleteRecords does it: the start is durable before readers see it.
    async fn set_log_start(&self, reader: &LogReader, start: Offset) -> Result<(), RestoreRefusal> {
        let failed = |reason: String| {
            RestoreRefusal::retriable(format!("cannot set the log start of {}: {reason}", self.partition.id))
        };
        if reader.log_start() < start {
            let (log_dirs, starts) =
                (Arc::clone(&self.restores.context.log_dirs), [(Arc::clone(&self.partition), start)]);
            blocking(move || log_dirs.write_log_starts(&starts)).await.map_err(|error| failed(error.to_string()))?;
            self.partition
                .with_writer(move |log| log.advance_log_start(start))
                .await
                .map_err(|error| failed(error.to_string()))?;
        }
        let deadline = self.restores.context.clock.deadline(LOG_START_WAIT);
        self.partition.deletion_replicated(start, deadline).await.map_err(|code| failed(code.to_string()))
    }
}
