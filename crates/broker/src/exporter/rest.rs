//! Metrics of REST produce. They have no samples without `hanzo.rest.listener`.

use stream_capture::RestStats;

use super::families::{Families, Kind};

pub(super) fn write(families: &mut Families, stats: Option<&RestStats>) {
    let mut family = families.family("hanzo_rest_requests_total", Kind::Counter, "REST produce requests, by status.");
    for (status, count) in stats.iter().flat_map(|stats| &stats.responses) {
        family.integer(&[("status", &status.to_string())], *count);
    }
    let help = "Records of REST produce requests, by result.";
    let mut family = families.family("hanzo_rest_records_total", Kind::Counter, help);
    if let Some(stats) = stats {
        family.integer(&[("result", "committed")], stats.committed_records);
        family.integer(&[("result", "failed")], stats.failed_records);
    }
    let mut family = families.family("hanzo_rest_connections", Kind::Gauge, "Open connections of the REST listener.");
    if let Some(stats) = stats {
        family.integer(&[], stats.connections as u64);
    }
}
