//! The virtual host keeps its promise: a seed repeats its run.

use std::collections::BTreeSet;
use std::io::Write;
use std::sync::Once;

use stream_embedded::{Cluster, VirtualHost};

async fn produce_fail_over_and_fetch() {
    let cluster = Cluster::of_three("").await;
    cluster.create_topic("orders", &[&[1, 2, 3]], "min.insync.replicas=2").await;
    let first = cluster.produce("orders", 0, "before").await;
    cluster.kill(&[1]).await;
    let second = cluster.produce("orders", 0, "after").await;
    let values = cluster.read("orders", 0).await;
    assert_eq!([&values[&first], &values[&second]], ["before", "after"]);
}

/// Whether two runs of a seed must be equal. If not, it says so, or fails where `tests/run` requires the comparison.
fn can_compare_schedules() -> bool {
    static NOTICE: Once = Once::new();
    if stream_scheduler::can_repeat() {
        return true;
    }

    let notice = "could not compare schedules: this system refuses to turn off address randomization";
    assert!(std::env::var_os("STREAM_COMPARE_SCHEDULES").is_none(), "{notice}");
    // Not `eprintln`, whose output is hidden when a test passes.
    NOTICE.call_once(|| _ = writeln!(std::io::stderr(), "\nvirtual_time ran its scenarios, but {notice}"));
    false
}

/// `STREAM_REPEATS` is the number of runs.
#[test]
fn a_seed_repeats_its_trace_and_another_seed_does_not() {
    let host = VirtualHost::new(async |_, _| produce_fail_over_and_fetch().await);
    let first = host.run(1, "");
    first.assert_passed();
    assert!(first.output.contains("elected leader: broker 1 is fenced"), "{}", first.output);
    let other = host.run(2, "");
    other.assert_passed();
    if !can_compare_schedules() {
        return;
    }

    for _ in 1..std::env::var("STREAM_REPEATS").map_or(3, |count| count.parse().expect("a number")) {
        let again = host.run(1, "");
        let difference = first.output.lines().zip(again.output.lines()).find(|(first, again)| first != again);
        assert_eq!(again.fingerprint, first.fingerprint, "{difference:?}");
    }
    let fingerprints = BTreeSet::from([first.fingerprint, other.fingerprint]);
    assert_eq!(fingerprints.len(), 2);
}

/// It starts the test program again, as a developer with another shell would after a failure in CI.
#[test]
fn a_seed_of_the_ledger_repeats_in_any_shell() {
    const EXPECTED: &str = "STREAM_EXPECTED_FINGERPRINT";
    let report = crate::ledger::virtual_ledger().run(0, "");
    report.assert_passed();
    if !can_compare_schedules() {
        return;
    }

    if let Ok(expected) = std::env::var(EXPECTED) {
        return assert_eq!(report.fingerprint.to_string(), expected);
    }
    let mut shell = std::process::Command::new("/bin/sh");
    shell.args(["-c", r#"ulimit -s "$(ulimit -Hs)"; exec "$0" --exact "$1""#]);
    shell.arg(std::env::current_exe().unwrap()).arg(std::thread::current().name().unwrap());
    shell.env("PATH", "/another/bin:".repeat(50)).env("LANG", "de_DE.UTF-8").env("TMPDIR", "/var/tmp");
    shell.env("MALLOC_ARENA_MAX", "1").env(EXPECTED, report.fingerprint.to_string());
    let output = String::from_utf8(shell.output().unwrap().stdout).unwrap();
    assert!(output.contains("ok. 1 passed"), "{output}");
}
