//! Logs with more aborted transactions than they keep in memory.

use std::path::Path;
use std::sync::Arc;

use stream_disk::Disk;
use stream_disk::memory::MemoryDisk;
use stream_log::{DirHealth, Log, LogConfig, LogCopy, Recovery};
use stream_types::{Offset, WallMillis};

use crate::support::compacted::{commit, compact};
use crate::support::transactional::*;
use crate::support::*;

const DIR: &str = "data/t-0";
/// About one in ten ends a transaction with an abort.
const BATCHES: u64 = 20_000;
/// What a resident abort and a segment take.
const ENTRY_BYTES: usize = 32;
const SEGMENT_BYTES: usize = 1024;

fn segmented() -> LogConfig {
    LogConfig { segment_bytes_max: 300_000, ..config() }
}

/// A log whose aborts are all in closed segments, and unloaded.
fn unloaded(config: LogConfig) -> (Arc<dyn Disk>, Log, Workload) {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(0));
    let mut log = create(&disk, Path::new(DIR), config);
    let mut workload = Workload::new(0);
    workload.run(&mut log, BATCHES).expect("appends");
    workload.abort_all(&mut log);
    log.roll_now(WallMillis(0)).expect("rolls");
    commit(&mut log);
    assert!(resident_aborts(&log) > 1500);

    log.close_idle();
    assert!(resident_aborts(&log) < 100);
    (disk, log, workload)
}

/// About how many aborts the log's memory would hold.
fn resident_aborts(log: &Log) -> usize {
    let reader = log.reader();
    (reader.index_bytes() - reader.size().segment_count * SEGMENT_BYTES) / ENTRY_BYTES
}

/// The checks of the model read a batch at a time, which takes long here.
fn check(log: &Log, workload: &Workload) {
    let reader = log.reader();
    let (_, mut expected) = workload.committed(reader.high_watermark());
    expected.retain(|record| record.0 >= reader.log_start().0);
    assert!(consume(&reader, reader.log_start(), 20_000) == expected, "a consumer gets the committed records");
}

fn restart(disk: &Arc<dyn Disk>, log: Log, is_clean: bool) -> Log {
    let reader = log.reader();
    let recovery = Recovery { extent: Some(reader.extent()), ..recovery(is_clean, reader.log_end().0) };
    if is_clean {
        log.close().expect("closes");
    }
    let mut log = open(disk, &reader.dir(), segmented(), recovery);
    commit(&mut log);
    log
}

fn damage_first_index(disk: &Arc<dyn Disk>) {
    let (name, mut content) = files(disk, Path::new(DIR), ".txnindex").remove(0);
    // The producer id of the first entry.
    content[9] ^= 0x40;
    disk.replace(&Path::new(DIR).join(name), &content).expect("replaces");
}

#[test]
fn aborts_stay_in_their_files_also_through_a_restart() {
    for is_clean in [true, false] {
        let (disk, log, workload) = unloaded(segmented());
        check(&log, &workload);

        // Only the last segment's are loaded. A wrong checksum in the extent would load them all.
        let mut log = restart(&disk, log, is_clean);
        assert!(resident_aborts(&log) < 700);
        assert!(log.take_rebuilt().is_empty());
        check(&log, &workload);
    }
}

#[test]
fn a_segment_rolls_before_its_aborts_take_much_memory() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(0));
    let mut log = create(&disk, Path::new(DIR), config());
    for _ in 0..9000 {
        write(&mut log, 7, "k", Some("v")).expect("appends");
        end(&mut log, 7, false).expect("appends");
    }
    commit(&mut log);

    log.close_idle();
    assert_eq!(log.reader().size().segment_count, 2);
    assert!(resident_aborts(&log) < 1000);
    assert!(consume(&log.reader(), Offset::ZERO, 1 << 20).is_empty());
}

#[test]
fn a_damaged_file_delivers_nothing_and_is_derived_again() {
    let (disk, mut log, workload) = unloaded(segmented());
    damage_first_index(&disk);
    assert!(log.reader().read_committed(Offset::ZERO, 20_000, true).is_err());
    log.close_idle();
    check(&log, &workload);

    // The same damage in a log that is not open.
    let (disk, log, workload) = unloaded(segmented());
    damage_first_index(&disk);
    let mut log = restart(&disk, log, true);
    assert_eq!(log.take_rebuilt().len(), 1);
    check(&log, &workload);
}

#[test]
fn a_truncation_and_retention_keep_the_aborts_that_remain() {
    let (disk, mut log, mut workload) = unloaded(segmented());
    let new_end = log.truncate_to(Offset(10_000), WallMillis(0)).expect("truncates");
    workload.truncate(new_end);
    workload.run(&mut log, 5000).expect("appends");
    workload.abort_all(&mut log);
    commit(&mut log);
    check(&log, &workload);

    log.advance_log_start(Offset(6000)).expect("advances");
    let removal = log.expire(now(0), log.reader().high_watermark()).expect("expires");
    assert!(removal.segment_count > 0);
    removal.run().expect("removes");
    check(&log, &workload);
    check(&restart(&disk, log, true), &workload);
}

#[test]
fn compaction_removes_the_records_of_stored_aborts() {
    let (_, mut log, workload) = unloaded(LogConfig { compact: true, ..segmented() });
    let (_, expected) = workload.committed(log.reader().high_watermark());
    compact(&mut log, 0, 0).expect("compacts");

    // Its markers stay until `delete.retention.ms` has passed, so their entries are unloaded again.
    log.close_idle();
    assert!(resident_aborts(&log) < 100);
    assert_eq!(table(&consume(&log.reader(), Offset::ZERO, 1 << 20)), table(&expected));
}

#[test]
fn a_move_takes_the_stored_aborts_along() {
    let (disk, mut log, workload) = unloaded(segmented());
    let mut copy = LogCopy::begin(&disk, "other/t-0.copy".into(), Arc::default()).expect("begins");
    copy.complete(&log).expect("copies");
    log.go_on_in(&copy, Path::new("other/t-0"), &Arc::new(DirHealth::new(|| ()))).expect("moves");
    disk.remove_dir_all(Path::new(DIR)).expect("removes");
    check(&log, &workload);
}
