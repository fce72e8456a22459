//! Seeds of the ledger. `STREAM_LEDGER_SEEDS` is `all` as in CI, or a range such as `100..200`; without it one seed runs on each host.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use stream_embedded::ledger::{self, OUTCOMES, Plan};
use stream_embedded::{Report, VirtualHost, on_threaded_host, seeds_in};

const SEEDS_VARIABLE: &str = "STREAM_LEDGER_SEEDS";
const REACHED: &str = "reached: ";

#[test]
#[cfg(target_env = "gnu")]
fn the_rules_hold_in_virtual_time() {
    let host = virtual_ledger();
    let (seeds, next) = (seeds(), AtomicUsize::new(0));
    let run_some = || -> Vec<Report> {
        let seeds = std::iter::from_fn(|| seeds.get(next.fetch_add(1, Ordering::Relaxed)));
        let summarize = |report: &Report| {
            println!("{:.0?}: {:?}: {:?}", report.elapsed, Plan::of_seed(report.seed), report.failure)
        };
        seeds.map(|seed| host.run(*seed, "")).inspect(summarize).collect()
    };
    let reports: Vec<Report> = std::thread::scope(|scope| {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let threads: Vec<_> = (0..cpus).map(|_| scope.spawn(run_some)).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("a run's failure is in its report")).collect()
    });
    reports.iter().filter(|report| report.failure.is_some()).skip(1).for_each(|report| println!("{}", report.output));
    reports.iter().for_each(Report::assert_passed);
    if is_full_run() {
        let lines = reports.iter().flat_map(|report| report.output.lines());
        let reached: BTreeSet<&str> = lines.filter_map(|line| line.strip_prefix(REACHED)).collect();
        assert_eq!(Vec::from_iter(reached), OUTCOMES, "the seeds reach every outcome");
    }
}

/// Threads that really run at once meet races that the scheduler cannot, such as between two atomic operations.
#[test]
fn the_rules_hold_on_threads() {
    for seed in seeds() {
        on_threaded_host(ledger::run(Plan::of_seed(seed), ""));
    }
}

/// A host whose seed picks the plan too.
pub(crate) fn virtual_ledger() -> VirtualHost {
    VirtualHost::new(async |seed, bugs| {
        ledger::run(Plan::of_seed(seed), bugs).await.iter().for_each(|outcome| println!("{REACHED}{outcome}"));
    })
}

fn is_full_run() -> bool {
    std::env::var(SEEDS_VARIABLE).is_ok_and(|seeds| seeds == "all")
}

fn seeds() -> Vec<u64> {
    match is_full_run() {
        true => Plan::covering_all_pairs().iter().map(|plan| plan.seed).collect(),
        false => seeds_in(SEEDS_VARIABLE).unwrap_or(1..2).collect(),
    }
}
