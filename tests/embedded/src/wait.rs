//! Waiting for conditions.

use std::fmt::Debug;
use std::time::Duration;

use crate::virtual_host::is_virtual;

/// Far more than anything takes, also on a busy machine: it only turns a hang into a failure.
const DEADLINE: Duration = Duration::from_secs(90);
/// Thousands of round trips, and many rounds of background work.
const NEVER: Duration = Duration::from_secs(3);
const FIRST_BACKOFF: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(250);

/// Repeats `attempt` until it succeeds, and panics with its last error if it never does.
pub async fn retry<T, E: Debug>(what: &str, mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    let mut last_error = None;
    let attempts = Box::pin(async {
        let mut backoff = FIRST_BACKOFF;
        loop {
            match attempt().await {
                Ok(value) => return value,
                Err(error) => last_error = Some(error),
            }
            tokio::time::sleep(backoff).await;
            backoff = BACKOFF_MAX.min(backoff + backoff / 4);
        }
    });
    let result = tokio::time::timeout(DEADLINE, attempts).await;
    result.unwrap_or_else(|_| panic!("timed out: {what}: {last_error:?}"))
}

/// Waits until `condition` holds, and panics if it never does.
pub async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    retry(what, async || condition().await.then_some(()).ok_or("not yet")).await;
}

/// Panics if `event` happens within a few seconds. Only in virtual time does that prove something, however slow the machine is.
pub async fn never(what: &str, event: impl Future) {
    assert!(is_virtual(), "only the virtual host can show that something does not happen");
    assert!(tokio::time::timeout(NEVER, Box::pin(event)).await.is_err(), "must not happen: {what}");
}

/// Panics unless `event` happens within `limit` of virtual time.
pub async fn within<T>(limit: Duration, what: &str, event: impl Future<Output = T>) -> T {
    assert!(is_virtual(), "real time depends on the machine");
    tokio::time::timeout(limit, Box::pin(event)).await.unwrap_or_else(|_| panic!("not within {limit:?}: {what}"))
}
