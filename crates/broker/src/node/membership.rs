//! This broker as a member of its cluster: it comes back when it was fenced, hands over what it leads before it stops, and as the
//! active controller gives partitions back to their preferred leaders.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use stream_host::Exit;
use stream_metadata::commands::{
    ElectLeaders, ElectionType, FenceBroker, RegisterBroker, ShutDownBroker, UnfenceBroker,
};
use stream_metadata::{Command, MetadataImage, Reply};
use stream_rpc::join_address;

use crate::broker::Broker;

/// How often the broker checks whether it is fenced, if the metadata does not change.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a controller may take to move what this broker leads, before it stops all the same.
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for an election among the controllers.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(1);
const UNLIST_TIMEOUT: Duration = Duration::from_secs(1);

/// Unfences this broker, now and whenever the controller has fenced it, until the broker stops.
pub(super) async fn stay_registered(broker: Arc<Broker>, registration: RegisterBroker) {
    let mut applied = broker.controller.follow_applied();
    loop {
        if broker.image().broker(broker.node_id()).is_none() {
            register_again(&broker, registration.clone()).await;
        }
        if is_fenced(&broker) && !broker.disk_watch.is_hung() && !broker.disk_watch.is_withdrawn() {
            let command = UnfenceBroker { broker_id: broker.node_id(), broker_epoch: broker.broker_epoch() };
            // It is tried again.
            let _ = broker.controller.submit(Command::UnfenceBroker(command)).await;
        }
        tokio::select! {
            _ = applied.changed() => {}
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
            () = broker.stopping.requested() => return,
        }
    }
}

/// Fences the broker that this node was before it became a controller only. Its session never expires, because the active controller
/// hears this node as a voter, and so it would keep its partitions without serving them.
pub(super) async fn fence_former_broker(broker: Arc<Broker>) {
    let broker_id = broker.node_id();
    loop {
        let unfenced_epoch =
            broker.image().broker(broker_id).filter(|former| !former.fenced).map(|former| former.epoch);
        if let Some(broker_epoch) = unfenced_epoch {
            // What fails is retried.
            let response =
                broker.controller.submit(Command::FenceBroker(FenceBroker { broker_id, broker_epoch })).await;
            if response.is_ok() {
                tracing::info!("fencing broker {broker_id}: its node is now only a controller (process.roles)");
            }
        }
        // The image may still be catching up, so one look is not enough.
        if !broker.stopping.sleep(CHECK_INTERVAL).await {
            return;
        }
    }
}

/// An operator has unregistered this broker although it runs.
async fn register_again(broker: &Broker, registration: RegisterBroker) {
    let response = broker.controller.submit(Command::RegisterBroker(registration)).await;
    // What fails is tried again.
    if let Ok(Reply::RegisterBroker(Ok(epoch))) = response {
        broker.current_epoch.store(epoch, Ordering::Relaxed);
        broker.replication.set_registered(epoch);
        tracing::info!("this broker was unregistered while running, and has registered again: stop it first");
    }
}

/// Ends the process if another has registered with its id since. Both would lead, and acknowledge records that only one of them keeps.
pub(super) fn exit_if_replaced(broker: &Broker, image: &MetadataImage) {
    let (node, epoch) = (broker.node_id(), broker.broker_epoch());
    let other = image.broker(node).filter(|other| other.incarnation_id != broker.incarnation_id);
    if let Some(other) = other.filter(|other| epoch >= 0 && other.epoch > epoch) {
        let addresses: Vec<String> = other.endpoints.iter().map(|at| join_address(&at.host, at.port)).collect();
        broker.host.exit(Exit::Configuration, &format!(
            "DUPLICATE_BROKER_REGISTRATION: another process, at {}, has replaced this one as broker {node}; give each node its own node.id",
            addresses.join(", ")
        ));
    }
}

/// Whether the controller takes this process for dead, or does not know yet that it serves.
pub(super) fn is_fenced(broker: &Broker) -> bool {
    let image = broker.image();
    image.broker(broker.node_id()).is_some_and(|known| known.fenced && known.epoch == broker.broker_epoch())
}

/// Has others lead what this broker leads, before it stops. Returns whether a controller has done that.
pub(super) async fn controlled_shutdown(broker: &Broker) -> bool {
    if broker.controller.is_alone() || !broker.config.cluster.controlled_shutdown {
        return false;
    }
    if !broker.config.roles.broker {
        broker.controller.resign();
        return false;
    }
    let command = ShutDownBroker { broker_id: broker.node_id(), broker_epoch: broker.broker_epoch() };
    let is_handed_over = tokio::select! {
        handed_over = broker.controller.submit(Command::ShutDownBroker(command)) => handed_over.is_ok(),
        () = no_controller(broker) => false,
        () = tokio::time::sleep(CONTROLLED_SHUTDOWN_TIMEOUT) => false,
    };
    if !is_handed_over {
        tracing::warn!(
            "no controller completed the controlled shutdown: clients find the new leaders after this broker has stopped"
        );
    }
    broker.controller.resign();
    if is_handed_over {
        wait_for_successor(broker).await;
    }
    is_handed_over
}

/// Waits until this node knows the next active controller, to which [`unlist`] goes. Once its listeners are closed it would not hear of it.
async fn wait_for_successor(broker: &Broker) {
    if broker.controller.status().voters.len() == 1 {
        return;
    }
    let deadline = broker.clock.deadline(SUCCESSOR_TIMEOUT);
    let has_successor = || broker.controller.status().leader.is_some_and(|leader| leader != broker.node_id());
    while !has_successor() && !broker.clock.has_passed(deadline) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Takes a stopping broker out of Metadata responses, so that clients do not dial an address that may have gone silent. Otherwise that
/// happens when its session expires.
pub(super) async fn unlist(broker: &Broker) {
    let command = FenceBroker { broker_id: broker.node_id(), broker_epoch: broker.broker_epoch() };
    let _ =
        tokio::time::timeout(UNLIST_TIMEOUT, broker.controller.submit_while_stopping(Command::FenceBroker(command)))
            .await;
}

/// Waits until there has been no active controller for a while: all nodes of the cluster stop.
async fn no_controller(broker: &Broker) {
    let mut missed = 0;
    while missed < 5 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        missed = if broker.controller.status().leader.is_none() { missed + 1 } else { 0 };
    }
}

/// Gives partitions back to their preferred leaders, in time and while this node is the active controller.
pub(super) async fn rebalance(broker: Arc<Broker>) {
    let Some(interval) = broker.config.cluster.rebalance_interval else { return };
    while broker.stopping.sleep(interval).await {
        if broker.controller.is_active() && !broker.controller.is_alone() {
            let command = ElectLeaders { election: ElectionType::Preferred, partitions: None };
            // Those that cannot lead now have their turn the next time.
            let _ = broker.controller.submit(Command::ElectLeaders(command)).await;
        }
    }
}
