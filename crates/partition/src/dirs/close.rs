//! Clean shutdown of the log directories.

use stream_log::parallel::{Threads, try_map};
use stream_log::{DiskError, Log, LogError, SyncWork, log_dir};

use super::{LOGS_WORTH_A_VOLUME_SYNC, LogDirs, OneDir};
use crate::Replica;

impl LogDirs {
    /// Closes every log, writes the checkpoints and marks the directories as shut down cleanly. Gives back why some are not, for
    /// people: the next start checks their logs.
    ///
    /// # Errors
    /// When the disk refuses; the next start then recovers.
    pub fn close<T>(
        &self,
        partitions: &[&Replica<T>],
        broker_epoch: i64,
        threads: Threads<'_>,
    ) -> Result<Vec<LogError>, LogError> {
        let (mut unclean, mut reasons) = (Vec::new(), Vec::new());
        let mut logs: Vec<Vec<Log>> = self.dirs.iter().map(|_| Vec::new()).collect();
        for partition in partitions {
            // From here on it does not move to another directory.
            let log = partition.take_log();
            let Some(dir) = self.index_of(&partition.id, partition.topic_id) else { continue };
            match log {
                Some(log) => logs[dir].push(log),
                None => unclean.push(dir),
            }
        }
        for (index, logs) in logs.into_iter().enumerate() {
            let closed = close_all(&self.dirs[index], logs, threads);
            let is_usable = closed.as_ref().err().is_none_or(LogError::is_no_space);
            let are_logs_closed = closed.is_ok() && !unclean.contains(&index);
            let removed = if is_usable { self.dirs[index].journal.close(are_logs_closed) } else { Ok(()) };
            match closed.and(removed) {
                Err(error) if error.is_no_space() || self.dirs[index].health.failure().is_some() => {
                    reasons.push(error);
                    unclean.push(index);
                }
                result => result?,
            }
        }
        match self.finish(partitions, broker_epoch, &unclean) {
            Err(error) if error.is_no_space() => reasons.push(error),
            result => result?,
        }
        Ok(reasons)
    }

    /// Puts back the marks of a clean shutdown, for a process that ends before it has opened any log.
    ///
    /// # Errors
    /// When the disk refuses; the next start then recovers.
    pub fn leave_unopened(&self) -> Result<(), LogError> {
        for dir in self.dirs.iter().filter(|dir| dir.clean) {
            log_dir::write_clean_shutdown(&*self.disk, &dir.held.path, dir.previous.clean_epoch.unwrap_or(-1))?;
        }
        Ok(())
    }

    fn finish<T>(&self, partitions: &[&Replica<T>], broker_epoch: i64, unclean: &[usize]) -> Result<(), LogError> {
        match self.write_checkpoints(partitions.iter().copied()) {
            // Those that are well have been written.
            Err(LogError::Offline { .. }) => {}
            result => result?,
        }
        for (index, dir) in self.dirs.iter().enumerate() {
            // What could not be opened or closed must be examined again, not trusted.
            if !unclean.contains(&index) && dir.health.failure().is_none() {
                log_dir::write_clean_shutdown(&*self.disk, &dir.held.path, broker_epoch)?;
            }
        }
        Ok(())
    }
}

/// Closes the logs of one directory durably.
pub(super) fn close_all(dir: &OneDir, logs: Vec<Log>, threads: Threads<'_>) -> Result<(), LogError> {
    if logs.len() < LOGS_WORTH_A_VOLUME_SYNC || !dir.volume.is_reliable() {
        return try_map(threads, logs, Log::close).map(drop);
    }

    let closed = try_map(threads, logs, |log| {
        let reader = log.reader();
        log.close_unsynced().map(|(end, work)| (reader, end, work))
    })?;

    let works = closed.iter().filter_map(|(_, _, work)| work.as_ref());
    let synced = SyncWork::run_together(works, &*dir.volume, threads);
    synced.map_err(|source| DiskError::new("sync", &dir.held.path, source))?;
    for (reader, end, _) in &closed {
        reader.note_synced(*end);
    }
    Ok(())
}
