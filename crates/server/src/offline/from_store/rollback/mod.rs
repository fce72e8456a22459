//! Makes one consistent state of backups that end at different times, as those of a cluster's brokers do.
//!
//! 1. [`Horizon`] finds the time up to which every partition's backup is complete.
//! 2. [`earlier`] takes partitions from before that time, where compaction, tiering or a deletion would be in the way.
//! 3. A [`LogScan`] notes what each log has from around that time and later.
//! 4. [`verdict`] rolls back the transactions that are not whole, and those that depend on them.
//! 5. [`Changes`] rewrite each log's batches while the restore writes them. No offset moves.
//!
//! `docs/contributors/adr/2027-01-09-a-restore-rolls-back.md` has the invariants.

mod changes;
mod commits;
mod decisions;
pub(super) mod earlier;
mod horizon;
mod scan;
mod segment_reader;
#[cfg(test)]
mod tests;
pub(super) mod verdict;

use std::collections::{BTreeMap, BTreeSet};

use stream_types::{Offset, TopicPartition, WallMillis};

pub(super) use changes::Changes;
pub(super) use decisions::Decision;
pub(super) use horizon::Horizon;
pub(super) use scan::LogScan;
pub(super) use segment_reader::SegmentReader;

/// What a restore may roll back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RollbackPolicy {
    /// The usual last seconds. It fails if one backup is far behind.
    Recent,
    /// `--accept-rollback`
    Accepted,
    /// `--no-rollback`
    Declined,
}

/// What is rolled back, for the report.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct RolledBack {
    pub(super) transactional_ids: BTreeSet<String>,
    /// The first record that is aborted in each partition.
    pub(super) first_offsets: BTreeMap<TopicPartition, Offset>,
    /// The consumer groups and share groups that get input again.
    pub(super) groups: BTreeSet<String>,
    /// Of the last commit among all that.
    pub(super) last_time: Option<WallMillis>,
}

impl RolledBack {
    pub(super) fn is_empty(&self) -> bool {
        *self == RolledBack::default()
    }
}
