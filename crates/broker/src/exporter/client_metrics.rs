//! The metrics that clients have pushed. Their names are label values, so a client can neither add a family nor imitate the broker's.

use super::families::Kind;
use super::series::Series;
use crate::features::client_metrics::ClientMetricsSnapshot;

pub(super) fn write(series: &mut Series<'_>, snapshot: &ClientMetricsSnapshot) {
    let help = "Client instances whose pushed metrics this broker holds.";
    series.unlimited().gauge("hanzo_client_metric_instances", help, snapshot.instances.len() as f64);
    let help = "Pushed data points that were dropped, because they were not requested or exceeded a limit.";
    series.unlimited().counter("hanzo_client_metric_dropped_points_total", help, snapshot.dropped_points);
    for family @ (_, kind, _) in [
        ("hanzo_client_metric_value", Kind::Gauge, "Gauges that clients have pushed, by name."),
        ("hanzo_client_metric_total", Kind::Counter, "Counters that clients have pushed, by name."),
    ] {
        let all = snapshot.instances.iter().flat_map(|pushed| pushed.series.iter().map(move |one| (pushed, one)));
        let samples = all.filter(|(_, (_, sample))| sample.is_counter == (kind == Kind::Counter));
        series.family(family, samples, |family, (pushed, (key, sample))| {
            let tags: Vec<_> = key.labels.iter().map(|(name, value)| (format!("tag_{name}"), value)).collect();
            let mut labels = vec![
                ("name", key.name.as_str()),
                ("client_id", &pushed.client_id),
                ("client_instance_id", &pushed.instance_id),
                ("user", &pushed.user),
            ];
            labels.extend(tags.iter().map(|(name, value)| (name.as_str(), value.as_str())));
            family.sample(&labels, sample.value);
        });
    }
}
