//! The rounds of a broker's backup.
//!
//! Rounds begin at multiples of the interval on the wall clock, so that the brokers of a cluster cut their logs at nearly the same time.

use std::sync::Arc;
use std::time::Duration;

use stream_remote::backup::{Action, Backup, Cut, Request, Response};
use stream_types::WallMillis;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::BackupStatus;
use crate::{Store, StoreError, Task, backoff};

/// A round that omitted a partition is repeated early this many times: its leader was probably just elected.
const EARLY_RETRIES_MAX: u32 = 8;
/// Omissions are reported when they last this long (milliseconds).
const OMISSION_REPORTED_MS: i64 = 60_000;
const OTHER_CLUSTER: &str = "the object store has the backups of an earlier cluster with the same id, so this one writes none: \
                             run `hanzo-stream restore` on an empty directory, or set another hanzo.store.url";

/// What the task needs from the broker.
pub trait Host: Send + Sync + 'static {
    /// The wall clock.
    fn now(&self) -> WallMillis;

    /// The state to back up. Called on a thread that may block.
    fn cut(&self) -> Result<Cut, String>;
}

/// Backs up every `interval`, until it is dropped.
pub async fn run(store: Store, status: BackupStatus, host: impl Host, mut backup: Backup, interval: Duration) {
    let host = Arc::new(host);
    let interval_ms = i64::try_from(interval.as_millis()).unwrap_or(i64::MAX).max(1);
    status.0.lock().started_at = Some(host.now());
    let (mut complete_at, mut incomplete_rounds) = (host.now(), 0);
    loop {
        if incomplete_rounds == 0 {
            store.set_pending_since(Task::Backup, Some(host.now()));
        }
        store.retry(Task::Backup, "", || store.check_owner()).await;
        let (began, source) = (host.now(), Arc::clone(&host));
        let Ok(cut) = spawn_blocking(move || source.cut()).await else { return };
        let outcome = match cut {
            Ok(cut) => {
                backup.begin(cut);
                let Some((machine, outcome)) = run_round(&store, &status, backup).await else { return };
                backup = machine;
                outcome
            }
            Err(reason) => Outcome::Failed(reason),
        };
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
        sleep(if is_early { wait.min(backoff(incomplete_rounds)) } else { wait }).await;
    }
}

enum Outcome {
    Complete,
    Omitted(String),
    Failed(String),
}

/// `None` if the runtime is shutting down, or the machine has panicked.
async fn run_round(store: &Store, status: &BackupStatus, mut backup: Backup) -> Option<(Backup, Outcome)> {
    let (mut outcome, mut failures) = (Outcome::Complete, 0);
    loop {
        let action;
        (action, backup) = spawn_blocking(move || (backup.poll(), backup)).await.ok()?;
        match action {
            Action::Request(request) => {
                let response = send(store, status, request).await;
                failures = if response == Response::Failed { failures + 1 } else { 0 };
                if failures > 0 {
                    sleep(backoff(failures)).await;
                }
                backup.respond(response);
                let mut state = status.0.lock();
                // That of an earlier process, once it is loaded.
                if state.completed == 0 {
                    state.completed_at = backup.completed_at();
                }
            }
            Action::Completed { time, omitted } => {
                let mut state = status.0.lock();
                state.completed += 1;
                match omitted {
                    Some(reason) => outcome = Outcome::Omitted(reason),
                    None => {
                        state.completed_at = Some(time);
                        store.set_pending_since(Task::Backup, None);
                    }
                }
            }
            Action::Refused => {
                status.0.lock().completed_at = None;
                return Some((backup, Outcome::Failed(OTHER_CLUSTER.to_owned())));
            }
            Action::Done => return Some((backup, outcome)),
        }
    }
}

/// One attempt. The owner is checked before every write, because a round can outlast a restore.
async fn send(store: &Store, status: &BackupStatus, request: Request) -> Response {
    // A failure to delete must stay visible while uploads succeed.
    let subject = if matches!(request, Request::Delete(_)) { "old objects" } else { "" };
    let attempt = async {
        match request {
            Request::Get(key) => match store.get(&key).await {
                Ok(bytes) => Ok(Response::Object(Some(bytes))),
                Err(StoreError::NotFound { .. } | StoreError::Damaged { .. }) => Ok(Response::Object(None)),
                Err(error) => Err(error),
            },
            Request::List(directory) => {
                Ok(Response::Keys(store.list(&directory).await?.into_iter().map(|object| object.key).collect()))
            }
            Request::Put(key, bytes) => {
                store.check_owner().await?;
                let size = bytes.len() as u64;
                store.put(&key, bytes).await?;
                status.0.lock().uploaded_bytes += size;
                Ok(Response::Done)
            }
            Request::Delete(key) => {
                store.check_owner().await?;
                store.delete(&key).await.map(|()| Response::Done)
            }
        }
    };
    match Box::pin(attempt).await {
        Ok(response) => {
            store.succeeded(Task::Backup, subject);
            response
        }
        Err(error) => {
            store.failed(Task::Backup, subject, &error);
            Response::Failed
        }
    }
}
