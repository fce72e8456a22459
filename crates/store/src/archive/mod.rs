//! Runs the archive of the partitions that a broker leads. `stream_store_logic::archive` makes the decisions.

mod ends;
mod task;
mod upload;

use std::time::Duration;

use stream_store_logic::archive::{ArchivedPartition, Backlog, Batches, Uploaded};
use stream_types::{ArchiveProgress, LeaderEpoch, Now, Offset};

pub use ends::{ArchivedEnd, archived_ends};
pub use task::run;

/// An archived partition that the broker leads, at one moment.
#[derive(Clone, Debug)]
pub struct Led {
    /// Which one.
    pub partition: ArchivedPartition,
    /// The epoch in which the broker leads it.
    pub leader_epoch: LeaderEpoch,
    /// `hanzo.archive.interval.ms`.
    pub interval: Duration,
    /// What the controller has committed.
    pub progress: ArchiveProgress,
    /// What waits.
    pub backlog: Backlog,
    /// The end of its log.
    pub log_end: Offset,
}

/// What the archive needs from the broker. Errors are messages for the operator.
pub trait ArchiveHost: Send + Sync + 'static {
    /// Both clocks.
    fn now(&self) -> Now;

    /// The archived partitions that the broker leads. Does not block.
    fn led(&self) -> Vec<Led>;

    /// Reads committed batches from `offset`, or from the log start if that is later. It returns none only if there is none
    /// below `end`. `None` if the broker no longer leads in that epoch.
    fn read(
        &self,
        led: &Led,
        offset: Offset,
        end: Offset,
    ) -> impl Future<Output = Result<Option<Batches>, String>> + Send;

    /// Commits progress through the controller. False if the leader or the progress has changed, or no controller responds.
    fn commit(&self, led: &Led, from: ArchiveProgress, to: ArchiveProgress) -> impl Future<Output = bool> + Send;

    /// An upload has ended.
    fn uploaded(&self, led: &Led, uploaded: Uploaded);
}
