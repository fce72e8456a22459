//! When a failed call is retried.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::CallError;
use crate::stopping::Stopping;

/// The retries of one operation. Without a limit, they never end.
#[derive(Clone, Debug)]
pub struct Backoff {
    pause: Duration,
    pause_max: Duration,
    retries_left: Option<u32>,
    deadline: Option<Instant>,
    stopping: Option<Stopping>,
    is_retriable: fn(&CallError) -> bool,
}

impl Backoff {
    /// Retries every error after `pause`.
    pub fn new(pause: Duration) -> Backoff {
        Backoff { pause, pause_max: pause, retries_left: None, deadline: None, stopping: None, is_retriable: |_| true }
    }

    /// Doubles the pause after each retry, up to `pause_max`.
    #[must_use]
    pub fn doubling_up_to(self, pause_max: Duration) -> Backoff {
        Backoff { pause_max, ..self }
    }

    /// Limits the number of retries, however long each attempt takes.
    #[must_use]
    pub fn retries(self, count: u32) -> Backoff {
        Backoff { retries_left: Some(count), ..self }
    }

    /// Retries no attempt that fails after `deadline`.
    #[must_use]
    pub fn until(self, deadline: Instant) -> Backoff {
        Backoff { deadline: Some(deadline), ..self }
    }

    /// Retries no attempt that fails after a stop was requested.
    #[must_use]
    pub fn unless(self, stopping: &Stopping) -> Backoff {
        Backoff { stopping: Some(stopping.clone()), ..self }
    }

    /// Retries only these errors.
    #[must_use]
    pub fn only_if(self, is_retriable: fn(&CallError) -> bool) -> Backoff {
        Backoff { is_retriable, ..self }
    }

    /// Waits before the retry of an attempt that failed with `error`.
    ///
    /// # Errors
    /// `error`, if there is no retry.
    pub async fn after(&mut self, error: CallError) -> Result<(), CallError> {
        if (self.is_retriable)(&error) && self.wait().await { Ok(()) } else { Err(error) }
    }

    /// Waits before the next attempt. Returns false, at once, if there is none.
    pub async fn wait(&mut self) -> bool {
        let pause = sleep(self.pause);
        let has_expired = self.deadline.is_some_and(|deadline| pause.deadline() - self.pause >= deadline);
        if has_expired || self.retries_left == Some(0) || self.stopping.as_ref().is_some_and(Stopping::is_requested) {
            return false;
        }
        self.retries_left = self.retries_left.map(|left| left - 1);
        self.pause = (self.pause * 2).min(self.pause_max);
        pause.await;
        true
    }
}
