//! A full log directory: others lead and acknowledge what this broker has no room for, as long as there are any.
//!
//! Replicas there fetch no records until space is free (`replication`), and then catch up and rejoin the ISR. Meanwhile they fetch their
//! leaders' log starts, so that retention frees space. Replicas that may use the headroom or the reserve go on (`disk_space`).

use std::sync::Arc;
use std::time::Duration;

use stream_types::{PartitionIndex, Uuid};

use crate::broker::Broker;
use crate::replication::has_room;
use crate::replication::leader_logs::{self, Query};
use crate::storage::partitions::Partition;

/// Free space is measured as often.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Has others take over, until the broker stops.
pub(super) async fn watch(broker: Arc<Broker>) {
    while broker.stopping.sleep(CHECK_INTERVAL).await {
        if !broker.disk_space.is_any_full() {
            continue;
        }
        let partitions = full(&broker).await;
        if !partitions.is_empty() {
            broker.step_aside(true, partitions, None).await;
        }
        follow_log_starts(&broker).await;
    }
}

async fn follow_log_starts(broker: &Broker) {
    let (image, mut followers) = (broker.image(), broker.partitions.all());
    followers.retain(|partition| partition.is_following() && broker.disk_space.is_full_for(partition));
    let query = |partition: Arc<Partition>| {
        Query::new(&image, partition.topic_id, partition.id.partition, None).map(|query| (partition, query))
    };
    for (partition, query, leader) in
        leader_logs::request(broker, followers.into_iter().filter_map(query).collect()).await
    {
        partition.with_log(move |partition, log| {
            // It fails only for a log that is offline.
            let _ = log.map(|log| partition.follow_log_start(log, query.leader_epoch, leader.log_start));
        });
    }
}

/// The partitions that have no room here and could have it elsewhere.
async fn full(broker: &Broker) -> Vec<(Uuid, PartitionIndex)> {
    let mut full = Vec::new();
    for partition in broker.partitions.all() {
        if can_step_aside(broker, &partition) && lacks_room(broker, &partition).await {
            full.push((partition.topic_id, partition.id.partition));
        }
    }
    full
}

fn can_step_aside(broker: &Broker, partition: &Partition) -> bool {
    // A successor could commit nothing, and its older high watermark would hide records until there is room.
    if partition.leads_at_min_isr() {
        return false;
    }

    let image = broker.image();
    let assigned = image.topics().by_id(partition.topic_id).and_then(|topic| topic.partition(partition.id.partition));
    assigned.is_some_and(|assigned| assigned.isr.len() > 1 && assigned.isr.contains(&broker.node_id()))
}

async fn lacks_room(broker: &Broker, partition: &Partition) -> bool {
    // A log that could not be opened may lack the same room.
    if partition.reader().is_none() || broker.disk_space.is_full_for(partition) {
        return true;
    }

    // A dead-letter topic within the headroom. This replica will rejoin the ISR, so among equally full brokers the leadership would
    // go round for ever.
    partition.is_leading()
        && broker.disk_space.refuses_producers(partition)
        && has_room::all_followers(broker, partition).await
}
