//! Retries: endless ones around the steps of a task, and a few around one request.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::{Cause, StoreError};
use crate::root::Root;
use crate::status::Task;
use crate::store::{PART_BYTES, Store};

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// Added after [`Cause::Throttled`].
const THROTTLED_BACKOFF: Duration = Duration::from_secs(1);
/// A request is sent again after this time, and at most a second more for each [`UPLOAD_BYTES_PER_SECOND_MIN`]. Each further one waits twice as long.
pub(crate) const RESEND_AFTER: Duration = Duration::from_secs(2);
const UPLOAD_BYTES_PER_SECOND_MIN: f64 = 1024.0 * 1024.0;
/// For a large read that no client waits for. Many of those run at once, and may have filled the link.
pub(crate) const BULK_RESEND_AFTER: Duration = Duration::from_secs(10);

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

/// When the store last sent something. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Activity(Arc<Mutex<Instant>>);

impl Activity {
    pub(crate) fn new() -> Activity {
        Activity(Arc::new(Mutex::new(Instant::now())))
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

/// How long large uploads have recently taken. One that gets no response holds up the whole tail.
#[derive(Debug, Default)]
pub(crate) struct UploadTimes {
    /// The longest, fading with each later upload.
    longest: Mutex<Option<Duration>>,
}

impl UploadTimes {
    /// As [`resend_if_silent`], for an upload of so many `bytes`, whose progress cannot be seen. The second attempt
    /// begins after `wait_min` at the earliest.
    pub(crate) async fn resend_if_slow<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        bytes: usize,
        wait_min: Duration,
        attempt: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        let began = Instant::now();
        let result = resend_if_silent(self.resend_after(bytes, wait_min), &Activity::new(), attempt).await;

        if result.is_ok() && bytes >= PART_BYTES / 2 {
            let mut longest = self.longest.lock();
            *longest = Some(began.elapsed().max(longest.unwrap_or_default() * 3 / 4));
        }
        result
    }

    /// How long the first attempt at an upload of so many `bytes` runs alone.
    pub(crate) fn resend_after(&self, bytes: usize, wait_min: Duration) -> Duration {
        let wait_max = RESEND_AFTER + Duration::from_secs_f64(bytes as f64 / UPLOAD_BYTES_PER_SECOND_MIN);
        let wait = self.longest.lock().map_or(wait_max, |longest| (3 * longest).clamp(RESEND_AFTER, wait_max));
        wait.max(wait_min)
    }
}

/// Makes further attempts while none shows `activity`, and returns the first success, or the outcome of the first attempt.
/// That an object is missing counts as a success.
///
/// That one is not cancelled, so a slow store still gets every object, and an outage is reported as soon as without this.
pub(crate) async fn resend_if_silent<T, F: Future<Output = Result<T, StoreError>>>(
    mut wait: Duration,
    activity: &Activity,
    attempt: impl Fn() -> F,
) -> Result<T, StoreError> {
    let mut first = Box::pin(attempt());
    let mut later = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            result = &mut first => return result,
            Some(result) = later.next() => {
                if matches!(result, Ok(_) | Err(StoreError::NotFound { .. })) {
                    return result;
                }
            }
            () = activity.silence(wait) => {
                later.push(attempt());
                wait = wait.saturating_mul(2);
            }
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
        // A file system loses no request, and each further attempt would block a thread.
        if self.root.is_directory() {
            return self.read_request(attempt).await;
        }
        let activity = Activity::new();
        self.read_request(|| resend_if_silent(RESEND_AFTER, &activity, &attempt)).await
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
