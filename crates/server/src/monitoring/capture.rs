//! The metrics of capture, in a broker and in `hanzo-stream capture`.

use stream_capture::Stats;

use super::families::{Families, Kind, to_text};
use super::process;

pub(super) fn write(families: &mut Families, stats: &Stats) {
    let help = "Responses of the capture port, by HTTP status.";
    let mut requests = families.family("hanzo_capture_requests_total", Kind::Counter, help);
    for (status, count) in &stats.responses {
        requests.integer(&[("status", &status.to_string())], *count);
    }
    let help = "Captured events that were committed, to their topic or as dead letters.";
    let mut events = families.family("hanzo_capture_events_total", Kind::Counter, help);
    events.integer(&[("result", "stored")], stats.stored_events);
    events.integer(&[("result", "dead_letter")], stats.dead_letters);
    families.gauge("hanzo_capture_connections", "Open connections of the capture port.", stats.connections as f64);
    let help = "Connections that the capture port keeps open, given its memory and file descriptors.";
    families.gauge("hanzo_capture_connections_max", help, stats.connections_max as f64);
    let help = "Connections of the capture port that were closed to admit new ones.";
    families.counter("hanzo_capture_evicted_connections_total", help, stats.evicted_connections);
    let help = "Memory charged for the connections and requests of the capture port (bytes).";
    families.gauge("hanzo_capture_memory_bytes", help, stats.memory_bytes as f64);
}

/// `/metrics` of `hanzo-stream capture`.
pub(crate) fn process_text(stats: &Stats) -> String {
    let mut families = Families::default();
    write(&mut families, stats);
    process::write(&mut families);
    to_text(&families.into_vec())
}
