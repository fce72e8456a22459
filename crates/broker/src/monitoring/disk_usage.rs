//! What each topic takes of each log directory, and what its retention lets it take. Followers count like leaders.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use stream_log::{LocalRetention, LogConfig, LogReader};

use crate::broker::Broker;
use crate::storage::partitions::TopicSettings;

/// The online replicas of one topic in one log directory.
#[derive(Debug)]
pub(crate) struct TopicUsage {
    /// The index in `log.dirs`.
    pub(crate) dir: usize,
    pub(crate) topic: String,
    pub(crate) bytes: u64,
    /// At least one.
    pub(crate) logs: Vec<Arc<LogReader>>,
}

impl TopicUsage {
    /// Its name in the history.
    pub(crate) fn series_name(&self) -> Box<str> {
        format!("{}/{}", self.dir, self.topic).into()
    }

    pub(crate) fn log_config(&self, broker: &Broker) -> LogConfig {
        TopicSettings::of(&broker.config, &broker.static_config, &broker.image(), &self.topic).log
    }
}

/// The largest first. Reads memory only.
pub(crate) fn measure(broker: &Broker) -> Vec<TopicUsage> {
    let partitions = broker.partitions.all();
    let mut logs = BTreeMap::<(usize, &str), Vec<Arc<LogReader>>>::new();
    for partition in &partitions {
        let Ok(reader) = partition.online_reader() else { continue };
        let path = reader.dir();
        if let Some(dir) = broker.config.log_dirs.iter().position(|dir| path.parent() == Some(dir.as_path())) {
            logs.entry((dir, &partition.id.topic)).or_default().push(Arc::clone(reader));
        }
    }

    let mut usages = Vec::new();
    for ((dir, topic), logs) in logs {
        let bytes = logs.iter().map(|log| log.size().bytes).sum();
        usages.push(TopicUsage { dir, topic: topic.to_owned(), bytes, logs });
    }
    usages.sort_by_key(|usage| Reverse(usage.bytes));
    usages
}

/// What retention keeps of a partition on the disk. For a tiered topic, that is its local retention.
pub(crate) fn local_limits(config: &LogConfig) -> LocalRetention {
    if !config.delete {
        return LocalRetention { ms: None, bytes: None };
    }
    config.local_retention.unwrap_or(LocalRetention { ms: config.retention_ms, bytes: config.retention_bytes })
}
