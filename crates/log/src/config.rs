//! What a log is told about its topic.

use crate::tiered::LocalRetention;

/// A broker's [`LogConfig::closed_aborts_max`]: 32 KiB.
pub const CLOSED_ABORTS_MAX: usize = 1024;

/// A partition's settings; complete, without defaults: those are in the configuration table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogConfig {
    /// `segment.bytes`: a segment is closed before it would become larger.
    pub segment_bytes_max: u64,
    /// `segment.ms`: a segment is closed when its first record is this old (milliseconds).
    pub segment_ms: i64,
    /// `segment.jitter.ms`: up to so much earlier, for each segment differently (milliseconds).
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`: a segment is closed when its offset index has this size.
    pub segment_index_bytes_max: u32,
    /// `index.interval.bytes`: bytes of records between two index entries.
    pub index_interval_bytes: u32,
    /// `cleanup.policy` contains `delete`.
    pub delete: bool,
    /// `cleanup.policy` contains `compact`.
    pub compact: bool,
    /// `retention.ms`; `None` for -1.
    pub retention_ms: Option<i64>,
    /// `hanzo.retention.grace.ms`: how long records stay that arrive expired, at most `retention_ms`.
    pub retention_grace_ms: i64,
    /// `retention.bytes`; `None` for -1.
    pub retention_bytes: Option<u64>,
    /// Replaces those two on the disk while segments are uploaded; `None` if they are not.
    pub local_retention: Option<LocalRetention>,
    /// `delete.retention.ms`: how long a tombstone stays after it was first compacted.
    pub delete_retention_ms: i64,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: i64,
    /// Recent batches kept in memory for readers near the end (bytes); 0 keeps none.
    pub tail_cache_bytes_max: usize,
    /// `hanzo.disk.reserve.bytes`: setting records aside leaves this much free.
    pub disk_reserve_bytes: u64,
    /// Closed segments keep their aborted transactions in memory while they have at most this many together.
    pub closed_aborts_max: usize,
}

impl LogConfig {
    /// How much later than its first batch a copied batch may be in one segment (milliseconds).
    ///
    /// Retention deletes whole segments, so a copy has to roll where the original did. Without retention it need not, and must not:
    /// compaction has merged the original's segments, and years of them would come back.
    pub(crate) fn copied_segment_ms(&self) -> i64 {
        if self.delete { self.segment_ms } else { i64::MAX }
    }

    /// For work on a stopped node. Kafka's defaults where they decide what is written: the indexes. Nothing is too old.
    pub const OFFLINE: LogConfig = LogConfig {
        segment_bytes_max: 1024 * 1024 * 1024,
        segment_ms: i64::MAX,
        segment_jitter_ms: 0,
        segment_index_bytes_max: 10 * 1024 * 1024,
        index_interval_bytes: 4096,
        delete: false,
        compact: false,
        retention_ms: None,
        retention_grace_ms: 0,
        retention_bytes: None,
        local_retention: None,
        delete_retention_ms: i64::MAX,
        producer_id_expiration_ms: i64::MAX,
        tail_cache_bytes_max: 0,
        disk_reserve_bytes: 0,
        closed_aborts_max: CLOSED_ABORTS_MAX,
    };
}
