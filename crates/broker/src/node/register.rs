//! Registers the broker with the controller, and then compares its disks with the metadata.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use stream_config::FlushPolicy;
use stream_metadata::commands::{DeclareAcls, DeclareAclsReply, FenceBroker, RegisterBroker};
use stream_metadata::{Command, Endpoint, Reply, features};
use stream_partition::RunFacts;
use stream_types::ErrorCode;

use super::error::NodeError;
use super::migrate::{migrate, migrate_or_exit};
use crate::broker::Broker;
use crate::monitoring::health::duplicate_broker;
use crate::monitoring::health::placement;
use crate::storage::data_dir::{DataDir, LOCK, boot_id};

/// The wait for a controller is logged after this time.
const WARN_AFTER: Duration = Duration::from_secs(5);
/// How long the client listeners wait for the controller to unfence this broker.
const UNFENCE_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long a broker of a new cluster waits for the other voters to register.
const FOUNDERS_WAIT_MAX: Duration = Duration::from_secs(3);

/// Registers this broker's endpoints. Afterwards the image has everything that was in the metadata log. Returns the registration, if this
/// node is a broker.
pub(super) async fn register(broker: &Arc<Broker>, data_dir: &DataDir) -> Result<Option<RegisterBroker>, NodeError> {
    let config = &broker.config;
    if !config.roles.broker {
        broker.spawn("migration", migrate_or_exit(Arc::clone(broker)));
        return Ok(None);
    }

    // First, because a controller of an earlier release would accept the registration, and give this broker partitions.
    migrate(broker).await?;

    let identities: Vec<_> =
        data_dir.paths().iter().map(|dir| broker.host.dir_identity(dir, &dir.join(LOCK))).collect();
    let run = RunFacts {
        syncs_every_write: config.flush_policy == FlushPolicy::Always,
        file_ids: identities.iter().map(|dir| dir.file_id).collect(),
        mount_ids: identities.iter().map(|dir| dir.mount_id).collect(),
    };
    let claim = broker.log_dirs.claim(&run, boot_id::is_known(&*broker.host, &data_dir.metadata_dir()));
    let command = RegisterBroker {
        broker_id: config.node_id,
        cluster_id: data_dir.cluster_id.clone(),
        incarnation_id: broker.incarnation_id,
        endpoints: advertised_endpoints(broker),
        rack: config.rack.clone(),
        features: features::supported(),
        log_dirs: data_dir.directory_ids(),
        // Among others it leads nothing before it serves.
        fenced: !broker.controller.started_alone(),
        is_whole: claim.is_whole,
        disks: Some(claim),
        authenticates_clients: config.authenticates_clients(),
        replicas_max: Some(config.cluster.replicas_max),
    };
    if command.fenced {
        let (log_dirs, incarnation_id) = (Arc::clone(&broker.log_dirs), broker.incarnation_id);
        tokio::task::spawn_blocking(move || log_dirs.registering(incarnation_id)).await.map_err(NodeError::storage)?;
    }

    let epoch = submit_registration(broker, &command).await?;
    broker.current_epoch.store(epoch, Ordering::Relaxed);

    // Not earlier: every registration must report what a power loss took, until the controller has recorded it.
    broker.log_dirs.forget_removed_logs();
    if command.fenced {
        write_run_markers(broker, run, epoch).await?;
    }
    boot_id::note(&*broker.host, &data_dir.metadata_dir());

    // Before the logs are opened, which a broker far above its limit may not survive.
    placement::warn_above_limit(broker);

    // Before any replica fetches, or is reported for an election.
    reject_unissued_epochs(broker).await?;
    broker.replication.set_registered(epoch);
    set_unknown_aside(broker).await?;
    report_missing_dirs(broker);
    wait_for_founders(broker).await;

    // Whatever happens while it runs, its logs are as it left them.
    Ok(Some(RegisterBroker { is_whole: true, disks: None, ..command }))
}

async fn write_run_markers(broker: &Arc<Broker>, run: RunFacts, epoch: i64) -> Result<(), NodeError> {
    let (log_dirs, facts) = (Arc::clone(&broker.log_dirs), run.clone());
    tokio::task::spawn_blocking(move || log_dirs.registered(&facts, epoch)).await.map_err(NodeError::storage)?;

    if broker.config.flush_policy == FlushPolicy::Auto {
        broker.spawn("run markers", super::run_marker::mark_commit_rule(Arc::clone(broker), run, epoch));
    }
    Ok(())
}

/// The first topics of a new cluster get as many replicas as it has brokers, so its voters wait for each other before they serve.
/// The wait is short, because a voter may be only a controller.
async fn wait_for_founders(broker: &Broker) {
    let (voters, image) = (&broker.config.quorum_voters, broker.image());
    let is_voter = voters.iter().any(|voter| voter.node_id == broker.node_id());
    let has_default = broker.static_config.configured_number(&image, "default.replication.factor").is_none();
    if !is_voter || !has_default || image.topics().iter().next().is_some() {
        return;
    }

    let mut applied = broker.controller.follow_applied();
    let registered = applied.wait_for(|_| voters.iter().all(|voter| broker.image().broker(voter.node_id).is_some()));
    let _ = tokio::time::timeout(FOUNDERS_WAIT_MAX, registered).await;
}

fn advertised_endpoints(broker: &Broker) -> Vec<Endpoint> {
    let endpoints = broker.config.advertised_listeners.iter().map(|listener| Endpoint {
        name: listener.name.clone(),
        host: listener.endpoint.host.clone(),
        port: listener.endpoint.port,
        security_protocol: listener.protocol,
    });
    endpoints.collect()
}

/// Only now does the image have every leader epoch that this broker can have written in.
async fn reject_unissued_epochs(broker: &Broker) -> Result<(), NodeError> {
    let (image, partitions) = (broker.image(), broker.partitions.all());
    let reject = move || {
        for partition in partitions {
            let topic = image.topics().by_id(partition.topic_id);
            if let Some(assigned) = topic.and_then(|topic| topic.partition(partition.id.partition)) {
                partition.reject_unissued_epoch(assigned.leader_epoch);
            }
        }
    };
    tokio::task::spawn_blocking(reject).await.map_err(NodeError::storage)
}

/// Delays the client listeners, as Kafka does. After a restart of the whole cluster, Metadata would otherwise list no broker at all, and
/// librdkafka then drops every address that it knows. A broker that stays fenced opens them all the same, so that it can be diagnosed.
pub(super) async fn wait_until_unfenced(broker: &Broker) {
    let mut applied = broker.controller.follow_applied();
    let unfenced = applied.wait_for(|_| !super::membership::is_fenced(broker));
    let _ = tokio::time::timeout(UNFENCE_WAIT_MAX, unfenced).await;
}

/// Returns the broker's epoch.
async fn submit_registration(broker: &Broker, command: &RegisterBroker) -> Result<i64, NodeError> {
    let broker_id = command.broker_id;
    loop {
        let mut refusal = match submit_at_start(broker, &Command::RegisterBroker(command.clone())).await? {
            Reply::RegisterBroker(Ok(epoch)) => return Ok(epoch),
            Reply::RegisterBroker(Err(refusal)) => refusal,
            _ => return Err(NodeError::storage("unexpected response from the controller to the registration")),
        };

        if refusal.code == ErrorCode::DuplicateBrokerRegistration {
            let Some(address) = duplicate_broker::find(broker).await else {
                // The next registration is refused again if this fails.
                let broker_epoch = broker.image().broker(broker_id).map_or(-1, |previous| previous.epoch);
                let _ = broker.controller.submit(Command::FenceBroker(FenceBroker { broker_id, broker_epoch })).await;
                continue;
            };
            refusal.message = format!("broker {broker_id} is running at {address}; give this node its own node.id");
        }
        return Err(NodeError::configuration(format!("the controller refused to register this broker: {refusal}")));
    }
}

/// Retries while there is no controller, because the other nodes may not have started yet.
///
/// # Errors
/// When the controller cannot be used, with what the operator can do.
pub(super) async fn submit_at_start(broker: &Broker, command: &Command) -> Result<Reply, NodeError> {
    let mut has_warned = false;
    loop {
        let error = match broker.controller.submit_within(command.clone(), WARN_AFTER).await {
            Ok(reply) => return Ok(reply),
            Err(ErrorCode::RequestTimedOut) if !broker.controller.started_alone() => {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!("{}", awaited(broker));
                }
                continue;
            }
            Err(ErrorCode::ClusterAuthorizationFailed) => NodeError::configuration(
                "the controller denied this broker's registration: grant its principal ClusterAction on the cluster, \
                 or list it in super.users of every node",
            ),
            Err(ErrorCode::InvalidRequest) => NodeError::configuration(
                "the controller did not understand this broker: does controller.quorum.voters name the CONTROLLER \
                 listener of every node, and not the one for clients?",
            ),
            Err(error) => NodeError::storage(format!("the controller did not register this broker: {error}")),
        };
        return Err(error);
    }
}

/// For whom this broker waits.
fn awaited(broker: &Broker) -> String {
    let listed = &broker.config.quorum_voters;
    let missing = &broker.controller.status().awaited;
    let missing: Vec<String> =
        listed.iter().filter(|voter| missing.contains(&voter.node_id)).map(ToString::to_string).collect();
    if missing.is_empty() {
        let voters: Vec<String> = listed.iter().map(ToString::to_string).collect();
        return format!(
            "waiting for a majority of the voters {}; if they are running, check their logs",
            voters.join(", ")
        );
    }
    format!(
        "waiting for {}: a new cluster forms once all voters of controller.quorum.voters are connected; if they are \
         running, check their logs; if most voters have lost their disks, run `hanzo-stream recover-quorum` on the \
         one that has not",
        missing.join(", ")
    )
}

/// Handles directories that belong to no topic. The registration was the last record of the metadata log, so the image has every topic.
async fn set_unknown_aside(broker: &Arc<Broker>) -> Result<(), NodeError> {
    const NAMES_MAX: usize = 5;
    let of_task = Arc::clone(broker);
    let set_aside = move || of_task.log_dirs.set_unknown_aside(&of_task.image());
    let stray =
        tokio::task::spawn_blocking(set_aside).await.map_err(NodeError::storage)?.map_err(NodeError::storage)?;
    if !stray.is_empty() {
        let names: Vec<_> = stray.iter().take(NAMES_MAX).map(|dir| dir.display().to_string()).collect();
        let more = if stray.len() > NAMES_MAX { ", ..." } else { "" };
        tracing::warn!(
            "{} directories belong to no topic that the cluster knows, or are old copies of partitions; they are kept \
             as {}{more}: remove them if they are not needed",
            stray.len(),
            names.join(", ")
        );
    }
    Ok(())
}

/// Logs which partitions are offline because their log directory is missing. A directory that was removed from `log.dirs`, and that no
/// partition needs, is retired.
fn report_missing_dirs(broker: &Broker) {
    let offline = broker.partitions.all().iter().filter(|partition| partition.misses_log_dir()).count();
    for dir in broker.log_dirs.missing() {
        let is_listed =
            broker.config.log_dirs.iter().any(|listed| std::path::absolute(listed).is_ok_and(|listed| listed == dir));
        if offline == 0 && !is_listed && broker.log_dirs.give_up(&dir, false).is_ok() {
            continue;
        }

        let (state, remedy) = match broker.log_dirs.startup_failure(&dir) {
            Some(reason) => (format!("has failed ({reason})"), "repair its disk"),
            None => ("is missing".to_owned(), "mount its disk, or put it back into log.dirs"),
        };
        let dir = dir.display();
        tracing::error!(
            "log directory {dir} {state}, and {offline} partitions that are in no other directory are offline: \
             {remedy}, and restart; to continue without it, and lose its records, committed offsets and schemas \
             unless another replica or a backup has them: hanzo-stream cluster log-dirs --forget {dir}"
        );
    }
}

/// Makes the metadata log hold the ACLs that the configuration declares, and no others of those that it declared before.
pub(super) async fn declare_acls(broker: &Arc<Broker>) -> Result<(), NodeError> {
    let acls = broker.config.declared.acls.clone();
    // Controllers alone may wait for each other, and the brokers have the same file.
    if !broker.config.roles.broker || acls.is_empty() && broker.image().security().declared_acls.is_empty() {
        return Ok(());
    }
    match broker.audit.submit_as_broker(&broker.context, Command::DeclareAcls(DeclareAcls { acls })).await {
        Ok(Reply::DeclareAcls(DeclareAclsReply { added, removed })) => {
            if added.len() + removed.len() > 0 {
                tracing::info!("the catalog file added {} ACLs and removed {}", added.len(), removed.len());
            }
            Ok(())
        }
        Ok(_) => Err(NodeError::storage("unexpected response from the controller to the ACLs of the catalog file")),
        Err(error) => Err(NodeError::storage(format!("the controller did not accept the declared ACLs: {error}"))),
    }
}
