//! Committed images become what this broker works with.
//!
//! For each image, in order: newly assigned partitions are opened, reassigned ones are removed, and changed configurations reach their
//! logs. Then handlers see the image, and then the replies that waited for it are sent. So no client learns of a topic that this broker
//! cannot serve yet.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use stream_config::ConnectionLimits;
use stream_log::delete::{Cause, Mark};
use stream_log::{Log, LogError};
use stream_metadata::config_def::dedup::DedupSettings;
use stream_metadata::config_def::{self, ConfigKey};
use stream_metadata::features::has_version_4;
use stream_metadata::{ConfigResource, ConfigResourceType, MetadataImage, TopicChanges, TopicImage};
use stream_partition::Assignment;
use stream_types::{PartitionIndex, TopicPartition, Uuid, planted};
use tokio::sync::{mpsc, oneshot};

use super::open_logs::Opening;
use super::remote_ranges;
use crate::broker::Broker;
use crate::controller::Published;
use crate::storage::partitions::{Partition, TopicPartitions, TopicSettings, WorkerEvent};
use crate::telemetry::partition_changes::Roles;
use crate::telemetry::partition_log;

/// The task that applies committed images.
#[derive(Debug)]
pub(super) struct Publisher {
    pub(super) broker: Arc<Broker>,
    next_worker: usize,
}

impl Publisher {
    /// A publisher over the log directories of this broker.
    pub(super) fn new(broker: Arc<Broker>) -> Publisher {
        Publisher { broker, next_worker: 0 }
    }

    /// Applies images until the broker stops; gives itself back for the last step of stopping.
    pub(super) async fn run(mut self, mut images: mpsc::Receiver<Published>) -> Publisher {
        let broker = Arc::clone(&self.broker);
        loop {
            let published = tokio::select! {
                published = images.recv() => published,
                () = broker.log_dirs.all_given_up() => {
                    self.open_given_up().await;
                    continue;
                }
                () = broker.stopping.requested() => None,
            };
            let Some(published) = published else { return self };
            // Only the newest image counts; every reply waits for an image that holds its change.
            let mut gathered = vec![published];
            while let Ok(published) = images.try_recv() {
                gathered.push(published);
            }
            if let Some(newest) = gathered.last() {
                self.apply(newest).await;
            }
            gathered.into_iter().for_each(Published::release);
        }
    }

    /// Closes every log cleanly and writes the checkpoints.
    ///
    /// # Errors
    /// When the disk refuses; the next start then recovers.
    pub(super) fn close_logs(self) -> Result<(), LogError> {
        self.broker.log_dirs.close(&self.broker.partitions, self.broker.broker_epoch())
    }

    async fn apply(&mut self, published: &Published) {
        let image = &published.image;
        // First: the image's leaderships for this node id are the other process's.
        super::membership::exit_if_replaced(&self.broker, image);
        let before = self.broker.image();
        let changes = image.topics_changed_since(&before);
        if !changes.gone.is_empty() {
            planted::panic_at("panic-in-the-publisher");
        }
        // Before the logs get a retention that keeps less, or lose their tiered range: that moves their start at once.
        self.keep_for_undo(&before, image).await;
        // Before the assignments: a new leader with an empty log has to continue after the tiered records.
        remote_ranges::follow(&self.broker, &before, image);
        if !before.shares_topics_with(image) {
            self.broker.metrics.partition_changes.count(&before, &changes, roles(&self.broker));
            partition_log::log_changes(&before, image, &changes, roles(&self.broker));
            // Before any log is opened: a recreated topic needs the name of its predecessor's directory.
            self.remove_gone(&before, image, &changes).await;
            // Before handlers see the image. Otherwise Metadata would name this broker as the leader while Produce still fails.
            let opening = self.change_partitions(image, &changes);
            let strays = self.opened(opening, true).await;
            let opening = self.replace_strays(image, strays).await;
            self.opened(opening, false).await;
        }
        if has_version_4(&before) != has_version_4(image) {
            image.topics().iter().for_each(|topic| self.assign(image, topic));
        }
        if !before.shares_configs_with(image) {
            // After the logs are open, so that every partition's worker gets the change.
            self.change_configs(&before, image);
            self.warn_of_unused_keys(&before, image);
            self.broker.client_metrics.follow(image);
            self.broker.disk_space.floors.follow(image);
            self.broker.replication.throttle(&self.broker.static_config, image);
            self.broker.store.remote_reads.configure(&self.broker.static_config, image);
            let (config, listeners) = (&self.broker.static_config, &self.broker.config.listeners);
            self.broker.connection_quotas.set_limits(ConnectionLimits::effective(config, image, listeners));
        }
        self.log_fencing(&before, image);
        // Before handlers see the image, or a new topic would be served for a moment under the old ACLs.
        self.broker.authorization.follow(image);
        if !before.shares_quotas_with(image) {
            self.broker.quotas.follow(&before, image);
            self.broker.connection_quotas.apply_quotas(&before, image);
        }
        self.broker.metadata.publish(image);
        // What follows reads the published image, or starts work that does.
        if !before.shares_configs_with(image) {
            crate::http::capture::update_tokens(&self.broker);
        }
        self.broker.replication.follow(&self.broker.partitions, image, &changes);
        crate::recovery::follow(&self.broker, &changes);
        // A follower can catch up while it is still fenced, and may join only now.
        let was_active = |id| before.broker(id).is_some_and(|broker| broker.is_active());
        if image.brokers().any(|broker| broker.is_active() && !was_active(broker.id)) {
            self.broker.replication.has_joined.notify_one();
        }
        // Before the coordinators: a shard that loads assigns partitions by this metadata.
        self.broker.group_metadata.follow(&self.broker.static_config, image, &changes);
        self.broker.share_state.coordinator.follow_leadership(
            self.broker.node_id(),
            &self.broker.partitions,
            image,
            &changes,
        );
        self.broker.groups.follow(self.broker.node_id(), &self.broker.partitions, image, &changes);
        self.broker.transactions.coordinator.follow_leadership(
            self.broker.node_id(),
            &self.broker.partitions,
            image,
            &changes,
        );
        if !before.shares_topics_with(image) {
            self.broker.schemas.note_topics();
            self.broker.validation.invalid_records.retain_topics(image);
        }
        // Last: requests that wait for this offset rely on all of the above.
        self.broker.controller.set_applied(published.offset);
    }

    async fn keep_for_undo(&self, before: &Arc<MetadataImage>, image: &MetadataImage) {
        if before.shares_configs_with(image) {
            return;
        }

        let (store, lowered) = (Arc::clone(&self.broker.store), self.broker.store.lowered_retentions(before, image));
        if !lowered.is_empty() {
            // It ends early only with the runtime.
            let _ = tokio::task::spawn_blocking(move || store.keep(lowered)).await;
        }
    }

    /// Takes away what the image no longer has, or no longer assigns to this broker. A topic of the same name may come next: directories
    /// get other names now. Only those of deleted topics are removed without a confirmation (`reassigned`).
    async fn remove_gone(&self, before: &Arc<MetadataImage>, image: &MetadataImage, changes: &TopicChanges<'_>) {
        let broker = &self.broker;
        let moved = changes.changed.iter().flat_map(|topic| self.moved_away(image, topic)).collect::<Vec<_>>();
        if changes.gone.is_empty() && moved.is_empty() {
            return;
        }
        let deletions = broker.store.deletions(before, &changes.gone);
        let mut gone: Vec<Arc<Partition>> = Vec::new();
        broker.partitions.update(|table| {
            let removed = changes.gone.iter().filter_map(|topic| table.remove(&topic.id));
            gone.extend(removed.flat_map(|partitions| partitions.iter().flatten().cloned().collect::<Vec<_>>()));
            let topics: HashSet<Uuid> = moved.iter().map(|partition| partition.topic_id).collect();
            for topic in changes.changed.iter().filter(|topic| topics.contains(&topic.id)) {
                let Some(held) = table.get_mut(&topic.id) else { continue };
                let is_held = |partition: &Arc<Partition>| {
                    let image = topic.partition(partition.id.partition);
                    image.is_some_and(|image| image.replicas.contains(&broker.node_id()))
                };
                let left: TopicPartitions = held.iter().map(|partition| partition.clone().filter(is_held)).collect();
                *held = left;
            }
        });
        for topic in &changes.gone {
            broker.metrics.forget_topic(&topic.name);
            broker.history.forget_topic(&topic.name);
        }
        gone.extend(moved);
        let mut deleting = Vec::new();
        for partition in gone {
            let (reply, deleted) = oneshot::channel();
            let event = WorkerEvent::Delete { partition: Arc::clone(&partition), reply };
            // A stopping worker leaves the files; the next start finds the topic gone and removes them.
            if partition.worker.send(event).is_ok() {
                deleting.push((partition, deleted));
            }
        }
        let deleted_topics: HashSet<Uuid> = image.deleted_topics().collect();
        let mut retired = Vec::new();
        for (partition, log) in deleting {
            let mark = match partition.topic_id {
                topic_id if image.topics().by_id(topic_id).is_some() => Mark::Reassigned,
                topic_id if deleted_topics.contains(&topic_id) => Mark::Deleted(Cause::TopicDeleted { topic_id }),
                _ => Mark::Stray,
            };
            retired.extend(log.await.map(|log| (partition, log, mark)));
        }
        let broker = Arc::clone(broker);
        let remove = move || {
            // When the logs take no more records, and before their files go.
            broker.store.keep(deletions);
            retire(&broker, retired);
        };
        // It ends early only with the runtime.
        let _ = tokio::task::spawn_blocking(remove).await;
    }

    /// The partitions of a topic that were reassigned to other brokers. Requests that wait for them here fail first.
    fn moved_away(&self, metadata: &MetadataImage, topic: &TopicImage) -> Vec<Arc<Partition>> {
        let elsewhere = topic.partitions.iter().filter(|(_, image)| !image.replicas.contains(&self.broker.node_id()));
        let held = elsewhere.filter_map(|(index, _)| {
            let partition = self.broker.partitions.get(topic.id, *index)?;
            partition.assign(self.broker.clock.monotonic(), assignment(&self.broker, metadata, topic, *index));
            Some(partition)
        });
        held.collect()
    }

    /// Brings the table in line with the image; what is being opened must be waited for.
    fn change_partitions(&mut self, image: &MetadataImage, changes: &TopicChanges<'_>) -> Vec<Opening> {
        let mut opening = Vec::new();
        let broker = Arc::clone(&self.broker);
        changes.changed.iter().for_each(|topic| self.assign(image, topic));
        let node = broker.node_id();
        let lacks = |topic: &TopicImage| {
            let missing = topic.partitions.iter().filter(|(index, image)| {
                let is_known = broker.partitions.knows(topic.id, **index);
                !is_known || (image.replicas.contains(&node) && broker.partitions.get(topic.id, **index).is_none())
            });
            missing.count()
        };
        let lacking = changes.changed.iter().map(|topic| (topic, lacks(topic))).filter(|(_, missing)| *missing > 0);
        let lacking: Vec<_> = lacking.collect();
        if lacking.is_empty() {
            return opening;
        }
        let are_many = broker.log_dirs.are_worth_a_volume_sync(lacking.iter().map(|(_, missing)| missing).sum());
        broker.partitions.update(|table| {
            for (topic, _) in lacking {
                let partitions = self.open_missing(image, topic, table, are_many, &mut opening);
                table.insert(topic.id, partitions);
            }
        });
        opening
    }

    /// Applies the new assignment to the partitions that are open already.
    fn assign(&self, image: &MetadataImage, topic: &TopicImage) {
        for index in topic.partitions.keys() {
            if let Some(partition) = self.broker.partitions.get(topic.id, *index) {
                let assignment = assignment(&self.broker, image, topic, *index);
                if !partition.is_assigned(&assignment) {
                    partition.assign(self.broker.clock.monotonic(), assignment);
                }
            }
        }
    }

    fn open_missing(
        &mut self,
        image: &MetadataImage,
        topic: &TopicImage,
        table: &HashMap<Uuid, TopicPartitions>,
        are_many: bool,
        opening: &mut Vec<Opening>,
    ) -> TopicPartitions {
        let known: &[Option<Arc<Partition>>] = table.get(&topic.id).map_or(&[], |partitions| partitions);
        let settings = self.settings(image, topic);
        let dedup = self.dedup_settings(image, topic).map(|settings| self.broker.validation.dedup_config(&settings));
        let traffic = self.broker.metrics.topic(&topic.name);
        let mut partitions = Vec::with_capacity(topic.partition_count());
        for (place, (index, assigned)) in topic.partitions.iter().enumerate() {
            if let Some(Some(held)) = known.get(place) {
                partitions.push(Some(Arc::clone(held)));
                continue;
            }
            if !assigned.replicas.contains(&self.broker.node_id()) {
                partitions.push(None);
                continue;
            }
            let id = TopicPartition::new(&*topic.name, *index);
            let worker = self.broker.workers.handle(self.next_worker);
            self.next_worker += 1;
            let partition = Arc::new(Partition::new(
                id,
                topic.id,
                worker,
                &settings,
                Arc::clone(&traffic),
                assignment(&self.broker, image, topic, *index),
            ));
            if dedup.is_some() {
                partition.configure_dedup(dedup.clone());
            }
            remote_ranges::set(&self.broker, image, &partition);
            opening.extend(self.open(image, topic, Arc::clone(&partition), are_many));
            partitions.push(Some(partition));
        }
        partitions.into()
    }

    pub(super) fn settings(&self, image: &MetadataImage, topic: &TopicImage) -> TopicSettings {
        TopicSettings::of(&self.broker.config, &self.broker.static_config, image, &topic.name)
    }

    fn dedup_settings(&self, image: &MetadataImage, topic: &TopicImage) -> Option<DedupSettings> {
        DedupSettings::of(image, &self.broker.static_config, &topic.name)
    }

    fn change_dedup(&self, before: &MetadataImage, image: &MetadataImage, topic: &TopicImage) {
        let settings = self.dedup_settings(image, topic);
        // The partitions of a new topic were opened with its settings.
        if settings != self.dedup_settings(before, topic) && before.topics().by_id(topic.id).is_some() {
            let config = settings.map(|settings| self.broker.validation.dedup_config(&settings));
            let partitions = topic.partitions.keys().filter_map(|index| self.broker.partitions.get(topic.id, *index));
            partitions.for_each(|partition| partition.configure_dedup(config.clone()));
        }
    }

    /// Logs which other brokers were fenced or unfenced.
    fn log_fencing(&self, before: &MetadataImage, image: &MetadataImage) {
        for broker in image.brokers().filter(|broker| broker.id != self.broker.node_id()) {
            match (before.broker(broker.id).map(|before| before.fenced), broker.fenced) {
                (Some(false), true) => {
                    tracing::info!("broker {} fenced; its partitions move to other leaders where possible", broker.id)
                }
                (None | Some(true), false) => tracing::info!("broker {} unfenced", broker.id),
                _ => {}
            }
        }
    }

    /// Names dynamic keys of this broker that were taken and change nothing.
    fn warn_of_unused_keys(&self, before: &MetadataImage, image: &MetadataImage) {
        for name in [String::new(), self.broker.node_id().to_string()] {
            let resource = ConfigResource { kind: ConfigResourceType::Broker, name };
            for (key, value) in image.configs().get(&resource).into_iter().flat_map(|stored| stored.iter()) {
                let is_new = before.configs().value(&resource, key) != Some(value.as_str());
                if is_new && config_def::broker_key(key).is_some_and(ConfigKey::has_no_use) {
                    tracing::warn!("{key} is set for this broker but has no effect");
                }
            }
        }
    }

    fn change_configs(&self, before: &MetadataImage, image: &MetadataImage) {
        let changed = image.configs_changed_since(before);
        let topics: Vec<&Arc<TopicImage>> = if changed.iter().any(|resource| resource.kind != ConfigResourceType::Topic)
        {
            // Topics without a value of their own go by the broker's.
            image.topics().iter().collect()
        } else {
            changed.iter().filter_map(|resource| image.topic(&resource.name)).collect()
        };
        for topic in topics {
            self.change_dedup(before, image, topic);
            let settings = self.settings(image, topic);
            if settings == self.settings(before, topic) {
                continue;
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
    }
}

fn roles(broker: &Broker) -> Roles {
    Roles {
        registered_broker: (broker.broker_epoch() >= 0).then(|| broker.node_id()),
        is_active_controller: broker.controller.status().leader == Some(broker.node_id()),
    }
}

fn assignment(broker: &Broker, metadata: &MetadataImage, topic: &TopicImage, index: PartitionIndex) -> Assignment {
    let image = &topic.partitions[&index];
    // A single node is elected by its registration, before it knows its epoch.
    let is_registered = broker.broker_epoch() >= 0 || broker.controller.started_alone();
    Assignment {
        leader: image.leader_for(broker.node_id(), is_registered),
        leader_epoch: image.leader_epoch,
        partition_epoch: image.partition_epoch,
        replicas: image.replicas.clone(),
        isr: image.isr.clone(),
        adding: image.adding_replicas.clone(),
        unproven: topic.unproven_replicas(image, &image.replicas),
        eligible: image.eligible_or_last_known(),
        election: image.recovery.election,
        mirror: metadata.mirror_role(topic.id, index),
        truncation: metadata.truncation_causes(topic, index, broker.node_id()),
    }
}

/// Frees the names of these partitions' directories.
fn retire(broker: &Broker, partitions: Vec<(Arc<Partition>, Option<Log>, Mark)>) {
    let mut deleted = Vec::new();
    for (partition, log, mark) in partitions {
        match (broker.log_dirs.retire(&partition, log, mark), mark) {
            (Ok(dir), Mark::Deleted(_)) => deleted.extend(dir),
            (Ok(Some(dir)), Mark::Stray) => broker.log_dirs.add_stray(dir),
            (Ok(_), _) => {}
            (Err(error), _) => {
                tracing::error!(partition = %partition.id, "cannot remove the files of this deleted partition, the next start retries: {error}");
            }
        }
    }
    broker.log_dirs.remove(deleted);
}
