//! The rounds of a broker's backup.
//!
//! Rounds begin at multiples of the interval on the wall clock, so that the brokers of a cluster cut their logs at nearly the same time.

use std::sync::Arc;
use std::time::Duration;

use stream_remote::backup::{Action, Backup, Blob, Cut, Limits, Request, Response, Writer};
use stream_types::WallMillis;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::status::Waiter;
use super::{BackupStatus, read_blob};
use crate::{Store, StoreError, Task, backoff};

/// A round that omitted a partition is repeated early this many times: its leader was probably just elected.
const EARLY_RETRIES_MAX: u32 = 8;
/// Omissions are reported when they last this long (milliseconds).
const OMISSION_REPORTED_MS: i64 = 60_000;
/// The subject of failures that delay the deletion of tiered segments.
const OLDEST: &str = "the oldest metadata";

/// What the task needs from the broker.
pub trait Host: Send + Sync + 'static {
    /// The wall clock.
    fn now(&self) -> WallMillis;

    /// This broker, in the current generation.
    fn writer(&self) -> Writer;

    /// The state to back up. Called on a thread that may block.
    fn cut(&self) -> Result<Cut, String>;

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
}

enum Outcome {
    Complete,
    Omitted(String),
    Failed(String),
}

/// Backs up every `interval`, until it is dropped. `random` should differ between processes.
pub async fn run(store: Store, status: BackupStatus, host: impl Host, limits: Limits, interval: Duration, random: u64) {
    let host = Arc::new(host);
    let interval_ms = i64::try_from(interval.as_millis()).unwrap_or(i64::MAX).max(1);
    status.0.lock().started_at = Some(host.now());
    loop {
        let writer = host.writer();
        let rounds = Rounds { store: &store, status: &status, host: &host, writer, oldest_image: None };
        rounds.run(Backup::new(writer, limits, random), interval_ms).await;
        if host.writer() == writer {
            return;
        }
    }
}

impl<H: Host> Rounds<'_, H> {
    /// Ends after a takeover, or with the runtime.
    async fn run(mut self, mut backup: Backup, interval_ms: i64) -> Option<()> {
        let Rounds { store, status, host, .. } = self;
        let (mut complete_at, mut incomplete_rounds) = (host.now(), 0);
        loop {
            if incomplete_rounds == 0 {
                store.set_pending_since(Task::Backup, Some(host.now()));
            }
            store.retry(Task::Backup, "", || store.check_owner()).await;
            self.is_current().then_some(())?;
            let waiters = std::mem::take(&mut status.0.lock().waiters);
            let (began, source) = (host.now(), Arc::clone(host));
            let outcome;
            (backup, outcome) = match spawn_blocking(move || source.cut()).await.ok()? {
                Ok(cut) => {
                    status.0.lock().damaged.keys().for_each(|key| backup.note_damaged(*key));
                    backup.begin(cut);
                    self.round(backup, waiters).await?
                }
                Err(reason) => (backup, Outcome::Failed(reason)),
            };
            status.report_damage(store);
            match self.pass_oldest_image(backup.oldest_image()).await {
                Ok(()) => store.succeeded(Task::Backup, OLDEST),
                Err(error) => store.failed(Task::Backup, OLDEST, &error),
            }
            let now = host.now();
            (complete_at, incomplete_rounds) = match outcome {
                Outcome::Complete => (now, 0),
                _ => (complete_at, incomplete_rounds + 1),
            };
            match outcome {
                Outcome::Complete => store.succeeded(Task::Backup, "this broker"),
                Outcome::Omitted(_) if now.0.saturating_sub(complete_at.0) < OMISSION_REPORTED_MS => {}
                Outcome::Omitted(reason) | Outcome::Failed(reason) => {
                    store.failed(Task::Backup, "this broker", &StoreError::Other(reason));
                }
            }
            let due = (began.0 - began.0.rem_euclid(interval_ms)).saturating_add(interval_ms);
            let wait = Duration::from_millis(due.saturating_sub(now.0).clamp(0, interval_ms).unsigned_abs());
            let is_early = (1..=EARLY_RETRIES_MAX).contains(&incomplete_rounds);
            tokio::select! {
                () = sleep(if is_early { wait.min(backoff(incomplete_rounds)) } else { wait }) => {}
                () = status.1.notified() => {}
            }
        }
    }

    fn is_current(&self) -> bool {
        self.host.writer() == self.writer
    }

    async fn round(&self, mut backup: Backup, mut waiters: Vec<Waiter>) -> Option<(Backup, Outcome)> {
        let (mut outcome, mut failures) = (Outcome::Complete, 0);
        loop {
            let action;
            (action, backup) = spawn_blocking(move || (backup.poll(), backup)).await.ok()?;
            match action {
                Action::Request(request) => {
                    let response = self.send(request).await;
                    self.is_current().then_some(())?;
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
                Action::Completed { time, omitted } => {
                    let mut state = self.status.0.lock();
                    state.completed += 1;
                    state.newest = backup.newest().cloned().map(Arc::new);
                    state.interrupted.clone_from(backup.interrupted());
                    // A waiter may have given up.
                    waiters.drain(..).for_each(|waiter| drop(waiter.send(omitted.clone().map_or(Ok(time), Err))));
                    match omitted {
                        Some(reason) => outcome = Outcome::Omitted(reason),
                        None => {
                            state.completed_at = Some(time);
                            self.store.set_pending_since(Task::Backup, None);
                        }
                    }
                }
                Action::Done => return Some((backup, outcome)),
            }
        }
    }

    async fn pass_oldest_image(&mut self, oldest: Option<Blob>) -> Result<(), StoreError> {
        let Some(blob) = oldest.filter(|_| oldest != self.oldest_image) else { return Ok(()) };
        let (bytes, host) = (read_blob(self.store, self.writer, &blob).await?, Arc::clone(self.host));
        if let Ok(Err(reason)) = spawn_blocking(move || host.set_oldest_image(&bytes)).await {
            return Err(StoreError::damaged(blob.key(self.writer), reason));
        }
        self.oldest_image = oldest;
        Ok(())
    }

    async fn send(&self, request: Request) -> Response {
        // A failure to delete must stay visible while uploads succeed.
        let subject = if matches!(request, Request::Delete(_)) { "old objects" } else { "" };
        match Box::pin(self.attempt(request)).await {
            Ok(response) => {
                self.store.succeeded(Task::Backup, subject);
                response
            }
            Err(error) => {
                self.store.failed(Task::Backup, subject, &error);
                Response::Failed
            }
        }
    }

    /// The owner is checked before every write, because a round can outlast a restore or a takeover.
    async fn attempt(&self, request: Request) -> Result<Response, StoreError> {
        let store = self.store;
        match &request {
            Request::Put(key, _) => match store.check_write(key).await {
                // A cluster that has lost its quorum needs its backups most.
                Err(StoreError::NoController) => store.check_owner().await?,
                checked => checked?,
            },
            Request::Delete(_) => store.check_owner().await?,
            Request::Get(_) | Request::List(_) => {}
        }
        match request {
            _ if !self.is_current() => Ok(Response::Failed),
            Request::Get(key) => match store.get(&key).await {
                Ok(bytes) => Ok(Response::Object(Some(bytes))),
                Err(error) if error.is_damage() => Ok(Response::Object(None)),
                Err(error) => Err(error),
            },
            Request::List(directory) => store.keys(&directory).await.map(Response::Keys),
            Request::Put(key, bytes) => {
                let size = bytes.len() as u64;
                store.put(&key, bytes).await?;
                let mut state = self.status.0.lock();
                (state.uploaded_bytes, state.uploaded_at) = (state.uploaded_bytes + size, Some(Instant::now()));
                Ok(Response::Done)
            }
            // A later sweep finds the object again.
            Request::Delete(_) if self.host.is_deletion_suspended() => Ok(Response::Done),
            Request::Delete(key) => store.delete(&key).await.map(|()| Response::Done),
        }
    }
}
