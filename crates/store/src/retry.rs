//! The endless retry around single attempts.

use std::time::Duration;

use crate::error::StoreError;
use crate::status::Task;
use crate::store::Store;

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// The pause after so many consecutive failures.
pub fn backoff(failures: u32) -> Duration {
    BACKOFF_MIN.saturating_mul(2u32.saturating_pow(failures.saturating_sub(1))).min(BACKOFF_MAX)
}

impl Store {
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
