//! Opens the logs that an image newly assigns to this broker.
//!
//! The publisher adds each partition to the table and sends it to a worker, and the workers open their logs in parallel. A directory with
//! the partition's name may belong to an earlier topic of that name. It is then set aside, and an empty log takes its place.

use std::sync::Arc;

use stream_log::{LogError, Recovery};
use stream_metadata::features::are_transactions_enabled;
use stream_metadata::{MetadataImage, TopicChanges, TopicImage};
use stream_partition::OpenPlan;
use stream_types::{TopicPartition, Uuid};
use tokio::sync::oneshot;

use super::publish::{Publisher, assignment};
use super::recovery_progress::RecoveryProgress;
use super::remote_ranges;
use crate::coordinators::shards::TRANSACTIONS_TOPIC;
use crate::storage::partitions::{Opened, Partition, TopicPartitions, WorkerEvent};

/// A log that a worker is opening.
struct PendingOpen {
    partition: Arc<Partition>,
    response: oneshot::Receiver<Opened>,
}

/// A partition whose directory belongs to another topic of the same name.
struct Stray {
    partition: Arc<Partition>,
    found_topic_id: Uuid,
}

/// What to do with a [`Stray`].
#[derive(Clone, Copy)]
enum OnStray {
    Return,
    LeaveOffline,
}

impl Publisher {
    /// Adds the new partitions of the changed topics to the table, and waits for their logs.
    pub(super) async fn open_new_logs(&mut self, image: &MetadataImage, changes: &TopicChanges<'_>) {
        let pending = self.add_to_table(image, changes);
        let strays = self.wait_for_logs(pending, OnStray::Return).await;

        let pending = self.replace_strays(image, strays).await;
        self.wait_for_logs(pending, OnStray::LeaveOffline).await;
    }

    /// Gives empty logs to the partitions that were offline for a missing log directory. Call it once all of those are abandoned.
    pub(super) async fn replace_abandoned_logs(&self) {
        let image = self.broker.image();
        let mut partitions = self.broker.partitions.all();
        partitions.retain(|partition| partition.misses_log_dir());

        let sync_together = self.broker.log_dirs.are_worth_a_volume_sync(partitions.len());
        let mut pending = Vec::new();
        for partition in partitions {
            if let Some(topic) = image.topics().by_id(partition.topic_id) {
                pending.extend(self.start_open(&image, topic, partition, sync_together));
            }
        }

        let count = pending.len();
        self.wait_for_logs(pending, OnStray::LeaveOffline).await;
        tracing::info!("{count} replicas get new logs, because their log directory was abandoned");
    }

    fn add_to_table(&mut self, image: &MetadataImage, changes: &TopicChanges<'_>) -> Vec<PendingOpen> {
        let mut incomplete_topics = Vec::new();
        let mut missing_total = 0;
        for topic in &changes.changed {
            let missing = self.count_missing_partitions(topic);
            if missing > 0 {
                incomplete_topics.push(*topic);
                missing_total += missing;
            }
        }

        // An update copies the table, which a mere change of leader or ISR should not pay for.
        if incomplete_topics.is_empty() {
            return Vec::new();
        }

        let broker = Arc::clone(&self.broker);
        let sync_together = broker.log_dirs.are_worth_a_volume_sync(missing_total);
        let mut pending = Vec::new();
        broker.partitions.update(|table| {
            for topic in incomplete_topics {
                let partitions = self.add_partitions(image, topic, table.get(&topic.id), sync_together, &mut pending);
                table.insert(topic.id, partitions);
            }
        });
        pending
    }

    /// Counts the partitions that have no slot in the table, or an empty slot although they are assigned to this broker.
    fn count_missing_partitions(&self, topic: &TopicImage) -> usize {
        let table = &self.broker.partitions;
        let mut missing = 0;
        for (index, assigned) in &topic.partitions {
            let is_local = assigned.replicas.contains(&self.broker.node_id());
            if !table.knows(topic.id, *index) || (is_local && table.get(topic.id, *index).is_none()) {
                missing += 1;
            }
        }
        missing
    }

    /// Returns the topic's new entry for the table, with one slot for each partition, and starts opening the logs of new replicas.
    fn add_partitions(
        &mut self,
        image: &MetadataImage,
        topic: &TopicImage,
        existing: Option<&TopicPartitions>,
        sync_together: bool,
        pending: &mut Vec<PendingOpen>,
    ) -> TopicPartitions {
        let settings = self.settings(image, topic);
        let dedup = self.dedup_settings(image, topic).map(|settings| self.broker.validation.dedup_config(&settings));
        let traffic = self.broker.metrics.topic(&topic.name);

        let mut partitions = Vec::with_capacity(topic.partition_count());
        for (slot, (index, assigned)) in topic.partitions.iter().enumerate() {
            if let Some(existing) = existing
                && let Some(Some(partition)) = existing.get(slot)
            {
                partitions.push(Some(Arc::clone(partition)));
                continue;
            }
            if !assigned.replicas.contains(&self.broker.node_id()) {
                partitions.push(None);
                continue;
            }

            let worker = self.broker.workers.handle(self.next_worker);
            self.next_worker += 1;

            let id = TopicPartition::new(&*topic.name, *index);
            let assignment = assignment(&self.broker, image, topic, *index);
            let partition = Arc::new(Partition::new(id, topic.id, worker, &settings, Arc::clone(&traffic), assignment));

            // Set these before the worker gets the partition, which can become the leader as soon as its log is open.
            if dedup.is_some() {
                partition.configure_dedup(dedup.clone());
            }
            remote_ranges::set(&self.broker, image, &partition);

            pending.extend(self.start_open(image, topic, Arc::clone(&partition), sync_together));
            partitions.push(Some(partition));
        }
        partitions.into()
    }

    /// Sends the partition to its worker to be opened. With `sync_together`, the worker leaves the sync to [`Publisher::wait_for_logs`].
    ///
    /// Returns `None` if the log may be in a missing log directory. The partition then stays offline: an empty log would hide the loss.
    fn start_open(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
        partition: Arc<Partition>,
        sync_together: bool,
    ) -> Option<PendingOpen> {
        let cordon = crate::cordon::Cordon::of(&self.broker, image);
        self.broker.log_dirs.cordon(|dir| cordon.has(dir));
        let location = match self.broker.log_dirs.place(&partition.id, partition.topic_id) {
            Ok(location) => location,
            Err(reason) => {
                partition.miss_log_dir(reason);
                return None;
            }
        };

        // After an unclean shutdown, the backup of a sole replica may have records that its log has lost.
        if !location.recovery.clean && !remote_ranges::is_current(&self.broker, &self.broker.image()) {
            crate::recovery::await_backup(&self.broker, image, &partition);
        }

        let settings = self.settings(image, topic);
        let transactions_disabled = !are_transactions_enabled(image);
        // Before transactions are enabled, only an adopted cluster has markers, and only if Apache Kafka created this topic.
        let may_lack_txn_indexes = transactions_disabled && image.topic(TRANSACTIONS_TOPIC).is_some();
        let plan = OpenPlan {
            dir: location.dir,
            exists: location.exists,
            config: settings.log,
            flush_messages: settings.flush.messages,
            high_watermark: location.high_watermark,
            recovery: Recovery {
                may_lack_txn_indexes,
                abandons_transactions: transactions_disabled,
                ..location.recovery
            },
            health: location.health,
            journal: location.journal,
            with_many: sync_together,
        };

        let (reply, response) = oneshot::channel();
        let event = WorkerEvent::Open { partition: Arc::clone(&partition), plan: Box::new(plan), reply };
        // A stopping worker drops the reply, which `wait_for_logs` reports.
        let _ = partition.worker.send(event);
        Some(PendingOpen { partition, response })
    }

    /// Waits until each log is open and synced, or has failed. A failure affects only its own partition.
    async fn wait_for_logs(&self, pending: Vec<PendingOpen>, on_stray: OnStray) -> Vec<Stray> {
        let mut progress = RecoveryProgress::new(pending.iter().map(|open| Arc::clone(&open.partition)).collect());
        let mut strays = Vec::new();
        let mut unsynced = Vec::new();

        for PendingOpen { partition, response } in pending {
            let Ok(opened) = progress.next(response).await else {
                tracing::error!(partition = %partition.id, "the log's writer ended before it was opened");
                continue;
            };

            match opened {
                Ok(None) => {}
                Ok(Some(work)) => unsynced.push((partition, work)),
                Err(error @ LogError::TopicIdMismatch { found, .. }) => match on_stray {
                    OnStray::Return => strays.push(Stray { partition, found_topic_id: found }),
                    OnStray::LeaveOffline => {
                        tracing::error!(partition = %partition.id, "cannot open the log, its partition is offline: {error}");
                    }
                },
                // The worker has logged the error, and retries.
                Err(_) => {}
            }
        }

        // One sync for each log directory covers all of these logs. They serve no request until then.
        if !unsynced.is_empty() {
            let broker = Arc::clone(&self.broker);
            let sync = move || broker.log_dirs.sync_opened(broker.clock.monotonic(), unsynced);
            // The task is cancelled only when the runtime shuts down.
            let _ = tokio::task::spawn_blocking(sync).await;
        }

        progress.finish();
        strays
    }

    /// Sets the strays' directories aside, and starts opening empty logs in their place.
    async fn replace_strays(&self, image: &MetadataImage, strays: Vec<Stray>) -> Vec<PendingOpen> {
        let mut pending = Vec::new();
        for Stray { partition, found_topic_id } in strays {
            let set_aside = {
                let broker = Arc::clone(&self.broker);
                let partition = Arc::clone(&partition);
                let image = image.clone();
                move || broker.log_dirs.set_aside(&partition.id, partition.topic_id, found_topic_id, &image)
            };

            match tokio::task::spawn_blocking(set_aside).await {
                // The directory's topic is known to be deleted, so nothing was kept.
                Ok(Ok(None)) => {}
                Ok(Ok(Some(path))) => {
                    let path = path.display();
                    tracing::warn!(partition = %partition.id, "this partition's directory held another topic, and was renamed to {path}");
                }
                Ok(Err(error)) => {
                    tracing::error!(partition = %partition.id, "cannot put a deleted topic's directory aside: {error}");
                    continue;
                }
                Err(error) => {
                    tracing::error!(partition = %partition.id, "the thread that renames an old directory ended early: {error}");
                    continue;
                }
            }

            if let Some(topic) = image.topics().by_id(partition.topic_id) {
                pending.extend(self.start_open(image, topic, partition, false));
            }
        }
        pending
    }
}
