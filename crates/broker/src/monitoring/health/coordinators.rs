//! Partitions of the coordinators' topics that this broker leads but does not serve.

use std::time::Duration;

use stream_client::Finding;
use stream_metadata::MetadataImage;
use stream_types::ProblemKind;

use crate::broker::Broker;
use crate::coordinators::shards::{Coordinator, Kind};

/// Loading after an election takes much less.
const STUCK_AFTER: Duration = Duration::from_secs(10);

pub(crate) fn stuck(broker: &Broker) -> Vec<String> {
    [
        stuck_in(broker, &broker.groups),
        stuck_in(broker, &broker.transactions.coordinator),
        stuck_in(broker, &broker.share_state.coordinator),
    ]
    .concat()
}

pub(super) fn findings(broker: &Broker, _: &MetadataImage) -> Vec<Finding> {
    let groups = finding(broker, &broker.groups, "these groups can neither join nor commit");
    let transactions =
        finding(broker, &broker.transactions.coordinator, "these transactions can neither begin nor end");
    let share = finding(broker, &broker.share_state.coordinator, "these share groups can acknowledge nothing");
    groups.into_iter().chain(transactions).chain(share).collect()
}

fn stuck_in<K: Kind>(broker: &Broker, coordinator: &Coordinator<K>) -> Vec<String> {
    let now = broker.clock.monotonic();
    let stuck = coordinator.loading().into_iter().filter(|(_, since)| now.since(*since) >= STUCK_AFTER);
    stuck.map(|(index, _)| format!("{}-{index}", K::TOPIC)).collect()
}

fn finding<K: Kind>(broker: &Broker, coordinator: &Coordinator<K>, consequence: &str) -> Option<Finding> {
    let (node, stuck) = (broker.node_id(), stuck_in(broker, coordinator));
    let first = stuck.first()?;
    let more = if stuck.len() > 1 { format!(" and {} more", stuck.len() - 1) } else { String::new() };
    let message = format!(
        "the {} coordinator of broker {node} is stuck: it has not loaded {first}{more} within {} s, so {consequence}; bring back \
         missing replicas, and read the broker's log",
        K::NAME,
        STUCK_AFTER.as_secs()
    );
    Some(Finding::new(ProblemKind::StuckCoordinator, node.to_string(), message).with_partitions(stuck))
}
