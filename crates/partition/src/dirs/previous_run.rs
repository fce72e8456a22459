//! What the previous broker process left in each log directory, and the claim that the broker makes of it when it registers.
//!
//! A clean shutdown leaves Kafka's mark with the broker epoch. For a crash there is the run marker, written after each registration:
//! one line with a version (0), the broker epoch, whether every write was synced, the directory's file id, and its mount id.
//! The word `auto` is added once the commit rule of `hanzo.version` 7 covers every record in the directory.
//! From before a registration until its marker is written, a second file lists the incarnation ids that have tried.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use stream_disk::{Disk, wait_for_descriptor};
use stream_log::delete::remove_auxiliary;
use stream_log::log_dir::CLEAN_SHUTDOWN;
use stream_log::{DiskError, LogError};
use stream_types::recovery::{DirectoryClaim, DiskClaim, LocalLog, LogPosition, Shutdown};
use stream_types::{LeaderEpoch, Offset, PartitionIndex, TopicPartition, Uuid};

use super::notes::RemovedLogs;
use super::{LogDirs, OneDir, spare};
use crate::Replica;

const RUN_MARKER: &str = "hanzo-broker-epoch";
const COMMIT_RULE: &str = "auto";
const STARTS: &str = "hanzo-broker-starts";
/// So many incarnation ids fit into the file. A forgotten one only costs trust.
const STARTS_MAX: usize = 100;
const FILE_BYTES_MAX: usize = 4096;

/// What the next process has to know about this one.
#[derive(Debug, Clone)]
pub struct RunFacts {
    /// Whether the flush policy is `always`.
    pub syncs_every_write: bool,
    /// For each log directory, a number that changes when its files are copied. May be empty.
    pub file_ids: Vec<u64>,
    /// For each log directory, a number that changes when its file system is mounted again, which drops its page cache. May be empty.
    pub mount_ids: Vec<u64>,
}

impl RunFacts {
    fn marker(&self, index: usize, broker_epoch: i64) -> String {
        format!("0 {broker_epoch} {} {} {}", self.syncs_every_write, self.file_id(index), self.mount_id(index))
    }

    fn file_id(&self, index: usize) -> u64 {
        self.file_ids.get(index).copied().unwrap_or(0)
    }

    fn mount_id(&self, index: usize) -> u64 {
        self.mount_ids.get(index).copied().unwrap_or(0)
    }
}

#[derive(Debug, Clone, Copy)]
struct RunMarker {
    broker_epoch: i64,
    synced_every_write: bool,
    file_id: u64,
    /// Release 0.3.0 writes none.
    mount_id: Option<u64>,
    /// Each record was synced, or could commit only once all in-sync replicas but one had synced it.
    has_commit_rule: bool,
}

/// One log directory as this process found it.
#[derive(Debug)]
pub(super) struct PreviousRun {
    pub(super) clean_epoch: Option<i64>,
    marker: Option<RunMarker>,
    /// The newest first.
    failed_starts: Vec<Uuid>,
    /// Whether the run marker on the disk is still that of the previous process.
    has_old_marker: AtomicBool,
    logs: BTreeMap<String, BTreeSet<PartitionIndex>>,
    /// Empty once the controller has recorded their loss.
    pub(super) removed_logs: Mutex<RemovedLogs>,
}

impl PreviousRun {
    /// Call this before the clean-shutdown mark is removed. An unreadable file proves nothing, like a missing one.
    pub(super) fn read(
        disk: &dyn Disk,
        dir: &Path,
        partitions: &[(TopicPartition, PathBuf)],
        removed_logs: RemovedLogs,
    ) -> PreviousRun {
        let text = |name: &str| {
            let bytes = wait_for_descriptor(|| disk.read(&dir.join(name), FILE_BYTES_MAX)).ok()?;
            Some(String::from_utf8_lossy(&bytes).into_owned())
        };
        let mut logs: BTreeMap<String, BTreeSet<PartitionIndex>> = BTreeMap::new();
        for (id, _) in partitions {
            logs.entry(id.topic.clone()).or_default().insert(id.partition);
        }
        let clean_epoch = text(CLEAN_SHUTDOWN).and_then(|text| parse_clean_epoch(&text));
        let marker = text(RUN_MARKER).and_then(|text| parse_marker(&text));
        let failed_starts = text(STARTS).unwrap_or_default().lines().filter_map(|line| line.parse().ok()).collect();
        PreviousRun {
            clean_epoch,
            marker,
            failed_starts,
            has_old_marker: AtomicBool::new(marker.is_some()),
            logs,
            removed_logs: Mutex::new(removed_logs),
        }
    }
}

impl LogDirs {
    /// What the directories held at startup. `is_same_boot`: the machine has not rebooted since the last registration.
    pub fn claim(&self, run: &RunFacts, is_same_boot: bool) -> DiskClaim {
        let has_cache = |index: usize| {
            let mount_id = self.dirs[index].previous.marker.and_then(|marker| marker.mount_id);
            is_same_boot && mount_id.is_none_or(|id| id == run.mount_id(index))
        };
        let directories = self.dirs.iter().enumerate().map(|(index, dir)| {
            let PreviousRun { clean_epoch, marker, logs, .. } = &dir.previous;
            let shutdown = match marker {
                _ if dir.clean && clean_epoch.is_some() => Shutdown::Clean,
                Some(marker) if has_cache(index) || marker.synced_every_write => Shutdown::Lossless,
                Some(marker) if marker.has_commit_rule => Shutdown::Synced,
                _ => Shutdown::Lossy,
            };
            DirectoryClaim {
                id: dir.held.id,
                broker_epoch: clean_epoch.or(marker.map(|marker| marker.broker_epoch)),
                failed_starts: dir.previous.failed_starts.clone(),
                shutdown,
                is_copy: marker.is_some_and(|marker| marker.file_id != run.file_id(index)),
                logs: logs.clone(),
            }
        });
        let has_missing_directories = !self.missing().is_empty();
        let removed_logs: RemovedLogs =
            self.dirs.iter().flat_map(|dir| dir.previous.removed_logs.lock().clone()).collect();
        let is_clean = self.dirs.iter().all(|dir| dir.clean) && !has_missing_directories;
        let is_whole = removed_logs.is_empty() && (is_clean || (0..self.dirs.len()).all(has_cache));
        DiskClaim { directories: directories.collect(), has_missing_directories, removed_logs, is_whole }
    }

    /// Records that this process is about to register. If it crashed before [`LogDirs::registered`], its directories
    /// would otherwise be an epoch behind, like those of a backup.
    pub fn registering(&self, incarnation_id: Uuid) {
        for dir in self.dirs.iter().filter(|dir| dir.previous.marker.is_some()) {
            let ids = std::iter::once(&incarnation_id).chain(&dir.previous.failed_starts).take(STARTS_MAX);
            let text: String = ids.map(|id| format!("{id}\n")).collect();
            if spare::replace(&*self.disk, &dir.held.path.join(STARTS), text.as_bytes()).is_err() {
                // Without any epoch the next process is only trusted less.
                self.remove_old_marker(dir);
            }
        }
    }

    /// The controller has processed the claim, so the next checkpoint may drop the evidence of removed logs.
    pub fn forget_removed_logs(&self) {
        self.dirs.iter().for_each(|dir| dir.previous.removed_logs.lock().clear());
    }

    /// Writes the run markers, once the controller has processed the claim. Without a marker the next process is only trusted less.
    pub fn registered(&self, run: &RunFacts, broker_epoch: i64) {
        for (index, dir) in self.dirs.iter().enumerate() {
            dir.previous.has_old_marker.store(false, Ordering::Release);
            let text = format!("{}\n", run.marker(index, broker_epoch));
            let path = dir.held.path.join(RUN_MARKER);
            if self.disk.replace(&path, text.as_bytes()).is_err() {
                // The old marker would make a full disk look like a backup.
                let _ = remove_auxiliary(&*self.disk, &path);
            }

            let starts = dir.held.path.join(STARTS);
            let _ = remove_auxiliary(&*self.disk, &starts);
            // The next start may find the disk full.
            let _ = spare::reserve(&*self.disk, &starts);
        }
    }

    /// Adds to the run markers that the commit rule of `auto` applies. The caller has synced every record that it does not cover.
    pub fn mark_commit_rule(&self, run: &RunFacts, broker_epoch: i64) {
        for (index, dir) in self.dirs.iter().enumerate().filter(|(_, dir)| dir.health.failure().is_none()) {
            let text = format!("{} {COMMIT_RULE}\n", run.marker(index, broker_epoch));
            // After a failure the marker of the registration stays, which only claims less.
            let _ = self.disk.replace(&dir.held.path.join(RUN_MARKER), text.as_bytes());
        }
    }

    /// For when the previous process's marker would mislead the next one. If a log is created and the broker crashes
    /// before it registers, for example, that empty log must not pass for the previous one.
    pub(super) fn remove_old_marker(&self, dir: &OneDir) {
        if dir.previous.has_old_marker.swap(false, Ordering::AcqRel) {
            // A disk that fails here fails the writes that follow too.
            let _ = remove_run_marker(&*self.disk, &dir.held.path);
        }
    }

    /// How many logs have moved to another directory since startup.
    pub fn moves(&self) -> u64 {
        self.places.lock().moves
    }

    /// The state of a replica, for a report to the controller. Does not wait for the disk.
    pub fn local_log<T>(&self, replica: &Replica<T>, is_damaged: bool) -> LocalLog {
        // The role is read first: the log of a replica without a role does not change.
        let (leading_epoch, is_following) = (replica.leader_epoch(), replica.is_following());
        let position = replica.reader().filter(|_| !replica.is_offline()).map(|reader| {
            let (start_offset, end_offset) = (reader.log_start(), reader.log_end());
            let last_epoch = reader
                .epoch_of(Offset(end_offset.get() - 1))
                .or(reader.latest_epoch())
                .filter(|_| end_offset > Offset::ZERO);
            let previous_end = last_epoch.and_then(|epoch| reader.epoch_end_offset(LeaderEpoch(epoch.get() - 1)));
            let last_epoch_start = previous_end.map(|(_, end)| end);
            LogPosition {
                last_epoch: last_epoch.unwrap_or(LeaderEpoch::NONE),
                end_offset,
                start_offset,
                last_epoch_start,
            }
        });
        LocalLog {
            directory: position.and(self.directory_of(replica)),
            position,
            leading_epoch,
            is_following,
            is_damaged,
            restore_point: replica.reader().and_then(|reader| reader.restore_point()),
        }
    }
}

/// Without the marker, the next claim reports that the directory may have lost writes.
pub(super) fn remove_run_marker(disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
    let path = dir.join(RUN_MARKER);
    remove_auxiliary(disk, &path)?;
    Ok(disk.sync_dir(dir).map_err(|source| DiskError::new("remove", &path, source))?)
}

/// The epoch in `{"version":0,"brokerEpoch":7}`; `None` for -1, which a broker writes that never registered.
fn parse_clean_epoch(text: &str) -> Option<i64> {
    let (_, rest) = text.split_once("\"brokerEpoch\":")?;
    rest.split([',', '}']).next()?.trim().parse().ok().filter(|epoch| *epoch >= 0)
}

fn parse_marker(text: &str) -> Option<RunMarker> {
    let mut words = text.strip_prefix("0 ")?.split_ascii_whitespace();
    Some(RunMarker {
        broker_epoch: words.next()?.parse().ok()?,
        synced_every_write: words.next()?.parse().ok()?,
        file_id: words.next()?.parse().ok()?,
        mount_id: words.next().map(|id| id.parse().unwrap_or(u64::MAX)),
        has_commit_rule: words.next() == Some(COMMIT_RULE),
    })
}
