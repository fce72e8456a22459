//! Checkpoints the log starts that a leader's responses have moved. A Fetch reports only a checkpointed one, and DeleteRecords waits
//! for that report.
//!
//! The write runs beside the fetcher, so that a slow disk here delays no commit. One is in flight at a time, for all that are due.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stream_log::LogError;
use tokio::task::JoinHandle;

use super::Key;
use crate::storage::partitions::{LogDirs, Partition};

#[derive(Debug)]
pub(super) struct LogStartSaver {
    log_dirs: Arc<LogDirs>,
    due: BTreeMap<Key, Arc<Partition>>,
    saving: Option<JoinHandle<Vec<(Key, Saved)>>>,
}

/// How the write of one partition's log start has ended.
#[derive(Debug, Clone, Copy)]
pub(super) enum Saved {
    Done,
    Failed,
}

impl LogStartSaver {
    pub(super) fn new(log_dirs: Arc<LogDirs>) -> LogStartSaver {
        LogStartSaver { log_dirs, due: BTreeMap::new(), saving: None }
    }

    pub(super) fn add(&mut self, key: Key, partition: &Arc<Partition>) {
        self.due.insert(key, Arc::clone(partition));
    }

    /// Starts a write if one is due, and waits up to `wait` for it. Returns the partitions of a write that has ended.
    pub(super) async fn poll(&mut self, wait: Duration) -> Vec<(Key, Saved)> {
        self.start_due();
        let Some(saving) = &mut self.saving else { return Vec::new() };
        if wait.is_zero() && !saving.is_finished() {
            return Vec::new();
        }
        let Ok(ended) = tokio::time::timeout(wait, saving).await else { return Vec::new() };

        self.saving = None;
        // The thread ends early only with the runtime.
        ended.unwrap_or_default()
    }

    /// Waits for the write in flight, so that the logs can be closed.
    pub(super) async fn finish(self) {
        if let Some(saving) = self.saving {
            let _ = saving.await;
        }
    }

    fn start_due(&mut self) {
        if self.saving.is_some() {
            return;
        }

        // The last write may have covered them.
        let mut partitions = std::mem::take(&mut self.due);
        partitions.retain(|_, partition| partition.has_unsaved_log_start());
        if partitions.is_empty() {
            return;
        }

        let log_dirs = Arc::clone(&self.log_dirs);
        self.saving = Some(tokio::task::spawn_blocking(move || save(&log_dirs, &partitions)));
    }
}

fn save(log_dirs: &LogDirs, partitions: &BTreeMap<Key, Arc<Partition>>) -> Vec<(Key, Saved)> {
    let result = log_dirs.save_log_starts(partitions.values().map(|partition| &***partition));

    // A directory that is full or offline is reported elsewhere.
    if let Err(error) = &result
        && !error.is_no_space()
        && !matches!(error, LogError::Offline { .. })
    {
        tracing::error!("cannot checkpoint the log start offsets of followers: {error}");
    }

    // A log start that has moved again during the write is no failure: it is due for the next.
    let outcome = |partition: &Partition| {
        if result.is_err() && partition.has_unsaved_log_start() { Saved::Failed } else { Saved::Done }
    };
    partitions.iter().map(|(key, partition)| (*key, outcome(partition))).collect()
}
