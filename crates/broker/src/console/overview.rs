//! The overview: totals of the whole cluster, and the facts behind its problems. `cluster status` finds their causes with the same code.

use stream_admin::problems::{AtRisk, ClusterFacts, LogDirFacts, PartitionFacts, Problem};
use stream_client::Finding;
use stream_console::{DirState, Overview};
use stream_types::{ErrorCode, NodeId, ProblemKind};

use super::cluster::{self, DescribedQuorum};
use super::{Pages, groups, topics};
use crate::monitoring::health::capture::NO_TOKENS;
use crate::monitoring::reports::gather::Reports;
use crate::monitoring::reports::{Query, Rates, group_rows, symptoms};

pub(super) fn overview(pages: &Pages) -> Overview {
    let query = Query { findings: true, ..symptoms::query() };
    let (reports, described) = cluster::gather_with_quorum(pages, &query);
    let (image, quorum) = (&reports.image, cluster::quorum(&pages.broker, &described));
    let mut at_risk = AtRisk::default();
    let groups = group_rows::rows_of(pages, &reports, |lags| groups::add_at_risk(pages, &reports, lags, &mut at_risk));
    let diagnosis = facts(pages, &reports, described, at_risk).diagnose();
    // A report has the rates of only those topics that the user may describe.
    let rates: Vec<Rates> = match pages.sees_cluster() {
        true => reports.reports.values().map(|report| report.rates).collect(),
        false => {
            let topics = reports.reports.values().flat_map(|report| &report.topic_rates);
            topics
                .filter(|(name, _)| !stream_metadata::image::is_internal_topic(name))
                .map(|(_, rates)| *rates)
                .collect()
        }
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
        is_limited: !pages.broker.would_show_everything(&pages.session),
        problems: Vec::new(),
        notes: summarize(diagnosis.notes),
        missing: [reports.missing_brokers("The traffic and health"), groups.missing].concat(),
        causes: diagnosis.causes,
        symptoms: symptoms::of(pages, &reports, groups.rows),
    }
}

/// Every broker has its own notes about capture and backups, which its page shows. The overview has one line for each kind.
fn summarize(notes: Vec<Problem>) -> Vec<String> {
    let (mut repeated, others): (Vec<_>, Vec<_>) = notes.into_iter().partition(|note| is_of_each_broker(&note.kind));
    let kind = |note: &Problem| (note.kind.clone(), note.message.ends_with(NO_TOKENS));
    repeated.sort_by_key(kind);
    let lines = repeated.chunk_by(|one, next| kind(one) == kind(next)).map(|notes| {
        let brokers = notes.iter().map(|note| note.name.as_str()).collect::<Vec<_>>().join(", ");
        let first = &notes[0];
        match first.kind {
            _ if notes.len() == 1 => first.message.clone(),
            ProblemKind::Capture if first.message.ends_with(NO_TOKENS) => {
                format!("capture runs on brokers {brokers}{NO_TOKENS}")
            }
            ProblemKind::Capture => format!("capture runs on brokers {brokers}; their pages count the events"),
            _ => format!("{}; see the pages of brokers {brokers}", first.message),
        }
    });
    others.into_iter().map(|note| note.message).chain(lines).collect()
}

fn is_of_each_broker(kind: &ProblemKind) -> bool {
    use ProblemKind::{Backup, Capture, CaptureRejections, CaptureStatic, CaptureTimestamps, CaptureUnavailable};
    matches!(kind, Backup | Capture | CaptureRejections | CaptureStatic | CaptureTimestamps | CaptureUnavailable)
}

/// What `cluster status` would collect, limited to what the user may see.
fn facts(pages: &Pages, reports: &Reports, quorum: DescribedQuorum, at_risk: AtRisk) -> ClusterFacts {
    let (partitions, under_min_isr) = visible_partitions(pages, reports);
    let mut findings = vec![(-1, Finding::new(ProblemKind::UnderMinIsr, "", "").with_partitions(under_min_isr))];
    for (node, report) in reports.reports.iter().chain(&reports.fenced) {
        let found = Finding::decode_all(report.findings.as_bytes()).unwrap_or_default().into_iter();
        let is_fenced = reports.fenced.contains_key(node);
        let found =
            found.filter(|finding| finding.kind != ProblemKind::UnderMinIsr && (finding.is_problem || !is_fenced));
        findings.extend(found.map(|finding| (node.get(), finding)));
    }
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let mut log_dirs = Vec::new();
    for status in reports.reports.values().map(|report| &report.status) {
        log_dirs.extend(status.log_dirs.iter().map(|dir| LogDirFacts {
            broker: dir.broker,
            path: dir.path.clone(),
            failure: (dir.state == DirState::Offline).then(|| ErrorCode::KafkaStorageError.name().to_owned()),
            free_bytes: (dir.total_bytes > 0).then(|| signed(dir.free_bytes)),
            reserve_bytes: signed(status.reserve_bytes),
            headroom_bytes: signed(status.headroom_bytes),
            priority_topics: status.priority_topics.clone(),
            ..LogDirFacts::default()
        }));
    }
    ClusterFacts {
        brokers: reports.image.unfenced_brokers().count(),
        fenced: reports.image.brokers().filter(|known| known.fenced).map(|known| known.id.get()).collect(),
        unreachable: reports.unreachable().map(|(node, error)| (node.get(), error.to_string())).collect(),
        quorum,
        partitions,
        log_dirs,
        findings,
        at_risk,
    }
}

/// The partitions that the user may describe, and the names of those under min ISR.
fn visible_partitions(pages: &Pages, reports: &Reports) -> (Vec<PartitionFacts>, Vec<String>) {
    let (mut visible, mut under_min_isr) = (Vec::new(), Vec::new());
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.get()).collect();
    for topic in reports.image.topics().iter().filter(|topic| pages.sees_topic(&topic.name)) {
        for (index, partition) in &topic.partitions {
            let (name, state) =
                (format!("{}-{index}", topic.name), topics::state(pages, reports, topic, *index, partition));
            if state.is_under_min_isr {
                under_min_isr.push(name.clone());
            }
            let failed_leader = partition.leader.filter(|_| state.leader.is_none());
            visible.push(PartitionFacts {
                name,
                is_internal: topic.is_internal(),
                leader: state.leader.map(NodeId::get),
                replicas: ids(&partition.replicas),
                isr: ids(&partition.isr),
                offline: reports.image.offline_replicas(partition).chain(failed_leader).map(NodeId::get).collect(),
                adding: ids(&partition.adding_replicas),
                is_under_replicated: partition.is_under_replicated(),
            });
        }
    }
    (visible, under_min_isr)
}
