//! Keeps `__share_group_state` short: advances each log start to its oldest snapshot. Retention then deletes the segments below.
//!
//! An offset is used one round after it was found. By then every replica has synced the snapshots, and no backup is cut before them.

use std::sync::Arc;

use stream_coordinator::share_state::{StateCommand, StateReply};
use stream_types::{LeaderEpoch, Offset};

use super::ShareState;
use crate::coordinators::shards::SHARE_STATE_TOPIC;
use crate::storage::partitions::Partition;

/// A log start that the committed snapshots of one leader epoch allow.
struct Prunable {
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    log_start: Offset,
}

pub(super) async fn run(state: Arc<ShareState>) {
    let mut prunable = Vec::new();
    while state.context.stopping.sleep(state.context.config.share_state.prune_interval).await {
        state.advance_log_starts(prunable).await;
        prunable = state.snapshot().await;
    }
}

impl ShareState {
    async fn snapshot(&self) -> Vec<Prunable> {
        let (image, mut prunable) = (self.context.image(), Vec::new());
        let Some(topic) = image.topic(SHARE_STATE_TOPIC) else { return prunable };
        let command = StateCommand::Snapshot(Arc::new(image.deleted_topics().collect()));
        for (shard, reply) in self.coordinator.submit_to_each(&command) {
            let Ok(partition) = self.context.partition(topic, shard) else { continue };
            let Some(leader_epoch) = topic.partition(partition.id.partition).map(|it| it.leader_epoch) else {
                continue;
            };
            if let Ok(StateReply::RedundantBefore(log_start)) = reply.wait().await {
                prunable.push(Prunable { partition, leader_epoch, log_start });
            }
        }
        prunable
    }

    /// What fails is found again in the next round.
    async fn advance_log_starts(&self, mut prunable: Vec<Prunable>) {
        prunable.retain(|Prunable { partition, leader_epoch, log_start }| {
            partition.leader_epoch() == *leader_epoch
                && partition.reader().is_some_and(|log| log.log_start() < *log_start)
        });
        if prunable.is_empty() {
            return;
        }
        let starts: Vec<_> = prunable.iter().map(|one| (Arc::clone(&one.partition), one.log_start)).collect();
        let log_dirs = Arc::clone(&self.context.log_dirs);
        let _ = tokio::task::spawn_blocking(move || log_dirs.write_log_starts(&starts)).await;
        prunable.retain(|one| self.context.log_dirs.log_start(&one.partition) >= one.log_start);
        for Prunable { partition, log_start, .. } in prunable {
            partition.with_log(move |partition, log| {
                if log.is_some_and(|log| log.advance_log_start(log_start).is_ok()) {
                    partition.follower_waiters.wake_all();
                }
            });
        }
    }
}
