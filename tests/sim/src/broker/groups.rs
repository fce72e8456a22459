//! The group coordinator of one partition: the broker's own shards, and their records on the way to the log.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use stream_coordinator::{
    Append, Effects, GroupCommand, GroupConfig, Groups, Leadership, LoadId, LogState, OpenLog, Shards,
};
use stream_log::{AppendOrigin, CheckedBatch, ReadBound};
use stream_types::{Now, Offset};

use super::partition::Partition;
use super::{Down, Released};

/// The only shard.
const SHARD: i32 = 0;

/// The coordinator of the groups of one partition.
#[derive(Debug)]
pub(crate) struct Coordinator {
    shards: Shards<Groups<u64>>,
    /// On their way to the thread that writes.
    queue: VecDeque<(LoadId, Append)>,
    /// By the number of the append.
    appending: BTreeMap<u64, (LoadId, Offset)>,
    appends: u64,
    released: Vec<Released>,
}

impl Coordinator {
    /// Elects the coordinator, which loads what the partition holds.
    pub(crate) fn start(partition: &Partition, mut seed: u64, now: Now) -> Coordinator {
        let new_machine = move || {
            // Ids of members are never given twice.
            seed = seed.rotate_left(1).wrapping_add(1);
            Groups::new(Arc::new(config()), seed)
        };
        let mut coordinator = Coordinator {
            shards: Shards::new(new_machine),
            queue: VecDeque::new(),
            appending: BTreeMap::new(),
            appends: 0,
            released: Vec::new(),
        };
        let (topic_id, epoch) = (partition.replica().topic_id, partition.replica().leader_epoch());
        coordinator.shards.elected(now, SHARD, Leadership { topic_id, epoch, is_sole_replica: true });
        coordinator.settle(partition, now);
        coordinator
    }

    /// Does what the shards want done, but for appending.
    fn settle(&mut self, partition: &Partition, now: Now) {
        let reader = partition.reader();
        let log = LogState::Open(OpenLog {
            leader_epoch: partition.replica().leader_epoch(),
            log_start: reader.log_start(),
            high_watermark: reader.high_watermark(),
            log_end: reader.log_end(),
            batch_bytes_max: usize::MAX,
        });
        loop {
            let Effects { reads, appends, replies, .. } = self.shards.poll(now, |_| log);
            self.queue.extend(appends);
            self.released.extend(replies.into_iter().map(|(token, reply)| match reply {
                Ok(reply) => Released::Group { token, reply },
                Err(_) => Released::Refused { token },
            }));
            if reads.is_empty() {
                return;
            }
            for mut load in reads {
                load.read(|offset| reader.read_batches(offset, 4096, ReadBound::LogEnd));
                self.shards.read_finished(now, load);
            }
        }
    }

    pub(crate) fn handle(&mut self, partition: &Partition, now: Now, command: GroupCommand, token: u64) {
        self.shards.handle(now, SHARD, command, token);
        self.settle(partition, now);
    }

    /// Hands records to the log.
    pub(crate) fn append(&mut self, partition: &mut Partition, now: Now) -> Result<(), Down> {
        while let Some((id, append)) = self.queue.pop_front() {
            self.appends += 1;
            self.appending.insert(self.appends, (id, append.end));
            let batch = CheckedBatch::trusted(append.batch).expect("it was just built");
            partition.gather(batch, Some(append.leader_epoch), self.appends);
            partition.append(now, AppendOrigin::Coordinator);
        }
        self.hear(partition, now)
    }

    /// Takes in what the log says of appends.
    pub(crate) fn hear(&mut self, partition: &mut Partition, now: Now) -> Result<(), Down> {
        for (number, base_offset) in partition.take_placed() {
            let (id, _) = self.appending[&number];
            assert!(self.shards.appended(now, id, base_offset), "nobody else appends to the coordinator's partition");
        }
        for (number, outcome) in partition.take_ended()? {
            let Some((id, end)) = self.appending.remove(&number) else { continue };
            match outcome {
                Ok(_) => self.shards.committed(id, end),
                Err(_) => drop(self.shards.append_failed(now, id)),
            }
        }
        self.settle(partition, now);
        Ok(())
    }

    /// What may leave now.
    pub(crate) fn take_released(&mut self) -> Vec<Released> {
        std::mem::take(&mut self.released)
    }
}

fn config() -> GroupConfig {
    GroupConfig {
        session_timeout_min: Duration::from_millis(500),
        session_timeout_max: Duration::from_secs(60),
        initial_rebalance_delay: Duration::from_millis(100),
        size_max: 100,
        offset_metadata_bytes_max: 4096,
        offsets_retention: None,
        offsets_retention_check_interval: Duration::from_secs(600),
    }
}
