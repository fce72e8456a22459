//! The broker's process: it starts from what the disk holds, serves, notes how far it is, stops or loses power.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use stream_coordinator::GroupCommand;
use stream_disk::Disk;
use stream_disk::memory::MemoryDisk;
use stream_log::{
    AppendError, AppendOrigin, CompactionError, CompactionPlan, LogError, MemoryBudget, Replacement, log_dir,
};
use stream_partition::{HeldDir, LogDirListener, LogDirs, Relocation, Shared};
use stream_replication::FlushPolicy;
use stream_types::{LeaderEpoch, NodeId, Now, Offset, PartitionIndex, TopicPartition, Uuid};

use super::groups::Coordinator;
use super::partition::{OFFSETS_TOPIC, Partition, check};
use super::{Down, Refusal, Released};
use crate::journal;

/// Data partitions; the coordinator's comes after them.
pub(crate) const DATA_PARTITIONS: usize = 2;
const OFFSETS: usize = DATA_PARTITIONS;
const OFFSETS_TOPIC_ID: Uuid = Uuid([0xff; 16]);
const LOG_DIRS: [&str; 2] = ["/data", "/more"];

/// What the metadata log says of the data topic, which is deleted and created again under its name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Metadata {
    /// How often it was created before.
    pub(crate) incarnation: u8,
    deleted: HashSet<Uuid>,
}

impl Metadata {
    /// Deletes the topic and creates it again.
    pub(crate) fn recreate(&mut self) {
        self.deleted.insert(self.topic_id());
        self.incarnation += 1;
    }

    fn topic_id(&self) -> Uuid {
        Uuid([self.incarnation + 1; 16])
    }

    fn id_of(&self, id: &TopicPartition) -> Uuid {
        if id.topic == OFFSETS_TOPIC { OFFSETS_TOPIC_ID } else { self.topic_id() }
    }
}

/// Directories of deleted topics that somebody removes when there is time.
#[derive(Debug, Default)]
struct Doomed(Mutex<Vec<PathBuf>>);

impl LogDirListener for Doomed {
    fn dir_failed(&self) {}

    fn remove(&self, dirs: Vec<PathBuf>) {
        self.0.lock().expect("nobody panics here").extend(dirs);
    }
}

/// A compaction between two of its steps.
#[derive(Debug)]
enum Compaction {
    Planned(Box<CompactionPlan>),
    Written(Replacement),
}

/// A process that serves.
#[derive(Debug)]
pub(crate) struct Host {
    shared: Shared,
    epoch: LeaderEpoch,
    dirs: LogDirs,
    doomed: Arc<Doomed>,
    partitions: Vec<Partition>,
    /// Of deleted topics, with syncs that still run.
    retired: Vec<Partition>,
    groups: Coordinator,
    compaction: Option<Compaction>,
    /// A partition that moves to the other log directory.
    relocation: Option<(usize, Uuid, Relocation)>,
    relocations: u8,
    released: Vec<Released>,
    /// Whether the start replayed records of a journal.
    pub(crate) has_replayed: bool,
}

impl Host {
    /// Starts; `life` is larger than at every start before.
    pub(crate) fn start(
        disk: &MemoryDisk,
        metadata: &Metadata,
        journal_bytes: u64,
        life: u64,
        seed: u64,
        now: Now,
    ) -> Result<Host, Down> {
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
        let doomed = Arc::new(Doomed::default());
        let dirs = LogDirs::load(&shared.disk, held, 0, Vec::new(), Arc::clone(&doomed) as Arc<dyn LogDirListener>)?;
        let has_replayed = journal::start(&dirs, journal_bytes, seed ^ (life << 32), false);
        let epoch = LeaderEpoch(life as i32);
        let mut partitions = Vec::new();
        for id in ids() {
            partitions.push(open(&shared, &dirs, metadata, id, epoch, now)?);
        }
        let stray = dirs.set_unknown_aside(&metadata.deleted, |_, _| false)?;
        assert!(stray.is_empty(), "every directory is of a topic that there is, or was deleted: {stray:?}");
        let groups = Coordinator::start(&partitions[OFFSETS], seed, now);
        let (retired, released) = (Vec::new(), Vec::new());
        let mut host = Host {
            shared,
            epoch,
            dirs,
            doomed,
            partitions,
            retired,
            groups,
            compaction: None,
            relocation: None,
            relocations: 0,
            released,
            has_replayed,
        };
        host.append_group_records(now)?;
        Ok(host)
    }

    pub(crate) fn partition(&self, index: usize) -> &Partition {
        &self.partitions[index]
    }

    pub(crate) fn partitions(&self) -> &[Partition] {
        &self.partitions
    }

    pub(crate) fn groups(&self) -> &Coordinator {
        &self.groups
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
            let result = match outcome {
                Ok(appended) => Ok(appended.first_offset),
                Err(stream_partition::Refusal::Log(AppendError::OutOfOrderSequence { .. })) => Err(Refusal::OutOfOrder),
                Err(stream_partition::Refusal::EarlierBatchRejected(_)) => Err(Refusal::OutOfOrder),
                Err(stream_partition::Refusal::Deleted) => Err(Refusal::Deleted),
                Err(refusal) if refusal.is_no_space() => Err(Refusal::NoSpace),
                Err(refusal) => return Err(Down::new(format!("not to be expected here: {refusal:?}"))),
            };
            self.released.push(Released::Produce { token, result });
        }
        Ok(())
    }

    /// A command to the group coordinator. Its records stay where they are until they are appended.
    pub(crate) fn group(&mut self, now: Now, command: GroupCommand, token: u64) {
        self.groups.handle(&self.partitions[OFFSETS], now, command, token);
    }

    pub(crate) fn tick_groups(&mut self, now: Now) {
        self.groups.tick(&self.partitions[OFFSETS], now);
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
        unless_full(journal::maintain(&self.dirs)).map(drop)
    }

    pub(crate) fn checkpoint_journals(&self) -> Result<(), Down> {
        unless_full(journal::checkpoint(&self.dirs)).map(drop)
    }

    /// Closes the active segment of a partition.
    pub(crate) fn roll(&mut self, now: Now, index: usize) -> Result<(), Down> {
        unless_full(self.partitions[index].with_log(|log| log.roll_now(now.wall))).map(drop)
    }

    /// Makes the next step of a compaction of the coordinator's partition; whether that was the last.
    pub(crate) fn compact(&mut self, now: Now) -> Result<bool, Down> {
        let partition = &mut self.partitions[OFFSETS];
        let done = match self.compaction.take() {
            None => {
                let first_dirty = self.dirs.first_dirty(partition.replica());
                let plan = partition.with_log(|log| log.plan_compaction(first_dirty));
                self.compaction = plan.map(Box::new).map(Compaction::Planned);
                Ok(false)
            }
            Some(Compaction::Planned(plan)) => match plan.run(now.wall, 1 << 20, &mut |_| ()) {
                Ok(replacement) => {
                    self.compaction = Some(Compaction::Written(replacement));
                    Ok(false)
                }
                Err(error) => {
                    partition.with_log(|log| log.abandon_compaction());
                    match error {
                        CompactionError::Disk(error) => Err(error.into()),
                        damaged @ CompactionError::Corrupt { .. } => return Err(Down::new(damaged)),
                    }
                }
            },
            Some(Compaction::Written(replacement)) => {
                let compacted = partition.with_log(|log| log.apply_compaction(replacement));
                compacted.and_then(|compacted| match compacted {
                    Some(done) => self.dirs.write_first_dirty(partition.replica(), done.first_dirty).map(|()| true),
                    None => Ok(false),
                })
            }
        };
        Ok(unless_full(done)?.unwrap_or(false))
    }

    /// Begins to move a partition to the other log directory, and copies what there is.
    pub(crate) fn begin_relocation(&mut self, index: usize) -> Result<(), Down> {
        let replica = self.partitions[index].replica();
        let reader = self.partitions[index].reader();
        let is_elsewhere = |dir: &&&str| reader.dir().parent() != Some(Path::new(**dir));
        let to = LOG_DIRS.iter().find(is_elsewhere).expect("there are two");
        self.relocations += 1;
        let mut id = [self.relocations; 16];
        id[..4].copy_from_slice(&self.epoch.get().to_be_bytes());
        let begun = self.dirs.begin_relocation(&replica.id, Path::new(to), Uuid(id), Arc::default());
        let Some(mut relocation) = unless_full(begun)? else { return Ok(()) };
        match unless_full(relocation.copy.catch_up(&reader, |_| true))? {
            Some(_) => self.relocation = Some((index, replica.topic_id, relocation)),
            None => self.dirs.give_up_relocation(&relocation),
        }
        Ok(())
    }

    /// Lets a partition that is being moved go on in the other log directory; whether one does.
    pub(crate) fn finish_relocation(&mut self, now: Now) -> Result<bool, Down> {
        let Some((index, topic_id, mut relocation)) = self.relocation.take() else { return Ok(false) };
        let replica = self.partitions[index].replica();
        // The topic may have been deleted and created again.
        let finished = if replica.topic_id == topic_id {
            unless_full(self.dirs.finish_relocation(replica, &mut relocation))?.flatten()
        } else {
            None
        };
        let Some(effects) = finished else {
            self.dirs.give_up_relocation(&relocation);
            return Ok(false);
        };
        self.partitions[index].carry_out(effects);
        self.hear(now, index)?;
        Ok(true)
    }

    /// Lets old segments go; whether the log begins later than before.
    pub(crate) fn expire(&mut self, now: Now, index: usize) -> Result<bool, Down> {
        let partition = &mut self.partitions[index];
        let before = partition.reader().log_start();
        let high_watermark = partition.reader().high_watermark();
        if unless_full(partition.with_log(|log| log.announce_expiry(now, high_watermark)))? == Some(true) {
            self.write_checkpoints()?;
        }
        let partition = &mut self.partitions[index];
        let Some(removal) = unless_full(partition.with_log(|log| log.expire(now, log.announced_end())))? else {
            return Ok(false);
        };
        // What cannot be removed now, the next start removes.
        let _ = removal.run();
        let has_moved = partition.reader().log_start() > before;
        if has_moved {
            self.write_checkpoints()?;
        }
        Ok(has_moved)
    }

    /// Deletes the records of a partition below `offset`; where it starts then, if that could be promised.
    pub(crate) fn delete_records(&mut self, index: usize, offset: Offset) -> Result<Option<Offset>, Down> {
        let partition = &mut self.partitions[index];
        let Ok(start) = partition.with_log(|log| log.start_without(offset)) else { return Ok(None) };
        unless_full(self.dirs.write_log_starts([(partition.replica(), start)]))?;
        if self.dirs.log_start(partition.replica()) < start {
            return Ok(None);
        }
        Ok(Some(partition.with_log(|log| log.advance_log_start(start))?))
    }

    /// The data topic was deleted and created again, as the metadata say: its logs give their directories free, and new ones begin.
    pub(crate) fn recreate(&mut self, metadata: &Metadata, now: Now) -> Result<(), Down> {
        for index in 0..DATA_PARTITIONS {
            let id = self.partitions[index].replica().id.clone();
            let marked = self.partitions[index].delete();
            self.hear(now, index)?;
            if let Some(marked) = unless_full(marked)?.flatten() {
                self.dirs.forget(&id, self.partitions[index].replica().topic_id);
                self.doomed.remove(vec![marked]);
            }
            let new = open(&self.shared, &self.dirs, metadata, id, self.epoch, now)?;
            self.retired.push(std::mem::replace(&mut self.partitions[index], new));
        }
        Ok(())
    }

    /// Ends syncs of deleted topics, and removes their files.
    pub(crate) fn clean_up(&mut self) -> Result<(), Down> {
        for partition in self.retired.drain(..) {
            Partition::finish_sync(&mut [partition], 0)?;
        }
        let doomed = std::mem::take(&mut *self.doomed.0.lock().expect("nobody panics here"));
        for dir in doomed {
            let log_dir = dir.parent().expect("it is in a log directory");
            unless_full(stream_log::delete::remove_marked(&*self.shared.disk, log_dir, std::slice::from_ref(&dir)))?;
        }
        Ok(())
    }

    /// Notes how far each log is durable.
    pub(crate) fn write_checkpoints(&self) -> Result<(), Down> {
        unless_full(self.dirs.write_checkpoints(self.partitions.iter().map(Partition::replica))).map(drop)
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

/// Opens a partition where it is, or where it is to be. A directory of its name may be that of a deleted topic.
fn open(
    shared: &Shared,
    dirs: &LogDirs,
    metadata: &Metadata,
    id: TopicPartition,
    epoch: LeaderEpoch,
    now: Now,
) -> Result<Partition, Down> {
    let topic_id = metadata.id_of(&id);
    let place = || dirs.place(&id, topic_id).expect("no directory is missing");
    match Partition::open(shared, (id.clone(), topic_id), place(), epoch, now) {
        Err(LogError::TopicIdMismatch { found, .. }) => {
            let aside = dirs.set_aside(&id, topic_id, found, &metadata.deleted)?;
            assert!(aside.is_none(), "the directory is of a topic that was deleted: {aside:?}");
            Ok(Partition::open(shared, (id.clone(), topic_id), place(), epoch, now)?)
        }
        opened => Ok(opened?),
    }
}

/// Too little room passes; everything else ends the process.
fn unless_full<T>(result: Result<T, LogError>) -> Result<Option<T>, Down> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.is_no_space() => Ok(None),
        Err(error) => Err(error.into()),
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
