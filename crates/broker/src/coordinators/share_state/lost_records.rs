//! Data partitions that have lost records assign those offsets again. Their share state must not call the new records finished.

use std::sync::Arc;

use stream_coordinator::TruncatedLog;
use stream_coordinator::share_state::StateCommand;
use stream_metadata::MetadataImage;
use stream_types::share::{ShareKey, Truncation};
use stream_types::{ErrorCode, LeaderEpoch};

use super::ShareState;

impl ShareState {
    /// Tells this broker's shards of elections that lost records, for the groups that no leader is reading.
    pub(crate) fn logs_truncated(&self, logs: &[TruncatedLog]) {
        let truncations =
            logs.iter().map(|&TruncatedLog { topic_id, partition, end_offset, leader_epoch, timestamp, .. }| {
                ((topic_id, partition), Truncation { end_offset, leader_epoch, timestamp })
            });
        if !logs.is_empty() {
            self.coordinator.tell_all(&StateCommand::LogsTruncated(Arc::new(truncations.collect())));
        }
    }

    /// The last loss of the key's data partition. A replica leads before its election is in the published image, so this waits for it.
    pub(super) async fn last_truncation(
        &self,
        key: &ShareKey,
        leader_epoch: LeaderEpoch,
    ) -> Result<Option<Truncation>, ErrorCode> {
        let find = |image: &MetadataImage| {
            let partition = image.topics().by_id(key.topic_id)?.partition(key.partition)?;
            (partition.leader_epoch >= leader_epoch).then_some(partition.recovery.loss)
        };
        let mut images = self.context.metadata.changes();
        let published = tokio::time::timeout(self.timeout(), images.wait_for(|image| find(image).is_some())).await;
        let loss =
            published.ok().and_then(|image| find(image.ok()?.as_ref())).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        Ok(loss.map(|loss| Truncation {
            end_offset: loss.end_offset,
            leader_epoch: loss.leader_epoch,
            timestamp: loss.timestamp,
        }))
    }
}
