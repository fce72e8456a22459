//! What happens to a log while it is compacted: it is read, emptied, deleted and created again, and the power fails.

use std::path::Path;
use std::sync::Arc;

use stream_codec::batch::BatchBuilder;
use stream_codec::compression::Compression;
use stream_disk::Disk;
use stream_disk::file::FileDisk;
use stream_disk::memory::{Fault, Loss, MemoryDisk};
use stream_log::delete::{Cause, Mark};
use stream_log::{Log, LogConfig, ReadBound};
use stream_types::{Offset, WallMillis};

use crate::support::compacted::*;
use crate::support::*;

const DELETED: Mark = Mark::Deleted(Cause::Accepted);

#[test]
fn a_result_that_comes_too_late_changes_nothing() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let dir = scratch.path().join("t-0");
    let mut log = create(&disk, &dir, compacted(2000));
    fill(&mut log, 1, 100, 5);
    commit(&mut log);
    let plan = log.plan_compaction(Offset(0)).expect("plans");
    let replacement = plan.run(WallMillis(0), KEY_BYTES, &mut |_| ()).expect("runs");
    log.truncate_fully(Offset(7000), WallMillis(0)).expect("empties");
    assert_eq!(log.apply_compaction(replacement).expect("applies"), None);
    assert_eq!((log.reader().log_start(), log.reader().log_end()), (Offset(7000), Offset(7000)));
    log.close().expect("closes");
    let log = open(&disk, &dir, compacted(2000), recovery(false, 0));
    assert_eq!(log.reader().log_end(), Offset(7000));
}

#[test]
fn truncating_the_tail_during_a_compaction_loses_nothing() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(1));
    let mut log = create(&disk, Path::new("/t-0"), compacted(2000));
    fill(&mut log, 1, 100, 50);
    commit(&mut log);
    let (expected, end) = (latest(&log.reader()), log.reader().log_end());
    fill(&mut log, 2, 1, 50);
    let plan = log.plan_compaction(Offset(0)).expect("plans");
    let replacement = plan.run(WallMillis(0), KEY_BYTES, &mut |_| ()).expect("runs");
    log.truncate_to(end, WallMillis(0)).expect("truncates");
    assert_eq!(log.apply_compaction(replacement).expect("applies"), None);
    assert!(compact(&mut log, 0, 0).is_some(), "the next compaction succeeds");
    log.close().expect("closes");
    assert_eq!(latest(&open(&disk, Path::new("/t-0"), compacted(2000), recovery(false, 0)).reader()), expected);
}

#[test]
fn readers_go_on_while_segments_are_replaced() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let mut log = create(&disk, &scratch.path().join("t-0"), LogConfig { tail_cache_bytes_max: 0, ..compacted(2000) });
    let reader = log.reader();
    fill(&mut log, 1, 300, 30);
    commit(&mut log);
    let expected = latest(&reader);
    let stop = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let threads: Vec<_> = (0..2)
        .map(|_| {
            let (reader, stop, expected) = (Arc::clone(&reader), Arc::clone(&stop), expected.clone());
            std::thread::spawn(move || {
                let mut rounds = 0;
                // On a busy machine a reader may start only after the last compaction.
                while rounds == 0 || !stop.load(std::sync::atomic::Ordering::Relaxed) {
                    let found = latest(&reader);
                    expected.iter().for_each(|(key, last)| assert_eq!(found.get(key), Some(last)));
                    rounds += 1;
                }
                rounds
            })
        })
        .collect();
    for round in 0..30 {
        let plan = log.plan_compaction(Offset(0)).expect("plans");
        let replacement = plan.run(WallMillis(0), KEY_BYTES, &mut |_| ()).expect("runs");
        log.apply_compaction(replacement).expect("applies").expect("applied");
        let mut builder = BatchBuilder::new();
        builder.push(1000, Some(format!("new {round}").as_bytes()), Some(&[b'x'; 500]), &[]);
        append(&mut log, builder.build().expect("builds"));
        commit(&mut log);
    }
    stop.store(true, std::sync::atomic::Ordering::Relaxed);
    for thread in threads {
        assert!(thread.join().expect("no panic") > 0);
    }
}

#[test]
fn power_loss_at_every_operation_of_a_compaction_keeps_every_key() {
    let dir = Path::new("data/t-0");
    let plain = [Compression::None, Compression::Lz4];
    for seed in 0..seeds() {
        for loss in [Loss::Everything, Loss::Nothing, Loss::Random] {
            for again in [None, Some(4)] {
                let mut at = 0;
                loop {
                    let context = format!("seed {seed} {loss:?} at {at} again {again:?}");
                    let memory = MemoryDisk::new(seed * 31 + at);
                    let disk: Arc<dyn Disk> = Arc::new(memory.clone());
                    memory.create_dir(Path::new("data")).expect("creates");
                    memory.sync_dir(Path::new("")).expect("syncs");
                    let mut log = create(&disk, dir, compacted(900));
                    fill_with(&mut log, seed, 20, 8, &plain);
                    commit(&mut log);
                    let expected = latest(&log.reader());
                    let end = log.reader().log_end();
                    memory.inject(memory.operations() + at, Fault::PowerLoss);
                    let done = (|| {
                        let plan = log.plan_compaction(Offset(0))?;
                        let replacement = plan.run(WallMillis(5000), KEY_BYTES, &mut |_| ()).ok()?;
                        log.apply_compaction(replacement).ok()??;
                        log.sync_now().ok()
                    })();
                    memory.crash(loss);
                    if let Some(again) = again {
                        memory.inject(memory.operations() + again, Fault::PowerLoss);
                        let point = recovery(false, 0);
                        let _ = Log::open(Arc::clone(&disk), dir, TOPIC_ID, compacted(900), point, WallMillis(0));
                        memory.crash(loss);
                    }
                    // The recovery point checkpoint may be old: nothing may depend on it.
                    for point in [0, end.0] {
                        let log = open(&disk, dir, compacted(900), recovery(false, point));
                        assert_eq!(log.reader().log_end(), end, "{context}");
                        let found = latest(&log.reader());
                        assert_eq!(without_tombstones(&found), without_tombstones(&expected), "{context}");
                        assert_eq!(found, expected, "{context}");
                    }
                    let mut log = open(&disk, dir, compacted(900), recovery(false, 0));
                    fill_with(&mut log, seed + 1, 10, 8, &plain);
                    commit(&mut log);
                    let expected = latest(&log.reader());
                    compact(&mut log, 0, 5000).expect("compacts");
                    assert_eq!(latest(&log.reader()), expected, "{context}");
                    if done.is_some() {
                        break;
                    }
                    at += 1;
                }
                assert!(at > 15, "a compaction has operations to fail");
            }
        }
    }
}

/// What a compaction does in a directory is seen in that directory and not in the next one of its name.
#[test]
fn work_on_a_deleted_log_leaves_the_next_of_its_name_alone() {
    let disks: [Arc<dyn Disk>; 2] = [Arc::new(FileDisk), Arc::new(MemoryDisk::new(1))];
    let scratch = Scratch::new();
    for disk in disks {
        let dir = scratch.path().join("t-0");
        let expiring = LogConfig { retention_bytes: Some(3000), delete: true, ..compacted(1000) };
        let mut log = create(&disk, &dir, expiring);
        fill(&mut log, 1, 100, 20);
        commit(&mut log);
        let plan = log.plan_compaction(Offset(0)).expect("something to do");
        log.abandon_compaction();
        let removal = log.expire(now(0), log.reader().high_watermark()).expect("expires");
        assert!(removal.segment_count > 0);
        log.roll_now(WallMillis(0)).expect("rolls");
        let sync = log.take_sync().expect("names and epochs to sync");
        let reader = log.reader();
        log.close_idle();
        log.close_idle();
        log.retire(DELETED).expect("gives its name free");

        let mut next =
            Log::create(Arc::clone(&disk), &dir, stream_types::Uuid([8; 16]), compacted(1000), WallMillis(0))
                .expect("created");
        append(&mut next, records("new", 5, 0));
        next.sync_now().expect("syncs");
        let names = |disk: &Arc<dyn Disk>| {
            let mut names = disk.list(&dir).expect("lists");
            names.sort();
            names
        };
        let before = names(&disk);
        let epochs = disk.read(&dir.join("leader-epoch-checkpoint"), 1000).ok();
        assert!(removal.run().is_ok() && sync.run().is_ok());
        // The segments that it was to read are closed, and can no longer be opened.
        plan.run(WallMillis(0), KEY_BYTES, &mut |_| ()).expect_err("the log is deleted");
        assert_eq!(names(&disk), before);
        assert_eq!(disk.read(&dir.join("leader-epoch-checkpoint"), 1000).ok(), epochs);
        let read = reader.read(reader.log_start(), 1000, ReadBound::LogEnd, true);
        assert!(matches!(read, Err(stream_log::ReadError::Deleted)), "{read:?}");
        drop(next);
        let found = Log::open(
            Arc::clone(&disk),
            &dir,
            stream_types::Uuid([8; 16]),
            compacted(1000),
            recovery(false, 5),
            WallMillis(0),
        );
        assert_eq!(values(&found.expect("opens").reader(), 0).len(), 5);
    }
}

/// f9cd4f0 could leave a compacted segment of a deleted topic in the directory of the next one of its name.
#[test]
fn a_compacted_segment_of_another_topic_is_not_believed() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    for segment_bytes_max in [1000, 1 << 20] {
        let old = scratch.path().join(format!("old-{segment_bytes_max}"));
        let mut log = create(&disk, &old, compacted(1000));
        for number in 0..20 {
            append(&mut log, records(&format!("old{number}"), 1, number));
        }
        commit(&mut log);
        let plan = log.plan_compaction(Offset(0)).expect("something to do");
        let _unfinished = plan.run(WallMillis(0), KEY_BYTES, &mut |_| ()).expect("runs");
        let dir = scratch.path().join(format!("new-{segment_bytes_max}"));
        let mut log = create(&disk, &dir, compacted(segment_bytes_max));
        for number in 0..40 {
            append(&mut log, records(&format!("new{number}"), 1, 5000 + number));
        }
        let expected = values(&log.reader(), 0);
        log.close().expect("closes");
        for entry in disk.list(&old).expect("lists").iter().filter(|entry| entry.name.ends_with(".swap")) {
            std::fs::copy(old.join(&entry.name), dir.join(&entry.name)).expect("copies");
        }
        let log = open(&disk, &dir, compacted(segment_bytes_max), recovery(true, 40));
        assert_eq!(values(&log.reader(), 0), expected);
        assert!(!disk.list(&dir).expect("lists").iter().any(|entry| entry.name.ends_with(".swap")));
    }
}
