//! One model of what clients were told, checked against a real cluster from outside. A seed picks a subset of features, faults and
//! operator actions (`plan`). Clients, faults and the operator then run at the same time, on disks that pause at random.
//!
//! 1. An acknowledged record is readable once, at its offset, until something that a user asked for removes it.
//! 2. The broker never destroys its last intact copy. Faults always leave one, so in the end every replica must have it.
//! 3. `read_committed` sees whole committed transactions only. Commits, configuration and ACLs do not go back.
//! 4. When the faults end, reads and writes resume by themselves.
//! 5. `cluster status` names a broker that is down, and is healthy in the end.
//!
//! That is one round, and an audit ends it. Each of the plan's `procedures`, such as a restore, is followed by another.

mod audit;
mod consumers;
mod damage;
mod faults;
mod model;
mod operator;
mod plan;
mod procedures;
mod producers;
mod queue;
mod setup;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use stream_sim::random::Random;

pub use self::faults::Fault;
use self::model::Model;
pub use self::plan::{Feature, Plan};
use crate::{Cluster, Scratch};

const TOPIC: &str = "events";
const PARTITIONS: [i32; 2] = [0, 1];
/// The consumer group, which also holds retention.
const GROUP: &str = "readers";

/// Everything that a run can report as reached. A full run fails if its seeds miss one.
pub const OUTCOMES: &[&str] = &[
    "aborted",
    "compacted",
    "dead-lettered",
    "deduplicated",
    "expired",
    "purged",
    "redelivered",
    "repaired",
    "set aside",
    "tiered",
];

/// One seed. Its actors are futures of one thread.
struct Run {
    plan: Plan,
    bugs: &'static str,
    /// Counts from 0.
    round: u64,
    /// The cluster that clients use.
    cluster: Cluster,
    standby: Option<Cluster>,
    /// The ids of these two.
    names: [&'static str; 2],
    model: RefCell<Model>,
    reached: RefCell<BTreeSet<&'static str>>,
    /// Producers pause while this is set: some races need a partition whose end stands still.
    is_quiet: Cell<bool>,
    /// Whether consumers also fetch old offsets.
    reads_the_past: Cell<bool>,
    is_over: Cell<bool>,
    /// For the object stores and the mirrors' source files. Last, so that it outlives the brokers.
    scratch: Scratch,
}

/// Runs a plan with these planted bugs, and panics if a rule is broken. Returns the [`OUTCOMES`] that it reached.
pub async fn run(plan: Plan, bugs: &'static str) -> BTreeSet<&'static str> {
    println!("{plan:?}");
    let mut run = Box::pin(Run::start(plan.clone(), bugs)).await;
    Box::pin(run.play_round(&plan.faults)).await;
    for (procedure, fault) in plan.procedures() {
        run.round += 1;
        Box::pin(run.perform(procedure)).await;
        Box::pin(run.play_round(&[fault])).await;
    }
    run.reached.take()
}

impl Run {
    async fn play_round(&self, faults: &[Fault]) {
        self.is_over.set(false);
        let faults = async {
            self.inject_faults(faults).await;
            self.is_over.set(true);
        };
        tokio::join!(
            Box::pin(faults),
            Box::pin(self.operate()),
            Box::pin(self.produce_transactions()),
            Box::pin(self.commit_offsets()),
            join_all(PARTITIONS.map(|partition| self.produce(partition))),
            join_all(PARTITIONS.map(|partition| self.consume(partition))),
            Box::pin(self.work()),
        );
        Box::pin(self.audit()).await;
    }

    /// Of this round.
    fn seed(&self) -> u64 {
        self.plan.seed ^ (self.round << 48)
    }

    fn reach(&self, outcome: &'static str) {
        self.reached.borrow_mut().insert(outcome);
    }

    /// Paces an actor; `false` when it is to end.
    async fn next_turn(&self, random: &mut Random, millis_max: u64) -> bool {
        tokio::time::sleep(Duration::from_millis(random.below(millis_max))).await;
        self.cluster.assert_no_failure();
        !self.is_over.get()
    }
}
