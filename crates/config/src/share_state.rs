//! The `share.coordinator.*` keys.

use std::time::Duration;

use super::ConfigError;
use super::load::millis;
use super::reader::Reader;

/// Keys of `__share_group_state` and of the share coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareStateSettings {
    /// `state.topic.num.partitions`
    pub num_partitions: i32,
    /// `state.topic.replication.factor`
    pub replication_factor: i16,
    /// `state.topic.min.isr`
    pub min_isr: i32,
    /// `state.topic.segment.bytes`
    pub segment_bytes: i32,
    /// `state.topic.prune.interval.ms`
    pub prune_interval: Duration,
    /// `snapshot.update.records.per.snapshot`
    pub updates_per_snapshot: u32,
    /// `write.timeout.ms`
    pub write_timeout: Duration,
}

impl ShareStateSettings {
    pub(super) fn read(reader: Reader<'_>) -> Result<ShareStateSettings, ConfigError> {
        Ok(ShareStateSettings {
            num_partitions: reader.int("share.coordinator.state.topic.num.partitions")?,
            replication_factor: reader.int("share.coordinator.state.topic.replication.factor")? as i16,
            min_isr: reader.int("share.coordinator.state.topic.min.isr")?,
            segment_bytes: reader.int("share.coordinator.state.topic.segment.bytes")?,
            prune_interval: millis(reader, "share.coordinator.state.topic.prune.interval.ms")?,
            updates_per_snapshot: reader.int("share.coordinator.snapshot.update.records.per.snapshot")?.unsigned_abs(),
            write_timeout: millis(reader, "share.coordinator.write.timeout.ms")?,
        })
    }
}
