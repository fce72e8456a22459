//! Metrics of the cache of fetch sessions.

use super::families::{Families, Kind};
use crate::fetch_sessions::FetchSessionStats;

pub(super) fn write(families: &mut Families, stats: &FetchSessionStats) {
    let help = "Cached fetch sessions, by client (consumer, follower).";
    let mut family = families.family("kafka_fetch_sessions", Kind::Gauge, help);
    family.integer(&[("client", "consumer")], stats.consumers as u64);
    family.integer(&[("client", "follower")], stats.followers as u64);
    families.gauge(
        "kafka_fetch_session_partitions",
        "Partitions in all cached fetch sessions.",
        stats.partitions as f64,
    );
    let help = "Fetch sessions that were evicted to make room.";
    families.counter("kafka_fetch_session_evictions_total", help, stats.evictions);
    let help = "Fetches that requested a session and got none, because the cache was full.";
    families.counter("kafka_fetch_session_rejections_total", help, stats.rejections);
}
