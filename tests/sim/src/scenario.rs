//! Runs of a seed, for tests and the command line.

use std::panic::{AssertUnwindSafe, catch_unwind};

use stream_types::planted;

use crate::cluster::{self, Cluster};
use crate::trace::Trace;
use crate::violation::Checked;

/// What came of one seed.
#[derive(Clone, Debug)]
pub struct Report {
    /// What happened.
    pub trace: Trace,
    /// The promise that was broken, if one was.
    pub violation: Option<String>,
}

/// A simulated world with a name.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// What it is called on the command line.
    pub name: &'static str,
    /// Seeds in an ordinary test run: at least as many as any planted bug gets, or a bug of its kind would pass.
    pub seeds: u64,
    run: fn(u64, &mut Trace) -> Checked,
}

/// Every scenario.
pub const SCENARIOS: &[Scenario] = &[
    Scenario { name: "cluster", seeds: 40, run: run_cluster },
    Scenario { name: "elections", seeds: 400, run: run_elections },
    Scenario { name: "addresses", seeds: 20, run: run_addresses },
    Scenario { name: "backup", seeds: 40, run: crate::backup::run },
    Scenario { name: "archive", seeds: 100, run: crate::archive::run },
    Scenario { name: "tier", seeds: 400, run: crate::tier::run },
    Scenario { name: "damaged-metadata", seeds: 2_000, run: crate::storage::metadata_log::run },
    Scenario { name: "damaged-node", seeds: 2_000, run: crate::storage::single_node::run },
];

impl Scenario {
    /// The scenario of this name.
    pub fn named(name: &str) -> Option<Scenario> {
        SCENARIOS.iter().copied().find(|scenario| scenario.name == name)
    }

    /// Runs a seed, with the bug of this name or, without a name, as it is. A panic of a machine is a broken promise too.
    pub fn run(&self, seed: u64, bug: &str, echo: bool) -> Report {
        let mut trace = Trace::new(echo);
        let ended = planted::with(bug, || catch_unwind(AssertUnwindSafe(|| (self.run)(seed, &mut trace))));
        let violation = match ended {
            Ok(Ok(())) => None,
            Ok(Err(violation)) => Some(violation.0),
            Err(panic) => {
                let text = panic.downcast_ref::<String>().cloned();
                let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
                Some(format!("panic: {}", text.unwrap_or_default()))
            }
        };
        Report { trace, violation }
    }

    /// Runs a seed and panics with all that is needed to repeat it if a promise was broken.
    pub fn assert_kept(&self, seed: u64) -> Report {
        let report = self.run(seed, "", false);
        if let Some(violation) = &report.violation {
            panic!("{}", self.describe(seed, &report, violation));
        }
        report
    }

    /// The end of a failed run, for people.
    pub fn describe(&self, seed: u64, report: &Report, violation: &str) -> String {
        let last: Vec<&str> = report.trace.last().collect();
        format!(
            "{}\n{} seed {seed}: {violation}\nrepeat it: cargo run --example stream-sim -- {} --seed {seed}\n\
             then keep it: add the seed to tests/sim/src/regressions.rs",
            last.join("\n"),
            self.name,
            self.name,
        )
    }

    /// The first of `seeds` that finds the bug, and what it says.
    pub fn hunt(&self, bug: &str, mut seeds: impl Iterator<Item = u64>) -> Option<(u64, String)> {
        seeds.find_map(|seed| Some((seed, self.run(seed, bug, false).violation?)))
    }
}

fn run_cluster(seed: u64, trace: &mut Trace) -> Checked {
    Cluster::new(seed, cluster::Config::of_seed(seed)).run(trace)
}

fn run_elections(seed: u64, trace: &mut Trace) -> Checked {
    Cluster::new(seed, cluster::Config::of_elections()).run(trace)
}

fn run_addresses(seed: u64, trace: &mut Trace) -> Checked {
    let config = cluster::Config { storm_millis: 60_000, ..cluster::Config::of_seed(0) };
    Cluster::new(seed, config).with_reused_addresses(seed).run(trace)
}
