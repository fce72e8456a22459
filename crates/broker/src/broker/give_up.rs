//! Giving up a log directory that is missing.
//!
//! With the last one, its replicas get empty logs, and copy their leader. A sole replica must not lead with that log, so the controller
//! first records that it is lost. `recovery` then refills it from the backup, and its election resets the committed offsets beyond its
//! end. A crash between the two steps leaves the directory missing, and the operator repeats the command.

use std::path::PathBuf;
use std::sync::Arc;

use stream_metadata::commands::{LogReport, ReportLogs};
use stream_metadata::{Command, MetadataImage, PartitionImage, Reply};
use stream_partition::GiveUpError;
use stream_types::ErrorCode;

use super::Broker;
use crate::storage::partitions::Partition;

impl Broker {
    /// Gives up what was in the missing log directory `dir`; only says whether it could, if `validate_only`.
    ///
    /// # Errors
    /// When `dir` is not missing, when the controller cannot be asked now, or when the disk refuses.
    pub(crate) async fn give_up_log_dir(
        self: &Arc<Self>,
        dir: PathBuf,
        validate_only: bool,
    ) -> Result<(), GiveUpError> {
        // Of two that are given up at once, one is the last.
        let _turn = self.log_dirs.turn_to_give_up().await;
        self.log_dirs.give_up(&dir, true)?;
        if validate_only {
            return Ok(());
        }

        if self.log_dirs.missing().len() == 1 {
            let mut lost = self.partitions.all();
            lost.retain(|partition| partition.misses_log_dir());
            self.report_lost(&lost).await.map_err(GiveUpError::Controller)?;
        }

        let broker = Arc::clone(self);
        let given_up = tokio::task::spawn_blocking(move || broker.log_dirs.give_up(&dir, false)).await;
        given_up.unwrap_or_else(|error| Err(GiveUpError::Unwritten(std::io::Error::other(error))))
    }

    /// Returns when none of the sole replicas among these can lead before it has reported its new log.
    async fn report_lost(&self, lost: &[Arc<Partition>]) -> Result<(), ErrorCode> {
        let node = self.node_id();
        let image = self.image();
        let mut partitions = Vec::new();
        for partition in lost {
            if let Some(state) = assigned(&image, partition).filter(|state| state.replicas == [node]) {
                partitions.push(LogReport::lost(partition.topic_id, partition.id.partition, state.partition_epoch));
            }
        }
        if partitions.is_empty() {
            return Ok(());
        }

        let report = ReportLogs { broker_id: node, broker_epoch: self.broker_epoch(), partitions };
        if let Reply::ReportLogs(Err(refusal)) = self.controller.submit(Command::ReportLogs(report)).await? {
            return Err(refusal.code);
        }

        // The controller ignores the report of a partition that has changed meanwhile.
        let image = self.image();
        let mut states = lost.iter().filter_map(|partition| assigned(&image, partition));
        if states.any(|state| state.replicas == [node] && !state.awaits_sole_replica(node)) {
            return Err(ErrorCode::InvalidUpdateVersion);
        }
        Ok(())
    }
}

fn assigned<'a>(image: &'a MetadataImage, partition: &Partition) -> Option<&'a Arc<PartitionImage>> {
    image.topics().by_id(partition.topic_id)?.partition(partition.id.partition)
}
