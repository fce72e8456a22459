//! The progress of a partition's archive, which releases retention on every replica.
//!
//! - Only the current leader commits, and only from the progress that it has read: a delayed command changes nothing.
//! - Repeating a command that was committed succeeds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stream_types::{ArchiveProgress, ErrorCode, LeaderEpoch, PartitionIndex, Uuid};

use super::{ApiError, Controller, Decision};
use crate::image::{ARCHIVE_KEY, ArchiveSettings, archive_record, is_internal_topic};

/// Moves the archive of a partition forward.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CommitArchive {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: PartitionIndex,
    /// The epoch in which the sender leads.
    pub leader_epoch: LeaderEpoch,
    /// The progress that the sender has read.
    pub from: ArchiveProgress,
    /// The new progress.
    pub to: ArchiveProgress,
}

impl Controller {
    /// Commits the progress of an archive.
    pub fn commit_archive(&self, command: &CommitArchive) -> Decision<Result<(), ApiError>> {
        let CommitArchive { topic_id, partition, leader_epoch, from, to } = *command;
        let refuse = |code, message: &str| Decision::nothing(Err(ApiError::new(code, message)));
        let Some(state) = self.image.topics().by_id(topic_id).and_then(|topic| topic.partition(partition)) else {
            return refuse(ErrorCode::UnknownTopicId, "the partition does not exist");
        };
        let current = self.image.archive_progress(topic_id, partition);
        if leader_epoch != state.leader_epoch {
            refuse(ErrorCode::FencedLeaderEpoch, "the partition has another leader epoch")
        } else if to == current {
            Decision::nothing(Ok(()))
        } else if from != current || to < current {
            refuse(ErrorCode::InvalidUpdateVersion, "the archive's progress has changed")
        } else {
            Decision { records: vec![archive_record(topic_id, partition, to)], reply: Ok(()) }
        }
    }

    /// Checks that a topic with these values of its own can be archived, if they say so.
    pub(super) fn check_archive(&self, topic: &str, configs: &BTreeMap<String, String>) -> Result<(), ApiError> {
        let problem = match ArchiveSettings::of(configs) {
            None => return Ok(()),
            Some(_) if is_internal_topic(topic) => "an internal topic cannot be archived",
            Some(settings) if !(1..=GROUP_BYTES_MAX).contains(&settings.group.len()) => {
                "hanzo.archive.group must have 1 to 255 bytes"
            }
            Some(_) => return Ok(()),
        };
        Err(ApiError::new(ErrorCode::InvalidConfig, format!("{ARCHIVE_KEY}: {problem}")))
    }
}

/// The longest `hanzo.archive.group`.
const GROUP_BYTES_MAX: usize = 255;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use stream_codec::stored::metadata::{PartitionRecord, RemoveTopicRecord, TopicRecord};
    use stream_types::{NodeId, Offset};

    use super::*;
    use crate::config_def::StaticConfig;
    use crate::{MetadataImage, features};

    const TOPIC_ID: Uuid = Uuid([7; 16]);

    fn controller(image: &MetadataImage) -> Controller {
        Controller::new(Arc::new(image.clone()), Arc::new(StaticConfig::new(NodeId(1), BTreeMap::new())))
    }

    fn image() -> MetadataImage {
        let (topic_id, replicas) = (TOPIC_ID, vec![1]);
        let partition = PartitionRecord {
            partition_id: 0,
            topic_id,
            isr: replicas.clone(),
            replicas,
            leader: 1,
            leader_epoch: 3,
            ..Default::default()
        };
        let mut image = MetadataImage::empty("c");
        image.replay_all(&features::bootstrap_records()).unwrap();
        image.replay_all(&[TopicRecord { name: "t".into(), topic_id }.into(), partition.into()]).unwrap();
        image
    }

    #[test]
    fn only_the_leader_moves_the_archive_and_only_forward() {
        let mut image = image();
        let at = |offset, claimed_day| ArchiveProgress { offset: Offset(offset), claimed_day };
        for (epoch, from, to, expected) in [
            (2, at(0, None), at(4, Some(9)), Err(ErrorCode::FencedLeaderEpoch)),
            (3, at(0, None), at(4, Some(9)), Ok(())),
            (3, at(0, None), at(4, Some(9)), Ok(())),
            (3, at(0, None), at(6, Some(9)), Err(ErrorCode::InvalidUpdateVersion)),
            (3, at(4, Some(9)), at(4, None), Err(ErrorCode::InvalidUpdateVersion)),
            (3, at(4, Some(9)), at(8, None), Ok(())),
            (3, at(8, None), at(8, Some(0)), Ok(())),
        ] {
            let (partition, leader_epoch) = (PartitionIndex(0), LeaderEpoch(epoch));
            let command = CommitArchive { topic_id: TOPIC_ID, partition, leader_epoch, from, to };
            let decision = controller(&image).commit_archive(&command);
            assert_eq!(decision.reply.map_err(|error| error.code), expected, "{command:?}");
            image.replay_all(&decision.records).unwrap();
        }
        assert_eq!(image.archive_progress(TOPIC_ID, PartitionIndex(0)), at(8, Some(0)));
        let mut from_snapshot = MetadataImage::empty("c");
        from_snapshot.replay_all(&image.to_records()).unwrap();
        assert_eq!(from_snapshot, image);
        image.replay(&RemoveTopicRecord { topic_id: TOPIC_ID }.into()).unwrap();
        assert_eq!(image.archived_offset(TOPIC_ID, PartitionIndex(0)), None);
    }

    #[test]
    fn internal_topics_are_refused() {
        let configs = BTreeMap::from([(ARCHIVE_KEY.to_owned(), "jsonl".to_owned())]);
        assert!(controller(&image()).check_archive("__consumer_offsets", &configs).is_err());
        assert_eq!(controller(&image()).check_archive("t", &configs), Ok(()));
    }
}
