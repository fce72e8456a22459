//! What a restore copies. It is stored beside the backups, so that every leader and every restart follows the same plan.

use serde::{Deserialize, Serialize};
use stream_client::RestoreReport;
use stream_remote::backup::{self, Piece, Writer};
use stream_store::{Store, StoreError};
use stream_types::mirror::OffsetCopy;
use stream_types::{LeaderEpoch, Offset, TieredRange, Uuid};

/// One restore.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    /// For a command that is run again.
    pub(super) report: RestoreReport,
    /// The id of the old topic, under which its tiered segments are stored.
    pub(super) source_id: Uuid,
    /// In the order of their numbers.
    pub(super) partitions: Vec<PartitionPlan>,
    /// With the new name.
    pub(super) commits: Vec<OffsetCopy>,
}

/// The records of one partition.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PartitionPlan {
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) log_start: Offset,
    pub(super) end: Offset,
    pub(super) tiered: Option<TieredRange>,
    /// Behind the tiered records.
    pub(super) pieces: Vec<(Writer, Piece)>,
    /// The next offset to archive.
    pub(super) archived: Option<Offset>,
}

impl Plan {
    pub(super) async fn read(store: &Store, key: &str) -> Result<Plan, StoreError> {
        let bytes = store.get(key).await?;
        backup::decode(&bytes).map_err(|error| StoreError::Damaged { key: key.to_owned(), reason: error.to_string() })
    }
}

impl PartitionPlan {
    /// The first offset that is not tiered.
    pub(super) fn local_start(&self) -> Offset {
        self.tiered.map_or(self.log_start, |range| range.end.max(self.log_start))
    }

    pub(super) fn bytes(&self) -> u64 {
        let tiered = self.tiered.filter(|range| range.end > self.log_start).map_or(0, |range| range.bytes);
        tiered + self.pieces.iter().map(|(_, piece)| u64::from(piece.blob.size)).sum::<u64>()
    }
}
