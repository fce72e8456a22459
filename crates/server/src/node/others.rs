//! The other nodes of the cluster: how they are reached, and when this one meets them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use stream_metadata::controller::RegisterBroker;
use stream_types::NodeId;
use tokio::sync::mpsc;

use super::{full_dirs, in_sync, internal_topics, membership, relocate, repair};
use crate::broker::Broker;
use crate::clock::Clock;
use crate::config::ServerConfig;
use crate::data_dir::DataDir;
use crate::net::{self, BoundListener};
use crate::partitions::{DiskSpace, LogDirs, Partition};
use crate::peers::PeerSettings;
use crate::replication::{FetchSettings, Replication};

/// How the other nodes are reached, and this one by them.
pub(super) fn peer_settings(config: &ServerConfig) -> PeerSettings {
    let addresses: BTreeMap<NodeId, String> =
        config.quorum_voters.iter().map(|voter| (voter.node_id, voter.endpoint.to_string())).collect();
    let own_address = addresses.get(&config.node_id).cloned().unwrap_or_default();
    let listener = config.controller_listeners.first();
    PeerSettings {
        listener: listener.map(|listener| (listener.name.clone(), listener.protocol)).unwrap_or_default(),
        node_id: config.node_id,
        own_address,
        addresses,
        security: config.cluster.controller_security.clone(),
    }
}

/// Following others, with the partitions whose in-sync replicas are to be looked at.
pub(super) fn replication(
    config: &ServerConfig,
    clock: Clock,
    log_dirs: &Arc<LogDirs>,
    disk_space: &Arc<DiskSpace>,
) -> (Replication, mpsc::Receiver<Arc<Partition>>) {
    let settings = FetchSettings {
        node_id: config.node_id,
        broker_epoch: Arc::new(AtomicI64::new(-1)),
        listener: config.inter_broker_listener_name.clone(),
        security: config.cluster.broker_security.clone(),
        wait: config.cluster.fetch_wait,
        partition_bytes_max: config.cluster.partition_bytes_max,
        response_bytes_max: config.cluster.response_bytes_max,
        disk_space: Arc::clone(disk_space),
        throttle: Arc::default(),
        remote_starts: config.store.is_some().then(Arc::default),
    };
    Replication::new(clock, settings, Arc::clone(log_dirs))
}

/// Lets the other voters in, without whom there is no controller; the listeners that are left are for clients.
pub(super) fn meet(broker: &Arc<Broker>, listeners: Vec<BoundListener>) -> Vec<BoundListener> {
    // Before the registration: a node may be waiting for its renewed certificate.
    net::watch_certificates(&broker.certificates, &broker.config.cluster.outgoing_tls, broker.clock, &broker.stopping);
    if broker.controller.started_alone() {
        return listeners;
    }
    tokio::spawn(broker.controller.clone().discover_voters(broker.image().cluster_id().to_owned()));
    broker.controller.ask_for_messages();
    let (controllers, clients): (Vec<_>, Vec<_>) = listeners.into_iter().partition(BoundListener::is_controller);
    controllers.into_iter().for_each(|listener| listener.start(broker));
    clients
}

/// Takes part in a cluster of several nodes, and returns when this broker can serve clients.
pub(super) async fn join(
    broker: &Arc<Broker>,
    data_dir: &DataDir,
    registration: Option<RegisterBroker>,
    to_review: mpsc::Receiver<Arc<Partition>>,
) {
    tokio::spawn(in_sync::keep(Arc::clone(broker), to_review));
    if let Some(registration) = registration {
        tokio::spawn(membership::stay(Arc::clone(broker), registration));
        tokio::spawn(super::isolation::watch(Arc::clone(broker)));
        tokio::spawn(super::reassigned::watch(Arc::clone(broker)));
        tokio::spawn(super::voter_clocks::watch(Arc::clone(broker)));
        tokio::spawn(super::report_logs::run(Arc::clone(broker)));
        tokio::spawn(internal_topics::grow(Arc::clone(broker), data_dir.is_new));
    }
    tokio::spawn(full_dirs::watch(Arc::clone(broker)));
    tokio::spawn(super::hung_disk::watch(Arc::clone(broker)));
    tokio::spawn(repair::watch(Arc::clone(broker)));
    tokio::spawn(relocate::watch(Arc::clone(broker)));
    tokio::spawn(membership::rebalance(Arc::clone(broker)));
    tokio::spawn(crate::handlers::probe_overdue_brokers(Arc::clone(broker)));
    super::register::wait_until_unfenced(broker).await;
}
