//! What a seed picks.

use std::collections::BTreeSet;

use stream_sim::random::{Random, Stream};

use self::Feature::*;
use super::faults::Fault;
use super::operator::Action;

/// Features of the one topic that all clients use, and the procedures that it goes through.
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
    Acls,
    /// A continuous backup.
    Continuous,
    /// The topic is deleted by mistake, and comes back with `topics restore`.
    Undo,
    /// The topic is deleted and created again.
    Recreation,
    /// From the object store, after all volumes are lost.
    Restore,
    /// To the standby, with a demotion and a rejoin.
    Switchover,
    /// To the standby, with a forced promotion and a rejoin.
    Failover,
}

/// Each possible pair is in dozens of these.
const CANDIDATE_SEEDS: u64 = 1000;

/// The broker refuses these on one topic.
const REFUSED: [(Feature, Feature); 2] = [(Compaction, Tiering), (Compaction, Deduplication)];

/// Combinations that are known to break a rule. This is the only such list, and a fix removes its row.
const EXCLUDED: &[(Feature, Feature)] = &[];

impl Feature {
    const ALL: [Feature; 16] = [
        Transactions,
        Compaction,
        Tiering,
        Validation,
        Deduplication,
        Holds,
        Queue,
        FollowerFetching,
        Standby,
        Acls,
        Continuous,
        Undo,
        Recreation,
        Restore,
        Switchover,
        Failover,
    ];

    /// With the feature that it needs.
    fn with_prerequisite(self, random: &mut Random) -> Vec<Feature> {
        match self {
            Restore | Undo => vec![*random.pick(&[Tiering, Continuous]), self],
            Switchover | Failover => vec![Standby, self],
            _ => vec![self],
        }
    }

    /// Whether a plan can have both.
    fn combines_with(self, other: Feature) -> bool {
        !REFUSED.iter().chain(EXCLUDED).any(|pair| *pair == (self, other) || *pair == (other, self))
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
        for _ in 0..random.between(2, 20) {
            let mut added = random.pick(&Feature::ALL).with_prerequisite(&mut random);
            added.retain(|feature| !features.contains(feature));
            if added.iter().all(|feature| features.iter().all(|other| feature.combines_with(*other))) {
                features.extend(added);
            }
        }
        let flush_policy = if random.chance(250) { "always" } else { "auto" };
        let mut possible = Fault::ALL.to_vec();
        possible.retain(|fault| fault.is_tolerated(brokers.len(), flush_policy));
        Plan {
            seed,
            features,
            brokers,
            voters,
            faults: (0..4).map(|_| *random.pick(&possible)).collect(),
            actions: Action::ALL.into_iter().filter(|_| random.chance(500)).collect(),
            flush_policy,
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

    /// In their order, each with the fault of the round after it.
    pub(super) fn procedures(&self) -> impl Iterator<Item = (Feature, Fault)> {
        let is_procedure = |feature: &Feature| matches!(feature, Undo | Recreation | Restore | Switchover | Failover);
        self.features.iter().copied().filter(is_procedure).zip(self.faults.iter().copied().cycle())
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }
}
