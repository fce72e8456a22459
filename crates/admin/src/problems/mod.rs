//! The problems of a cluster, for `cluster status` and the console.
//!
//! Each collects [`ClusterFacts`] in its own way, and [`ClusterFacts::diagnose`] finds their causes. [`rank`] orders these, together with
//! the warnings from the [`Symptoms`] that only brokers know.

mod causes;
mod groups;
mod groups_claim;
mod log_dirs;
mod nodes;
mod problem;
mod rank;
mod replication;
mod store;
mod stuck;
mod symptoms;
mod unread;

use std::collections::BTreeMap;

use stream_client::{ClientError, Finding, Quorum};

pub use causes::PartitionFacts;
pub use groups_claim::TokensSeen;
pub use log_dirs::{LogDirFacts, LogDirs, Sizes, add_sizes, describe_log_dirs};
pub use nodes::{has_majority, responds, why_leaderless};
pub use problem::Problem;
pub use rank::{CERTIFICATE_MILLIS, FILLING_SECONDS, NAMED_MAX, notes, rank};
pub use stuck::{StuckMember, StuckPartition};
pub use symptoms::{
    Certificate, Disk, FillingCause, InvalidTopic, LaggingGroup, Note, RefusalKind, Rejection, Symptoms,
};
pub use unread::{AtRisk, Committed, Unread, committed, find_at_risk};

/// What is known of a cluster.
#[derive(Debug)]
pub struct ClusterFacts {
    /// The number of unfenced brokers.
    pub brokers: usize,
    /// The other brokers.
    pub fenced: Vec<i32>,
    /// Unfenced brokers that are unreachable, and why.
    pub unreachable: BTreeMap<i32, String>,
    /// The response to DescribeQuorum.
    pub quorum: Result<Quorum, ClientError>,
    /// The partitions of all topics.
    pub partitions: Vec<PartitionFacts>,
    /// The log directories of all brokers.
    pub log_dirs: Vec<LogDirFacts>,
    /// Each with the broker that reports it.
    pub findings: Vec<(i32, Finding)>,
    /// Unread records that retention will soon delete.
    pub at_risk: AtRisk,
}

/// The result of [`ClusterFacts::diagnose`].
#[derive(Debug)]
pub struct Diagnosis {
    /// One for each cause, however many partitions it affects.
    pub causes: Vec<Problem>,
    /// Findings that are only shown.
    pub notes: Vec<Problem>,
    /// The number of partitions under min ISR.
    pub under_min_isr: usize,
    /// The number of partitions that are known to have no leader.
    pub offline: usize,
}

impl ClusterFacts {
    /// Finds the causes.
    pub fn diagnose(mut self) -> Diagnosis {
        let mut causes = nodes::take_stale_views(&mut self);
        causes.extend(nodes::problems(&self));
        store::advise_failover(&mut self.findings, self.brokers, causes.is_empty());
        causes.extend(self.log_dirs.iter().filter_map(LogDirFacts::problem));

        let unresponsive = nodes::unresponsive(&self);
        let single_replicas = replication::single_replicas(&self);
        let mut reported = causes::add_findings(&mut causes, self.findings);
        reported.notes.extend(single_replicas);

        causes::add_partitions(&mut causes, &self.partitions, &reported.under_min_isr, &unresponsive);
        causes.extend(self.at_risk.problems());

        let offline = self.partitions.iter().filter(|partition| partition.leader.is_none()).count();
        Diagnosis { causes, notes: reported.notes, under_min_isr: reported.under_min_isr.len(), offline }
    }
}
