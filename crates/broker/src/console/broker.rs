//! One broker: what the metadata says about it, and what it reports if it is up.

use stream_client::Finding;
use stream_console::{BrokerDetails, BrokerPartition, ReplicaState, Setting};
use stream_metadata::config_def::{self, ConfigSource};
use stream_metadata::{MetadataImage, PartitionImage};
use stream_types::NodeId;

use super::{Pages, cluster, topics};
use crate::monitoring::reports::gather::gather_from;
use crate::monitoring::reports::{BrokerReport, Query};

pub(super) fn describe(pages: &Pages, node: NodeId) -> Option<(BrokerDetails, Vec<BrokerPartition>)> {
    let query = Query { broker: true, status: true, findings: true, ..Query::default() };
    let reports = gather_from(pages, &query, |other| other == node);
    let row = cluster::broker_rows(&reports).into_iter().find(|row| row.id == node.get())?;
    let report = reports.reports.get(&node).or_else(|| reports.fenced.get(&node));
    let findings = report.map(|report| Finding::decode_all(report.findings.as_bytes()).unwrap_or_default());
    let notes = findings.into_iter().flatten().filter(|finding| !finding.is_problem).map(|finding| finding.message);
    let own = report.and_then(|report| report.broker.as_ref());
    let log_dirs = cluster::log_dirs(&reports);
    let what = match log_dirs.is_empty() {
        true => "The disk figures, sizes, charts and configuration",
        false => "The sizes, charts and configuration",
    };
    let details = BrokerDetails {
        row,
        version: own.map(|own| own.version.clone()),
        started: own.map(|own| own.started),
        notes: notes.collect(),
        log_dirs,
        configuration: own.map(configuration).unwrap_or_default(),
        missing: own.is_none().then(|| reports.missing_section(what, node)).into_iter().collect(),
    };
    Some((details, partitions(pages, &reports.image, node, own)))
}

fn partitions(pages: &Pages, image: &MetadataImage, node: NodeId, own: Option<&BrokerReport>) -> Vec<BrokerPartition> {
    let mut rows = Vec::new();
    for topic in image.topics().iter().filter(|topic| pages.sees_topic(&topic.name)) {
        let logs = own.and_then(|own| own.logs.get(&*topic.name));
        let held = topic.partitions.iter().filter(|(_, partition)| partition.replicas.contains(&node));
        rows.extend(held.map(|(index, partition)| BrokerPartition {
            topic: topic.name.to_string(),
            partition: index.get(),
            leader: partition.leader.map(NodeId::get),
            state: state(image, partition, node),
            log: logs.and_then(|logs| logs.get(&index.get())).cloned(),
        }));
    }
    rows
}

fn state(image: &MetadataImage, partition: &PartitionImage, node: NodeId) -> ReplicaState {
    if image.offline_replicas(partition).any(|offline| offline == node) {
        ReplicaState::Offline
    } else if partition.leader == Some(node) {
        ReplicaState::Leader
    } else if partition.isr.contains(&node) {
        ReplicaState::InSync
    } else {
        ReplicaState::OutOfSync
    }
}

fn configuration(report: &BrokerReport) -> Vec<Setting> {
    let settings = report.configuration.iter().map(|entry| Setting {
        name: entry.name.clone(),
        value: entry.value.clone(),
        source: topics::source_name(entry.source()),
        is_set: entry.source() != ConfigSource::Default,
        is_sensitive: entry.is_sensitive,
        doc: config_def::broker_key(&entry.name).map_or("", |key| key.doc),
    });
    settings.collect()
}
