//! Records that have expired before they arrive stay for a day, or for `retention.ms` if that is shorter.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use stream_disk::Disk;
use stream_disk::file::FileDisk;
use stream_disk::memory::MemoryDisk;
use stream_log::{AppendOrigin, CheckedBatch, Log, LogConfig, ReadBound};
use stream_types::{Monotonic, Now, Offset, WallMillis};

use crate::support::compacted::{commit, compact};
use crate::support::*;

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;
const ARRIVAL: i64 = 20_000 * DAY;
const IN_SECONDS: i64 = ARRIVAL / 1000;

/// Both clocks advance together, so that no check takes the time for a jump.
fn at(wall: i64) -> Now {
    Now { monotonic: Monotonic::from_millis(wall as u64), wall: WallMillis(wall) }
}

fn in_memory(config: LogConfig) -> Log {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(0));
    Log::create(disk, Path::new("t-0"), TOPIC_ID, config, WallMillis(ARRIVAL)).expect("creates")
}

fn send(log: &mut Log, arrival: i64, timestamp: i64) {
    let batch = CheckedBatch::trusted(records("v", 1, timestamp)).expect("is valid");
    log.append_one(at(arrival), EPOCH, batch, AppendOrigin::Client).expect("appends");
    commit(log);
}

/// Runs a retention check, and returns the log start.
fn check(log: &mut Log, wall: i64) -> i64 {
    log.roll_if_due(WallMillis(wall)).expect("rolls");
    log.expire(at(wall), log.reader().high_watermark()).expect("expires").run().expect("removes");
    log.reader().log_start().0
}

#[track_caller]
fn assert_deleted_after(log: &mut Log, wall: i64) {
    assert_eq!(check(log, wall), 0);
    assert_eq!(check(log, wall + 1), log.reader().log_end().0);
}

#[test]
fn it_stays_for_a_day_or_for_a_shorter_retention() {
    for (retention_ms, stays) in [(7 * DAY, DAY), (HOUR, HOUR)] {
        let mut log = in_memory(LogConfig { retention_ms: Some(retention_ms), ..config() });
        send(&mut log, ARRIVAL, IN_SECONDS);
        assert_deleted_after(&mut log, ARRIVAL + stays);
    }
}

#[test]
fn it_outlives_the_older_records_of_its_segment() {
    let mut log = in_memory(config());
    send(&mut log, ARRIVAL, ARRIVAL);
    send(&mut log, ARRIVAL + 7 * DAY - HOUR, IN_SECONDS);
    assert_deleted_after(&mut log, ARRIVAL + 8 * DAY - HOUR);
}

#[test]
fn other_records_expire_as_in_kafka() {
    let mut log = in_memory(config());
    send(&mut log, ARRIVAL, ARRIVAL - 3 * DAY);
    log.set_config(LogConfig { retention_ms: Some(DAY), ..config() });
    assert_eq!(check(&mut log, ARRIVAL), 1);

    let mut log = in_memory(LogConfig { retention_grace_ms: 0, ..config() });
    send(&mut log, ARRIVAL, IN_SECONDS);
    assert_eq!(check(&mut log, ARRIVAL), 1);

    let mut log = in_memory(config());
    send(&mut log, ARRIVAL, IN_SECONDS);
    log.set_config(LogConfig { retention_bytes: Some(0), ..config() });
    assert_eq!(check(&mut log, ARRIVAL), 1);
}

#[test]
fn a_follower_keeps_it_too_also_through_a_truncation() {
    let mut leader = in_memory(config());
    send(&mut leader, ARRIVAL, IN_SECONDS);
    send(&mut leader, ARRIVAL, IN_SECONDS);
    let batches = leader.reader().read(Offset::ZERO, 1 << 20, ReadBound::LogEnd, true).expect("reads");

    let mut follower = in_memory(config());
    follower.append_as_follower(at(ARRIVAL), &batches.to_bytes().expect("reads")).expect("appends");
    follower.truncate_to(Offset(1), WallMillis(ARRIVAL)).expect("truncates");
    commit(&mut follower);
    assert_deleted_after(&mut follower, ARRIVAL + DAY);
}

#[test]
fn compaction_and_an_upload_keep_its_grace_period() {
    let mut log = in_memory(LogConfig { compact: true, ..config() });
    send(&mut log, ARRIVAL, IN_SECONDS);
    log.roll_now(WallMillis(ARRIVAL)).expect("rolls");
    commit(&mut log);
    compact(&mut log, 0, ARRIVAL).expect("compacts");

    let uploaded = log.reader().grace_timestamp(Offset(0)..Offset(1), WallMillis(ARRIVAL));
    assert_eq!(uploaded.map(|timestamp| timestamp + 7 * DAY), Some(ARRIVAL + DAY));
    assert_deleted_after(&mut log, ARRIVAL + DAY);
}

#[test]
fn a_producer_with_a_wrong_clock_gets_one_segment_a_day() {
    let mut log = in_memory(config());
    for hour in 0..40 {
        send(&mut log, ARRIVAL + hour * HOUR, IN_SECONDS + hour * 3600);
        assert_eq!(check(&mut log, ARRIVAL + hour * HOUR), 0);
    }
    assert_eq!(log.reader().size().segment_count, 2);
    assert_eq!(check(&mut log, ARRIVAL + 2 * DAY + 1), 25);
}

#[test]
fn after_a_restart_the_time_of_its_file_counts_unless_that_is_far_in_the_future() {
    for modified in [ARRIVAL, ARRIVAL + 100 * DAY] {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let disk: Arc<dyn Disk> = Arc::new(FileDisk);
        let mut log = create(&disk, &dir, config());
        send(&mut log, ARRIVAL, IN_SECONDS);
        let path = log.reader().segment_paths().remove(0);
        log.close().expect("closes");

        let time = UNIX_EPOCH + Duration::from_millis(modified as u64);
        File::options().write(true).open(path).and_then(|file| file.set_modified(time)).expect("sets the time");
        let mut log = open(&disk, &dir, config(), recovery(true, 1));
        commit(&mut log);

        if modified == ARRIVAL {
            assert_deleted_after(&mut log, ARRIVAL + DAY);
        } else {
            assert_eq!(check(&mut log, ARRIVAL), 1);
        }
    }
}
