//! The settings of streams groups, from the broker's and each group's configuration.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use stream_coordinator::group::streams::StreamsSettings;
use stream_metadata::config_def::{StaticConfig, effective_membership_config};
use stream_metadata::{ConfigResourceType, MetadataImage};

#[derive(Debug)]
pub(super) struct AllStreamsSettings {
    default: Arc<StreamsSettings>,
    /// Of the groups that set a `streams.*` key.
    by_group: HashMap<String, Arc<StreamsSettings>>,
}

impl AllStreamsSettings {
    pub(super) fn new(image: &MetadataImage, config: &StaticConfig) -> AllStreamsSettings {
        let groups = image.configs().iter().filter(|(resource, own)| {
            resource.kind == ConfigResourceType::Group && own.keys().any(|key| key.starts_with("streams."))
        });
        AllStreamsSettings {
            default: settings(image, config, &BTreeMap::new()),
            by_group: groups.map(|(resource, own)| (resource.name.clone(), settings(image, config, own))).collect(),
        }
    }

    pub(super) fn of(&self, group_id: &str) -> Arc<StreamsSettings> {
        Arc::clone(self.by_group.get(group_id).unwrap_or(&self.default))
    }
}

fn settings(image: &MetadataImage, config: &StaticConfig, own: &BTreeMap<String, String>) -> Arc<StreamsSettings> {
    let text = |name: &str| {
        let inherited = || config.effective(image, &format!("group.streams.{name}"));
        own.get(&format!("streams.{name}")).cloned().or_else(inherited).unwrap_or_default()
    };
    let number = |name| text(name).trim().parse::<i64>().unwrap_or(0);
    let count = |name| usize::try_from(number(name)).unwrap_or(0);
    let millis = |value: i64| Duration::from_millis(u64::try_from(value).unwrap_or(0));
    let membership = effective_membership_config(image, config, own, "streams");
    let (session_ms, heartbeat_ms) = (membership.session_timeout_ms, membership.heartbeat_interval_ms);
    let tags = text("rack.aware.assignment.tags");
    Arc::new(StreamsSettings {
        session_timeout: millis(session_ms),
        // With an interval of a session or more, every member would be removed between two heartbeats.
        heartbeat_interval: millis(if heartbeat_ms < session_ms { heartbeat_ms } else { session_ms / 3 }),
        assignment_interval: millis(membership.assignment_interval_ms),
        initial_rebalance_delay: millis(number("initial.rebalance.delay.ms")),
        task_offset_interval: millis(number("task.offset.interval.ms").max(number("min.task.offset.interval.ms"))),
        acceptable_recovery_lag: number("acceptable.recovery.lag"),
        standby_replicas: count("num.standby.replicas").min(count("max.standby.replicas")),
        size_max: count("max.size").max(1),
        required_tags: tags.split(',').map(str::trim).filter(|tag| !tag.is_empty()).map(str::to_owned).collect(),
    })
}
