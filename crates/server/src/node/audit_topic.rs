//! The tasks of the audit trail. One writes it to its topic: one append under way, everything that gathered meanwhile in the next.

use std::sync::Arc;
use std::time::Duration;

use stream_types::ErrorCode;
use tokio::sync::mpsc;

use crate::audit::{Queued, REPEATS_WINDOW};
use crate::audit_records::{AuditBatch, AuditWriter};
use crate::broker::Broker;

/// Records of one append, about (bytes).
const APPEND_BYTES_MAX: usize = 256 * 1024;
/// Between two complaints about a topic that cannot be written.
const COMPLAINT_INTERVAL: Duration = Duration::from_secs(60);
/// How long a batch is retried before it is dropped.
const RETRY_MAX: Duration = Duration::from_secs(60);
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// Starts them, once the broker can write to its own topics.
pub(super) fn start(broker: &Arc<Broker>) {
    let repeats = Arc::clone(broker);
    tokio::spawn(async move {
        loop {
            tokio::select! {
                () = tokio::time::sleep(REPEATS_WINDOW) => repeats.audit.report_repeats(),
                () = repeats.stopping.asked() => return,
            }
        }
    });
    if let Some((topic, waiting)) = broker.audit.take_waiting() {
        tokio::spawn(write(Arc::clone(broker), topic, waiting));
    }
}

/// Writes until the broker stops.
async fn write(broker: Arc<Broker>, topic: String, mut queue: mpsc::Receiver<Queued>) {
    let mut complained = None;
    let mut writer = AuditWriter::default();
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
            && let Err(error) = write_with_retries(&broker, &mut writer, &batch).await
        {
            broker.audit.dropped(records);
            let now = broker.clock.monotonic();
            if complained.is_none_or(|last| now.since(last) >= COMPLAINT_INTERVAL) {
                complained = Some(now);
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
async fn write_with_retries(broker: &Broker, writer: &mut AuditWriter, batch: &AuditBatch) -> Result<(), ErrorCode> {
    let deadline = broker.clock.deadline(RETRY_MAX);
    loop {
        let written = writer.write(broker, batch).await;
        if written.is_ok()
            || broker.controller.is_alone()
            || broker.clock.has_passed(deadline)
            || broker.stopping.is_asked()
        {
            return written;
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}
