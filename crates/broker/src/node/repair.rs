//! Replicates damaged logs again, in the steps that [`Repair`] decides.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use stream_metadata::features::is_recovery_enabled;
use stream_replica::{PartitionKey, Repair, RepairStep};
use tokio::sync::oneshot;

use super::membership::step_aside;
use crate::broker::Broker;
use crate::storage::partitions::{Partition, WorkerEvent};

/// How soon a damaged log is looked after, and again while it is one.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Repairs what is found, until the broker stops.
pub(super) async fn watch(broker: Arc<Broker>) {
    let mut repairs: HashMap<PartitionKey, Option<Repair>> = HashMap::new();
    // Whether a tiered log lacks records is known only since the registration.
    broker.workers.unopened().note_damaged();
    while broker.stopping.sleep(CHECK_INTERVAL).await {
        if !broker.workers.unopened().take_damaged() && repairs.is_empty() {
            continue;
        }
        let mut earlier = std::mem::take(&mut repairs);
        for partition in broker.partitions.all().iter().filter(|partition| partition.is_damaged()) {
            let key = (partition.topic_id, partition.id.partition);
            let mut state = earlier.remove(&key).flatten();
            repair(&broker, partition, &mut state).await;
            repairs.insert(key, state);
        }
    }
}

/// Does the next step; what does not succeed is tried again.
async fn repair(broker: &Arc<Broker>, partition: &Arc<Partition>, state: &mut Option<Repair>) {
    let (image, me) = (broker.image(), broker.node_id());
    let topic = image.topics().by_id(partition.topic_id);
    let Some(assigned) = topic.and_then(|topic| topic.partition(partition.id.partition)) else { return };
    let repair = *state.get_or_insert(Repair::new(me, assigned.leader_epoch, is_recovery_enabled(&image)));
    match repair.step(assigned.leader, assigned.leader_epoch, &assigned.isr, &assigned.eligible_leader_replicas) {
        RepairStep::Wait => {}
        RepairStep::StepAside => step_aside(broker, false, vec![(partition.topic_id, partition.id.partition)]).await,
        RepairStep::Discard { leader } => {
            if discard_damaged(broker, partition).await {
                tracing::info!(partition = %partition.id,
                    "the damaged log is discarded, and replicated again from broker {leader}");
                broker.replication.reconnect();
                *state = None;
            }
        }
    }
}

async fn discard_damaged(broker: &Arc<Broker>, partition: &Arc<Partition>) -> bool {
    let (partition, log_dirs) = (Arc::clone(partition), Arc::clone(&broker.log_dirs));
    if partition.reader().is_some() {
        let (reply, begun) = oneshot::channel();
        let worker = partition.worker.clone();
        let _ = worker.send(WorkerEvent::DiscardDamaged { partition, log_dirs, reply });
        return begun.await.unwrap_or(false);
    }
    let id = partition.id.clone();
    match tokio::task::spawn_blocking(move || partition.discard_and_open(&log_dirs)).await {
        Ok(Ok(())) => true,
        Ok(Err(error)) => {
            tracing::error!(partition = %id, "the damaged log cannot be removed: {error}");
            false
        }
        // It ends early only with the runtime.
        Err(_) => false,
    }
}
