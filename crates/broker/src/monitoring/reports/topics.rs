//! The partitions that this broker leads, its traffic, and the invalid records that it has seen.

use serde::{Deserialize, Serialize};
use stream_console::{InvalidRecord, Log, TieredLog, TopicDedup};
use stream_metadata::image::is_internal_topic;
use stream_metadata::{MetadataImage, TopicImage};
use stream_security::acl::{Operation, ResourceType};

use super::{Report, Reporter, TopicScope};
use crate::features::store::TieredSize;
use crate::features::validation::REDACTED;
use crate::monitoring::health::min_isr::is_under_min_isr;
use crate::telemetry::metrics::RateValues;

/// Invalid records count as recent for this long (milliseconds).
const RECENT_MILLIS: i64 = 5 * 60_000;

/// Per second, over the last minute.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Rates {
    pub(crate) messages_in: f64,
    pub(crate) bytes_in: f64,
    pub(crate) bytes_out: f64,
}

/// A partition as its leader sees it.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LedPartition {
    pub(crate) partition: i32,
    pub(crate) log: Option<Log>,
    /// The leader cannot serve its log.
    pub(crate) is_offline: bool,
    pub(crate) is_under_min_isr: bool,
}

/// Records of one topic that failed schema validation.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct InvalidRecords {
    /// Since the broker started.
    pub(crate) count: u64,
    /// In the last five minutes, as far as the broker remembers them.
    pub(crate) recent: usize,
    /// The newest first; only for [`TopicScope::One`].
    pub(crate) last: Vec<InvalidRecord>,
}

impl From<RateValues> for Rates {
    fn from(rates: RateValues) -> Rates {
        Rates { messages_in: rates.messages_in, bytes_in: rates.bytes_in, bytes_out: rates.bytes_out }
    }
}

impl Reporter<'_> {
    pub(super) fn add_rates(self, report: &mut Report) {
        for (name, rates) in self.broker.metrics.last_minute() {
            // Kafka's metrics count offset commits as records. An operator who looks for traffic does not.
            if !is_internal_topic(&name) {
                report.rates.messages_in += rates.messages_in;
                report.rates.bytes_in += rates.bytes_in;
                report.rates.bytes_out += rates.bytes_out;
            }
            if self.sees(ResourceType::Topic, &name) {
                report.topic_rates.insert(name.into(), rates.into());
            }
        }
    }

    pub(super) fn add_topics(self, scope: &TopicScope, report: &mut Report) {
        let image = self.broker.image();
        let is_selected = |name: &str| match scope {
            TopicScope::All => self.sees(ResourceType::Topic, name),
            TopicScope::One(one) => one == name && self.sees(ResourceType::Topic, name),
        };
        for topic in image.topics().iter().filter(|topic| is_selected(&topic.name)) {
            if let TopicScope::One(_) = scope {
                report.dedup = self.dedup(topic);
            }
            let led = self.led(&image, topic);
            if !led.is_empty() {
                report.led.insert(topic.name.to_string(), led);
            }
        }
        for (topic, _) in self.broker.validation.invalid_records.counts() {
            if is_selected(&topic) && image.topic(&topic).is_some() {
                let invalid = self.invalid_records(&topic, matches!(scope, TopicScope::One(_)));
                report.invalid_records.insert(topic.to_string(), invalid);
            }
        }
    }

    fn led(self, image: &MetadataImage, topic: &TopicImage) -> Vec<LedPartition> {
        let mut led = Vec::new();
        for (index, partition) in &topic.partitions {
            if partition.leader != Some(self.broker.node_id()) {
                continue;
            }
            let Some(replica) = self.broker.partitions.get(topic.id, *index) else { continue };
            led.push(LedPartition {
                partition: index.get(),
                log: replica.reader().map(|reader| Log {
                    start: reader.log_start().get(),
                    end: reader.high_watermark().get(),
                    bytes: reader.size().bytes,
                    tiered: TieredSize::of(image, reader, *index).map(|size| TieredLog {
                        local_start: reader.local_start().get(),
                        remote_bytes: size.remote_bytes,
                        total_bytes: size.total_bytes,
                    }),
                }),
                is_offline: replica.online_reader().is_err(),
                is_under_min_isr: is_under_min_isr(self.broker, image, &topic.name, partition),
            });
        }
        led
    }

    fn dedup(self, topic: &TopicImage) -> Option<TopicDedup> {
        let replicas = topic.partitions.keys().filter_map(|index| self.broker.partitions.get(topic.id, *index));
        let stats = replicas.filter(|replica| replica.is_leading()).filter_map(|replica| replica.dedup_stats());
        let figures = stats.map(|stats| TopicDedup {
            repeats: stats.counts.repeats,
            unchecked: stats.counts.without_id + stats.counts.transactional,
            ids: stats.ids as u64,
            window_ms: stats.window_ms,
            is_shortened: stats.is_shortened,
        });
        figures.reduce(TopicDedup::combine)
    }

    fn invalid_records(self, topic: &str, with_last: bool) -> InvalidRecords {
        let problems = self.broker.validation.invalid_records.of(&self.broker.image(), topic).unwrap_or_default();
        let since = self.broker.clock.wall().0 - RECENT_MILLIS;
        let recent = problems.last.iter().filter(|problem| problem.at >= since).count();
        let may_read = self.broker.would_let(self.session, Operation::Read, ResourceType::Topic, topic);
        let last = problems.last.into_iter().filter(|_| with_last).map(|problem| InvalidRecord {
            at: problem.at,
            path: if may_read { problem.path } else { String::new() },
            message: if may_read { problem.message } else { REDACTED.to_owned() },
            user: problem.sender.user,
            client_id: problem.sender.client_id,
            is_moved: problem.is_moved,
        });
        InvalidRecords { count: problems.count, recent, last: last.collect() }
    }
}
