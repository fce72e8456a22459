//! Opening the logs that an image assigns to this broker.
//!
//! Logs are opened by their workers, many at a time. A directory of the partition's name may belong to a topic that was deleted: it is put
//! aside, and an empty log takes its place.

use std::sync::Arc;

use stream_log::LogError;
use stream_log::Recovery;
use stream_metadata::features::are_transactions_enabled;
use stream_metadata::{MetadataImage, TopicImage};
use stream_partition::OpenPlan;
use stream_types::Uuid;
use tokio::sync::oneshot;

use super::publish::Publisher;
use super::recovery_progress::RecoveryProgress;
use crate::coordinators::shards::TRANSACTIONS_TOPIC;
use crate::storage::partitions::{Opened, Partition, WorkerEvent};

/// A partition whose log is being opened.
pub(super) type Opening = (Arc<Partition>, oneshot::Receiver<Opened>);

impl Publisher {
    /// Puts directories aside that belong to deleted topics of the same name, and opens empty logs in their place.
    pub(super) async fn replace_strays(
        &self,
        image: &MetadataImage,
        strays: Vec<(Arc<Partition>, Uuid)>,
    ) -> Vec<Opening> {
        let mut opening = Vec::new();
        for (partition, found) in strays {
            let (broker, of_name, image_then) = (Arc::clone(&self.broker), Arc::clone(&partition), image.clone());
            let set_aside = move || broker.log_dirs.set_aside(&of_name.id, of_name.topic_id, found, &image_then);
            match tokio::task::spawn_blocking(set_aside).await {
                Ok(Ok(aside)) => {
                    if let Some(aside) = aside {
                        let aside = aside.display();
                        tracing::warn!(partition = %partition.id, "this partition's directory held another topic, and was renamed to {aside}");
                    }
                    if let Some(topic) = image.topics().by_id(partition.topic_id) {
                        opening.extend(self.open(image, topic, partition, false));
                    }
                }
                Ok(Err(error)) => {
                    tracing::error!(partition = %partition.id, "cannot put a deleted topic's directory aside: {error}");
                }
                Err(error) => {
                    tracing::error!(partition = %partition.id, "the thread that renames an old directory ended early: {error}")
                }
            }
        }
        opening
    }

    /// Has a partition's log opened; `None` if it may be in a log directory that is missing.
    pub(super) fn open(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
        partition: Arc<Partition>,
        with_many: bool,
    ) -> Option<Opening> {
        let cordon = crate::cordon::Cordon::of(&self.broker, image);
        self.broker.log_dirs.cordon(|dir| cordon.has(dir));
        let place = match self.broker.log_dirs.place(&partition.id, partition.topic_id) {
            Ok(place) => place,
            Err(reason) => {
                partition.miss_log_dir(reason);
                return None;
            }
        };
        if !place.recovery.clean && !super::remote_ranges::is_current(&self.broker, &self.broker.image()) {
            crate::recovery::await_backup(&self.broker, image, &partition);
        }
        let settings = self.settings(image, topic);
        let is_disabled = !are_transactions_enabled(image);
        // Before transactions are enabled, only an adopted cluster has markers, and only if Apache Kafka created this topic.
        let may_lack_txn_indexes = is_disabled && image.topic(TRANSACTIONS_TOPIC).is_some();
        let plan = OpenPlan {
            dir: place.dir,
            exists: place.exists,
            config: settings.log,
            flush_messages: settings.flush.messages,
            high_watermark: place.high_watermark,
            recovery: Recovery { may_lack_txn_indexes, abandons_transactions: is_disabled, ..place.recovery },
            health: place.health,
            journal: place.journal,
            with_many,
        };
        let (reply, opened) = oneshot::channel();
        let event = WorkerEvent::Open { partition: Arc::clone(&partition), plan: Box::new(plan), reply };
        // A refused event drops its reply, which the waiting side reports.
        let _ = partition.worker.send(event);
        Some((partition, opened))
    }

    /// No directory is missing any more, so the partitions that were offline for one get empty logs.
    pub(super) async fn open_given_up(&self) {
        let image = self.broker.image();
        let mut partitions = self.broker.partitions.all();
        partitions.retain(|partition| partition.misses_log_dir());
        let are_many = self.broker.log_dirs.are_worth_a_volume_sync(partitions.len());
        let open = |partition: Arc<Partition>| {
            let topic = image.topics().by_id(partition.topic_id)?;
            self.open(&image, topic, partition, are_many)
        };
        let opening: Vec<Opening> = partitions.into_iter().filter_map(open).collect();
        let count = opening.len();
        self.opened(opening, false).await;
        tracing::info!("{count} replicas get new logs, because their log directory was abandoned");
    }

    /// Waits for logs to be open, or to be left for later; with `may_be_stray` gives back the partitions whose directory
    /// belongs to another topic, and that topic's id.
    pub(super) async fn opened(&self, opening: Vec<Opening>, may_be_stray: bool) -> Vec<(Arc<Partition>, Uuid)> {
        let mut strays = Vec::new();
        let mut unsynced = Vec::new();
        let mut progress = RecoveryProgress::new(opening.iter().map(|(partition, _)| Arc::clone(partition)).collect());
        for (partition, opened) in opening {
            match progress.next(opened).await {
                Ok(Ok(None)) => {}
                Ok(Ok(Some(work))) => unsynced.push((partition, work)),
                Ok(Err(LogError::TopicIdMismatch { found, .. })) if may_be_stray => strays.push((partition, found)),
                Ok(Err(error @ LogError::TopicIdMismatch { .. })) => {
                    tracing::error!(partition = %partition.id, "cannot open the log, its partition is offline: {error}");
                }
                // The worker has logged it, and retries.
                Ok(Err(_)) => {}
                Err(_) => tracing::error!(partition = %partition.id, "the log's writer ended before it was opened"),
            }
        }
        if !unsynced.is_empty() {
            let broker = Arc::clone(&self.broker);
            // It ends early only with the runtime.
            let _ =
                tokio::task::spawn_blocking(move || broker.log_dirs.sync_opened(broker.clock.monotonic(), unsynced))
                    .await;
        }
        progress.finish();
        strays
    }
}
