//! The other nodes of the cluster: how they are reached, and when this one meets them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use stream_config::ServerConfig;
use stream_metadata::commands::RegisterBroker;
use stream_rpc::RouterSettings;
use stream_rpc::quorum::PeerSettings;
use stream_types::NodeId;
use tokio::sync::mpsc;

use super::{alter_partition, full_dirs, internal_topics, membership, relocate};
use crate::broker::Broker;
use crate::context::Context;
use crate::net::{self, BoundListener};
use crate::replication::{FetchSettings, Replication};
use crate::storage::data_dir::DataDir;
use crate::storage::disk_watch::DiskWatch;
use crate::storage::partitions::Partition;
use crate::tasks;

/// How the other nodes are reached, and this one by them.
pub(super) fn peer_settings(config: &ServerConfig, cluster_id: &str) -> PeerSettings {
    let addresses: BTreeMap<NodeId, String> =
        config.quorum_voters.iter().map(|voter| (voter.node_id, voter.endpoint.to_string())).collect();
    let own_address = addresses.get(&config.node_id).cloned().unwrap_or_default();
    let listener = config.controller_listeners.first();
    PeerSettings {
        listener: listener.map(|listener| (listener.name.clone(), listener.protocol)).unwrap_or_default(),
        node_id: config.node_id,
        cluster_id: cluster_id.into(),
        own_address,
        addresses,
        security: config.cluster.controller_security.clone(),
    }
}

pub(super) fn router_settings(config: &ServerConfig) -> RouterSettings {
    let (listener, security) = (config.inter_broker_listener_name.clone(), config.cluster.broker_security.clone());
    RouterSettings { node_id: config.node_id, listener, security }
}

/// Creates the replication, and the queue of partitions whose ISR needs a review.
pub(super) fn replication(
    context: &Context,
    cluster_id: &str,
    fetchers_min: usize,
    disk_watch: &Arc<DiskWatch>,
) -> (Replication, mpsc::Receiver<Arc<Partition>>) {
    let config = &context.config;
    let settings = FetchSettings {
        node_id: config.node_id,
        cluster_id: cluster_id.into(),
        broker_epoch: Arc::new(AtomicI64::new(-1)),
        listener: config.inter_broker_listener_name.clone(),
        security: config.cluster.broker_security.clone(),
        fetchers_min,
        wait: config.cluster.fetch_wait,
        partition_bytes_max: config.cluster.partition_bytes_max,
        response_bytes_max: config.cluster.response_bytes_max,
        disk_space: Arc::clone(&context.disk_space),
        disk_watch: Arc::clone(disk_watch),
        throttle: Arc::default(),
        remote_starts: config.store.is_some().then(Arc::default),
    };
    Replication::new(context.clock, settings, Arc::clone(&context.log_dirs), config.cluster.session_timeout)
}

/// Lets the other voters in, without whom there is no controller; the listeners that are left are for clients.
pub(super) fn join_quorum(broker: &Arc<Broker>, listeners: Vec<BoundListener>) -> Vec<BoundListener> {
    // Before the registration: a node may be waiting for its renewed certificate.
    let config = &broker.config;
    net::CertificateWatch::new(&broker.certificates, &config.cluster.outgoing_tls, |name| config.hosts_of(name)).spawn(
        broker.refused_reloads.clone(),
        broker.clock,
        &broker.stopping,
    );

    broker.spawn("quorum keep-alives", broker.controller.clone().send_keep_alives());
    if broker.controller.started_alone() {
        return listeners;
    }
    broker.spawn("voter discovery", broker.controller.clone().discover_voters(broker.image().cluster_id().to_owned()));
    broker.controller.start_polling();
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
    tasks::spawn_draining("ISR changes", alter_partition::run(Arc::clone(broker), to_review));
    if let Some(registration) = registration {
        broker.spawn("registration", membership::stay_registered(Arc::clone(broker), registration));
        broker.spawn("isolation check", super::isolation::watch(Arc::clone(broker)));
        broker.spawn("unserved partitions", super::unserved::watch(Arc::clone(broker)));
        broker.spawn("unreadable logs", super::unserved::retry_reads(Arc::clone(broker)));
        broker.spawn("reassigned logs", super::reassigned::watch(Arc::clone(broker)));
        broker.spawn("voter clocks", super::voter_clocks::watch(Arc::clone(broker)));
        broker.spawn("log reports", super::report_logs::run(Arc::clone(broker)));
        broker.spawn("internal topic growth", internal_topics::grow(Arc::clone(broker), data_dir.is_new));
    } else {
        broker.spawn("former broker", membership::fence_former_broker(Arc::clone(broker)));
    }
    broker.spawn("full log directories", full_dirs::watch(Arc::clone(broker)));
    broker.spawn("hung disk check", super::hung_disk::watch(Arc::clone(broker)));
    broker.spawn("log repair", crate::recovery::watch(Arc::clone(broker)));
    broker.spawn("log relocation", relocate::watch(Arc::clone(broker)));
    broker.spawn("leader rebalance", membership::rebalance(Arc::clone(broker)));
    broker.spawn("overdue brokers", crate::handlers::probe_overdue_brokers(Arc::clone(&broker.context)));
    super::register::wait_until_unfenced(broker).await;
}
