//! The note about topics with one replica in a cluster that could hold three.

use std::collections::BTreeSet;

use stream_types::ProblemKind;

use super::{ClusterFacts, NAMED_MAX, Problem};

const ADVISED_REPLICAS: usize = 3;

pub(super) fn single_replicas(cluster: &ClusterFacts) -> Option<Problem> {
    if cluster.brokers < ADVISED_REPLICAS {
        return None;
    }

    // Internal topics grow with the cluster.
    let single = || cluster.partitions.iter().filter(|it| it.replicas.len() == 1 && !it.is_internal);
    let topics: BTreeSet<&str> = single().filter_map(|it| Some(it.name.rsplit_once('-')?.0)).collect();
    let named: Vec<&str> = topics.iter().copied().take(NAMED_MAX).collect();
    let subject = match topics.len() {
        0 => return None,
        1 => format!("topic {} has", named[0]),
        2..=NAMED_MAX => format!("topics {} have", named.join(", ")),
        count => format!("topics {} and {} more have", named.join(", "), count - NAMED_MAX),
    };

    // Without --topic, the command would also remove replicas from topics that have more.
    let mut command = format!("hanzo-stream cluster reassign --replication-factor {ADVISED_REPLICAS}");
    if topics.len() <= NAMED_MAX || cluster.partitions.iter().any(|it| it.replicas.len() > ADVISED_REPLICAS) {
        command.extend(named.iter().map(|topic| format!(" --topic={topic}")));
    }

    let message = format!("{subject} one replica, which no other broker can take over; run: {command}");
    let partitions = single().map(|partition| partition.name.clone()).collect();
    Some(Problem { partitions, ..Problem::new(ProblemKind::SingleReplica, named[0], message) })
}
