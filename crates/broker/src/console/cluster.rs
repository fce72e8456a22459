//! Brokers, the metadata quorum, and every broker's log directories.

use std::collections::HashMap;
use std::time::Duration;

use stream_client::ClientError;
use stream_console::{BrokerRow, Cluster, LogDir, Missing, Quorum, QuorumMember};
use stream_rpc::join_address;
use stream_types::panics::isolated;
use stream_types::{ErrorCode, NodeId};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::Pages;
use crate::broker::Broker;
use crate::monitoring::reports::Query;
use crate::monitoring::reports::gather::{Reports, gather};

const QUORUM_WAIT_MAX: Duration = Duration::from_secs(3);

/// The response to DescribeQuorum.
pub(super) type DescribedQuorum = Result<stream_client::Quorum, ClientError>;

pub(super) fn describe(pages: &Pages) -> Cluster {
    let (reports, described) = gather_with_quorum(pages, &Query { status: true, ..Query::default() });
    let image = &reports.image;
    let mut missing = reports.missing_brokers("The disk figures");
    let fenced = image.brokers().filter(|known| known.fenced && !reports.reports.contains_key(&known.id));
    missing.extend(fenced.map(|known| Missing {
        broker: Some(known.id.get()),
        what: format!("The disk figures of broker {} are missing: it is fenced.", known.id),
    }));
    Cluster {
        cluster_id: image.cluster_id().to_owned(),
        node_id: pages.broker.node_id().get(),
        brokers: broker_rows(&reports),
        quorum: quorum(&pages.broker, &described),
        log_dirs: log_dirs(&reports),
        missing,
    }
}

pub(super) fn broker_rows(reports: &Reports) -> Vec<BrokerRow> {
    let (mut leads, mut holds) = (HashMap::<NodeId, usize>::new(), HashMap::<NodeId, usize>::new());
    for partition in reports.image.topics().iter().flat_map(|topic| topic.partitions.values()) {
        partition.leader.iter().for_each(|leader| *leads.entry(*leader).or_default() += 1);
        partition.replicas.iter().for_each(|replica| *holds.entry(*replica).or_default() += 1);
    }
    let count = |counts: &HashMap<NodeId, usize>, id| counts.get(&id).copied().unwrap_or(0);
    let down = brokers_down(reports);
    let brokers = reports.image.brokers().map(|known| BrokerRow {
        id: known.id.get(),
        listeners: known
            .endpoints
            .iter()
            .map(|endpoint| (endpoint.name.clone(), join_address(&endpoint.host, endpoint.port)))
            .collect(),
        rack: known.rack.clone(),
        is_up: !down.contains(&known.id.get()),
        is_fenced: known.fenced,
        leads: count(&leads, known.id),
        replicas: count(&holds, known.id),
    });
    brokers.collect()
}

/// Gathers reports, and describes the quorum meanwhile. Without that description, the error says whether this broker knows a leader.
pub(super) fn gather_with_quorum(pages: &Pages, query: &Query) -> (Reports, DescribedQuorum) {
    // A denied request would be audited on every refresh.
    let task = pages.sees_cluster().then(|| {
        let client = pages.client();
        tokio::spawn(isolated(async move { timeout(QUORUM_WAIT_MAX, client.describe_quorum_as_known()).await }))
    });
    let reports = gather(pages, query);
    let described = task.and_then(|task| Handle::current().block_on(task).ok()?.ok()).unwrap_or_else(|| {
        let has_leader = pages.broker.controller.status().leader.is_some();
        let code = if has_leader { ErrorCode::RequestTimedOut } else { ErrorCode::NotLeaderOrFollower };
        Err(ClientError::refused("the metadata quorum", code))
    });
    (reports, described)
}

/// Fenced brokers, and unreachable ones: without a quorum, the controller cannot fence a dead broker.
pub(super) fn brokers_down(reports: &Reports) -> Vec<i32> {
    let is_unreachable = |id| reports.unreachable().any(|(node, _)| node == id);
    reports
        .image
        .brokers()
        .filter(|known| known.fenced || is_unreachable(known.id))
        .map(|known| known.id.get())
        .collect()
}

pub(super) fn log_dirs(reports: &Reports) -> Vec<LogDir> {
    reports.reports.values().flat_map(|report| report.status.log_dirs.iter().cloned()).collect()
}

/// The quorum as its leader describes it, or else as this broker knows it.
pub(super) fn quorum(broker: &Broker, described: &DescribedQuorum) -> Quorum {
    let Ok(quorum) = described else {
        let status = broker.controller.status();
        let voters = status.voters.iter().map(|member| (member, true));
        let members = voters.chain(status.observers.iter().map(|member| (member, false)));
        return Quorum {
            leader: status.leader.map(NodeId::get),
            epoch: status.leader_epoch.get(),
            high_watermark: status.high_watermark.get(),
            members: members
                .map(|(member, votes)| QuorumMember { id: member.replica.node.get(), votes, lag: None })
                .collect(),
        };
    };
    let end = quorum.voters.iter().find(|voter| voter.id == quorum.leader_id).map(|leader| leader.log_end_offset);
    let voters = quorum.voters.iter().map(|member| (member, true));
    let members = voters.chain(quorum.observers.iter().map(|member| (member, false))).map(|(member, votes)| {
        let end = end.filter(|_| member.log_end_offset >= 0);
        QuorumMember {
            id: member.id,
            votes,
            lag: end.map(|end| u64::try_from(end - member.log_end_offset).unwrap_or(0)),
        }
    });
    Quorum {
        leader: (quorum.leader_id >= 0).then_some(quorum.leader_id),
        epoch: quorum.leader_epoch,
        high_watermark: quorum.high_watermark,
        members: members.collect(),
    }
}
