//! Applies committed metadata images to this broker.
//!
//! For each image, in order:
//!
//! 1. Deleted and reassigned replicas are removed (`remove_logs.rs`), and new ones are opened (`open_logs.rs`).
//! 2. Changed configurations, ACLs and quotas take effect.
//! 3. Handlers see the image.
//! 4. Fetchers and coordinators follow the new leaders.
//! 5. The replies that waited for the image are sent.
//!
//! So no client learns from this broker of a topic that it cannot serve yet.

use std::sync::Arc;

use stream_config::ConnectionLimits;
use stream_log::LogError;
use stream_metadata::config_def::dedup::DedupSettings;
use stream_metadata::config_def::{self, ConfigKey};
use stream_metadata::features::is_durable_by_default;
use stream_metadata::{ConfigResource, ConfigResourceType, MetadataImage, TopicChanges, TopicImage, migration};
use stream_partition::Assignment;
use stream_types::{PartitionIndex, planted};
use tokio::sync::mpsc;

use super::remote_ranges;
use crate::broker::Broker;
use crate::quorum_driver::Published;
use crate::storage::partitions::{TopicSettings, WorkerEvent};
use crate::telemetry::partition_changes::Roles;
use crate::telemetry::partition_log;

/// The task that applies committed images. It is the only writer of the broker's partition table.
#[derive(Debug)]
pub(super) struct Publisher {
    pub(super) broker: Arc<Broker>,
    /// New partitions are spread over the workers round-robin.
    pub(super) next_worker: usize,
}

impl Publisher {
    pub(super) fn new(broker: Arc<Broker>) -> Publisher {
        Publisher { broker, next_worker: 0 }
    }

    /// Applies images until the broker stops. Returns itself, so that [`Publisher::close_logs`] cannot overlap with an image.
    pub(super) async fn run(mut self, mut images: mpsc::Receiver<Published>) -> Publisher {
        let broker = Arc::clone(&self.broker);
        loop {
            let published = tokio::select! {
                published = images.recv() => published,
                () = broker.log_dirs.all_given_up() => {
                    self.replace_abandoned_logs().await;
                    continue;
                }
                () = broker.stopping.requested() => None,
            };
            let Some(published) = published else { return self };

            let mut batch = vec![published];
            while let Ok(published) = images.try_recv() {
                batch.push(published);
            }

            // An image is the complete state, so the newest one covers the replies of all the others.
            if let Some(newest) = batch.last() {
                self.apply(newest).await;
            }
            for published in batch {
                published.release();
            }
        }
    }

    /// Closes every log cleanly, and writes the log directories' checkpoint files.
    ///
    /// # Errors
    /// On an I/O error. The next start then recovers the logs.
    pub(super) fn close_logs(self) -> Result<(), LogError> {
        self.broker.log_dirs.close(&*self.broker.host, &self.broker.partitions, self.broker.broker_epoch())
    }

    async fn apply(&mut self, published: &Published) {
        let image = &published.image;

        // Old metadata may open no log: the migration can still be refused, and the earlier release must then find them as it left them.
        if !migration::is_migrated(image) {
            self.broker.metadata.publish(&Arc::new(migration::essentials(image)));
            self.broker.controller.set_applied(published.offset);
            return;
        }

        // If another process has registered with this node id, the image's leaderships are meant for it. Exit before taking any.
        super::membership::exit_if_replaced(&self.broker, image);

        let before = self.broker.image();
        let changes = image.topics_changed_since(&before);
        if !changes.gone.is_empty() {
            planted::panic_at("panic-in-the-publisher");
        }

        // Keep the records first: a log's start offset moves as soon as it gets a lower retention or loses its tiered range.
        self.keep_for_undo(&before, image).await;

        // Set the tiered ranges before the assignments: a new leader with an empty log must continue after the tiered records.
        remote_ranges::follow(&self.broker, &before, image);

        // Open the logs before handlers see the image. Otherwise Metadata would name this broker as the leader while Produce fails.
        if !before.shares_topics_with(image) {
            self.apply_topics(&before, image, &changes).await;
        }

        // The level changes the commit rule and the default min ISR of every partition.
        if is_durable_by_default(image) != is_durable_by_default(&before) {
            for topic in image.topics().iter() {
                self.update_assignments(image, topic);
            }
        }

        // The logs are open by now, so every partition's worker gets the change.
        if !before.shares_configs_with(image) {
            self.apply_configs(&before, image);
        }
        self.log_fencing(&before, image);

        // Update the ACLs before handlers see the image, or a new topic would be served for a moment under the old ones.
        self.broker.authorization.follow(image);
        if !before.shares_quotas_with(image) {
            self.broker.quotas.follow(&before, image);
            self.broker.connection_quotas.apply_quotas(&before, image);
        }

        self.broker.metadata.publish(image);
        self.notify_components(&before, image, &changes);

        // This comes last, because requests that wait for the offset rely on all of the above.
        self.broker.controller.set_applied(published.offset);
    }

    /// Keeps the records that a lowered retention is about to delete, so that the change can be undone.
    async fn keep_for_undo(&self, before: &Arc<MetadataImage>, image: &MetadataImage) {
        if before.shares_configs_with(image) {
            return;
        }

        let lowered = self.broker.store.lowered_retentions(before, image);
        if lowered.is_empty() {
            return;
        }

        let store = Arc::clone(&self.broker.store);
        // The task is cancelled only when the runtime shuts down.
        let _ = tokio::task::spawn_blocking(move || store.keep(lowered)).await;
    }

    async fn apply_topics(&mut self, before: &Arc<MetadataImage>, image: &MetadataImage, changes: &TopicChanges<'_>) {
        self.broker.metrics.partition_changes.count(before, changes, roles(&self.broker));
        partition_log::log_changes(before, image, changes, roles(&self.broker));

        // Remove logs before opening any: a recreated topic needs the directory names of its predecessor.
        self.remove_logs(before, image, changes).await;

        for topic in &changes.changed {
            self.update_assignments(image, topic);
        }
        self.open_new_logs(image, changes).await;
    }

    /// Gives the topic's existing replicas on this broker their new leader, epochs and ISR.
    fn update_assignments(&self, image: &MetadataImage, topic: &TopicImage) {
        for index in topic.partitions.keys() {
            let Some(partition) = self.broker.partitions.get(topic.id, *index) else { continue };

            let assignment = assignment(&self.broker, image, topic, *index);
            if !partition.is_assigned(&assignment) {
                partition.assign(self.broker.clock.monotonic(), assignment);
            }
        }
    }

    fn apply_configs(&self, before: &MetadataImage, image: &Arc<MetadataImage>) {
        for topic in reconfigured_topics(before, image) {
            self.reconfigure_dedup(before, image, topic);
            self.reconfigure_logs(before, image, topic);
        }
        self.warn_of_unused_keys(before, image);

        let broker = &self.broker;
        broker.client_metrics.follow(image);
        broker.disk_space.floors.follow(image);
        broker.replication.throttle(&broker.static_config, image);
        broker.store.remote_reads.configure(&broker.static_config, image);

        let limits = ConnectionLimits::effective(&broker.static_config, image, &broker.config.listeners);
        broker.connection_quotas.set_limits(limits.within(broker.config.memory_limit_bytes));
    }

    fn reconfigure_dedup(&self, before: &MetadataImage, image: &MetadataImage, topic: &TopicImage) {
        // The partitions of a new topic were opened with its settings.
        let is_new = before.topics().by_id(topic.id).is_none();
        let settings = self.dedup_settings(image, topic);
        if is_new || settings == self.dedup_settings(before, topic) {
            return;
        }

        let config = settings.map(|settings| self.broker.validation.dedup_config(&settings));
        for index in topic.partitions.keys() {
            if let Some(partition) = self.broker.partitions.get(topic.id, *index) {
                partition.configure_dedup(config.clone());
            }
        }
    }

    fn reconfigure_logs(&self, before: &MetadataImage, image: &MetadataImage, topic: &TopicImage) {
        let settings = self.settings(image, topic);
        if settings == self.settings(before, topic) {
            return;
        }

        for index in topic.partitions.keys() {
            if let Some(partition) = self.broker.partitions.get(topic.id, *index) {
                let worker = partition.worker.clone();
                let event = WorkerEvent::Configure { partition, settings: Box::new(settings.clone()) };
                // A stopping worker needs no new configuration.
                let _ = worker.send(event);
            }
        }
    }

    /// Updates the components that read the published image, or start work that does. Call it after publishing.
    fn notify_components(&self, before: &MetadataImage, image: &Arc<MetadataImage>, changes: &TopicChanges<'_>) {
        let broker = &self.broker;
        let node_id = broker.node_id();

        if !before.shares_configs_with(image) {
            crate::http::capture::update_tokens(broker);
        }

        broker.replication.follow(&broker.static_config, &broker.partitions, image, changes);
        crate::recovery::follow(broker, changes);

        // A follower can catch up while it is still fenced, but may join the ISR only now.
        if has_newly_active_broker(before, image) {
            broker.replication.review_all.notify_one();
        }

        // The groups' metadata comes before the coordinators, because a shard that loads assigns partitions by it.
        broker.group_metadata.follow(image, changes);
        broker.share_state.coordinator.follow_leadership(node_id, &broker.partitions, image, changes);
        broker.groups.follow(node_id, &broker.partitions, image, changes);
        broker.transactions.coordinator.follow_leadership(node_id, &broker.partitions, image, changes);

        if !before.shares_topics_with(image) {
            broker.schemas.note_topics();
            broker.validation.invalid_records.retain_topics(image);
        }
    }

    pub(super) fn settings(&self, image: &MetadataImage, topic: &TopicImage) -> TopicSettings {
        TopicSettings::of(&self.broker.config, &self.broker.static_config, image, &topic.name)
    }

    pub(super) fn dedup_settings(&self, image: &MetadataImage, topic: &TopicImage) -> Option<DedupSettings> {
        DedupSettings::of(image, &self.broker.static_config, &topic.name)
    }

    /// Logs which other brokers were fenced or unfenced.
    fn log_fencing(&self, before: &MetadataImage, image: &MetadataImage) {
        for broker in image.brokers() {
            let was_fenced = before.broker(broker.id).is_none_or(|before| before.fenced);
            if broker.id == self.broker.node_id() || broker.fenced == was_fenced {
                continue;
            }

            if broker.fenced {
                tracing::info!("broker {} fenced; its partitions move to other leaders where possible", broker.id);
            } else {
                tracing::info!("broker {} unfenced", broker.id);
            }
        }
    }

    /// Warns of newly set dynamic broker keys that are accepted but have no effect.
    fn warn_of_unused_keys(&self, before: &MetadataImage, image: &MetadataImage) {
        // The empty name stands for the cluster-wide defaults.
        for name in [String::new(), self.broker.node_id().to_string()] {
            let resource = ConfigResource { kind: ConfigResourceType::Broker, name };
            let Some(configs) = image.configs().get(&resource) else { continue };

            for (key, value) in configs.iter() {
                let is_new = before.configs().value(&resource, key) != Some(value.as_str());
                if is_new && config_def::broker_key(key).is_some_and(ConfigKey::has_no_use) {
                    tracing::warn!("{key} is set for this broker but has no effect");
                }
            }
        }
    }
}

/// What a replica on this broker needs to know of its partition's metadata.
pub(super) fn assignment(
    broker: &Broker,
    image: &MetadataImage,
    topic: &TopicImage,
    index: PartitionIndex,
) -> Assignment {
    let partition = &topic.partitions[&index];
    // A single node is elected by its registration, before it knows its epoch.
    let is_registered = broker.broker_epoch() >= 0 || broker.controller.started_alone();
    let has_sync_reports = is_durable_by_default(image);

    Assignment {
        leader: partition.leader_for(broker.node_id(), is_registered),
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        replicas: partition.replicas.clone(),
        isr: partition.isr.clone(),
        adding: partition.adding_replicas.clone(),
        unproven: topic.unproven_replicas(partition, &partition.replicas),
        remaining: if has_sync_reports { partition.remaining_isr() } else { Vec::new() },
        needs_verification: partition.only_survivor().is_some(),
        default_min_insync_replicas: config_def::unset_min_insync_replicas(image, partition.replication_factor()),
        has_sync_reports,
        eligible: partition.eligible_or_last_known(),
        election: partition.recovery.election,
        mirror: image.mirror_role(topic.id, index),
        restore_point: partition.recovery.restore_point,
        truncation: image.truncation_causes(topic, index, broker.node_id()),
    }
}

/// The topics whose effective configuration may have changed.
fn reconfigured_topics<'a>(before: &MetadataImage, image: &'a MetadataImage) -> Vec<&'a Arc<TopicImage>> {
    let mut topics = Vec::new();
    for resource in image.configs_changed_since(before) {
        if resource.kind != ConfigResourceType::Topic {
            // Any topic may inherit a broker's value.
            return image.topics().iter().collect();
        }
        if let Some(topic) = image.topic(&resource.name) {
            topics.push(topic);
        }
    }
    topics
}

fn has_newly_active_broker(before: &MetadataImage, image: &MetadataImage) -> bool {
    let was_active = |id| before.broker(id).is_some_and(|broker| broker.is_active());
    image.brokers().any(|broker| broker.is_active() && !was_active(broker.id))
}

fn roles(broker: &Broker) -> Roles {
    let is_registered = broker.broker_epoch() >= 0;
    Roles {
        registered_broker: if is_registered { Some(broker.node_id()) } else { None },
        is_active_controller: broker.controller.status().leader == Some(broker.node_id()),
    }
}
