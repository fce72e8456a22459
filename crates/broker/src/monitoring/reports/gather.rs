//! Collects every broker's report for one page, and words what is missing from them.
//!
//! A broker that does not respond delays one page by [`REPORT_WAIT_MAX`]. Later pages wait for it only briefly, until it responds again.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_console::Missing;
use stream_metadata::{MetadataImage, TopicImage};
use stream_types::panics::isolated;
use stream_types::{NodeId, PartitionIndex};
use stream_wire::node_message::MessageKind;
use tokio::time::timeout_at;

use super::{Query, Report, Viewer, report};
use crate::broker::Broker;
use crate::net::Session;
use crate::security::forwarding;

const REPORT_WAIT_MAX: Duration = Duration::from_secs(4);
/// The wait for a broker that is fenced, or whose last report timed out less than [`SUSPECT_MAX`] ago.
const SUSPECT_WAIT_MAX: Duration = Duration::from_millis(300);
const SUSPECT_MAX: Duration = Duration::from_secs(10);
/// Partitions that one sentence names.
const NAMED_MAX: usize = 3;

/// The cluster at one moment.
#[derive(Debug)]
pub(crate) struct Reports {
    pub(crate) image: Arc<MetadataImage>,
    /// Of this broker, and of the unfenced brokers that responded.
    pub(crate) reports: BTreeMap<NodeId, Report>,
    /// Of the other unfenced brokers.
    pub(crate) failures: BTreeMap<NodeId, io::Error>,
    /// Of fenced brokers that still run. They have only findings.
    pub(crate) fenced: BTreeMap<NodeId, Report>,
}

/// Partitions whose leaders contributed nothing to a result.
#[derive(Debug, Default)]
pub(crate) struct Gaps(BTreeMap<Option<NodeId>, (usize, Vec<String>)>);

/// Queries all brokers at the same time. Blocks: not for tasks.
pub(crate) fn gather(viewer: &Viewer, query: &Query) -> Reports {
    gather_from(viewer, query, |_| true)
}

/// As [`gather`], for some brokers. The others have neither a report nor a failure.
pub(crate) fn gather_from(viewer: &Viewer, query: &Query, is_wanted: impl Fn(NodeId) -> bool) -> Reports {
    let (broker, image) = (&viewer.broker, viewer.broker.image());
    let mut pending = Vec::new();
    let others = image.brokers().filter(|other| other.id != broker.node_id() && is_wanted(other.id));
    for other in others.filter(|other| query.findings || !other.fenced) {
        let query = if other.fenced { Query { findings: true, ..Query::default() } } else { query.clone() };
        let timed_out = broker.forwarding.timed_out.lock().get(&other.id).copied();
        let is_suspect = other.fenced || timed_out.is_some_and(|at| broker.clock.monotonic().since(at) < SUSPECT_MAX);
        let deadline = broker.clock.deadline(if is_suspect { SUSPECT_WAIT_MAX } else { REPORT_WAIT_MAX * 2 });
        // The task outlives a page that gives up early, and notes when the broker is back.
        let task = tokio::spawn(isolated(request(Arc::clone(broker), viewer.session.clone(), other.id, query)));
        pending.push((other.id, other.fenced, deadline, task));
    }
    let own = is_wanted(broker.node_id()).then(|| (broker.node_id(), report(broker, &viewer.session, query)));
    let reports = BTreeMap::from_iter(own);
    let mut gathered = Reports { image, reports, failures: BTreeMap::new(), fenced: BTreeMap::new() };
    for (node, is_fenced, deadline, task) in pending {
        let result = match broker.large_work.await_brokers(async { timeout_at(deadline, task).await }) {
            Ok(joined) => joined.unwrap_or_else(|error| Err(io::Error::other(error))),
            Err(_) => Err(forwarding::timed_out()),
        };
        match (result.and_then(|response| Ok(serde_json::from_slice(&response)?)), is_fenced) {
            (Ok(report), false) => drop(gathered.reports.insert(node, report)),
            (Ok(report), true) => drop(gathered.fenced.insert(node, report)),
            (Err(error), false) => drop(gathered.failures.insert(node, error)),
            (Err(_), true) => {}
        }
    }
    gathered
}

async fn request(broker: Arc<Broker>, session: Session, node: NodeId, query: Query) -> io::Result<Bytes> {
    let query = serde_json::to_vec(&query)?;
    let response =
        broker.forwarding.forward(node, &session, MessageKind::ForwardedQuery, &query, REPORT_WAIT_MAX).await;
    if response.as_ref().is_err_and(|error| error.kind() == ErrorKind::TimedOut) {
        broker.forwarding.timed_out.lock().insert(node, broker.clock.monotonic());
    } else {
        broker.forwarding.timed_out.lock().remove(&node);
    }
    response
}

impl Reports {
    /// Unfenced brokers that could not be reached, and why. One that denies the request is not among them.
    pub(crate) fn unreachable(&self) -> impl Iterator<Item = (NodeId, &io::Error)> {
        let failures = self.failures.iter().map(|(node, error)| (*node, error));
        failures.filter(|(_, error)| error.kind() != ErrorKind::Unsupported)
    }

    /// One sentence for each unfenced broker without a report. `what` is a plural noun phrase.
    pub(crate) fn missing_brokers(&self, what: &str) -> Vec<Missing> {
        let missing = |(node, error): (&NodeId, &io::Error)| Missing {
            broker: Some(node.get()),
            what: format!("{what} of broker {node} are missing: {error}."),
        };
        self.failures.iter().map(missing).collect()
    }

    /// Why a broker has not reported a section that was requested. `what` is a plural noun phrase.
    pub(crate) fn missing_section(&self, what: &str, node: NodeId) -> Missing {
        let reason = match (self.image.broker(node), self.failures.get(&node)) {
            (None, _) => "it is not registered".to_owned(),
            (_, Some(error)) => error.to_string(),
            (Some(known), None) if known.fenced => "it is fenced".to_owned(),
            (Some(_), None) => "it denies the request".to_owned(),
        };
        Missing { broker: Some(node.get()), what: format!("{what} of broker {node} are missing: {reason}.") }
    }

    /// The partitions of a coordinators' topic that no report covers.
    pub(crate) fn uncovered(&self, topic: &str, covered: impl Fn(&Report) -> &[i32]) -> Gaps {
        let mut gaps = Gaps::default();
        let Some(topic) = self.image.topic(topic) else { return gaps };
        for index in topic.partitions.keys().map(|index| index.get()) {
            if !self.reports.values().any(|report| covered(report).contains(&index)) {
                gaps.add(topic, index);
            }
        }
        gaps
    }
}

impl Gaps {
    pub(crate) fn add(&mut self, topic: &TopicImage, partition: i32) {
        let leader = topic.partition(PartitionIndex(partition)).and_then(|partition| partition.leader);
        let (count, named) = self.0.entry(leader).or_default();
        *count += 1;
        if named.len() < NAMED_MAX {
            named.push(format!("{}-{partition}", topic.name));
        }
    }

    /// One sentence for each leader. `what` is continued by the partitions: "The lag is unknown for".
    pub(crate) fn describe(self, what: &str, reports: &Reports) -> Vec<Missing> {
        let describe = |(leader, (count, named)): (Option<NodeId>, (usize, Vec<String>))| {
            let more = if count > named.len() { format!(" and {} more", count - named.len()) } else { String::new() };
            let reason = match leader.map(|leader| (leader, reports.failures.get(&leader))) {
                None => "no leader".to_owned(),
                Some((leader, Some(error))) => format!("broker {leader} is unavailable ({error})"),
                Some((leader, None)) => format!("broker {leader} is not ready as the leader"),
            };
            Missing { broker: leader.map(NodeId::get), what: format!("{what} {}{more}: {reason}.", named.join(", ")) }
        };
        self.0.into_iter().map(describe).collect()
    }
}
