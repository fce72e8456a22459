//! Failures of a start that pass by themselves: a name that does not resolve yet, an address that this machine gets in a moment, a data
//! directory that the last broker still holds. They are waited for, and are errors once the time is over.

use std::fmt::Display;
use std::time::Duration;

use crate::clock::Clock;

/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// The time that one start may spend on waiting in all.
#[derive(Debug)]
pub(super) struct StartupRetry {
    clock: Clock,
    most: Duration,
    deadline: tokio::time::Instant,
    pause: Duration,
}

impl StartupRetry {
    pub(super) fn new(clock: Clock, most: Duration) -> StartupRetry {
        StartupRetry { clock, most, deadline: clock.deadline(most), pause: PAUSE }
    }

    /// Retries after a transient error, which is logged once.
    ///
    /// # Errors
    /// The last one, when the time is over; every other one at once.
    pub(super) async fn retry<T, E: Display>(
        &self,
        may_pass: impl Fn(&E) -> bool,
        mut attempt: impl AsyncFnMut() -> Result<T, E>,
    ) -> Result<T, E> {
        let mut has_warned = false;
        loop {
            match attempt().await {
                Err(error) if may_pass(&error) && !self.clock.has_passed(self.deadline) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        let seconds = self.most.as_secs_f32();
                        tracing::warn!("waiting up to {seconds} s from startup for this to clear: {error}");
                    }
                }
                done => return done,
            }
            tokio::time::sleep(self.pause).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn attempts(passes_after: u32, most: Duration) -> (Result<(), &'static str>, u32) {
        let startup_retry = StartupRetry { pause: Duration::from_millis(1), ..StartupRetry::new(Clock::start(), most) };
        let mut attempts = 0;
        let attempt = async || {
            attempts += 1;
            if attempts > passes_after { Ok(()) } else { Err("passes") }
        };
        let done = startup_retry.retry(|error| *error == "passes", attempt).await;
        (done, attempts)
    }

    #[tokio::test]
    async fn what_may_pass_is_tried_until_it_does_or_the_time_is_over() {
        assert_eq!(attempts(3, Duration::from_secs(60)).await, (Ok(()), 4));
        assert_eq!(attempts(3, Duration::ZERO).await, (Err("passes"), 1));
        let (done, count) = attempts(u32::MAX, Duration::from_millis(20)).await;
        assert!(done == Err("passes") && count > 1, "{count} attempts");
        let startup_retry = StartupRetry::new(Clock::start(), Duration::from_secs(60));
        let done: Result<(), _> = startup_retry.retry(|error| *error == "passes", async || Err("stays")).await;
        assert_eq!(done, Err("stays"));
    }
}
