//! Groups what is wrong by its cause: one dead broker is one problem, however many partitions miss it.

use std::collections::{BTreeMap, BTreeSet};

use stream_client::{Finding, Topic};
use stream_types::ProblemKind;

use super::nodes::Unresponsive;
use super::problem::{Explains, Problem};
use crate::moving::Moving;
use crate::text::{list, partitions};

/// Partitions that a line names; JSON has all.
const NAMED_MAX: usize = 3;

/// A partition, by the metadata.
#[derive(Clone, Debug)]
pub struct PartitionFacts {
    /// As `topic-0`.
    pub name: String,
    /// Whether its topic is internal.
    pub is_internal: bool,
    /// `None` also if the leader cannot serve its log.
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// Replicas whose broker or log directory is gone.
    pub offline: Vec<i32>,
    /// Replicas that a reassignment is adding.
    pub adding: Vec<i32>,
    /// As Kafka counts it: those that are being added are not missed.
    pub is_under_replicated: bool,
}

impl PartitionFacts {
    /// From a Metadata response and the reassignments.
    pub fn of(topics: &[Topic], moving: &Moving) -> Vec<PartitionFacts> {
        let mut facts = Vec::new();
        for (topic, partition) in topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one))) {
            let reassignment = moving.get(&(topic.name.clone(), partition.index));
            facts.push(PartitionFacts {
                name: format!("{}-{}", topic.name, partition.index),
                is_internal: topic.is_internal,
                leader: (partition.leader >= 0).then_some(partition.leader),
                replicas: partition.replicas.clone(),
                isr: partition.isr.clone(),
                offline: partition.offline.clone(),
                adding: reassignment.map(|moving| moving.adding.clone()).unwrap_or_default(),
                is_under_replicated: partition.is_under_replicated(reassignment),
            });
        }
        facts
    }
}

/// The worst that holds for a partition, the most severe first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum State {
    Offline,
    UnderMinIsr,
    /// The leader or a member of the ISR does not respond, and has not been replaced.
    Stalled,
    UnderReplicated,
    /// A replica is in the ISR, and cannot be elected.
    OfflineReplica,
}

impl State {
    const ALL: [State; 5] =
        [State::Offline, State::UnderMinIsr, State::Stalled, State::UnderReplicated, State::OfflineReplica];

    fn label(self) -> &'static str {
        match self {
            State::Offline => "offline",
            State::UnderMinIsr => "under min ISR, refusing acks=all",
            State::Stalled => "failing acks=all",
            State::UnderReplicated => "under-replicated",
            State::OfflineReplica => "with an offline replica",
        }
    }
}

/// An unhealthy partition.
#[derive(Debug)]
struct Symptom<'a> {
    name: String,
    partition: &'a PartitionFacts,
    state: State,
    /// The replicas whose return would heal it.
    missing: Vec<i32>,
}

/// What is left of the brokers' findings when their problems are listed.
#[derive(Debug, Default)]
pub(super) struct Reported {
    pub(super) notes: Vec<Problem>,
    pub(super) under_min_isr: BTreeSet<String>,
}

/// Adds the findings of each broker to `problems`, each cause once.
pub(super) fn add_findings(problems: &mut Vec<Problem>, findings: Vec<(i32, Finding)>) -> Reported {
    let mut reported = Reported::default();
    let mut links = Vec::new();
    for (broker, finding) in findings {
        if finding.kind == ProblemKind::UnderMinIsr {
            reported.under_min_isr.extend(finding.partitions);
        } else if finding.kind == ProblemKind::InterBrokerConnection {
            let is_down = |problem: &&mut Problem| {
                matches!(problem.explains, Explains::Broker(_)) && problem.name == finding.name
            };
            match problems.iter_mut().find(is_down) {
                Some(down) => down.partitions.extend(finding.partitions),
                None => links.push((broker, finding)),
            }
        } else if finding.kind == ProblemKind::HungLogDirectory
            && let Some(fenced) = problems
                .iter_mut()
                .find(|one| one.kind == ProblemKind::BrokerDown && one.explains == Explains::Broker(broker))
        {
            // The broker has had itself fenced for it.
            let partitions = std::mem::take(&mut fenced.partitions);
            let hung = Problem::new(finding.kind, finding.name, finding.message);
            *fenced = Problem { partitions, explains: fenced.explains, ..hung };
        } else if finding.kind == ProblemKind::FailedLogDirectory
            && let Some(failed) = problems
                .iter_mut()
                .find(|one| one.explains == Explains::OfflineReplicas(broker) && one.name == finding.name)
        {
            failed.message = finding.message;
        } else if finding.is_problem {
            merge(problems, finding);
        } else {
            merge(&mut reported.notes, finding);
        }
    }
    for (broker, finding) in &links {
        // A broker that reaches several others badly, while they reach each other, is itself the cause.
        let from = links.iter().filter(|(other, _)| other == broker).count();
        let to = links.iter().filter(|(_, other)| other.name == finding.name).count();
        let name = if from > to { broker.to_string() } else { finding.name.clone() };
        merge(problems, Finding { name, ..finding.clone() });
    }
    reported
}

fn merge(problems: &mut Vec<Problem>, finding: Finding) {
    match problems.iter_mut().find(|problem| problem.kind == finding.kind && problem.name == finding.name) {
        Some(known) => known.partitions.extend(finding.partitions),
        None => problems.push(Problem {
            partitions: finding.partitions.into_iter().collect(),
            ..Problem::new(finding.kind, finding.name, finding.message)
        }),
    }
}

/// Attributes each unhealthy partition to the problems that explain it. The others become one problem for each broker that they miss.
pub(super) fn add_partitions(
    problems: &mut Vec<Problem>,
    partitions: &[PartitionFacts],
    under_min_isr: &BTreeSet<String>,
    unresponsive: &Unresponsive,
) {
    let symptoms = symptoms(partitions, under_min_isr, unresponsive);
    let mut unexplained: BTreeMap<(State, Vec<i32>), Vec<&Symptom<'_>>> = BTreeMap::new();
    for symptom in &symptoms {
        let is_named = problems.iter().any(|problem| problem.partitions.contains(&symptom.name));
        let mut left = symptom.missing.clone();
        for problem in problems.iter_mut() {
            if let Some(broker) =
                problem.explains.replica_of(symptom.partition).filter(|id| symptom.missing.contains(id))
            {
                problem.partitions.insert(symptom.name.clone());
                left.retain(|id| *id != broker);
            }
        }
        let causes: Vec<(State, Vec<i32>)> = match symptom.state {
            _ if is_named => Vec::new(),
            State::Offline if left.len() < symptom.missing.len() => Vec::new(),
            State::Offline => vec![(State::Offline, left)],
            State::UnderMinIsr if symptom.missing.is_empty() => vec![(State::UnderMinIsr, left)],
            State::OfflineReplica => left.iter().map(|id| (State::OfflineReplica, vec![*id])).collect(),
            _ => left.iter().map(|id| (State::UnderReplicated, vec![*id])).collect(),
        };
        causes.into_iter().for_each(|cause| unexplained.entry(cause).or_default().push(symptom));
    }
    problems.extend(unexplained.iter().filter_map(|((state, brokers), group)| problem(*state, brokers, group)));
    for problem in problems.iter_mut().filter(|problem| !problem.partitions.is_empty()) {
        problem.effects =
            State::ALL.iter().filter_map(|state| effect(*state, &symptoms, &problem.partitions)).collect();
        let mut stopped = symptoms.iter().filter(|symptom| symptom.state <= State::Stalled);
        problem.is_outage |= stopped.any(|symptom| problem.partitions.contains(&symptom.name));
    }

    // The metadata hides this outage, so the problem that is ranked first has to state it.
    let failing = symptoms.iter().filter(|symptom| symptom.state <= State::Stalled).count();
    if failing > 0
        && !unresponsive.to_clients.is_empty()
        && let Some(first) = problems.iter_mut().find(|problem| problem.is_outage)
    {
        let all = crate::text::partitions(partitions.len());
        first.message = format!("writes with acks=all fail on {failing} of {all}; {}", first.message);
    }
}

fn symptoms<'a>(
    partitions: &'a [PartitionFacts],
    under_min_isr: &BTreeSet<String>,
    unresponsive: &Unresponsive,
) -> Vec<Symptom<'a>> {
    let symptom = |partition: &'a PartitionFacts| {
        let mut missing = partition.replicas.clone();
        missing.sort_unstable();
        let is_under_min_isr = under_min_isr.contains(&partition.name);
        let is_stalling = |id: &i32| {
            let is_leader = partition.leader == Some(*id);
            (is_leader && unresponsive.to_clients.contains(id)) || unresponsive.to_brokers.contains(id)
        };

        let state = if partition.leader.is_none() {
            State::Offline
        } else if !is_under_min_isr && partition.isr.iter().any(is_stalling) {
            missing.retain(|id| is_stalling(id) || !(partition.isr.contains(id) || partition.adding.contains(id)));
            State::Stalled
        } else if is_under_min_isr || partition.is_under_replicated {
            missing.retain(|id| !partition.isr.contains(id) && !partition.adding.contains(id));
            if is_under_min_isr { State::UnderMinIsr } else { State::UnderReplicated }
        } else {
            missing.retain(|id| partition.isr.contains(id) && partition.offline.contains(id));
            (!missing.is_empty()).then_some(State::OfflineReplica)?
        };
        Some(Symptom { name: partition.name.clone(), partition, state, missing })
    };
    let mut symptoms: Vec<Symptom<'_>> = partitions.iter().filter_map(symptom).collect();
    // The users' topics are named first.
    symptoms.sort_by_key(|symptom| symptom.partition.is_internal);
    symptoms
}

/// The problem of partitions that are in `state` because of `brokers`. It has the name of the first.
fn problem(state: State, brokers: &[i32], group: &[&Symptom<'_>]) -> Option<Problem> {
    let (name, brokers) = (group.first()?.name.clone(), list(brokers));
    let subject = match group.len() {
        1 => format!("partition {name} is"),
        count => format!("{count} partitions are"),
    };
    let (kind, message) = match state {
        State::Offline => {
            (ProblemKind::OfflinePartition, format!("{subject} offline: no replica (on brokers {brokers}) can lead"))
        }
        State::UnderMinIsr => (
            ProblemKind::UnderMinIsr,
            format!("{subject} under min ISR until more replicas have caught up: wait, or lower min.insync.replicas"),
        ),
        State::Stalled | State::UnderReplicated => (
            ProblemKind::UnderReplicatedPartition,
            format!(
                "{subject} under-replicated: broker {brokers} is not in sync; if it does not catch up, read its log"
            ),
        ),
        State::OfflineReplica => (
            ProblemKind::OfflineReplica,
            format!(
                "{subject} assigned to a log directory that broker {brokers} does not have, so that broker cannot lead"
            ),
        ),
    };
    let partitions = group.iter().map(|symptom| symptom.name.clone()).collect();
    Some(Problem { partitions, ..Problem::new(kind, name, message) })
}

/// A line about those of the `affected` partitions that are in `state`.
fn effect(state: State, symptoms: &[Symptom<'_>], affected: &BTreeSet<String>) -> Option<String> {
    let found = symptoms.iter().filter(|symptom| symptom.state == state && affected.contains(&symptom.name));
    let names: Vec<&str> = found.map(|symptom| symptom.name.as_str()).collect();
    let (named, others) = names.split_at(names.len().min(NAMED_MAX));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    (!names.is_empty()).then(|| format!("{} {}: {}{more}", partitions(names.len()), state.label(), named.join(", ")))
}

#[cfg(test)]
mod tests {
    use stream_client::{Partition, Reassignment};
    use stream_types::Uuid;

    use super::*;

    fn names(problems: &[Problem]) -> Vec<(&str, &str)> {
        problems.iter().map(|problem| (problem.kind.name(), problem.name.as_str())).collect()
    }

    /// Topic `t` on brokers 1, 2 and 3, from the leader and the ISR of each partition.
    fn topic(states: &[(i32, &[i32])]) -> [Topic; 1] {
        let partition = |((leader, isr), index): (&(i32, &[i32]), i32)| Partition {
            index,
            leader: *leader,
            leader_epoch: 0,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            offline: Vec::new(),
        };
        let partitions = states.iter().zip(0..).map(partition).collect();
        [Topic { name: "t".into(), id: Uuid::ZERO, is_internal: false, error_code: 0, partitions }]
    }

    fn down(id: i32) -> Problem {
        Problem {
            explains: Explains::Broker(id),
            ..Problem::new(ProblemKind::BrokerDown, id.to_string(), String::new())
        }
    }

    #[test]
    fn partitions_without_a_known_cause_are_named() {
        let mut topics = topic(&[(1, &[1, 2, 3]), (1, &[1, 2]), (-1, &[2]), (1, &[1, 3]), (2, &[1, 2])]);
        let (topic, replicas) = ("t".to_owned(), vec![1, 2, 3]);
        let added = Reassignment { topic, partition: 3, replicas, adding: vec![2], removing: vec![] };
        let moving = Moving::from([(("t".to_owned(), 3), added)]);
        let mut problems = Vec::new();
        add_partitions(
            &mut problems,
            &PartitionFacts::of(&topics, &moving),
            &BTreeSet::new(),
            &Unresponsive::default(),
        );
        assert_eq!(names(&problems), [("offline-partition", "t-2"), ("under-replicated-partition", "t-1")]);
        assert_eq!(problems[1].effects, ["2 partitions under-replicated: t-1, t-4"]);

        topics[0].partitions[0].offline = vec![2];
        let mut problems = vec![down(3)];
        add_partitions(
            &mut problems,
            &PartitionFacts::of(&topics, &moving),
            &BTreeSet::from(["t-3".to_owned()]),
            &Unresponsive::default(),
        );
        assert_eq!(names(&problems), [("broker-down", "3"), ("under-min-isr", "t-3"), ("offline-replica", "t-0")]);
    }

    #[test]
    fn a_dead_broker_does_not_hide_one_that_lags() {
        let mut problems = vec![down(3)];
        let topics = topic(&[(1, &[1, 2]), (1, &[1]), (-1, &[3])]);
        add_partitions(
            &mut problems,
            &PartitionFacts::of(&topics, &Moving::new()),
            &BTreeSet::from(["t-1".to_owned()]),
            &Unresponsive::default(),
        );
        assert_eq!(names(&problems), [("broker-down", "3"), ("under-replicated-partition", "t-1")]);
        assert_eq!(problems[0].effects.len(), 3);
    }

    #[test]
    fn an_unreachable_follower_stops_writes_only_if_brokers_miss_it_too() {
        let partitions = PartitionFacts::of(&topic(&[(3, &[1, 2, 3]), (1, &[1, 2, 3]), (1, &[1, 2])]), &Moving::new());
        for (to_brokers, failing) in [(vec![], 1), (vec![3], 2)] {
            let mut problems = vec![down(3)];
            let unresponsive = Unresponsive { to_clients: vec![3], to_brokers };
            add_partitions(&mut problems, &partitions, &BTreeSet::new(), &unresponsive);
            assert_eq!(problems[0].message, format!("writes with acks=all fail on {failing} of 3 partitions; "));
        }
    }

    #[test]
    fn failed_connections_are_attributed_to_the_broker_that_they_share() {
        let check = |mut problems: Vec<Problem>, links: &[(i32, i32)], expected: (&str, &str)| {
            let finding = |to: i32| Finding::new(ProblemKind::InterBrokerConnection, to.to_string(), "");
            add_findings(&mut problems, links.iter().map(|(from, to)| (*from, finding(*to))).collect());
            assert_eq!(names(&problems), [expected]);
        };
        check(vec![], &[(1, 3), (2, 3)], ("inter-broker-connection", "3"));
        check(vec![], &[(2, 1), (2, 3)], ("inter-broker-connection", "2"));
        check(vec![], &[(1, 2), (2, 1), (2, 3), (3, 2)], ("inter-broker-connection", "2"));
        check(vec![down(3)], &[(1, 3), (2, 3)], ("broker-down", "3"));
    }
}
