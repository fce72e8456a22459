//! `cargo run --example stream-sim -- [SCENARIO] [--seed N | --seeds N | --long] [--from N] [--planted BUG]`: simulations by hand.

use std::hash::{BuildHasher, RandomState};
use std::process::ExitCode;

use stream_sim::scenario::{SCENARIOS, Scenario};

/// Seeds of a long run, times those of an ordinary one.
const LONG: u64 = 20;

const USAGE: &str = "usage: stream-sim [SCENARIO] [--seed N | --seeds N | --long] [--from N] [--planted BUG]
  --seed N       run this seed only and print what happens
  --seeds N      run N seeds of each scenario
  --long         run fresh seeds, twenty times as many as the tests do
  --from N       begin with this seed, not with 0 or a fresh one
  --planted BUG  with a bug of tests/sim/tests/sim/found.rs; needs `cargo run --features stream-sim/planted`";

#[derive(Default)]
struct Options {
    scenario: Option<Scenario>,
    first: Option<u64>,
    count: Option<u64>,
    is_long: bool,
    prints_events: bool,
    bug: String,
}

fn main() -> ExitCode {
    let options = match parse(std::env::args().skip(1)) {
        Ok(options) => options,
        Err(error) => {
            eprintln!("stream-sim: {error}\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    // The standard library seeds its hasher from the operating system.
    let first = options.first.unwrap_or_else(|| if options.is_long { RandomState::new().hash_one(0) >> 24 } else { 0 });
    let mut failures = Vec::new();
    for scenario in options.scenario.map_or(SCENARIOS.to_vec(), |scenario| vec![scenario]) {
        let name = scenario.name;
        let count = options.count.unwrap_or(scenario.seeds * if options.is_long { LONG } else { 1 });
        println!("{name} --from {first} --seeds {count}");
        for seed in (0..count).map(|number| first.wrapping_add(number)) {
            let report = scenario.run(seed, &options.bug, options.prints_events);
            if let Some(violation) = &report.violation {
                if !options.prints_events {
                    println!("{}", scenario.describe(seed, &report, violation));
                }
                failures.push(format!("FAILED {name} --seed {seed}: {violation}"));
                continue;
            }
            if options.prints_events {
                println!("{:#?}", report.trace.outcomes());
            }
            println!("{name} seed {seed}: {} events, trace {:016x}", report.trace.lines(), report.trace.hash());
        }
    }
    failures.iter().for_each(|failure| println!("{failure}"));
    if failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Options, String> {
    let mut options = Options::default();
    while let Some(argument) = arguments.next() {
        let mut number =
            || arguments.next().and_then(|text| text.parse().ok()).ok_or(format!("{argument} needs a number"));
        match argument.as_str() {
            "--seed" => (options.first, options.count, options.prints_events) = (Some(number()?), Some(1), true),
            "--seeds" => options.count = Some(number()?),
            "--from" => options.first = Some(number()?),
            "--long" => options.is_long = true,
            "--planted" => options.bug = arguments.next().ok_or("--planted needs the name of a bug")?,
            name => options.scenario = Some(Scenario::named(name).ok_or(format!("unknown scenario or option {name}"))?),
        }
    }
    Ok(options)
}
