//! Compaction of transactional records and their markers.

use std::path::Path;
use std::sync::Arc;

use stream_codec::batch::Marker;
use stream_disk::Disk;
use stream_disk::memory::{Fault, Loss, MemoryDisk};
use stream_log::{Log, LogConfig, ReadBound};
use stream_types::{Offset, WallMillis};

use crate::support::compacted::*;
use crate::support::transactional::*;
use crate::support::*;

const DIR: &str = "data/t-0";

fn short_lived() -> LogConfig {
    LogConfig { delete_retention_ms: 10, producer_id_expiration_ms: 1, ..compacted(600) }
}

fn new_log(seed: u64) -> (MemoryDisk, Arc<dyn Disk>, Log) {
    let memory = MemoryDisk::new(seed);
    memory.create_dir(Path::new("data")).expect("creates");
    memory.sync_dir(Path::new("")).expect("syncs");
    let disk: Arc<dyn Disk> = Arc::new(memory.clone());
    let log = create(&disk, Path::new(DIR), short_lived());
    (memory, disk, log)
}

/// Compacts everything at `time`, after a new record of another key.
fn compact_all(log: &mut Log, first_dirty: &mut i64, time: i64) {
    append(log, records("other", 1, 1000));
    log.roll_now(WallMillis(time)).expect("rolls");
    commit(log);
    *first_dirty = compact(log, *first_dirty, time).expect("something is dirty").first_dirty.0;
}

fn markers(log: &Log) -> Vec<i64> {
    let batches = read_all(&log.reader(), Offset(0), 1 << 20, ReadBound::LogEnd);
    batches.iter().filter(|batch| Marker::of(batch).is_some()).map(|batch| batch.header().base_offset.0).collect()
}

fn has_txn_index(disk: &Arc<dyn Disk>) -> bool {
    disk.list(Path::new(DIR)).expect("lists").iter().any(|entry| entry.name.contains(".txnindex"))
}

#[test]
fn records_go_first_then_their_markers_and_index_entries() {
    let (_, disk, mut log) = new_log(0);
    append(&mut log, records("other", 1, 1000));
    for (value, is_commit) in [("superseded", true), ("last", true), ("aborted", false)] {
        write(&mut log, 7, "key", Some(value)).expect("appends");
        end(&mut log, 7, is_commit).expect("appends");
    }
    let mut first_dirty = 0;
    compact_all(&mut log, &mut first_dirty, 100);
    assert_eq!(latest(&log.reader())["key"], (3, Some("last".to_owned())), "an aborted record supersedes nothing");
    compact_all(&mut log, &mut first_dirty, 105);
    assert_eq!(markers(&log), [2, 4, 6], "delete.retention.ms has not passed");
    compact_all(&mut log, &mut first_dirty, 200);
    assert_eq!(markers(&log), [4, 6], "the producer's last batch is still there, though empty");
    assert!(has_txn_index(&disk));
    assert!(log.expire(now(200), Offset(0)).expect("expires").is_empty());
    [300, 400].into_iter().for_each(|time| compact_all(&mut log, &mut first_dirty, time));
    assert_eq!((markers(&log), has_txn_index(&disk)), (vec![4], false));
    assert_eq!(log.reader().aborted_between(Offset(0), Offset(100)).expect("readable"), []);
}

#[test]
fn the_marker_that_fences_a_producer_stays_until_the_producer_expires() {
    let (_, _, mut log) = new_log(0);
    append(&mut log, records("other", 1, 1000));
    (1..=2).for_each(|epoch| _ = append_marker(&mut log, marker(7, epoch, false, 0), true).expect("appends"));
    let mut first_dirty = 0;
    [100, 200, 300].into_iter().for_each(|time| compact_all(&mut log, &mut first_dirty, time));
    assert_eq!(markers(&log), [2]);
    assert!(log.expire(now(300), Offset(0)).expect("expires").is_empty());
    [400, 500].into_iter().for_each(|time| compact_all(&mut log, &mut first_dirty, time));
    assert_eq!(markers(&log), []);
}

#[test]
fn a_follower_gets_the_marker_of_its_records_or_copies_the_log_again() {
    let (_, _, mut leader) = new_log(0);
    let mut first_dirty = 0;
    append(&mut leader, records("other", 1, 1000));
    write(&mut leader, 7, "key", Some(&"large ".repeat(60))).expect("appends");
    end(&mut leader, 7, true).expect("appends");
    // A later tombstone comes and goes, so the horizon is above the marker before the follower begins.
    write(&mut leader, 8, "deleted", None).expect("appends");
    end(&mut leader, 8, true).expect("appends");
    [100, 200].into_iter().for_each(|time| compact_all(&mut leader, &mut first_dirty, time));
    let (_, _, mut follower) = new_log(1);
    replicate(&leader.reader(), &mut follower, Offset(2));
    assert!(leader.reader().tombstone_horizon() > Offset(2) && follower.reader().oldest_open_transaction().is_some());

    write(&mut leader, 9, "key", Some("new")).expect("appends");
    end(&mut leader, 9, true).expect("appends");
    assert!(leader.expire(now(200), Offset(0)).expect("expires").is_empty());
    compact_all(&mut leader, &mut first_dirty, 300);
    append(&mut leader, records("other", 1, 1000));
    leader.roll_now(WallMillis(400)).expect("rolls");
    commit(&mut leader);
    let mut plan = leader.plan_compaction(Offset(first_dirty)).expect("plans");
    plan.keep_tombstones_from(follower.reader().log_end());
    leader.apply_compaction(plan.run(WallMillis(400), KEY_BYTES, &mut |_| ()).expect("runs")).expect("applies");
    assert!(markers(&leader).contains(&2), "the follower is fetching");
    assert!(!follower.has_missed_tombstones(leader.reader().tombstone_horizon(), Offset(0)));

    compact_all(&mut leader, &mut first_dirty, 500);
    assert!(!markers(&leader).contains(&2), "the follower is offline");
    assert!(follower.has_missed_tombstones(leader.reader().tombstone_horizon(), Offset(0)));
}

#[test]
fn a_follower_that_has_the_removed_markers_continues() {
    let ((_, _, mut leader), (_, _, mut follower)) = (new_log(0), new_log(1));
    let mut first_dirty = 0;
    append(&mut leader, records("other", 1, 1000));
    for time in [100, 200, 300, 400] {
        replicate(&leader.reader(), &mut follower, leader.reader().log_end());
        write(&mut leader, 7, "key", Some("value")).expect("appends");
        end(&mut leader, 7, true).expect("appends");
        compact_all(&mut leader, &mut first_dirty, time);
    }
    // It is away during two passes, the second of which removes a marker that it has.
    let before = markers(&leader);
    compact_all(&mut leader, &mut first_dirty, 500);
    assert!(markers(&leader).len() < before.len());
    assert!(!follower.has_missed_tombstones(leader.reader().tombstone_horizon(), Offset(0)));
}

#[test]
fn compaction_at_random_points_matches_the_model_on_leader_and_new_follower() {
    for seed in 0..10 * seeds() {
        let (_, disk, mut log) = new_log(seed);
        let (mut workload, mut first_dirty) = (Workload::new(seed), Offset(0));
        for round in 0..20 {
            let (count, context) = (1 + workload.below(15), format!("seed {seed} round {round}"));
            workload.run(&mut log, count).expect("appends");
            commit(&mut log);
            if workload.below(3) == 0 {
                assert!(log.expire(now(100), Offset(0)).expect("expires").is_empty());
            }
            if let Some(plan) = log.plan_compaction(first_dirty) {
                let key_bytes = if workload.below(4) == 0 { 1 } else { KEY_BYTES };
                let replacement = plan.run(WallMillis(7 * round), key_bytes, &mut |_| ()).expect("runs");
                first_dirty = log.apply_compaction(replacement).expect("applies").expect("applied").first_dirty;
            }
            workload.check_compacted(&log.reader(), &context);
            if workload.below(3) == 0 {
                let end = log.close().expect("closes");
                // An old recovery point makes recovery read compacted segments.
                let point = workload.below(2 * end.0 as u64).min(end.0 as u64) as i64;
                log = open(&disk, Path::new(DIR), short_lived(), recovery(point == end.0, point));
                assert_eq!((log.cut_off(), log.reader().log_end()), (None, end), "{context}, opened at {point}");
                commit(&mut log);
                workload.check_compacted(&log.reader(), &format!("{context}, opened at {point}"));
            }
        }
        let (_, _, mut follower) = new_log(seed);
        replicate(&log.reader(), &mut follower, log.reader().log_end());
        commit(&mut follower);
        workload.check_compacted(&follower.reader(), &format!("seed {seed}, follower"));
    }
}

#[test]
fn power_loss_at_every_operation_of_a_compaction_keeps_every_outcome() {
    for (loss, again) in
        [(Loss::Everything, None), (Loss::Nothing, None), (Loss::Random, None), (Loss::Random, Some(5))]
    {
        for at in 0.. {
            let (memory, disk, mut log) = new_log(at);
            let mut workload = Workload::new(2);
            workload.run(&mut log, 25).expect("appends");
            commit(&mut log);
            let first_dirty = compact(&mut log, 0, 100).expect("something is dirty").first_dirty;
            workload.run(&mut log, 20).expect("appends");
            workload.abort_all(&mut log);
            commit(&mut log);
            let end = log.reader().log_end();
            memory.inject(memory.operations() + at, Fault::PowerLoss);
            let done = (|| {
                let replacement =
                    log.plan_compaction(first_dirty)?.run(WallMillis(200), KEY_BYTES, &mut |_| ()).ok()?;
                log.apply_compaction(replacement).ok()??;
                log.sync_now().ok()
            })();
            memory.crash(loss);
            if let Some(again) = again {
                memory.inject(memory.operations() + at % again, Fault::PowerLoss);
                let point = recovery(false, end.0);
                drop(Log::open(Arc::clone(&disk), Path::new(DIR), TOPIC_ID, short_lived(), point, WallMillis(0)));
                memory.crash(loss);
            }
            let mut log = open(&disk, Path::new(DIR), short_lived(), recovery(false, end.0));
            commit(&mut log);
            workload.check_compacted(&log.reader(), &format!("{loss:?} at {at}"));
            compact(&mut log, first_dirty.0, 300).expect("something is dirty");
            workload.check_compacted(&log.reader(), &format!("{loss:?} at {at}, compacted again"));
            if done.is_some() {
                break;
            }
        }
    }
}
