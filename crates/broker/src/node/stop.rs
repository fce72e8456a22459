//! Controlled shutdown: no new request is read, those in flight complete, and the logs are closed cleanly.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use stream_log::LogError;
use tokio::task::JoinHandle;

use super::publish::Publisher;
use super::{Node, NodeError, NodeFuture, membership};
use crate::broker::Broker;
use crate::features::share::HandoverFile;
use crate::maintenance::Maintenance;

/// How long connections may take to send their last responses.
const DRAIN_MAX: Duration = Duration::from_secs(10);
/// How long the last backup may delay the stop.
const LAST_BACKUP_MAX: Duration = Duration::from_secs(5);

impl Node {
    /// The controlled shutdown: leadership moves, requests in flight get their responses, and the logs are closed.
    ///
    /// # Errors
    /// When a log or a checkpoint could not be written; the next start then recovers.
    pub fn stop(&mut self) -> NodeFuture<'_, ()> {
        Box::pin(async move {
            let Some((maintenance, publishing)) = self.maintenance.take().zip(self.publishing.take()) else {
                before_joining(&self.broker).await;
                return Ok(());
            };
            stop(&self.broker, publishing, maintenance, HandoverFile::of(&self.data_dir))
                .await
                .map_err(NodeError::storage)
        })
    }

    /// Ends the node's own threads, for a process that outlives it. Unless the node was stopped, this is a crash: no log is closed.
    /// Blocks. The caller shuts down the node's runtime first, so that nothing responds any more.
    pub fn abort(self) {
        let broker = &self.broker;
        broker.stopping.request();
        broker.store.backups_end.request();
        broker.long_requests.shut_down();
        // Maintenance waits for the workers, so they end after it.
        if let Some(maintenance) = self.maintenance {
            maintenance.stop();
        }
        broker.controller.abort();
        broker.workers.stop();
    }
}

/// Ends a node that still waits for the others. Its registration must be abandoned first, or it would fail with the controller.
async fn before_joining(broker: &Broker) {
    // A controller listener already accepts changes from super users.
    broker.audit.drain().await;

    let controller = broker.controller.clone();
    // A panic in the controller has aborted the process already.
    let _ = tokio::task::spawn_blocking(move || controller.stop()).await;
    tracing::info!("stopped before joining the cluster");
}

async fn stop(
    broker: &Arc<Broker>,
    publishing: JoinHandle<Publisher>,
    maintenance: Maintenance,
    handover_file: HandoverFile,
) -> Result<(), LogError> {
    // First, because they still need the Kafka listeners to commit what they have accepted.
    tokio::join!(crate::http::capture::stop(broker), crate::http::rest::stop(broker));
    // While this broker still leads, and can renew the claim.
    let backup_wait = broker.store.back_up_last(LAST_BACKUP_MAX).await.filter(|_| broker.controller.is_alone());
    if backup_wait.is_none() {
        broker.store.backups_end.request();
    }
    // While this broker still serves and replicates, so that clients move without an outage.
    let is_handed_over = membership::controlled_shutdown(broker).await;
    broker.queues.finish_handovers().await;
    // While this broker still applies metadata and coordinates, so that the changes in flight learn their outcomes.
    broker.audit.drain().await;
    broker.stopping.request();
    broker.replication.stop();
    broker.groups.stop();
    broker.transactions.coordinator.stop();
    broker.share_state.coordinator.stop();
    let deadline = broker.clock.deadline(DRAIN_MAX);
    while broker.metrics.connections.load(Ordering::Relaxed) > 0 && !broker.clock.has_passed(deadline) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // After the connections, whose last requests can add events.
    broker.audit.finish(&broker.context).await;
    if is_handed_over {
        membership::unlist(broker).await;
    }
    if let Some(wait) = backup_wait {
        // No other broker backs up what a single node has acknowledged meanwhile.
        broker.store.back_up_last(wait).await;
        broker.store.backups_end.request();
    }
    let broker = Arc::clone(broker);
    let publisher = publishing.await;
    let stopped = tokio::task::spawn_blocking(move || {
        // The writers stop first: the mark of a clean shutdown is true only if nothing writes to a log after it.
        maintenance.stop();
        broker.controller.stop();
        broker.workers.stop();
        let closed = match publisher {
            Ok(publisher) => publisher.close_logs(),
            Err(_) => Ok(()),
        };
        // After the checkpoints, which have the first claim to the space on a full disk.
        broker.queues.save_handovers(&handover_file);
        closed
    });
    let result = stopped.await.unwrap_or(Ok(()));
    crate::telemetry::logging::say_what_was_left_out();
    if result.is_ok() {
        tracing::info!("stopped");
    }
    result
}
