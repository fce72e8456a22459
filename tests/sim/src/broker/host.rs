//! The broker's process: it starts from what the disk holds, serves, notes how far it is, stops or loses power.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use stream_coordinator::GroupCommand;
use stream_disk::Disk;
use stream_disk::memory::MemoryDisk;
use stream_log::{AppendOrigin, MemoryBudget, log_dir};
use stream_partition::{HeldDir, LogDirListener, LogDirs, Shared};
use stream_replication::FlushPolicy;
use stream_types::{LeaderEpoch, NodeId, Now, PartitionIndex, TopicPartition, Uuid};

use super::groups::Coordinator;
use super::partition::{OFFSETS_TOPIC, Partition, check};
use super::{Down, Released};
use crate::journal;

/// Data partitions; the coordinator's comes after them.
pub(crate) const DATA_PARTITIONS: usize = 2;
const OFFSETS: usize = DATA_PARTITIONS;
const OFFSETS_TOPIC_ID: Uuid = Uuid([0xff; 16]);
const DATA_TOPIC_ID: Uuid = Uuid([1; 16]);
const LOG_DIRS: [&str; 2] = ["/data", "/more"];

/// No topic is deleted, and a disk that fails ends the process.
#[derive(Debug)]
struct NoListener;

impl LogDirListener for NoListener {
    fn dir_failed(&self) {}

    fn remove(&self, _: Vec<PathBuf>) {}
}

/// A process that serves.
#[derive(Debug)]
pub(crate) struct Host {
    dirs: LogDirs,
    partitions: Vec<Partition>,
    groups: Coordinator,
    released: Vec<Released>,
}

impl Host {
    /// Starts; `life` is larger than at every start before.
    pub(crate) fn start(disk: &MemoryDisk, journal_bytes: u64, life: u64, seed: u64, now: Now) -> Result<Host, Down> {
        let shared = Shared {
            node_id: NodeId(1),
            flush_policy: FlushPolicy::Auto,
            disk: Arc::new(disk.clone()),
            memory: MemoryBudget::new(1 << 20),
        };
        let held = |(number, path): (usize, &&str)| HeldDir {
            path: path.into(),
            id: Uuid([number as u8 + 1; 16]),
            is_known: life > 1,
        };
        let held = LOG_DIRS.iter().enumerate().map(held).collect();
        let dirs = LogDirs::load(&shared.disk, held, 0, Vec::new(), Arc::new(NoListener))?;
        journal::start(&dirs, journal_bytes, seed ^ (life << 32), false);

        let epoch = LeaderEpoch(life as i32);
        let mut partitions = Vec::new();
        for id in ids() {
            let topic_id = if id.topic == OFFSETS_TOPIC { OFFSETS_TOPIC_ID } else { DATA_TOPIC_ID };
            let place = dirs.place(&id, topic_id).expect("no directory is missing");
            partitions.push(Partition::open(&shared, (id, topic_id), place, epoch, now)?);
        }
        let stray = dirs.set_unknown_aside(&HashSet::new(), |_, _| false)?;
        assert!(stray.is_empty(), "every directory is of a topic that there is: {stray:?}");

        let groups = Coordinator::start(&partitions[OFFSETS], seed, now);
        let mut host = Host { dirs, partitions, groups, released: Vec::new() };
        host.append_group_records(now)?;
        Ok(host)
    }

    pub(crate) fn partition(&self, index: usize) -> &Partition {
        &self.partitions[index]
    }

    pub(crate) fn partitions(&self) -> &[Partition] {
        &self.partitions
    }

    /// What may leave now.
    pub(crate) fn take_released(&mut self) -> Vec<Released> {
        self.released.extend(self.groups.take_released());
        std::mem::take(&mut self.released)
    }

    /// A batch for a data partition, on its way to the thread that writes.
    pub(crate) fn produce(&mut self, index: usize, records: Bytes, token: u64) {
        self.partitions[index].gather(check(records), None, token);
    }

    /// Writes all batches that have come for a data partition.
    pub(crate) fn write(&mut self, now: Now, index: usize) -> Result<(), Down> {
        self.partitions[index].append(now, AppendOrigin::Client);
        self.hear(now, index)
    }

    /// Takes in what a log says of appends.
    fn hear(&mut self, now: Now, index: usize) -> Result<(), Down> {
        if index == OFFSETS {
            return self.groups.hear(&mut self.partitions[OFFSETS], now);
        }
        for (token, outcome) in self.partitions[index].take_ended()? {
            let appended = outcome.map_err(|refusal| Down::new(format!("not to be expected here: {refusal:?}")))?;
            self.released.push(Released::Produce { token, first_offset: appended.first_offset });
        }
        Ok(())
    }

    /// A command to the group coordinator. Its records stay where they are until they are appended.
    pub(crate) fn group(&mut self, now: Now, command: GroupCommand, token: u64) {
        self.groups.handle(&self.partitions[OFFSETS], now, command, token);
    }

    /// Hands the coordinator's records to the log.
    pub(crate) fn append_group_records(&mut self, now: Now) -> Result<(), Down> {
        self.groups.append(&mut self.partitions[OFFSETS], now)
    }

    /// Finishes the sync of a partition that is under way.
    pub(crate) fn finish_sync(&mut self, now: Now, index: usize) -> Result<(), Down> {
        Partition::finish_sync(&mut self.partitions, index)?;
        (0..self.partitions.len()).try_for_each(|index| self.hear(now, index))
    }

    pub(crate) fn maintain_journals(&self) -> Result<(), Down> {
        Ok(journal::maintain(&self.dirs)?)
    }

    pub(crate) fn checkpoint_journals(&self) -> Result<(), Down> {
        Ok(journal::checkpoint(&self.dirs)?)
    }

    /// Closes the active segment of a partition.
    pub(crate) fn roll(&mut self, now: Now, index: usize) -> Result<(), Down> {
        self.partitions[index].with_log(|log| log.roll_now(now.wall))?;
        Ok(())
    }

    /// Notes how far each log is durable.
    pub(crate) fn write_checkpoints(&self) -> Result<(), Down> {
        Ok(self.dirs.write_checkpoints(self.partitions.iter().map(Partition::replica))?)
    }

    /// A controlled shutdown.
    pub(crate) fn stop(mut self, now: Now) -> Result<Vec<Released>, Down> {
        self.append_group_records(now)?;
        for index in 0..DATA_PARTITIONS {
            self.write(now, index)?;
        }
        while let Some(index) = self.partitions.iter().position(Partition::is_syncing) {
            self.finish_sync(now, index)?;
        }
        let released = self.take_released();
        let replicas: Vec<_> = self.partitions.iter().map(Partition::replica).collect();
        self.dirs.close(&replicas, -1, stream_log::parallel::ONE_THREAD)?;
        Ok(released)
    }
}

/// A disk with the log directories on it.
pub(crate) fn formatted(seed: u64) -> MemoryDisk {
    let disk = MemoryDisk::new(seed);
    for dir in LOG_DIRS {
        disk.create_dir(Path::new(dir)).expect("nothing is to fail yet");
        disk.replace(&Path::new(dir).join(log_dir::META_PROPERTIES), b"version=1\n").expect("nothing is to fail yet");
    }
    disk.sync_dir(std::path::Path::new("/")).expect("nothing is to fail yet");
    disk
}

fn ids() -> Vec<TopicPartition> {
    let data = (0..DATA_PARTITIONS).map(|index| TopicPartition::new("orders", PartitionIndex(index as i32)));
    data.chain([TopicPartition::new(OFFSETS_TOPIC, PartitionIndex(0))]).collect()
}
