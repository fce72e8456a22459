//! `topics restore`.
//!
//! The topic is created and marked as being restored in one entry, so no client can use it in between.

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::PartitionEpochsRecord;
use stream_types::{ArchiveProgress, LeaderEpoch, Offset, PartitionIndex, Uuid};

use super::{ApiError, Controller, CreateTopics, Decision, NewTopic, RandomSource};
use crate::image::{TopicRestore, archive_record};

/// A step of a topic's restore.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RestoreTopic {
    /// Creates the topic.
    Begin {
        /// What to create.
        topic: NewTopic,
        /// The key of its plan in the object store.
        plan: String,
        /// Where its archive continues, so that no record is archived twice.
        archived: Vec<(PartitionIndex, Offset)>,
        /// Decide, but record nothing.
        validate_only: bool,
    },
    /// Opens it to clients.
    Complete {
        /// The new topic.
        topic_id: Uuid,
        /// The committed log end of each partition.
        ends: Vec<Offset>,
        /// The highest leader epoch of the old topic, which running clients may remember.
        old_epoch: LeaderEpoch,
    },
}

impl Controller {
    /// Decides on a step of a restore.
    pub fn restore_topic(
        &self,
        random: &mut dyn RandomSource,
        command: &RestoreTopic,
    ) -> Decision<Result<(), ApiError>> {
        match command {
            RestoreTopic::Begin { topic, plan, archived, validate_only } => {
                let topic = NewTopic { may_exceed_limits: true, ..topic.clone() };
                let create = CreateTopics { topics: vec![topic], validate_only: *validate_only };
                let Decision { mut records, mut reply } = self.create_topics(random, &create);
                let created = reply.topics.pop().expect("one result for each topic").1;
                if let Some(created) = created.as_ref().ok().filter(|_| !validate_only) {
                    records.push(TopicRestore::Running { plan: plan.clone() }.to_record(created.topic_id));
                    let archived =
                        archived.iter().filter(|(index, _)| (0..created.partition_count).contains(&index.get()));
                    let progress = |offset| ArchiveProgress { offset, claimed_day: None };
                    records.extend(
                        archived.map(|(index, offset)| archive_record(created.topic_id, *index, progress(*offset))),
                    );
                }
                assert_eq!(
                    records.is_empty(),
                    *validate_only || created.is_err(),
                    "a restore is recorded unless it is refused or only validated"
                );
                Decision { records, reply: created.map(drop) }
            }
            RestoreTopic::Complete { topic_id, ends, old_epoch } => {
                let topic = self.image.topics().by_id(*topic_id);
                let topic =
                    topic.filter(|topic| self.image.is_restoring(topic.id) && topic.partition_count() == ends.len());
                // It is complete already, or was deleted.
                let Some(topic) = topic else { return Decision::nothing(Ok(())) };
                let highest =
                    topic.partitions.values().map(|partition| partition.leader_epoch).fold(*old_epoch, Ord::max);
                let leader_epoch = LeaderEpoch(highest.get().saturating_add(1));
                let mut records = vec![TopicRestore::Complete { ends: ends.clone(), leader_epoch }.to_record(topic.id)];
                // A replica takes its new role only with a new partition epoch.
                records.extend(topic.partitions.keys().map(|index| {
                    PartitionEpochsRecord {
                        topic_id: topic.id,
                        partition_id: index.get(),
                        leader_epoch: leader_epoch.get(),
                    }
                    .into()
                }));
                Decision { records, reply: Ok(()) }
            }
        }
    }
}
