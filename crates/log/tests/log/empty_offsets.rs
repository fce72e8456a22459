//! Deleted offsets that had no record.

use std::collections::BTreeSet;
use std::sync::Arc;

use stream_disk::Disk;
use stream_disk::file::FileDisk;
use stream_log::{AppendOrigin, Log};
use stream_types::{Offset, WallMillis};

use crate::support::*;

/// Appends `count` offsets, without records at `gaps`.
fn append_with_gaps(log: &mut Log, count: i32, gaps: impl Iterator<Item = i32>) {
    let batch = checked(records("v", count, 1000)).without(&BTreeSet::from_iter(gaps)).expect("rebuilds");
    log.append_one(now(0), EPOCH, batch, AppendOrigin::Client).expect("appends");
}

fn expire_all(log: &mut Log) {
    let (later, end) = (now(i64::MAX / 2), log.reader().set_high_watermark(Offset(i64::MAX)));
    let expiry = log.plan_expiry(later, end).expect("plans").expect("all is due");
    expiry.save_empty_offsets().expect("saves");
    log.expire(later, expiry.end).expect("expires").run().expect("removes");
    assert_eq!(log.reader().log_start(), end);
}

fn lost(log: &Log, committed: i64) -> u64 {
    log.reader().deleted_records(Offset(committed)..log.reader().log_start()).expect("counts")
}

#[test]
fn a_run_of_empty_batches_longer_than_one_scan_is_no_loss() {
    let (scratch, disk): (_, Arc<dyn Disk>) = (Scratch::new(), Arc::new(FileDisk));
    let mut log = create(&disk, &scratch.path().join("t-0"), config());
    append(&mut log, records("v", 1, 1000));
    let empty = checked(records("v", 1, 1000)).without(&BTreeSet::from([0])).expect("rebuilds");
    for _ in 0..140_000 {
        log.append_one(now(0), EPOCH, empty.clone(), AppendOrigin::Client).expect("appends");
    }
    expire_all(&mut log);
    assert_eq!((lost(&log, 0), lost(&log, 1)), (1, 0));
}

#[test]
fn the_newest_ranges_are_kept_until_their_offsets_are_reused() {
    let (scratch, disk): (_, Arc<dyn Disk>) = (Scratch::new(), Arc::new(FileDisk));
    let dir = scratch.path().join("t-0");
    let mut log = create(&disk, &dir, config());
    append_with_gaps(&mut log, 3000, (1..3000).step_by(2));
    expire_all(&mut log);
    drop(log);
    let mut log = open(&disk, &dir, config(), recovery(false, 0));
    assert_eq!((lost(&log, 2999), lost(&log, 2000), lost(&log, 0)), (0, 500, 3000 - 1024));
    log.truncate_fully(Offset(0), WallMillis(0)).expect("truncates");
    append(&mut log, records("v", 3000, 1000));
    expire_all(&mut log);
    drop(log);
    assert_eq!(lost(&open(&disk, &dir, config(), recovery(false, 0)), 0), 3000);
}
