//! The findings as one user may see them: none names a topic or group that the user may not describe.
//!
//! - A hidden note is left out. A hidden problem loses its details, but stays, so that every user gets the same health.
//! - A message is text, and can quote an error that names any file or object. So a kind that [`is_visible`] does not list
//!   is only for users who may describe every topic and group.

use stream_client::Finding;
use stream_security::acl::{Operation, ResourceType};
use stream_types::{NodeId, ProblemKind};

use crate::broker::Broker;
use crate::net::Session;

/// Whether the user may describe a resource.
type Sees<'a> = &'a dyn Fn(ResourceType, &str) -> bool;

/// For a user with Describe on the cluster.
pub(crate) fn visible_findings(broker: &Broker, session: &Session, findings: Vec<Finding>) -> Vec<Finding> {
    if broker.would_show_everything(session) {
        return findings;
    }

    let sees = |kind: ResourceType, name: &str| broker.would_let(session, Operation::Describe, kind, name);
    findings.into_iter().filter_map(|finding| restrict(broker.node_id(), finding, &sees)).collect()
}

fn restrict(node: NodeId, mut finding: Finding, sees: Sees<'_>) -> Option<Finding> {
    // Before the partitions are filtered, because the message may name any of them.
    let has_visible_message = is_visible(&finding, sees);
    finding.partitions.retain(|partition| sees_partition(partition, sees));
    if has_visible_message {
        return Some(finding);
    }

    // Without its note, `cluster status` would say that the broker has no backup.
    if !finding.is_problem && !finding.is_about_backup() {
        return None;
    }

    // A failed directory keeps its path, by which `cluster status` matches it with the response to DescribeLogDirs.
    let (name, summary) = if finding.kind == ProblemKind::FailedLogDirectory {
        (finding.name.clone(), format!("log directory {} of broker {node} failed", finding.name))
    } else if finding.is_about_backup() {
        (finding.name.clone(), format!("broker {node}: the backup is not known to have every partition"))
    } else {
        (format!("{node}:hidden"), format!("broker {node} reports {}", finding.kind))
    };
    let message = format!("{summary}; the details need Describe on all topics and groups");
    Some(Finding { name, message, ..finding })
}

/// Whether the user may describe everything in the finding's name and message.
fn is_visible(finding: &Finding, sees: Sees<'_>) -> bool {
    use ProblemKind::*;
    use ResourceType::{Group, Topic};

    let name = finding.name.as_str();
    let sees_partitions = || finding.partitions.iter().all(|partition| sees_partition(partition, sees));
    match finding.kind {
        // These name nodes, directories, users and the coordinators' topics, which every cluster has.
        StaleMetadata | InterBrokerConnection | JoiningNode | UpgradePending | UnknownKey | ClockAhead => true,
        MemoryNearLimit | MetadataLimit | CoordinatorMemory | StuckCoordinator | TransactionalIdLimit => true,
        UnderMinIsr | UnderusedBroker | ReplicaLimit | Mirror => true,
        HungLogDirectory | SlowLogDirectory | DataOnNoVolume | CordonWithoutEffect => true,
        CaptureRejections | CaptureStatic | CaptureTimestamps => true,
        Store | StoreClone | StoreLag | StoreFailover | ArchiveWithoutStore | BackupOverdue | Restored => true,
        CertificateNotReloaded | IdentityProviderKeys | OverriddenPassword | OpenControllerPort => true,

        // Without a lag, the message lists the partitions that the backup may lack.
        Backup | BackupBehind => finding.lag_ms.is_some(),

        LostRecords | ArchiveGap | TopicRestore | CaptureTopicMissing => sees(Topic, name),
        DedupWindowShortened | DedupWindowIncomplete | DedupKeylessRecords => sees(Topic, name),
        ArchiveGroup => sees(Group, name),
        AwaitedReplica | OpenTransaction | LateTransaction | HangingTransactionAborted => sees_partitions(),
        QueueAtLimit | QueueRetriesExhausted | QueueStateUnwritable => sees(Group, name) && sees_partitions(),

        // The name is `BROKER:PARTITION`.
        RecordsLost | ReplicaDiverged | AwaitedBackup | DamagedLog | UnreadableLog | RetentionOverdue => {
            name.split_once(':').is_some_and(|(_, partition)| sees_partition(partition, sees))
        }

        // The name is `TOPIC:GROUP`. Only the group can contain a colon.
        RetentionHoldAtRisk | RetentionHoldDeletedRecords => {
            name.split_once(':').is_some_and(|(topic, group)| sees(Topic, topic) && sees(Group, group))
        }

        // The name is `GROUP TOPIC BROKER`. Only the group can contain a space.
        QueueRecordsDeleted => {
            let names = name.rsplit_once(' ').and_then(|(names, _)| names.rsplit_once(' '));
            names.is_some_and(|(group, topic)| sees(Topic, topic) && sees(Group, group))
        }

        _ => false,
    }
}

/// `partition` is as in `orders-0`.
fn sees_partition(partition: &str, sees: Sees<'_>) -> bool {
    partition.rsplit_once('-').is_some_and(|(topic, _)| sees(ResourceType::Topic, topic))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restricted(finding: Finding) -> Option<Finding> {
        restrict(NodeId(1), finding, &|_: ResourceType, name: &str| name == "my-own")
    }

    #[test]
    fn a_finding_needs_describe_on_everything_that_it_names() {
        for (kind, visible, hidden) in [
            (ProblemKind::ArchiveGap, "my-own", "secret"),
            (ProblemKind::DamagedLog, "1:my-own-0", "1:secret-0"),
            (ProblemKind::RetentionHoldAtRisk, "my-own:my-own", "my-own:secret"),
            (ProblemKind::QueueRecordsDeleted, "my-own my-own 1", "my-own secret 1"),
        ] {
            let finding = Finding::new(kind.clone(), visible, visible);
            assert_eq!(restricted(finding.clone()), Some(finding));

            let finding = restricted(Finding::new(kind, hidden, hidden)).unwrap();
            assert!(!format!("{finding:?}").contains("secret"), "{finding:?}");
        }
    }

    #[test]
    fn every_problem_stays_and_lists_only_visible_partitions() {
        for kind in ProblemKind::ALL {
            let finding =
                Finding::new(kind.clone(), "", "").with_partitions(["secret-0", "my-own-0"].map(String::from));
            if finding.is_problem {
                let finding = restricted(finding).unwrap();
                assert_eq!((&finding.kind, finding.is_problem), (kind, true));
                assert_eq!(finding.partitions, ["my-own-0"]);
            }
        }
    }
}
