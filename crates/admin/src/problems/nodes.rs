//! Brokers that are down, and a metadata quorum that lacks a leader or a voter.

use stream_client::{ClientError, Quorum, QuorumReplica};
use stream_types::{ErrorCode, ProblemKind};

use super::ClusterFacts;
use super::problem::{Explains, Problem};
use crate::text::{list, partitions};

/// How long a voter may not fetch from the leader of the quorum. It normally does so many times a second.
const SILENCE_MAX_MS: i64 = 10_000;

/// Brokers that do not respond, and that the metadata still counts on.
#[derive(Debug, Default)]
pub(super) struct Unresponsive {
    /// They fail as leaders.
    pub(super) to_clients: Vec<i32>,
    /// They also fail as followers.
    pub(super) to_brokers: Vec<i32>,
}

pub(super) fn unresponsive(cluster: &ClusterFacts) -> Unresponsive {
    // A follower that only this client cannot reach delays no record.
    let has_no_quorum = leaderless(&cluster.quorum).is_some();
    let links = || cluster.findings.iter().filter(|(_, finding)| finding.kind == ProblemKind::InterBrokerConnection);
    let is_confirmed = |id: &i32| has_no_quorum || links().any(|(_, finding)| finding.name == id.to_string());

    let to_clients: Vec<i32> = cluster.unreachable.keys().copied().collect();
    Unresponsive { to_brokers: to_clients.iter().copied().filter(is_confirmed).collect(), to_clients }
}

/// Returns a problem for each cut-off broker that the facts may come from, and removes what it cannot know.
pub(super) fn take_stale_views(cluster: &mut ClusterFacts) -> Vec<Problem> {
    let mut problems = Vec::new();
    cluster.findings.retain_mut(|(broker, finding)| {
        if finding.kind != ProblemKind::StaleMetadata {
            return true;
        }

        // Metadata in which it is fenced is newer than its own. And if others are unreachable, they are the cause.
        if cluster.fenced.contains(broker) || !cluster.unreachable.is_empty() {
            finding.is_problem = false;
            return true;
        }

        // It names no leader for its own partitions, although they probably have a new one.
        cluster.partitions.retain(|partition| partition.leader.is_some() || !partition.offline.contains(broker));
        let problem = Problem::new(ProblemKind::StaleMetadata, &finding.name, finding.message.clone());
        problems.push(Problem { is_outage: true, ..problem });
        false
    });
    problems
}

pub(super) fn problems(cluster: &ClusterFacts) -> Vec<Problem> {
    let (unreachable, quorum) = (&cluster.unreachable, &cluster.quorum);
    let down = |id: &i32| {
        let message = format!("broker {id} is down or unreachable: the controller has fenced it");
        Problem { explains: Explains::Broker(*id), ..Problem::new(ProblemKind::BrokerDown, id.to_string(), message) }
    };
    // First, because nobody else repairs anything then.
    let mut problems: Vec<Problem> = leaderless(quorum).into_iter().collect();
    problems.extend(cluster.fenced.iter().map(down));
    problems.extend(unreachable.iter().map(|(id, reason)| {
        let led = cluster.partitions.iter().filter(|partition| partition.leader == Some(*id)).count();
        let leads = if led == 0 { String::new() } else { format!(", which leads {},", partitions(led)) };
        let message = format!("broker {id}{leads} is unreachable: {reason}");
        Problem {
            explains: Explains::Broker(*id),
            ..Problem::new(ProblemKind::BrokerNotReached, id.to_string(), message)
        }
    }));
    if cluster.brokers == 0 {
        let message = "no broker is available".to_owned();
        problems.push(Problem::new(ProblemKind::NoBroker, String::new(), message));
    }
    let Ok(quorum) = quorum else { return problems };
    let newest = quorum.voters.iter().map(|voter| voter.last_fetch_timestamp).max().unwrap_or(-1);
    let is_reported = |voter: &QuorumReplica| cluster.fenced.contains(&voter.id) || unreachable.contains_key(&voter.id);
    for voter in quorum.voters.iter().filter(|voter| !is_reported(voter)) {
        let id = voter.id;
        let mut members = quorum.voters.iter().chain(&quorum.observers);
        if members.any(|other| other.id == id && other.directory_id != voter.directory_id) {
            let message = format!(
                "node {id} has a new or restored disk and no vote in the metadata quorum yet: stop no other voter"
            );
            problems.push(Problem::new(ProblemKind::VoterWithoutVote, id.to_string(), message));
        } else if newest - voter.last_fetch_timestamp > SILENCE_MAX_MS {
            let message = format!("node {id} of the metadata quorum does not respond");
            problems.push(Problem::new(ProblemKind::SilentVoter, id.to_string(), message));
        }
    }
    // Both disks of a node are voters while one replaces the other.
    problems.dedup();
    problems
}

fn leaderless(quorum: &Result<Quorum, ClientError>) -> Option<Problem> {
    let reason = match quorum {
        Ok(quorum) if quorum.leader_id < 0 => format!("the quorum has {}", why_leaderless(quorum)),
        Err(error) if error.code() == Some(ErrorCode::NotLeaderOrFollower) => "the quorum has no leader".to_owned(),
        _ => return None,
    };
    let message = format!("topics, users and configurations cannot be changed, because {reason}");
    Some(Problem::new(ProblemKind::NoQuorumLeader, String::new(), message))
}

/// Whether a voter of a quorum without a leader responds.
pub fn responds(voter: &QuorumReplica) -> bool {
    voter.last_fetch_timestamp >= 0
}

/// Whether enough voters of a quorum without a leader respond to elect one.
pub fn has_majority(quorum: &Quorum) -> bool {
    quorum.voters.iter().filter(|voter| responds(voter)).count() > quorum.voters.len() / 2
}

/// Why a quorum has no leader, and what to do.
pub fn why_leaderless(quorum: &Quorum) -> String {
    let (there, away): (Vec<_>, Vec<_>) = quorum.voters.iter().partition(|voter| responds(voter));
    if has_majority(quorum) {
        return "no leader, although a majority responds: retry, and check the nodes' logs".to_owned();
    }
    let nodes = |voters: &[&QuorumReplica]| {
        let ids: Vec<i32> = voters.iter().map(|voter| voter.id).collect();
        format!("node{} {}", if ids.len() == 1 { "" } else { "s" }, list(&ids))
    };
    let answering = match there.len() {
        0 => "no voter responds".to_owned(),
        1 => format!("only {} responds", nodes(&there)),
        _ => format!("only {} respond", nodes(&there)),
    };
    let (needed, voters) = (quorum.voters.len() / 2 + 1, quorum.voters.len());
    format!("no majority: {answering}, and {needed} of {voters} voters are needed; start {}", nodes(&away))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use stream_types::Uuid;

    use super::*;

    fn names(problems: &[Problem]) -> Vec<(&str, &str)> {
        problems.iter().map(|problem| (problem.kind.name(), problem.name.as_str())).collect()
    }

    #[test]
    fn what_is_not_reached_is_named_once() {
        let voter = |id, last_fetch_timestamp| QuorumReplica {
            id,
            directory_id: Uuid::ZERO,
            log_end_offset: -1,
            last_fetch_timestamp,
            last_caught_up_timestamp: -1,
        };
        let quorum = Quorum {
            leader_id: -1,
            leader_epoch: 1,
            high_watermark: 1,
            voters: vec![voter(1, 20_000), voter(2, -1), voter(3, -1), voter(4, -1)],
            observers: vec![],
            endpoints: Default::default(),
        };
        let problems = problems(&ClusterFacts {
            brokers: 2,
            fenced: vec![3],
            unreachable: BTreeMap::from([(2, "connection refused".to_owned())]),
            quorum: Ok(quorum),
            partitions: Vec::new(),
            log_dirs: Vec::new(),
            findings: Vec::new(),
            at_risk: Default::default(),
        });
        assert_eq!(
            names(&problems),
            [("no-quorum-leader", ""), ("broker-down", "3"), ("broker-not-reached", "2"), ("silent-voter", "4")]
        );
        assert!(problems[0].message.ends_with("only node 1 responds, and 3 of 4 voters are needed; start nodes 2,3,4"));
    }
}
