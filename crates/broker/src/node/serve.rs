//! From a registered node to one that serves clients.

use std::sync::Arc;

use stream_config::FlushPolicy;
use stream_http::Sockets;
use stream_metadata::features::is_durable_by_default;
use tokio::sync::mpsc;

use super::{Node, NodeError, NodeFuture, cluster, expired_tokens, redundant_credentials, register};
use crate::broker::{Broker, ProducerIds};
use crate::features::share::HandoverFile;
use crate::http::{capture, registry, rest};
use crate::maintenance::Maintenance;
use crate::monitoring::expired_offsets;
use crate::monitoring::health::joining;
use crate::net::BoundListener;
use crate::security::audit;
use crate::security::{controller_port, unsecured};
use crate::storage::data_dir::DataDir;
use crate::storage::partitions::Partition;

/// What the start has opened, and nothing serves yet.
pub(super) struct Unserved {
    pub(super) listeners: Vec<BoundListener>,
    pub(super) registry: Option<Sockets>,
    pub(super) capture: Option<Sockets>,
    pub(super) rest: Option<Sockets>,
    /// Partitions whose ISR is to be reviewed.
    pub(super) to_review: mpsc::Receiver<Arc<Partition>>,
}

impl Node {
    /// Registers with the controller, and waits for as long as there is none. May be cancelled for [`Node::stop`].
    ///
    /// # Errors
    /// When the controller refuses.
    pub fn register(&mut self) -> NodeFuture<'_, ()> {
        Box::pin(async move {
            self.registration = register::register(&self.broker, &self.data_dir).await?;
            Ok(())
        })
    }

    /// Opens the client listeners, and returns when the node is ready. Call it once, after [`Node::register`].
    ///
    /// # Errors
    /// When the metadata has users or ACLs that the configuration would ignore, or a thread cannot be started.
    pub fn serve(&mut self) -> NodeFuture<'_, ()> {
        Box::pin(self.start_serving())
    }

    async fn start_serving(&mut self) -> Result<(), NodeError> {
        let Unserved { listeners, registry, capture, rest, to_review } =
            self.unserved.take().expect("a node is served once");
        let broker = Arc::clone(&self.broker);
        expired_offsets::start(&broker);
        // The image is current only since the registration. An older one could have a shorter retention, or lack an ACL.
        let maintenance = Maintenance::start(&broker)
            .map_err(|error| NodeError::storage(format!("cannot start the maintenance of logs: {error}")))?;
        self.maintenance = Some(maintenance);
        if let Some(reason) = unsecured::refusal(&broker.config, &broker.image()) {
            self.stop().await?;
            return Err(NodeError::configuration(reason));
        }
        broker.queues.restore_handovers(&HandoverFile::of(&self.data_dir));
        start_writing(&broker).await?;
        broker.credentials.start(&broker.stopping);
        cluster::join(&broker, &self.data_dir, self.registration.take(), to_review).await;
        ProducerIds::prefetch(&broker);
        if self.data_dir.is_new && broker.config.roles.broker {
            joining::watch(&broker);
        }
        self.health.set_serving();
        registry::start(registry, &broker, &listeners);
        rest::start(rest, &broker, &listeners);
        listeners.into_iter().for_each(|listener| listener.start(&broker));
        capture::start(capture, &broker);
        announce(&broker, &self.data_dir);
        Ok(())
    }
}

/// Starts what writes by itself.
async fn start_writing(broker: &Arc<Broker>) -> Result<(), NodeError> {
    register::declare_acls(broker).await?;
    if broker.config.roles.broker {
        // Not earlier: the catalog may have taken a permission away, or given a resource its first ACL.
        broker.authorization.load();
    }

    audit::start(&broker.context, &broker.audit);
    broker.schemas.start();
    broker.mirrors.start();
    expired_tokens::start(broker);
    redundant_credentials::start(broker);
    let first_backup = broker.store.backups.delay();
    broker.store.start(broker.replication.remote_starts()).await;
    crate::recovery::start(broker, first_backup).await;
    broker.topic_restores.start();
    Ok(())
}

fn announce(broker: &Broker, data_dir: &DataDir) {
    let config = &broker.config;
    let open = config.sasl.readable_passwords(&config.listeners, &config.controller_listeners);
    if !open.is_empty() {
        tracing::warn!(
            "passwords and tokens are sent unencrypted to {}: PLAIN or OAUTHBEARER without TLS",
            open.join(", ")
        );
    }
    unsecured::warnings(config, controller_port::is_sole(broker)).iter().for_each(|line| tracing::warn!("{line}"));
    if let Some(warning) = unsecured::staged_users_warning(config, &broker.image()) {
        tracing::warn!("{warning}");
    }
    let list = |listeners: &[stream_config::Listener]| {
        listeners.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    };
    if !config.listeners.is_empty() {
        tracing::info!("listening on {}", list(&config.listeners));
    }
    if !config.controller_listeners.is_empty() {
        tracing::info!("controller on {}", list(&config.controller_listeners));
    }
    let dirs: Vec<String> = data_dir.paths().iter().map(|dir| dir.display().to_string()).collect();
    let new = if data_dir.is_new { "new " } else { "" };
    tracing::info!("data in {} ({new}cluster {}, node {})", dirs.join(", "), data_dir.cluster_id, config.node_id);
    let acknowledged = match config.flush_policy {
        FlushPolicy::Auto if broker.controller.started_alone() => "every acknowledged record is synced to disk",
        FlushPolicy::Auto if is_durable_by_default(&broker.image()) => {
            "every acknowledged record is in all in-sync replicas, and synced on two of them or on the only one"
        }
        FlushPolicy::Auto => "every acknowledged record is in all in-sync replicas, and synced where that is one",
        FlushPolicy::Always => "every acknowledged record is synced on each in-sync replica",
        FlushPolicy::Never => "the operating system decides when records reach the disk",
    };
    tracing::info!("ready: {} partitions; {acknowledged}", broker.partitions.all().len());
}
