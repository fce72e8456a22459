//! The problems of `cluster status` that this broker knows without a request, found by the same code as there.
//!
//! A finding of any source counts, so a new kind needs no entry here.

use std::collections::BTreeMap;

use stream_admin::problems::{Certificate, ClusterFacts, LogDirFacts, PartitionFacts, Symptoms, rank};
use stream_client::{ClientError, Quorum, QuorumReplica};
use stream_metadata::MetadataImage;
use stream_partition::dirs::known::one_line;
use stream_quorum::ReplicaStatus;
use stream_types::{ErrorCode, NodeId};

use super::inter_broker;
use crate::broker::Broker;

/// How many problems there are of each kind. Reads memory only.
pub(crate) fn count_by_kind(broker: &Broker, image: &MetadataImage) -> BTreeMap<String, u64> {
    let node = broker.node_id().get();
    let findings = super::findings(broker).into_iter().chain(inter_broker::recent_findings(broker));
    let facts = ClusterFacts {
        brokers: image.unfenced_brokers().count(),
        fenced: image.brokers().filter(|known| known.fenced).map(|known| known.id.get()).collect(),
        unreachable: BTreeMap::new(),
        quorum: quorum(broker),
        partitions: unhealthy_partitions(broker, image),
        log_dirs: log_dirs(broker),
        findings: findings.map(|finding| (node, finding)).collect(),
        at_risk: Default::default(),
    };
    let ends = broker.certificates.iter().map(|tls| tls.not_after_seconds().saturating_mul(1000));
    let certificates = ends.map(|ends| Certificate { ends, ..Certificate::default() }).collect();
    let symptoms = Symptoms { now: broker.clock.wall().0, certificates, ..Symptoms::default() };
    let mut counts = BTreeMap::new();
    for problem in rank(facts.diagnose().causes, &symptoms).into_iter().filter(|problem| !problem.is_warning) {
        *counts.entry(problem.kind.to_string()).or_default() += 1;
    }
    counts
}

/// Only the active controller knows the other members.
fn quorum(broker: &Broker) -> Result<Quorum, ClientError> {
    let (status, node) = (broker.controller.status(), broker.node_id());
    if status.leader != Some(node) {
        let code = if status.leader.is_some() { ErrorCode::NotController } else { ErrorCode::NotLeaderOrFollower };
        return Err(ClientError::refused("the metadata quorum", code));
    }
    let member = |member: &ReplicaStatus| {
        let seen = if member.replica.node == node { Some(broker.clock.now()) } else { member.last_fetch };
        QuorumReplica {
            id: member.replica.node.get(),
            directory_id: member.replica.directory,
            log_end_offset: member.log_end_offset.get(),
            last_fetch_timestamp: seen.map_or(-1, |seen| seen.wall.0),
            last_caught_up_timestamp: -1,
        }
    };
    Ok(Quorum {
        leader_id: node.get(),
        leader_epoch: status.leader_epoch.get(),
        high_watermark: status.high_watermark.get(),
        voters: status.voters.iter().map(member).collect(),
        observers: status.observers.iter().map(member).collect(),
        endpoints: Default::default(),
    })
}

/// Healthy partitions are left out, so that a scrape formats no name for them.
fn unhealthy_partitions(broker: &Broker, image: &MetadataImage) -> Vec<PartitionFacts> {
    let under_min_isr = super::min_isr::partitions(broker, image);
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.get()).collect();
    let mut facts = Vec::new();
    for topic in image.topics().iter() {
        for (index, partition) in &topic.partitions {
            let has_failed = partition.leader == Some(broker.node_id())
                && broker.partitions.get(topic.id, *index).is_some_and(|replica| replica.online_reader().is_err());
            let (leader, is_under_replicated) =
                (partition.leader.filter(|_| !has_failed), partition.is_under_replicated());
            let failed_leader = partition.leader.filter(|_| has_failed);
            let offline: Vec<i32> = image.offline_replicas(partition).chain(failed_leader).map(NodeId::get).collect();
            if leader.is_some() && !is_under_replicated && offline.is_empty() && under_min_isr.is_empty() {
                continue;
            }
            facts.push(PartitionFacts {
                name: format!("{}-{index}", topic.name),
                is_internal: topic.is_internal(),
                leader: leader.map(NodeId::get),
                replicas: ids(&partition.replicas),
                isr: ids(&partition.isr),
                offline,
                adding: ids(&partition.adding_replicas),
                is_under_replicated,
            });
        }
    }
    facts
}

/// Those that are full, have failed or are missing.
fn log_dirs(broker: &Broker) -> Vec<LogDirFacts> {
    let own = || LogDirFacts { broker: broker.node_id().get(), ..LogDirFacts::default() };
    let full = broker.disk_space.known().filter(|(_, _, is_full)| *is_full);
    // With their paths, so that each counts as one problem together with its finding.
    let offline = broker.log_dirs.offline().into_iter().map(|dir| one_line(&dir.path)).chain(broker.log_dirs.missing());
    let failed =
        offline.map(|path| LogDirFacts { path: path.display().to_string(), failure: Some(String::new()), ..own() });
    full.map(|_| LogDirFacts { free_bytes: Some(0), ..own() }).chain(failed).collect()
}
