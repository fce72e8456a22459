//! What a broker tells the controller about its disks and logs, so that the controller can elect a replica that lost nothing.
//!
//! Field names are part of the protocol between nodes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{LeaderEpoch, Offset, PartitionIndex, Uuid};

/// The extent of one replica's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogPosition {
    /// The leader epoch of the last record; [`LeaderEpoch::NONE`] for a log without records.
    pub last_epoch: LeaderEpoch,
    /// The log end offset.
    pub end_offset: Offset,
    /// The log start offset.
    pub start_offset: Offset,
    /// The offset of the log's first record of `last_epoch`, if known.
    #[serde(default)]
    pub last_epoch_start: Option<Offset>,
}

/// A partition's last election by log comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Election {
    /// The epoch that began with it. Records of earlier epochs that the leader lacks may have been committed.
    pub leader_epoch: LeaderEpoch,
    /// The log start offset of a deletion that an elected replica had missed, or zero.
    pub log_start: Offset,
}

/// Records that the leader gave up while a replica that may have them could not be asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AcceptedLoss {
    /// The epoch that began with it.
    pub leader_epoch: LeaderEpoch,
    /// The replica truncates its log here.
    pub offset: Offset,
}

/// Where a log ended when it was restored from a backup. Replicas forget the sequences of the batches before it.
///
/// Of two points the greater one counts. The order compares the epoch first, as for logs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct RestorePoint {
    /// The leader epoch of the last restored record; [`LeaderEpoch::NONE`] if that is unknown. A batch of a later epoch
    /// was written after the restore, even if an unclean election has put it below `offset`.
    pub last_epoch: LeaderEpoch,
    /// The log end offset.
    pub offset: Offset,
}

/// What the metadata records about truncations of one replica. The default permits any.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TruncationCauses {
    /// Committed records may be truncated only from a log whose last epoch is below this.
    pub permitted_before: Option<LeaderEpoch>,
    /// The operator knows of that loss if the log's last epoch is below this.
    pub accepted_before: Option<LeaderEpoch>,
    /// The replica has to truncate its log before it fetches.
    pub accepted_loss: Option<AcceptedLoss>,
}

impl LogPosition {
    /// Whether this log is at least as complete as `other`: last epoch first, then end offset (KIP-966). A log that retention has
    /// emptied has no epoch, and is compared by its end offset alone.
    pub fn reaches(self, other: LogPosition) -> bool {
        if self.last_epoch == LeaderEpoch::NONE || other.last_epoch == LeaderEpoch::NONE {
            return self.end_offset >= other.end_offset;
        }
        (self.last_epoch, self.end_offset) >= (other.last_epoch, other.end_offset)
    }
}

/// The state of a replica on its own broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocalLog {
    /// The id of its log directory; `None` while the log is not readable.
    pub directory: Option<Uuid>,
    /// `None` while the log is not readable.
    pub position: Option<LogPosition>,
    /// The epoch in which it leads; [`LeaderEpoch::NONE`] if it does not.
    pub leading_epoch: LeaderEpoch,
    /// Whether it follows a leader.
    pub is_following: bool,
    /// Whether its files are known to be damaged.
    pub is_damaged: bool,
    /// `None` if its log was never restored, or is not open.
    pub restore_point: Option<RestorePoint>,
}

/// What a broker found in its log directories at startup. A restored disk makes such claims too, so the controller checks them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DiskClaim {
    /// The log directories that are present.
    pub directories: Vec<DirectoryClaim>,
    /// Whether a log directory is missing, which may hold further logs.
    pub has_missing_directories: bool,
    /// Topic id and index of logs that a directory's checkpoints list and that are no longer in it.
    pub removed_logs: BTreeSet<(Uuid, PartitionIndex)>,
    /// No log was removed, and no write was lost to a reboot. A controller of 0.9.0 cannot decode a claim without it.
    pub is_whole: bool,
}

/// What a broker found in one log directory at startup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DirectoryClaim {
    /// `directory.id`.
    pub id: Uuid,
    /// The epoch of the last broker process that used it, if that is recorded.
    pub broker_epoch: Option<i64>,
    /// The incarnation ids of later processes that ended before they could record their epoch, and so wrote no record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_starts: Vec<Uuid>,
    /// How the process with that epoch ended.
    pub shutdown: Shutdown,
    /// Whether its files are copies of those that the process wrote.
    pub is_copy: bool,
    /// The partitions that have a directory in it, by topic name.
    pub logs: BTreeMap<String, BTreeSet<PartitionIndex>>,
}

/// How a broker process ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Shutdown {
    /// It closed its logs and left the clean-shutdown mark.
    Clean,
    /// It crashed and lost no acknowledged write: the machine did not reboot, or the flush policy was `always`.
    Lossless,
    /// It lost its page cache under `auto`, and has what it had reported as synced. Only from `hanzo.version` 7.
    Synced,
    /// It crashed, and unsynced writes may be lost.
    Lossy,
}
