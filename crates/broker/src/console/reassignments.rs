//! The progress of reassignments: partitions from this broker's metadata, sizes from the brokers that hold them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use stream_admin::error::short_reason;
use stream_admin::reassign::UNDO_LOG_KEY;
use stream_console::{DrainedBroker, Missing, Reassignments, ReplicaMove};
use stream_metadata::ConfigResource;
use stream_metadata::commands::undrained_brokers;
use stream_types::NodeId;
use tokio::runtime::Handle;

use super::Pages;

/// How long a broker has to report its sizes.
const SIZES_WAIT_MAX: Duration = Duration::from_secs(4);

pub(super) fn describe(pages: &Pages) -> Reassignments {
    let (image, mut model) = (pages.broker.image(), Reassignments::default());
    let mut replicas: BTreeMap<NodeId, usize> = image.brokers().map(|broker| (broker.id, 0)).collect();
    replicas.retain(|id, _| undrained_brokers(&image).all(|broker| broker.id != *id));
    for topic in image.topics().iter() {
        for (index, partition) in &topic.partitions {
            for id in &partition.replicas {
                replicas.entry(*id).and_modify(|count| *count += 1);
            }
            if !partition.is_reassigning() {
                continue;
            }
            if !pages.sees_topic(&topic.name) {
                model.hidden_partitions += 1;
                continue;
            }
            let without =
                |ids: &[NodeId]| partition.replicas.iter().filter(|id| !ids.contains(id)).map(|id| id.get()).collect();
            let (from, to) = (without(&partition.adding_replicas), without(&partition.removing_replicas));
            let (topic, partition) = (topic.name.to_string(), index.get());
            model.partitions.push(ReplicaMove { topic, partition, from, to, ..ReplicaMove::default() });
        }
    }
    model.drained = replicas.into_iter().map(|(id, replicas)| DrainedBroker { broker: id.get(), replicas }).collect();
    model.is_throttled = is_throttled(pages);
    model.missing = measure(pages, &mut model.partitions);
    model
}

pub(super) fn is_throttled(pages: &Pages) -> bool {
    let image = pages.broker.image();
    image.configs().value(&ConfigResource::default_broker(), UNDO_LOG_KEY).is_some_and(|log| !log.is_empty())
}

/// Fills in the sizes, and returns the brokers that reported none. Blocks: not for tasks.
pub(super) fn measure(pages: &Pages, moves: &mut [ReplicaMove]) -> Vec<Missing> {
    let (image, client) = (pages.broker.image(), pages.client_within(SIZES_WAIT_MAX));
    let brokers: BTreeSet<i32> = moves.iter().flat_map(|one| one.from.iter().chain(&one.to)).copied().collect();
    let describe = async |id: &i32| match image.broker(NodeId(*id)) {
        Some(broker) if !broker.fenced => client.describe_log_dirs(*id).await.map_err(|error| short_reason(&error)),
        _ => Err("it is down".to_owned()),
    };
    let responses = Handle::current().block_on(join_all(brokers.iter().map(describe)));
    let (mut sizes, mut missing) = (BTreeMap::new(), Vec::new());
    for (id, response) in brokers.iter().copied().zip(&responses) {
        match response {
            Ok(dirs) => {
                for replica in dirs.iter().flat_map(|dir| &dir.replicas).filter(|replica| !replica.is_future) {
                    sizes.insert(
                        (replica.topic.as_str(), replica.partition, id),
                        u64::try_from(replica.size_bytes).unwrap_or(0),
                    );
                }
            }
            Err(why) => missing
                .push(Missing { broker: Some(id), what: format!("The sizes on broker {id} are missing: {why}.") }),
        }
    }
    for one in moves {
        let size = |id: &i32| sizes.get(&(one.topic.as_str(), one.partition, *id)).copied();
        let full = one.from.iter().filter_map(size).max();
        let added = || one.to.iter().filter(|id| !one.from.contains(id));
        one.total_bytes = full.map(|full| full * added().count() as u64);
        one.copied_bytes = added().filter_map(size).map(|copied| copied.min(full.unwrap_or(copied))).sum();
    }
    missing
}
