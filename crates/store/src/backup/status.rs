//! What the rest of the broker knows about its backups, and its requests for one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use stream_store_logic::backup::{Key, Manifest, PartitionId};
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
    covered: Option<Covered>,
    /// Since when the store is known to have lost a backup, until a later one is complete.
    lost_at: Option<Instant>,
    /// The next round has to find out what else is lost.
    pub(super) is_listing_due: bool,
    /// What the running checkpoint has uploaded or copied.
    pub(super) checkpoint_bytes: u64,
    /// What the tail has uploaded since the last checkpoint began.
    pub(super) tail_bytes: u64,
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

/// What this process has stored. It knows nothing of the backups of other brokers and earlier processes.
#[derive(Clone, Debug)]
pub struct Covered {
    /// A restore has every record that was committed before this.
    pub(super) until: Instant,
    /// Except in these partitions, which the broker did not back up then. In order.
    pub(super) others: Arc<[PartitionId]>,
}

impl Covered {
    /// At most the age of the oldest committed record that a restore would lack.
    ///
    /// It grows by itself, so an upload that has stopped for whatever reason cannot look healthy.
    pub fn lag(&self) -> Duration {
        self.until.elapsed()
    }

    /// Whether that holds for this partition. It does for one that was created since.
    pub fn includes(&self, partition: PartitionId) -> bool {
        self.others.binary_search(&partition).is_err()
    }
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

    /// Returns when the result of [`BackupStatus::delay`] has ended.
    pub async fn delay_ended(&self) {
        drop(self.2.lock().await);
    }

    /// Takes a complete round of the tail, or a complete checkpoint. Only the latter uploads what the store has lost.
    pub(super) fn note_covered(&self, covered: Covered, is_checkpoint: bool) {
        let mut state = self.0.lock();
        state.lost_at.take_if(|lost_at| is_checkpoint && *lost_at < covered.until);
        if state.lost_at.is_none() && state.covered.as_ref().is_none_or(|known| known.until <= covered.until) {
            state.covered = Some(covered);
        }
    }

    /// `None` until this process has stored a complete backup.
    pub fn covered(&self) -> Option<Covered> {
        self.0.lock().covered.clone()
    }

    /// What the running checkpoint has stored so far.
    pub fn checkpoint_bytes(&self) -> u64 {
        self.0.lock().checkpoint_bytes
    }

    /// Starts a new backup if the last one is gone, as after the bucket was emptied. The tail would build on nothing.
    pub(super) async fn check_newest(&self, store: &Store) {
        let key = || self.newest().map(|newest| Key::Manifest(newest.writer, newest.id));
        let Some(checked) = key().filter(|_| self.0.lock().lost_at.is_none()) else { return };
        // Other errors are reported where an upload meets them. An older manifest may have expired during the request.
        let is_gone = matches!(store.size(&checked.to_string()).await, Err(StoreError::NotFound { .. }));
        if is_gone && key() == Some(checked) {
            tracing::warn!(
                "the object store has lost the backup {checked}; whatever else is missing is uploaded again"
            );
            self.note_lost();
        }
    }

    /// Nothing counts as stored until a checkpoint has listed the store, and has uploaded what is missing.
    pub(super) fn note_lost(&self) {
        let mut state = self.0.lock();
        (state.covered, state.lost_at, state.is_listing_due) = (None, Some(Instant::now()), true);
        self.begin_soon();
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
