//! Copies a leader's whole log for a damaged follower. The follower goes on in its role until the copy is complete and synced.

use std::sync::Arc;

use stream_log::{FillError, LogError, SampleAge, StagedLog};
use stream_types::{Monotonic, NodeId, Offset};

use crate::context::Context;
use crate::replication::log_ranges::{self, Holding};
use crate::storage::partitions::{Partition, blocking};

/// What has been copied, and from where.
#[derive(Debug)]
pub(crate) struct StagedCopy {
    leader: NodeId,
    log: StagedLog,
    append_times: AppendTimes,
}

/// When the leader appended the records that are in its deduplication window.
///
/// A Fetch cannot be relied on for them. The replica has caught up once the copy is installed, so it joins the ISR while its first Fetch
/// waits, and the response then has the times of new records only.
#[derive(Clone, Debug)]
struct AppendTimes {
    ages_ms: Vec<(Offset, i64)>,
    received: Monotonic,
}

impl AppendTimes {
    fn samples(&self, now: Monotonic) -> Vec<SampleAge> {
        let elapsed_ms = now.since(self.received).as_millis() as i64;
        self.ages_ms
            .iter()
            .map(|&(offset, age_ms)| SampleAge { offset, age_ms: age_ms.saturating_add(elapsed_ms) })
            .collect()
    }
}

/// Why there is no complete copy.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StagingError {
    /// Only replication can copy this log: the leader has moved records to tiered storage.
    #[error("its log cannot be staged")]
    Unsupported,
    #[error("{0}")]
    Source(String),
    #[error(transparent)]
    Log(#[from] LogError),
}

impl StagedCopy {
    /// Copies what `leader` has committed, and syncs it. An `earlier` copy of the same leader is continued.
    pub(crate) async fn complete(
        context: &Context,
        partition: &Arc<Partition>,
        leader: NodeId,
        earlier: Option<StagedCopy>,
    ) -> Result<StagedCopy, StagingError> {
        let mut staged = earlier.filter(|copy| copy.leader == leader).map(|copy| copy.log);
        let (mut from, mut goal) = (staged.as_ref().map_or(Offset::ZERO, |log| log.offsets().end), None);
        loop {
            let range = log_ranges::request_copy(context, leader, partition, from).await;
            let range = range.map_err(|error| StagingError::Source(error.to_string()))?;

            // Of the first response, or a busy partition would never be complete.
            let goal = *goal.get_or_insert(range.high_watermark);
            match range.holding {
                Holding::Deleted(start) if start > range.log_start => return Err(StagingError::Unsupported),
                Holding::Deleted(start) if start > from => (staged, from) = (None, start),
                Holding::Batches => {
                    let append_times = AppendTimes { ages_ms: range.append_times, received: context.clock.monotonic() };
                    let mut log = match staged.take() {
                        Some(log) => log,
                        None => partition.with_writer(move |log| log.begin_staging(from)).await?,
                    };
                    // Gaps are legal in a compacted log, so the append would not notice skipped records.
                    assert_eq!(log.offsets().end, from, "batches are requested from the end of the copy");
                    let is_last = range.records.is_empty();
                    let append = move || Ok((log.append(&range.records, range.tombstone_horizon), log));
                    let (appended, log) = blocking(append).await?;
                    appended.map_err(|error| match error {
                        FillError::Mismatch(reason) => StagingError::Source(reason),
                        FillError::Disk(error) => StagingError::Log(error.into()),
                    })?;
                    from = log.offsets().end;
                    if is_last || from >= goal {
                        let log = blocking(move || Ok(log.sync().map(|()| log)?)).await?;
                        return Ok(StagedCopy { leader, log, append_times });
                    }
                    staged = Some(log);
                }
                _ => return Err(StagingError::Source(format!("it cannot read offset {from}"))),
            }
        }
    }

    /// Where the copy begins.
    pub(crate) fn start(&self) -> Offset {
        self.log.offsets().start
    }

    /// Appends the copy to the log, which was reset to its start and does not fetch. Needs no other broker.
    pub(crate) async fn install(self, context: &Context, partition: &Arc<Partition>) -> Result<(), LogError> {
        let (mut log, clock) = (self.log, context.clock);
        loop {
            let (partition, append_times) = (Arc::clone(partition), self.append_times.clone());
            let has_more;
            (has_more, log) = blocking(move || {
                let records = log.read()?;
                let (now, horizon) = (clock.now(), log.tombstone_horizon());
                let samples = append_times.samples(now.monotonic);
                let appended = partition.writer().append_staged(now, &records, horizon, &samples);
                partition.sync_at_once();
                let is_appended = appended.map_err(|error| LogError::Offline { reason: error.to_string() })?;
                Ok((is_appended && !records.is_empty(), log))
            })
            .await?;
            if !has_more {
                return Ok(());
            }
        }
    }
}
