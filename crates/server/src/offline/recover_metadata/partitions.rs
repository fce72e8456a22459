//! Makes recovered metadata agree with the partitions on the node's disks.

use std::collections::{BTreeMap, BTreeSet};

use stream_broker::offline::SHARE_STATE_TOPIC;
use stream_codec::stored::metadata::{ConfigRecord, PartitionRecord, RemoveTopicRecord, TopicRecord};
use stream_disk::Disk;
use stream_log::{checkpointed_epoch, log_dir, read_topic_id};
use stream_metadata::image::grows_with_cluster;
use stream_metadata::{ConfigResource, MetadataImage, MetadataRecord};
use stream_types::{NodeId, PartitionIndex, TopicPartition, Uuid};

use super::Directories;
use crate::offline::error::OfflineError;

/// A directory whose number leaves more partitions than this without a log is not believed.
const MISSING_PARTITIONS_MAX: usize = 10_000;

/// Where the metadata and the disks differed.
#[derive(Debug, Default)]
pub(super) struct Reconciled {
    /// Logs that the metadata did not know, and has now.
    pub(super) kept: Vec<TopicPartition>,
    /// The topics that it has got for them.
    pub(super) kept_ids: BTreeSet<Uuid>,
    /// Logs that it still does not know.
    pub(super) strays: Vec<TopicPartition>,
    /// Its partitions that have no log.
    pub(super) missing: Vec<TopicPartition>,
    /// Partitions whose manifest in the object store is newer than it knew.
    pub(super) tiered: Vec<TopicPartition>,
}

/// A partition's directory.
#[derive(Clone, Copy, Debug)]
struct FoundLog {
    directory: Uuid,
    /// 0 if it is not known.
    leader_epoch: i32,
}

/// By topic name, topic id and partition.
type FoundLogs = BTreeMap<String, BTreeMap<Uuid, BTreeMap<PartitionIndex, FoundLog>>>;

/// Adds the partitions that `image` lacks, and raises each leader epoch to that of its log.
pub(super) fn reconcile(
    disk: &dyn Disk,
    dirs: &Directories,
    image: &mut MetadataImage,
) -> Result<Reconciled, OfflineError> {
    let (node, mut reconciled) = (dirs.replica.node, Reconciled::default());
    let found = find_logs(disk, dirs, image)?;
    // With other brokers, nothing says where else a partition has replicas, nor which of them is complete.
    let is_alone = image.brokers().all(|broker| broker.id == node);
    for (name, by_id) in &found {
        let known = image.topic(name).map(|topic| topic.id);
        let only = by_id.keys().next().copied().filter(|_| by_id.len() == 1);
        let chosen = known.filter(|id| by_id.contains_key(id)).or(only).filter(|_| is_alone);
        let is_plausible = |id: &Uuid| {
            let last = by_id[id].keys().last().map_or(0, |index| index.get().unsigned_abs() as usize);
            last < by_id[id].len() + MISSING_PARTITIONS_MAX
                && image.topics().by_id(*id).is_none_or(|it| *it.name == **name)
        };
        if let Some(topic_id) = chosen.filter(is_plausible) {
            add_topic(image, node, name, topic_id, &by_id[&topic_id], &mut reconciled)?;
        }
        for (topic_id, logs) in by_id {
            let is_known = |index: &&PartitionIndex| {
                image.topics().by_id(*topic_id).is_some_and(|it| it.partition(**index).is_some())
            };
            reconciled
                .strays
                .extend(logs.keys().filter(|index| !is_known(index)).map(|index| TopicPartition::new(name, *index)));
        }
    }
    let mut records = image.to_records();
    for record in &mut records {
        let MetadataRecord::Partition(partition) = record else { continue };
        let Some(topic) = image.topics().by_id(partition.topic_id) else { continue };
        let index = PartitionIndex(partition.partition_id);
        match found.get(&*topic.name).and_then(|by_id| by_id.get(&topic.id)?.get(&index)) {
            Some(log) => {
                // An earlier recovery, which this metadata may not know, has skipped epochs too.
                partition.leader_epoch = partition.leader_epoch.max(log.leader_epoch);
                if let Some(position) = partition.replicas.iter().position(|replica| *replica == node.get()) {
                    partition.directories[position] = log.directory;
                }
            }
            None if partition.replicas.contains(&node.get()) => {
                reconciled.missing.push(TopicPartition::new(&*topic.name, index));
            }
            None => {}
        }
    }
    *image = MetadataImage::empty(image.cluster_id());
    image.replay_all(&records)?;
    Ok(reconciled)
}

/// Leaves out the logs of topics whose deletion the metadata has, which the next start removes.
fn find_logs(disk: &dyn Disk, dirs: &Directories, image: &MetadataImage) -> Result<FoundLogs, OfflineError> {
    let (deleted, mut found) = (image.deleted_topics().collect::<BTreeSet<Uuid>>(), FoundLogs::new());
    for (dir, directory) in &dirs.all {
        for (id, path) in log_dir::partitions(disk, dir)? {
            let stored = read_topic_id(disk, &path).ok().flatten();
            // The broker goes by the name too, where the file is missing.
            let topic_id = stored.or_else(|| image.topic(&id.topic).map(|topic| topic.id));
            let Some(topic_id) = topic_id.filter(|topic_id| !deleted.contains(topic_id)) else { continue };
            let leader_epoch = checkpointed_epoch(disk, &path).map_or(0, |epoch| epoch.get().min(i32::MAX / 2));
            let logs = found.entry(id.topic).or_default().entry(topic_id).or_default();
            logs.insert(id.partition, FoundLog { directory: *directory, leader_epoch });
        }
    }
    Ok(found)
}

/// Gives the metadata this topic, with at least the partitions in `logs`.
fn add_topic(
    image: &mut MetadataImage,
    node: NodeId,
    name: &str,
    topic_id: Uuid,
    logs: &BTreeMap<PartitionIndex, FoundLog>,
    reconciled: &mut Reconciled,
) -> Result<(), OfflineError> {
    let known = image.topic(name).map(|topic| topic.id);
    if known != Some(topic_id) {
        if let Some(topic_id) = known {
            // It has no log left, and another topic has its name: lost changes have deleted it.
            image.replay(&RemoveTopicRecord { topic_id }.into())?;
        }
        image.replay(&TopicRecord { name: name.into(), topic_id }.into())?;
        image.replay_all(&keeping_everything(image, name))?;
        reconciled.kept_ids.insert(topic_id);
    }
    for index in (0..=logs.keys().last().map_or(0, |last| last.get())).map(PartitionIndex) {
        if image.topic(name).is_some_and(|topic| topic.partition(index).is_none()) {
            let (replicas, isr) = (vec![node.get()], vec![node.get()]);
            let partition_id = index.get();
            image.replay(
                &PartitionRecord { topic_id, partition_id, replicas, isr, leader: -1, ..Default::default() }.into(),
            )?;
            reconciled.kept.extend(logs.contains_key(&index).then(|| TopicPartition::new(name, index)));
        }
    }
    Ok(())
}

/// The configuration of a topic whose own is lost. The brokers' defaults could delete its records.
fn keeping_everything(image: &MetadataImage, name: &str) -> Vec<MetadataRecord> {
    let is_compacted = grows_with_cluster(name) && name != SHARE_STATE_TOPIC;
    let policy = if is_compacted { "compact" } else { "delete" };
    let resource = ConfigResource::topic(name);
    let values = [("cleanup.policy", policy), ("retention.ms", "-1"), ("retention.bytes", "-1")];
    // An intact entry behind the damage may have set one.
    let unset = values.into_iter().filter(|(key, _)| image.configs().value(&resource, key).is_none());
    let record = |(key, value): (&str, &str)| {
        let (resource_type, resource_name) = (resource.kind.code(), name.into());
        ConfigRecord { resource_type, resource_name, name: key.into(), value: Some(value.into()) }.into()
    };
    unset.map(record).collect()
}
