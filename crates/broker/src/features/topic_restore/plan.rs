//! What a restore copies. It is stored beside the backups, so that every leader and every restart follows the same plan.

use serde::{Deserialize, Serialize};
use stream_client::RestoreReport;
use stream_store::{Store, StoreError};
use stream_store_logic::backup::{self, RestorePlan};
use stream_types::Uuid;
use stream_types::mirror::OffsetCopy;

/// One restore.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    /// For a command that is run again.
    pub(super) report: RestoreReport,
    /// The id of the old topic, under which its tiered segments are stored.
    pub(super) source_id: Uuid,
    /// In the order of their numbers.
    pub(super) partitions: Vec<RestorePlan>,
    /// With the new name.
    pub(super) commits: Vec<OffsetCopy>,
}

impl Plan {
    pub(super) async fn read(store: &Store, key: &str) -> Result<Plan, StoreError> {
        let bytes = store.get(key).await?;
        backup::decode(&bytes).map_err(|error| StoreError::Damaged { key: key.to_owned(), reason: error.to_string() })
    }
}
