//! Gives the uploaders of `stream_store::tier` this broker's logs, its metadata and the controller.

use std::sync::Arc;
use std::time::Duration;

use stream_log::group_holds::ExpiredSegment;
use stream_log::{LogReader, Unknown};
use stream_metadata::commands::{CommitManifest, CompleteTieredRemoval};
use stream_metadata::config_def::effective_topic_config;
use stream_metadata::{Command, Reply};
use stream_replication::ClockCheck;
use stream_store::Store;
use stream_store::read::RemoteBacklog;
use stream_store::tier::{self, CommitError, LedPartition, TierHost};
use stream_store_logic::tier::{OldestBackup, PartitionKey, TierPolicy};
use stream_types::{Now, Offset, TieredRange, TopicPartition, Uuid};

use super::StoreState;
use crate::storage::partitions::Partition;

/// A slower lookup of a group's next record serves the next round.
const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(1);

struct Host(Arc<StoreState>);

/// Does nothing without `remote.log.storage.system.enable`.
pub(super) fn start(state: &Arc<StoreState>, store: &Store) {
    if !state.context.static_config.has_tiered_storage() {
        return;
    }

    let host = Host(Arc::clone(state));
    let interval = Duration::from_millis(host.number("remote.log.manager.task.interval.ms"));
    super::spawn(&state.context, store, tier::run(host, store.clone(), state.tiering.clone(), interval));
}

impl StoreState {
    /// Sends a manifest of a partition that this broker leads to the controller.
    async fn commit_manifest(&self, key: PartitionKey, range: TieredRange) -> Result<(), CommitError> {
        let PartitionKey { topic_id, partition } = key;
        let command = CommitManifest { broker_id: self.context.node_id(), topic_id, partition, range };
        match self.context.controller.submit(Command::CommitManifest(command)).await {
            // Only the controller's own refusal is final. After any other failure the commit may still take effect.
            Ok(Reply::CommitManifest(reply)) => reply.map_err(|error| CommitError::Refused(error.message)),
            Ok(_) => Err(CommitError::Unknown("it answered another command".to_owned())),
            Err(code) => Err(CommitError::Unknown(code.to_string())),
        }
    }
}

impl Host {
    /// Whether deletions wait for `hanzo.backup.retention.ms`.
    fn keeps_backups(&self) -> bool {
        let config = &self.0.context.config;
        config.backup_interval.is_some() && !config.backup_retention.is_zero()
    }

    /// Moves a position past the tiered offsets that have no record. Blocks.
    fn skip_empty_offsets(&self, partition: &Partition, offset: Offset) -> Offset {
        let Some((reader, source)) = self.0.remote_reads.source(&self.0.context.image(), partition) else {
            return offset;
        };

        match reader.backlogs(&[(source, offset)], LOOKUP_WAIT_MAX).pop().flatten() {
            Some(RemoteBacklog::Record { base_offset: next, .. } | RemoteBacklog::EmptyUntil(next)) => next.max(offset),
            None => offset,
        }
    }

    /// The value of a broker key that is at least 1.
    fn number(&self, key: &str) -> u64 {
        self.0.context.static_config.effective_number(&self.0.context.image(), key).unwrap_or(1).max(1).cast_unsigned()
    }
}

impl TierHost for Host {
    fn now(&self) -> Now {
        self.0.context.clock.now()
    }

    fn led_partitions(&self) -> Vec<LedPartition> {
        let image = self.0.context.image();
        let mut led = Vec::new();
        for topic in image.topics().iter() {
            let is_tiered = image.is_tiered(&topic.name);
            for (index, partition) in &topic.partitions {
                // A partition whose tiering was disabled still needs its task, which deletes the objects.
                let has_objects = is_tiered || image.tiered_sequence(topic.id, *index) > 0;
                if has_objects && partition.leader == Some(self.0.context.node_id()) {
                    led.push(LedPartition {
                        key: PartitionKey { topic_id: topic.id, partition: *index },
                        leader_epoch: partition.leader_epoch,
                        generation: image.store_generation(),
                        name: TopicPartition::new(&*topic.name, *index),
                    });
                }
            }
        }
        led
    }

    fn partition(&self, led: &LedPartition) -> Option<(Arc<LogReader>, TierPolicy)> {
        let image = self.0.context.image();
        if image.store_generation() != led.generation {
            return None;
        }

        // The metadata and the replica change one after the other, and both must be in the task's leader epoch.
        let PartitionKey { topic_id, partition: index } = led.key;
        let topic = image.topics().by_id(topic_id)?;
        let replica = self.0.context.partitions.get(topic_id, index)?;
        if topic.partition(index)?.leader_epoch != led.leader_epoch || replica.leader_epoch() != led.leader_epoch {
            return None;
        }

        // The upload of a log with missing offsets would pass for complete.
        if replica.online_reader().ok()?.missing_offsets().is_some() {
            return None;
        }

        // New replicas would take the uploaded state for complete too. Retention in the tier goes on.
        replica.request_recovery();
        let is_state_known = replica.reader()?.unknown() == Unknown::default();

        let config = effective_topic_config(&image, &self.0.context.static_config, &topic.name);
        // A mirror deletes only below its source's log start.
        let has_retention = config.cleanup_policy.delete && !image.is_mirror(&topic.name);
        let retention = |limit: i64| (has_retention && limit >= 0).then_some(limit);

        // A clock that runs ahead would expire segments early.
        let mut retention_ms = retention(config.retention_ms);
        if retention_ms.is_some() && self.0.context.clock_check() != ClockCheck::Agrees {
            retention_ms = None;
        }

        let policy = TierPolicy {
            committed: image.tiered(topic_id, index),
            sequence: image.tiered_sequence(topic_id, index),
            is_copy_enabled: is_state_known && config.tiering.is_some_and(|tiering| !tiering.is_copy_disabled),
            copy_lag_ms: config.tiering.map(|tiering| tiering.copy_lag_ms).filter(|lag| *lag >= 0),
            copy_lag_bytes: config.tiering.and_then(|tiering| u64::try_from(tiering.copy_lag_bytes).ok()),
            retention_ms,
            retention_bytes: retention(config.retention_bytes).map(i64::cast_unsigned),
            archive_limit: image.archive_limit(&topic.name, index),
            backups: self.backups(),
            oldest_backup: if image.is_store_deletion_suspended() {
                // It spares every object.
                Some(OldestBackup::default())
            } else {
                self.keeps_backups().then(|| self.0.oldest_backup.partition(led.generation, led.key))
            },
        };
        Some((Arc::clone(replica.online_reader().ok()?), policy))
    }

    fn is_held(&self, led: &LedPartition) -> bool {
        self.0.context.image().hold_settings(&led.name.topic).is_some()
    }

    fn held_from(&self, key: PartitionKey, expired: Vec<ExpiredSegment>) -> Offset {
        let Some(partition) = self.0.context.partitions.get(key.topic_id, key.partition) else { return Offset::ZERO };
        self.0.retention_groups.check_remote(&partition, expired, &|offset| self.skip_empty_offsets(&partition, offset))
    }

    async fn commit(&self, key: PartitionKey, range: TieredRange) -> Result<(), CommitError> {
        self.0.commit_manifest(key, range).await
    }

    /// The active broker with the lowest id deletes them. It does no harm if two do for a while.
    fn deleted_topics(&self) -> Vec<Uuid> {
        let image = self.0.context.image();
        if image.is_store_deletion_suspended() {
            return Vec::new();
        }

        let is_responsible = image.unfenced_brokers().next().is_some_and(|first| first.id == self.0.context.node_id());
        let is_expired = |id| !self.keeps_backups() || self.0.oldest_backup.was_deleted(image.store_generation(), id);
        image.deleted_tiered_topics().filter(|id| is_responsible && is_expired(*id)).collect()
    }

    async fn complete_removal(&self, topic_id: Uuid) {
        let command = Command::CompleteTieredRemoval(CompleteTieredRemoval { topic_id });
        if let Err(code) = self.0.context.controller.submit(command).await {
            tracing::debug!("the removal of topic {topic_id} from the object store is not recorded yet: {code}");
        }
    }

    fn backups(&self) -> Option<u64> {
        self.0.context.config.backup_interval.map(|_| self.0.backups.completed())
    }

    fn copy_bytes_per_second(&self) -> u64 {
        self.number("remote.log.manager.copy.max.bytes.per.second")
    }
}
