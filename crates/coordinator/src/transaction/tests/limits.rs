//! What no client and no log can make the machine exceed.

use bytes::Bytes;
use stream_types::{Offset, limits};

use super::script::Bench;
use crate::Machine;

fn reply(bench: &mut Bench, command: &str) -> String {
    bench.output.clear();
    bench.execute(command);
    bench.output.lines().find_map(|line| line.strip_prefix("- ")).unwrap_or("waits").to_owned()
}

#[test]
fn a_full_shard_takes_no_new_id_and_serves_those_it_has() {
    let mut bench = Bench::new();
    let too_long = "x".repeat(limits::TRANSACTIONAL_ID_BYTES_MAX + 1);
    assert_eq!(reply(&mut bench, &format!("init {too_long}")), "init: INVALID_REQUEST");
    assert_eq!(reply(&mut bench, "init first"), "init: 100/0");
    let mut init = |number: &usize| reply(&mut bench, &format!("init {number:04}{}", &too_long[5..]));
    let count = (0..2_000).find(|number| init(number) == "init: POLICY_VIOLATION");
    assert_eq!(count, Some(1_016));
    assert_eq!(reply(&mut bench, "init first"), "init: 100/1");
    assert_eq!(reply(&mut bench, "add first 100/1 t-0"), "add: done");
}

#[test]
fn a_transaction_takes_only_partitions_that_its_prepare_record_has_room_for() {
    const RECORD_BYTES_MAX: usize = 200;
    let mut bench = Bench::new();
    bench.machine.limit_records(RECORD_BYTES_MAX);
    bench.execute("init a");
    bench.execute("epoch a 32766");
    let count =
        (0..100).find(|index| reply(&mut bench, &format!("add a 100/32766 t-{index}")) == "add: POLICY_VIOLATION");
    assert!(count.is_some_and(|count| count > 10), "{count:?}");
    assert_eq!(reply(&mut bench, "commit a 100/32766"), "commit: 101/0");
    assert!(bench.machine.ids["a"].transaction.to_record(&"a".into()).size() <= RECORD_BYTES_MAX);
}

#[test]
fn few_requests_wait_for_the_markers_of_one_transaction() {
    let mut bench = Bench::new();
    ["init a", "add a 100/0 t-0", "commit a 100/0"].into_iter().for_each(|command| bench.execute(command));
    for _ in 0..limits::TRANSACTION_WAITERS_MAX {
        assert_eq!(reply(&mut bench, "add a 100/1 t-0"), "waits");
    }
    assert_eq!(reply(&mut bench, "add a 100/1 t-0"), "add: CONCURRENT_TRANSACTIONS");
}

#[test]
fn a_damaged_record_is_an_error_and_changes_nothing() {
    let mut bench = Bench::new();
    ["init a", "add a 100/0 t-0"].into_iter().for_each(|command| bench.execute(command));
    let stored = bench.machine.ids["a"].transaction.clone();
    let record = stored.to_record(&"a".into());
    let value = record.value.unwrap();
    let mut unknown_state = value.to_vec();
    unknown_state[16] = 9;
    let cut_short = (0..value.len()).map(|len| value.slice(..len));
    for damaged in cut_short.chain([Bytes::from(unknown_state)]) {
        assert!(bench.machine.replay(Offset::ZERO, &record.key, Some(&damaged)).is_err());
    }
    assert_eq!(bench.machine.ids["a"].transaction, stored);
}
