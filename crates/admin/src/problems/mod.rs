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
mod symptoms;
mod unread;

use std::collections::BTreeMap;

use stream_client::{ClientError, Finding, Quorum};

pub use causes::PartitionFacts;
pub use groups_claim::TokensSeen;
pub use log_dirs::{LogDirFacts, LogDirs, Sizes, add_sizes, describe_log_dirs};
pub use nodes::{has_majority, responds, why_leaderless};
pub use problem::{Problem, kind};
pub use rank::{NAMED_MAX, notes, rank};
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
}

impl ClusterFacts {
    /// Finds the causes.
    pub fn diagnose(self) -> Diagnosis {
        let mut causes = nodes::problems(&self);
        causes.extend(self.log_dirs.iter().filter_map(LogDirFacts::problem));
        let reported = causes::add_findings(&mut causes, self.findings);
        causes::add_partitions(&mut causes, &self.partitions, &reported.under_min_isr);
        causes.extend(self.at_risk.problems());
        Diagnosis { causes, notes: reported.notes, under_min_isr: reported.under_min_isr.len() }
    }
}
