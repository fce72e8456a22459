//! Starts the copies of the partitions that this broker leads, and opens a topic when all of them are complete.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use stream_client::{RestoreProgress, RestoreRefusal};
use stream_metadata::commands::RestoreTopic;
use stream_metadata::{Command, MetadataImage, TopicImage};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, Uuid};

use super::TopicRestores;
use super::fill::Fill;
use super::peers::Query;
use crate::coordinators::internal_topics::InternalTopic;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The high watermark of each partition that has a leader, and whether it needs nothing more.
type Partitions = BTreeMap<PartitionIndex, (Offset, bool)>;

impl TopicRestores {
    /// Until the broker stops.
    pub(super) async fn run(self: Arc<Self>) {
        let mut images = self.context.metadata.changes();
        let mut begun = BTreeSet::<(Uuid, PartitionIndex, LeaderEpoch)>::new();
        loop {
            let image = self.context.image();
            self.plans.lock().retain(|id, _| image.is_restoring(*id));
            begun.retain(|(id, ..)| image.is_restoring(*id));
            if image.restoring_topics().next().is_none() {
                drop(images.wait_for(|image| image.restoring_topics().next().is_some()).await);
                continue;
            }
            for topic in image.restoring_topics() {
                let partitions =
                    topic.partitions.keys().filter_map(|index| self.context.partitions.get(topic.id, *index));
                for partition in partitions.filter(|partition| partition.is_leading()) {
                    let leader_epoch = partition.leader_epoch();
                    if begun.insert((topic.id, partition.id.partition, leader_epoch)) {
                        self.context.spawn(
                            "partition restore",
                            Fill { restores: Arc::clone(&self), partition, leader_epoch }.run(),
                        );
                    }
                }
            }
            // It does no harm if two brokers think so for a while.
            if image.unfenced_brokers().next().is_some_and(|first| first.id == self.context.node_id()) {
                for topic in image.restoring_topics() {
                    Box::pin(self.complete_if_filled(topic)).await;
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// For the command that waits.
    pub(crate) async fn progress(&self, name: &str) -> RestoreProgress {
        // This need not be the broker that has begun the restore.
        if let Err(code) = self.context.metadata.catch_up().await {
            let obstacle = Some(RestoreRefusal::retriable(format!("no controller responds: {code}")));
            return RestoreProgress { obstacle, ..RestoreProgress::default() };
        }
        let image = self.context.image();
        let Some(topic) = image.topic(name) else {
            let obstacle =
                Some(RestoreRefusal::permanent(format!("topic {name} was deleted, which cancels its restore")));
            return RestoreProgress { obstacle, ..RestoreProgress::default() };
        };
        let (partitions, obstacle) = self.survey(topic).await;
        let is_complete = !image.is_restoring(topic.id) && are_done(topic, &partitions);
        let ends = partitions.iter().map(|(index, (end, _))| (index.get(), end.get())).collect();
        RestoreProgress { is_complete, ends, obstacle: obstacle.or_else(|| offline(&image, topic)) }
    }

    async fn survey(&self, topic: &TopicImage) -> (Partitions, Option<RestoreRefusal>) {
        let (mut partitions, mut obstacle) = (Partitions::new(), None);
        for response in self.call_all(Query::Progress(topic.id)).await.into_iter().filter_map(|(_, response)| response)
        {
            partitions.extend(response.partitions.into_iter().map(|(index, end, is_done)| (index, (end, is_done))));
            obstacle = obstacle.or(response.obstacle);
        }
        (partitions, obstacle)
    }

    /// The next round retries whatever fails.
    async fn complete_if_filled(&self, topic: &TopicImage) -> Option<()> {
        let (partitions, _) = self.survey(topic).await;
        are_done(topic, &partitions).then_some(())?;
        let plan = self.plan(topic.id).await.ok()?;
        // Before the topic opens: a running consumer would otherwise find no commit, and follow `auto.offset.reset`.
        if !plan.commits.is_empty() {
            InternalTopic::Offsets.ensure_or_warn(&self.context).await;
            let responses =
                self.call_all(Query::Commit(topic.id)).await.into_iter().filter_map(|(_, response)| response);
            let committed: BTreeSet<usize> = responses.flat_map(|response| response.committed).collect();
            (committed.len() == plan.commits.len()).then_some(())?;
        }
        let ends = partitions.values().map(|(end, _)| *end).collect();
        let old_epoch = plan.partitions.iter().map(|partition| partition.leader_epoch).max().unwrap_or_default();
        self.context
            .controller
            .submit(Command::RestoreTopic(RestoreTopic::Complete { topic_id: topic.id, ends, old_epoch }))
            .await
            .ok()?;
        tracing::info!("topic {} is restored from the backup of {}", topic.name, plan.report.topic);
        Some(())
    }
}

fn are_done(topic: &TopicImage, partitions: &Partitions) -> bool {
    topic.partitions.keys().all(|index| partitions.get(index).is_some_and(|(_, is_done)| *is_done))
}

fn offline(image: &MetadataImage, topic: &TopicImage) -> Option<RestoreRefusal> {
    let is_offline = |leader: Option<_>| leader.and_then(|id| image.broker(id)).is_none_or(|broker| broker.fenced);
    let (index, _) = topic.partitions.iter().find(|(_, partition)| is_offline(partition.leader))?;
    Some(RestoreRefusal::retriable(format!("{}-{index} has no leader", topic.name)))
}
