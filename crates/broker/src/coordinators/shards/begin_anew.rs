//! Partitions whose records are lost: groups go on at their new beginning.

use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_coordinator::{GroupCommand, GroupReply, PartitionsEmptied};
use stream_types::ErrorCode;

use super::{GroupCoordinator, OFFSETS_TOPIC};
use crate::storage::partitions::Partition;

/// How long groups that are being loaded are waited for.
const LOADING_MAX: Duration = Duration::from_secs(20);
const LOADING_PAUSE: Duration = Duration::from_millis(50);

impl GroupCoordinator {
    /// Sets what groups committed for these partitions back to offset 0, durably.
    ///
    /// # Errors
    /// Why some of the groups cannot be asked now.
    pub(crate) async fn begin_anew(&self, partitions: &[Arc<Partition>]) -> Result<(), ErrorCode> {
        let emptied = partitions.iter().map(|partition| {
            let id = &partition.id;
            (Str::from(&*id.topic), partition.topic_id, id.partition)
        });
        let command = GroupCommand::PartitionsEmptied(PartitionsEmptied { partitions: emptied.collect() });
        // Groups whose own partition is among them are lost with all that they committed.
        let is_lost = |shard: i32| {
            let mut ids = partitions.iter().map(|partition| &partition.id);
            ids.any(|id| id.topic == OFFSETS_TOPIC && id.partition.get() == shard)
        };
        let shards: Vec<i32> = self.led.lock().keys().copied().filter(|shard| !is_lost(*shard)).collect();
        let all = async {
            for shard in shards {
                self.ask_when_loaded(shard, &command).await?;
            }
            Ok(())
        };
        tokio::time::timeout(LOADING_MAX, all).await.unwrap_or(Err(ErrorCode::CoordinatorLoadInProgress))
    }

    async fn ask_when_loaded(&self, shard: i32, command: &GroupCommand) -> Result<(), ErrorCode> {
        loop {
            match self.submit_to(shard, command.clone()).wait().await {
                Ok(GroupReply::OffsetsRewound { has_more: true }) => {}
                Ok(_) => return Ok(()),
                Err(ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable) => {
                    tokio::time::sleep(LOADING_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}
