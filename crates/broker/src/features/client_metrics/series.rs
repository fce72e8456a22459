//! The series of one instance, and how a push changes them.

use std::collections::BTreeMap;

use super::Requested;
use super::otlp::{ATTRIBUTES_MAX, Point};

const SERIES_MAX: usize = 1000;
/// Of all series of one instance.
pub(super) const INSTANCE_BYTES_MAX: usize = 512 * 1024;
/// The points of a push that are examined. The rest are only counted.
const POINTS_MAX: usize = 5000;
/// Of a metric's name, and of an attribute's key and value.
const TEXT_BYTES_MAX: usize = 256;
/// What a series, and each of its labels, takes beside its texts.
const OVERHEAD_BYTES: usize = 96;

pub(crate) type SeriesMap = BTreeMap<SeriesKey, Sample>;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct SeriesKey {
    pub(crate) name: String,
    /// Sorted and distinct. Keys have only `a-z`, `0-9` and `_`.
    pub(crate) labels: Vec<(String, String)>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Sample {
    pub(crate) value: f64,
    pub(crate) is_counter: bool,
    is_delta: bool,
}

/// The points of one push.
#[derive(Debug, Default)]
pub(super) struct Update {
    series: SeriesMap,
    points: usize,
    dropped_points: u64,
}

#[derive(Debug)]
pub(super) struct Applied {
    pub(super) series: SeriesMap,
    pub(super) bytes: usize,
    pub(super) dropped_points: u64,
}

impl Update {
    pub(super) fn add(&mut self, requested: &Requested, point: Point<'_>) {
        // Java reports NaN for an average without samples.
        if !point.value.is_finite() {
            return;
        }
        self.points += 1;
        let is_full = self.points > POINTS_MAX || self.series.len() >= SERIES_MAX;
        if is_full || !is_acceptable(&point) || !requested.includes(point.name) {
            self.dropped_points += 1;
            return;
        }
        // To Prometheus, an empty label is no label.
        let attributes = point.attributes.into_iter().filter(|(_, value)| !value.is_empty());
        let labels: BTreeMap<String, String> = attributes.map(|(key, value)| (label_name(key), value)).collect();
        let key = SeriesKey { name: point.name.to_owned(), labels: labels.into_iter().collect() };
        self.series
            .insert(key, Sample { value: point.value, is_counter: point.is_monotonic, is_delta: point.is_delta });
    }

    /// Adds deltas to their totals. A total that the push does not mention stays, because clients may omit a delta of zero.
    pub(super) fn apply(self, before: Option<&SeriesMap>, bytes_max: usize) -> Applied {
        let Update { mut series, mut dropped_points, .. } = self;
        for (key, total) in before.into_iter().flatten().filter(|(_, sample)| sample.is_delta) {
            let has_room = series.len() < SERIES_MAX;
            match series.get_mut(key) {
                Some(sample) if sample.is_delta => {
                    sample.value = (sample.value + total.value).clamp(f64::MIN, f64::MAX)
                }
                None if has_room => _ = series.insert(key.clone(), *total),
                _ => {}
            }
        }
        let mut bytes = 0;
        series.retain(|key, _| {
            let fits = bytes + key.bytes() <= bytes_max.min(INSTANCE_BYTES_MAX);
            match fits {
                true => bytes += key.bytes(),
                false => dropped_points += 1,
            }
            fits
        });
        Applied { series, bytes, dropped_points }
    }
}

impl SeriesKey {
    fn bytes(&self) -> usize {
        let labels = self.labels.iter().map(|(key, value)| key.len() + value.len() + OVERHEAD_BYTES);
        self.name.len() + OVERHEAD_BYTES + labels.sum::<usize>()
    }
}

fn is_acceptable(point: &Point<'_>) -> bool {
    let is_plain = |text: &str| text.len() <= TEXT_BYTES_MAX && !text.contains(char::is_control);
    !point.name.is_empty()
        && is_plain(point.name)
        && point.attributes.len() <= ATTRIBUTES_MAX
        && point.attributes.iter().all(|(key, value)| is_plain(key) && is_plain(value))
}

fn label_name(key: &str) -> String {
    key.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' }).collect()
}
