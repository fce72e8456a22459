//! The defaults of `default.replication.factor` and `min.insync.replicas`. From `hanzo.version` 7 they follow the cluster's size, so that
//! a lost disk loses no acknowledged record. Below that level both are 1, because a broker of 0.9.0 would apply that.

use std::collections::BTreeMap;

use super::key::ConfigSource;
use super::resolve::{OWN, StaticConfig, layers};
use super::validate::whole_number;
use crate::commands::undrained_brokers;
use crate::features::is_durable_by_default;
use crate::image::{ConfigResource, MetadataImage, PartitionImage};

pub(super) const FACTOR_KEY: &str = "default.replication.factor";
pub(super) const MIN_ISR_KEY: &str = "min.insync.replicas";

/// With so many replicas, one can fail while two acknowledge each record.
const REPLICAS_FOR_ONE_FAILURE: usize = 3;

/// `min.insync.replicas` of one topic. Its default depends on the partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MinInsyncReplicas {
    /// The value of the topic or of the broker, if either sets one.
    pub configured: Option<usize>,
    is_durable_by_default: bool,
}

impl MinInsyncReplicas {
    /// That of this topic. A topic that does not exist has the broker's.
    pub fn of(image: &MetadataImage, config: &StaticConfig, topic: &str) -> MinInsyncReplicas {
        let own = image.configs().value(&ConfigResource::topic(topic), MIN_ISR_KEY);
        MinInsyncReplicas::with_own(image, config, own)
    }

    /// That of a topic with these values of its own.
    pub(crate) fn of_values(
        image: &MetadataImage,
        config: &StaticConfig,
        own: &BTreeMap<String, String>,
    ) -> MinInsyncReplicas {
        MinInsyncReplicas::with_own(image, config, own.get(MIN_ISR_KEY).map(String::as_str))
    }

    /// The value for this partition. Replicas that are being added do not count.
    pub fn for_partition(self, partition: &PartitionImage) -> usize {
        self.for_replicas(partition.replication_factor())
    }

    /// The value for a partition with so many replicas.
    pub fn for_replicas(self, replication_factor: usize) -> usize {
        self.configured.unwrap_or(default_for(self.is_durable_by_default, replication_factor))
    }

    fn with_own(image: &MetadataImage, config: &StaticConfig, own: Option<&str>) -> MinInsyncReplicas {
        let of_broker = layers(image, config, MIN_ISR_KEY, OWN).filter(|found| found.source != ConfigSource::Default);

        // An invalid value, adopted from a cluster with other rules, is passed over.
        let usable = |text: &str| usize::try_from(whole_number(text)?).ok().filter(|value| *value >= 1);
        let configured = own.into_iter().chain(of_broker.map(|found| found.value)).find_map(usable);
        MinInsyncReplicas { configured, is_durable_by_default: is_durable_by_default(image) }
    }
}

/// `default.replication.factor`, whether it is set or not.
pub fn default_replication_factor(image: &MetadataImage, config: &StaticConfig) -> i64 {
    config.configured_number(image, FACTOR_KEY).unwrap_or_else(|| unset_replication_factor(image) as i64)
}

/// `min.insync.replicas` of a partition with so many replicas, where neither its topic nor the broker sets one.
pub fn unset_min_insync_replicas(image: &MetadataImage, replication_factor: usize) -> usize {
    default_for(is_durable_by_default(image), replication_factor)
}

/// Brokers that are down count too, or a topic that is created during an outage would have fewer replicas.
pub(super) fn unset_replication_factor(image: &MetadataImage) -> usize {
    let brokers = if is_durable_by_default(image) { undrained_brokers(image).count() } else { 1 };
    brokers.clamp(1, REPLICAS_FOR_ONE_FAILURE)
}

/// The default `min.insync.replicas` of a new cluster's partition with so many replicas.
pub fn default_min_insync_replicas(replication_factor: usize) -> usize {
    if replication_factor >= REPLICAS_FOR_ONE_FAILURE { 2 } else { 1 }
}

fn default_for(is_durable_by_default: bool, replication_factor: usize) -> usize {
    if is_durable_by_default { default_min_insync_replicas(replication_factor) } else { 1 }
}
