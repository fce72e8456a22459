//! What the operator says about groups.

use std::time::Duration;

/// The settings of groups; no defaults here, they are rows of the table of configuration keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`.
    pub session_timeout_min: Duration,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_max: Duration,
    /// `group.initial.rebalance.delay.ms`: how long the first rebalance of an empty group waits for more members.
    pub initial_rebalance_delay: Duration,
    /// `group.max.size` (members).
    pub size_max: usize,
    /// `offset.metadata.max.bytes`.
    pub offset_metadata_bytes_max: usize,
    /// `offsets.retention.minutes`, if it is set. Otherwise an offset lasts as long as its topic keeps records.
    pub offsets_retention: Option<Duration>,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval: Duration,
}
