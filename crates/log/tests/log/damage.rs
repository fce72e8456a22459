//! Damaged files, a page cache that lies and wrong timestamps cost no intact record, and do not stop retention.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use stream_disk::Disk;
use stream_disk::file::FileDisk;
use stream_disk::memory::{Fault, Loss, MemoryDisk};
use stream_log::{LocalRetention, Log, LogConfig, LogError, Recovery, RepairPlan, RetentionHold, SetAsideReason};
use stream_types::{Offset, WallMillis};

use crate::support::compacted::compact;
use crate::support::*;

const DIR: &str = "data/t-0";
const DAY: i64 = 24 * 3600 * 1000;
const EVERYTHING: Offset = Offset(i64::MAX);

fn memory_disk(seed: u64) -> (MemoryDisk, Arc<dyn Disk>) {
    let memory = MemoryDisk::new(seed);
    memory.create_dir(Path::new("data")).expect("creates");
    memory.sync_dir(Path::new("")).expect("syncs");
    (memory.clone(), Arc::new(memory))
}

fn file(dir: &Path, base_offset: i64, suffix: &str) -> PathBuf {
    dir.join(format!("{base_offset:020}{suffix}"))
}

fn batch_bytes() -> u64 {
    records("value", 2, 1000).len() as u64
}

/// Batches of two records, synced; a new segment begins at each of `rolls`.
fn filled(disk: &Arc<dyn Disk>, batches: i64, rolls: &[i64]) -> Log {
    let mut log = create(disk, Path::new(DIR), config());
    for number in 0..batches {
        if rolls.contains(&(2 * number)) {
            log.roll_now(WallMillis(0)).expect("rolls");
        }
        append(&mut log, records("value", 2, 1000 + number));
    }
    log.sync_now().expect("syncs");
    log
}

fn overwrite(disk: &Arc<dyn Disk>, path: &Path, position: u64, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = disk.read(path, 1 << 20).expect("reads").split_off(position as usize);
    change(&mut bytes);
    let file = disk.open(path).expect("opens");
    file.write_at(&bytes, position).and_then(|()| file.sync_data()).expect("writes");
}

fn try_open(disk: &Arc<dyn Disk>, recovery: Recovery) -> Result<Log, LogError> {
    Log::open(Arc::clone(disk), Path::new(DIR), TOPIC_ID, config(), recovery, WallMillis(0))
}

fn offsets(log: &Log) -> Vec<i64> {
    values(&log.reader(), 0).into_iter().map(|(offset, _)| offset).collect()
}

fn repair(disk: &Arc<dyn Disk>, recovery: Recovery) -> Result<Vec<(i64, i64)>, LogError> {
    let plan = RepairPlan::of(Arc::clone(disk), Path::new(DIR), recovery)?;
    let lost = plan.losses.iter().map(|loss| (loss.offsets.start.0, loss.offsets.end.0)).collect();
    plan.run(TOPIC_ID, &(Offset::ZERO..Offset::ZERO))?;
    Ok(lost)
}

#[test]
fn no_flipped_bit_makes_a_torn_tail_and_a_repair_loses_only_its_batch() {
    let path = file(Path::new(DIR), 0, ".log");
    // Nothing protects the leader epoch, bytes 12 to 15.
    for byte in (0..batch_bytes()).filter(|byte| !(12..16).contains(byte)) {
        for bit in [0x01, 0x10, 0x80] {
            let (_, disk) = memory_disk(0);
            drop(filled(&disk, 5, &[]));
            overwrite(&disk, &path, 2 * batch_bytes() + byte, |bytes| bytes[0] ^= bit);
            let before = disk.read(&path, 1 << 20).expect("reads");
            let opened = try_open(&disk, Recovery::default());
            assert!(matches!(opened, Err(LogError::Corrupt { .. })), "byte {byte}, bit {bit}: {opened:?}");
            assert_eq!(disk.read(&path, 1 << 20).expect("reads"), before);

            assert_eq!(repair(&disk, Recovery::default()).expect("repairs"), [(4, 6)], "byte {byte}, bit {bit}");
            assert_eq!(offsets(&try_open(&disk, Recovery::default()).expect("opens")), [0, 1, 2, 3, 6, 7, 8, 9]);
        }
    }
}

#[test]
fn what_recovery_truncates_is_set_aside_unless_it_is_only_torn() {
    let path = file(Path::new(DIR), 0, ".log");
    let recover = |position: u64, change: fn(&mut Vec<u8>)| {
        let (_, disk) = memory_disk(0);
        drop(filled(&disk, 20, &[]));
        overwrite(&disk, &path, position, change);
        let mut log = try_open(&disk, Recovery::default()).expect("opens");
        let aside: Vec<_> = log.take_set_aside().iter().map(|aside| (aside.reason, aside.bytes)).collect();
        (log.reader().log_end().0, aside)
    };
    let (whole, kept) = (512 / batch_bytes(), |batches| vec![(SetAsideReason::Recovery, batches * batch_bytes())]);
    assert_eq!(recover(512, |bytes| bytes.fill(0)), (2 * whole as i64, vec![]));
    assert_eq!(recover(512, |bytes| bytes[..512].fill(0)), (2 * whole as i64, kept(20 - whole)));
    assert_eq!(recover(20 * batch_bytes() - 3, |bytes| bytes[0] ^= 1), (38, kept(1)));
}

#[test]
fn batches_inside_a_torn_record_are_no_intact_batches() {
    let (_, disk) = memory_disk(0);
    let mut log = filled(&disk, 1, &[]);
    let mut builder = stream_codec::batch::BatchBuilder::new();
    builder.push(1000, None, Some(&records("value", 2, 1000).repeat(10)), &[]);
    append(&mut log, builder.build().expect("builds"));
    let segment = disk.open(&file(Path::new(DIR), 0, ".log")).expect("opens");
    segment.set_len(segment.len().expect("measures") - 20).expect("truncates");
    assert_eq!(offsets(&try_open(&disk, Recovery::default()).expect("opens")), [0, 1]);
}

#[test]
fn a_batch_that_a_failed_sync_left_in_the_cache_is_durable_after_recovery() {
    let (memory, disk) = memory_disk(0);
    let mut log = filled(&disk, 1, &[]);
    append(&mut log, records("value", 2, 1000));
    memory.inject(memory.operations(), Fault::Io);
    assert!(log.sync_now().is_err());
    drop(log);
    // The process restarts, and the machine does not.
    let mut log = try_open(&disk, recovery(false, 2)).expect("opens");
    append(&mut log, records("value", 2, 1000));
    log.sync_now().expect("syncs");
    memory.crash(Loss::Everything);
    assert_eq!(offsets(&try_open(&disk, recovery(false, 2)).expect("opens")), [0, 1, 2, 3, 4, 5]);
}

/// Offsets 0 to 17 in three segments: one has a bad batch, one is missing, and the last is too short.
fn damaged_everywhere(seed: u64) -> (MemoryDisk, Arc<dyn Disk>) {
    let ((memory, disk), dir) = (memory_disk(seed), Path::new(DIR));
    drop(filled(&disk, 9, &[6, 12]));
    overwrite(&disk, &file(dir, 0, ".log"), batch_bytes() + 70, |bytes| bytes[0] ^= 1);
    overwrite(&disk, &dir.join("leader-epoch-checkpoint"), 0, |bytes| bytes.fill(0));
    disk.remove(&file(dir, 6, ".log")).expect("removes");
    disk.open(&file(dir, 12, ".log")).and_then(|file| file.set_len(batch_bytes() + 9)).expect("truncates");
    memory.crash(Loss::Nothing);
    (memory, disk)
}

#[test]
fn a_repair_reuses_no_offset_and_can_be_repeated_after_a_power_loss_at_any_step() {
    let (memory, disk) = damaged_everywhere(0);
    let before = memory.operations();
    assert_eq!(repair(&disk, recovery(false, 18)).expect("repairs"), [(2, 4), (6, 12), (14, 18)]);
    assert_eq!(repair(&disk, recovery(false, 18)).expect("finds nothing"), []);
    for step in 0..=memory.operations() - before {
        let (memory, disk) = damaged_everywhere(step);
        memory.inject(memory.operations() + step, Fault::PowerLoss);
        let _ = repair(&disk, recovery(false, 18));
        memory.crash(Loss::Random);
        repair(&disk, recovery(false, 18)).expect("repairs");
        memory.crash(Loss::Everything);
        // Also without a checkpoint, which makes recovery look at every gap.
        for recovery_point in [18, 0] {
            let log = try_open(&disk, recovery(false, recovery_point)).expect("opens");
            assert_eq!((offsets(&log), log.reader().log_end()), (vec![0, 1, 4, 5, 12, 13], Offset(18)), "step {step}");
            assert_eq!(log.reader().epoch_of(Offset(4)), Some(EPOCH));
        }
    }
}

#[test]
fn a_log_is_not_created_over_records() {
    let (_, disk) = memory_disk(0);
    drop(filled(&disk, 1, &[]));
    assert!(Log::create(Arc::clone(&disk), Path::new(DIR), TOPIC_ID, config(), WallMillis(0)).is_err());
    assert_eq!(offsets(&try_open(&disk, Recovery::default()).expect("opens")), [0, 1]);
}

#[test]
fn syncfs_is_not_trusted_with_a_link_or_an_unknown_file_system() {
    let scratch = Scratch::new();
    std::os::unix::fs::symlink("elsewhere", scratch.path().join("t-0")).expect("links");
    for dir in [scratch.path(), Path::new("/proc/sys")] {
        assert!(!FileDisk.volume(dir).expect("opens").is_reliable(), "{}", dir.display());
    }
    assert!(FileDisk.list(scratch.path()).expect("lists")[0].is_dir);
}

fn set_modified(path: &Path, millis: i64) {
    let time = UNIX_EPOCH + Duration::from_millis(millis as u64);
    File::options().write(true).open(path).and_then(|file| file.set_modified(time)).expect("sets the time");
}

/// On a real disk: a closed segment with these timestamps, last modified on day 1, and an active one of day 100.
fn aged(scratch: &Scratch, config: &LogConfig, timestamps: &[i64]) -> Log {
    let dir = scratch.path().join("t-0");
    let mut log = create(&(Arc::new(FileDisk) as Arc<dyn Disk>), &dir, config.clone());
    let append_at = |log: &mut Log, timestamp: i64| {
        let batch = stream_log::CheckedBatch::trusted(records("value", 1, timestamp)).expect("is valid");
        log.append_one(now(0), EPOCH, batch, stream_log::AppendOrigin::Client).expect("appends");
    };
    timestamps.iter().for_each(|timestamp| append_at(&mut log, *timestamp));
    log.roll_now(WallMillis(0)).expect("rolls");
    append_at(&mut log, 100 * DAY);
    set_modified(&file(&dir, 0, ".log"), DAY);
    log.reader().set_high_watermark(EVERYTHING);
    log
}

fn weekly() -> LogConfig {
    LogConfig { segment_ms: i64::MAX, index_interval_bytes: 0, ..config() }
}

/// The number of segments that go on that day.
fn expire(log: &mut Log, day: i64) -> usize {
    let now = stream_types::Now {
        monotonic: stream_types::Monotonic::from_millis((day * DAY) as u64),
        wall: WallMillis(day * DAY),
    };
    let removal = log.expire(now, log.reader().high_watermark()).expect("expires");
    removal.run().expect("removes");
    removal.segment_count
}

#[test]
fn no_damage_to_a_time_index_expires_a_segment_early_or_keeps_it_for_ever() {
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    // The index has three entries of twelve bytes.
    let flips = (24..36).flat_map(|byte| [0x01, 0x80].map(|bit| (byte, bit, 36)));
    for (byte, bit, len) in flips.chain([(0, 0, 24), (0, 0, 12), (0, 0, 0)]) {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let end = aged(&scratch, &weekly(), &[DAY, 2 * DAY, 3 * DAY, 60 * DAY, 4 * DAY]).close().expect("closes");
        let mut index = std::fs::read(file(&dir, 0, ".timeindex")).expect("reads");
        assert_eq!(index.len(), 36);
        index[byte] ^= bit;
        std::fs::write(file(&dir, 0, ".timeindex"), &index[..len]).expect("writes");

        let mut log = open(&disk, &dir, weekly(), recovery(true, end.0));
        log.reader().set_high_watermark(end);
        assert_eq!(expire(&mut log, 66), 0, "byte {byte}, bit {bit}, {len} bytes");
        log.reader().verify_timestamps(Offset(5));
        assert_eq!(expire(&mut log, 68), 1, "byte {byte}, bit {bit}, {len} bytes");
    }
}

#[test]
fn a_segment_without_a_timestamp_ages_from_its_last_modification_also_through_compaction() {
    let scratch = Scratch::new();
    let mut log = aged(&scratch, &LogConfig { compact: true, ..weekly() }, &[-1, -1]);
    log.sync_now().expect("syncs");
    assert!(compact(&mut log, 0, 0).is_some());
    // The age of the active segment does not count.
    log.roll_now(WallMillis(9 * DAY)).expect("rolls");
    assert_eq!((expire(&mut log, 7), expire(&mut log, 9)), (0, 1));
}

#[test]
fn a_future_timestamp_holds_up_retention_and_is_reported() {
    let scratch = Scratch::new();
    let mut log = aged(&scratch, &weekly(), &[5000 * DAY]);
    let hold = |log: &Log, day: i64, limit: Offset| log.retention_hold(WallMillis(day * DAY), limit).expect("looks");
    assert_eq!((expire(&mut log, 7), hold(&log, 7, EVERYTHING)), (0, None));
    let timestamp = RetentionHold::Timestamp { timestamp: 5000 * DAY, end: Offset(1) };
    assert_eq!((expire(&mut log, 9), hold(&log, 9, EVERYTHING)), (0, Some(timestamp)));
    assert_eq!(hold(&log, 9, Offset(0)), Some(RetentionHold::AboveLimit));
    let local_retention = Some(LocalRetention { ms: Some(DAY), bytes: None });
    log.set_config(LogConfig { local_retention, ..weekly() });
    assert_eq!((expire(&mut log, 10), hold(&log, 10, EVERYTHING)), (0, Some(RetentionHold::NotUploaded)));
}

#[test]
fn a_followers_clock_deletes_only_below_its_leaders_start() {
    let scratch = Scratch::new();
    let mut log = aged(&scratch, &weekly(), &[DAY]);
    log.set_retention_role(stream_log::RetentionRole::Follower);
    assert_eq!(expire(&mut log, 200), 0);
    log.advance_log_start(Offset(1)).expect("advances");
    assert_eq!(expire(&mut log, 201), 1);
    log.advance_log_start(Offset(2)).expect("advances");
    assert_eq!((expire(&mut log, 202), log.reader().size().bytes), (1, 0));
}

#[test]
fn a_segment_that_grows_and_rolls_during_its_scrub_is_no_damage() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(0));
    let mut log = create(&disk, Path::new("t-0"), config());
    append(&mut log, records("first", 1, 1000));
    let [range] = &log.segments_to_scrub()[..] else { panic!("the log has one segment") };

    append(&mut log, records("second", 1, 1000));
    log.roll_now(WallMillis(1000)).expect("rolls");

    let damage = range.scrub(&log.reader(), |_| true);
    assert!(damage.is_none(), "{damage:?}");
}
