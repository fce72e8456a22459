//! The simulation proves itself: bugs are planted in the code that the broker runs too, and each is found within so many seeds.
//!
//! `cargo test -p stream-sim --features planted --test found`; the suite `planted` of tests/run does it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use stream_sim::broker::{every_workload, run_workload};
use stream_sim::cluster::sessions;
use stream_sim::scenario::Scenario;
use stream_types::planted;

/// Bug, the scenario that has to find it, and seeds that are enough for it.
const BUGS: &[(&str, &str, u64)] = &[
    ("votes-are-not-written", "elections", 400),
    ("entries-of-the-metadata-log-are-not-synced", "cluster", 40),
    ("metadata-is-answered-before-its-commit", "cluster", 20),
    ("any-node-is-the-expected-one", "addresses", 20),
    ("groups-are-answered-before-the-commit", "broker", 60),
    ("what-is-written-counts-as-synced", "broker", 60),
    ("written-during-a-sync", "broker", 60),
    ("a-torn-tail-is-believed", "broker", 60),
    ("recovery-forgets-producers", "broker", 60),
    ("closed-segments-are-not-synced", "broker", 60),
    ("any-copy-is-the-partition", "broker", 400),
    ("compaction-drops-the-newest-value", "broker", 60),
    ("committed-by-the-leader-alone", "replication", 20),
    ("a-follower-keeps-what-its-leader-lacks", "replication", 20),
    ("joining-needs-no-records", "replication", 40),
    ("a-new-start-stays-in-sync", "replication", 60),
    ("a-new-leader-is-settled-at-once", "replication", 20),
    ("truncation-to-the-high-watermark", "replication", 400),
    ("a-proposal-does-not-count", "replication", 400),
    ("an-isr-change-rests-on-nothing", "replication", 500),
    ("committed-by-too-few", "replication", 400),
    ("a-power-loss-keeps-everything", "replication", 400),
    ("a-checkpointed-high-watermark-is-believed", "replication", 20),
    ("any-disk-has-the-records", "replication", 400),
    ("a-refused-batch-is-not-missed", "replication", 20),
    ("the-last-replica-to-return-leads", "replication", 100),
    ("an-old-clean-shutdown-is-trusted", "replication", 200),
    ("a-rejection-bypasses-the-partition", "replication", 40),
    ("reassignment-drops-in-sync-replicas", "replication", 100),
    ("a-load-outlives-its-leadership", "replication", 500),
    ("delete-records-ignores-followers", "replication", 200),
    ("a-follower-does-not-save-its-log-start", "replication", 400),
    ("missed-tombstones-go-unnoticed", "replication", 200),
    ("a-discarded-replica-rejoins-the-isr", "replication", 500),
    ("a-fenced-follower-gets-records", "replication", 40),
    ("a-log-starts-at-its-first-segment", "damaged-replica", 200),
    ("checkpoints-have-no-checksum", "damaged-node", 2_000),
    ("any-clock-expires-records", "damaged-replica", 200),
    ("every-bad-batch-is-a-torn-tail", "damaged-node", 2_000),
    ("a-reassigned-log-is-deleted-unconfirmed", "replication", 500),
    ("a-move-ends-before-the-sync", "replication", 100),
    ("a-manifest-does-not-wait-for-its-objects", "backup", 40),
    ("only-the-newest-backup-is-kept", "backup", 40),
    ("backups-ignore-their-retention", "backup", 40),
    ("a-claim-is-never-renewed", "backup", 40),
    ("a-claim-is-known-by-its-number", "archive", 100),
    ("garbage-is-deleted-under-an-old-backup", "tier", 60),
    ("a-group-offset-is-copied-ahead-of-its-records", "mirror", 100),
    ("a-mirror-misses-a-marker", "mirror", 100),
    ("a-source-producer-id-is-issued-again", "mirror", 100),
    ("a-promotion-precedes-the-last-commit", "mirror", 100),
    ("a-backup-forgets-a-partition", "backup", 40),
    ("a-backup-ignores-truncation", "backup", 40),
    ("a-backup-misses-tombstones", "backup", 40),
    ("a-backup-reads-across-a-compaction", "backup", 40),
    ("a-task-has-two-active-owners", "streams", 10),
    ("a-partition-is-owned-by-two-members", "consumers", 10),
    ("an-id-is-remembered-across-a-truncation", "guarantees", 100),
    ("a-repeat-is-acknowledged-before-its-original-commits", "guarantees", 20),
    ("an-unknown-position-is-the-log-end", "guarantees", 20),
    ("an-archive-offset-is-committed-before-its-object", "archive", 10),
    ("an-acknowledgement-is-confirmed-before-its-commit", "queues", 30),
    ("a-gap-is-skipped-after-a-leader-change", "queues", 30),
    ("a-dead-letter-is-lost", "queues", 30),
    ("an-archive-object-is-not-claimed", "archive", 40),
    ("local-deletion-before-the-manifest-commits", "tier", 60),
    ("a-stale-leaders-upload-is-accepted", "tier", 60),
    ("a-failed-write-counts-as-stored", "tier", 60),
    ("a-diverged-manifest-is-kept", "tier", 60),
    ("garbage-is-deleted-under-a-backup", "tier", 60),
    ("tiered-retention-ignores-the-archive", "tier", 400),
    ("journal-reused-before-segment-sync", "broker", 60),
    ("acknowledged-before-journal-sync", "broker", 60),
    ("journal-replayed-across-truncation", "replication", 200),
    ("a-transaction-ends-before-its-prepare-record-commits", "transactions", 200),
    ("a-delayed-end-txn-is-believed", "transactions", 200),
    ("an-epoch-is-not-bumped", "transactions", 200),
    ("a-marker-counts-before-it-is-replicated", "transactions", 200),
    ("a-marker-does-not-end-a-verification", "transactions", 200),
    ("a-marker-is-compacted-before-its-records", "transactions", 200),
];

/// Seeds that found a rare bug last time. Trying them first saves the search.
const HINTS: &[(&str, u64)] = &[("a-discarded-replica-rejoins-the-isr", 397)];

#[test]
fn correct_code_gets_every_seed_that_a_bug_gets() {
    for (bug, scenario, seeds) in BUGS {
        let usual = Scenario::named(scenario).expect("there is such a scenario").seeds;
        assert!(*seeds <= usual, "{bug} gets {seeds} seeds: raise those of {scenario} from {usual}");
        assert!(HINTS.iter().all(|(name, seed)| name != bug || seed < seeds), "{bug} has a hint beyond its seeds");
    }
}

#[test]
fn every_bug_is_found() {
    let mut missed = Vec::new();
    for (bug, scenario, seeds) in BUGS {
        let scenario = Scenario::named(scenario).expect("there is such a scenario");
        let hints = HINTS.iter().filter(|(name, _)| name == bug).map(|(_, seed)| *seed);
        match scenario.hunt(bug, hints.chain(0..*seeds)) {
            Some((seed, violation)) => {
                println!("{bug} was found by seed {seed}: {violation}");
                assert!(scenario.run(seed, "", false).violation.is_none(), "without the bug the seed is kept");
            }
            None => missed.push(bug),
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}

#[test]
fn a_broker_that_is_not_fenced_is_found() {
    assert!(planted::with("silent-brokers-are-not-fenced", sessions::silence).is_err());
}

#[test]
fn small_workloads_find_what_belongs_to_one_broker() {
    for bug in ["what-is-written-counts-as-synced", "a-torn-tail-is-believed", "groups-are-answered-before-the-commit"]
    {
        let is_found = |workload: &Vec<_>| {
            let run = || catch_unwind(AssertUnwindSafe(|| run_workload(workload)));
            !matches!(planted::with(bug, run), Ok(Ok(_)))
        };
        assert!(every_workload(2).iter().any(is_found), "{bug} was not found");
    }
}
