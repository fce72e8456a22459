//! The chains of a continuous backup. `CHAIN_SEEDS` is the number of seeds.

use stream_sim::backup::run_chains;
use stream_sim::trace::Trace;

/// 16: a broker leads a partition only between two of its checkpoints.
const REGRESSIONS: [u64; 1] = [16];

#[test]
fn a_restore_has_what_the_tails_vouched_for() {
    let seeds = std::env::var("CHAIN_SEEDS").map_or(4, |count| count.parse().expect("CHAIN_SEEDS is a number"));
    let mut trace = Trace::new(false);
    let mut failed = Vec::new();

    for seed in (0..seeds).chain(REGRESSIONS) {
        if let Err(violation) = run_chains(seed, &mut trace) {
            println!("{}\nseed {seed}: {violation}", trace.last().collect::<Vec<_>>().join("\n"));
            failed.push(seed);
        }
    }

    assert!(failed.is_empty(), "the seeds {failed:?} fail");
    for outcome in ["chains/anchor", "chains/catching-up", "chains/complete"] {
        assert!(trace.outcomes().contains_key(outcome), "no seed reaches {outcome}");
    }
}
