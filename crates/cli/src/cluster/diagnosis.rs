//! The problems of `cluster status`, for a caller that has collected the facts itself: the web console.

use std::collections::BTreeMap;

use stream_client::{ClientError, DescribedCluster, Finding, LogDir, Quorum, Topic};

use super::causes::{add_findings, add_partitions};
use super::problems::{of_log_dir, of_nodes};
use super::unread::{self, Unread};
use crate::moving::Moving;

/// What is known of a cluster.
#[derive(Debug)]
pub struct ClusterFacts {
    /// Its brokers.
    pub cluster: DescribedCluster,
    /// Its topics, without the replicas that reassignments are still copying.
    pub topics: Vec<Topic>,
    /// Unfenced brokers that are unreachable, and why.
    pub unreachable: BTreeMap<i32, String>,
    /// The metadata quorum.
    pub quorum: Result<Quorum, ClientError>,
    /// Each with its broker, and the bytes that the broker keeps free.
    pub log_dirs: Vec<(i32, LogDir, i64)>,
    /// Each with the broker that reports it.
    pub findings: Vec<(i32, Finding)>,
    /// What groups have not read.
    pub unread: Vec<Unread>,
}

/// One cause of trouble.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Diagnosis {
    /// As in the JSON of `cluster status`, such as `broker-down`.
    pub kind: String,
    /// The broker, directory, group or first partition.
    pub name: String,
    /// One line, in lower case.
    pub message: String,
    /// A line for each unhealthy state that its partitions are in.
    pub effects: Vec<String>,
    /// Whether one of its partitions is offline or under min ISR.
    pub stops_partitions: bool,
}

impl ClusterFacts {
    /// The problems, and the notes that are only shown.
    pub fn diagnose(self) -> (Vec<Diagnosis>, Vec<String>) {
        let mut problems = of_nodes(&self.cluster, &self.topics, &self.unreachable, &self.quorum);
        problems.extend(self.log_dirs.iter().filter_map(|(broker, dir, reserve)| of_log_dir(*broker, dir, *reserve)));
        let reported = add_findings(&mut problems, self.findings);
        problems.extend(unread::problems(&self.unread));
        add_partitions(&mut problems, &self.topics, &Moving::new(), &reported.under_min_isr);
        let problems = problems.into_iter().map(|problem| Diagnosis {
            kind: problem.kind,
            name: problem.name,
            message: problem.message,
            effects: problem.effects,
            stops_partitions: problem.stops_partitions,
        });
        (problems.collect(), reported.notes.into_iter().map(|note| note.message).collect())
    }
}
