//! What the metadata, the replicas and the group coordinator share about mirror topics.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{LeaderEpoch, Offset, TopicPartition, Uuid, WallMillis};

/// Copying the existing records of a compacted partition may take this long, however short `delete.retention.ms` is.
pub const COPY_WINDOW_MILLIS_MIN: i64 = 10_000;

/// The state of a topic that is, or was, part of a mirror. The numbers are stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MirrorState {
    /// Its leaders copy the source.
    Mirroring = 0,
    /// Copying has stopped, and all records stay.
    Failed = 1,
    /// Copying goes on until a promotion loses nothing.
    Promoting = 2,
    /// The second step of a promotion: leaders stop fetching, and report their log ends.
    Stopping = 3,
    /// The same for `promote --force`. Leaders abort open transactions, so there is no way back.
    Forcing = 4,
    /// An ordinary topic with promotion offsets.
    Promoted = 5,
    /// An ordinary topic whose writes are stopped for a planned switch.
    Demoted = 6,
}

impl MirrorState {
    /// The state with this number.
    pub fn from_code(code: i8) -> Option<MirrorState> {
        use MirrorState::*;
        [Mirroring, Failed, Promoting, Stopping, Forcing, Promoted, Demoted]
            .into_iter()
            .find(|state| *state as i8 == code)
    }

    /// What users see. All steps of a promotion have one name.
    pub fn name(self) -> &'static str {
        match self {
            MirrorState::Mirroring => "Mirroring",
            MirrorState::Failed => "Failed",
            MirrorState::Promoting | MirrorState::Stopping | MirrorState::Forcing => "Promoting",
            MirrorState::Promoted => "Promoted",
            MirrorState::Demoted => "Demoted",
        }
    }

    /// Whether the source assigns the topic's offsets.
    pub fn is_mirror(self) -> bool {
        !matches!(self, MirrorState::Promoted | MirrorState::Demoted)
    }

    /// Whether leaders fetch from the source.
    pub fn is_copying(self) -> bool {
        matches!(self, MirrorState::Mirroring | MirrorState::Promoting)
    }

    /// Whether leaders report their log ends for a promotion.
    pub fn is_stopping(self) -> bool {
        matches!(self, MirrorState::Stopping | MirrorState::Forcing)
    }
}

/// Why a mirror topic has failed, as far as decisions depend on it.
///
/// The metadata stores only a sentence, which is searched for these phrases. They must never change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailureCause {
    /// The source has another history now.
    Restored,
    /// The logs have diverged.
    Truncated,
    /// The source has another topic of that name.
    Recreated,
    /// A partition could only be copied again, and must keep its records.
    NeedsNewCopy,
}

impl FailureCause {
    /// The cause in a stored reason, if it has one.
    pub fn parse(reason: &str) -> Option<FailureCause> {
        use FailureCause::*;
        [Restored, Truncated, Recreated, NeedsNewCopy].into_iter().find(|cause| reason.contains(cause.phrase()))
    }

    /// What the reason of every such failure contains.
    pub const fn phrase(self) -> &'static str {
        match self {
            FailureCause::Restored => "the source was restored from a backup, or has recovered its metadata",
            FailureCause::Truncated => "the source was truncated",
            FailureCause::Recreated => "the topic was deleted in the source, and created again",
            FailureCause::NeedsNewCopy => "it has to be copied again",
        }
    }
}

/// Where a promoted partition's own records begin.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Promotion {
    /// The log end at the promotion.
    pub offset: Offset,
    /// The first leader epoch that accepts writes. Until the whole topic is promoted, the epoch of the leader that reported the offset.
    pub leader_epoch: LeaderEpoch,
}

/// An order for every replica to set records aside: for a rejoin, or to copy a partition again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Truncation {
    /// It applies to logs whose last record has an earlier epoch.
    pub leader_epoch: LeaderEpoch,
    /// Where those logs end afterwards.
    pub offset: Offset,
    /// Offsets below keep their meaning, and are copied again if they were removed.
    pub valid_end: Offset,
    /// The leader's log end before.
    pub previous_end: Offset,
}

/// What a replica has to know of its topic's mirror.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MirrorRole {
    pub state: MirrorState,
    /// Only once the whole topic is promoted.
    pub promotion: Option<Promotion>,
    /// The latest one.
    pub truncation: Option<Truncation>,
}

/// The mirror topics whose group offsets are read or written.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct GroupScope {
    /// Their ids in this cluster, by name.
    pub topics: BTreeMap<String, Uuid>,
    /// Earlier members, and earlier commits for other topics, do not stop the copying of a group.
    pub since: WallMillis,
}

/// A committed offset with its metadata.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GroupOffset {
    pub offset: Offset,
    pub metadata: String,
}

/// A group of this cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LocalGroup {
    pub id: String,
    /// Its offsets are the start offsets of a share group.
    pub is_share: bool,
    /// It has members, or offsets in an open transaction.
    pub is_active: bool,
    /// It has had a member or a commit here.
    pub has_moved: bool,
    /// Of the topics in scope, sorted.
    pub offsets: Vec<(TopicPartition, GroupOffset)>,
}

impl LocalGroup {
    /// Its offset for a partition.
    pub fn offset(&self, partition: &TopicPartition) -> Option<&GroupOffset> {
        let index = self.offsets.binary_search_by(|(own, _)| own.cmp(partition)).ok()?;
        Some(&self.offsets[index].1)
    }
}

/// Offsets that a mirror writes for one group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OffsetCopy {
    pub group: String,
    pub is_share: bool,
    /// For a rejoin: the group's own offsets become copies.
    pub is_rejoin: bool,
    pub changes: Vec<OffsetChange>,
}

/// A compare-and-set, so that a delayed copy cannot replace a newer one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OffsetChange {
    pub partition: TopicPartition,
    /// The offset here before the source was read.
    pub expected: Option<Offset>,
    /// `None` deletes the offset.
    pub new: Option<GroupOffset>,
}

#[cfg(test)]
mod tests {
    use super::FailureCause::{self, *};

    #[test]
    fn the_reasons_that_releases_have_stored_keep_their_causes() {
        let released = [
            ("the source was restored from a backup, or has recovered its metadata", Some(Restored)),
            ("partition 2: the source was restored from a backup, or has recovered its metadata", Some(Restored)),
            (
                "partition 0: the source was truncated to offset 4, and this cluster has records up to 9",
                Some(Truncated),
            ),
            ("the topic was deleted in the source, and created again", Some(Recreated)),
            ("partition 1: it has to be copied again, but tiered storage, the archive or", Some(NeedsNewCopy)),
            ("the topic was deleted in the source", None),
            ("partition 0: it got records here before it became a mirror", None),
            ("", None),
        ];
        for (reason, cause) in released {
            assert_eq!(FailureCause::parse(reason), cause, "{reason}");
        }
    }
}
