//! Metrics of reads from tiered storage. Failures are in `hanzo_store_errors_total{task="read"}`.

use stream_store::read::ReadStats;

use super::families::{Families, Kind};

pub(super) fn write(families: &mut Families, stats: &ReadStats) {
    let help = "Ranges of tiered segments, and indexes, that were downloaded for fetches, offset lookups and lag.";
    families.counter("hanzo_tiered_read_requests_total", help, stats.requests);
    families.counter("hanzo_tiered_read_bytes_total", "Bytes that those requests downloaded.", stats.bytes);
    let help = "Total duration of those requests (seconds).";
    families.family("hanzo_tiered_read_seconds_total", Kind::Counter, help).sample(&[], stats.seconds);
    let help = "Memory for cached and downloading tiered records and indexes.";
    families.gauge("hanzo_tiered_read_cache_bytes", help, stats.cached_bytes as f64);
}
