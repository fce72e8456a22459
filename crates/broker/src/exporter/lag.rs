//! The metrics of consumer lag. Of any number of offsets, only the rows that the scrape will show are kept.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use stream_config::MetricsSettings;
use stream_types::lag::Standstill;

use super::families::Kind;
use super::series::Series;
use crate::features::lag::{self, GroupCount, GroupLag};
use crate::telemetry::large_work::START_BYTES;

/// A family's name and help, and its value for a row.
type LagFamily = (&'static str, &'static str, fn(&GroupLag) -> Option<f64>);

const FAMILIES: [LagFamily; 7] = [
    ("kafka_consumer_group_lag", "Consumer lag: offsets in the log after the group's committed offset.", |row| {
        Some(row.backlog?.lag as f64)
    }),
    (
        "kafka_consumer_group_lag_seconds",
        "Age of the oldest record that the group has not consumed; 0 without lag (seconds).",
        |row| row.backlog?.age_seconds,
    ),
    ("kafka_consumer_group_lost_records", "Records that were deleted before the group had read them.", |row| {
        row.backlog?.lost.map(|lost| lost as f64)
    }),
    (
        "kafka_consumer_group_retention_margin_seconds",
        "Time until retention.ms may delete what the group has not read (seconds).",
        |row| row.backlog?.margin_seconds,
    ),
    (
        "kafka_consumer_group_retention_margin_bytes",
        "Bytes that may be appended until retention.bytes deletes what the group has not read.",
        |row| row.backlog?.margin_bytes.map(|bytes| bytes as f64),
    ),
    (
        "hanzo_consumer_group_standstill_seconds",
        "Time since the committed offset has changed, if a record is unread (seconds).",
        |row| row.standstill.map(Standstill::seconds),
    ),
    (
        "hanzo_consumer_group_stuck",
        "1 if a record has waited for a commit for hanzo.group.stuck.ms, and the group had a member in that time.",
        |row| row.stuck.is_some().then_some(1.0),
    ),
];

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct LagMetrics {
    /// The largest lag first.
    rows: Vec<GroupLag>,
    /// For each of [`FAMILIES`], the rows with a value, whether they were kept or not.
    counts: [usize; FAMILIES.len()],
    /// The total of each group, the largest first.
    totals: Vec<(Arc<str>, u64)>,
    /// The number of partitions whose lag is unknown, by group.
    unknown: BTreeMap<Arc<str>, u64>,
    /// The same with one row for each group and topic, where kafka_exporter's sums are needed beside the partitions.
    topics: Option<Box<LagMetrics>>,
    /// The number of rows after the last cut.
    kept: usize,
    pub(super) lost: Vec<GroupCount>,
    pub(super) expired_unread: Vec<GroupCount>,
}

impl LagMetrics {
    /// From pages of whole groups.
    pub(super) fn of(pages: impl Iterator<Item = Vec<GroupLag>>, settings: MetricsSettings) -> LagMetrics {
        let rows = Vec::with_capacity(START_BYTES / size_of::<GroupLag>());
        let topics = (settings.exporter_names && settings.partition_labels).then(Box::default);
        let mut metrics = LagMetrics { rows, topics, ..LagMetrics::default() };
        pages.for_each(|page| metrics.add(page, settings));
        metrics.topics.iter_mut().for_each(|topics| topics.keep_largest(settings.series_max));
        metrics.keep_largest(settings.series_max);
        metrics.totals.sort_unstable_by(|(a, a_lag), (b, b_lag)| (b_lag, a).cmp(&(a_lag, b)));
        metrics
    }

    fn add(&mut self, page: Vec<GroupLag>, settings: MetricsSettings) {
        for row in page.iter().filter(|row| row.backlog.is_none()) {
            *self.unknown.entry(Arc::clone(&row.group)).or_default() += 1;
        }
        self.totals.extend(lag::by_group(&page).into_iter().filter_map(|(group, total)| Some((group, total?.lag))));
        self.topics.iter_mut().for_each(|topics| topics.add_rows(lag::by_topic(&page), settings.series_max));
        self.add_rows(if settings.partition_labels { page } else { lag::by_topic(&page) }, settings.series_max);
    }

    fn add_rows(&mut self, rows: Vec<GroupLag>, max: usize) {
        for row in rows {
            count(&mut self.counts, &row, usize::MAX);
            self.rows.push(row);
        }
        let kept = self.kept.max(max);
        if self.rows.len().saturating_sub(kept) > kept / 4 {
            self.keep_largest(max);
            self.kept = kept.max(self.rows.len());
        }
    }

    /// The kept rows with their lags, the largest first, and the number of all rows with a known lag.
    pub(super) fn lags(&self) -> (impl Iterator<Item = (&GroupLag, u64)>, usize) {
        (self.rows.iter().filter_map(|row| Some((row, row.backlog?.lag))), self.counts[0])
    }

    /// Has one row for each group and topic, if `hanzo.metrics.exporter.names` is set.
    pub(super) fn by_topic(&self) -> &LagMetrics {
        self.topics.as_deref().unwrap_or(self)
    }

    /// Keeps the rows that are among the first `max` of some family.
    fn keep_largest(&mut self, max: usize) {
        let size = |row: &GroupLag| Reverse(row.backlog.map(|backlog| backlog.lag));
        self.rows.sort_unstable_by(|a, b| {
            (size(a), &a.group, &a.topic, a.partition).cmp(&(size(b), &b.group, &b.topic, b.partition))
        });
        let mut counts = [0; FAMILIES.len()];
        self.rows.retain(|row| count(&mut counts, row, max));
    }

    pub(super) fn write(&self, series: &mut Series<'_>) {
        for ((name, help, value), total) in FAMILIES.into_iter().zip(self.counts) {
            let known = self.rows.iter().filter_map(|row| Some((row, value(row)?)));
            series.part_of_family((name, Kind::Gauge, help), total, known, |family, (row, value)| {
                family.of_partition(&[("group", &row.group), ("topic", &row.topic)], row.partition, value);
            });
        }
        let help = "Partitions in which the group's lag is unknown, because no leader responded.";
        let family = ("hanzo_consumer_group_unknown_partitions", Kind::Gauge, help);
        series
            .family(family, self.unknown.iter(), |family, (group, count)| family.integer(&[("group", group)], *count));
        let family = ("kafka_consumer_lag", Kind::Gauge, "The group's total lag across its partitions.");
        series.family(family, self.totals.iter(), |family, (group, lag)| family.integer(&[("group", group)], *lag));

        let mut counter = |name, help, counts: &[GroupCount]| {
            series.family((name, Kind::Counter, help), counts.iter(), |family, count| {
                family.integer(&[("group", &count.group), ("topic", &count.topic)], count.records);
            });
        };
        let help = "Records that were deleted before the group had read them, also if it has gone on since.";
        counter("hanzo_consumer_group_lost_records_total", help, &self.lost);
        let help = "Records that the group had not read when its committed offsets expired.";
        counter("hanzo_consumer_group_expired_unread_records_total", help, &self.expired_unread);
    }
}

/// Counts the row for each family in which it has a value; whether one of them has at most `max` rows then.
fn count(counts: &mut [usize; FAMILIES.len()], row: &GroupLag, max: usize) -> bool {
    let mut is_shown = false;
    for (count, _) in counts.iter_mut().zip(FAMILIES).filter(|(_, (.., value))| value(row).is_some()) {
        *count += 1;
        is_shown |= *count <= max;
    }
    is_shown
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::lag::Backlog;

    #[test]
    fn only_the_largest_rows_of_each_family_are_kept() {
        let page = |lag: u64| {
            let backlog = Some(Backlog { lag, margin_bytes: (lag < 3).then_some(0), ..Backlog::default() });
            vec![GroupLag {
                group: lag.to_string().into(),
                topic: "t".into(),
                partition: Some(0),
                backlog,
                ..GroupLag::default()
            }]
        };
        let metrics = LagMetrics::of(
            (0..10_000).map(page),
            MetricsSettings { partition_labels: true, series_max: 2, exporter_names: false },
        );
        let groups: Vec<&str> = metrics.rows.iter().map(|row| &*row.group).collect();
        assert_eq!((groups, metrics.counts), (vec!["9999", "9998", "2", "1"], [10_000, 0, 0, 0, 3, 0, 0]));
        assert!(metrics.rows.capacity() <= 100 && metrics.totals.len() == 10_000);
    }
}
