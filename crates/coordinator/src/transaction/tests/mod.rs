//! The transaction machine, driven by the scripts of `testdata/transaction` under virtual time. After every command the invariants
//! hold, and a replay of the log gives the same durable state.

#![allow(clippy::unwrap_used)]

mod limits;
mod script;

use std::path::Path;

/// Runs a script; its `+` (record), `-` (reply) and `@` (request) lines are what must come out.
fn check(name: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/transaction").join(format!("{name}.txt"));
    let expected = std::fs::read_to_string(&path).unwrap();
    let actual = script::run(&expected);
    if std::env::var_os("UPDATE_TESTDATA").is_some() {
        std::fs::write(&path, actual).unwrap();
        return;
    }
    assert_eq!(actual, expected, "{name}: UPDATE_TESTDATA=1 writes what came out");
}

#[test]
fn producers_are_initialized_and_fenced() {
    check("init");
}

#[test]
fn transactions_end_in_both_protocols() {
    check("end");
}

#[test]
fn markers_are_retried_and_the_next_transaction_waits_for_them() {
    check("markers");
}

#[test]
fn a_delayed_end_does_not_end_a_later_transaction() {
    check("delayed_end");
}

#[test]
fn exhausted_epochs_rotate_the_producer_id() {
    check("exhaustion");
}

#[test]
fn transactions_time_out_and_ids_expire() {
    check("expire");
}

#[test]
fn a_transaction_with_a_rejected_batch_cannot_commit() {
    check("reject_batch");
}
