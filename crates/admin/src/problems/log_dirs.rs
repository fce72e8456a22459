//! Log directories that have failed or are full, and the sizes of partitions.

use std::collections::{BTreeMap, BTreeSet};

use stream_client::{Client, ClientError, ConfigResource, LogDir};
use stream_types::ProblemKind;

use super::problem::{Explains, Problem};
use crate::error::short_reason;
use crate::text::bytes;

/// A log directory.
#[derive(Clone, Debug, Default)]
pub struct LogDirFacts {
    pub broker: i32,
    pub path: String,
    /// Why it is offline, if it is.
    pub failure: Option<String>,
    /// `None` if the broker does not report it.
    pub free_bytes: Option<i64>,
    /// `hanzo.disk.reserve.bytes`
    pub reserve_bytes: i64,
    /// `hanzo.disk.priority.headroom.bytes`
    pub headroom_bytes: i64,
    /// `hanzo.disk.priority.topics`, as far as the user may see them.
    pub priority_topics: Vec<String>,
    /// Its partitions, where they are known.
    pub partitions: BTreeSet<String>,
}

/// The size of each partition's log in both tiers (bytes).
pub type Sizes = BTreeMap<(String, i32), i64>;

/// Notes the largest replica of each partition.
pub fn add_sizes(dirs: &[LogDir], sizes: &mut Sizes) {
    for replica in dirs.iter().flat_map(|dir| &dir.replicas).filter(|replica| !replica.is_future) {
        let size = sizes.entry((replica.topic.clone(), replica.partition)).or_default();
        *size = replica.total_bytes.max(*size);
    }
}

/// The log directories of one broker.
#[derive(Debug)]
pub struct LogDirs {
    pub dirs: Vec<LogDirFacts>,
    pub sizes: Sizes,
    /// Whether it is Hanzo Stream, if its configuration may be read.
    pub is_hanzo: Option<bool>,
}

/// Describes the log directories of `broker`.
///
/// # Errors
/// When DescribeLogDirs fails.
pub async fn describe_log_dirs(client: &Client, broker: i32) -> Result<LogDirs, ClientError> {
    let dirs = client.describe_log_dirs(broker).await?;
    let resource = ConfigResource::broker(broker);
    // Other brokers keep no reserve, and not every user may read it.
    let configs = client.describe_configs(&resource, false).await.unwrap_or_default();
    let is_hanzo = (!configs.is_empty()).then(|| configs.iter().any(|config| config.name.starts_with("hanzo.")));

    let value = |key: &str| configs.iter().find(|config| config.name == key).and_then(|config| config.value.as_deref());
    let number = |key| value(key).and_then(|text| text.trim().parse().ok()).unwrap_or(0);
    let topics = value("hanzo.disk.priority.topics").unwrap_or_default().split(',').map(str::trim);
    let common = LogDirFacts {
        broker,
        reserve_bytes: number("hanzo.disk.reserve.bytes"),
        headroom_bytes: number("hanzo.disk.priority.headroom.bytes"),
        priority_topics: topics.filter(|topic| !topic.is_empty()).map(str::to_owned).collect(),
        ..LogDirFacts::default()
    };

    let mut sizes = Sizes::new();
    add_sizes(&dirs, &mut sizes);
    Ok(LogDirs { dirs: dirs.iter().map(|dir| LogDirFacts::of(dir, &common)).collect(), sizes, is_hanzo })
}

impl LogDirFacts {
    /// `common` has what all directories of the broker share.
    fn of(dir: &LogDir, common: &LogDirFacts) -> LogDirFacts {
        LogDirFacts {
            path: dir.path.clone(),
            failure: ClientError::check("", dir.error_code, None).err().as_ref().map(short_reason),
            free_bytes: (dir.usable_bytes >= 0).then_some(dir.usable_bytes),
            partitions: dir.replicas.iter().map(|replica| format!("{}-{}", replica.topic, replica.partition)).collect(),
            ..common.clone()
        }
    }

    pub(super) fn problem(&self) -> Option<Problem> {
        let LogDirFacts { broker, path, .. } = self;
        if let Some(reason) = &self.failure {
            let message =
                format!("log directory {path} of broker {broker} failed or is missing: {reason}; see the broker's log");
            let problem = Problem::new(ProblemKind::FailedLogDirectory, path.clone(), message);
            return Some(Problem { explains: Explains::OfflineReplicas(*broker), ..problem });
        }

        let floor = self.reserve_bytes.saturating_add(self.headroom_bytes);
        let free = self.free_bytes.filter(|free| *free <= floor)?;
        let is_within_headroom = free > self.reserve_bytes;
        let mut message = format!(
            "log directory {path} of broker {broker} is full, and records are rejected: {} are free, {} are kept in reserve",
            bytes(free),
            bytes(if is_within_headroom { floor } else { self.reserve_bytes })
        );
        if is_within_headroom && !self.priority_topics.is_empty() {
            let left = bytes(free - self.reserve_bytes);
            message += &format!("; priority topics still work for another {left}: {}", self.priority_topics.join(", "));
        }

        Some(Problem {
            partitions: self.partitions.clone(),
            ..Problem::new(ProblemKind::FullLogDirectory, path.clone(), message)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(problems: &[Problem]) -> Vec<(&str, &str)> {
        problems.iter().map(|problem| (problem.kind.name(), problem.name.as_str())).collect()
    }

    #[test]
    fn directories_that_take_no_records_are_named() {
        let dir = |path: &str, error_code, usable_bytes| LogDir {
            path: path.into(),
            error_code,
            total_bytes: 1000,
            usable_bytes,
            replicas: Vec::new(),
        };
        let dirs = [dir("/a", 0, 101), dir("/b", 0, 100), dir("/c", 56, -1), dir("/d", 0, -1)];
        let common = LogDirFacts { broker: 1, reserve_bytes: 100, ..LogDirFacts::default() };
        let problems: Vec<Problem> = dirs.iter().filter_map(|dir| LogDirFacts::of(dir, &common).problem()).collect();
        assert_eq!(names(&problems), [("full-log-directory", "/b"), ("failed-log-directory", "/c")]);
    }
}
