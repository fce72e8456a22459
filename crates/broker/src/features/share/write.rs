//! Writes the changes of queues to the share coordinator.
//!
//! A queue has one write in flight. All acknowledgements that arrive meanwhile share the next one, and so its fsync.

use std::sync::Arc;
use std::time::Duration;

use stream_types::share::{ShareKey, StateWrite};
use stream_types::{ErrorCode, Monotonic, planted};

use super::{Closed, Queue, Queues};
use crate::tasks;

const RETRY_BACKOFF: Duration = Duration::from_millis(200);

type Write = (Arc<Queue>, (ShareKey, StateWrite));

impl Queues {
    /// Starts one write for those queues that have changes and no write in flight.
    pub(super) fn write<'a>(self: &Arc<Self>, queues: impl IntoIterator<Item = &'a Arc<Queue>>) {
        let writes: Vec<Write> = queues.into_iter().filter_map(begin).collect();
        if !writes.is_empty() {
            tasks::spawn_draining("share state write", Arc::clone(self).write_until_stored(writes));
        }
    }

    async fn write_until_stored(self: Arc<Self>, mut next: Vec<Write>) {
        while !next.is_empty() {
            let (queues, writes): (Vec<_>, Vec<_>) = next.drain(..).unzip();
            let results = if planted::is("share-state-stays-on-the-leader") {
                vec![Ok(()); writes.len()]
            } else {
                self.state.write(writes).await
            };
            assert_eq!(results.len(), queues.len());
            let mut failed = Vec::new();
            for (queue, result) in queues.into_iter().zip(results) {
                next.extend(end(&queue, self.context.clock.monotonic(), result));
                failed.extend(result.is_err().then_some(queue));
            }
            if !failed.is_empty() {
                self.retry_later(failed);
            }
        }
    }

    /// Apart from the other queues, whose coordinators may be healthy.
    fn retry_later(self: &Arc<Self>, failed: Vec<Arc<Queue>>) {
        let queues = Arc::clone(self);
        self.context.spawn("share state retry", async move {
            tokio::time::sleep(RETRY_BACKOFF).await;
            queues.write(&failed);
        });
    }
}

fn begin(queue: &Arc<Queue>) -> Option<Write> {
    let state = &mut *queue.lock();
    let write = state.machine.as_mut().filter(|_| state.closed.is_none())?.begin_write()?;
    Some((Arc::clone(queue), (queue.key.clone(), write)))
}

/// Returns the next write after a success. A closed queue gets one too: its last acknowledgements count unless it is fenced.
fn end(queue: &Arc<Queue>, now: Monotonic, result: Result<(), ErrorCode>) -> Option<Write> {
    match result {
        Ok(()) => {}
        Err(ErrorCode::FencedLeaderEpoch) => queue.close(Closed::Fenced),
        Err(ErrorCode::FencedStateEpoch | ErrorCode::GroupIdNotFound) => queue.close(Closed::Outdated),
        Err(error) => tracing::debug!("the state of share partition {} is not stored yet: {error}", queue.key),
    }
    let mut state = queue.lock();
    state.failed_writes += u64::from(result.is_err());
    state.write_error = result.err().map(|error| (error, state.write_error.map_or(now, |(_, since)| since)));
    let machine = state.machine.as_mut().expect("only a loaded queue writes");
    let was_blocked = machine.next_offset().is_none();
    match result {
        Err(ErrorCode::PolicyViolation) => machine.end_refused_write(),
        _ => machine.end_write(result.is_ok()),
    }
    let (is_unblocked, is_archiving) = (was_blocked && machine.next_offset().is_some(), machine.counts().archiving > 0);
    let next = result.ok().and_then(|()| machine.begin_write());
    drop(state);
    queue.progressed.notify_waiters();
    if is_unblocked {
        queue.fetch_waiters.wake_all();
    }
    if is_archiving {
        queue.archiving.notify_one();
    }
    next.map(|write| (Arc::clone(queue), (queue.key.clone(), write)))
}
