//! The topics that go on when a log directory is nearly full.

use super::error::ConfigError;
use super::reader::Reader;

const TOPICS: &str = "hanzo.disk.priority.topics";
const HEADROOM: &str = "hanzo.disk.priority.headroom.bytes";

/// Disk space that is kept for some topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskPriority {
    /// `hanzo.disk.priority.topics`
    pub topics: Vec<String>,
    /// `hanzo.disk.priority.headroom.bytes`, above `hanzo.disk.reserve.bytes`.
    pub headroom_bytes: u64,
}

impl DiskPriority {
    /// Whether this is a priority topic.
    pub fn includes(&self, topic: &str) -> bool {
        self.topics.iter().any(|name| name == topic)
    }

    pub(super) fn read(reader: Reader<'_>) -> Result<DiskPriority, ConfigError> {
        Ok(DiskPriority { headroom_bytes: reader.long(HEADROOM)? as u64, topics: reader.topic_names(TOPICS)? })
    }
}
