//! Sends a request again, beside the first attempt, while that is silent. So one hung request costs only seconds.

use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::error::StoreError;
use crate::link::{Progress, RECHECK, SMALL_BYTES_MAX};
use crate::root::Root;

/// The silence after which a request is sent again. Each further attempt waits twice as long.
pub(crate) const RESEND_AFTER: Duration = Duration::from_secs(2);
/// For a large read that no client waits for. It may be silent only because others have filled the link.
pub(crate) const BULK_RESEND_AFTER: Duration = Duration::from_secs(10);

struct Attempt<F> {
    began: Instant,
    progress: Progress,
    outcome: Pin<Box<F>>,
}

impl Root {
    /// Returns the first success, or the outcome of the first attempt. That an object is missing counts as a success.
    ///
    /// The first attempt is not cancelled, so a slow store still gets every object, and an outage is reported as soon
    /// as without this.
    pub(crate) async fn resend_if_silent<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        mut wait: Duration,
        attempt: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        // A file system loses no request, and each further attempt would block a thread.
        if self.is_directory() {
            return Box::pin(attempt()).await;
        }

        let begin = || {
            let progress = Progress::new();
            Attempt { began: Instant::now(), outcome: Box::pin(progress.track(attempt())), progress }
        };
        let mut attempts = vec![begin()];
        let mut recheck = Box::pin(sleep(wait));

        loop {
            tokio::select! {
                biased;
                (index, result) = next_outcome(&mut attempts) => {
                    attempts.remove(index);
                    match result {
                        Ok(_) | Err(StoreError::NotFound { .. }) => return result,
                        // On a slow link, the second attempt can take longer than the timeout of the first.
                        Err(StoreError::Timeout { .. }) if attempts.iter().any(Attempt::is_flowing) => {}
                        Err(_) if index == 0 => return result,
                        Err(_) => {}
                    }
                }
                () = &mut recheck => {
                    recheck.as_mut().reset(Instant::now() + RECHECK);
                    let first = attempts[0].progress.clone();

                    // It was only slow, and a second copy would take its bandwidth.
                    if attempts.get(1).is_some_and(|second| first.moved_at() > second.began) {
                        attempts.truncate(1);
                    }

                    if attempts.iter().all(|attempt| attempt.progress.silent_for(&self.link.up) >= wait) {
                        if first.unconfirmed_bytes() > SMALL_BYTES_MAX {
                            self.link.up.note_overdue();
                        }
                        attempts.push(begin());
                        wait = wait.saturating_mul(2);
                    }
                }
            }
        }
    }
}

impl<F> Attempt<F> {
    fn is_flowing(&self) -> bool {
        self.progress.bytes() > SMALL_BYTES_MAX && self.progress.moved_at().elapsed() < RESEND_AFTER
    }
}

/// Of whichever attempt ends first, with its index.
fn next_outcome<F: Future>(attempts: &mut [Attempt<F>]) -> impl Future<Output = (usize, F::Output)> {
    std::future::poll_fn(|context| {
        for (index, attempt) in attempts.iter_mut().enumerate() {
            if let Poll::Ready(outcome) = attempt.outcome.as_mut().poll(context) {
                return Poll::Ready((index, outcome));
            }
        }
        Poll::Pending
    })
}
