//! What consumer groups need to know about the cluster.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use stream_codec::Str;
use stream_types::{PartitionIndex, Uuid, WallMillis};

use crate::Assignor;
use crate::group::streams::{MemoryCharge, StreamsSettings};

/// The cluster's current topics and configuration. Groups get no events: each heartbeat compares [`ClusterMetadata::version`], so a
/// change during a failover is not missed.
pub trait ClusterMetadata: fmt::Debug + Send + Sync {
    /// Whether the wall clock may expire committed offsets: not while it may be far ahead.
    fn may_expire(&self) -> bool {
        true
    }

    /// Whether the topic's retention waits for the group, whose offsets there then never expire.
    fn holds_retention(&self, _group_id: &str, _topic: &str) -> bool {
        false
    }

    /// How long the topic keeps records: [`Duration::MAX`] if their age never deletes them. `None` if there is no such topic.
    fn record_retention(&self, _topic: &str) -> Option<Duration> {
        None
    }

    /// When a mirror topic was promoted; the end of time while it is a mirror.
    fn mirrored_until(&self, _topic: &str) -> Option<WallMillis> {
        None
    }

    /// When the partition last lost records, by the controller's clock.
    fn last_loss(&self, _topic_id: Uuid, _partition: PartitionIndex) -> Option<WallMillis> {
        None
    }

    /// Increases when topics are created, deleted or get more partitions, and when permissions change.
    fn version(&self) -> u64;

    /// A topic's id and partition count.
    fn topic(&self, name: &str) -> Option<(Uuid, i32)>;

    /// A topic's name.
    fn topic_name(&self, topic_id: Uuid) -> Option<Str>;

    /// The settings that apply to a group.
    fn settings(&self, group_id: &str) -> Arc<ConsumerSettings>;

    /// The settings that apply to a share group.
    fn share_settings(&self, group_id: &str) -> crate::share::ShareSettings;

    /// The settings that apply to a streams group.
    fn streams_settings(&self, group_id: &str) -> Arc<StreamsSettings>;

    /// How many more bytes streams groups may take.
    fn streams_memory_available(&self) -> usize {
        usize::MAX
    }

    /// Counts `bytes` of them, whether or not they are available. `None` where there is no memory budget.
    fn charge_streams_memory(&self, _bytes: usize) -> Option<MemoryCharge> {
        None
    }
}

/// FNV-1a over topic ids and partition counts. Kafka's hash differs, which costs an adopted group one epoch.
pub(in crate::group) fn hash_topics(topics: impl Iterator<Item = (Uuid, i32)>) -> i64 {
    let bytes = topics.flat_map(|(topic_id, count)| topic_id.0.into_iter().chain(count.to_be_bytes()));
    let hash =
        bytes.fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    hash.cast_signed()
}

/// The broker's `group.consumer.*` settings, with a group's own `consumer.*` values in their place.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerSettings {
    /// `session.timeout.ms`
    pub session_timeout: Duration,
    /// `heartbeat.interval.ms`
    pub heartbeat_interval: Duration,
    /// `assignment.interval.ms`: the shortest time between two target assignments.
    pub assignment_interval: Duration,
    /// `assignor.offload.enable`: whether large assignments are computed outside the machine.
    pub offloads_assignor: bool,
    /// `assignors`. The first is the default.
    pub assignors: Vec<Assignor>,
    /// `max.size` (members).
    pub size_max: usize,
    /// `migration.policy`: whether a classic group with members may become a consumer group.
    pub allows_upgrade: bool,
    /// `migration.policy`: whether a consumer group with only classic members becomes a classic group.
    pub allows_downgrade: bool,
    /// `regex.refresh.interval.ms`
    pub regex_refresh_interval: Duration,
}

impl ConsumerSettings {
    pub(super) fn members_max(&self) -> usize {
        self.size_max.min(stream_types::limits::CONSUMER_GROUP_MEMBERS_MAX)
    }
}
