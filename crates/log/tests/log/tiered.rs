//! A log with a remote part: local retention, restarts, truncation, moves, and power loss at every operation of the disk.

use std::path::Path;
use std::sync::Arc;

use stream_disk::Disk;
use stream_disk::memory::{Fault, Loss, MemoryDisk};
use stream_log::{
    AppendOrigin, DirHealth, EpochStart, LocalRetention, Log, LogConfig, LogCopy, LogError, LogState, ReadBound,
    ReadError, Recovery, RemoteRange, RepairPlan, TransactionFate,
};
use stream_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

use crate::support::transactional::{Workload, consume, end, replicate, write};
use crate::support::*;

const DIR: &str = "data/t-0";
/// When every record is past local retention, and none past total retention.
const LATER: i64 = 10_000;
const LOSSES: [Loss; 3] = [Loss::Nothing, Loss::Random, Loss::Everything];

fn tiered() -> LogConfig {
    let local_retention = Some(LocalRetention { ms: Some(1000), bytes: None });
    LogConfig { segment_bytes_max: 700, local_retention, ..config() }
}

fn new_disk(seed: u64) -> (MemoryDisk, Arc<dyn Disk>) {
    let memory = MemoryDisk::new(seed);
    memory.create_dir(Path::new("data")).expect("creates");
    memory.sync_dir(Path::new("")).expect("syncs");
    (memory.clone(), Arc::new(memory))
}

/// 150 committed records in 8 epochs and 6 segments of 25. Producer 1 wrote only the first batch.
fn unsynced(disk: &Arc<dyn Disk>, config: LogConfig) -> Log {
    let mut log = create(disk, Path::new(DIR), config);
    for number in 0..30 {
        if number % 5 == 0 {
            log.roll_now(WallMillis(0)).expect("rolls");
        }
        let batch = if number == 0 { produced(1, 0, 0, 5) } else { produced(2, 0, 5 * (number - 1), 5) };
        log.append_one(now(0), LeaderEpoch(number / 4), checked(batch), AppendOrigin::Client).expect("appends");
    }
    log.reader().set_high_watermark(Offset(150));
    assert_eq!(log.reader().size().segment_count, 6);
    log
}

fn filled(disk: &Arc<dyn Disk>, config: LogConfig) -> Log {
    let mut log = unsynced(disk, config);
    log.sync_now().expect("syncs");
    log
}

fn commit(log: &Log, start: i64, end: i64) {
    let last_epoch = log.reader().epoch_of(Offset(end - 1)).expect("an epoch");
    log.reader().set_remote(Some(RemoteRange { start: Offset(start), end: Offset(end), last_epoch }));
}

fn expire(log: &mut Log) -> (i64, i64) {
    let reader = log.reader();
    log.expire(now(LATER), reader.high_watermark()).expect("expires").run().expect("removes");
    starts(log)
}

/// The log start and the local start.
fn starts(log: &Log) -> (i64, i64) {
    (log.reader().log_start().0, log.reader().local_start().0)
}

/// A log of which the offsets below 75 are only remote.
fn half_remote(disk: &Arc<dyn Disk>) -> Log {
    let mut log = filled(disk, tiered());
    commit(&log, 0, 75);
    assert_eq!(expire(&mut log), (0, 75));
    log.sync_now().expect("syncs");
    log
}

fn first_producers_next(log: &Log) -> Option<Sequence> {
    log.reader().next_sequence(ProducerId(1), ProducerEpoch(0))
}

#[test]
fn only_committed_uploads_are_deleted_and_the_log_start_stays() {
    let mut log = filled(&new_disk(1).1, LogConfig { retention_ms: Some(1), ..tiered() });
    let (reader, epochs) = (log.reader(), log.reader().epochs());
    assert_eq!(expire(&mut log), (0, 0), "the metadata is not known");
    reader.set_remote(None);
    assert_eq!(expire(&mut log), (0, 0), "nothing is uploaded");
    commit(&log, 0, 60);
    assert_eq!(expire(&mut log), (0, 50), "another replica's segment ended within this one's");
    assert_eq!(reader.epochs(), epochs);
    let read = |offset| reader.read(Offset(offset), 1000, ReadBound::HighWatermark, true);
    assert!(matches!(read(0), Err(ReadError::Tiered { local_start: Offset(50), .. })));
    assert!(matches!(read(49), Err(ReadError::Tiered { .. })));
    assert_eq!(values(&reader, 50).len(), 100);
}

#[test]
fn local_retention_by_size_keeps_that_many_bytes() {
    let size = filled(&new_disk(1).1, tiered()).reader().bytes_from(Offset(100));
    let local_retention = Some(LocalRetention { ms: None, bytes: Some(size) });
    let mut log = filled(&new_disk(1).1, LogConfig { local_retention, ..tiered() });
    commit(&log, 0, 125);
    assert_eq!(expire(&mut log), (0, 100));
}

#[test]
fn a_range_of_another_history_deletes_nothing() {
    let mut log = filled(&new_disk(1).1, tiered());
    for (end, last_epoch) in [(100, 2), (200, 7)] {
        let range = RemoteRange { start: Offset(0), end: Offset(end), last_epoch: LeaderEpoch(last_epoch) };
        log.reader().set_remote(Some(range));
        assert_eq!(expire(&mut log), (0, 0), "{range:?}");
    }
}

#[test]
fn segments_stay_until_the_state_after_them_is_durable() {
    let mut log = unsynced(&new_disk(1).1, tiered());
    commit(&log, 0, 75);
    assert_eq!(expire(&mut log), (0, 0));
    log.sync_now().expect("syncs");
    assert_eq!(expire(&mut log), (0, 75));
}

#[test]
fn an_idle_active_segment_is_closed_once_uploads_have_caught_up() {
    let (_, disk) = new_disk(1);
    let mut log = filled(&disk, tiered());
    let ends = |log: &Log, from| -> Vec<i64> {
        log.reader().closed_segments(Offset(from)).expect("lists").iter().map(|segment| segment.end.0).collect()
    };
    assert!(!log.roll_if_due(WallMillis(LATER)).expect("looks"));
    assert_eq!(ends(&log, 60), [75, 100, 125]);
    commit(&log, 0, 125);
    assert!(!log.roll_if_due(WallMillis(1500)).expect("looks"));
    assert!(log.roll_if_due(WallMillis(LATER)).expect("rolls"));
    assert_eq!(ends(&log, 125), [150]);
    commit(&log, 0, 150);
    log.sync_now().expect("syncs");
    assert_eq!(expire(&mut log), (0, 150));
    let epochs = log.reader().epochs();
    log.close().expect("closes");
    for clean in [true, false] {
        let log = open(&disk, Path::new(DIR), tiered(), recovery(clean, 150));
        assert_eq!((starts(&log), log.reader().high_watermark()), ((0, 150), Offset(150)));
        assert_eq!((log.reader().epochs(), first_producers_next(&log)), (epochs.clone(), Some(Sequence(5))));
    }
}

#[test]
fn the_log_start_follows_remote_retention_delete_records_and_disabling() {
    let (_, disk) = new_disk(1);
    let mut log = half_remote(&disk);
    commit(&log, 25, 75);
    assert_eq!(starts(&log), (25, 75));
    log.advance_log_start(Offset(42)).expect("deletes");
    assert_eq!(expire(&mut log), (42, 75));
    assert_eq!(log.reader().epochs()[0], EpochStart { epoch: LeaderEpoch(2), start_offset: Offset(42) });
    let read = log.reader().read(Offset(41), 1000, ReadBound::HighWatermark, true);
    assert!(matches!(read, Err(ReadError::OffsetOutOfRange { .. })));
    log.close().expect("closes");
    let mut log = open(&disk, Path::new(DIR), config(), Recovery { log_start: Offset(42), ..recovery(true, 150) });
    log.reader().set_high_watermark(Offset(150));
    log.set_config(LogConfig { retention_ms: Some(1), ..config() });
    assert_eq!(expire(&mut log), (42, 75), "old metadata may not know that the topic is tiered");
    log.reader().set_remote(None);
    assert_eq!(starts(&log), (75, 75));
    assert_eq!(expire(&mut log), (150, 150));
    log.close().expect("closes");
    assert_eq!(starts(&open(&disk, Path::new(DIR), config(), recovery(true, 150))), (150, 150));
}

#[test]
fn without_uploads_total_retention_waits_until_the_remote_records_are_gone() {
    let mut log = filled(&new_disk(1).1, LogConfig { retention_ms: Some(1000), local_retention: None, ..tiered() });
    commit(&log, 0, 50);
    assert_eq!(expire(&mut log), (0, 50));
    commit(&log, 50, 50);
    assert_eq!(expire(&mut log), (150, 150));
}

#[test]
fn a_start_from_before_tiering_outlives_an_old_checkpoint() {
    let (memory, disk) = new_disk(1);
    let mut log = filled(&disk, LogConfig { retention_ms: Some(1000), local_retention: None, ..tiered() });
    log.expire(now(LATER), Offset(25)).expect("expires").run().expect("removes");
    log.set_config(tiered());
    commit(&log, 25, 75);
    assert_eq!(expire(&mut log), (25, 75));
    memory.crash(Loss::Everything);
    assert_eq!(starts(&open(&disk, Path::new(DIR), tiered(), recovery(false, 0))), (25, 75));
}

#[test]
fn truncation_keeps_the_remote_part_or_restarts_at_the_log_start() {
    let (memory, disk) = new_disk(1);
    let mut log = half_remote(&disk);
    log.truncate_to(Offset(75), WallMillis(0)).expect("truncates");
    memory.crash(Loss::Everything);
    let mut log = open(&disk, Path::new(DIR), tiered(), recovery(false, 0));
    assert_eq!((starts(&log), log.reader().log_end()), ((0, 75), Offset(75)));
    assert_eq!((log.reader().latest_epoch(), first_producers_next(&log)), (Some(LeaderEpoch(3)), Some(Sequence(5))));
    assert_eq!(log.truncate_to(Offset(70), WallMillis(0)).expect("truncates"), Offset(0));
    assert_eq!((starts(&log), log.reader().latest_epoch(), first_producers_next(&log)), ((0, 0), None, None));
    log.truncate_fully(Offset(200), WallMillis(0)).expect("restarts");
    memory.crash(Loss::Everything);
    assert_eq!(starts(&open(&disk, Path::new(DIR), tiered(), recovery(false, 0))), (200, 200));
}

#[test]
fn a_moved_log_keeps_its_remote_part() {
    let (memory, disk) = new_disk(1);
    let mut log = half_remote(&disk);
    let mut copy = LogCopy::begin(&disk, "data/copy".into(), Arc::default()).expect("begins");
    copy.complete(&log).expect("copies");
    log.go_on_in(&copy, Path::new("data/u-0"), &Arc::new(DirHealth::new(|| ()))).expect("moves");
    memory.crash(Loss::Everything);
    let moved = open(&disk, Path::new("data/u-0"), tiered(), recovery(false, 0));
    assert_eq!((starts(&moved), moved.reader().epochs()), ((0, 75), log.reader().epochs()));
    assert_eq!(first_producers_next(&moved), Some(Sequence(5)));
}

/// Loses power at each operation of `work` in turn, until it completes, and passes the recovered log to `check`.
fn crash_everywhere(
    prepare: impl Fn(&Arc<dyn Disk>) -> Log,
    work: impl Fn(&mut Log) -> Option<()>,
    check: impl Fn(Log, bool, &str),
) {
    for (seed, loss) in (0..seeds() * 3).flat_map(|seed| LOSSES.map(|loss| (seed, loss))) {
        for at in 0.. {
            let (memory, disk) = new_disk(seed * 1000 + at);
            let mut log = prepare(&disk);
            memory.inject(memory.operations() + at, Fault::PowerLoss);
            let is_done = work(&mut log).is_some();
            memory.crash(loss);
            let recovered = open(&disk, Path::new(DIR), tiered(), recovery(false, 0));
            check(recovered, is_done, &format!("seed {seed} {loss:?} at {at}"));
            if is_done {
                assert!(at > 10);
                break;
            }
        }
    }
}

#[test]
fn power_loss_during_local_retention_keeps_the_log_start_epochs_and_producers() {
    let intact = filled(&new_disk(1).1, tiered()).reader();
    let work = |log: &mut Log| {
        commit(log, 0, 100);
        log.expire(now(LATER), Offset(150)).ok()?.run().ok()
    };
    let check = |log: Log, is_done: bool, context: &str| {
        let (log_start, local_start) = starts(&log);
        assert!(log_start == 0 && (local_start == 100 || !is_done), "{context}: {log_start}, {local_start}");
        assert_eq!(values(&log.reader(), local_start), values(&intact, local_start), "{context}");
        assert_eq!(log.reader().epochs(), intact.epochs(), "{context}");
        assert_eq!(first_producers_next(&log), Some(Sequence(5)), "{context}");
    };
    crash_everywhere(|disk| filled(disk, tiered()), work, check);
}

#[test]
fn power_loss_while_a_follower_restarts_leaves_a_prefix_or_the_whole_state() {
    let leader = filled(&new_disk(1).1, tiered()).reader();
    let state = leader.state_at(Offset(100), WallMillis(0)).expect("has the state");
    let prepare = |disk: &Arc<dyn Disk>| {
        let mut log = create(disk, Path::new(DIR), tiered());
        replicate(&leader, &mut log, Offset(40));
        log.sync_now().expect("syncs");
        log
    };
    let work = |log: &mut Log| log.reset_tiered(Offset(0), &state, WallMillis(0), |_| Ok(())).ok();
    let check = |mut log: Log, is_done: bool, context: &str| {
        let end = log.reader().log_end().0;
        assert_eq!(starts(&log), (0, if end == 100 { 100 } else { 0 }), "{context}");
        assert!(end == 100 || (end < 60 && !is_done), "{context}: ends at {end}");
        replicate(&leader, &mut log, Offset(150));
        assert_eq!(log.reader().epochs(), leader.epochs(), "{context}");
        assert_eq!(first_producers_next(&log), Some(Sequence(5)), "{context}");
    };
    crash_everywhere(prepare, work, check);
}

#[test]
fn a_full_disk_refuses_a_truncation_or_a_reset_as_a_whole() {
    type Change<'a> = &'a dyn Fn(&mut Log, &dyn Fn(Offset) -> Result<(), LogError>) -> Result<(), LogError>;
    let leader = filled(&new_disk(1).1, tiered()).reader();
    let state = leader.state_at(Offset(100), WallMillis(0)).expect("has the state");
    let changes: [(Change<'_>, i64); 3] = [
        (&|log, hook| log.truncate_diverged(Offset(20), Offset(0), WallMillis(0), hook), 20),
        (&|log, hook| log.reset(Offset(70), None, WallMillis(0), hook), 70),
        (&|log, hook| log.reset_tiered(Offset(0), &state, WallMillis(0), hook), 100),
    ];
    for (change, end) in changes {
        let (memory, disk) = new_disk(1);
        let mut log = create(&disk, Path::new(DIR), tiered());
        replicate(&leader, &mut log, Offset(40));
        log.follow_tombstone_horizon(Offset(60)).expect("stores a horizon that a truncation lowers");
        log.sync_now().expect("syncs");
        let names = || Vec::from_iter(disk.list(Path::new(DIR)).expect("lists").into_iter().map(|entry| entry.name));
        let before = (values(&log.reader(), 0), log.reader().epochs(), names());

        memory.set_capacity(Some(0));
        assert!(change(&mut log, &|_| Ok(())).is_err_and(|error| error.is_no_space()), "to {end}");
        assert_eq!((values(&log.reader(), 0), log.reader().epochs(), names()), before, "to {end}");

        // The disk fills up just before the first removal.
        memory.set_capacity(None);
        let fill = |_| {
            memory.set_capacity(Some(0));
            Ok(())
        };
        change(&mut log, &fill).expect("needs no more space");
        assert_eq!(log.reader().log_end(), Offset(end));
        assert!(!names().iter().any(|name| name.ends_with(".tmp")), "{:?}", names());
    }
}

#[test]
fn a_log_that_begins_at_a_remote_segments_end_has_the_leaders_transactions() {
    for seed in 0..seeds() * 10 {
        let mut workload = Workload::new(seed);
        let mut leader = create(&new_disk(seed).1, Path::new(DIR), tiered());
        workload.run(&mut leader, 60).expect("appends");
        workload.abort_all(&mut leader);
        let (leader, end) = (leader.reader(), leader.reader().log_end());
        leader.set_high_watermark(end);
        for segment in leader.closed_segments(Offset(0)).expect("lists") {
            let state = leader.state_at(segment.end, WallMillis(0)).expect("has the state");
            let disk = new_disk(seed).1;
            let log = Log::create_tiered(disk, Path::new(DIR), TOPIC_ID, tiered(), Offset(0), &state, WallMillis(0));
            let mut log = log.expect("creates");
            replicate(&leader, &mut log, end);
            log.reader().set_high_watermark(end);
            let mut expected = workload.committed(end).1;
            expected.retain(|record| record.0 >= segment.end.0);
            assert_eq!(consume(&log.reader(), segment.end, 400), expected, "seed {seed}, from {}", segment.end);
        }
    }
}

#[test]
fn only_an_empty_log_resumes_after_the_remote_records() {
    let range = RemoteRange { start: Offset(20), end: Offset(200), last_epoch: LeaderEpoch(2) };
    let mut log = filled(&new_disk(1).1, tiered());
    log.reader().set_remote(Some(range));
    log.resume_after_remote().expect("does nothing");
    assert_eq!(log.reader().log_end(), Offset(150));
    let (memory, disk) = new_disk(1);
    let mut log = create(&disk, Path::new(DIR), tiered());
    let under_way = log.take_sync().expect("a new log has to be synced");
    log.reader().set_remote(Some(range));
    log.resume_after_remote().expect("resumes");
    under_way.run().expect("syncs");
    assert_eq!((starts(&log), append(&mut log, records("a", 1, 0)).first_offset), ((20, 200), Offset(200)));
    memory.crash(Loss::Nothing);
    let reader = open(&disk, Path::new(DIR), tiered(), recovery(false, 0)).reader();
    reader.set_remote(Some(range));
    assert_eq!((reader.log_start(), reader.epoch_of(Offset(199))), (Offset(20), Some(LeaderEpoch(2))));
}

#[test]
fn an_invalid_state_changes_nothing() {
    let mut log = half_remote(&new_disk(1).1);
    let good = log.reader().state_at(Offset(100), WallMillis(0)).expect("has the state");
    let invalid = [
        LogState { offset: Offset(-1), ..good.clone() },
        LogState { offset: Offset(i64::MAX), ..good.clone() },
        LogState { offset: Offset(10), ..good.clone() },
        LogState { epochs: good.epochs.iter().rev().copied().collect(), ..good.clone() },
        LogState { producers: good.producers.slice(..20), ..good.clone() },
    ];
    for state in invalid {
        let result = log.reset_tiered(Offset(0), &state, WallMillis(0), |_| Ok(()));
        assert!(matches!(result, Err(LogError::Malformed { .. })), "{state:?}");
        assert_eq!(values(&log.reader(), 75).len(), 75);
    }
}

#[test]
fn compaction_leaves_the_segment_of_an_offset_and_all_later_ones() {
    let mut log = filled(&new_disk(1).1, LogConfig { compact: true, local_retention: None, ..tiered() });
    let bytes_below = |log: &Log, end| log.reader().size().bytes - log.reader().bytes_from(Offset(end));
    for (offset, end) in [(0, 0), (24, 0), (25, 25), (124, 100), (125, 125), (150, 125)] {
        let mut plan = log.plan_compaction(Offset(0)).expect("has closed segments");
        assert_eq!((plan.leave_from(Offset(offset)), plan.dirty_bytes), (end > 0, bytes_below(&log, end)), "{offset}");
        log.abandon_compaction();
    }
}

#[test]
fn a_lost_segment_that_was_uploaded_stays_no_hole_when_the_tier_deletes_it() {
    let expired = RemoteRange { start: Offset(100), end: Offset(100), last_epoch: LeaderEpoch::NONE };
    for later in [Some(expired), None] {
        let disk = new_disk(0).1;
        let log = half_remote(&disk);
        let recovery = Recovery { extent: Some(log.reader().extent()), ..recovery(true, 150) };
        drop(log);
        disk.remove(&Path::new(DIR).join("00000000000000000075.log")).expect("removes");

        let log = open(&disk, Path::new(DIR), tiered(), recovery);
        commit(&log, 0, 75);
        assert_eq!(log.reader().missing_offsets(), Some(Offset(75)..Offset(100)));
        commit(&log, 0, 100);
        log.reader().set_remote(later);
        assert_eq!((log.reader().missing_offsets(), starts(&log)), (None, (100, 100)));
    }
}

/// A transaction begins in the tier. Its marker is damaged, in the second of three local segments.
fn with_damaged_marker_of_tiered_transaction(disk: &Arc<dyn Disk>, lost_snapshots: &[i64]) -> RepairPlan {
    let mut log = create(disk, Path::new(DIR), tiered());
    write(&mut log, 1, "aborted", Some("value")).expect("writes");
    for offset in 1..4 {
        log.roll_now(WallMillis(0)).expect("rolls");
        match offset {
            2 => drop(end(&mut log, 1, true).expect("commits")),
            _ => drop(append(&mut log, records("plain", 1, 0))),
        }
    }
    log.sync_now().expect("syncs");
    log.reader().set_high_watermark(Offset(4));
    commit(&log, 0, 1);
    assert_eq!(expire(&mut log), (0, 1));
    log.sync_now().expect("syncs");
    drop(log);

    let path = |offset: i64, suffix| Path::new(DIR).join(format!("{offset:020}.{suffix}"));
    lost_snapshots.iter().for_each(|offset| disk.remove(&path(*offset, "snapshot")).expect("removes"));
    disk.open(&path(2, "log")).and_then(|file| file.write_at(&[0; 78], 0)).expect("writes");
    RepairPlan::of(Arc::clone(disk), Path::new(DIR), recovery(true, 4)).expect("reads")
}

#[test]
fn an_offline_repair_finds_a_tiered_transaction_in_any_snapshot_before_the_loss() {
    let plan = with_damaged_marker_of_tiered_transaction(&new_disk(0).1, &[1]);
    let lost: Vec<_> = plan.losses[0].transactions.iter().map(|it| (it.transaction.first_offset, it.fate)).collect();
    assert_eq!(lost, [(Offset(0), TransactionFate::Aborted)]);
    assert_eq!(plan.run(TOPIC_ID, &(Offset(0)..Offset(1))).expect("repairs").awaiting_tier, []);
}

#[test]
fn an_offline_repair_leaves_a_loss_to_the_broker_without_such_a_snapshot() {
    let plan = with_damaged_marker_of_tiered_transaction(&new_disk(0).1, &[1, 2]);
    let repaired = plan.run(TOPIC_ID, &(Offset(0)..Offset(1))).expect("repairs");
    assert_eq!(repaired.awaiting_tier.first(), Some(&(Offset(2)..Offset(3))));
}

/// The next leader may not know of the deletions, and a new replica takes the epochs of its tiered records from this state.
#[test]
fn an_uploaded_state_keeps_the_epochs_of_deleted_records_that_the_tier_has() {
    let mut log = half_remote(&new_disk(1).1);
    let epochs = |log: &Log| log.reader().state_at(Offset(100), WallMillis(0)).expect("has the state").epochs;
    let before = epochs(&log);

    for start in [25, 45] {
        log.advance_log_start(Offset(start)).expect("is below the high watermark");

        assert_eq!(log.reader().epochs()[0].start_offset, Offset(start));
        assert_eq!(epochs(&log), before, "from {start}");
    }
}
