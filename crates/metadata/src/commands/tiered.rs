//! Tiered storage (KIP-405): commits of manifests, and changes of a topic's tiering keys.
//!
//! - Only the current leader commits, and only the successor of the committed manifest.
//! - Repeating a commit succeeds and records nothing.
//! - Disabling tiering clears the manifests in the same entry. That uses up a sequence number, so an upload in progress cannot commit
//!   after tiering is enabled again.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::TieredTopicRemovalRecord;
use stream_types::{ErrorCode, ManifestId, NodeId, Offset, PartitionIndex, TieredRange, Uuid, planted};

use super::{ApiError, Controller, Decision};
use crate::config_def::check_tiering;
use crate::image::manifest_record;
use crate::record::MetadataRecord;

/// A leader has stored a manifest and every object that it lists.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CommitManifest {
    /// The leader.
    pub broker_id: NodeId,
    /// The topic.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: PartitionIndex,
    /// The manifest, whose name has the leader's epoch.
    pub range: TieredRange,
}

/// The objects of a deleted topic are gone.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CompleteTieredRemoval {
    /// The deleted topic.
    pub topic_id: Uuid,
}

impl Controller {
    /// Makes a manifest the partition's committed one. From then on, replicas may delete the local segments that it covers.
    pub fn commit_manifest(&self, command: &CommitManifest) -> Decision<Result<(), ApiError>> {
        let CommitManifest { topic_id, partition, range, .. } = command;
        if self.image.tiered(*topic_id, *partition) == Some(*range) {
            return Decision::nothing(Ok(()));
        }
        match self.check_manifest(command) {
            Ok(()) => Decision { records: vec![manifest_record(*topic_id, *partition, range)], reply: Ok(()) },
            Err(error) => Decision::nothing(Err(error)),
        }
    }

    /// Takes a deleted topic off the list of those with objects to delete.
    pub fn complete_tiered_removal(&self, command: &CompleteTieredRemoval) -> Decision<()> {
        let pending = self.image.deleted_tiered_topics().filter(|id| *id == command.topic_id);
        let records = pending.map(|topic_id| TieredTopicRemovalRecord { topic_id, is_complete: true }.into()).collect();
        Decision { records, reply: () }
    }

    /// Validates the configuration that a new or existing topic is to have. Returns the records that clear its manifests, if the change
    /// disables tiering.
    pub(super) fn change_tiering(
        &self,
        topic: &str,
        after: &BTreeMap<String, String>,
    ) -> Result<Vec<MetadataRecord>, ApiError> {
        let was_tiered = self.image.is_tiered(topic);
        let is_tiered = check_tiering(&self.image, &self.config, was_tiered, after)
            .map_err(|message| ApiError::new(ErrorCode::InvalidConfig, message))?;
        let Some(topic) = self.image.topic(topic).filter(|_| was_tiered && !is_tiered) else { return Ok(Vec::new()) };
        let clear = |index: &PartitionIndex| {
            let sequence = self.image.tiered_sequence(topic.id, *index) + 1;
            let manifest = ManifestId { sequence, ..ManifestId::default() };
            let cleared = TieredRange { manifest, start: Offset::NONE, end: Offset::NONE, ..TieredRange::default() };
            manifest_record(topic.id, *index, &cleared)
        };
        Ok(topic.partitions.keys().map(clear).collect())
    }

    fn check_manifest(&self, command: &CommitManifest) -> Result<(), ApiError> {
        let CommitManifest { broker_id, topic_id, partition: index, range } = command;
        let topic = self.image.topics().by_id(*topic_id);
        let Some((topic, partition)) = topic.and_then(|topic| Some((topic, topic.partition(*index)?))) else {
            return Err(ApiError::new(ErrorCode::UnknownTopicId, format!("topic {topic_id} has no partition {index}")));
        };
        let refuse = |code, reason: String| Err(ApiError::new(code, format!("{}-{index}: {reason}", topic.name)));
        let ManifestId { sequence, leader_epoch, .. } = range.manifest;
        let is_leader = partition.leader == Some(*broker_id) && partition.leader_epoch == leader_epoch;
        if !is_leader && !planted::is("a-stale-leaders-upload-is-accepted") {
            let reason = format!("broker {broker_id} at leader epoch {leader_epoch} is not the current leader");
            return refuse(ErrorCode::FencedLeaderEpoch, reason);
        }
        if !self.image.is_tiered(&topic.name) {
            return refuse(ErrorCode::InvalidConfig, "remote.storage.enable is false".to_owned());
        }
        let committed = self.image.tiered_sequence(*topic_id, *index);
        if sequence != committed + 1 {
            let reason = format!("manifest {sequence} does not follow the committed manifest {committed}");
            return refuse(ErrorCode::InvalidUpdateVersion, reason);
        }
        if range.start < Offset::ZERO || range.end < range.start {
            return refuse(
                ErrorCode::InvalidRequest,
                format!("{} to {} is not an offset range", range.start, range.end),
            );
        }
        Ok(())
    }
}
