//! One model of what clients were told, checked against a real cluster from outside. A seed picks a few features, the faults, the
//! operator's actions, and all sizes and intervals (`plan`). Clients, faults and the operator then run at the same time.
//!
//! 1. An acknowledged record is readable once, at its offset, until something that a user asked for removes it, or a fault has destroyed
//!    every copy. What was removed stays removed.
//! 2. Until then, the broker never destroys its last intact copy. In the end every replica must have it.
//! 3. `read_committed` sees whole committed transactions only, with their offsets. Commits, configuration and ACLs do not go back.
//! 4. When the faults end, each client resumes by itself, within a bound. No client gets an error that is fatal to real clients.
//! 5. `cluster status` names losses and stalls, and is healthy otherwise. What it calls backed up, a restore returns.
//! 6. Each replica's producers, aborted transactions and leader epochs agree with the batches that consumers were
//!    served. Only in a flooded topic may it have forgotten the oldest producers.
//! 7. A deleted or compacted record leaves the backups within the manual's time, also while the cluster is idle.
//!
//! That is one round, and an audit ends it. Each of the plan's `procedures`, such as a restore, is followed by another.
//!
//! Every exception follows from what the test itself did, or from the bytes on a disk. What a broker says can only make a rule stricter.

mod audit;
mod clients;
mod erasure;
mod exclusions;
mod faults;
mod model;
mod operator;
mod outcomes;
mod plan;
mod procedures;
mod resumption;
mod settings;
mod setup;
mod state;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use stream_sim::random::{Random, Stream};
use tokio::time::Instant;

pub use self::clients::RetryLimit;
use self::clients::Route;
pub use self::exclusions::{EXCLUDED, excluded_seeds};
pub use self::faults::Fault;
use self::faults::Step;
use self::model::Model;
pub use self::outcomes::{Outcomes, expected_outcomes};
pub use self::plan::{Feature, Plan, SEEDS_FOR_ALL_PAIRS};
use self::resumption::Successes;
use self::state::History;
use crate::{Cluster, Scratch};

/// It has the plan's features.
const TOPIC: &str = "events";
const PARTITIONS: [i32; 2] = [0, 1];
/// The group without members, which also holds retention.
const GROUP: &str = "readers";

/// One seed. Its actors are futures of one thread.
struct Run {
    plan: Plan,
    bugs: &'static str,
    /// Seeds the actors.
    random: RefCell<Random>,
    /// The cluster that clients use.
    cluster: Cluster,
    standby: Option<Cluster>,
    /// The ids of these two.
    names: [&'static str; 2],
    model: RefCell<Model>,
    /// By partition.
    histories: RefCell<[History; 2]>,
    reached: RefCell<Outcomes>,
    successes: Successes,
    /// The highest that a client has seen. Like real clients, they ignore older metadata.
    leader_epochs: RefCell<BTreeMap<Route, i32>>,
    /// Producers leave these partitions alone: some races need a log whose end stands still.
    is_idle: Cell<[bool; 2]>,
    /// The operator reassigns nothing, because a fault needs every replica.
    keeps_replicas: Cell<bool>,
    /// The operator moves nothing between disks, because a fault needs a replica on a certain one.
    keeps_log_dirs: Cell<bool>,
    /// A fault has destroyed a copy or its derived files, and the status has not been healthy since.
    may_be_repairing: Cell<bool>,
    /// Whether consumers also fetch old offsets.
    reads_the_past: Cell<bool>,
    /// The clients will be cut off in the middle of their work.
    is_before_disaster: Cell<bool>,
    /// After a fault, the producers of these partitions may act as if it had taken their last responses.
    lost_responses: Cell<[bool; 2]>,
    /// When the brokers' backoff after the last fault of the object store has passed.
    store_recovers_at: Cell<Instant>,
    is_over: Cell<bool>,
    /// For the object stores and the mirrors' source files. Last, so that it outlives the brokers.
    scratch: Scratch,
}

/// Runs a plan with these planted bugs, and panics if a rule is broken.
pub async fn run(plan: Plan, bugs: &'static str) -> Outcomes {
    println!("{plan:?}");
    let mut run = Box::pin(Run::start(plan.clone(), bugs)).await;
    Box::pin(run.play_round(&plan.steps)).await;
    for (procedure, step) in plan.procedures() {
        Box::pin(run.perform(procedure)).await;
        Box::pin(run.play_round(&[step])).await;
    }
    Box::pin(run.audit_erasure()).await;
    run.clusters().for_each(|cluster| run.count_branches(cluster));
    run.reached.take()
}

impl Run {
    async fn play_round(&self, steps: &[Step]) {
        self.begin_load();
        let faults = async {
            self.inject_faults(steps).await;
            self.is_over.set(true);
        };
        tokio::join!(Box::pin(faults), Box::pin(self.operate()), Box::pin(self.write()), Box::pin(self.read()));
        Box::pin(self.audit()).await;
    }

    /// The clients are new, and the topic or the cluster may be too.
    fn begin_load(&self) {
        self.is_over.set(false);
        self.leader_epochs.take();
        self.successes.clear();
        self.histories.replace(PARTITIONS.map(|_| History::new(self.plan.has(Feature::Compaction))));
        self.model.borrow_mut().begin_load();
    }

    fn clusters(&self) -> impl Iterator<Item = &Cluster> {
        [&self.cluster].into_iter().chain(&self.standby)
    }

    /// For one actor.
    fn new_random(&self) -> Random {
        Random::new(self.random.borrow_mut().draw(), Stream::Workload)
    }

    /// Paces an actor; `false` when it is to end.
    async fn next_turn(&self, random: &mut Random, millis_max: u64) -> bool {
        sleep_ms(random.below(millis_max)).await;
        self.cluster.assert_no_failure();
        !self.is_over.get()
    }

    /// Where the acknowledged records end.
    fn ends(&self) -> [i64; 2] {
        PARTITIONS.map(|partition| self.model.borrow_mut().partition(partition).end())
    }
}

async fn sleep_ms(millis: u64) {
    tokio::time::sleep(Duration::from_millis(millis)).await;
}

/// The name of a partition's directory.
fn log_name(partition: i32) -> String {
    format!("{TOPIC}-{partition}")
}
