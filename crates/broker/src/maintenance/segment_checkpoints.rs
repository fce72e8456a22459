//! Checkpoints inside the active segments, which bound what the start after a crash reads.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use stream_log::{Log, SyncedCheckpoint};
use stream_types::{PartitionIndex, Uuid};

use super::maintainer::StopSignal;
use super::rounds::{PARTITIONS_AT_ONCE, on_each_log};
use crate::broker::Broker;
use crate::storage::partitions::Partition;

/// A round is due when this node has appended so much. Recovery reads it and writes it again, in less than a second at 200 MB/s.
pub(super) const ROUND_BYTES: u64 = 64 << 20;
/// Other maintenance gets a turn after this many logs.
const LOGS_MAX: usize = 512;
const SYNC_POLL: Duration = Duration::from_millis(10);
/// A log that is not synced by then keeps its previous checkpoint.
const SYNC_POLLS_MAX: usize = 100;

/// Checkpoints that are written, and wait for the recovery points.
#[derive(Debug, Default)]
pub(super) struct CheckpointRound {
    partitions: Vec<Arc<Partition>>,
    checkpoints: HashMap<(Uuid, PartitionIndex), SyncedCheckpoint>,
    has_left_some: bool,
}

impl CheckpointRound {
    /// For the logs of which a recovery would read the most. An idle log is not touched.
    pub(super) fn write(broker: &Broker) -> CheckpointRound {
        let bytes = |partition: &Arc<Partition>| partition.reader()?.bytes_to_checkpoint();
        let mut due = broker.partitions.all();
        due.retain(|partition| bytes(partition).is_some() && !partition.is_offline() && !partition.is_damaged());
        due.sort_by_cached_key(|partition| Reverse(bytes(partition)));
        let mut round = CheckpointRound { has_left_some: due.len() > LOGS_MAX, ..CheckpointRound::default() };
        due.truncate(LOGS_MAX);
        // Each holds files open until it is synced.
        for partitions in due.chunks(PARTITIONS_AT_ONCE) {
            let mut staged = Vec::new();
            let take = |_: &Arc<Partition>, log: &mut Log| log.take_checkpoint();
            on_each_log(partitions, take, |partition, work| {
                staged.extend(work.and_then(|work| Some((Arc::clone(partition), work.stage()?))));
            });
            for (partition, checkpoint) in staged {
                let Some(synced) = checkpoint.sync() else { continue };
                round.checkpoints.insert(key(&partition), synced);
                round.partitions.push(partition);
            }
        }
        round
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Waits briefly until the logs' own syncs have reached the checkpoints.
    pub(super) fn await_syncs(&self, signal: &StopSignal) {
        let is_synced = |partition: &Arc<Partition>| {
            let offset = self.checkpoints[&key(partition)].offset;
            partition.reader().is_none_or(|reader| reader.synced_offset() >= offset.min(reader.log_end()))
        };
        for _ in 0..SYNC_POLLS_MAX {
            if self.partitions.iter().all(is_synced) || !signal.goes_on_after(SYNC_POLL) {
                return;
            }
        }
    }

    /// Comes after the recovery points were written. Returns whether another round should follow at once.
    pub(super) fn install(self, broker: &Broker) -> bool {
        // Read on this thread: the lock of the recovery points is held while they are synced.
        let with_point = |partition: &Arc<Partition>| {
            (key(partition), (self.checkpoints[&key(partition)].clone(), broker.log_dirs.recovery_point(partition)))
        };
        let checkpoints: Arc<HashMap<_, _>> = Arc::new(self.partitions.iter().map(with_point).collect());
        let install = move |partition: &Arc<Partition>, log: &mut Log| {
            let (checkpoint, recovery_point) = &checkpoints[&key(partition)];
            log.install_checkpoint(checkpoint, *recovery_point)
        };
        let mut has_installed = false;
        on_each_log(&self.partitions, install, |_, installed| has_installed |= installed.is_some());
        self.has_left_some && has_installed
    }
}

fn key(partition: &Partition) -> (Uuid, PartitionIndex) {
    (partition.topic_id, partition.id.partition)
}
