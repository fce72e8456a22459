//! Metric families of the `prometheus` crate, made of what the broker counts elsewhere, and their text.

use std::borrow::Cow;
use std::fmt::Write;

use prometheus::TextEncoder;
use prometheus::proto::{Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType};

use crate::telemetry::large_work::START_BYTES;

/// What a family's values mean.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// Only grows, from 0 at the start of the process.
    Counter,
    /// Goes up and down.
    Gauge,
    /// Counts by upper bound.
    Histogram,
}

/// Samples are encoded in batches of this many, because a sample takes ten times the memory of its text.
const BATCH_SAMPLES: usize = 256;

/// The text of a scrape, in Prometheus' format (version 0.0.4).
#[derive(Debug)]
pub(super) struct Families {
    text: String,
    /// The last family, with the samples that are not in the text yet.
    batch: MetricFamily,
}

impl Default for Families {
    fn default() -> Families {
        Families { text: String::with_capacity(START_BYTES), batch: MetricFamily::default() }
    }
}

impl Families {
    /// Begins a family. `name` is a metric name and `help` one sentence.
    pub(super) fn family(&mut self, name: &'static str, kind: Kind, help: &'static str) -> Family<'_> {
        self.flush();
        let family = &mut self.batch;
        family.set_name(name.to_owned());
        family.set_field_type(match kind {
            Kind::Counter => MetricType::COUNTER,
            Kind::Gauge => MetricType::GAUGE,
            Kind::Histogram => MetricType::HISTOGRAM,
        });
        // Written even without samples, so that people find the name before there is something to count.
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {}", format!("{kind:?}").to_lowercase());
        Family { kind, families: self }
    }

    /// A counter of one sample.
    pub(super) fn counter(&mut self, name: &'static str, help: &'static str, value: u64) {
        self.family(name, Kind::Counter, help).integer(&[], value);
    }

    /// A gauge of one sample.
    pub(super) fn gauge(&mut self, name: &'static str, help: &'static str, value: f64) {
        self.family(name, Kind::Gauge, help).sample(&[], value);
    }

    pub(super) fn into_text(mut self) -> String {
        self.flush();
        self.text
    }

    fn push(&mut self, sample: Metric) {
        self.batch.mut_metric().push(sample);
        if self.batch.get_metric().len() >= BATCH_SAMPLES {
            self.flush();
        }
    }

    fn flush(&mut self) {
        if self.batch.get_metric().is_empty() {
            return;
        }
        match TextEncoder::new().encode_to_string(std::slice::from_ref(&self.batch)) {
            // Its first line repeats the type.
            Ok(text) => self.text.push_str(text.split_once('\n').map_or("", |(_, samples)| samples)),
            Err(error) => tracing::error!("the metric {} could not be written: {error}", self.batch.name()),
        }
        self.batch.mut_metric().clear();
    }
}

/// A family that takes samples.
#[derive(Debug)]
pub(super) struct Family<'a> {
    kind: Kind,
    families: &'a mut Families,
}

impl Family<'_> {
    /// A value with its labels; label values may be any text.
    pub(super) fn sample(&mut self, labels: &[(&str, &str)], value: f64) {
        let mut sample = Metric::from_label(pairs(labels));
        if self.kind == Kind::Counter {
            let mut counter = Counter::default();
            counter.set_value(value);
            sample.set_counter(counter);
        } else {
            let mut gauge = Gauge::default();
            gauge.set_value(value);
            sample.set_gauge(gauge);
        }
        self.families.push(sample);
    }

    /// A value with these labels and `partition`, unless it is that of a whole topic.
    pub(super) fn of_partition(&mut self, labels: &[(&str, &str)], partition: Option<i32>, value: f64) {
        match partition {
            Some(number) => self.sample(&[labels, &[("partition", &number.to_string())]].concat(), value),
            None => self.sample(labels, value),
        }
    }

    /// A whole number with its labels.
    pub(super) fn integer(&mut self, labels: &[(&str, &str)], value: u64) {
        self.sample(labels, value as f64);
    }

    /// A whole number that may be negative, with its labels.
    pub(super) fn signed(&mut self, labels: &[(&str, &str)], value: i64) {
        self.sample(labels, value as f64);
    }

    /// A histogram with its labels: `counts[i]` observations were at most `bounds[i]` and above the bound before; one count
    /// more than there are bounds is of those above every bound.
    pub(super) fn histogram(&mut self, labels: &[(&str, &str)], bounds: &[f64], counts: &[u64], sum: f64) {
        let mut total = 0;
        let buckets = bounds.iter().zip(counts).map(|(bound, count)| {
            total += count;
            let mut bucket = Bucket::default();
            bucket.set_upper_bound(*bound);
            bucket.set_cumulative_count(total);
            bucket
        });
        let mut histogram = Histogram::default();
        histogram.set_bucket(buckets.collect());
        histogram.set_sample_count(counts.iter().sum());
        histogram.set_sample_sum(sum);
        let mut sample = Metric::from_label(pairs(labels));
        sample.set_histogram(histogram);
        self.families.push(sample);
    }
}

fn pairs(labels: &[(&str, &str)]) -> Vec<LabelPair> {
    let pair = |(name, value): &(&str, &str)| {
        let mut pair = LabelPair::default();
        pair.set_name((*name).to_owned());
        pair.set_value(printable(value).into_owned());
        pair
    };
    labels.iter().map(pair).collect()
}

/// Control characters are shown as in Rust, so that a group named by a hostile client stays harmless on a terminal. A line feed
/// is escaped by the text format.
fn printable(value: &str) -> Cow<'_, str> {
    let is_harmful = |character: char| character.is_control() && character != '\n';
    if !value.contains(is_harmful) {
        return Cow::Borrowed(value);
    }
    let mut shown = String::with_capacity(value.len() + 8);
    for character in value.chars() {
        match is_harmful(character) {
            true => shown.extend(character.escape_unicode()),
            false => shown.push(character),
        }
    }
    Cow::Owned(shown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_are_written_in_prometheus_text() {
        let mut families = Families::default();
        families.counter("a_total", "Things.", 3);
        let mut family = families.family("b", Kind::Gauge, "Levels.");
        family.sample(&[("group", "a\"b\\c\nd\u{1b}"), ("topic", "é")], 0.5);
        family.signed(&[], -1);
        families.family("c", Kind::Gauge, "Nothing yet.");
        assert_eq!(
            families.into_text(),
            "# HELP a_total Things.\n# TYPE a_total counter\na_total 3\n\
             # HELP b Levels.\n# TYPE b gauge\n\
             b{group=\"a\\\"b\\\\c\\nd\\\\u{1b}\",topic=\"é\"} 0.5\nb -1\n\
             # HELP c Nothing yet.\n# TYPE c gauge\n"
        );
    }

    #[test]
    fn histograms_are_cumulative() {
        let mut families = Families::default();
        families.family("h", Kind::Histogram, "Times.").histogram(&[("api", "Fetch")], &[0.001, 1.0], &[2, 0, 1], 3.5);
        let expected = "h_bucket{api=\"Fetch\",le=\"0.001\"} 2\nh_bucket{api=\"Fetch\",le=\"1\"} 2\n\
                        h_bucket{api=\"Fetch\",le=\"+Inf\"} 3\nh_sum{api=\"Fetch\"} 3.5\nh_count{api=\"Fetch\"} 3\n";
        assert!(families.into_text().ends_with(expected));
    }
}
