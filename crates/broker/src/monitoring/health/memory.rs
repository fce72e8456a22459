//! Memory that is nearly used up: the container's, the metadata's, and the shares of state that clients can grow.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_admin::figure::{count, duration, size};
use stream_client::Finding;
use stream_config::Machine;
use stream_log::Usage;
use stream_metadata::MetadataImage;
use stream_metadata::commands::METADATA_BYTES_MAX_KEY;
use stream_types::{Monotonic, ProblemKind};

use crate::broker::Broker;

/// The alert KafkaMemoryNearLimit has the same threshold.
const NEAR_LIMIT_PERCENT: u64 = 85;
/// How long a rejection or an eviction of producers is reported.
const REPORTED_FOR: Duration = Duration::from_secs(600);
const TOPICS_NAMED_MAX: usize = 3;

pub(super) fn findings(broker: &Broker, image: &MetadataImage) -> Vec<Finding> {
    container(broker)
        .into_iter()
        .chain(metadata(broker, image))
        .chain(producers(broker))
        .chain(coordinators(broker))
        .collect()
}

fn is_near_limit(bytes: u64, bytes_max: u64) -> bool {
    bytes >= bytes_max / 100 * NEAR_LIMIT_PERCENT
}

fn container(broker: &Broker) -> Option<Finding> {
    let node = broker.node_id();
    let resident = broker.host.resident_bytes()?;
    let limit = Machine::read_memory_bytes();
    if !is_near_limit(resident, limit) {
        return None;
    }

    let budget = broker.memory.budget();
    let mut message = format!(
        "broker {node} uses {} of the {} of its container or machine, and is killed or throttled at that limit: give it more memory. It has {} \
         replicas, and uses {} of hanzo.memory.bytes ({})",
        size(resident),
        size(limit),
        count(broker.partitions.all().len() as u64),
        size((budget.lent() + budget.cached()) as u64),
        size(budget.bytes_max() as u64),
    );
    let limit_at_start = broker.config.memory_limit_bytes;
    if limit < limit_at_start {
        message +=
            &format!(". Its defaults are for the {} that it had at its start, until a restart", size(limit_at_start));
    }
    Some(Finding::new(ProblemKind::MemoryNearLimit, node.to_string(), message))
}

fn metadata(broker: &Broker, image: &MetadataImage) -> Option<Finding> {
    let node = broker.node_id();
    let (bytes, bytes_max) = (image.size_bytes() as u64, broker.config.cluster.metadata_bytes_max);
    if !is_near_limit(bytes, bytes_max) {
        return None;
    }

    let message = format!(
        "the metadata takes {}, and the limit of broker {node} is {} ({METADATA_BYTES_MAX_KEY}). At the limit, new topics, \
         configurations, ACLs, quotas and users are refused: delete unused ones, or give the broker more memory",
        size(bytes),
        size(bytes_max)
    );
    Some(Finding::new(ProblemKind::MetadataLimit, node.to_string(), message))
}

fn producers(broker: &Broker) -> Option<Finding> {
    let (node, budget, now) = (broker.node_id(), broker.memory.budget(), broker.clock.monotonic());
    let is_recent = |time: Option<Monotonic>| time.is_some_and(|time| now.since(time) < REPORTED_FOR);
    let has_evicted = is_recent(budget.last_producer_eviction());
    if !has_evicted && budget.rejections(Usage::Producers) == 0 {
        return None;
    }

    // The entries of each topic, and whether it has rejected a producer.
    let partitions = broker.partitions.all();
    let mut topics: BTreeMap<&str, (usize, bool)> = BTreeMap::new();
    for partition in &partitions {
        let Some(usage) = partition.reader().map(|reader| reader.producer_usage()) else { continue };
        let (entries, has_rejected) = topics.entry(&partition.id.topic).or_default();
        *entries += usage.entries;
        *has_rejected |= is_recent(usage.last_rejection);
    }

    let stats = budget.producer_stats();
    let usage = format!("{} of {}", size(stats.bytes as u64), size(stats.bytes_max as u64));
    let idle_min = duration(budget.producer_limits().idle_min.as_secs_f64());
    let rejecting: Vec<_> = topics.iter().filter(|(_, it)| it.1).map(|(topic, it)| (*topic, it.0)).collect();
    if !rejecting.is_empty() {
        let message = format!(
            "broker {node} has rejected new producers of {}, because too many have written there within {idle_min}; known \
             producers go on. Reuse producers, turn their idempotence off, or raise hanzo.producer.state.max.bytes ({usage} \
             used, of which one partition may have a quarter)",
            fullest(rejecting)
        );
        return Some(Finding::new(ProblemKind::ProducersRejected, node.to_string(), message));
    }

    if !has_evicted {
        return None;
    }

    let all = topics.iter().filter(|(_, it)| it.0 > 0).map(|(topic, it)| (*topic, it.0)).collect();
    let message = format!(
        "broker {node} forgets idle producers before they expire, to stay within hanzo.producer.state.max.bytes ({usage} used); \
         the most are in {}",
        fullest(all)
    );
    Some(Finding::new(ProblemKind::ProducersEvicted, node.to_string(), message))
}

/// Names the topics with the most entries.
fn fullest(mut topics: Vec<(&str, usize)>) -> String {
    topics.sort_by_key(|(_, entries)| std::cmp::Reverse(*entries));
    let named = topics.iter().take(TOPICS_NAMED_MAX);
    let named: Vec<_> = named.map(|(topic, entries)| format!("{topic} ({} entries)", count(*entries as u64))).collect();

    match topics.len() {
        0 => "no topic now".to_owned(),
        1 => format!("topic {}", named[0]),
        all if all == named.len() => format!("topics {}", named.join(", ")),
        all => format!("topics {} and {} more", named.join(", "), all - named.len()),
    }
}

fn coordinators(broker: &Broker) -> Vec<Finding> {
    let (node, budget) = (broker.node_id(), broker.memory.budget());
    let coordinators = [
        ("groups", broker.groups.memory_use(budget), "delete unused ones (groups list, groups delete)"),
        (
            "transactional ids",
            broker.transactions.coordinator.memory_use(budget),
            "give each application a fixed transactional.id",
        ),
        ("share partitions", broker.share_state.coordinator.memory_use(budget), "delete unused share groups"),
    ];

    let mut findings = Vec::new();
    for (what, memory, advice) in coordinators {
        let (bytes, bytes_max) = (memory.bytes as u64, memory.bytes_max as u64);
        if is_near_limit(bytes, bytes_max) {
            let message = format!(
                "the {what} on broker {node} take {} of memory, and new ones are rejected at {}: {advice}, or raise \
                 hanzo.memory.bytes",
                size(bytes),
                size(bytes_max)
            );
            findings.push(Finding::new(ProblemKind::CoordinatorMemory, format!("{node} {what}"), message));
        }
    }
    findings
}
