//! A broker with a hung disk has itself fenced, and sends its clients to other brokers until the disk responds.
//!
//! The whole broker withdraws, because its log directories share the threads that write, sync and replicate. Nothing here depends
//! on those threads, on the controller's thread or on the metadata publisher: the disk may block each of them.

use std::sync::Arc;
use std::time::Duration;

use stream_metadata::commands::FenceBroker;
use stream_metadata::{Command, Reply};

use crate::broker::Broker;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Reacts to hung log directories until the broker stops.
pub(super) async fn watch(broker: Arc<Broker>) {
    if broker.config.disk.timeout.is_zero() {
        return;
    }
    if let Err(error) = broker.disk_watch.start(&broker.host, broker.node_id(), broker.config.disk.timeout) {
        tracing::error!("cannot start the thread that detects hung disks: {error}");
        return;
    }
    loop {
        tokio::select! {
            () = broker.disk_watch.still_hung.notified() => {}
            () = broker.stopping.requested() => return,
        }
        if broker.disk_watch.is_hung()
            && let Some(fenced_at) = fence(&broker).await
        {
            withdraw(&broker, fenced_at).await;
        }
    }
}

/// Has this broker fenced if another can take over. Returns an offset of the metadata log at which it is fenced.
async fn fence(broker: &Broker) -> Option<i64> {
    resign(broker);
    let (image, broker_id) = (broker.image(), broker.node_id());
    if image.broker(broker_id)?.fenced {
        return Some(broker.metadata.offset());
    }
    if !shares_an_isr(broker) {
        return None;
    }
    let command = Command::FenceBroker(FenceBroker { broker_id, broker_epoch: broker.broker_epoch() });
    let decided = broker.controller.submit_to_every_voter(&command).await?;
    matches!(decided.reply, Reply::FenceBroker(Ok(_))).then_some(decided.index)
}

/// Otherwise fencing moves nothing, and only ends the reads that still work.
fn shares_an_isr(broker: &Broker) -> bool {
    let image = broker.image();
    let mut partitions = image.topics().iter().flat_map(|topic| topic.partitions.values());
    partitions.any(|partition| partition.isr.len() > 1 && partition.isr.contains(&broker.node_id()))
}

/// The active controller responds only after its own broker has applied a change, which may need the disk.
fn resign(broker: &Broker) {
    if broker.controller.is_active() {
        broker.controller.resign();
    }
}

/// Turns clients away until the disk responds and this broker knows what it no longer leads.
async fn withdraw(broker: &Broker, fenced_at: i64) {
    tracing::warn!("this broker is fenced and rejects clients until its disk responds");
    let watch = &broker.disk_watch;
    watch.set_withdrawn(true);
    watch.disconnect.notify_waiters();
    while watch.is_hung() || broker.metadata.offset() < fenced_at {
        if watch.is_hung() {
            // An UnfenceBroker that was already on its way may have taken effect, or this node may have been elected.
            fence(broker).await;
        }
        if !broker.stopping.sleep(POLL_INTERVAL).await {
            return;
        }
    }
    watch.set_withdrawn(false);
}
