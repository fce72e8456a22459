//! Mirror topics: their source, their states, and what was copied with them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stream_types::cow_map::CowMap;
use stream_types::mirror::{MirrorRole, MirrorState, Promotion, Truncation};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, Uuid, WallMillis};

use super::{MetadataImage, QuotaEntity, TopicImage};

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct MirrorsImage {
    pub(crate) source: MirrorSource,
    pub(crate) topics: CowMap<Uuid, MirrorTopic>,
    pub(crate) partitions: CowMap<(Uuid, PartitionIndex), MirrorPartition>,
    pub(crate) marks: CowMap<(i8, String), ()>,
}

/// The one cluster that is mirrored.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MirrorSource {
    pub cluster_id: String,
    /// With `--all`, the patterns of `--except`.
    pub all_except: Option<Vec<String>>,
    /// Brokers discard blocks of lower producer ids, which the source may have issued.
    pub first_producer_id: i64,
}

/// A topic that is mirrored, promoted or demoted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MirrorTopic {
    pub state: MirrorState,
    /// Grows with every change of the state, and fences decisions about an earlier one.
    pub epoch: i32,
    /// Zero if the source has no topic ids.
    pub source_topic_id: Uuid,
    /// Why it has failed.
    pub reason: String,
    /// Its groups' offsets are not lowered to the rejoin offsets yet.
    pub is_rejoining: bool,
    /// When the copying of its groups began.
    pub started_at: WallMillis,
    /// When a promotion is given up. Topics with the same deadline are promoted together.
    pub deadline: WallMillis,
    pub promoted_at: Option<WallMillis>,
    /// The `hanzo.*` keys that were copied. A source lists those only while they are set.
    pub copied_keys: Vec<String>,
}

/// One partition of such a topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MirrorPartition {
    /// Where copying begins: the source's log start at that time, or the offset of `--from`.
    pub start_offset: Offset,
    /// Records of earlier leader epochs are not copies.
    pub first_epoch: LeaderEpoch,
    /// When the current copy began.
    pub copy_began: WallMillis,
    /// How long that copy of a compacted partition may take, if it is longer than `delete.retention.ms`.
    pub copy_window_ms: i64,
    /// A checkpoint of what the leader knows.
    pub observed: SourceObservation,
    /// The last range that the source deleted before it was copied.
    pub missed: Option<(Offset, Offset)>,
    /// The offsets in all such ranges.
    pub missed_count: i64,
    pub truncation: Option<Truncation>,
    /// In and after a promotion, the end of the source's records. A forced one may add abort markers.
    pub copied_end: Option<Offset>,
    pub promotion: Option<Promotion>,
}

/// What was last seen of a source partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SourceObservation {
    /// Its high watermark.
    pub end: Offset,
    /// Its highest leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Zero if it was never seen.
    pub seen_at: WallMillis,
    /// The latest time of which all its records are committed here, and its end at that time.
    pub complete: Option<(WallMillis, Offset)>,
}

/// A fact about something other than a topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MirrorMark<'a> {
    /// The group has moved here, and its offsets are not copied any more.
    MovedGroup(&'a str),
    /// The ACL with this id is a copy.
    Acl(Uuid),
    /// This quota of a sorted entity is a copy.
    Quota(&'a QuotaEntity, &'a str),
}

impl MirrorMark<'_> {
    pub(crate) const MOVED_GROUP: i8 = 0;

    /// As it is stored.
    pub(crate) fn key(self) -> (i8, String) {
        match self {
            MirrorMark::MovedGroup(group) => (Self::MOVED_GROUP, group.to_owned()),
            MirrorMark::Acl(id) => (1, id.to_string()),
            MirrorMark::Quota(entity, key) => {
                let parts = entity.iter().map(|(kind, name)| (kind, name.as_deref().unwrap_or_default()));
                (2, parts.map(|(kind, name)| format!("{kind}:{}:{name},", name.len())).collect::<String>() + key)
            }
        }
    }
}

impl MirrorTopic {
    pub(crate) fn new(state: MirrorState) -> MirrorTopic {
        MirrorTopic {
            state,
            epoch: 0,
            source_topic_id: Uuid::ZERO,
            reason: String::new(),
            is_rejoining: false,
            started_at: WallMillis(0),
            deadline: WallMillis(0),
            promoted_at: None,
            copied_keys: Vec::new(),
        }
    }
}

impl MetadataImage {
    /// False for an id that a mirror's source may have issued.
    pub fn may_issue_producer_id(&self, id: i64) -> bool {
        id >= self.mirror_source().first_producer_id
    }

    /// The cluster that is, or was last, mirrored.
    pub fn mirror_source(&self) -> &MirrorSource {
        &self.mirrors.source
    }

    /// `None` for an ordinary topic.
    pub fn mirror(&self, topic_id: Uuid) -> Option<&MirrorTopic> {
        self.mirrors.topics.get(&topic_id)
    }

    /// `None` for an ordinary topic, and for one that does not exist.
    pub fn mirror_state(&self, topic: &str) -> Option<MirrorState> {
        Some(self.mirror(self.topic(topic)?.id)?.state)
    }

    /// Whether the source assigns this topic's offsets.
    pub fn is_mirror(&self, topic: &str) -> bool {
        self.mirror_state(topic).is_some_and(MirrorState::is_mirror)
    }

    /// Whether the topic is a mirror, is demoted, or is being restored.
    pub fn is_read_only(&self, topic: &str) -> bool {
        self.mirror_state(topic).is_some_and(|state| state != MirrorState::Promoted)
            || self.topic(topic).is_some_and(|topic| self.is_restoring(topic.id))
    }

    /// Whether it is the last mirror, or the only demoted topic. Only then may `_schemas` be deleted, to be mirrored again.
    pub(crate) fn is_only_read_only_topic(&self, name: &str) -> bool {
        let is_alike = |other: &str| self.is_read_only(other) && self.is_mirror(other) == self.is_mirror(name);
        self.is_read_only(name) && self.mirrors().filter(|(topic, _)| is_alike(&topic.name)).count() == 1
    }

    /// The topics that are mirrored, promoted or demoted, in the order of ids.
    pub fn mirrors(&self) -> impl Iterator<Item = (&Arc<TopicImage>, &MirrorTopic)> {
        self.mirrors.topics.iter().filter_map(|(id, mirror)| Some((self.topics.by_id(*id)?, mirror)))
    }

    /// Whether anything is copied from the source.
    pub fn is_mirroring(&self) -> bool {
        self.mirrors.source.all_except.is_some() || self.mirrors.topics.values().any(|mirror| mirror.state.is_copying())
    }

    /// The default if nothing is recorded.
    pub fn mirror_partition(&self, topic_id: Uuid, index: PartitionIndex) -> MirrorPartition {
        self.mirrors.partitions.get(&(topic_id, index)).copied().unwrap_or_default()
    }

    /// What the partition's replicas go by. It changes only together with the partition epoch.
    pub fn mirror_role(&self, topic_id: Uuid, index: PartitionIndex) -> Option<MirrorRole> {
        let Some(state) = self.mirror(topic_id).map(|mirror| mirror.state) else {
            return self.restore_role(topic_id, index);
        };
        let MirrorPartition { promotion, truncation, .. } = self.mirror_partition(topic_id, index);
        Some(MirrorRole { state, promotion: promotion.filter(|_| !state.is_mirror()), truncation })
    }

    /// Whether this is recorded.
    pub fn has_mirror_mark(&self, mark: MirrorMark<'_>) -> bool {
        self.mirrors.marks.get(&mark.key()).is_some()
    }
}
