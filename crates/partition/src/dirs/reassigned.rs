//! Logs of partitions that the metadata assigns to other brokers.
//!
//! That alone is no cause to delete one: the metadata may come from a backup, and an unclean election may have passed this replica over.
//! The directory waits as a stray until the partition's leader confirms that it has committed the records, and stays if it has not.

use std::path::PathBuf;

use stream_disk::awaiting_descriptors;
use stream_log::delete::{self, Cause, Mark};
use stream_log::{BatchMatch, LastBatch, Log, LogError, log_dir, read_topic_id};
use stream_types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};

use super::LogDirs;
use crate::Replica;

/// The directory of a reassigned partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReassignedLog {
    /// Where it is.
    pub dir: PathBuf,
    /// Its topic.
    pub topic_id: Uuid,
    /// Its partition.
    pub partition: PartitionIndex,
    /// What has become of it.
    pub state: ReassignedState,
    /// Records from here on were not committed.
    uncommitted_from: Offset,
    /// `None` until it is read.
    last_batch: Option<LastBatch>,
}

/// How far the confirmation of a [`ReassignedLog`] has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReassignedState {
    /// No request was sent to a leader yet.
    New,
    /// No leader has confirmed it so far.
    Unconfirmed,
    /// The leader lacks some of its records.
    LastCopy,
}

/// A leader's response for a [`LastBatch`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Confirmation {
    /// It has committed the records, or has deleted them by now.
    Holds,
    /// It has other records at these offsets, or none.
    Lacks,
    /// It does not know yet.
    Unknown,
}

impl<Token> Replica<Token> {
    /// Whether this replica, as the leader of `epoch`, holds the records up to `batch`. May wait for the disk.
    pub fn confirm(&self, epoch: LeaderEpoch, batch: LastBatch) -> Confirmation {
        let intact = self.reader().filter(|reader| reader.missing_offsets().is_none());
        let Some(reader) = self.check_leader_epoch(epoch).and(intact.ok_or(ErrorCode::KafkaStorageError)).ok() else {
            return Confirmation::Unknown;
        };
        // After such an election, the deleted records at these offsets may have been others.
        let may_have_differed = batch.epoch < self.state.lock().election_epoch() || batch.epoch > epoch;
        match reader.match_batch(batch) {
            Ok(BatchMatch::Deleted) if may_have_differed => Confirmation::Lacks,
            Ok(BatchMatch::Committed | BatchMatch::Deleted) => Confirmation::Holds,
            Ok(BatchMatch::Different) => Confirmation::Lacks,
            Ok(BatchMatch::Uncommitted) | Err(_) => Confirmation::Unknown,
        }
    }
}

impl LogDirs {
    /// Takes the directory of a replica out of service, which has been retired and had this `log`, if it was open.
    ///
    /// # Errors
    /// When the disk refuses; the next start tries again.
    pub fn retire<T>(&self, replica: &Replica<T>, log: Option<Log>, mark: Mark) -> Result<Option<PathBuf>, LogError> {
        let mut uncommitted_from = Offset(i64::MAX);
        let marked = match log {
            Some(log) => {
                let reader = log.reader();
                let is_current =
                    reader.latest_epoch().unwrap_or(LeaderEpoch::NONE) >= replica.state.lock().election_epoch();
                if is_current {
                    uncommitted_from = reader.uncommitted_from();
                }
                Some(log.retire(mark)?)
            }
            None => {
                let Some(index) = self.index_of(&replica.id, replica.topic_id) else { return Ok(None) };
                let dir = self.partition_dir(index, &replica.id);
                if read_topic_id(&*self.disk, &dir).map_or(true, |id| id.is_some_and(|id| id != replica.topic_id)) {
                    // It could not be opened because it may be another topic's. The next start handles it.
                    return Ok(None);
                }
                // It may never have been created.
                self.disk
                    .list(&dir)
                    .ok()
                    .map(|_| delete::mark(&*self.disk, &dir, replica.topic_id, mark))
                    .transpose()?
            }
        };
        self.forget(&replica.id, replica.topic_id);
        if let (Mark::Reassigned, Some(dir)) = (mark, &marked) {
            let log = ReassignedLog::new(dir.clone(), replica.topic_id, replica.id.partition);
            self.reassigned.lock().push(ReassignedLog { uncommitted_from, ..log });
        }
        Ok(marked)
    }

    /// Has directories removed that [`LogDirs::retire`] has marked as deleted.
    pub fn remove(&self, marked: Vec<PathBuf>) {
        self.listener.remove(marked);
    }

    /// The logs that wait for a confirmation, or were kept. Does not wait for the disk.
    pub fn reassigned(&self) -> Vec<ReassignedLog> {
        self.reassigned.lock().clone()
    }

    /// The batch that a leader has to confirm. `None` if no confirmation is due: the log was kept, or the operator has removed it, or it has
    /// no records and is deleted now.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn batch_to_confirm(&self, log: &ReassignedLog) -> Result<Option<LastBatch>, LogError> {
        if self.disk.list(&log.dir).is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound) {
            self.update(log, None);
            return Ok(None);
        }
        if log.state == ReassignedState::LastCopy || log.last_batch.is_some() {
            return Ok(log.last_batch);
        }
        let last_batch = LastBatch::of_dir(&self.disk, &log.dir, log.uncommitted_from)?;
        self.update(log, Some(ReassignedLog { last_batch, ..log.clone() }));
        let has_no_records = || LastBatch::has_no_bytes_below(&*self.disk, &log.dir, log.uncommitted_from);
        if last_batch.is_none() && has_no_records()? {
            self.delete_reassigned(log, Cause::Copied)?;
            return Ok(None);
        }
        if last_batch.is_none() {
            // No batch is intact, so no leader can confirm one.
            self.keep(log)?;
        }
        Ok(last_batch)
    }

    /// Acts on what `leader` has responded. Returns where the log is if it is kept from now on.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn confirmed(
        &self,
        log: &ReassignedLog,
        leader: NodeId,
        confirmation: Confirmation,
    ) -> Result<Option<PathBuf>, LogError> {
        match confirmation {
            Confirmation::Holds => self.delete_reassigned(log, Cause::Replicated { topic_id: log.topic_id, leader })?,
            Confirmation::Lacks => return self.keep(log).map(Some),
            Confirmation::Unknown => self.unconfirmed(log),
        }
        Ok(None)
    }

    /// Notes that an attempt has left the log waiting, if it has.
    pub fn unconfirmed(&self, log: &ReassignedLog) {
        let mut logs = self.reassigned.lock();
        let waiting = logs.iter_mut().filter(|known| known.dir == log.dir && known.state == ReassignedState::New);
        waiting.for_each(|known| known.state = ReassignedState::Unconfirmed);
    }

    /// Deletes the log.
    ///
    /// # Errors
    /// When the disk refuses, or `cause` is of another topic.
    pub fn delete_reassigned(&self, log: &ReassignedLog, cause: Cause) -> Result<(), LogError> {
        let marked = delete::mark(&*self.disk, &log.dir, log.topic_id, Mark::Deleted(cause))?;
        self.update(log, None);
        self.listener.remove(vec![marked]);
        Ok(())
    }

    fn keep(&self, log: &ReassignedLog) -> Result<PathBuf, LogError> {
        let dir = delete::mark(&*self.disk, &log.dir, log.topic_id, Mark::LastCopy)?;
        let kept = ReassignedLog::new(dir.clone(), log.topic_id, log.partition);
        self.update(log, Some(ReassignedLog { state: ReassignedState::LastCopy, ..kept }));
        Ok(dir)
    }

    fn update(&self, log: &ReassignedLog, new: Option<ReassignedLog>) {
        let mut logs = self.reassigned.lock();
        logs.retain(|known| known.dir != log.dir);
        logs.extend(new);
    }
}

impl ReassignedLog {
    pub(super) fn new(dir: PathBuf, topic_id: Uuid, partition: PartitionIndex) -> ReassignedLog {
        let (state, uncommitted_from) = (ReassignedState::New, Offset(i64::MAX));
        ReassignedLog { dir, topic_id, partition, state, uncommitted_from, last_batch: None }
    }

    /// The logs that an earlier process has marked. One whose topic is unknown is left to the operator.
    pub(super) fn load(disk: &dyn stream_disk::Disk, marked: &delete::Marked) -> Vec<ReassignedLog> {
        let load = |dir: &PathBuf, state| {
            let (name, _) = dir.file_name()?.to_str()?.rsplit_once('.')?;
            let id = log_dir::parse_partition_dir(name)?;
            let topic_id = awaiting_descriptors(|| read_topic_id(disk, dir)).ok()??;
            Some(ReassignedLog { state, ..ReassignedLog::new(dir.clone(), topic_id, id.partition) })
        };
        let waiting = marked.reassigned.iter().filter_map(|dir| load(dir, ReassignedState::New));
        waiting.chain(marked.last_copies.iter().filter_map(|dir| load(dir, ReassignedState::LastCopy))).collect()
    }
}
