//! Topics that `topics restore` fills from a backup, or has filled.
//!
//! To its replicas such a topic is a mirror whose source is the object store: they take batches at their own offsets, refuse those of
//! clients, and forget the restored producers where the topic's own records begin.

use std::sync::Arc;

use stream_codec::stored::metadata::TopicRestoreRecord;
use stream_types::mirror::{MirrorRole, MirrorState, Promotion};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, Uuid};

use super::{MetadataImage, TopicImage};
use crate::{MetadataError, MetadataRecord};

/// The state of one such topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TopicRestore {
    /// Clients cannot use it yet.
    Running {
        /// The key of the object that says what to copy.
        plan: String,
    },
    /// It is an ordinary topic now.
    Complete {
        /// Where the restored records of each partition end.
        ends: Vec<Offset>,
        /// The first leader epoch that accepts writes.
        leader_epoch: LeaderEpoch,
    },
}

impl TopicRestore {
    pub(crate) fn to_record(&self, topic_id: Uuid) -> MetadataRecord {
        let record = TopicRestoreRecord { topic_id, ..TopicRestoreRecord::default() };
        MetadataRecord::from(match self {
            TopicRestore::Running { plan } => TopicRestoreRecord { plan: plan.into(), ..record },
            TopicRestore::Complete { ends, leader_epoch } => TopicRestoreRecord {
                ends: ends.iter().map(|end| end.get()).collect(),
                leader_epoch: leader_epoch.get(),
                ..record
            },
        })
    }
}

impl MetadataImage {
    /// The key of the plan, while the topic is being restored.
    pub fn restore_plan(&self, topic_id: Uuid) -> Option<&str> {
        match self.topic_restores.get(&topic_id)? {
            TopicRestore::Running { plan } => Some(plan),
            TopicRestore::Complete { .. } => None,
        }
    }

    /// Whether clients have to wait for the topic's records.
    pub fn is_restoring(&self, topic_id: Uuid) -> bool {
        self.restore_plan(topic_id).is_some()
    }

    /// The topics that are being restored.
    pub fn restoring_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topic_restores.keys().filter(|id| self.is_restoring(**id)).filter_map(|id| self.topics.by_id(*id))
    }

    /// Whether nothing may be deleted in the object store: a restore reads objects that can expire at any moment.
    pub fn is_store_deletion_suspended(&self) -> bool {
        self.is_deletion_suspended() || self.restoring_topics().next().is_some()
    }

    pub(super) fn restore_role(&self, topic_id: Uuid, index: PartitionIndex) -> Option<MirrorRole> {
        let (state, promotion) = match self.topic_restores.get(&topic_id)? {
            // In this state producers get an error that they retry.
            TopicRestore::Running { .. } => (MirrorState::Promoting, None),
            TopicRestore::Complete { ends, leader_epoch } => {
                let offset = *ends.get(usize::try_from(index.get()).ok()?)?;
                (MirrorState::Promoted, Some(Promotion { offset, leader_epoch: *leader_epoch }))
            }
        };
        Some(MirrorRole { state, promotion, truncation: None })
    }

    pub(super) fn replay_topic_restore(&mut self, record: &TopicRestoreRecord) -> Result<(), MetadataError> {
        let topic_id = record.topic_id;
        self.topics.by_id(topic_id).ok_or(MetadataError::UnknownTopicId { topic_id })?;
        let restore = match record.plan.as_str() {
            "" => TopicRestore::Complete {
                ends: record.ends.iter().copied().map(Offset).collect(),
                leader_epoch: LeaderEpoch(record.leader_epoch),
            },
            plan => TopicRestore::Running { plan: plan.to_owned() },
        };
        Arc::make_mut(&mut self.topic_restores).insert(topic_id, restore);
        Ok(())
    }

    pub(super) fn remove_topic_restore(&mut self, topic_id: Uuid) {
        if self.topic_restores.contains_key(&topic_id) {
            Arc::make_mut(&mut self.topic_restores).remove(&topic_id);
        }
    }
}
