//! The metrics of mirror topics. Leaders report lags, and the mirror coordinator the rest.

use std::collections::BTreeMap;

use stream_metadata::MetadataImage;
use stream_mirror::ClusterProgress;
use stream_mirror::api::Status;

use super::families::Kind;
use super::series::Series;
use crate::broker::Broker;

/// The mirrors at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct MirrorMetrics {
    /// In milliseconds and records, by topic.
    lags: BTreeMap<String, (i64, Option<i64>)>,
    status: Status,
}

pub(super) fn take(broker: &Broker, image: &MetadataImage) -> MirrorMetrics {
    let (progress, mut lags) = (ClusterProgress::from_iter(broker.mirrors.local_progress()), BTreeMap::new());
    for (topic, _) in image.mirrors().filter(|(_, mirror)| mirror.state.is_copying()) {
        let reports = || topic.partitions.keys().filter_map(|index| progress.get(topic, *index));
        if let Some(lag_ms) = reports().map(|report| report.lag_ms).max() {
            lags.insert(topic.name.to_string(), (lag_ms, reports().map(|report| report.lag_records).sum()));
        }
    }
    MirrorMetrics { lags, status: broker.mirrors.last_status(image).unwrap_or_default() }
}

pub(super) fn write(series: &mut Series<'_>, MirrorMetrics { lags, status }: &MirrorMetrics) {
    let help = "How long ago the mirror partitions that this broker leads had all of the source's records, by topic.";
    series.family(("hanzo_mirror_lag_seconds", Kind::Gauge, help), lags.iter(), |family, (topic, (millis, _))| {
        family.sample(&[("topic", topic)], *millis as f64 / 1000.0);
    });
    let help =
        "Offsets that the mirror partitions that this broker leads have yet to copy, by topic; absent while unknown.";
    let known = lags.iter().filter_map(|(topic, (_, records))| Some((topic, (*records)?)));
    series.family(("hanzo_mirror_lag_records", Kind::Gauge, help), known, |family, (topic, records)| {
        family.signed(&[("topic", topic)], records);
    });
    let help = "1 for the state of each mirrored, promoted or demoted topic, on the mirror coordinator.";
    series.family(("hanzo_mirror_state", Kind::Gauge, help), status.topics.iter(), |family, topic| {
        family.integer(&[("topic", &topic.name), ("state", &topic.state)], 1);
    });
    let help = "Offsets that the source deleted before they were copied, by topic, on the mirror coordinator.";
    series.family(("hanzo_mirror_missed_records_total", Kind::Counter, help), status.topics.iter(), |family, topic| {
        family
            .signed(&[("topic", &topic.name)], topic.partitions.iter().map(|partition| partition.missed_records).sum());
    });
    let of_problems = "Problems of mirrors by their kind in cluster status, on the mirror coordinator.";
    let of_differences = "What would differ after a switch to this cluster, by kind, on the mirror coordinator.";
    for (name, help, findings) in [
        ("hanzo_mirror_problems", of_problems, &status.problems),
        ("hanzo_mirror_differences", of_differences, &status.differences),
    ] {
        let mut counts = BTreeMap::<&str, u64>::new();
        findings.iter().for_each(|finding| *counts.entry(&finding.kind).or_default() += 1);
        series.family((name, Kind::Gauge, help), counts.into_iter(), |family, (kind, count)| {
            family.integer(&[("kind", kind)], count);
        });
    }
}
