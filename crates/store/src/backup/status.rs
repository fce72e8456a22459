//! What the rest of the broker knows about its backups, and its requests for one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_remote::backup::{Coverage, Key, Manifest, PartitionId};
use stream_types::WallMillis;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::{Store, StoreError, Task};

/// Compaction waits no longer for a backup that makes no progress.
const STALLED: Duration = Duration::from_secs(120);

/// Gets the time of a backup, or why it is incomplete.
pub(super) type Waiter = oneshot::Sender<Result<WallMillis, String>>;

/// Clones share it.
#[derive(Clone, Debug, Default)]
pub struct BackupStatus(pub(super) Arc<Mutex<State>>, pub(super) Arc<Notify>, pub(super) Arc<tokio::sync::Mutex<()>>);

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) started_at: Option<WallMillis>,
    pub(super) completed_at: Option<WallMillis>,
    /// With a continuous backup: when this process cut its last complete checkpoint, and up to when a restore has every record.
    pub(super) checkpoint_cut: Option<Instant>,
    pub(super) covered_until: Option<Instant>,
    pub(super) completed: u64,
    pub(super) uploaded_bytes: u64,
    pub(super) uploaded_at: Option<Instant>,
    pub(super) interrupted: BTreeSet<PartitionId>,
    pub(super) newest: Option<Arc<Manifest>>,
    /// What the scrub has found, until the newest backup does without it.
    pub(super) damaged: BTreeMap<Key, StoreError>,
    /// For the next round.
    pub(super) waiters: Vec<Waiter>,
}

impl BackupStatus {
    /// Waits for a backup that begins after this call, and as soon as possible. Returns its time, or why it is incomplete.
    pub async fn request(&self) -> Result<WallMillis, String> {
        let (waiter, result) = oneshot::channel();
        {
            let waiters = &mut self.0.lock().waiters;
            waiters.retain(|waiter| !waiter.is_closed());
            waiters.push(waiter);
        }
        self.1.notify_one();
        result.await.unwrap_or_else(|_| Err("the backup was interrupted".to_owned()))
    }

    /// No backup begins while the result lives. Call it before the task starts: its first checkpoint supersedes what is stored.
    pub fn delay(&self) -> impl Send + use<> {
        Arc::clone(&self.2).try_lock_owned().expect("the task has not started")
    }

    /// Has a backup begin as soon as possible.
    pub fn begin_soon(&self) {
        self.1.notify_one();
    }

    /// Takes the outcome of a round of the tail that `began` then.
    pub(super) fn note_round(&self, began: Instant, coverage: Coverage) {
        let mut state = self.0.lock();
        match coverage {
            Coverage::Complete => state.covered_until = state.covered_until.max(Some(began)),
            Coverage::Unchanged => {}
            // All brokers cut their checkpoints at the same times, so a former leader's is as old as this broker's.
            Coverage::Checkpoints { is_due } => {
                state.covered_until = state.checkpoint_cut;
                is_due.then(|| self.begin_soon());
            }
        }
    }

    /// At most the age of the oldest committed record that a restore would lack. `None` until the store has shown a backup.
    ///
    /// It grows by itself, so an upload that has stopped for whatever reason cannot look healthy.
    pub fn lag(&self, now: WallMillis) -> Option<Duration> {
        let state = self.0.lock();
        let of_earlier_process =
            || Duration::from_millis(u64::try_from(now.0.saturating_sub(state.completed_at?.0)).ok()?).into();
        state.covered_until.map(|until| until.elapsed()).or_else(of_earlier_process)
    }

    /// The manifest of this process's last backup.
    pub(crate) fn newest(&self) -> Option<Arc<Manifest>> {
        self.0.lock().newest.clone()
    }

    /// Starts a round that does not reuse this object.
    pub(crate) fn replace_damaged(&self, key: Key, error: StoreError) {
        if self.0.lock().damaged.insert(key, error).is_none() {
            self.1.notify_one();
        }
    }

    /// Keeps a problem in the store's status while the newest backup needs a damaged object.
    pub(crate) fn report_damage(&self, store: &Store) {
        const SUBJECT: &str = "the newest backup";
        // Reported under the lock, so that a stale failure cannot follow the success.
        let state = &mut *self.0.lock();
        if state.damaged.is_empty() {
            return;
        }
        let needed = state.newest.as_ref().map(|newest| newest.keys()).unwrap_or_default();
        for (key, _) in state.damaged.extract_if(.., |key, _| !needed.contains(key)) {
            tracing::info!("a new backup has replaced the object {key}; earlier backups that need it stay damaged");
        }
        match state.damaged.values().next() {
            Some(error) => store.failed(Task::Scrub, SUBJECT, error),
            None => store.succeeded(Task::Scrub, SUBJECT),
        }
    }

    /// Whether compaction should leave the partition alone, because it has kept it out of a backup.
    pub fn delays_compaction(&self, partition: PartitionId) -> bool {
        let state = self.0.lock();
        state.interrupted.contains(&partition) && state.uploaded_at.is_some_and(|at| at.elapsed() < STALLED)
    }

    /// The time of the last backup that has every partition which this broker leads. It may be that of an earlier process.
    pub fn completed_at(&self) -> Option<WallMillis> {
        self.0.lock().completed_at
    }

    /// The milliseconds since then, or since the start if no backup is known. `None` if backups do not run.
    pub fn age_ms(&self, now: WallMillis) -> Option<i64> {
        let state = self.0.lock();
        Some(now.0.saturating_sub(state.completed_at.or(state.started_at)?.0).max(0))
    }

    /// How often this process has stored its metadata image, or found it stored.
    pub fn completed(&self) -> u64 {
        self.0.lock().completed
    }

    /// The size of all objects that this process has written.
    pub fn uploaded_bytes(&self) -> u64 {
        self.0.lock().uploaded_bytes
    }
}
