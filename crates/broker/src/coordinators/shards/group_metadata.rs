//! The cluster's metadata as the group and share coordinators see it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use stream_codec::Str;
use stream_coordinator::group::streams::{MemoryCharge, StreamsSettings};
use stream_coordinator::share::ShareSettings;
use stream_coordinator::{Assignor, ClusterMetadata, ConsumerSettings};
use stream_metadata::config_def::{
    StaticConfig, effective_consumer_group_config, effective_membership_config, effective_topic_config,
};
use stream_metadata::{ConfigResourceType, MetadataImage, TopicChanges, TopicImage};
use stream_types::{PartitionIndex, Uuid, WallMillis};

use super::streams_settings::AllStreamsSettings;
use crate::net::{Memory, MemoryPool};

/// Streams groups may take `hanzo.memory.bytes` divided by this.
const STREAMS_MEMORY_DIVISOR: usize = 16;
const ASSIGNORS: &str = "group.consumer.assignors";

/// Shared by all their shards.
#[derive(Debug)]
pub(crate) struct GroupMetadata {
    config: StaticConfig,
    snapshot: ArcSwap<Snapshot>,
    may_expire: AtomicBool,
    streams_memory: Arc<MemoryPool>,
}

#[derive(Debug)]
struct Snapshot {
    image: Arc<MetadataImage>,
    version: u64,
    settings: Arc<AllSettings>,
}

#[derive(Debug)]
struct AllSettings {
    streams: AllStreamsSettings,
    share_default: ShareSettings,
    share_by_group: HashMap<String, ShareSettings>,
    default: Arc<ConsumerSettings>,
    /// Of the groups that have a configuration of their own.
    by_group: HashMap<String, Arc<ConsumerSettings>>,
}

impl GroupMetadata {
    /// Consumer groups are disabled until the first [`GroupMetadata::follow`].
    pub(crate) fn new(config: &StaticConfig, memory: &Arc<Memory>) -> GroupMetadata {
        let image = Arc::new(MetadataImage::empty(""));
        for name in assignor_names(&image, config).iter().filter(|name| Assignor::from_config(name).is_none()) {
            tracing::warn!("{ASSIGNORS}: {name} is ignored; the assignors of this broker are uniform and range");
        }
        let settings = Arc::new(AllSettings::new(&image, config));
        GroupMetadata {
            config: config.clone(),
            snapshot: ArcSwap::from_pointee(Snapshot { image, version: 0, settings }),
            may_expire: AtomicBool::new(false),
            streams_memory: MemoryPool::new(memory, STREAMS_MEMORY_DIVISOR),
        }
    }

    /// See [`ClusterMetadata::may_expire`].
    pub(crate) fn set_may_expire(&self, may_expire: bool) {
        self.may_expire.store(may_expire, Ordering::Relaxed);
    }

    /// Called by the metadata publisher only, after the image's ACLs have taken effect.
    pub(crate) fn follow(&self, image: &Arc<MetadataImage>, changes: &TopicChanges<'_>) {
        let before = self.snapshot.load();
        let is_new_or_larger = |topic: &&Arc<TopicImage>| {
            before.image.topics().by_id(topic.id).is_none_or(|old| old.partition_count() != topic.partition_count())
        };
        let has_changed = !changes.gone.is_empty()
            || changes.changed.iter().any(is_new_or_larger)
            || !before.image.shares_acls_with(image);
        let settings = match before.image.shares_configs_with(image) {
            true => Arc::clone(&before.settings),
            false => Arc::new(AllSettings::new(image, &self.config)),
        };
        let version = before.version + u64::from(has_changed);
        self.snapshot.store(Arc::new(Snapshot { image: Arc::clone(image), version, settings }));
    }

    /// The current image with its [`ClusterMetadata::version`].
    pub(crate) fn image(&self) -> (Arc<MetadataImage>, u64) {
        let snapshot = self.snapshot.load();
        (Arc::clone(&snapshot.image), snapshot.version)
    }
}

impl ClusterMetadata for GroupMetadata {
    fn may_expire(&self) -> bool {
        self.may_expire.load(Ordering::Relaxed)
    }

    fn holds_retention(&self, group_id: &str, topic: &str) -> bool {
        self.snapshot.load().image.is_held_by(topic, group_id)
    }

    fn record_retention(&self, topic: &str) -> Option<Duration> {
        let snapshot = self.snapshot.load();
        snapshot.image.topic(topic)?;

        let config = effective_topic_config(&snapshot.image, &self.config, topic);
        Some(match u64::try_from(config.retention_ms) {
            Ok(retention_ms) if config.cleanup_policy.delete => Duration::from_millis(retention_ms),
            _ => Duration::MAX,
        })
    }

    fn mirrored_until(&self, topic: &str) -> Option<WallMillis> {
        let snapshot = self.snapshot.load();
        let mirror = snapshot.image.mirror(snapshot.image.topic(topic)?.id)?;
        if mirror.state.is_mirror() { Some(WallMillis(i64::MAX)) } else { mirror.promoted_at }
    }

    fn last_loss(&self, topic_id: Uuid, partition: PartitionIndex) -> Option<WallMillis> {
        let snapshot = self.snapshot.load();
        let loss = snapshot.image.topics().by_id(topic_id)?.partition(partition)?.recovery.loss?;
        Some(loss.timestamp)
    }

    fn version(&self) -> u64 {
        self.snapshot.load().version
    }

    fn topic(&self, name: &str) -> Option<(Uuid, i32)> {
        let snapshot = self.snapshot.load();
        let topic = snapshot.image.topic(name)?;
        Some((topic.id, i32::try_from(topic.partition_count()).unwrap_or(i32::MAX)))
    }

    fn share_settings(&self, group_id: &str) -> ShareSettings {
        let snapshot = self.snapshot.load();
        *snapshot.settings.share_by_group.get(group_id).unwrap_or(&snapshot.settings.share_default)
    }

    fn streams_settings(&self, group_id: &str) -> Arc<StreamsSettings> {
        self.snapshot.load().settings.streams.of(group_id)
    }

    fn streams_memory_available(&self) -> usize {
        self.streams_memory.available()
    }

    fn charge_streams_memory(&self, bytes: usize) -> Option<MemoryCharge> {
        Some(Box::new(self.streams_memory.charge(bytes)))
    }

    fn topic_name(&self, topic_id: Uuid) -> Option<Str> {
        self.snapshot.load().image.topics().by_id(topic_id).map(|topic| Str::from(&*topic.name))
    }

    fn settings(&self, group_id: &str) -> Arc<ConsumerSettings> {
        let snapshot = self.snapshot.load();
        Arc::clone(snapshot.settings.by_group.get(group_id).unwrap_or(&snapshot.settings.default))
    }
}

impl AllSettings {
    fn new(image: &MetadataImage, config: &StaticConfig) -> AllSettings {
        let groups = || image.configs().iter().filter(|(resource, _)| resource.kind == ConfigResourceType::Group);
        AllSettings {
            streams: AllStreamsSettings::new(image, config),
            share_default: share_settings(image, config, &BTreeMap::new()),
            share_by_group: groups()
                .map(|(resource, own)| (resource.name.clone(), share_settings(image, config, own)))
                .collect(),
            default: settings(image, config, &BTreeMap::new()),
            by_group: groups().map(|(resource, own)| (resource.name.clone(), settings(image, config, own))).collect(),
        }
    }
}

fn settings(image: &MetadataImage, config: &StaticConfig, own: &BTreeMap<String, String>) -> Arc<ConsumerSettings> {
    let group = effective_consumer_group_config(image, config, own);
    let millis = |value: i64| Duration::from_millis(u64::try_from(value).unwrap_or(0));
    let number = |key| config.effective_number(image, key).unwrap_or(i64::MAX);
    let policy = config.effective(image, "group.consumer.migration.policy").unwrap_or_default();
    let allows = |direction| [direction, "bidirectional"].iter().any(|name| policy.trim().eq_ignore_ascii_case(name));
    let mut assignors: Vec<Assignor> =
        assignor_names(image, config).iter().filter_map(|name| Assignor::from_config(name)).collect();
    if assignors.is_empty() {
        assignors = vec![Assignor::Uniform, Assignor::Range];
    }
    // With an interval of a session or more, every member would be removed between two heartbeats.
    let is_too_rare = group.heartbeat_interval_ms >= group.session_timeout_ms;
    Arc::new(ConsumerSettings {
        session_timeout: millis(group.session_timeout_ms),
        heartbeat_interval: millis(if is_too_rare {
            group.session_timeout_ms / 3
        } else {
            group.heartbeat_interval_ms
        }),
        assignment_interval: millis(group.assignment_interval_ms),
        offloads_assignor: group.offloads_assignor,
        assignors,
        size_max: usize::try_from(number("group.consumer.max.size")).unwrap_or(usize::MAX),
        allows_upgrade: allows("upgrade"),
        allows_downgrade: allows("downgrade"),
        regex_refresh_interval: millis(number("group.consumer.regex.refresh.interval.ms")),
    })
}

fn share_settings(image: &MetadataImage, config: &StaticConfig, own: &BTreeMap<String, String>) -> ShareSettings {
    let group = effective_membership_config(image, config, own, "share");
    let [session_timeout, interval, assignment_interval] =
        [group.session_timeout_ms, group.heartbeat_interval_ms, group.assignment_interval_ms]
            .map(|value| Duration::from_millis(value.unsigned_abs()));
    let size_max = config.effective_number(image, "group.share.max.size").and_then(|size| usize::try_from(size).ok());
    ShareSettings {
        session_timeout,
        heartbeat_interval: if interval < session_timeout { interval } else { session_timeout / 3 },
        assignment_interval,
        size_max: size_max.unwrap_or(usize::MAX),
    }
}

fn assignor_names(image: &MetadataImage, config: &StaticConfig) -> Vec<String> {
    config.effective(image, ASSIGNORS).unwrap_or_default().split(',').map(|name| name.trim().to_owned()).collect()
}
