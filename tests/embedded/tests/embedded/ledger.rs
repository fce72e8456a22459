//! Seeds of the ledger. `STREAM_LEDGER_SEEDS` is `all` as in CI, or a range such as `100..200`; without it one seed runs.

use std::collections::BTreeSet;

use stream_embedded::ledger::{self, OUTCOMES, Plan};

#[tokio::test]
async fn random_features_faults_and_actions_keep_the_rules() {
    let seeds = std::env::var("STREAM_LEDGER_SEEDS").unwrap_or_else(|_| "0..1".to_owned());
    if seeds == "all" {
        assert_eq!(run(Plan::covering_all_pairs()).await, OUTCOMES.into(), "the seeds reach every outcome");
        return;
    }
    let range = seeds.split_once("..").and_then(|(start, end)| Some(start.parse().ok()?..end.parse().ok()?));
    run(range.expect("STREAM_LEDGER_SEEDS is `all`, or a range such as 100..200").map(Plan::of_seed)).await;
}

async fn run(plans: impl IntoIterator<Item = Plan>) -> BTreeSet<&'static str> {
    let mut reached = BTreeSet::new();
    for plan in plans {
        let outcomes = ledger::run(plan, "").await;
        println!("reached {outcomes:?}");
        reached.extend(outcomes);
    }
    reached
}
