//! The simulation proves itself: bugs are planted in the code that the broker runs too, and each is found within so many seeds.
//!
//! `tests/run sim` runs these tests, which need the feature `planted`.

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
    ("checkpoints-have-no-checksum", "damaged-node", 2_000),
    ("every-bad-batch-is-a-torn-tail", "damaged-node", 2_000),
    ("a-manifest-does-not-wait-for-its-objects", "backup", 40),
    ("only-the-newest-backup-is-kept", "backup", 40),
    ("backups-ignore-their-retention", "backup", 40),
    ("a-claim-is-never-renewed", "backup", 40),
    ("a-claim-is-known-by-its-number", "archive", 100),
    ("garbage-is-deleted-under-an-old-backup", "tier", 60),
    ("a-backup-forgets-a-partition", "backup", 40),
    ("a-backup-ignores-truncation", "backup", 40),
    ("a-backup-misses-tombstones", "backup", 40),
    ("a-backup-reads-across-a-compaction", "backup", 40),
    ("an-archive-offset-is-committed-before-its-object", "archive", 10),
    ("an-archive-object-is-not-claimed", "archive", 40),
    ("local-deletion-before-the-manifest-commits", "tier", 60),
    ("a-stale-leaders-upload-is-accepted", "tier", 60),
    ("a-failed-write-counts-as-stored", "tier", 60),
    ("a-diverged-manifest-is-kept", "tier", 60),
    ("garbage-is-deleted-under-a-backup", "tier", 60),
    ("tiered-retention-ignores-the-archive", "tier", 400),
];

#[test]
fn correct_code_gets_every_seed_that_a_bug_gets() {
    for (bug, scenario, seeds) in BUGS {
        let usual = Scenario::named(scenario).expect("there is such a scenario").seeds;
        assert!(*seeds <= usual, "{bug} gets {seeds} seeds: raise those of {scenario} from {usual}");
    }
}

#[test]
fn every_bug_is_found() {
    let mut missed = Vec::new();
    for (bug, scenario, seeds) in BUGS {
        let scenario = Scenario::named(scenario).expect("there is such a scenario");
        match scenario.hunt(bug, 0..*seeds) {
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
