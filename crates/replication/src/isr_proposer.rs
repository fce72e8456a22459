//! When a broker reviews the ISRs of the partitions that it leads, and when it sends AlterPartition.
//!
//! One request is in flight at a time, with all proposals that were due. It is retried until the controller responds: a proposal
//! without a response can still take effect, and until then its leader counts with the stricter of both sets.

use std::collections::BTreeSet;
use std::time::Duration;

use stream_types::{Monotonic, PartitionIndex, Uuid};

use crate::isr::{IsrDecision, IsrProposal};

/// The wait before a partition that had to be synced is reviewed again.
const SYNC_BACKOFF: Duration = Duration::from_millis(20);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const REVIEW_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// A topic id and a partition's number.
pub type PartitionKey = (Uuid, PartitionIndex);

/// What the caller has to do.
#[derive(Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct IsrEffects {
    /// Sync these logs now.
    pub sync: Vec<PartitionKey>,
    /// Unless it is empty, send one AlterPartition, then call [`IsrProposer::responded`] or [`IsrProposer::request_failed`].
    pub request: Vec<(PartitionKey, IsrProposal)>,
    /// Whether the request repeats one that has failed.
    pub is_retry: bool,
}

/// Schedules the ISR changes of one broker.
#[derive(Debug)]
pub struct IsrProposer {
    review_interval: Duration,
    next_full_review: Monotonic,
    due: BTreeSet<PartitionKey>,
    /// Partitions that are being synced, and are due at `sync_review_at`.
    syncing: BTreeSet<PartitionKey>,
    sync_review_at: Option<Monotonic>,
    /// The request without a response. It is in flight unless `retry_at` is set.
    pending: Vec<(PartitionKey, IsrProposal)>,
    retry_at: Option<Monotonic>,
}

impl IsrProposer {
    /// Reviews all partitions at once, and then every half `replica_lag_max` (`replica.lag.time.max.ms`).
    pub fn new(replica_lag_max: Duration) -> IsrProposer {
        IsrProposer {
            review_interval: (replica_lag_max / 2).max(REVIEW_INTERVAL_MIN),
            next_full_review: Monotonic::default(),
            due: BTreeSet::new(),
            syncing: BTreeSet::new(),
            sync_review_at: None,
            pending: Vec::new(),
            retry_at: None,
        }
    }

    /// A follower has fetched from an under-replicated partition.
    pub fn review(&mut self, partition: PartitionKey) {
        self.due.insert(partition);
    }

    /// A broker has become active, and may join any ISR.
    pub fn review_all(&mut self) {
        self.next_full_review = Monotonic::default();
    }

    /// The controller has accepted or rejected each proposal. Either way the leader learns the result from a newer image.
    pub fn responded(&mut self) {
        self.pending.clear();
        self.retry_at = None;
    }

    /// The request failed or timed out.
    pub fn request_failed(&mut self, now: Monotonic) {
        self.retry_at = (!self.pending.is_empty()).then(|| now.plus(RETRY_BACKOFF));
    }

    /// When to call [`IsrProposer::poll`] if no event comes first; `None` while a request is in flight.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        if !self.pending.is_empty() {
            return self.retry_at;
        }
        Some(self.sync_review_at.map_or(self.next_full_review, |at| at.min(self.next_full_review)))
    }

    /// Does what is due; call it after every event. `all` lists the broker's partitions, and `review` is
    /// [`Leader::review_isr`](crate::Leader::review_isr) of one.
    pub fn poll(
        &mut self,
        now: Monotonic,
        all: impl FnOnce() -> Vec<PartitionKey>,
        mut review: impl FnMut(PartitionKey) -> IsrDecision,
    ) -> IsrEffects {
        let mut effects = IsrEffects::default();
        if !self.pending.is_empty() {
            if self.retry_at.take_if(|at| *at <= now).is_some() {
                effects.request.clone_from(&self.pending);
                effects.is_retry = true;
            }
            return effects;
        }
        if self.next_full_review <= now {
            self.next_full_review = now.plus(self.review_interval);
            self.due.extend(all());
        }
        if self.sync_review_at.take_if(|at| *at <= now).is_some() {
            self.due.append(&mut self.syncing);
        }
        for partition in std::mem::take(&mut self.due) {
            match review(partition) {
                IsrDecision::Keep => {}
                IsrDecision::SyncFirst(_) => {
                    effects.sync.push(partition);
                    self.syncing.insert(partition);
                    self.sync_review_at.get_or_insert(now.plus(SYNC_BACKOFF));
                }
                IsrDecision::Propose(proposal) => self.pending.push((partition, proposal)),
            }
        }
        effects.request.clone_from(&self.pending);
        effects
    }
}

#[cfg(test)]
mod tests {
    use stream_types::{LeaderEpoch, Offset, PartitionEpoch};

    use super::*;

    const FIRST: PartitionKey = (Uuid::ZERO, PartitionIndex(0));
    const SECOND: PartitionKey = (Uuid::ZERO, PartitionIndex(1));

    /// The partitions in the request at this time, if every review leads to a proposal.
    fn requested(proposer: &mut IsrProposer, millis: u64) -> Vec<PartitionKey> {
        let proposal = IsrProposal {
            isr: Vec::new(),
            joining: Vec::new(),
            lagging: Vec::new(),
            slow: Vec::new(),
            incomplete: None,
            ends_reassignment: false,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
        };
        let effects =
            proposer.poll(Monotonic::from_millis(millis), || vec![FIRST], |_| IsrDecision::Propose(proposal.clone()));
        effects.request.into_iter().map(|(partition, _)| partition).collect()
    }

    #[test]
    fn one_request_is_in_flight_and_is_retried_until_it_has_a_response() {
        let mut proposer = IsrProposer::new(Duration::from_secs(30));
        assert_eq!(requested(&mut proposer, 0), [FIRST]);
        proposer.review(SECOND);
        assert!(requested(&mut proposer, 500).is_empty());
        proposer.request_failed(Monotonic::from_millis(500));
        assert!(requested(&mut proposer, 599).is_empty());
        assert_eq!(requested(&mut proposer, 600), [FIRST]);
        proposer.responded();
        assert_eq!(requested(&mut proposer, 601), [SECOND]);
        proposer.responded();
        assert_eq!(proposer.next_deadline(), Some(Monotonic::from_millis(15_000)));
    }

    #[test]
    fn a_partition_is_reviewed_again_after_its_sync() {
        let mut proposer = IsrProposer::new(Duration::from_secs(30));
        let effects = proposer.poll(Monotonic::default(), || vec![SECOND], |_| IsrDecision::SyncFirst(Offset(1)));
        assert_eq!(effects.sync, [SECOND]);
        assert_eq!(proposer.next_deadline(), Some(Monotonic::from_millis(20)));
        assert_eq!(requested(&mut proposer, 20), [SECOND]);
    }
}
