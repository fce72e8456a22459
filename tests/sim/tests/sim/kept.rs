//! Seeds of every scenario, all promises kept. `STREAM_SIM_SEEDS=N` runs N seeds of each instead of a few.
//! `STREAM_SIM_SEEDS=all`, as in CI, runs each scenario's own number and its regressions, and requires every outcome.

use std::collections::BTreeMap;

use stream_sim::broker::{every_workload, run_workload};
use stream_sim::cluster::{sessions, workload};
use stream_sim::regressions::REGRESSIONS;
use stream_sim::scenario::{SCENARIOS, Scenario};
use stream_sim::storage;
use stream_sim::store::twins;

/// Enough to notice a broken scenario, in a build without optimisation.
const FEW_SEEDS: u64 = 2;

fn is_full_run() -> bool {
    std::env::var("STREAM_SIM_SEEDS").is_ok_and(|seeds| seeds == "all")
}

fn seeds(all: u64) -> u64 {
    match std::env::var("STREAM_SIM_SEEDS") {
        Ok(_) if is_full_run() => all,
        Ok(seeds) => seeds.parse().expect("STREAM_SIM_SEEDS is a number, or `all`"),
        Err(_) => FEW_SEEDS,
    }
}

/// Runs a scenario's seeds; how often each outcome was reached.
fn run(name: &str) -> BTreeMap<String, u64> {
    let scenario = Scenario::named(name).expect("there is such a scenario");
    let mut reached = BTreeMap::new();
    for regression in REGRESSIONS.iter().filter(|regression| regression.scenario == name && is_full_run()) {
        scenario.assert_kept(regression.seed);
    }
    for seed in 0..seeds(scenario.seeds) {
        for (outcome, count) in scenario.assert_kept(seed).trace.outcomes() {
            *reached.entry(outcome.clone()).or_insert(0) += count;
        }
    }
    println!("{reached:#?}");
    reached
}

fn assert_reached<'a>(reached: &BTreeMap<String, u64>, aims: impl IntoIterator<Item = &'a str>) {
    let missed: Vec<&str> = aims.into_iter().filter(|aim| !reached.contains_key(*aim)).collect();
    assert!(missed.is_empty() || !is_full_run(), "never reached: {missed:?}");
    assert!(!reached.contains_key("not aimed for"), "something happened that nobody aimed for");
}

#[test]
fn a_cluster_keeps_its_promises() {
    let reached = run("cluster");
    let quorum = [
        "quorum/elected",
        "quorum/following",
        "quorum/snapshot-written",
        "quorum/snapshot-loaded",
        "quorum/snapshot-received",
        "reply/lost-with-leadership",
        "reply/not-controller",
        "reply/waited-for-leader",
        "disk/power-loss",
        "clock/set",
    ];
    assert_reached(&reached, workload::outcomes().chain(quorum));
}

#[test]
fn every_state_of_the_store_can_be_restored() {
    let aims = stream_sim::backup::OUTCOMES.iter().chain(stream_sim::store::OUTCOMES).chain(twins::OUTCOMES);
    assert_reached(&run("backup"), aims.copied());
}

#[test]
fn a_silent_broker_is_fenced_in_time() {
    sessions::silence().unwrap_or_else(|violation| panic!("{violation}"));
}

#[test]
fn a_quorum_that_only_elects_keeps_its_promises() {
    assert_reached(&run("elections"), ["quorum/elected", "quorum/resigned", "disk/power-loss"]);
}

#[test]
fn a_quorum_heals_when_addresses_are_reused() {
    assert_reached(&run("addresses"), ["address/reached-itself", "address/reached-another-node", "quorum/elected"]);
}

#[test]
fn the_archive_has_each_record_exactly_once() {
    let aims = stream_sim::archive::OUTCOMES.iter().chain(stream_sim::store::OUTCOMES).chain(twins::OUTCOMES);
    assert_reached(&run("archive"), aims.copied());
}

#[test]
fn damage_of_the_metadata_log_is_detected() {
    let aims = storage::outcomes(storage::metadata_log::KINDS);
    assert_reached(&run("damaged-metadata"), aims.iter().map(String::as_str).chain(["storage/set-aside"]));
}

#[test]
fn damage_on_a_single_node_is_named_and_spares_intact_batches() {
    let aims = storage::outcomes(storage::single_node::KINDS);
    assert_reached(&run("damaged-node"), aims.iter().map(String::as_str).chain(["storage/repaired"]));
}

#[test]
fn tiered_records_are_never_lost() {
    assert_reached(
        &run("tier"),
        stream_sim::tier::OUTCOMES.iter().chain(stream_sim::store::OUTCOMES).chain(twins::OUTCOMES).copied(),
    );
}

#[test]
fn every_small_workload_survives_a_power_loss_at_every_operation() {
    let mut points = 0;
    let (steps, points_min) = if is_full_run() { (3, 10_000) } else { (1, 100) };
    for workload in every_workload(steps) {
        points += run_workload(&workload).unwrap_or_else(|violation| panic!("{violation}"));
    }
    println!("{points} power losses");
    assert!(points > points_min, "workloads have operations to fail");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let (seeds, scenarios) = if is_full_run() { (4, SCENARIOS.len()) } else { (FEW_SEEDS, 1) };
    for scenario in SCENARIOS.iter().take(scenarios) {
        let mut hashes = Vec::new();
        for seed in 0..seeds {
            let first = scenario.run(seed, "", false).trace;
            let second = scenario.run(seed, "", false).trace;
            assert_eq!((first.hash(), first.lines()), (second.hash(), second.lines()), "{} {seed}", scenario.name);
            let lines_min = if matches!(scenario.name, "damaged-node" | "damaged-metadata") { 0 } else { 50 };
            assert!(first.lines() > lines_min, "something happens");
            hashes.push(first.hash());
        }
        hashes.sort_unstable();
        hashes.dedup();
        assert_eq!(hashes.len() as u64, seeds, "another seed is another trace");
    }
}
