//! The ledger proves itself: bugs are planted in the broker, and random seeds must find each for its own reason.
//!
//! `cargo test --release --features stream-embedded/planted --test embedded planted`; `tests/run --long` does it.

use stream_embedded::ledger::{Fault, Feature, Plan};

use crate::ledger::virtual_ledger;
use crate::replication::EMPTY_REPLICA;

const SEEDS_MAX: usize = 40;

/// To save time, it skips the seeds that cannot reach the bug.
fn hunt(bug: &str, reason: &str, reaches: impl Fn(&Plan) -> bool) {
    virtual_ledger().hunt(bug, reason, (0..).filter(|seed| reaches(&Plan::of_seed(*seed))).take(SEEDS_MAX));
}

#[test]
fn the_ledger_finds_an_empty_replica_that_leads() {
    // Only a compacted log is copied whole.
    hunt(EMPTY_REPLICA, "rule", |plan| plan.has(Feature::Compaction) && plan.meets(Fault::RemovedSegments));
}

#[test]
fn the_ledger_finds_a_released_hold() {
    hunt("an-unreachable-group-holds-nothing", "rule 1: lost", |plan| {
        plan.has(Feature::Holds) && plan.meets(Fault::AllNodes)
    });
}

#[test]
fn the_ledger_finds_lost_share_state() {
    hunt("share-state-stays-on-the-leader", "delivered again", |plan| plan.has(Feature::Queue));
}

#[test]
fn the_ledger_finds_a_gap_in_a_mirror() {
    hunt("a-mirror-keeps-the-last-batch-of-a-response", "timed out", |plan| plan.has(Feature::Standby));
}

#[test]
fn the_ledger_finds_an_early_acknowledgement() {
    hunt("acks-all-waits-for-the-leader-alone", "rule", |plan| plan.meets(Fault::PowerLoss));
}

#[test]
fn the_ledger_finds_a_lost_dead_letter() {
    hunt("a-failed-dead-letter-is-dropped", "has no dead letter", |plan| plan.has(Feature::Validation));
}

#[test]
fn the_ledger_finds_aborted_records_from_the_tier() {
    hunt("tiered-reads-omit-aborted-transactions", "an aborted transaction is not listed", |plan| {
        plan.has(Feature::Tiering) && plan.has(Feature::Transactions)
    });
}

#[test]
fn the_ledger_finds_a_silent_leader_that_stays() {
    hunt("a-leader-never-yields", "resume while the fault lasts", |plan| plan.meets(Fault::SilentLeader));
}
