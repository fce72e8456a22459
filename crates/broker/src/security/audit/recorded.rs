//! Reports the audit events that were committed with their metadata changes.
//!
//! - The node that has submitted a change reports it. If that is no unfenced broker, the active broker with the lowest id does so too.
//! - A broker confirms a change to the controller only when its events are in the log and in the audit topic. Until then they
//!   stay in the metadata, so a kill can repeat them but not lose them.
//! - An event is derived from its record alone, so a repeat is equal to it, and has the same id.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use stream_metadata::image::RecordedChange;
use stream_metadata::{Command, MetadataImage};
use stream_types::{NodeId, Uuid};

use super::event::{Event, principal_of};
use super::{AuditTrail, Queued};
use crate::context::Context;
use crate::telemetry::logging;

/// The pause after the audit topic or the controller has failed.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// How long a stopping broker waits for its last confirmation. Without that, the events are repeated.
const LAST_CONFIRMATION_MAX: Duration = Duration::from_secs(1);

/// A recorded change that this process has logged.
#[derive(Debug)]
pub(super) struct Delivery {
    change: Arc<RecordedChange>,
    state: Mutex<DeliveryState>,
}

/// How far a change's events are on their way to the audit topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DeliveryState {
    Queued,
    /// The queue was full, or the append has failed.
    Failed,
    /// Also if there is no audit topic.
    Written,
}

impl Delivery {
    /// The timestamp and the value of each record for the audit topic.
    pub(super) fn records(&self) -> impl Iterator<Item = (i64, String)> {
        let at = self.change.time.0;
        Event::recorded(&self.change).map(move |event| (at, event.json(at).to_string()))
    }
}

/// Reports and confirms recorded changes, for as long as the broker runs.
pub(super) async fn deliver(context: Arc<Context>, trail: Arc<AuditTrail>) {
    let mut images = context.metadata.changes();
    loop {
        trail.report_recorded(&context);

        let mut has_failed = false;
        if let Some(confirmation) = trail.confirmation(&context) {
            // Lines for a pipe wait in memory, where a kill would lose them after their confirmation.
            has_failed = !logging::flush().await || context.controller.submit(confirmation).await.is_err();
        }

        let failed = trail.deliveries_in(DeliveryState::Failed);
        if has_failed || !failed.is_empty() {
            tokio::time::sleep(RETRY_BACKOFF).await;
            for delivery in &failed {
                trail.queue_delivery(delivery);
            }
            continue;
        }

        // Both remember what has happened since the last pass.
        tokio::select! {
            biased;
            _ = images.changed() => {}
            () = trail.delivery_ended.notified() => {}
        }
    }
}

impl AuditTrail {
    /// Logs the recorded changes that are this node's to report and new to it, and queues them for the audit topic.
    pub(super) fn report_recorded(&self, context: &Context) {
        // The image is read under the lock. With an older one than the previous caller's, newer changes would be forgotten, and repeated.
        let mut deliveries = self.deliveries.lock();
        let image = context.image();

        // What is no longer in the image was confirmed, and is left behind here.
        let mut known: HashMap<Uuid, Arc<Delivery>> = deliveries.drain(..).map(|it| (it.change.id, it)).collect();
        for change in image.recorded_changes() {
            if let Some(delivery) = known.remove(&change.id) {
                deliveries.push(delivery);
            } else if is_reporter(&image, context.node_id(), change) {
                deliveries.push(self.start_delivery(change));
            }
        }
    }

    /// Confirms what a stopping broker has written, so that it is not repeated.
    pub(super) async fn confirm_last(&self, context: &Context) {
        if let Some(confirmation) = self.confirmation(context) {
            let confirmed = async {
                if logging::flush().await {
                    context.controller.submit_while_stopping(confirmation).await;
                }
            };
            let _ = tokio::time::timeout(LAST_CONFIRMATION_MAX, confirmed).await;
        }
    }

    pub(super) fn end_delivery(&self, delivery: &Delivery, state: DeliveryState) {
        let before = std::mem::replace(&mut *delivery.state.lock(), state);
        assert_eq!(before, DeliveryState::Queued, "a delivery is in the queue once");
        self.delivery_ended.notify_one();
    }

    fn start_delivery(&self, change: &Arc<RecordedChange>) -> Arc<Delivery> {
        for event in Event::recorded(change) {
            self.counts.changed.fetch_add(1, Ordering::Relaxed);
            event.log();
        }

        let delivery = Arc::new(Delivery { change: Arc::clone(change), state: Mutex::new(DeliveryState::Queued) });
        self.queue_delivery(&delivery);
        delivery
    }

    fn queue_delivery(&self, delivery: &Arc<Delivery>) {
        *delivery.state.lock() = DeliveryState::Queued;
        let Some(topic) = &self.topic else { return self.end_delivery(delivery, DeliveryState::Written) };

        let principal = delivery.change.client.as_ref().map(principal_of);
        self.enqueue(topic, principal.as_ref(), Queued::Change(Arc::clone(delivery)));
    }

    /// The command that removes the written changes from the metadata, if there are any.
    fn confirmation(&self, context: &Context) -> Option<Command> {
        // A dedicated controller cannot write to the audit topic, so it leaves its changes to a broker.
        if !context.config.roles.broker {
            return None;
        }

        let ids: Vec<Uuid> = self.deliveries_in(DeliveryState::Written).iter().map(|it| it.change.id).collect();
        if ids.is_empty() { None } else { Some(Command::ConfirmAudit(ids)) }
    }

    fn deliveries_in(&self, state: DeliveryState) -> Vec<Arc<Delivery>> {
        self.deliveries.lock().iter().filter(|delivery| *delivery.state.lock() == state).cloned().collect()
    }
}

fn is_reporter(image: &MetadataImage, node_id: NodeId, change: &RecordedChange) -> bool {
    if change.node_id == node_id {
        return true;
    }

    let is_orphaned = image.broker(change.node_id).is_none_or(|broker| broker.fenced);
    is_orphaned && image.brokers().find(|broker| broker.is_active()).is_some_and(|first| first.id == node_id)
}
