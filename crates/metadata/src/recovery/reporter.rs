//! The broker's side of log comparison: which reports the controller still needs.
//!
//! A report is repeated until the image shows its effect, so lost requests and controller failovers need no handling.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stream_types::recovery::LocalLog;
use stream_types::{LeaderEpoch, NodeId, PartitionIndex, TopicPartition, Uuid};

use crate::Command;
use crate::commands::{LogReport, ReportLogs};
use crate::image::{MetadataImage, PartitionImage, RecordLoss, TopicImage};

/// Follows the metadata on one broker.
#[derive(Debug)]
pub struct LogReporter {
    node: NodeId,
    image: Arc<MetadataImage>,
    moves: u64,
    /// Topics to examine at the next poll, even if they do not change.
    pending: BTreeSet<Uuid>,
    losses: BTreeMap<(Uuid, PartitionIndex), (TopicPartition, RecordLoss)>,
}

/// What the caller of [`LogReporter::poll`] has to do.
#[derive(Debug, Default)]
pub struct Polled {
    /// Send this to the controller. The reply can be ignored.
    pub command: Option<Command>,
    /// Write the high watermark checkpoint. A partition fell below `min.insync.replicas`, so after a crash its leader could not
    /// recompute the high watermark.
    pub checkpoint: bool,
    /// Whether [`LogReporter::losses`] has a new entry.
    pub has_new_losses: bool,
    /// Log these: this broker was elected although it may lack committed records.
    pub own_losses: Vec<(TopicPartition, RecordLoss)>,
}

impl LogReporter {
    /// A reporter that has seen no image yet.
    pub fn new(node: NodeId) -> LogReporter {
        LogReporter { node, image: Arc::default(), moves: 0, pending: BTreeSet::new(), losses: BTreeMap::new() }
    }

    /// Call this after each applied image and about once a second, once the broker is registered. `moves` changes whenever a log moves
    /// to another directory, and `local` looks up a replica on this broker.
    pub fn poll(
        &mut self,
        image: &Arc<MetadataImage>,
        broker_epoch: i64,
        moves: u64,
        local: impl Fn(Uuid, PartitionIndex) -> Option<LocalLog>,
    ) -> Polled {
        let before = std::mem::replace(&mut self.image, Arc::clone(image));
        let changes = image.topics_changed_since(&before);
        if !changes.gone.is_empty() {
            self.losses.retain(|(topic_id, _), _| image.topics().by_id(*topic_id).is_some());
        }
        let mut polled = Polled::default();
        for topic in &changes.changed {
            self.observe(topic, &before, &mut polled);
        }
        let mut topic_ids = std::mem::take(&mut self.pending);
        topic_ids.extend(changes.changed.iter().map(|topic| topic.id));
        let has_moved = std::mem::replace(&mut self.moves, moves) != moves;
        if has_moved || image.brokers != before.brokers {
            topic_ids.extend(image.topics().iter().map(|topic| topic.id));
        }
        let mut partitions = Vec::new();
        for topic in topic_ids.into_iter().filter_map(|id| image.topics().by_id(id)) {
            for (index, partition) in &topic.partitions {
                if partition.replicas.contains(&self.node) {
                    partitions.extend(self.report(topic.id, *index, partition, local(topic.id, *index)));
                }
            }
        }
        if !partitions.is_empty() {
            polled.command = Some(Command::ReportLogs(ReportLogs { broker_id: self.node, broker_epoch, partitions }));
        }
        polled
    }

    /// Every partition of the cluster that may have lost records, with its topic id.
    pub fn losses(&self) -> impl Iterator<Item = (Uuid, &TopicPartition, RecordLoss)> {
        self.losses.iter().map(|((topic_id, _), (partition, loss))| (*topic_id, partition, *loss))
    }

    fn observe(&mut self, topic: &TopicImage, before: &MetadataImage, polled: &mut Polled) {
        let old_topic = before.topics().by_id(topic.id);
        for (index, partition) in &topic.partitions {
            let old = old_topic.and_then(|old| old.partition(*index));
            // The controller may not know the `min.insync.replicas` of this broker, so a sole ISR member counts too.
            let is_stalled = |state: &PartitionImage| {
                state.leader == Some(self.node)
                    && (state.blocks_commits() || state.isr.len() == 1 && state.replicas.len() > 1)
            };
            polled.checkpoint |= is_stalled(partition) && !old.is_some_and(|old| is_stalled(old));
            let Some(loss) = partition.recovery.loss else { continue };
            if old.is_some_and(|old| old.recovery.loss == Some(loss)) {
                continue;
            }
            let name = TopicPartition::new(&*topic.name, *index);
            if partition.leader == Some(self.node) && partition.leader_epoch == loss.leader_epoch {
                polled.own_losses.push((name.clone(), loss));
            }
            self.losses.insert((topic.id, *index), (name, loss));
            polled.has_new_losses = true;
        }
    }

    fn report(
        &mut self,
        topic_id: Uuid,
        index: PartitionIndex,
        partition: &PartitionImage,
        local: Option<LocalLog>,
    ) -> Option<LogReport> {
        let directory = local.and_then(|local| local.directory);
        let is_assigned = directory.is_some() && directory == partition.directory_of(self.node);
        let (mut offline, mut has_witness) = (Vec::new(), false);
        if partition.leader == Some(self.node) && partition.isr.len() < partition.replicas.len() {
            let needs_bound = |id: &NodeId| !partition.isr.contains(id) && partition.recovery.of(*id).bound.is_none();
            offline.extend(self.image.offline_replicas(partition).filter(needs_bound));
            has_witness = partition.replicas.iter().any(|id| partition.recovery.of(*id).is_witness());
        }
        // As the only ISR member, a leader that cannot read its log would block the other replicas for ever.
        let blocks_others = partition.leader == Some(self.node)
            && directory.is_none()
            && partition.isr.len() == 1
            && self.image.offline_replicas(partition).count() + 1 < partition.replicas.len();
        let is_position_needed = partition.leader.is_none() || !offline.is_empty() || has_witness;
        let restore_point = local.and_then(|local| local.restore_point);
        let restore_point = restore_point.filter(|point| self.image.is_new_restore_point(partition, *point));
        if is_assigned && !is_position_needed && restore_point.is_none() {
            return None;
        }
        self.pending.insert(topic_id);
        let local = local?;
        // The replica may take up its role later than the broker publishes the image.
        let is_ready = match partition.leader {
            None => local.position.is_none() || (local.leading_epoch == LeaderEpoch::NONE && !local.is_following),
            // Only the restore point counts. After a restore by an earlier release, the leader may not have it.
            Some(leader) if is_assigned && leader != self.node => true,
            Some(_) if is_assigned => local.leading_epoch == partition.leader_epoch,
            Some(_) => directory.is_some() || blocks_others,
        };
        let partition_epoch = partition.partition_epoch;
        let (position, is_damaged) = (local.position, local.is_damaged && local.position.is_none());
        is_ready.then_some(LogReport {
            topic_id,
            index,
            partition_epoch,
            directory,
            position,
            offline,
            is_damaged,
            has_damage: local.is_damaged && position.is_some(),
            is_lost: false,
            restore_point,
        })
    }
}
