//! The overview: totals of the whole cluster, and the facts behind its problems. `cluster status` finds their causes with the same code.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use stream_cli::{ClusterFacts, REPLAY_GROUP};
use stream_client::{DescribedCluster, Finding};
use stream_http::console::{Cause, DirState, GroupRow, InvalidTopic, Overview, Symptoms};
use stream_types::{ErrorCode, NodeId};

use super::cluster::{self, DescribedQuorum};
use super::gather::Reports;
use super::{Pages, groups, topics};
use crate::reports::{GroupScope, Query, Rates, TopicScope};

pub(super) fn overview(pages: &Pages) -> Overview {
    let (topics, groups) = (Some(TopicScope::All), Some(GroupScope::All));
    let query = Query { topics, groups, status: true, findings: true, ..Query::default() };
    let (reports, described) = cluster::gather_with_quorum(pages, &query);
    let (image, quorum) = (&reports.image, cluster::quorum(&pages.broker, &described));
    let mut unread = Vec::new();
    let groups = groups::rows_of(pages, &reports, |lags| unread.extend(groups::unread(pages, &reports, lags)));
    let (diagnoses, notes) = facts(pages, &reports, described, unread).diagnose();
    let causes = diagnoses.into_iter().map(|found| Cause {
        kind: found.kind,
        name: found.name,
        message: found.message,
        effects: found.effects,
        stops_partitions: found.stops_partitions,
    });
    // A report has the rates of only those topics that the user may describe.
    let rates: Vec<Rates> = match pages.sees_cluster() {
        true => reports.reports.values().map(|report| report.rates).collect(),
        false => reports.reports.values().flat_map(|report| report.topic_rates.values().copied()).collect(),
    };
    let total = |rate: fn(Rates) -> f64| rates.iter().fold(0.0, |sum, rates| sum + rate(*rates));
    let topics = || image.topics().iter().filter(|topic| !topic.is_internal() && pages.sees_topic(&topic.name));
    Overview {
        cluster_id: image.cluster_id().to_owned(),
        node_id: pages.broker.node_id().get(),
        version: env!("CARGO_PKG_VERSION"),
        address: pages.address.clone(),
        messages_in: total(|rates| rates.messages_in),
        bytes_in: total(|rates| rates.bytes_in),
        bytes_out: total(|rates| rates.bytes_out),
        topics: topics().count(),
        partitions: topics().map(|topic| topic.partition_count()).sum(),
        groups: groups.rows.len(),
        lag: groups.rows.iter().fold(0, |sum, group| group.lag.saturating_add(sum)),
        unknown_partitions: groups.rows.iter().map(|group| group.unknown_partitions).sum(),
        brokers: image.brokers().count(),
        brokers_down: cluster::brokers_down(&reports),
        quorum_leader: quorum.leader,
        voters: quorum.members.iter().filter(|member| member.votes).count(),
        log_dirs: cluster::log_dirs(&reports),
        problems: Vec::new(),
        notes,
        missing: [reports.missing_brokers("The traffic and health"), groups.missing].concat(),
        symptoms: Symptoms { causes: causes.collect(), ..symptoms(pages, &reports, groups.rows) },
    }
}

/// What `cluster status` would collect, limited to what the user may see.
fn facts(pages: &Pages, reports: &Reports, quorum: DescribedQuorum, unread: Vec<stream_cli::Unread>) -> ClusterFacts {
    let image = &reports.image;
    let [brokers, fenced_brokers] = [false, true].map(|fenced| {
        let listed = image.brokers().filter(|known| known.fenced == fenced);
        let listed =
            listed.map(|known| stream_client::Broker { id: known.id.get(), host: String::new(), port: 0, rack: None });
        listed.collect::<Vec<_>>()
    });
    let fenced = fenced_brokers.iter().map(|broker| broker.id).collect();
    let (topics, under_min_isr) = visible_topics(pages, reports);
    let mut findings = vec![(-1, Finding::problem(Finding::UNDER_MIN_ISR, "", "").with_partitions(under_min_isr))];
    for (node, report) in reports.reports.iter().chain(&reports.fenced) {
        let found = Finding::decode_all(report.findings.as_bytes()).unwrap_or_default().into_iter();
        let is_fenced = reports.fenced.contains_key(node);
        let found =
            found.filter(|finding| finding.kind != Finding::UNDER_MIN_ISR && (finding.is_problem || !is_fenced));
        findings.extend(found.map(|finding| (node.get(), finding)));
    }
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let mut log_dirs = Vec::new();
    for status in reports.reports.values().map(|report| &report.status) {
        log_dirs.extend(status.log_dirs.iter().map(|dir| {
            let error = if dir.state == DirState::Offline { ErrorCode::KafkaStorageError } else { ErrorCode::None };
            let (path, total_bytes) = (dir.path.clone(), signed(dir.total_bytes));
            let usable_bytes = if dir.total_bytes == 0 { -1 } else { signed(dir.free_bytes) };
            let described = stream_client::LogDir {
                path,
                error_code: error.code(),
                total_bytes,
                usable_bytes,
                replicas: Vec::new(),
            };
            (dir.broker, described, signed(status.reserve_bytes))
        }));
    }
    ClusterFacts {
        cluster: DescribedCluster {
            cluster_id: image.cluster_id().to_owned(),
            controller_id: -1,
            brokers,
            fenced,
            fenced_brokers,
        },
        topics,
        unreachable: reports.unreachable().map(|(node, error)| (node.get(), error.to_string())).collect(),
        quorum,
        log_dirs,
        findings,
        unread,
    }
}

/// The topics that the user may describe, and those of their partitions that are under min ISR.
fn visible_topics(pages: &Pages, reports: &Reports) -> (Vec<stream_client::Topic>, Vec<String>) {
    let (mut visible, mut under_min_isr) = (Vec::new(), Vec::new());
    for topic in reports.image.topics().iter().filter(|topic| pages.sees_topic(&topic.name)) {
        let mut partitions = Vec::with_capacity(topic.partition_count());
        for (index, partition) in &topic.partitions {
            let state = topics::state(pages, reports, topic, *index, partition);
            if state.is_under_min_isr {
                under_min_isr.push(format!("{}-{index}", topic.name));
            }
            let is_copying = |id: &NodeId| partition.adding_replicas.contains(id) && !partition.isr.contains(id);
            let failed_leader = partition.leader.filter(|_| state.leader.is_none());
            partitions.push(stream_client::Partition {
                index: index.get(),
                leader: state.leader.map_or(-1, NodeId::get),
                leader_epoch: partition.leader_epoch.get(),
                replicas: partition.replicas.iter().filter(|id| !is_copying(id)).map(|id| id.get()).collect(),
                isr: partition.isr.iter().map(|id| id.get()).collect(),
                offline: reports.image.offline_replicas(partition).chain(failed_leader).map(NodeId::get).collect(),
            });
        }
        let (name, is_internal) = (topic.name.to_string(), topic.is_internal());
        visible.push(stream_client::Topic { name, id: topic.id, is_internal, error_code: 0, partitions });
    }
    (visible, under_min_isr)
}

fn symptoms(pages: &Pages, reports: &Reports, mut groups: Vec<GroupRow>) -> Symptoms {
    groups.retain(|group| group.lost > 0 || (group.lag > 0 && group.group != REPLAY_GROUP));
    let rebalancing = groups::reported(reports).into_iter();
    let mut symptoms = Symptoms {
        now: pages.broker.clock.wall().0,
        lagging: groups,
        frequent_rebalances: rebalancing.filter_map(|(id, group)| Some((id.to_owned(), group.rebalances?))).collect(),
        ..Symptoms::default()
    };
    let mut invalid = BTreeMap::<&str, InvalidTopic>::new();
    for (node, report) in &reports.reports {
        for (topic, records) in &report.invalid_records {
            let sum =
                invalid.entry(topic).or_insert_with(|| InvalidTopic { topic: topic.clone(), total: 0, recent: 0 });
            sum.total += records.count;
            sum.recent += records.recent;
        }
        symptoms
            .filling
            .extend(report.status.filling.iter().map(|(path, seconds)| (node.get(), path.clone(), *seconds)));
        symptoms.certificates.extend(report.status.certificates.iter().cloned());
        symptoms.refusals.extend(report.status.refusals.iter().map(|refusal| (node.get(), refusal.clone())));
    }
    symptoms.invalid = invalid.into_values().collect();
    symptoms.invalid.sort_by_key(|topic| Reverse((topic.recent, topic.total)));
    symptoms.refusals.sort_by_key(|(_, refusal)| Reverse(refusal.at));
    symptoms
}
