//! Uploads to tiered storage. Only a partition's leader counts it, so sums over brokers are right.

use std::collections::BTreeMap;

use super::families::Kind;
use super::series::Series;
use crate::broker::Broker;

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct TieringMetrics {
    pub(super) topics: BTreeMap<String, TopicFigures>,
    /// `None` without tiered storage.
    pub(super) uploaded_bytes: Option<u64>,
    deleted_objects: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct TopicFigures {
    pub(super) bytes: u64,
    pub(super) segments: u64,
    pub(super) lag_bytes: u64,
    pub(super) lag_segments: u64,
}

impl TieringMetrics {
    pub(super) fn take(broker: &Broker) -> TieringMetrics {
        if !broker.static_config.has_tiered_storage() {
            return TieringMetrics::default();
        }
        let (image, status) = (broker.image(), &broker.store.tiering);
        let mut topics = BTreeMap::<String, TopicFigures>::new();
        for (led, backlog) in status.backlogs() {
            let range = image.tiered(led.key.topic_id, led.key.partition).unwrap_or_default();
            let figures = topics.entry(led.name.topic).or_default();
            figures.bytes += range.bytes;
            figures.segments += u64::from(range.segments);
            figures.lag_bytes += backlog.bytes;
            figures.lag_segments += backlog.segments as u64;
        }
        let (uploaded_bytes, deleted_objects) = (Some(status.uploaded_bytes()), Some(status.deleted_objects()));
        TieringMetrics { topics, uploaded_bytes, deleted_objects }
    }

    pub(super) fn write(&self, series: &mut Series<'_>) {
        let mut gauge = |name, help, value: fn(&TopicFigures) -> u64| {
            series.family((name, Kind::Gauge, help), self.topics.iter(), |family, (topic, figures)| {
                family.integer(&[("topic", topic)], value(figures));
            });
        };
        gauge("hanzo_tiered_bytes", "Bytes in tiered storage, by topic.", |topic| topic.bytes);
        gauge("hanzo_tiered_segments", "Segments in tiered storage, by topic.", |topic| topic.segments);
        gauge("hanzo_tiered_lag_bytes", "Bytes that are due for upload, by topic.", |topic| topic.lag_bytes);
        gauge("hanzo_tiered_lag_segments", "Segments that are due for upload, by topic.", |topic| topic.lag_segments);
        for (name, help, count) in [
            ("hanzo_tiered_uploaded_bytes_total", "Segment bytes uploaded to tiered storage.", self.uploaded_bytes),
            ("hanzo_tiered_deleted_objects_total", "Objects deleted from tiered storage.", self.deleted_objects),
        ] {
            series.family((name, Kind::Counter, help), count.into_iter(), |family, count| family.integer(&[], count));
        }
    }
}
