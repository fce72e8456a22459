//! The audit trail's tasks. The writer has one append in flight; the events that arrive meanwhile form the next.

use std::sync::Arc;
use std::time::Duration;

use stream_rpc::Backoff;
use stream_types::ErrorCode;
use tokio::sync::mpsc;

use super::append::{AuditBatch, append_on_leader};
use super::{AuditTrail, Queued, REPEATS_WINDOW};
use crate::context::Context;
use crate::tasks;

/// The approximate size of one append (bytes).
const APPEND_BYTES_MAX: usize = 256 * 1024;
/// Between two warnings about a topic that cannot be written.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// How long a batch is retried before it is dropped.
const RETRY_MAX: Duration = Duration::from_secs(60);
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// Starts them, once the broker can write to its own topics.
pub(crate) fn start(context: &Arc<Context>, trail: &Arc<AuditTrail>) {
    let repeats = Arc::clone(trail);
    context.spawn("audit repeats", async move {
        loop {
            tokio::time::sleep(REPEATS_WINDOW).await;
            repeats.report_repeats();
        }
    });
    if let Some((topic, queue)) = trail.take_waiting() {
        tasks::spawn_draining("audit writer", write(Arc::clone(context), Arc::clone(trail), topic, queue));
    }
}

/// Writes until [`AuditTrail::finish`].
async fn write(context: Arc<Context>, trail: Arc<AuditTrail>, topic: String, mut queue: mpsc::Receiver<Queued>) {
    let mut warned_at = None;
    while let Some(first) = queue.recv().await {
        let mut finished = None;
        let (mut batch, mut bytes) = (AuditBatch { topic: topic.clone(), events: Vec::new() }, 0);
        let mut next = Some(first);
        while let Some(queued) = next {
            match queued {
                Queued::Record { at, json } => {
                    bytes += json.len();
                    batch.events.push((at, json));
                }
                Queued::Finish(done) => finished = Some(done),
            }
            let full = bytes >= APPEND_BYTES_MAX || finished.is_some();
            next = if full { None } else { queue.try_recv().ok() };
        }
        let records = batch.events.len() as u64;
        if records > 0
            && let Err(error) = write_with_retries(&context, &batch).await
        {
            trail.dropped(records);
            let now = context.clock.monotonic();
            if warned_at.is_none_or(|last| now.since(last) >= WARNING_INTERVAL) {
                warned_at = Some(now);
                tracing::warn!("{records} audit events cannot be written to {topic}: {error}");
            }
        }
        if let Some(done) = finished {
            // The stopping side may have given up.
            let _ = done.send(());
            return;
        }
    }
}

/// Outlasts a failover, and the start of the other brokers of a new cluster. A batch whose response was lost is written twice.
async fn write_with_retries(context: &Context, batch: &AuditBatch) -> Result<(), ErrorCode> {
    let mut backoff = Backoff::new(RETRY_BACKOFF).until(context.clock.deadline(RETRY_MAX)).unless(&context.stopping);
    loop {
        let written = append_on_leader(context, batch).await;
        if written.is_ok() || context.controller.is_alone() || !backoff.wait().await {
            return written;
        }
    }
}
