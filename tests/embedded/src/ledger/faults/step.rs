//! The faults that happen together. Each part of an outage is drawn independently of the others.

use stream_sim::random::Random;

use super::Fault::{self, *};
use super::maintenance::TOGGLED_ON_THE_TOPIC;
use crate::ledger::Plan;

/// An outage has exactly one of these.
const STOPS: [Fault; 4] = [Stop, InterruptedStop, Kill, PowerLoss];
const DAMAGES: [Fault; 8] = [
    LostDisk,
    OldSnapshot,
    RemovedPartition,
    RemovedSegments,
    DamagedSegment,
    DamagedTail,
    DamagedEpoch,
    DamagedDerivedFiles,
];
/// The other parts of an outage, with how many of a thousand outages have them.
const PARTS: [(Fault, u64); 8] = [
    (AllNodes, 200),
    (TwoNodes, 120),
    (Orphaned, 200),
    (FilledDisk, 80),
    (FailedSync, 80),
    (LongOutage, 60),
    (Reconfigured, 200),
    (InterruptedStart, 200),
];
/// Each of these can overlap an outage, from a moment of its own.
const CONCURRENT: [Fault; 10] =
    [SlowDisk, FailedOpen, Freeze, Isolation, OneWayCut, SilentPort, WrongClock, FailingStore, HangingStore, Toggle];

/// The parts of one outage, or one other fault. Either may have a concurrent fault too.
#[derive(Clone, Debug, Default)]
pub(in crate::ledger) struct Step(Vec<Fault>);

impl Step {
    pub(in crate::ledger) fn of(fault: Fault) -> Step {
        Step(vec![fault])
    }

    /// All nodes lose their power, perhaps while a disk is slow, and perhaps one disk does not return.
    pub(in crate::ledger) fn draw_blackout(plan: &Plan, random: &mut Random) -> Step {
        let mut step = Step(vec![PowerLoss, AllNodes]);
        for (fault, per_mille) in [(LostDisk, 400), (SlowDisk, 300), (InterruptedStart, 200)] {
            if random.chance(per_mille) {
                step.add(fault, plan, plan.brokers.len());
            }
        }
        step
    }

    pub(in crate::ledger) fn draw(plan: &Plan, random: &mut Random) -> Step {
        let stories: Vec<Fault> = Fault::ALL.into_iter().filter(|fault| !fault.is_part_of_outage()).collect();
        let first = *if random.chance(600) { random.pick(&STOPS) } else { random.pick(&stories) };
        Step::draw_with(first, plan, random)
    }

    /// The step is empty if `first` does not apply to the plan.
    pub(in crate::ledger) fn draw_with(first: Fault, plan: &Plan, random: &mut Random) -> Step {
        let brokers = plan.brokers.len();
        if !first.applies(plan, brokers) {
            return Step::default();
        }

        let mut step = Step::of(first);
        if first.is_part_of_outage() {
            while !step.is_outage() {
                step.add(*random.pick(&STOPS), plan, brokers);
            }
            for (part, _) in PARTS.into_iter().filter(|(_, per_mille)| random.chance(*per_mille)) {
                step.add(part, plan, brokers);
            }
            for _ in 0..*random.pick(&[0, 0, 0, 1, 1, 2, 3]) {
                step.add(*random.pick(&DAMAGES), plan, brokers);
            }
        }
        if (step.is_outage() || first == RivalLeaders) && random.chance(300) {
            step.add(*random.pick(&CONCURRENT), plan, brokers);
        }
        step
    }

    /// What is left of it on a cluster that a procedure has made smaller, or on a host that lacks some faults.
    pub(super) fn restricted(&self, plan: &Plan, brokers: usize, is_possible: impl Fn(Fault) -> bool) -> Step {
        let mut step = Step::default();
        for fault in self.faults().filter(|fault| is_possible(*fault)) {
            step.add(fault, plan, brokers);
        }
        if step.0.is_empty() { Step::of(Kill) } else { step }
    }

    /// Unless the manual no longer promises that nothing is lost.
    fn add(&mut self, fault: Fault, plan: &Plan, brokers: usize) {
        if fault.applies(plan, brokers) && !self.has(fault) {
            self.0.push(fault);
            if !self.is_survivable(plan) {
                self.0.pop();
            }
        }
    }

    fn is_survivable(&self, plan: &Plan) -> bool {
        // A voter that has forgotten entries and votes can elect another that never had them.
        if self.has_several_nodes() && self.has(OldSnapshot) && plan.voters.len() > 1 {
            return false;
        }
        // A change of the backup restarts the brokers by itself.
        !self.has(Toggle) || self.0.len() == 1 || TOGGLED_ON_THE_TOPIC.iter().any(|feature| plan.has(*feature))
    }

    pub(in crate::ledger) fn has(&self, fault: Fault) -> bool {
        self.0.contains(&fault)
    }

    fn has_several_nodes(&self) -> bool {
        self.has(TwoNodes) || self.has(AllNodes)
    }

    /// Below `hanzo.version` 7, that loses acknowledged records.
    pub(in crate::ledger) fn cuts_power_of_several(&self) -> bool {
        self.has(PowerLoss) && self.has_several_nodes()
    }

    pub(in crate::ledger) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn faults(&self) -> impl Iterator<Item = Fault> {
        self.0.iter().copied()
    }

    pub(super) fn is_outage(&self) -> bool {
        STOPS.iter().any(|stop| self.has(*stop))
    }

    /// Whether the stop can record everything that the logs have.
    pub(super) fn is_clean_stop(&self) -> bool {
        self.has(Stop) && ![FilledDisk, FailedSync, FailedOpen].iter().any(|fault| self.has(*fault))
    }

    pub(super) fn damages_files(&self) -> bool {
        DAMAGES.iter().any(|damage| self.has(*damage))
    }

    pub(super) fn destroys_a_copy(&self) -> bool {
        self.faults().any(Fault::destroys_a_copy)
    }
}

impl Fault {
    pub(super) fn is_part_of_outage(self) -> bool {
        STOPS.contains(&self) || DAMAGES.contains(&self) || PARTS.iter().any(|(part, _)| *part == self)
    }
}
