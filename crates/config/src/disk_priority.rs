//! The topics that go on when a log directory is nearly full.

use stream_metadata::controller::check_topic_name;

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
        let mut priority = DiskPriority { topics: Vec::new(), headroom_bytes: reader.long(HEADROOM)? as u64 };

        for name in reader.text_or_default(TOPICS).split(',').map(str::trim) {
            if name.is_empty() || priority.includes(name) {
                continue;
            }
            if let Err(refusal) = check_topic_name(name) {
                let problem = format!("give topic names, separated by commas, and no patterns: {}", refusal.message);
                return Err(reader.invalid(TOPICS, problem));
            }
            priority.topics.push(name.to_owned());
        }
        Ok(priority)
    }
}
