//! One log that is damaged, restarted and repaired, against an intact twin. No broker and no threads.
//!
//! After each start the log equals its twin in records, aborted transactions, producers and leader epochs, or it
//! reports what it lacks. A repair from the twin ends in equality. A case is a list of steps, so a failure shrinks.
//!
//! `STREAM_TWIN_SEEDS=a..b` chooses the seeds. `STREAM_TWIN_PLAIN=1` draws no damage and no failed writes.
//! `STREAM_TWIN_TRACE=1` prints the log's files and state during each shrunk failure.
#![allow(unreachable_pub)]

mod case;
mod compare;
mod damage;
mod found;
mod repair;
mod replica;
mod steps;
#[path = "../log/support/mod.rs"]
mod support;
mod twin;

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::{self, AssertUnwindSafe};

use case::Case;
use steps::{Settings, Step};

/// Unoptimised code is about ten times slower.
const DEFAULT_SEEDS: Range<u64> = 0..if cfg!(debug_assertions) { 300 } else { 5000 };
/// Failures of one kind that are shrunk and printed.
const EXAMPLES_MAX: usize = 3;

#[test]
fn a_log_equals_its_twin() {
    let is_plain = std::env::var_os("STREAM_TWIN_PLAIN").is_some();
    let is_traced = std::env::var_os("STREAM_TWIN_TRACE").is_some();
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| {}));

    let mut failures = BTreeMap::<String, Vec<u64>>::new();
    for seed in seeds() {
        let (settings, steps) = steps::draw(seed, is_plain);
        if let Err(message) = run(settings, &steps, false) {
            failures.entry(kind_of(&message)).or_default().push(seed);
        }
    }

    for (kind, seeds) in &failures {
        for seed in seeds.iter().take(EXAMPLES_MAX) {
            let (settings, steps) = steps::draw(*seed, is_plain);
            let steps = shrink(settings, steps, kind);
            let message = run(settings, &steps, is_traced).expect_err("a case is deterministic");
            println!("twin: seed {seed} failed: {message}\n  {settings:?}\n  {steps:?}");
        }
    }

    panic::set_hook(hook);
    let counts: BTreeMap<_, _> = failures.iter().map(|(kind, seeds)| (kind, seeds.len())).collect();
    assert!(failures.is_empty(), "failed cases: {counts:#?}");
}

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("STREAM_TWIN_SEEDS") else { return DEFAULT_SEEDS };
    let range = text.split_once("..").and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));
    range.filter(|range| !range.is_empty()).expect("STREAM_TWIN_SEEDS is a range such as 0..1000")
}

/// Returns the message of the assertion that failed, the test's or the log's own.
fn run(settings: Settings, steps: &[Step], is_traced: bool) -> Result<(), String> {
    panic::catch_unwind(AssertUnwindSafe(|| Case::new(settings, is_traced).run(steps))).map_err(|panic| {
        let text = panic.downcast_ref::<&str>().map(ToString::to_string);
        text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default()
    })
}

/// A message without its details.
fn kind_of(message: &str) -> String {
    message.chars().take_while(|it| *it != ':').filter(|it| !it.is_ascii_digit()).collect()
}

/// Drops steps for as long as the case fails in the same way.
fn shrink(settings: Settings, mut steps: Vec<Step>, kind: &str) -> Vec<Step> {
    loop {
        let count = steps.len();
        for index in (0..count).rev() {
            let removed = steps.remove(index);
            if !run(settings, &steps, false).is_err_and(|message| kind_of(&message) == kind) {
                steps.insert(index, removed);
            }
        }
        if steps.len() == count {
            return steps;
        }
    }
}
