//! Which replicas may take over from a leader that is alive.
//!
//! A broker repeats its StepAside for as long as it could not serve. The reports are soft state: a new controller has them again within
//! a second or two. No partition is handed to a replica that reports, so leadership cannot circle.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_metadata::Command;
use stream_metadata::commands::{Candidates, Obstacle, StepAside};
use stream_types::{Monotonic, NodeId, PartitionIndex, Uuid};

use crate::QuorumController;

/// A report that is neither repeated nor withdrawn ends after this time.
const REPORT_LIFETIME: Duration = Duration::from_secs(10);

/// By broker, and by the kind of obstacle.
pub(crate) type Reports = BTreeMap<(NodeId, Obstacle), Report>;

#[derive(Debug)]
pub(crate) struct Report {
    received: Monotonic,
    obstacle: Obstacle,
    partitions: Vec<(Uuid, PartitionIndex)>,
}

impl<Token> QuorumController<Token> {
    pub(crate) fn record_obstacle(&mut self, now: Monotonic, command: &Command) {
        self.reports.retain(|_, report| now.since(report.received) < REPORT_LIFETIME);
        if let Command::StepAside(StepAside { broker_id, broker_epoch, partitions, unserved: Some(unserved), .. }) =
            command
            && self.speculative.broker(*broker_id).is_some_and(|broker| broker.epoch == *broker_epoch)
        {
            let report = Report { received: now, obstacle: unserved.obstacle, partitions: partitions.clone() };
            // These two describe the same partitions, so each replaces the other.
            let kind = if report.obstacle == Obstacle::Unreachable { Obstacle::NoFetches } else { report.obstacle };
            self.reports.insert((*broker_id, kind), report);
        }
    }

    /// Empty for the commands that do not need it.
    pub(crate) fn candidates_for(&self, now: Monotonic, command: &Command) -> Candidates {
        let mut candidates = Candidates::default();
        if !matches!(command, Command::StepAside(_) | Command::ElectLeaders(_)) {
            return candidates;
        }
        let brokers = self.speculative.unfenced_brokers().map(|broker| broker.id);
        candidates.responsive.extend(brokers.filter(|id| self.is_responsive(now, *id)));
        for ((broker, _), report) in &self.reports {
            let replicas =
                if report.obstacle == Obstacle::SlowSyncs { &mut candidates.slow } else { &mut candidates.obstructed };
            replicas.extend(report.partitions.iter().map(|(topic_id, index)| (*broker, *topic_id, *index)));
            if report.obstacle == Obstacle::Unreachable && !report.partitions.is_empty() {
                candidates.responsive.remove(broker);
            }
        }
        candidates
    }
}
