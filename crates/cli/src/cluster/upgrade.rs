//! `cluster upgrade`.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use stream_catalog::default_min_insync_replicas;
use stream_client::{AclFilter, Client, ClientError, ConfigResource, OfferedVersions, Partition, Target};
use stream_security::acl::{AclHost, Permission};
use stream_types::ErrorCode;
use tokio::time::{Instant, sleep};

use crate::acls::text::{description, operations, together};
use crate::cluster_name::ClusterName;
use crate::confirm::confirm;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{escaped, print, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster upgrade --dry-run
      checks that every node runs this release
  hanzo-stream cluster upgrade
      enables its features; nodes cannot be rolled back afterwards";

/// What the command raises. `metadata.version` stays as it is.
const FEATURES: [&str; 5] =
    ["hanzo.version", "transaction.version", "group.version", "share.version", "streams.version"];
/// The `hanzo.version` from which an ALLOW for a subnet applies. Only a cluster that still runs 0.9.0 can be below it.
const SUBNET_LEVEL: i16 = 5;
/// The `hanzo.version` from which `min.insync.replicas` is 2 for a partition with three or more replicas, unless it is set.
const MIN_ISR_LEVEL: i16 = 7;
const TRIED: &str = "upgrading the cluster";
/// How long a refusal is retried: the controller may not yet have heard a node that has just started.
const RETRY_MAX: Duration = Duration::from_secs(2);
const BACKOFF: Duration = Duration::from_millis(500);

/// Arguments of `cluster upgrade`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct UpgradeArguments {
    /// Check that every node supports the new levels, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not prompt for confirmation (scripts are never prompted)
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

/// The level that a feature has, and the highest that this release supports.
#[derive(Clone, Copy, Debug)]
struct Upgrade {
    feature: &'static str,
    from: i16,
    to: i16,
}

pub(crate) async fn run(arguments: UpgradeArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let offered = client.offered_versions(Target::Any).await.tried(|| TRIED.to_owned())?;
    let upgrades = FEATURES.iter().map(|feature| Upgrade::of(&offered, feature)).collect::<Result<Vec<_>, _>>()?;
    if upgrades[0].from < SUBNET_LEVEL && upgrades[0].to >= SUBNET_LEVEL {
        review_subnet_acls(&client, &arguments).await?;
    }
    let mut stopped = Vec::new();
    if upgrades[0].from < MIN_ISR_LEVEL && upgrades[0].to >= MIN_ISR_LEVEL {
        stopped = partitions_that_would_stop(&client).await.tried(|| TRIED.to_owned())?;
        review_stopped(&client, &stopped, &arguments).await?;
    }

    let raised = upgrades.iter().filter(|upgrade| upgrade.from < upgrade.to);
    let levels: Vec<(&str, i16)> = raised.map(|upgrade| (upgrade.feature, upgrade.to)).collect();
    if !levels.is_empty() {
        raise(&client, &levels, arguments.dry_run).await.tried(|| TRIED.to_owned())?;
    }

    if arguments.connection.is_json() {
        // The fields at the top level describe `hanzo.version`.
        let mut object = upgrades[0].as_json();
        object["dry_run"] = arguments.dry_run.into();
        object["features"] = upgrades.iter().map(Upgrade::as_json).collect();
        object["stopped_partitions"] = stopped.into();
        return print_json(&object);
    }
    print(&upgrades.iter().map(|upgrade| upgrade.line(arguments.dry_run)).collect::<String>())
}

/// Names the ACLs that begin to let clients in. They may have been stored, without effect, long ago.
async fn review_subnet_acls(client: &Client, arguments: &UpgradeArguments) -> Result<(), CliError> {
    let acls = match client.describe_acls(&AclFilter::ALL).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => return Ok(()),
        described => described.tried(|| TRIED.to_owned())?,
    };

    let allowed = acls.iter().filter(|acl| acl.permission == Permission::Allow);
    let groups = together(allowed.filter(|acl| AclHost::parse(&acl.host).is_subnet()));
    for acls in &groups {
        let what = escaped(&description(&acls[0]));
        eprintln!("WARN the upgrade puts this ACL for a subnet into force: {what}: allow {}", operations(acls));
    }

    if groups.is_empty() || arguments.dry_run || arguments.yes {
        return Ok(());
    }
    confirm(&ClusterName::of(&arguments.connection, client).await?, "upgrade, and allow these subnets")
}

/// The partitions that accept acks=all now, and have fewer in-sync replicas than the new default of `min.insync.replicas`.
async fn partitions_that_would_stop(client: &Client) -> Result<Vec<String>, ClientError> {
    let moving = client.reassignments().await?;

    let mut stopped = Vec::new();
    for topic in client.all_topics().await? {
        let is_short = |partition: &&Partition| {
            let moving = moving.iter().find(|one| one.topic == topic.name && one.partition == partition.index);
            partition.isr.len() == 1 && default_min_insync_replicas(partition.replication_factor(moving)) > 1
        };
        let short: Vec<&Partition> = topic.partitions.iter().filter(is_short).collect();
        if short.is_empty() {
            continue;
        }

        let configs = client.describe_configs(&ConfigResource::topic(&topic.name), false).await?;
        if configs.iter().any(|entry| entry.name == "min.insync.replicas" && entry.source.is_default()) {
            stopped.extend(short.iter().map(|partition| format!("{}-{}", topic.name, partition.index)));
        }
    }
    Ok(stopped)
}

async fn review_stopped(client: &Client, stopped: &[String], arguments: &UpgradeArguments) -> Result<(), CliError> {
    if stopped.is_empty() {
        return Ok(());
    }

    eprintln!(
        "WARN the upgrade raises the default min.insync.replicas to 2, so these partitions reject acks=all until a second \
         replica is in sync: {}; wait for that, or set min.insync.replicas=1 on their topics",
        escaped(&stopped.join(", "))
    );
    if arguments.dry_run || arguments.yes {
        return Ok(());
    }
    confirm(&ClusterName::of(&arguments.connection, client).await?, "upgrade, and stop these partitions")
}

impl Upgrade {
    fn of(offered: &OfferedVersions, feature: &'static str) -> Result<Upgrade, CliError> {
        let from = offered.finalized.iter().find(|(name, _)| name == feature).map_or(0, |(_, level)| *level);
        match offered.features.iter().find(|(name, _, _)| name == feature) {
            Some(&(_, _, to)) => Ok(Upgrade { feature, from, to }),
            None => {
                Err(CliError::refused(TRIED, format!("a broker does not support {feature}: upgrade every node first")))
            }
        }
    }

    fn as_json(&self) -> Value {
        json!({"feature": self.feature, "from": self.from, "to": self.to})
    }

    fn line(&self, dry_run: bool) -> String {
        let Upgrade { feature, from, to } = self;
        match (from < to, dry_run) {
            (false, _) => format!("{feature} is {to} already\n"),
            (true, true) => format!("{feature} can be raised from {from} to {to}; nothing was changed\n"),
            (true, false) => format!("{feature} raised from {from} to {to}\n"),
        }
    }
}

async fn raise(client: &Client, levels: &[(&str, i16)], validate_only: bool) -> Result<(), ClientError> {
    let deadline = Instant::now() + RETRY_MAX;
    loop {
        match client.raise_features(levels, validate_only).await {
            Err(error) if error.code() == Some(ErrorCode::InvalidUpdateVersion) && Instant::now() < deadline => {
                sleep(BACKOFF).await;
            }
            done => return done,
        }
    }
}
