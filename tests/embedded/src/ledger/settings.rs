//! The sizes, intervals and latencies of a plan. Any fixed value hides the bugs that need another: with short segments and fast fsyncs,
//! for example, the journal is hardly ever the only durable copy.

use stream_sim::random::Random;

#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) flush_policy: &'static str,
    pub(super) sync_ms_max: u64,
    pub(super) latency_micros_max: u64,
    pub(super) journal_bytes: u64,
    /// Without it, no segment of the topic is closed.
    pub(super) segment_ms: Option<u64>,
    pub(super) index_interval_bytes: u64,
    pub(super) recovery_point_interval_ms: u64,
    pub(super) metadata_snapshot_bytes: u64,
    pub(super) retention_ms: u64,
    pub(super) delete_retention_ms: u64,
    pub(super) backup_interval_ms: u64,
    pub(super) tail_interval_ms: u64,
    pub(super) replica_fetchers: u64,
    pub(super) replica_fetch_bytes: u64,
    pub(super) replica_fetch_wait_ms: u64,
    pub(super) has_two_log_dirs: bool,
    pub(super) compacts_internal_topics: bool,
    pub(super) has_acls: bool,
    pub(super) fetches_from_followers: bool,
    /// The second partition gets records only before and after the faults.
    pub(super) has_idle_partition: bool,
    /// Some are too large for the journal.
    pub(super) has_large_batches: bool,
    pub(super) padding_bytes_max: u64,
    pub(super) batches_in_flight: u64,
    pub(super) producer_pause_ms_max: u64,
    pub(super) operator_pause_ms_max: u64,
    pub(super) records_per_fault: i64,
    /// Instead of KIP-848.
    pub(super) has_classic_group: bool,
    /// Instead of KIP-890.
    pub(super) has_old_transactions: bool,
}

impl Settings {
    pub(super) fn draw(random: &mut Random) -> Settings {
        Settings {
            flush_policy: if random.chance(300) { "always" } else { "auto" },
            sync_ms_max: *random.pick(&[1, 4, 10, 20]),
            latency_micros_max: *random.pick(&[100, 500, 3_000]),
            journal_bytes: *random.pick(&[0, 16 << 10, 32 << 10, 32 << 10, 64 << 10, 64 << 10, 256 << 10]),
            segment_ms: *random.pick(&[None, None, Some(300), Some(1_000)]),
            index_interval_bytes: *random.pick(&[0, 300, 4_096]),
            recovery_point_interval_ms: *random.pick(&[300, 2_000, 60_000]),
            metadata_snapshot_bytes: *random.pick(&[300, 2_000, 20 << 20]),
            retention_ms: random.between(3_000, 8_000),
            delete_retention_ms: *random.pick(&[1_200, 1_200, 2_000, 86_400_000]),
            backup_interval_ms: *random.pick(&[1_000, 2_000, 2_500]),
            tail_interval_ms: *random.pick(&[100, 200, 500]),
            replica_fetchers: random.between(1, 3),
            replica_fetch_bytes: *random.pick(&[200, 1_000, 100_000]),
            replica_fetch_wait_ms: *random.pick(&[100, 500]),
            has_two_log_dirs: random.chance(250),
            compacts_internal_topics: random.chance(400),
            has_acls: random.chance(600),
            fetches_from_followers: random.chance(300),
            has_idle_partition: random.chance(150),
            has_large_batches: random.chance(150),
            padding_bytes_max: *random.pick(&[0, 100, 1_000]),
            batches_in_flight: *random.pick(&[1, 5, 5]),
            producer_pause_ms_max: *random.pick(&[80, 150, 300]),
            operator_pause_ms_max: *random.pick(&[300, 700, 1_500]),
            records_per_fault: random.between(4, 20) as i64,
            has_classic_group: random.chance(500),
            has_old_transactions: random.chance(500),
        }
    }

    /// Other settings for the same disks and the same fsync policy.
    pub(super) fn redrawn(&self, random: &mut Random) -> Settings {
        Settings { flush_policy: self.flush_policy, sync_ms_max: self.sync_ms_max, ..Settings::draw(random) }
    }

    /// The brokers' keys that no rule depends on, so that any restart may change them.
    pub(super) fn of_storage(&self) -> String {
        // A follower that waits for a slow fsync after every batch is no faster than the producers.
        let syncs_slowly = self.flush_policy == "always" && self.sync_ms_max >= 10;
        let fetch_bytes = if syncs_slowly { self.replica_fetch_bytes.max(5_000) } else { self.replica_fetch_bytes };

        let numbers = [
            ("hanzo.journal.bytes", self.journal_bytes),
            ("log.index.interval.bytes", self.index_interval_bytes),
            ("log.flush.offset.checkpoint.interval.ms", self.recovery_point_interval_ms),
            ("metadata.log.max.record.bytes.between.snapshots", self.metadata_snapshot_bytes),
            ("num.replica.fetchers", self.replica_fetchers),
            ("replica.fetch.max.bytes", fetch_bytes),
        ];
        numbers.map(|(key, value)| format!("{key}={value}")).join(" ")
    }
}
