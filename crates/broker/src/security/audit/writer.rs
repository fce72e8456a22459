//! The audit trail's tasks. The writer has one append in flight; the events that arrive meanwhile form the next.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use stream_rpc::Backoff;
use stream_types::ErrorCode;

use super::append::{AuditBatch, append_on_leader};
use super::{AuditTrail, REPEATS_WINDOW, Topic};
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
    if trail.audits_access() {
        context.spawn("audit access", report_accesses(Arc::clone(trail)));
    }
    if trail.topic.is_some() {
        tasks::spawn_draining("audit writer", write(Arc::clone(context), Arc::clone(trail)));
    }
}

async fn report_accesses(trail: Arc<AuditTrail>) {
    let Some(access) = &trail.access else { return };
    loop {
        access.queued.notified().await;

        // A write to the log can block, and this thread also polls sockets.
        let reporting = Arc::clone(&trail);
        if tokio::task::spawn_blocking(move || reporting.report_accesses()).await.is_err() {
            return;
        }
    }
}

/// Writes until [`AuditTrail::finish`].
async fn write(context: Arc<Context>, trail: Arc<AuditTrail>) {
    let Some(topic) = &trail.topic else { return };
    let mut warned_at = None;
    loop {
        // Before the queue is read. In the other order, the last events could arrive between the two steps.
        let is_finishing = topic.is_finishing.load(Ordering::Acquire);
        let batch = take_batch(topic);
        let records = batch.events.len() as u64;
        if records == 0 {
            if is_finishing {
                return topic.finished.notify_one();
            }
            topic.queued.notified().await;
            continue;
        }

        if let Err(error) = write_with_retries(&context, &batch).await {
            trail.dropped(records);
            let now = context.clock.monotonic();
            if warned_at.is_none_or(|last| now.since(last) >= WARNING_INTERVAL) {
                warned_at = Some(now);
                tracing::warn!("{records} audit events cannot be written to {}: {error}", topic.name);
            }
        }
    }
}

fn take_batch(topic: &Topic) -> AuditBatch {
    let mut batch = AuditBatch { topic: topic.name.clone(), events: Vec::new() };
    let mut bytes = 0;
    let mut queue = topic.queue.lock();
    while bytes < APPEND_BYTES_MAX
        && let Some((at, json)) = queue.pop()
    {
        bytes += json.len();
        batch.events.push((at, json));
    }
    batch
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
