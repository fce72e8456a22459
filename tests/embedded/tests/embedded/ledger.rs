//! Seeds of the ledger. `STREAM_LEDGER_SEEDS` is `all` as in CI, or a range such as `100..200`; without it one seed runs on each host.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use stream_embedded::ledger::{self, Fault, Feature, Plan, RetryLimit, SEEDS_FOR_ALL_PAIRS};
use stream_embedded::{Report, VirtualHost, on_threaded_host, seeds_in};

const SEEDS_VARIABLE: &str = "STREAM_LEDGER_SEEDS";
/// Any range that has every fault will do.
const CI_SEEDS: Range<u64> = 32..96;
const DEFAULT_SEEDS: Range<u64> = 1..2;
const REACHED: &str = "reached: ";

#[test]
#[cfg(target_env = "gnu")]
fn the_rules_hold_in_virtual_time() {
    let reached = run_seeds(&virtual_ledger());
    assert!(seeds() != CI_SEEDS || reached.values().all(|count| *count > 0), "CI's seeds reach every outcome");
}

/// For `tests/run hunt --plain`.
#[test]
#[cfg(target_env = "gnu")]
fn the_rules_hold_with_plain_faults() {
    run_seeds(&host_for(Plan::plain));
}

/// Runs a seed on each CPU at a time, and fails if any has. Returns how often each rare branch was reached.
#[cfg(target_env = "gnu")]
fn run_seeds(host: &VirtualHost) -> ledger::Outcomes {
    let seeds = seeds();
    let next = AtomicU64::new(seeds.start);
    let run_some = || -> Vec<Report> {
        let seeds =
            std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|seed| seeds.contains(seed));
        seeds.map(|seed| host.run(seed, "")).collect()
    };
    let reports: Vec<Report> = std::thread::scope(|scope| {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let threads: Vec<_> = (0..cpus).map(|_| scope.spawn(run_some)).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("a run's failure is in its report")).collect()
    });
    let failed: Vec<&Report> = reports.iter().filter(|report| report.failure.is_some()).collect();
    failed.iter().for_each(|report| println!("{}", report.output));
    let failures: Vec<_> = failed.iter().map(|report| format!("seed {}: {:?}", report.seed, report.failure)).collect();
    assert!(failures.is_empty(), "{} of {} seeds failed:\n{}", failures.len(), reports.len(), failures.join("\n"));

    let mut reached: BTreeMap<&str, u64> = ledger::expected_outcomes().map(|outcome| (outcome, 0)).collect();
    let lines = reports.iter().flat_map(|report| report.output.lines());
    for (count, outcome) in lines.filter_map(|line| line.strip_prefix(REACHED)?.split_once(' ')) {
        *reached.get_mut(outcome).expect("the outcome is listed") += count.parse::<u64>().expect("a count");
    }
    // Past the capture, so that a run that passes shows it too.
    let summary = format!("\n{} seeds of the ledger {REACHED}{reached:?}\n", reports.len());
    let _ = std::io::Write::write_all(&mut std::io::stdout(), summary.as_bytes());
    reached
}

/// Threads that really run at once meet races that the scheduler cannot, such as between two atomic operations.
#[test]
fn the_rules_hold_on_threads() {
    for seed in seeds() {
        on_threaded_host(ledger::run(Plan::of_seed(seed), ""));
    }
}

#[test]
fn the_plans_of_ci_are_small_and_have_every_feature_and_fault() {
    let plans: Vec<Plan> = CI_SEEDS.map(Plan::of_seed).collect();
    let count = |holds: &dyn Fn(&Plan) -> bool| plans.iter().filter(|plan| holds(plan)).count();
    assert_eq!(2 * count(&|plan| plan.brokers.len() == 1), plans.len());
    assert!(2 * count(&|plan| matches!(plan.features.len(), 2 | 3)) > plans.len());
    for feature in Feature::ALL {
        assert!(count(&|plan| plan.has(feature)) > 1, "{feature:?}");
    }
    for fault in Fault::ALL.into_iter().chain(Fault::SPECIFIC) {
        assert!(count(&|plan| plan.meets(fault)) > 0, "{fault:?}");
    }
    for brokers in [1, 3] {
        for fault in Fault::LASTING_ON_DISKS {
            assert!(count(&|plan| plan.brokers.len() == brokers && plan.meets(fault)) > 0, "{fault:?} on {brokers}");
        }
        for limit in [RetryLimit::ThreeRetries, RetryLimit::DeliveryTimeout] {
            assert!(
                count(&|plan| plan.brokers.len() == brokers && plan.retry_limit == Some(limit)) > 0,
                "{limit:?} on {brokers}"
            );
        }
    }

    let blackout = [Fault::PowerLoss, Fault::AllNodes];
    let has_blackout = |plan: &Plan| plan.has_default_policy() && plan.meets_together(&blackout);
    assert!(count(&|plan| has_blackout(plan) && plan.reassigns()) > 0);
    assert!(count(&|plan| has_blackout(plan) && plan.is_upgraded) > 0);
    assert!(
        count(&|plan| has_blackout(plan) && plan.meets_together(&[Fault::PowerLoss, Fault::AllNodes, Fault::LostDisk]))
            > 0
    );

    for feature in [Feature::Aggregator, Feature::Validation, Feature::Holds] {
        assert!(
            count(&|plan| plan.brokers.len() == 3 && plan.meets(Fault::Headroom) && plan.has(feature)) > 0,
            "the headroom with {feature:?}"
        );
    }
}

#[test]
fn plain_plans_have_the_plain_faults_and_no_others() {
    let plans: Vec<Plan> = (0..SEEDS_FOR_ALL_PAIRS).map(Plan::plain).collect();
    for fault in Fault::ALL.into_iter().chain(Fault::SPECIFIC).chain(Fault::LASTING_ON_DISKS) {
        assert_eq!(plans.iter().any(|plan| plan.meets(fault)), Fault::PLAIN.contains(&fault), "{fault:?}");
    }

    let replacing_volumes = [Feature::Restore, Feature::RestoreToTime, Feature::Snapshot];
    for feature in Feature::ALL {
        assert_eq!(plans.iter().any(|plan| plan.has(feature)), !replacing_volumes.contains(&feature), "{feature:?}");
    }
}

/// `--long` begins at a random seed.
#[test]
fn consecutive_seeds_cover_every_pair_of_features() {
    let plans: Vec<Plan> = (12_345..12_345 + SEEDS_FOR_ALL_PAIRS).map(Plan::of_seed).collect();
    for pair in Feature::ALL.into_iter().flat_map(|first| Feature::ALL.map(|second| [first, second])) {
        for brokers in [&[1][..], &[1, 2, 3]] {
            let is_covered = plans.iter().any(|plan| plan.brokers == brokers && pair.iter().all(|it| plan.has(*it)));
            assert_eq!(is_covered, Plan::can_combine(brokers, pair), "{pair:?} on {brokers:?}");
        }
    }
}

/// A host whose seed picks the plan too.
pub(crate) fn virtual_ledger() -> VirtualHost {
    host_for(Plan::of_seed)
}

fn host_for(plan: fn(u64) -> Plan) -> VirtualHost {
    VirtualHost::new(async move |seed, bugs| {
        for (outcome, count) in ledger::run(plan(seed), bugs).await {
            println!("{REACHED}{count} {outcome}");
        }
    })
}

fn seeds() -> Range<u64> {
    match std::env::var(SEEDS_VARIABLE).as_deref() {
        Ok("all") => CI_SEEDS,
        _ => seeds_in(SEEDS_VARIABLE).unwrap_or(DEFAULT_SEEDS),
    }
}
