//! The cluster's metadata, which tests change at will.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use stream_codec::Str;
use stream_types::Uuid;

use crate::{Assignor, ClusterMetadata, ConsumerSettings, ResolvedRegex, TopicRegex};

#[derive(Debug)]
pub(super) struct Cluster(Mutex<State>);

#[derive(Debug)]
pub(super) struct State {
    /// False has the shard load as an early release did, with classic groups only.
    pub(super) is_enabled: bool,
    /// Partition counts.
    pub(super) topics: BTreeMap<Str, i32>,
    /// How long topics keep records.
    pub(super) retentions: BTreeMap<Str, Duration>,
    pub(super) settings: ConsumerSettings,
    version: u64,
}

impl Default for Cluster {
    fn default() -> Self {
        let settings = ConsumerSettings {
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            assignment_interval: Duration::ZERO,
            offloads_assignor: true,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            size_max: 1000,
            allows_upgrade: true,
            allows_downgrade: true,
            regex_refresh_interval: Duration::from_secs(600),
        };
        Cluster(Mutex::new(State {
            is_enabled: true,
            topics: BTreeMap::new(),
            retentions: BTreeMap::new(),
            settings,
            version: 0,
        }))
    }
}

impl Cluster {
    pub(super) fn is_enabled(&self) -> bool {
        self.0.lock().unwrap().is_enabled
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.0.lock().unwrap();
        state.version += 1;
        change(&mut state);
    }

    pub(super) fn resolve(&self, regex: &Str) -> ResolvedRegex {
        let (state, compiled) = (self.0.lock().unwrap(), TopicRegex::new(regex).unwrap());
        let topics = state.topics.keys().filter(|name| compiled.matches(name)).cloned().collect();
        ResolvedRegex { regex: regex.clone(), topics, metadata_version: state.version }
    }
}

/// A topic's id spells its name.
pub(super) fn id_of(name: &str) -> Uuid {
    Uuid(std::array::from_fn(|position| name.as_bytes().get(position).copied().unwrap_or(0)))
}

pub(super) fn name_of(topic_id: Uuid) -> Str {
    std::str::from_utf8(&topic_id.0).unwrap().trim_end_matches('\0').into()
}

impl ClusterMetadata for Cluster {
    fn share_settings(&self, _: &str) -> crate::share::ShareSettings {
        unreachable!("these tests have no share groups")
    }

    fn streams_settings(&self, _: &str) -> Arc<crate::group::streams::StreamsSettings> {
        unreachable!("these tests have no streams groups")
    }

    fn record_retention(&self, topic: &str) -> Option<Duration> {
        self.0.lock().unwrap().retentions.get(topic).copied()
    }

    fn version(&self) -> u64 {
        self.0.lock().unwrap().version
    }

    fn topic(&self, name: &str) -> Option<(Uuid, i32)> {
        self.0.lock().unwrap().topics.get(name).map(|count| (id_of(name), *count))
    }

    fn topic_name(&self, topic_id: Uuid) -> Option<Str> {
        Some(name_of(topic_id)).filter(|name| self.topic(name).is_some())
    }

    fn settings(&self, _: &str) -> Arc<ConsumerSettings> {
        Arc::new(self.0.lock().unwrap().settings.clone())
    }
}
