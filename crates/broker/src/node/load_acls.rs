//! The time between a node's start and its first current ACLs (`security/authorization`).
//!
//! A broker loads them in `serve`, after its registration and its catalog's ACLs. A dedicated controller does it here.

use std::sync::Arc;
use std::time::Duration;

use stream_config::ServerConfig;
use stream_metadata::commands::{ElectLeaders, ElectionType};
use stream_metadata::{Command, SecurityProtocol};
use stream_security::Principal;

use crate::broker::Broker;
use crate::net::ListenerTls;
use crate::security::audit::AuditTrail;
use crate::security::authorization::{Authorization, NodeLogin};

const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// A node that waits for less is no cause for a warning: this one may not need it to catch up.
const WARN_AFTER: Duration = Duration::from_secs(5);

/// The authorization of a starting node.
pub(super) fn authorization(
    config: &ServerConfig,
    certificates: &[Arc<ListenerTls>],
    audit: &Arc<AuditTrail>,
) -> Arc<Authorization> {
    Arc::new(Authorization::new(config.authorizer.clone(), node_login(config, certificates), Arc::clone(audit)))
}

/// `None` if the configuration does not tell, as with OAUTHBEARER.
fn node_login(config: &ServerConfig, certificates: &[Arc<ListenerTls>]) -> Option<NodeLogin> {
    let listener = config.controller_listeners.first()?;
    let security = &config.cluster.controller_security;

    let principal = match listener.protocol {
        SecurityProtocol::Plaintext => Principal::anonymous(),
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => Principal::user(&security.username()?),
        SecurityProtocol::Ssl => {
            let tls = certificates.iter().find(|tls| tls.listener() == listener.name)?;
            tls.principal_of_subject(&security.certificate()?.subject)?
        }
    };
    Some(NodeLogin { listener: listener.name.clone(), principal })
}

/// Starts the tasks that end when the ACLs are loaded.
pub(super) fn start(broker: &Arc<Broker>) {
    if !broker.authorization.is_on() {
        return;
    }

    broker.spawn("nodes that wait for ACLs", warn_of_waiting_node(Arc::clone(broker)));
    if !broker.config.roles.broker {
        broker.spawn("first ACLs", load_on_controller(Arc::clone(broker)));
    }
}

async fn load_on_controller(broker: Arc<Broker>) {
    // A controller of 0.9.0 would reply before the migration, when this node has applied no ACL yet.
    broker.controller.migrated().await;

    // A command that changes nothing returns when all earlier ones are applied here. The quorum's high watermark would
    // not do: that of a new leader can be behind what its predecessor has committed.
    let barrier =
        Command::ElectLeaders(ElectLeaders { election: ElectionType::Preferred, partitions: Some(Vec::new()) });
    while broker.controller.submit(barrier.clone()).await.is_err() {
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
    broker.authorization.load();
}

async fn warn_of_waiting_node(broker: Arc<Broker>) {
    let warn = async {
        let principal = broker.authorization.waiting_node.wait().await;
        tokio::time::sleep(WARN_AFTER).await;
        tracing::warn!(
            "{principal} sends the requests of a node, and must wait until this node has loaded the ACLs; if it is a \
             voter, that may never happen: add it to super.users on every node"
        );
    };

    tokio::select! {
        () = warn => {}
        () = broker.authorization.loaded() => {}
    }
}
