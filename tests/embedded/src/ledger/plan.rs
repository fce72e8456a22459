//! What a seed picks.

use std::collections::BTreeSet;

use stream_sim::random::{Random, Stream};

use self::Feature::*;
use super::faults::Fault;
use super::operator::Action;

/// Features of the one topic that all clients use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Feature {
    Transactions,
    Compaction,
    Tiering,
    Validation,
    Deduplication,
    Holds,
    Queue,
    FollowerFetching,
    Standby,
}

/// Each possible pair is in dozens of these.
const CANDIDATE_SEEDS: u64 = 1000;

/// The broker refuses these on one topic.
const REFUSED: [(Feature, Feature); 2] = [(Compaction, Tiering), (Compaction, Deduplication)];

/// Combinations that are known to break a rule. This is the only such list, and a fix removes its row.
const EXCLUDED: [(Feature, Feature); 1] = [
    // A restart forgets the event ids of records that are only in tiered storage (docs/deduplication.md).
    (Tiering, Deduplication),
];

impl Feature {
    const ALL: [Feature; 9] =
        [Transactions, Compaction, Tiering, Validation, Deduplication, Holds, Queue, FollowerFetching, Standby];

    /// Whether a plan can have both.
    fn combines_with(self, other: Feature) -> bool {
        !REFUSED.iter().chain(&EXCLUDED).any(|pair| *pair == (self, other) || *pair == (other, self))
    }
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    pub features: Vec<Feature>,
    pub(super) brokers: &'static [i32],
    pub(super) voters: &'static [i32],
    /// In this order.
    pub faults: Vec<Fault>,
    /// Each any number of times.
    pub(super) actions: Vec<Action>,
    pub(super) flush_policy: &'static str,
    pub(super) replica_fetch_bytes: u64,
}

impl Plan {
    pub fn of_seed(seed: u64) -> Plan {
        let mut random = Random::new(seed, Stream::Scheduler);
        let (brokers, voters): (&[i32], &[i32]) = match random.below(6) {
            0 => (&[1], &[1]),
            1 => (&[1, 2, 3], &[4]),
            _ => (&[1, 2, 3], &[1, 2, 3]),
        };
        let mut features = Vec::new();
        for _ in 0..random.between(2, 14) {
            let feature = *random.pick(&Feature::ALL);
            if features.iter().all(|other| *other != feature && feature.combines_with(*other)) {
                features.push(feature);
            }
        }
        let possible: Vec<Fault> =
            Fault::ALL.into_iter().filter(|fault| brokers.len() > 1 || !fault.needs_replicas()).collect();
        Plan {
            seed,
            features,
            brokers,
            voters,
            faults: (0..3).map(|_| *random.pick(&possible)).collect(),
            actions: Action::ALL.into_iter().filter(|_| random.chance(500)).collect(),
            flush_policy: if random.chance(250) { "always" } else { "auto" },
            replica_fetch_bytes: *random.pick(&[200, 1_000, 100_000]),
        }
    }

    /// A few plans that together combine every feature with every other feature, fault and action, on every layout of nodes.
    pub fn covering_all_pairs() -> Vec<Plan> {
        let candidates: Vec<_> = (0..CANDIDATE_SEEDS).map(Plan::of_seed).map(|plan| (plan.pairs(), plan)).collect();
        let mut missing: BTreeSet<_> = candidates.iter().flat_map(|(pairs, _)| pairs.clone()).collect();
        let mut plans = Vec::new();
        while !missing.is_empty()
            && let Some((pairs, plan)) = candidates.iter().max_by_key(|(pairs, _)| pairs.intersection(&missing).count())
        {
            missing.retain(|pair| !pairs.contains(pair));
            plans.push(plan.clone());
        }
        plans
    }

    fn pairs(&self) -> BTreeSet<(Feature, String)> {
        let mut others = vec![format!("{:?}", self.voters)];
        others.extend(self.features.iter().map(|feature| format!("{feature:?}")));
        others.extend(self.faults.iter().map(|fault| format!("{fault:?}")));
        others.extend(self.actions.iter().map(|action| format!("{action:?}")));
        self.features.iter().flat_map(|feature| others.iter().map(|other| (*feature, other.clone()))).collect()
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }
}
