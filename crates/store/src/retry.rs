//! Retries: endless ones around the steps of a task, and a few around one request.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::error::StoreError;
use crate::root::Root;
use crate::status::Task;
use crate::store::Store;

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// Attempts of one request. The pauses between them add up to 11 seconds.
const ATTEMPTS_MAX: u32 = 8;
/// How many of them may time out.
const TIMEOUTS_MAX: u32 = 3;
/// A request is sent again after this time, and a second for each [`UPLOAD_BYTES_PER_SECOND_MIN`]. Each further one waits twice as long.
const RESEND_AFTER: Duration = Duration::from_secs(2);
const UPLOAD_BYTES_PER_SECOND_MIN: f64 = 1024.0 * 1024.0;

/// Makes further attempts beside one that has no response, and returns the first success, or the outcome of the first attempt.
/// That an object is missing counts as a success.
///
/// That one is not cancelled, so a slow store still gets every object, and an outage is reported as soon as without this.
pub(crate) async fn resend_if_slow<T, F: Future<Output = Result<T, StoreError>>>(
    bytes: usize,
    attempt: impl Fn() -> F,
) -> Result<T, StoreError> {
    let (mut first, mut later) = (Box::pin(attempt()), FuturesUnordered::new());
    let mut patience = RESEND_AFTER + Duration::from_secs_f64(bytes as f64 / UPLOAD_BYTES_PER_SECOND_MIN);
    loop {
        tokio::select! {
            biased;
            result = &mut first => return result,
            Some(result) = later.next() => {
                if matches!(result, Ok(_) | Err(StoreError::NotFound { .. })) {
                    return result;
                }
            }
            () = tokio::time::sleep(patience) => {
                later.push(attempt());
                patience = patience.saturating_mul(2);
            }
        }
    }
}

/// The pause after so many consecutive failures.
pub fn backoff(failures: u32) -> Duration {
    BACKOFF_MIN.saturating_mul(2u32.saturating_pow(failures.saturating_sub(1))).min(BACKOFF_MAX)
}

impl Root {
    /// Repeats a request to a bucket while it fails with a transient error, a few times.
    pub(crate) async fn retry_transient<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        let (mut failures, mut timeouts) = (0, 0);
        loop {
            let error = match attempt().await {
                Err(error) if error.is_transient() && !self.is_directory() => error,
                result => return result,
            };
            failures += 1;
            timeouts += u32::from(matches!(error, StoreError::Timeout { .. }));
            if failures == ATTEMPTS_MAX || timeouts == TIMEOUTS_MAX {
                return Err(error);
            }
            tracing::debug!("retrying a request: {error}");
            tokio::time::sleep(backoff(failures)).await;
        }
    }
}

impl Store {
    /// Makes one request, with retries if the store was opened with them.
    pub(crate) async fn request<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        let attempt = || Box::pin(attempt());
        if self.has_retries { self.root.retry_transient(attempt).await } else { attempt().await }
    }

    /// As [`Store::request`], for one that transfers little: it is sent again while it has no response.
    ///
    /// Every attempt begins after this call, so any response is as recent as the proof of the claim needs it.
    pub(crate) async fn small_request<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        // A file system loses no request, and each further attempt would block a thread.
        if self.root.is_directory() {
            return self.request(attempt).await;
        }
        self.request(|| resend_if_slow(0, &attempt)).await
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
