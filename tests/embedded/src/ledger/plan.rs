//! What a seed picks. Features mask each other, so a plan has few, and there are many plans. Even seeds have one broker.

use stream_sim::random::{Random, Stream};

use self::Feature::*;
use super::clients::RetryLimit;
use super::exclusions::{EXCLUDED, Part, REFUSED, forced_parts};
use super::faults::{Fault, Step};
use super::operator::Action;
use super::procedures::Complication;
use super::settings::Settings;
use crate::virtual_host::is_virtual;

/// Clients, features of the topic that they use, and the procedures that it goes through.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Feature {
    /// Several producers whose transactions overlap.
    Transactions,
    /// A group that consumes, transforms and produces in transactions.
    Aggregator,
    /// A group with plain commits.
    Group,
    Queue,
    Compaction,
    /// By time.
    Retention,
    Holds,
    Tiering,
    Validation,
    Deduplication,
    /// Each partition has one replica, in a cluster.
    Unreplicated,
    /// A continuous backup.
    Continuous,
    Standby,
    /// The topic is deleted by mistake, and comes back with `topics restore`.
    Undo,
    /// The topic is deleted and created again.
    Recreation,
    /// From the object store, after all volumes are lost.
    Restore,
    /// The same with `--at`.
    RestoreToTime,
    /// Every node returns to a snapshot of its volume.
    Snapshot,
    UncleanElection,
    /// To the standby, with a demotion and a rejoin.
    Switchover,
    /// To the standby, with a forced promotion and a rejoin.
    Failover,
}

/// Any so many consecutive seeds have every possible pair of features, on one broker and on three.
pub const SEEDS_FOR_ALL_PAIRS: u64 = 2 * FEATURE_COUNT * (FEATURE_COUNT / 2);
const FEATURE_COUNT: u64 = Feature::ALL.len() as u64;

/// What the standard's deployment uses most, for a plan's third feature.
const COMMON: [Feature; 8] =
    [Transactions, Transactions, Transactions, Aggregator, Aggregator, Compaction, Continuous, Queue];

impl Feature {
    /// Without [`Standby`], which comes with its procedures.
    pub const ALL: [Feature; 20] = [
        Transactions,
        Restore,
        Compaction,
        Queue,
        Switchover,
        Deduplication,
        Snapshot,
        Aggregator,
        Tiering,
        Recreation,
        Holds,
        Undo,
        Group,
        Unreplicated,
        Continuous,
        Retention,
        Failover,
        Validation,
        RestoreToTime,
        UncleanElection,
    ];

    fn is_procedure(self) -> bool {
        matches!(self, Undo | Recreation | Restore | RestoreToTime | Snapshot | UncleanElection | Switchover | Failover)
    }
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    pub features: Vec<Feature>,
    pub brokers: &'static [i32],
    pub(super) voters: &'static [i32],
    /// In this order.
    pub(super) steps: Vec<Step>,
    /// Each any number of times.
    pub(super) actions: Vec<Action>,
    /// Of its procedures.
    pub(super) complications: Vec<Complication>,
    pub(super) settings: Settings,
    /// Of a second idempotent producer for each partition, and of those whose transactions overlap.
    pub retry_limit: Option<RetryLimit>,
    /// Short-lived producers flood another topic.
    pub(super) has_flood: bool,
    /// In place of the week after which a backup object with dead records is rewritten, so that faults meet that.
    pub(super) rewrite_after_ms: Option<u64>,
    /// The cluster begins at `hanzo.version` 6, and is upgraded under load before several nodes lose their power.
    pub is_upgraded: bool,
    /// It has only the faults in [`Fault::PLAIN`], and no procedure that replaces a volume.
    pub(super) is_plain: bool,
}

impl Plan {
    pub fn of_seed(seed: u64) -> Plan {
        Plan::draw(seed, false)
    }

    /// With only the faults that every deployment meets: no file is damaged or lost.
    pub fn plain(seed: u64) -> Plan {
        Plan::draw(seed, true)
    }

    fn draw(seed: u64, is_plain: bool) -> Plan {
        let mut random = Random::new(seed, Stream::Scheduler);
        let is_lone = seed.is_multiple_of(2);
        let brokers: &[i32] = if is_lone { &[1] } else { &[1, 2, 3] };
        let mut plan = Plan {
            seed,
            features: Vec::new(),
            brokers,
            voters: brokers,
            steps: Vec::new(),
            actions: Action::ALL.into_iter().filter(|_| random.chance(500)).collect(),
            complications: Vec::new(),
            settings: Settings::draw(&mut random),
            retry_limit: None,
            has_flood: false,
            rewrite_after_ms: None,
            is_upgraded: false,
            is_plain,
        };
        plan.draw_features(&mut random);
        // Two brokers are down before an unclean election, and the quorum has to work meanwhile.
        if !is_lone && (plan.has(UncleanElection) || random.chance(250)) {
            plan.voters = &[4];
        }
        // These act only on closed segments.
        if [Compaction, Retention, Holds, Tiering].iter().any(|feature| plan.has(*feature)) {
            plan.settings.segment_ms.get_or_insert(300);
        }
        plan.draw_faults(if is_lone { 12 } else { 5 }, &mut random);
        plan.complications =
            Complication::OPTIONAL.into_iter().filter(|it| random.chance(700) && it.applies(&plan)).collect();

        plan.draw_blackout(&mut Random::new(seed, Stream::Disk));
        plan.draw_disk_faults(&mut random);
        if plan.meets(Fault::FullDisks) || random.chance(250) {
            let gives_up_by_count = random.chance(650);
            plan.retry_limit =
                Some(if gives_up_by_count { RetryLimit::ThreeRetries } else { RetryLimit::DeliveryTimeout });
        }
        plan.complications.extend(Some(Complication::LostUploads).filter(|it| it.applies(&plan)));
        plan.has_flood = random.chance(400) && plan.procedures().next().is_none();
        plan.rewrite_after_ms = *random.pick(&[None, Some(1_000), Some(4_000)]);
        plan
    }

    /// Whether a plan with so many brokers can have both.
    pub fn can_combine(brokers: &'static [i32], pair: [Feature; 2]) -> bool {
        let mut plan = Plan { brokers, features: Vec::new(), steps: Vec::new(), ..Plan::of_seed(0) };
        plan.add(&pair, &mut Random::new(0, Stream::Scheduler))
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub fn meets(&self, fault: Fault) -> bool {
        self.steps.iter().any(|step| step.has(fault))
    }

    /// Whether a step has all these faults.
    pub fn meets_together(&self, faults: &[Fault]) -> bool {
        self.steps.iter().any(|step| faults.iter().all(|fault| step.has(*fault)))
    }

    /// Whether the operator reassigns partitions during the faults.
    pub fn reassigns(&self) -> bool {
        self.actions.contains(&Action::Reassign)
    }

    /// Whether all in-sync replicas but one sync, instead of all.
    pub fn has_default_policy(&self) -> bool {
        self.settings.flush_policy == "auto"
    }

    pub(super) fn has_store(&self) -> bool {
        self.has(Tiering) || self.has(Continuous)
    }

    /// In real time, a busy machine does too.
    pub(super) fn delays_requests(&self) -> bool {
        !is_virtual() || Fault::DELAYING.iter().any(|fault| self.meets(*fault))
    }

    pub(super) fn may_delete_records(&self) -> bool {
        self.has(Retention) || self.has(Holds) || self.actions.contains(&Action::DeleteRecords)
    }

    /// In their order, each with the fault of the round after it.
    pub(super) fn procedures(&self) -> impl Iterator<Item = (Feature, Step)> {
        let mut procedures: Vec<Feature> = self.features.iter().copied().filter(|it| it.is_procedure()).collect();
        // It needs three brokers, and the others may leave one.
        procedures.sort_by_key(|procedure| *procedure != UncleanElection);
        procedures.into_iter().zip(self.steps.iter().cloned().cycle())
    }

    /// Whether this plan may run on so many brokers.
    pub(super) fn is_allowed(&self, brokers: usize) -> bool {
        if self.is_plain && [Restore, RestoreToTime, Snapshot].iter().any(|feature| self.has(*feature)) {
            return false;
        }

        let mut rows = REFUSED.iter().copied().chain(EXCLUDED.iter().map(|(parts, _)| *parts));
        !rows.any(|parts| parts != forced_parts(self.seed) && parts.iter().all(|part| self.contains(*part, brokers)))
    }

    fn contains(&self, part: Part, brokers: usize) -> bool {
        match part {
            Part::Has(feature) => self.has(feature),
            Part::Meets(fault) => self.meets(fault),
            Part::ThreeBrokers => brokers > 1,
            Part::SoleReplica => brokers == 1 || self.has(Unreplicated),
        }
    }

    fn draw_features(&mut self, random: &mut Random) {
        for part in forced_parts(self.seed) {
            match part {
                Part::Has(feature) => _ = self.add(&[*feature], random),
                Part::Meets(fault) => {
                    self.settings.segment_ms = Some(300);
                    // These would hide much of the damage.
                    self.settings.journal_bytes = 0;
                    self.actions.retain(|action| *action != Action::DeleteRecords);
                    if !fault.applies(self, self.brokers.len()) {
                        self.add(&[Continuous], random);
                    }
                }
                Part::ThreeBrokers => {}
                Part::SoleReplica => _ = self.add(&[Unreplicated], random),
            }
        }
        if !forced_parts(self.seed).is_empty() {
            self.add(&[Transactions], random);
            return;
        }
        // The seeds walk through the pairs, so that each feature comes up every few seeds, and each pair in turn.
        let index = self.seed / 2;
        let first = index % FEATURE_COUNT;
        let distance = 1 + (index / FEATURE_COUNT + 2 * first + 5 * (self.seed % 2)) % (FEATURE_COUNT / 2);
        let pair = [first, (first + distance) % FEATURE_COUNT].map(|it| Feature::ALL[it as usize]);
        if !self.add(&pair, random) {
            pair.into_iter().for_each(|feature| _ = self.add(&[feature], random));
        }
        if random.chance(if self.features.len() < 3 { 900 } else { 400 }) {
            self.add(&[*random.pick(&COMMON)], random);
        }
        // A mirror has most to decide where its source has gaps.
        if self.has(Standby) && random.chance(400) {
            self.add(&[Compaction], random);
        }
        // Only a restore shows whether a backup is good.
        if self.has(Continuous) && !self.features.iter().any(|feature| feature.is_procedure()) {
            self.add(&[Restore], random);
        }
    }

    /// Adds all of them with what they need, or none.
    fn add(&mut self, features: &[Feature], random: &mut Random) -> bool {
        let stores = if random.chance(750) { [Continuous, Tiering] } else { [Tiering, Continuous] };
        let before = self.features.len();
        for store in stores {
            features.iter().for_each(|feature| self.insert(*feature));
            if [Undo, Restore, RestoreToTime].iter().any(|feature| self.has(*feature)) && !self.has_store() {
                self.insert(store);
            }
            if self.has(Switchover) || self.has(Failover) {
                self.insert(Standby);
            }
            if self.is_allowed(self.brokers.len()) && !(self.has(Unreplicated) && self.brokers.len() == 1) {
                return true;
            }
            self.features.truncate(before);
        }
        false
    }

    fn insert(&mut self, feature: Feature) {
        if !self.has(feature) {
            self.features.push(feature);
        }
    }

    fn draw_faults(&mut self, count: usize, random: &mut Random) {
        let brokers = self.brokers.len();
        let mut aimed: Vec<&[Fault]> = self.features.iter().map(|feature| Fault::aimed_at(*feature)).collect();
        aimed.retain(|faults| !faults.is_empty() && random.chance(700));
        for part in forced_parts(self.seed) {
            if let Part::Meets(fault) = part {
                aimed.extend([std::slice::from_ref(fault); 3]);
            }
        }
        while self.steps.len() < count {
            let step = match aimed.pop() {
                Some(faults) => Step::draw_with(*random.pick(faults), self, random),
                None => Step::draw(self, random),
            };
            let is_empty = step.is_empty();
            self.steps.push(step);
            if is_empty || !self.is_allowed(brokers) {
                self.steps.pop();
            }
        }
        // The first steps meet logs that are nearly empty.
        self.steps.rotate_left(random.between(1, 3) as usize);
        let specific: Vec<Fault> = Fault::SPECIFIC.into_iter().filter(|fault| fault.applies(self, brokers)).collect();
        self.steps.extend(specific.into_iter().map(Step::of));
    }

    /// A drawn outage rarely is a power loss of all nodes, which the default policy has to survive.
    fn draw_blackout(&mut self, random: &mut Random) {
        if self.brokers.len() == 1 {
            return;
        }

        if random.chance(700) {
            self.steps.push(Step::draw_blackout(self, random));
        }
        self.is_upgraded = self.steps.iter().any(Step::cuts_power_of_several) && random.chance(300);
    }

    /// Each takes as long as several other faults, so a plan has it at most once.
    fn draw_disk_faults(&mut self, random: &mut Random) {
        for fault in Fault::LASTING_ON_DISKS {
            let per_mille = match fault {
                // Few plans have a second disk.
                Fault::FailedDisk => 600,
                Fault::Headroom if self.has(Validation) || self.has(Holds) => 1_000,
                Fault::Headroom if self.has(Transactions) => 250,
                Fault::Headroom => 100,
                _ => 200,
            };
            if random.chance(per_mille) && fault.applies(self, self.brokers.len()) {
                self.steps.push(Step::of(fault));
            }
        }
    }
}
