//! This broker's replicas, configuration and history, for users with Describe on the cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stream_console::ReplicaLog;
use stream_metadata::config_def::{self, ConfigSource};
use stream_security::acl::{Operation, ResourceType};

use super::{Report, Reporter};
use crate::telemetry::history::{DISK_TRACK, Range};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct BrokerReport {
    pub(crate) version: String,
    /// Milliseconds since 1970.
    pub(crate) started: i64,
    /// By topic and partition.
    pub(crate) logs: BTreeMap<String, BTreeMap<i32, ReplicaLog>>,
    /// Empty without DescribeConfigs on the cluster.
    pub(crate) configuration: Vec<ReportedSetting>,
}

/// An entry of DescribeConfigs.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReportedSetting {
    pub(crate) name: String,
    pub(crate) value: Option<String>,
    pub(crate) is_sensitive: bool,
    source: i8,
}

impl ReportedSetting {
    pub(crate) fn source(&self) -> ConfigSource {
        let sources = [ConfigSource::DynamicBroker, ConfigSource::DynamicDefaultBroker, ConfigSource::StaticBroker];
        sources.into_iter().find(|source| source.code() == self.source).unwrap_or(ConfigSource::Default)
    }
}

impl Reporter<'_> {
    pub(super) fn describe_broker(self) -> BrokerReport {
        let (broker, image) = (self.broker, self.broker.image());
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let mut report = BrokerReport { version, started: broker.history.times().began, ..BrokerReport::default() };
        for topic in image.topics().iter().filter(|topic| self.sees(ResourceType::Topic, &topic.name)) {
            let logs = topic.partitions.keys().filter_map(|index| {
                let replica = broker.partitions.get(topic.id, *index)?;
                let reader = replica.reader()?;
                let log_dir = std::path::absolute(reader.dir().parent()?).ok()?.to_string_lossy().into_owned();
                Some((index.get(), ReplicaLog { bytes: reader.size().bytes, end: reader.log_end().get(), log_dir }))
            });
            report.logs.insert(topic.name.to_string(), logs.collect());
        }
        if broker.would_let_on_cluster(self.session, Operation::DescribeConfigs) {
            let entries = config_def::describe_broker(&image, &broker.static_config).into_iter();
            report.configuration.extend(entries.map(|entry| ReportedSetting {
                name: entry.name,
                value: entry.value,
                is_sensitive: entry.sensitive,
                source: entry.source.code(),
            }));
        }
        report
    }

    pub(super) fn add_broker_history(self, range: Range, report: &mut Report) {
        let history = &self.broker.history;
        let disk = history.of_fullest_disk(range).map(|values| (DISK_TRACK, values));
        let tracks = history.of_broker(range).into_iter().chain(disk);
        report.history = tracks.map(|(name, values)| (name.to_owned(), values)).collect();
        report.history_since = Some(history.times().began);
    }
}
