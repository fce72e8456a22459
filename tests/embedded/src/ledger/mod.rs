//! One model of what clients were told, checked against a real cluster from outside. A seed picks a subset of features, faults and
//! operator actions (`plan`). Clients, faults and the operator then run at the same time, on disks that pause at random.
//!
//! 1. An acknowledged record is readable once, at its offset, until something that a user asked for removes it.
//! 2. The broker never destroys its last intact copy. Faults always leave one, so in the end every replica must have it.
//! 3. `read_committed` sees whole committed transactions only. Commits and configuration do not go back.
//! 4. When the faults end, reads and writes resume by themselves.
//! 5. `cluster status` names a broker that is down, and is healthy in the end.
//!
//! Threads make the timing differ from run to run, so a seed repeats its plan, and not always its failure.

mod consumers;
mod faults;
mod model;
mod operator;
mod plan;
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
use self::setup::Scratch;
use crate::{Cluster, retry};

const TOPIC: &str = "events";
const PARTITIONS: [i32; 2] = [0, 1];
/// The consumer group, which also holds retention.
const GROUP: &str = "readers";

/// Everything that a run can report as reached. A full run fails if its seeds miss one.
pub const OUTCOMES: [&str; 9] =
    ["purged", "aborted", "compacted", "dead-lettered", "deduplicated", "expired", "redelivered", "repaired", "tiered"];

/// One seed. Its actors are futures of one thread.
struct Run {
    plan: Plan,
    cluster: Cluster,
    standby: Option<Cluster>,
    model: RefCell<Model>,
    reached: RefCell<BTreeSet<&'static str>>,
    /// Producers pause while this is set: some races need a partition whose end stands still.
    is_quiet: Cell<bool>,
    is_over: Cell<bool>,
    /// Last, so that it outlives the brokers.
    _scratch: Scratch,
}

/// Runs a plan with these planted bugs, and panics if a rule is broken. Returns the [`OUTCOMES`] that it reached.
pub async fn run(plan: Plan, bugs: &'static str) -> BTreeSet<&'static str> {
    println!("{plan:?}");
    let run = Box::pin(Run::start(plan, bugs)).await;
    let faults = async {
        run.inject_faults().await;
        run.is_over.set(true);
    };
    tokio::join!(
        Box::pin(faults),
        Box::pin(run.operate()),
        Box::pin(run.produce_transactions()),
        Box::pin(run.commit_offsets()),
        join_all(PARTITIONS.map(|partition| run.produce(partition))),
        join_all(PARTITIONS.map(|partition| run.consume(partition))),
        Box::pin(run.work()),
    );
    Box::pin(run.audit()).await;
    run.reached.take()
}

impl Run {
    async fn audit(&self) {
        self.cluster.note("audit");
        self.drain_queue().await;
        self.cluster.wait_until_healthy().await;
        self.audit_dead_letters().await;
        for partition in PARTITIONS {
            for replica in self.cluster.wait_for_partition(TOPIC, partition, |_| true).await.replicas {
                self.cluster.elect(TOPIC, partition, replica).await;
                let values = self.cluster.read(TOPIC, partition).await;
                let checked = self.model.borrow().check(partition, &values);
                self.reached
                    .borrow_mut()
                    .extend(checked.unwrap_or_else(|broken| panic!("on broker {replica}: {broken}")));
            }
            if let Some(standby) = &self.standby {
                retry("the standby has every record", async || {
                    let values = standby.read(TOPIC, partition).await;
                    self.model.borrow().check(partition, &values)
                })
                .await;
            }
        }
        self.note_tiering().await;
        self.cluster.wait_until_healthy().await;
        if !self.cluster.logged("the damaged log is discarded").is_empty() {
            self.reach("repaired");
        }
    }

    fn reach(&self, outcome: &'static str) {
        self.reached.borrow_mut().insert(outcome);
    }

    /// Paces an actor; `false` when it is to end.
    async fn next_turn(&self, random: &mut Random, millis_max: u64) -> bool {
        tokio::time::sleep(Duration::from_millis(random.below(millis_max))).await;
        !self.is_over.get()
    }
}
