//! Mirror topics: their source, their states, and what was copied with them.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use stream_types::cow_map::CowMap;
use stream_types::mirror::{FailureCause, MirrorRole, MirrorState, Promotion, Truncation};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, Uuid, WallMillis};

use super::{ConfigResourceType, HistoryPosition, MetadataImage, QuotaEntity, TopicImage};
use crate::acl::AclBinding;

/// The beginnings of topic keys that depend on a cluster's brokers or its object store.
const LOCAL_KEYS: &[&str] = &[
    "remote.",
    "local.retention.",
    "leader.replication.",
    "follower.replication.",
    "min.insync.replicas",
    "hanzo.archive",
];

/// Whether a mirror leaves this topic key to each cluster.
pub fn is_local_topic_key(key: &str) -> bool {
    LOCAL_KEYS.iter().any(|start| key.starts_with(start))
}

/// A [`MirrorMark`] as it is stored, and sent to the other cluster.
pub type MarkKey = (i8, String);

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct MirrorsImage {
    pub(crate) source: MirrorSource,
    pub(crate) topics: CowMap<Uuid, MirrorTopic>,
    pub(crate) partitions: CowMap<(Uuid, PartitionIndex), MirrorPartition>,
    pub(crate) marks: CowMap<MarkKey, ()>,
}

/// The one cluster that is mirrored.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MirrorSource {
    pub cluster_id: String,
    /// With `--all`, the patterns of `--except`.
    pub all_except: Option<Vec<String>>,
    /// Brokers discard blocks of lower producer ids, which the source may have issued.
    pub first_producer_id: i64,
    /// Counts the switches between two of our clusters. A standby has its primary's, and its promotion adds one.
    pub epoch: i64,
    /// What was last seen of its history, if it tells that. Nothing that was copied is newer.
    pub history: Option<HistoryPosition>,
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
    /// Where copying begins: the source's log start at that time, or the offset of `--from`. After a promotion, the log start at that
    /// moment.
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
    /// Its highest leader epoch. A checkpoint of a compacted partition's unfinished copy has the one that began it.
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
    /// Both clusters had this ACL. Unlike the id, that outlasts its deletion here.
    SharedAcl(AclBinding<'a>),
    /// This key of a group is a copy.
    GroupKey(&'a str, &'a str),
    /// A mirror of the source's topic with this id was promoted.
    PromotedSource(Uuid),
    /// The topic with this id is about to be removed, and its files and objects stay.
    SetAside(Uuid),
    /// The operator has left this out of the copy and the review.
    Skipped(&'a str),
    /// The share group is a copy from one of our clusters, and delivers nothing of mirror topics.
    CopiedQueue(&'a str),
    /// The source has removed what had this mark, and so has this cluster. A source that is restored may get it back.
    Removed(&'a MarkKey),
}

impl MirrorMark<'_> {
    pub(crate) const MOVED_GROUP: i8 = 0;
    pub(crate) const PROMOTED_SOURCE: i8 = 5;
    pub(crate) const SKIPPED: i8 = 7;
    const COPIED_QUEUE: i8 = 8;
    pub(crate) const REMOVED: i8 = 9;
    /// The kinds that name something which both clusters had.
    const SHARED: std::ops::RangeInclusive<i8> = 2..=5;

    /// As it is stored.
    pub fn key(self) -> MarkKey {
        let joined = |parts: &[&str]| parts.iter().map(|part| format!("{}:{part},", part.len())).collect::<String>();
        match self {
            MirrorMark::MovedGroup(group) => (Self::MOVED_GROUP, group.to_owned()),
            MirrorMark::Acl(id) => (1, id.to_string()),
            MirrorMark::Quota(entity, key) => {
                let parts = entity.iter().map(|(kind, name)| (kind, name.as_deref().unwrap_or_default()));
                (2, parts.map(|(kind, name)| format!("{kind}:{}:{name},", name.len())).collect::<String>() + key)
            }
            MirrorMark::SharedAcl(acl) => {
                let numbers = [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type];
                (3, joined(&[acl.resource_name, acl.principal, acl.host]) + &numbers.map(|it| it.to_string()).join(","))
            }
            MirrorMark::GroupKey(group, key) => (4, joined(&[group]) + key),
            MirrorMark::PromotedSource(id) => (Self::PROMOTED_SOURCE, id.to_string()),
            MirrorMark::SetAside(id) => (6, id.to_string()),
            MirrorMark::Skipped(item) => (Self::SKIPPED, item.to_owned()),
            MirrorMark::CopiedQueue(group) => (Self::COPIED_QUEUE, group.to_owned()),
            MirrorMark::Removed((kind, name)) => (Self::REMOVED, format!("{kind}:{name}")),
        }
    }
}

impl MirrorTopic {
    /// Why it has failed. Decisions branch on this, never on `reason`.
    pub fn cause(&self) -> Option<FailureCause> {
        FailureCause::parse(&self.reason)
    }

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

    /// What the operator has left out.
    pub fn mirror_skips(&self) -> impl Iterator<Item = &str> {
        self.marked(MirrorMark::SKIPPED)
    }

    /// The share groups with the mark [`MirrorMark::CopiedQueue`].
    pub fn copied_queues(&self) -> impl Iterator<Item = &str> {
        self.marked(MirrorMark::COPIED_QUEUE)
    }

    /// Whether the other cluster runs this share group's tasks of the topic. Until a rejoin is complete, any group may be such a one.
    pub fn is_copied_queue(&self, group: &str, topic_id: Uuid) -> bool {
        let mirror = self.mirror(topic_id).filter(|mirror| mirror.state.is_mirror());
        mirror.is_some_and(|mirror| mirror.is_rejoining || self.has_mirror_mark(MirrorMark::CopiedQueue(group)))
    }

    fn marked(&self, kind: i8) -> impl Iterator<Item = &str> {
        let marks = self.mirrors.marks.iter_from(&(kind, String::new()));
        marks.take_while(move |(key, ())| key.0 == kind).map(|(key, ())| key.1.as_str())
    }

    /// The group, key and value of every group's own configuration.
    pub fn group_keys(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        let configs = self.configs.parts().iter().flat_map(|part| part.iter());
        let groups = configs.filter(|(resource, _)| resource.kind == ConfigResourceType::Group);
        groups.flat_map(|(group, own)| own.iter().map(|(key, value)| (&*group.name, &**key, &**value)))
    }

    /// What this cluster had from its source, and has removed since.
    pub fn removed_copies(&self) -> BTreeSet<MarkKey> {
        let marks = self.mirrors.marks.keys().filter(|key| MirrorMark::SHARED.contains(&key.0));
        let mut removed: BTreeSet<MarkKey> = marks.cloned().collect();
        let followed = self.marked(MirrorMark::REMOVED).filter_map(|key| key.split_once(':'));
        removed.extend(followed.filter_map(|(kind, name)| Some((kind.parse().ok()?, name.to_owned()))));
        let acls = self.security.acls.values().map(|acl| MirrorMark::SharedAcl(acl.into()));
        let quotas = self.security.quotas.keys().map(|(entity, key)| MirrorMark::Quota(entity, key));
        let group_keys = self.group_keys().map(|(group, key, _)| MirrorMark::GroupKey(group, key));
        let topics = self.mirrors().map(|(_, mirror)| MirrorMark::PromotedSource(mirror.source_topic_id));
        for existing in acls.chain(quotas).chain(group_keys).chain(topics) {
            removed.remove(&existing.key());
        }
        removed
    }

    /// Whether the source decides this key of a topic, so that a change here would be undone.
    pub(crate) fn is_copied_key(&self, topic: &str, key: &str) -> bool {
        let mirror = self.topic(topic).and_then(|topic| self.mirror(topic.id)).filter(|it| it.state.is_copying());
        mirror.is_some_and(|mirror| match key.starts_with("hanzo.") {
            true => mirror.copied_keys.iter().any(|copied| copied == key),
            false => !is_local_topic_key(key),
        })
    }
}
