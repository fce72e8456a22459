//! The metrics of capture, in a broker and in `hanzo-stream capture`.

use stream_capture::Stats;

use super::families::{Families, Kind};
use super::process;

/// Where capture is off, the families have no samples.
pub(super) fn write(families: &mut Families, stats: Option<&Stats>) {
    let help = "Responses of the capture port, by HTTP status.";
    let mut requests = families.family("hanzo_capture_requests_total", Kind::Counter, help);
    for (status, count) in stats.iter().flat_map(|stats| &stats.responses) {
        requests.integer(&[("status", &status.to_string())], *count);
    }
    let help = "Requests that the capture port rejected, by reason.";
    let mut rejected = families.family("hanzo_capture_rejected_requests_total", Kind::Counter, help);
    for count in stats.iter().flat_map(|stats| &stats.rejections) {
        rejected.integer(&[("reason", count.reason.label())], count.requests);
    }
    let help = "Captured events that were committed, to their topic or as dead letters.";
    let mut events = families.family("hanzo_capture_events_total", Kind::Counter, help);
    if let Some(stats) = stats {
        events.integer(&[("result", "stored")], stats.stored_events);
        events.integer(&[("result", "dead_letter")], stats.dead_letters);
    }
    let mut single = |name, kind, help, value: fn(&Stats) -> u64| {
        let mut family = families.family(name, kind, help);
        if let Some(stats) = stats {
            family.integer(&[], value(stats));
        }
    };
    let help = "Requests of the capture port whose events were committed.";
    single("hanzo_capture_accepted_requests_total", Kind::Counter, help, |stats| stats.accepted_requests);
    let help = "Stored events that got their arrival time, because their timestamp was unreadable or too far ahead.";
    single("hanzo_capture_replaced_timestamps_total", Kind::Counter, help, |stats| stats.replaced_timestamps);
    let help = "Open connections of the capture port.";
    single("hanzo_capture_connections", Kind::Gauge, help, |stats| stats.connections as u64);
    let help = "Connections that the capture port keeps open, given its memory and file descriptors.";
    single("hanzo_capture_connections_max", Kind::Gauge, help, |stats| stats.connections_max as u64);
    let help = "Connections of the capture port that were closed to admit new ones.";
    single("hanzo_capture_evicted_connections_total", Kind::Counter, help, |stats| stats.evicted_connections);
    let help = "Memory charged for the connections and requests of the capture port (bytes).";
    single("hanzo_capture_memory_bytes", Kind::Gauge, help, |stats| stats.memory_bytes as u64);
}

/// `/metrics` of `hanzo-stream capture`.
pub(crate) fn process_text(stats: &Stats) -> String {
    let mut families = Families::default();
    write(&mut families, Some(stats));
    process::write(&mut families);
    families.into_text()
}
