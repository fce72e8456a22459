//! Handles a failed log directory, which stays offline until a restart.
//!
//! - Its logs reject everything with KAFKA_STORAGE_ERROR. Requests that wait for one of its syncs fail at once.
//! - The controller takes the leadership of its partitions away, so that clients are not sent here for them.
//! - Its replicas stop fetching, so they stay out of the ISR.
//! - The groups and transactional ids that it stores have no coordinator any more.
//! - With the directory of the metadata log, or the last one, the process ends with status 4, as Kafka halts.

use std::sync::Arc;
use std::time::Duration;

use stream_host::Exit;
use stream_metadata::Command;
use stream_metadata::commands::OfflineLogDirs;
use stream_partition::FailedDir;
use stream_types::{PartitionIndex, Uuid};

use crate::broker::Broker;
use crate::tasks;

/// How often the metadata is compared with the directories that have failed.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Waits for failures until the broker stops.
pub(super) async fn watch(broker: Arc<Broker>) {
    let mut known: Vec<FailedDir> = Vec::new();
    loop {
        tokio::select! {
            () = broker.log_dirs.failure() => {}
            () = broker.stopping.requested() => return,
        }
        let offline = broker.log_dirs.offline();
        let new: Vec<_> = offline.iter().filter(|dir| !known.contains(dir)).cloned().collect();
        if let Some(fatal) = offline.iter().find(|dir| dir.holds_metadata) {
            end(&broker, fatal, "it holds the metadata log");
        }
        if let Some(last) = new.last().filter(|_| offline.len() == broker.log_dirs.count()) {
            end(&broker, last, "no other is left");
        }
        for dir in &new {
            let path = dir.path.display();
            tracing::error!("log directory {path} failed and is offline until restart: {}", dir.reason);
        }
        give_up(&broker);
        if !new.is_empty() {
            tasks::spawn_draining("log directory failure report", report_to_controller(Arc::clone(&broker), new));
        }
        known = offline;
    }
}

fn end(broker: &Broker, dir: &FailedDir, why: &str) -> ! {
    broker.host.exit(Exit::Storage, &format!(
        "log directory {} failed, and {why}: {}; exiting to avoid acknowledging writes that cannot be stored; check \
         the disk and restart",
        dir.path.display(),
        dir.reason
    ))
}

fn give_up(broker: &Broker) {
    let partitions = broker.partitions.all().into_iter().filter(|partition| partition.is_offline());
    let partitions: Vec<_> = partitions.collect();
    for partition in &partitions {
        partition.refuse_waiting();
    }

    // Idle replicas would stay in their fetch sessions, where the leaders take them for caught up.
    broker.replication.reconnect();

    broker.groups.lose(&partitions);
    broker.transactions.coordinator.lose(&partitions);
    broker.share_state.coordinator.lose(&partitions);
}

/// Reports the directories whenever the metadata does not show them as offline, until the broker stops. One accepted report is not
/// enough: a Fetch from before the failure can still put a replica back into the ISR, and a new registration lists every directory.
async fn report_to_controller(broker: Arc<Broker>, failed: Vec<FailedDir>) {
    loop {
        let all = broker.partitions.all();
        let held_by = |dir: &FailedDir| {
            let here = all.iter().filter(|partition| broker.log_dirs.directory_of(partition) == Some(dir.id));
            (dir.id, here.map(|partition| (partition.topic_id, partition.id.partition)).collect())
        };
        let command = OfflineLogDirs {
            broker_id: broker.node_id(),
            broker_epoch: broker.broker_epoch(),
            failed: failed.iter().map(held_by).collect(),
        };
        if !command.failed.iter().all(|(dir, partitions)| is_recorded(&broker, *dir, partitions)) {
            // What fails is reported again.
            let _ = broker.controller.submit(Command::OfflineLogDirs(command)).await;
        }

        if !broker.stopping.sleep(REPORT_INTERVAL).await {
            return;
        }
    }
}

/// Whether the metadata has the directory as offline, and these replicas in it. A replica that joins the ISR is assigned to another.
fn is_recorded(broker: &Broker, dir: Uuid, partitions: &[(Uuid, PartitionIndex)]) -> bool {
    let image = broker.image();
    let node = broker.node_id();
    if image.broker(node).is_some_and(|registration| registration.has_online_dir(dir)) {
        return false;
    }

    let mut states =
        partitions.iter().filter_map(|(topic_id, index)| image.topics().by_id(*topic_id)?.partition(*index));
    states.all(|state| state.leader != Some(node) && state.directory_of(node).is_none_or(|assigned| assigned == dir))
}
