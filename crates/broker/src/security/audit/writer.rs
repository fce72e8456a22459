//! The audit trail's tasks. The writer has one append in flight; the events that arrive meanwhile form the next.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use stream_rpc::Backoff;
use stream_types::ErrorCode;

use super::append::{AuditBatch, append_on_leader};
use super::recorded::{self, Delivery, DeliveryState};
use super::{AuditTrail, Queued, REPEATS_WINDOW, Topic};
use crate::context::Context;
use crate::tasks;

/// The approximate size of one append (bytes).
const APPEND_BYTES_MAX: usize = 256 * 1024;
/// Between two warnings about a topic that cannot be written.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// How long a batch is retried before it is dropped.
const RETRY_MAX: Duration = Duration::from_secs(60);
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// What the writer has taken from the queue.
#[derive(Default)]
struct Taken {
    /// The timestamp and the value of each record.
    records: Vec<(i64, String)>,
    /// The metadata changes among them, which are retried after a failure.
    deliveries: Vec<Arc<Delivery>>,
    /// The number of other events, which a failure drops.
    other_events: u64,
}

/// Starts them, once the broker can write to its own topics.
pub(crate) fn start(context: &Arc<Context>, trail: &Arc<AuditTrail>) {
    let repeats = Arc::clone(trail);
    context.spawn("audit repeats", async move {
        loop {
            tokio::time::sleep(REPEATS_WINDOW).await;
            repeats.report_repeats();
        }
    });
    context.spawn("audit of metadata changes", recorded::deliver(Arc::clone(context), Arc::clone(trail)));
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
        let Taken { records, deliveries, other_events } = take(topic);
        if deliveries.is_empty() && other_events == 0 {
            if is_finishing {
                return topic.finished.notify_one();
            }
            topic.queued.notified().await;
            continue;
        }

        let count = records.len();
        let written = write_all(&context, topic, records).await;
        let state = if written.is_ok() { DeliveryState::Written } else { DeliveryState::Failed };
        for delivery in &deliveries {
            trail.end_delivery(delivery, state);
        }

        if let Err(error) = written {
            trail.dropped(other_events);
            let now = context.clock.monotonic();
            if warned_at.is_none_or(|last| now.since(last) >= WARNING_INTERVAL) {
                warned_at = Some(now);
                tracing::warn!("{count} audit events cannot be written to {}: {error}", topic.name);
            }
        }
    }
}

/// Takes enough for one append, or more if that ends in a large change.
fn take(topic: &Topic) -> Taken {
    let mut taken = Taken::default();
    let mut bytes = 0;
    while bytes < APPEND_BYTES_MAX {
        let queued = topic.queue.lock().pop();
        let first_new = taken.records.len();
        match queued {
            Some(Queued::Event(at, json)) => {
                taken.records.push((at, json));
                taken.other_events += 1;
            }
            Some(Queued::Change(delivery)) => {
                taken.records.extend(delivery.records());
                taken.deliveries.push(delivery);
            }
            None => break,
        }
        bytes += taken.records[first_new..].iter().map(|(_, json)| json.len()).sum::<usize>();
    }
    taken
}

/// Appends the records in order, and stops at the first batch that fails.
async fn write_all(context: &Context, topic: &Topic, records: Vec<(i64, String)>) -> Result<(), ErrorCode> {
    let count = records.len();
    let mut batch = AuditBatch { topic: topic.name.clone(), events: Vec::new() };
    let mut bytes = 0;

    for (position, (at, json)) in records.into_iter().enumerate() {
        bytes += json.len();
        batch.events.push((at, json));

        if bytes >= APPEND_BYTES_MAX || position + 1 == count {
            write_with_retries(context, &batch).await?;
            batch.events.clear();
            bytes = 0;
        }
    }
    Ok(())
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
