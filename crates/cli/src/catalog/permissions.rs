//! The permissions for those changes that have no dry run. Without this check, `apply` would stop halfway.

use std::collections::{BTreeMap, BTreeSet};

use stream_client::{Client, Registry, Target};
use stream_schema::registry::Subject;
use stream_security::acl::Operation;
use stream_types::ErrorCode;

use super::acls::AclWork;
use super::change::Change;
use super::discovery;
use super::kind::Work;
use super::topics::TopicWork;
use crate::error::CliError;

/// An operation, on a topic or else on the cluster.
type Right = (Operation, Option<String>);

/// Fails with every permission that the brokers say the user lacks.
pub(super) async fn check(client: &Client, changes: &[Change]) -> Result<(), CliError> {
    let mut missing = BTreeMap::<Operation, Vec<String>>::new();
    let mut on_cluster = Vec::new();
    for (operation, topic) in needed(client, changes).await {
        match topic {
            Some(topic) if client.may_on_topic(operation, &topic).await == Some(false) => {
                missing.entry(operation).or_default().push(topic);
            }
            None if client.may_on_cluster(operation).await == Some(false) => on_cluster.push(operation),
            _ => {}
        }
    }

    let mut parts: Vec<String> = on_cluster.iter().map(|operation| format!("{operation:?} on the cluster")).collect();
    for (operation, topics) in missing {
        parts.push(format!("{operation:?} on topic {}", topics.join(", ")));
    }
    if parts.is_empty() {
        return Ok(());
    }

    let code =
        if on_cluster.is_empty() { ErrorCode::TopicAuthorizationFailed } else { ErrorCode::ClusterAuthorizationFailed };
    let reason = format!("{}: this user needs {}; nothing was changed", code.name(), parts.join(", and "));
    Err(CliError::refused("applying the catalog", reason))
}

async fn needed(client: &Client, changes: &[Change]) -> BTreeSet<Right> {
    let registry = changes.iter().find_map(|change| match &change.work {
        Work::Schema(work) => Some(&work.registry),
        _ => None,
    });
    let checks_schemas = match registry {
        Some(registry) => applies_same_acls(client, registry).await,
        None => false,
    };

    // Create on the cluster would allow any topic.
    let checks_creations = changes.iter().any(|change| matches!(change.work, Work::Topic(TopicWork::Create(_))))
        && client.may_on_cluster(Operation::Create).await == Some(false);

    let mut rights = BTreeSet::new();
    for change in changes {
        match &change.work {
            Work::Schema(work) if checks_schemas => {
                if let Ok(subject) = Subject::parse(&change.name) {
                    rights.extend(work.operations().map(|operation| (operation, Some(subject.topic().to_owned()))));
                }
            }
            // Its dry run fails too, but does not name the permission.
            Work::Topic(TopicWork::Create(_)) if checks_creations => {
                rights.insert((Operation::Create, Some(change.name.clone())));
            }
            Work::Topic(TopicWork::Alter { partitions, replication, .. }) => {
                rights.extend(partitions.map(|_| (Operation::Alter, Some(change.name.clone()))));
                rights.extend(replication.map(|_| (Operation::Alter, None)));
            }
            Work::Quota(_) => _ = rights.insert((Operation::AlterConfigs, None)),
            Work::Acls(_) | Work::User(_) => _ = rights.insert((Operation::Alter, None)),
            // These have a dry run, but for a deletion: Delete on the cluster allows that too, and no broker reports it.
            Work::Schema(_) | Work::Topic(_) | Work::Group(_) => {}
            #[cfg(test)]
            Work::Nothing => {}
        }

        // A new ACL may give this user what the later changes need.
        if matches!(change.work, Work::Acls(AclWork::Add(_))) {
            break;
        }
    }
    rights
}

/// Whether the registry is this cluster's, and knows the user as the brokers do. Confluent's names its cluster too.
async fn applies_same_acls(client: &Client, registry: &Registry) -> bool {
    let Ok(offered) = client.offered_versions(Target::Any).await else { return false };
    registry.has_brokers_login()
        && offered.hanzo_version().is_some()
        && discovery::cluster_id(registry).await.is_ok_and(|id| id.is_some() && id == client.cluster_id())
}
