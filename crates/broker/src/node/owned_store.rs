//! Keeps a node that has lost its disk from founding a new, empty cluster while the object store holds the old one,
//! or the service has a record of it. Nor is a cluster founded with an open controller port.
//!
//! Only the voter with the lowest id founds a cluster, and only with an empty data directory. Every other start passes without a
//! request. That voter starts if the store has no owner, or if another voter has a cluster for it to join.

use std::time::Duration;

use bytes::Bytes;
use stream_config::ServerConfig;
use stream_host::Host;
use stream_rpc::{CallError, ClientId, NodeIdentity, Peer};
use stream_store::{Store, StoreError};
use stream_store_logic::backup::MANIFESTS;
use stream_types::NodeId;
use stream_wire::node_message::MessageKind;
use tokio::task::JoinSet;

use super::startup_retry::StartupRetry;
use crate::security::unsecured;
use crate::storage::data_dir;

/// The time limit of a request to another voter, and the pause before it is repeated.
const REQUEST_MAX: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(250);

/// Writes nothing. The error is the reason why this node must not start.
pub(super) async fn check(host: &dyn Host, config: &ServerConfig, startup_retry: &StartupRetry) -> Result<(), String> {
    if !is_lowest_voter(config) {
        return Ok(());
    }
    let open_port = open_port_refusal(host, config);
    let may_have_lost_disk = config.store.is_some() || config.founding_refusal.is_some();
    let needs_check = open_port.is_some() || (may_have_lost_disk && data_dir::is_new(host, config));
    // The start itself reports what is wrong with the directories.
    if !needs_check || data_dir::look_for_metadata(host, config).is_err() {
        return Ok(());
    }

    let mut unowned = Box::pin(async {
        match (config.founding_refusal.as_ref().or(open_port.as_ref()), &config.store) {
            (Some(refusal), _) => Err(refusal.clone()),
            (None, Some(settings)) => check_unowned(&Store::for_broker(settings.clone()), startup_retry).await,
            (None, None) => Ok(()),
        }
    });
    let mut joins = Box::pin(has_cluster(config));
    tokio::select! {
        has_cluster = &mut joins => if has_cluster { Ok(()) } else { unowned.await },
        verdict = &mut unowned => {
            let Err(reason) = verdict else { return Ok(()) };
            if config.quorum_voters.len() > 1 {
                tracing::info!("this node has no data, and waits for the other voters to say whether they have a cluster");
                // The operator may start those only after `systemctl start` has returned here.
                super::notify_systemd("READY=1\nSTATUS=waiting for the other voters");
            }
            if joins.await { Ok(()) } else { Err(reason) }
        }
    }
}

/// Why this node will not start unless another voter has a cluster for it to join. Uses no network.
pub(super) fn open_port_refusal(host: &dyn Host, config: &ServerConfig) -> Option<String> {
    let refusal = unsecured::founding_refusal(config)?;
    (is_lowest_voter(config) && data_dir::has_no_cluster(host, config)).then_some(refusal)
}

fn is_lowest_voter(config: &ServerConfig) -> bool {
    config.quorum_voters.iter().map(|voter| voter.node_id).min() == Some(config.node_id)
}

async fn check_unowned(store: &Store, startup_retry: &StartupRetry) -> Result<(), String> {
    let may_pass = |error: &StoreError| matches!(error, StoreError::Timeout { .. } | StoreError::Unavailable { .. });
    match startup_retry.retry(may_pass, async || sign_of_a_cluster(store).await).await {
        Ok(None) | Err(StoreError::NoBucket { .. } | StoreError::NoDirectory { .. }) => Ok(()),
        Ok(Some(sign)) => Err(format!("the data directory is empty, but the object store {} {sign}", store.url())),
        Err(error) => Err(format!(
            "the data directory is empty, and no new cluster is founded until the object store shows that there is none to \
             restore: {error}"
        )),
    }
}

/// What was found, and what to do. Backups count too: `restore` does not need the `cluster` object, and would refuse them under a new owner.
async fn sign_of_a_cluster(store: &Store) -> Result<Option<String>, StoreError> {
    const RESTORE: &str = "run `hanzo-stream restore` with this configuration to bring that cluster back, or set another \
                           hanzo.store.url for a new one";
    const NO_BACKUP: &str = "mount its volume. If that is lost, set another hanzo.store.url for a new cluster, or delete `cluster` and \
                             `claims/` in the store to continue beside the old archive";
    Ok(match (store.read_owner().await?, !store.list(MANIFESTS).await?.is_empty()) {
        (Some(owner), true) => Some(format!("belongs to cluster {}: {RESTORE}", owner.cluster_id)),
        (Some(owner), false) => {
            Some(format!("belongs to cluster {}, which has no backup there: {NO_BACKUP}", owner.cluster_id))
        }
        (None, true) => Some(format!("has the backups of a cluster: {RESTORE}")),
        (None, false) => None,
    })
}

/// Waits until one of the other voters has a cluster, or all of them have none. Until then this node could neither join nor found one.
async fn has_cluster(config: &ServerConfig) -> bool {
    let mut requests = JoinSet::new();
    for voter in config.quorum_voters.iter().filter(|voter| voter.node_id != config.node_id) {
        let (node, address) = (config.node_id, voter.endpoint.to_string());
        let (security, cluster_id) = (config.cluster.controller_security.clone(), config.cluster_id.clone());
        let voter =
            NodeIdentity { cluster_id: cluster_id.as_deref().unwrap_or_default().into(), node_id: voter.node_id };
        requests.spawn(async move {
            let (cluster_id, mut is_logged) = (Bytes::from(cluster_id.unwrap_or_default()), false);
            let request = async || {
                let connection = stream_rpc::connect(&address, &voter, ClientId::Node, &security, REQUEST_MAX).await?;
                let peer = Peer { connection: &connection, sender: node, timeout: REQUEST_MAX };
                peer.node_message(MessageKind::Voters, cluster_id.clone()).await
            };
            loop {
                match Box::pin(request()).await.map(|content| serde_json::from_slice::<Vec<(NodeId, String)>>(&content))
                {
                    Ok(Ok(voters)) => return !voters.is_empty(),
                    Err(CallError::Unreachable(error)) if error.is_nobody_there() => {}
                    Err(error) if !std::mem::replace(&mut is_logged, true) => {
                        tracing::info!("cannot ask the voter at {address} for its cluster: {error}");
                    }
                    _ => {}
                }
                tokio::time::sleep(PAUSE).await;
            }
        });
    }
    while let Some(response) = requests.join_next().await {
        if response.unwrap_or(false) {
            return true;
        }
    }
    false
}
