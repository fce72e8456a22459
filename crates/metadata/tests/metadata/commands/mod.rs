//! The controller by example: the scripts in testdata/commands.
//!
//! A line that begins with `> ` is a command; the lines below it are what must come of it: `+` a
//! record, `=` a part of the reply. After every command the image is checked against its invariants,
//! against the image that the encoded records give, and against its own snapshot.
//! `UPDATE_TESTDATA=1` writes what came instead; read the difference.

mod mirrors;
mod placement;
mod random;
mod recovery;
mod replica_limit;
mod script;
mod size_limit;

use std::fs;
use std::path::Path;

fn check(name: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/commands").join(name);
    let expected = fs::read_to_string(&path).expect("the script can be read");
    let actual = script::run(&expected);
    if std::env::var_os("UPDATE_TESTDATA").is_some() {
        fs::write(&path, &actual).expect("the script can be written");
    } else {
        assert_eq!(actual, expected, "{name}: what came (left) is not what is expected (right)");
    }
}

#[test]
fn brokers() {
    check("brokers.txt");
}

#[test]
fn create_topics() {
    check("create_topics.txt");
}

#[test]
fn delete_topics() {
    check("delete_topics.txt");
}

#[test]
fn create_partitions() {
    check("create_partitions.txt");
}

#[test]
fn configs() {
    check("configs.txt");
}

#[test]
fn reassignments_that_await_syncs() {
    check("reassignments_that_await_syncs.txt");
}

#[test]
fn successors() {
    check("successors.txt");
}

#[test]
fn tiered() {
    check("tiered.txt");
}

#[test]
fn incomplete_followers() {
    check("incomplete_followers.txt");
}

#[test]
fn elections() {
    check("elections.txt");
}

#[test]
fn in_sync_replicas() {
    check("in_sync_replicas.txt");
}

#[test]
fn reassignments() {
    check("reassignments.txt");
    check("reassignments_to_fewer_replicas.txt");
}

#[test]
fn log_dirs() {
    check("log_dirs.txt");
}

#[test]
fn acls() {
    check("acls.txt");
}

#[test]
fn client_quotas() {
    check("client_quotas.txt");
}

#[test]
fn eligible_leaders() {
    check("eligible_leaders.txt");
}

#[test]
fn features() {
    check("features.txt");
}

#[test]
fn full_brokers() {
    check("full_brokers.txt");
}

#[test]
fn internal_topics() {
    check("internal_topics.txt");
}
