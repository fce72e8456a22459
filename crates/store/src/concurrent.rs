//! Requests that run a few at a time, and whose results are taken in order.

use std::collections::VecDeque;

use crate::error::StoreError;
use crate::link::IN_FLIGHT_BYTES_MAX;
use crate::runtime::Scoped;
use crate::store::PART_BYTES;

/// Bounds the memory of the results that wait for the caller. The link decides how many large requests are in flight.
const RUNNING_MAX: usize = IN_FLIGHT_BYTES_MAX / PART_BYTES;

/// The requests go on while the caller handles a result. Dropping this cancels them.
#[derive(Debug)]
pub struct Concurrent<I, T> {
    waiting: I,
    running: VecDeque<Scoped<Result<T, StoreError>>>,
}

impl<I, T> Concurrent<I, T>
where
    I: Iterator<Item: Future<Output = Result<T, StoreError>> + Send + 'static>,
    T: Send + 'static,
{
    /// Starts nothing yet.
    pub fn new(requests: I) -> Self {
        Concurrent { waiting: requests, running: VecDeque::new() }
    }

    /// The result of the next request. There must be one.
    pub async fn take(&mut self) -> Result<T, StoreError> {
        let free = RUNNING_MAX - self.running.len();
        self.running.extend(self.waiting.by_ref().take(free).map(Scoped::spawn));
        let request = self.running.pop_front().expect("the caller takes one result for each request");
        request.join().await.map_err(|error| StoreError::Other(error.to_string()))?
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use tokio::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn requests_overlap_and_keep_their_order() {
        let barriers = std::iter::repeat_n(Arc::new(Barrier::new(RUNNING_MAX)), 2 * RUNNING_MAX);
        let mut requests = Concurrent::new(barriers.enumerate().map(|(number, barrier)| async move {
            barrier.wait().await;
            Ok(number)
        }));
        for number in 0..2 * RUNNING_MAX {
            assert_eq!(tokio::time::timeout(Duration::from_secs(60), requests.take()).await, Ok(Ok(number)));
        }
    }
}
