//! Deduplication, for each replica on this broker. Counters grow only on leaders, so sums over brokers are right.

use stream_log::DedupStats;
use stream_types::TopicPartition;

use super::families::Kind;
use super::series::Series;
use crate::broker::Broker;

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct DedupMetrics(Vec<(TopicPartition, DedupStats)>);

impl DedupMetrics {
    pub(super) fn take(broker: &Broker) -> DedupMetrics {
        let partitions = if broker.memory.budget().indexed() > 0 { broker.partitions.all() } else { Vec::new() };
        let mut replicas: Vec<_> =
            partitions.iter().filter_map(|it| it.dedup_stats().map(|stats| (it.id.clone(), stats))).collect();
        // The limit on series must not hide a shortened window.
        replicas.sort_by(|(a, one), (b, other)| (!one.is_shortened, a).cmp(&(!other.is_shortened, b)));
        DedupMetrics(replicas)
    }

    pub(super) fn write(&self, series: &mut Series<'_>) {
        let mut write = |name, kind, help, value: fn(&DedupStats) -> f64| {
            series.family((name, kind, help), self.0.iter(), |family, (id, stats)| {
                family.of_partition(&[("topic", &id.topic)], Some(id.partition.get()), value(stats));
            });
        };
        let help = "Repeats that were acknowledged and not stored.";
        write("hanzo_dedup_repeats_total", Kind::Counter, help, |stats| stats.counts.repeats as f64);
        let help = "Records that were stored unchecked, because they have no event id.";
        write("hanzo_dedup_records_without_id_total", Kind::Counter, help, |stats| stats.counts.without_id as f64);
        let help = "Records that were stored unchecked, because they are transactional.";
        write("hanzo_dedup_transactional_records_total", Kind::Counter, help, |stats| {
            stats.counts.transactional as f64
        });
        let help = "Records with an event id and no key, whose repeats may go to another partition.";
        write("hanzo_dedup_keyless_records_total", Kind::Counter, help, |stats| stats.counts.keyless as f64);
        write("hanzo_dedup_ids", Kind::Gauge, "Event ids that the replica remembers.", |stats| stats.ids as f64);
        write("hanzo_dedup_memory_bytes", Kind::Gauge, "Memory of the replica's event ids.", |stats| {
            stats.bytes as f64
        });
        let help = "How far back the replica finds repeats.";
        write("hanzo_dedup_window_seconds", Kind::Gauge, help, |stats| stats.window_ms as f64 / 1e3);
        let help = "1 if the replica's deduplication window is shortened for lack of memory.";
        write("hanzo_dedup_window_shortened", Kind::Gauge, help, |stats| stats.is_shortened.into());
    }
}
