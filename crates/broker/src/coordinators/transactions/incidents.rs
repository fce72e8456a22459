//! Recent events of transactions that an operator should know of. They are logged, and kept in memory for `cluster status`.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use stream_client::Finding;
use stream_log::OpenTransaction;
use stream_types::{Monotonic, PartitionIndex, ProblemKind, TopicPartition};

use crate::coordinators::shards::TRANSACTIONS_TOPIC;

/// Of each kind.
const INCIDENTS_MAX: usize = 10;
const HANGING_SHOWN_FOR: Duration = Duration::from_secs(24 * 3600);
const LIMIT_SHOWN_FOR: Duration = Duration::from_secs(600);

/// Findings, oldest first, each with the time until which it is shown.
#[derive(Debug, Default)]
pub(crate) struct Incidents(Mutex<VecDeque<(Finding, Monotonic)>>);

impl Incidents {
    pub(super) fn hanging_aborted(&self, now: Monotonic, partition: &TopicPartition, hanging: OpenTransaction) {
        let OpenTransaction { producer_id, producer_epoch, first_offset, .. } = hanging;
        let message = format!(
            "aborted the hanging transaction of producer {producer_id}, epoch {producer_epoch}, from offset {first_offset} of \
             {partition}, because a later epoch has begun a transaction there; read_uncommitted consumers can still read its records"
        );
        let finding =
            Finding::new(ProblemKind::HangingTransactionAborted, format!("{partition}@{first_offset}"), message);
        self.add(now, finding.with_partitions(vec![partition.to_string()]), HANGING_SHOWN_FOR);
    }

    /// A new transactional id did not fit into its coordinator's partition.
    pub(crate) fn id_limit_reached(&self, now: Monotonic, index: PartitionIndex) {
        let partition = format!("{TRANSACTIONS_TOPIC}-{index}");
        let message = format!(
            "{partition} has reached its limit of transactional ids, and new ones get POLICY_VIOLATION; have applications reuse \
             their ids, lower transactional.id.expiration.ms, or raise hanzo.memory.bytes if the status notes that they fill it"
        );
        self.add(now, Finding::new(ProblemKind::TransactionalIdLimit, partition, message), LIMIT_SHOWN_FOR);
    }

    pub(crate) fn findings(&self, now: Monotonic) -> Vec<Finding> {
        self.0.lock().iter().filter(|(_, until)| now < *until).map(|(finding, _)| finding.clone()).collect()
    }

    /// A repeat is shown for longer, and not logged again.
    fn add(&self, now: Monotonic, finding: Finding, shown_for: Duration) {
        let mut incidents = self.0.lock();
        incidents.retain(|(_, until)| now < *until);
        if let Some((_, until)) = incidents.iter_mut().find(|(known, _)| *known == finding) {
            *until = now.plus(shown_for);
            return;
        }
        tracing::warn!("{}", finding.message);
        let of_kind: Vec<usize> =
            (0..incidents.len()).filter(|index| incidents[*index].0.kind == finding.kind).collect();
        if of_kind.len() >= INCIDENTS_MAX {
            incidents.remove(of_kind[0]);
        }
        incidents.push_back((finding, now.plus(shown_for)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incidents_are_bounded_and_expire() {
        let (incidents, start) = (Incidents::default(), Monotonic::default());
        (0..50).for_each(|index| incidents.id_limit_reached(start, PartitionIndex(index)));
        incidents.id_limit_reached(start.plus(LIMIT_SHOWN_FOR / 2), PartitionIndex(49));
        let counts = [0, 1, 2].map(|periods| incidents.findings(start.plus(LIMIT_SHOWN_FOR * periods)).len());
        assert_eq!(counts, [INCIDENTS_MAX, 1, 0]);
    }
}
