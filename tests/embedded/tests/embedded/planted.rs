//! The tests prove themselves: bugs are planted in the broker, and each must fail a test for its own reason.
//!
//! `cargo test --features stream-embedded/planted --test embedded planted`; `tests/run --long` does it.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use stream_embedded::ledger::{self, Fault, Feature, Plan};

use crate::replication;

const EMPTY_REPLICA: &str = "a-follower-fetches-during-a-reset,an-incomplete-follower-stays-in-sync";
const SEEDS_MAX: usize = 40;

/// The message of the test's panic.
async fn failure(test: impl Future) -> Option<String> {
    let panic = AssertUnwindSafe(Box::pin(test)).catch_unwind().await.err()?;
    Some(panic.downcast_ref::<String>().cloned().unwrap_or_default())
}

/// Runs random seeds until one fails. To save time, it skips those that cannot reach the bug.
async fn hunt(bug: &'static str, reason: &str, reaches: impl Fn(&Plan) -> bool) {
    for plan in (0..).map(Plan::of_seed).filter(reaches).take(SEEDS_MAX) {
        let seed = plan.seed;
        if let Some(failure) = failure(ledger::run(plan, bug)).await {
            println!("{bug} was found by seed {seed}: {failure}");
            return assert!(failure.contains(reason), "{failure}");
        }
    }
    panic!("{bug} was not found");
}

#[tokio::test]
async fn scripts_find_their_bugs() {
    let empty = failure(replication::reset_during_fetches(EMPTY_REPLICA)).await;
    assert!(empty.as_ref().is_some_and(|failure| failure.contains("an empty replica is in sync")), "{empty:?}");
    let dropped = failure(replication::drop_a_response("a-dropped-response-is-not-repeated")).await;
    assert!(dropped.as_ref().is_some_and(|failure| failure.contains("knows the high watermark")), "{dropped:?}");
}

#[tokio::test]
async fn the_ledger_finds_an_empty_replica_that_leads() {
    hunt(EMPTY_REPLICA, "rule", |plan| plan.faults.contains(&Fault::RemovedSegments)).await;
}

#[tokio::test]
async fn the_ledger_finds_a_released_hold() {
    hunt("an-unreachable-group-holds-nothing", "rule 1: lost", |plan| {
        plan.has(Feature::Holds) && plan.faults.contains(&Fault::KillAll)
    })
    .await;
}

#[tokio::test]
async fn the_ledger_finds_lost_share_state() {
    hunt("share-state-stays-on-the-leader", "delivered again", |plan| plan.has(Feature::Queue)).await;
}

#[tokio::test]
async fn the_ledger_finds_a_gap_in_a_mirror() {
    hunt("a-mirror-keeps-the-last-batch-of-a-response", "timed out", |plan| plan.has(Feature::Standby)).await;
}

#[tokio::test]
async fn the_ledger_finds_an_early_acknowledgement() {
    hunt("acks-all-waits-for-the-leader-alone", "rule", |plan| plan.faults.contains(&Fault::PowerLoss)).await;
}

#[tokio::test]
async fn the_ledger_finds_a_lost_dead_letter() {
    hunt("a-failed-dead-letter-is-dropped", "has no dead letter", |plan| plan.has(Feature::Validation)).await;
}

#[tokio::test]
async fn the_ledger_finds_aborted_records_from_the_tier() {
    hunt("tiered-reads-omit-aborted-transactions", "rule 3: delivered", |plan| {
        plan.has(Feature::Tiering) && plan.has(Feature::Transactions)
    })
    .await;
}
