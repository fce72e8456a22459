//! The rounds of a broker's backup.
//!
//! Rounds begin at multiples of the interval on the wall clock, so that the brokers of a cluster cut their logs at
//! nearly the same time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;
use stream_disk::throttle::in_background;
use stream_store_logic::backup::{
    Action, Backup, BackupId, Blob, Cut, Limits, LogDamage, Manifest, PartitionId, Response, Tail, Writer,
};
use stream_types::WallMillis;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::pace::Pace;
use super::replay::TailCache;
use super::requests::Requests;
use super::status::Waiter;
use super::tail::Chain;
use super::{BackupStatus, Covered, read_blob};
use crate::{Store, StoreError, Task, backoff};

/// A round that omitted a partition is repeated early this many times: its leader was probably just elected.
const EARLY_RETRIES_MAX: u32 = 8;
/// Omissions are reported when they last this long (milliseconds).
const OMISSION_REPORTED_MS: i64 = 60_000;
/// The subject of failures that delay the deletion of tiered segments.
const OLDEST: &str = "the oldest metadata";
/// An idle continuous backup shows this often that it runs.
const HEARTBEAT_PERIOD: Duration = Duration::from_secs(5);

/// The keys `hanzo.backup.*` of a broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Schedule {
    /// Between two checkpoints.
    pub interval: Duration,
    /// Between two rounds of the tail, with a continuous backup.
    pub tail_interval: Option<Duration>,
    /// How long backups are kept.
    pub retention: Duration,
    /// In place of the usual size of the tail's objects.
    pub tail_object_bytes: Option<usize>,
    /// In place of the usual age at which an object with dead records is rewritten.
    pub rewrite_after: Option<Duration>,
}

/// What a cut is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// It includes the changes to undo.
    Checkpoint,
    /// A round of the tail.
    Tail,
}

/// What the task needs from the broker.
pub trait Host: Send + Sync + 'static {
    /// The wall clock.
    fn now(&self) -> WallMillis;

    /// This broker, in the current generation.
    fn writer(&self) -> Writer;

    /// The state to back up. Called on a thread that may block.
    fn cut(&self, scope: Scope) -> Result<Cut, String>;

    /// The last checkpoint's cut is stored. Called on a thread that may block.
    fn checkpoint_stored(&self, manifest: &Manifest);

    /// The partitions in the blob of a stored image. Called on a thread that may block.
    fn partitions_in(&self, blob: &[u8]) -> Result<BTreeSet<PartitionId>, String>;

    /// Starts the repair of these logs.
    fn report_damage(&self, damage: Vec<LogDamage>);

    /// Whether expired backups have to stay.
    fn is_deletion_suspended(&self) -> bool;

    /// Takes the blob of [`Backup::oldest_image`]. Called on a thread that may block.
    fn set_oldest_image(&self, blob: &[u8]) -> Result<(), String>;
}

/// The backups of one generation.
struct Rounds<'a, H> {
    store: &'a Store,
    status: &'a BackupStatus,
    host: &'a Arc<H>,
    writer: Writer,
    /// The oldest image that the host has.
    oldest_image: Option<Blob>,
    tail: Option<Arc<Mutex<Tail>>>,
    requests: Requests<H>,
    pace: Pace,
}

enum Outcome {
    Complete,
    Omitted(String),
    Failed(String),
}

/// How often a broker with this interval of checkpoints shows that it runs.
pub fn period(interval: Duration, is_continuous: bool) -> Duration {
    if is_continuous { interval.min(HEARTBEAT_PERIOD) } else { interval }
}

/// Backs up until it is dropped. `random` should differ between processes.
pub async fn run(store: Store, status: BackupStatus, host: impl Host, schedule: Schedule, random: u64) {
    let store = &store;
    let status = &status;
    let host = &Arc::new(host);

    let millis = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
    let period = period(schedule.interval, schedule.tail_interval.is_some());
    let mut limits = Limits::broker(millis(schedule.retention), millis(period).unsigned_abs());
    limits.tail_object_bytes = schedule.tail_object_bytes.unwrap_or(limits.tail_object_bytes);
    limits.rewrite_after_ms = schedule.rewrite_after.map_or(limits.rewrite_after_ms, millis);

    status.0.lock().started_at = Some(host.now());
    let mut id = BackupId::default();
    loop {
        let writer = host.writer();
        // A later chain follows a takeover, or one that another process has written to. Leader epochs prove nothing
        // about those.
        let resumes = id == BackupId::default();

        // Other low bits than the ids of this process's backups.
        id = id.next(host.now(), !(random as u16));
        let tail = Tail::new(writer, id, limits).with_buffers(store.buffers().clone());
        let tail = if schedule.tail_interval.is_some() { Some(Arc::new(Mutex::new(tail))) } else { None };
        let backup = Backup::new(writer, limits, random).with_buffers(store.buffers().clone());

        let requests = Requests::new(store, status, host, writer, tail.is_some());
        let pace = Pace::new(schedule.interval);
        let rounds = Rounds { store, status, host, writer, oldest_image: None, tail: tail.clone(), requests, pace };
        let checkpoints = Box::pin(rounds.run(backup, millis(schedule.interval).max(1), resumes));

        let continuous = Box::pin(async {
            let Some((tail, interval)) = tail.zip(schedule.tail_interval) else { return std::future::pending().await };
            let progress = Mutex::new((1, None));
            let has_heartbeat_failed = AtomicBool::new(false);
            let chain = Chain { store, status, host, writer, id, tail, progress, has_heartbeat_failed };
            tokio::select! {
                ended = chain.run(interval) => ended,
                ended = chain.beat(period) => ended,
            }
        });

        // The checkpoints name the chain, so when either ends, both begin again with a new one.
        let has_chain_ended = tokio::select! {
            _ = checkpoints => false,
            ended = continuous => ended.is_some(),
        };

        // Neither a takeover nor the end of the chain: the runtime is shutting down.
        if host.writer() == writer && !has_chain_ended {
            return;
        }
    }
}

impl<H: Host> Rounds<'_, H> {
    /// Ends after a takeover, or with the runtime.
    async fn run(mut self, mut backup: Backup, interval_ms: i64, mut resumes: bool) -> Option<()> {
        let Rounds { store, status, host, .. } = self;
        let mut complete_at = host.now();
        let mut incomplete_rounds = 0;
        let mut is_scheduled = false;

        loop {
            if incomplete_rounds == 0 {
                store.set_pending_since(Task::Backup, Some(host.now()));
            }

            store.retry(Task::Backup, "", || store.check_owner()).await;
            status.delay_ended().await;
            if !self.is_current() {
                return None;
            }

            // After the delay, in which a volume that went back gives up the claim.
            if std::mem::take(&mut resumes) {
                backup = Box::pin(self.resume(backup)).await?;
            }

            let began = host.now();
            let outcome;
            (backup, outcome) = self.checkpoint(backup, is_scheduled).await?;
            let was_paced = self.pace.end(matches!(outcome, Outcome::Complete));

            status.report_damage(store);
            match self.pass_oldest_image(backup.oldest_image()).await {
                Ok(()) => store.succeeded(Task::Backup, OLDEST),
                Err(error) => store.failed(Task::Backup, OLDEST, &error),
            }

            let now = host.now();
            if matches!(outcome, Outcome::Complete) {
                complete_at = now;
                incomplete_rounds = 0;
            } else {
                incomplete_rounds += 1;
            }

            self.report(outcome, was_paced, now.0.saturating_sub(complete_at.0));

            // The wait is at most one interval, also if the wall clock was set back.
            let due = (began.0 - began.0.rem_euclid(interval_ms)).saturating_add(interval_ms);
            let mut wait = Duration::from_millis(due.saturating_sub(now.0).clamp(0, interval_ms).unsigned_abs());
            if (1..=EARLY_RETRIES_MAX).contains(&incomplete_rounds) {
                wait = wait.min(backoff(incomplete_rounds));
            }
            is_scheduled = tokio::select! {
                () = sleep(wait) => incomplete_rounds == 0,
                () = status.1.notified() => false,
            };
        }
    }

    /// Updates the store's status. `incomplete_ms` is the time since the last complete checkpoint.
    fn report(&self, outcome: Outcome, was_paced: bool, incomplete_ms: i64) {
        match outcome {
            Outcome::Complete => self.store.succeeded(Task::Backup, "this broker"),
            // The log may have changed only because the checkpoint was slow. The retry is not.
            Outcome::Omitted(_) if was_paced => {}
            Outcome::Omitted(_) if incomplete_ms < OMISSION_REPORTED_MS => {}
            Outcome::Omitted(reason) | Outcome::Failed(reason) => {
                self.store.failed(Task::Backup, "this broker", &StoreError::Other(reason));
            }
        }
    }

    /// Takes a cut, and stores it. With `is_scheduled`, only the clock has asked for that.
    async fn checkpoint(&mut self, mut backup: Backup, is_scheduled: bool) -> Option<(Backup, Outcome)> {
        let status = self.status;

        // Taken before the cut, so that the backup includes all that was committed when they requested it.
        let waiters = std::mem::take(&mut status.0.lock().waiters);
        let began = Instant::now();

        let host = Arc::clone(self.host);
        let tail = self.tail.clone();

        let cut = match spawn_blocking(move || cut(&*host, tail.as_deref())).await.ok()? {
            Ok(cut) => cut,
            Err(reason) => return Some((backup, Outcome::Failed(reason))),
        };

        for key in status.0.lock().damaged.keys() {
            backup.note_damaged(*key);
        }
        if std::mem::take(&mut status.0.lock().is_listing_due) {
            backup.find_missing();
        }

        let tail_bytes = std::mem::take(&mut status.0.lock().tail_bytes);
        if is_scheduled && waiters.is_empty() && cut.is_in_tail() {
            // Until then the checkpoint is not late.
            let spread_ms = self.pace.begin(began, tail_bytes).as_millis() as i64;
            self.store.set_pending_since(Task::Backup, Some(WallMillis(cut.time().0.saturating_add(spread_ms))));
        }

        let covered = Covered { until: began, others: cut.uncovered().into() };
        backup.begin(cut);
        self.round(backup, waiters, covered).await
    }

    fn is_current(&self) -> bool {
        self.host.writer() == self.writer
    }

    /// Stores an anchor if the previous backup allows it. Otherwise the chain counts from the first checkpoint on.
    async fn resume(&mut self, backup: Backup) -> Option<Backup> {
        let Some(tail) = self.tail.clone() else { return Some(backup) };
        let (mut backup, _) = self.send_requests(backup).await?;
        let Some(previous) = backup.resumable().cloned() else { return Some(backup) };

        let replayed = replay(&self.store.with_retries(), previous).await;
        let host = Arc::clone(self.host);
        let chain = tail.lock().chain();

        let begin = move |backup: &mut Backup| {
            let (replayed, image) = replayed.map_err(|error| error.to_string())?;
            let partitions = host.partitions_in(&image)?;
            if !backup.begin_anchor(replayed, chain, &host.cut(Scope::Tail)?) {
                return Err("it has gaps, too many pieces, or later metadata than this broker".to_owned());
            }
            Ok(partitions)
        };

        let (begun, backup) = spawn_blocking(move || (begin(&mut backup), backup)).await.ok()?;
        let partitions = match begun {
            Ok(partitions) => partitions,
            Err(reason) => {
                tracing::info!(
                    "new records wait for a checkpoint, because the last backup cannot be continued: {reason}"
                );
                return Some(backup);
            }
        };

        // The tail vouches for its rounds from `resume` on, so the anchor is stored first.
        let (backup, _) = self.send_requests(backup).await?;
        let anchor = Arc::new(backup.newest().expect("the anchor is stored").clone());
        self.status.0.lock().newest = Some(Arc::clone(&anchor));
        spawn_blocking(move || tail.lock().resume(&anchor, partitions)).await.ok()?;
        Some(backup)
    }

    /// Sends the machine's requests, and returns its first other action.
    async fn send_requests(&mut self, mut backup: Backup) -> Option<(Backup, Action)> {
        let mut failures = 0;
        loop {
            let action;
            (action, backup) = spawn_blocking(move || (in_background(|| backup.poll()), backup)).await.ok()?;
            self.host.report_damage(backup.take_damage());
            let Action::Request(request) = action else { return Some((backup, action)) };

            self.pace.admit(&request, self.status).await;
            let response = self.requests.send(request).await;
            if !self.is_current() {
                return None;
            }

            failures = if response == Response::Failed { failures + 1 } else { 0 };
            if failures > 0 {
                sleep(backoff(failures)).await;
            }
            backup.respond(response);

            let mut state = self.status.0.lock();
            // That of an earlier process, once it is loaded.
            if state.completed == 0 {
                state.completed_at = backup.completed_at();
            }
        }
    }

    /// Runs a checkpoint to its end. The waiters get their response when it is stored, before the deletions.
    async fn round(
        &mut self,
        mut backup: Backup,
        mut waiters: Vec<Waiter>,
        covered: Covered,
    ) -> Option<(Backup, Outcome)> {
        let mut outcome = Outcome::Complete;
        loop {
            let action;
            (backup, action) = Box::pin(self.send_requests(backup)).await?;
            match action {
                Action::Request(_) => unreachable!("all requests are sent"),
                Action::Completed { time, omitted } => {
                    let newest = Arc::new(backup.newest().expect("a backup is complete").clone());
                    let host = Arc::clone(self.host);
                    let tail = self.tail.clone();
                    let manifest = Arc::clone(&newest);
                    let note = move || {
                        if let Some(tail) = &tail {
                            tail.lock().complete_checkpoint(&manifest);
                        }
                        host.checkpoint_stored(&manifest);
                    };
                    spawn_blocking(note).await.ok()?;

                    // The previous one, whose objects this backup reuses.
                    self.status.check_newest(self.store).await;
                    if omitted.is_none() {
                        self.status.note_covered(covered.clone(), true);
                    }

                    let mut state = self.status.0.lock();
                    state.checkpoint_bytes = 0;
                    state.completed += 1;
                    state.newest = Some(newest);
                    state.interrupted.clone_from(backup.interrupted());

                    // A waiter may have given up.
                    for waiter in waiters.drain(..) {
                        let _ = waiter.send(omitted.clone().map_or(Ok(time), Err));
                    }

                    match omitted {
                        Some(reason) => outcome = Outcome::Omitted(reason),
                        None => {
                            state.completed_at = Some(time);
                            self.store.set_pending_since(Task::Backup, None);
                        }
                    }
                }
                Action::Done => {
                    if !self.requests.finish_deletions().await {
                        backup.sweep_soon();
                    }
                    return Some((backup, outcome));
                }
            }
        }
    }

    async fn pass_oldest_image(&mut self, oldest: Option<Blob>) -> Result<(), StoreError> {
        let Some(blob) = oldest else { return Ok(()) };
        if oldest == self.oldest_image {
            return Ok(());
        }

        let bytes = read_blob(self.store, self.writer, &blob).await?;
        let host = Arc::clone(self.host);
        if let Ok(Err(reason)) = spawn_blocking(move || host.set_oldest_image(&bytes)).await {
            return Err(StoreError::damaged(blob.key(self.writer), reason));
        }

        // Set last, so that the next round retries after a failure.
        self.oldest_image = oldest;
        Ok(())
    }
}

/// Applies its whole tail to a manifest, and reads the image of the result. Of the tail it reads only the headers.
async fn replay(store: &Store, mut manifest: Manifest) -> Result<(Manifest, bytes::Bytes), StoreError> {
    let replayed = Box::pin(TailCache::skipping_damaged().replay(store, &mut manifest, None)).await?;
    if let Some(damage) = replayed.damage {
        return Err(damage);
    }

    manifest.time = manifest.time.max(replayed.complete_at.unwrap_or(manifest.time));
    let image = read_blob(store, manifest.writer, &manifest.image).await?;
    Ok((manifest, image))
}

/// Under the tail's lock, so that the checkpoint knows which objects of the chain come after it.
fn cut(host: &impl Host, tail: Option<&Mutex<Tail>>) -> Result<Cut, String> {
    let mut tail = tail.map(Mutex::lock);
    let mut cut = host.cut(Scope::Checkpoint)?;
    if let Some(tail) = &mut tail {
        tail.begin_checkpoint(&mut cut);
    }
    Ok(cut)
}
