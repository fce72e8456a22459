//! Gauges of unhealthy states that `cluster status` reports too.

use std::collections::BTreeMap;

use stream_metadata::MetadataImage;

use super::families::{Families, Kind};
use crate::broker::Broker;
use crate::monitoring::health::{coordinators, min_isr, problems};

/// Each is 0 in a healthy cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct HealthGauges {
    pub(super) under_min_isr_partitions: usize,
    pub(super) fenced_brokers: usize,
    stuck_coordinators: usize,
    /// By kind.
    problems: BTreeMap<String, u64>,
}

impl HealthGauges {
    pub(super) fn take(broker: &Broker, image: &MetadataImage) -> HealthGauges {
        HealthGauges {
            under_min_isr_partitions: min_isr::partitions(broker, image).len(),
            fenced_brokers: image.brokers().filter(|registered| registered.fenced).count(),
            stuck_coordinators: coordinators::stuck(broker).len(),
            problems: problems::count_by_kind(broker, image),
        }
    }

    pub(super) fn write(&self, families: &mut Families) {
        let help = "Partitions led by this broker that reject acks=all: the ISR is smaller than min.insync.replicas.";
        families.gauge("kafka_under_min_isr_partitions", help, self.under_min_isr_partitions as f64);
        families.gauge("kafka_fenced_brokers", "Brokers that are registered and fenced.", self.fenced_brokers as f64);
        let help = "Partitions of __consumer_offsets or __transaction_state led here that are still not loaded after 10 seconds.";
        families.gauge("hanzo_stuck_coordinators", help, self.stuck_coordinators as f64);
        let help =
            "Problems of `cluster status` that this broker knows, by kind. A kind without a problem has no sample.";
        let mut family = families.family("hanzo_problems", Kind::Gauge, help);
        for (kind, count) in &self.problems {
            family.integer(&[("kind", kind)], *count);
        }
    }
}
