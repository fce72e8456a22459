//! Retries: endless ones around the steps of a task, and a few around one request.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::{Cause, StoreError};
use crate::resend::RESEND_AFTER;
use crate::root::Root;
use crate::status::Task;
use crate::store::Store;

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// Added after [`Cause::Throttled`].
const THROTTLED_BACKOFF: Duration = Duration::from_secs(1);

/// How often one request is attempted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempts {
    total: u32,
    /// How many of them may time out.
    timeouts: u32,
    /// Which errors are worth another one.
    is_retried: fn(&StoreError) -> bool,
}

impl Attempts {
    /// The pauses add up to 11 seconds.
    pub(crate) const MANY: Attempts = Attempts { total: 8, timeouts: 3, is_retried: StoreError::is_transient };
    /// The pauses add up to 0.3 seconds, so an outage still fails promptly.
    const FEW: Attempts = Attempts { total: 3, timeouts: 1, ..Attempts::MANY };
    /// What a healthy store does when writes race for a key: it throttles them, or closes the losers' connections.
    const AFTER_RACE: Attempts = Attempts {
        is_retried: |error| matches!(error.cause(), Some(Cause::NoResponse | Cause::Throttled)),
        ..Attempts::FEW
    };
    /// Until the winner's object is there.
    pub(crate) const AFTER_CONFLICT: Attempts =
        Attempts { total: 5, timeouts: 1, is_retried: |error| error.cause() == Some(Cause::Conflict) };
}

/// When a request last succeeded.
#[derive(Debug)]
pub(crate) struct Activity(Mutex<Instant>);

impl Activity {
    pub(crate) fn new() -> Activity {
        Activity(Mutex::new(Instant::now()))
    }

    pub(crate) fn note(&self) {
        *self.0.lock() = Instant::now();
    }

    /// Waits until there was no activity for `duration`, counted from this call at the earliest.
    pub(crate) async fn silence(&self, duration: Duration) {
        let mut left = duration;
        while !left.is_zero() {
            tokio::time::sleep(left).await;
            left = duration.saturating_sub(self.0.lock().elapsed());
        }
    }
}

/// The pause after so many consecutive failures.
pub fn backoff(failures: u32) -> Duration {
    BACKOFF_MIN.saturating_mul(2u32.saturating_pow(failures.saturating_sub(1))).min(BACKOFF_MAX)
}

impl Root {
    /// Repeats a request to a bucket while it fails with a transient error.
    pub(crate) async fn retry_transient<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        attempts: Attempts,
        attempt: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        if self.is_directory() {
            return Box::pin(attempt()).await;
        }

        let mut failures = 0;
        let mut timeouts = 0;
        loop {
            let error = match Box::pin(attempt()).await {
                Err(error) if (attempts.is_retried)(&error) => error,
                result => return result.inspect(|_| self.successes.note()),
            };

            failures += 1;
            timeouts += u32::from(matches!(error, StoreError::Timeout { .. }));
            if failures == attempts.total || timeouts == attempts.timeouts {
                return Err(error);
            }
            tracing::debug!("retrying a request: {error}");
            let throttled = if error.cause() == Some(Cause::Throttled) { THROTTLED_BACKOFF } else { Duration::ZERO };
            tokio::time::sleep(throttled + backoff(failures)).await;
        }
    }
}

impl Store {
    /// Makes a request that changes the store. A broker's tasks retry and count its failures themselves.
    pub(crate) async fn request<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        self.root.retry_transient(if self.has_retries { Attempts::MANY } else { Attempts::AFTER_RACE }, attempt).await
    }

    /// Makes a read. Even a broker retries it: its failure would reach a client, or repeat a step of many requests.
    pub(crate) async fn read_request<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        self.root.retry_transient(if self.has_retries { Attempts::MANY } else { Attempts::FEW }, attempt).await
    }

    /// Waits until no request to a bucket has succeeded for `duration`, counted from this call at the earliest.
    pub async fn silence(&self, duration: Duration) {
        self.root.successes.silence(duration).await;
    }

    /// As [`Store::read_request`], for one that transfers little: it is sent again while it has no response.
    ///
    /// Every attempt begins after this call, so any response is as recent as the proof of the claim needs it.
    pub(crate) async fn small_request<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        self.read_request(|| self.root.resend_if_silent(RESEND_AFTER, &attempt)).await
    }

    /// Repeats an attempt until it succeeds, whatever the error, and reports each outcome.
    pub async fn retry<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        task: Task,
        subject: &str,
        mut attempt: impl FnMut() -> F,
    ) -> T {
        let mut failures: u32 = 0;
        loop {
            match attempt().await {
                Ok(value) => {
                    self.succeeded(task, subject);
                    return value;
                }
                Err(error) => self.failed(task, subject, &error),
            }
            failures = failures.saturating_add(1);
            tokio::time::sleep(backoff(failures)).await;
        }
    }
}
