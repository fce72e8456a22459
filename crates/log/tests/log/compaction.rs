//! Compaction keeps the last value of each key, at its offset.

use std::sync::Arc;

use stream_codec::batch::BatchBuilder;
use stream_disk::Disk;
use stream_disk::file::FileDisk;
use stream_log::{AppendOrigin, Log, LogConfig, ReadBound};
use stream_types::{Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

use crate::support::compacted::*;
use crate::support::*;

#[test]
fn the_last_value_of_each_key_stays_at_its_offset() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    for seed in 0..10 {
        let dir = scratch.path().join(format!("t-{seed}"));
        let mut log = create(&disk, &dir, compacted(2000));
        let reader = log.reader();
        let mut first_dirty = 0;
        for round in 0..4 {
            fill(&mut log, seed * 10 + round, 60, 20);
            commit(&mut log);
            let expected = latest(&reader);
            let end = reader.log_end();
            let segments = reader.size().segment_count;
            let done = compact(&mut log, first_dirty, 5000).expect("something to do");
            assert!(done.bytes_after < done.bytes_before, "{done:?}");
            assert!(reader.size().segment_count <= segments);
            assert_eq!(latest(&reader), expected, "seed {seed} round {round}");
            assert_eq!(reader.log_end(), end);
            first_dirty = done.first_dirty.0;
            for offset in 0..end.0 {
                let read = reader.read_batches(Offset(offset), 1, ReadBound::LogEnd).expect("reads");
                assert!(read.first().is_some_and(|batch| batch.header().last_offset().0 >= offset), "{offset}");
            }
            assert!(compact(&mut log, first_dirty, 5000).is_none(), "nothing is dirty");
        }
        let expected = latest(&reader);
        let end = log.close().expect("closes");
        for clean in [true, false] {
            let log = open(&disk, &dir, compacted(2000), recovery(clean, if clean { end.0 } else { 0 }));
            assert_eq!(log.reader().log_end(), end, "clean: {clean}");
            assert_eq!(latest(&log.reader()), expected, "clean: {clean}");
        }
    }
}

#[test]
fn a_million_commits_of_ten_keys_leave_less_than_two_segments() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let mut log = create(&disk, &scratch.path().join("t-0"), compacted(1 << 20));
    let mut first_dirty = Offset(0);
    for round in 0..1000 {
        let mut builder = BatchBuilder::new();
        for number in 0..1000 {
            let key = format!("group-topic-{}", number % 10);
            builder.push(1000, Some(key.as_bytes()), Some(format!("{round}-{number}").as_bytes()), &[]);
        }
        let batch = stream_log::CheckedBatch::trusted(builder.build().expect("builds")).expect("valid");
        log.append_one(now(0), EPOCH, batch, AppendOrigin::Coordinator).expect("appends");
        if round % 100 == 99 {
            commit(&mut log);
            first_dirty = compact(&mut log, first_dirty.0, 0).expect("something to do").first_dirty;
        }
    }
    let size = log.reader().size();
    assert!(size.bytes < 2 << 20, "{size:?}");
    assert!(record_count(&log.reader()) < 60_000, "what a restart replays");
    assert_eq!(latest(&log.reader()).len(), 10);
}

#[test]
fn tombstones_stay_for_a_while_and_then_go() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let config = LogConfig { delete_retention_ms: 10_000, ..compacted(2000) };
    let mut log = create(&disk, &scratch.path().join("t-0"), config);
    let reader = log.reader();
    let put = |log: &mut Log, key: &str, value: Option<&str>| {
        let mut builder = BatchBuilder::new();
        builder.push(1000, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
        builder.push(1007, Some(format!("other {key}").as_bytes()), Some(b"other"), &[]);
        append(log, builder.build().expect("builds"));
    };
    put(&mut log, "a", Some("1"));
    put(&mut log, "b", Some("1"));
    put(&mut log, "a", None);
    log.roll_now(WallMillis(0)).expect("rolls");
    commit(&mut log);
    let done = compact(&mut log, 0, 50_000).expect("compacts");
    assert_eq!(latest(&reader).get("a"), Some(&(4, None)), "young");
    let timestamps: Vec<i64> = read_all(&reader, Offset(0), 1 << 20, ReadBound::LogEnd)
        .iter()
        .flat_map(|batch| {
            batch.records(1 << 20).expect("opens").map(|record| batch.timestamp_of(&record.expect("valid")))
        })
        .collect();
    assert_eq!(timestamps, [1000, 1007, 1000, 1007], "timestamps stay though the base is the time to go");
    put(&mut log, "c", Some("1"));
    log.roll_now(WallMillis(0)).expect("rolls");
    commit(&mut log);
    let done = compact(&mut log, done.first_dirty.0, 60_000).expect("compacts");
    assert!(latest(&reader).contains_key("a"), "not older than the horizon");
    put(&mut log, "c", Some("2"));
    log.roll_now(WallMillis(0)).expect("rolls");
    commit(&mut log);
    compact(&mut log, done.first_dirty.0, 60_001).expect("compacts");
    assert!(!latest(&reader).contains_key("a"));
    assert_eq!(latest(&reader).get("other a"), Some(&(5, Some("other".to_owned()))));
}

#[test]
fn sequence_numbers_survive_the_loss_of_all_records() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let dir = scratch.path().join("t-0");
    let mut log = create(&disk, &dir, compacted(2000));
    let batch = |id: i64, sequence: i32| {
        let mut builder = BatchBuilder::new().producer(ProducerId(id), ProducerEpoch(0), Sequence(sequence));
        builder.push(1000, Some(b"k"), Some(b"v"), &[]);
        builder.build().expect("builds")
    };
    for sequence in 0..3 {
        append(&mut log, batch(1, sequence));
    }
    for sequence in 0..3 {
        append(&mut log, batch(2, sequence));
    }
    log.roll_now(WallMillis(0)).expect("rolls");
    append(&mut log, batch(3, 0));
    log.roll_now(WallMillis(0)).expect("rolls");
    commit(&mut log);
    compact(&mut log, 0, 0).expect("compacts");
    let counts: Vec<_> = read_all(&log.reader(), Offset(0), 1 << 20, ReadBound::LogEnd)
        .iter()
        .map(|batch| (batch.header().base_offset.0, batch.header().record_count))
        .collect();
    assert_eq!(counts, [(0, 0), (2, 0), (5, 0), (6, 1)], "the first batch marks its leader epoch");
    log.close().expect("closes");
    std::fs::read_dir(&dir).expect("lists").map(|entry| entry.expect("entry").path()).for_each(|path| {
        if path.extension().is_some_and(|extension| extension == "snapshot") {
            std::fs::remove_file(path).expect("removes");
        }
    });
    let mut log = open(&disk, &dir, compacted(2000), recovery(false, 0));
    assert!(append(&mut log, batch(1, 2)).is_duplicate);
    assert_eq!(append(&mut log, batch(1, 3)).first_offset, Offset(7));
}

#[test]
fn the_memory_for_keys_is_accounted_for_while_it_grows() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    // Each segment keeps its files open, and a process may have only 1,024 descriptors.
    let mut log = create(&disk, &scratch.path().join("t-0"), compacted(250_000));
    fill(&mut log, 1, 20_000, 1_000_000);
    commit(&mut log);
    let plan = log.plan_compaction(Offset(0)).expect("there is something to compact");
    let mut accounted = Vec::new();
    let _replacement = plan.run(WallMillis(0), 1 << 30, &mut |bytes| accounted.push(bytes)).expect("runs");
    assert!(accounted.len() > 1 && accounted.is_sorted(), "{accounted:?}");
    assert!(accounted.windows(2).all(|pair| pair[1] - pair[0] < 3 << 20), "{accounted:?}");
}

#[test]
fn keys_that_do_not_fit_are_left_for_the_next_time() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let mut log = create(&disk, &scratch.path().join("t-0"), compacted(2000));
    fill(&mut log, 1, 200, 50);
    commit(&mut log);
    let expected = latest(&log.reader());
    let mut first_dirty = Offset(0);
    let mut rounds = 0;
    while let Some(plan) = log.plan_compaction(first_dirty) {
        let replacement = plan.run(WallMillis(0), 600, &mut |_| ()).expect("runs");
        let done = log.apply_compaction(replacement).expect("applies").expect("applied");
        assert!(done.first_dirty > first_dirty);
        first_dirty = done.first_dirty;
        rounds += 1;
        assert_eq!(latest(&log.reader()), expected);
    }
    assert!(rounds > 3, "{rounds}");
}

#[test]
fn deleted_keys_stay_deleted_though_not_all_keys_fit() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let config = LogConfig { delete_retention_ms: 1000, ..compacted(2000) };
    for seed in 0..5 {
        let dir = scratch.path().join(format!("t-{seed}"));
        let mut log = create(&disk, &dir, config.clone());
        let mut first_dirty = Offset(0);
        let mut expected = Latest::new();
        // Each round is later than the last one's tombstones have to stay.
        for round in 0..40 {
            if round % 5 == 0 {
                fill(&mut log, seed * 100 + round, 60, 60);
                commit(&mut log);
                expected = without_tombstones(&latest(&log.reader()));
            }
            let Some(plan) = log.plan_compaction(first_dirty) else { continue };
            let replacement = plan.run(WallMillis(5000 * round as i64), 600, &mut |_| ()).expect("runs");
            first_dirty = log.apply_compaction(replacement).expect("applies").expect("applied").first_dirty;
            assert_eq!(without_tombstones(&latest(&log.reader())), expected, "seed {seed} round {round}");
            if round % 3 == 0 {
                let end = log.close().expect("closes");
                log = open(&disk, &dir, config.clone(), recovery(true, end.0));
                log.reader().set_high_watermark(end);
            }
        }
        assert!(first_dirty > Offset(0));
    }
}

#[test]
fn a_key_or_a_batch_larger_than_the_memory_for_keys_is_compacted_too() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let mut log = create(&disk, &scratch.path().join("t-0"), compacted(100_000));
    for round in 0..2 {
        let mut builder = BatchBuilder::new();
        builder.push(1000, Some(&[b'k'; 5000]), Some(format!("large {round}").as_bytes()), &[]);
        for number in 0..50 {
            builder.push(1000, Some(format!("key {number}").as_bytes()), Some(b"value"), &[]);
        }
        append(&mut log, builder.build().expect("builds"));
    }
    log.roll_now(WallMillis(0)).expect("rolls");
    commit(&mut log);
    let expected = latest(&log.reader());
    let mut first_dirty = Offset(0);
    while let Some(plan) = log.plan_compaction(first_dirty) {
        let replacement = plan.run(WallMillis(0), 600, &mut |_| ()).expect("runs");
        let done = log.apply_compaction(replacement).expect("applies").expect("applied");
        assert!(done.first_dirty > first_dirty, "it stands still at {first_dirty}");
        first_dirty = done.first_dirty;
        assert_eq!(latest(&log.reader()), expected);
    }
    assert_eq!(record_count(&log.reader()), 51, "of each key one record is left");
}

#[test]
fn only_what_is_committed_and_synced_takes_part() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let mut log = create(&disk, &scratch.path().join("t-0"), compacted(2000));
    fill(&mut log, 1, 100, 5);
    log.reader().set_high_watermark(Offset(i64::MAX));
    assert!(log.plan_compaction(Offset(0)).is_none(), "not synced");
    log.sync_now().expect("syncs");
    log.reader().set_high_watermark(Offset(3));
    assert!(log.plan_compaction(Offset(0)).is_none(), "not committed");
    log.reader().set_high_watermark(Offset(i64::MAX));
    let plan = log.plan_compaction(Offset(0)).expect("all but the active segment");
    assert!(plan.dirty_ratio() > 0.99);
    assert!(log.plan_compaction(Offset(0)).is_none(), "one at a time");
    log.abandon_compaction();
    assert!(log.plan_compaction(Offset(0)).is_some());
}

#[test]
fn a_key_that_a_transaction_wrote_stays_deleted() {
    const DAY_MS: i64 = 24 * 3600 * 1000;
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let dir = scratch.path().join("t-0");
    // As Apache Kafka has left it: the first batch is a transaction's, and was committed.
    let mut first = BatchBuilder::new().transactional(true).producer(ProducerId(1000), ProducerEpoch(0), Sequence(0));
    first.push(1000, Some(b"deleted"), Some(b"value"), &[]);
    let marker = {
        let mut marker = BatchBuilder::new().transactional(true).control(true).base_offset(Offset(1));
        marker = marker.producer(ProducerId(1000), ProducerEpoch(0), Sequence(-1));
        marker.push(1000, Some(&[0, 0, 0, 1]), Some(&[0; 6]), &[]);
        marker.build().expect("builds")
    };
    create(&disk, &dir, compacted(2000)).close().expect("closes");
    let bytes = [first.build().expect("builds"), marker].concat();
    std::fs::write(dir.join("00000000000000000000.log"), bytes).expect("writes");
    let mut log = open(&disk, &dir, compacted(2000), recovery(false, 0));
    let reader = log.reader();
    assert_eq!(reader.log_end(), Offset(2));
    let mut tombstone = BatchBuilder::new();
    tombstone.push(1000, Some(b"deleted"), None, &[]);
    append(&mut log, tombstone.build().expect("builds"));
    let mut first_dirty = 0;
    for round in 0..3 {
        fill(&mut log, 10 + round, 40, 5);
        commit(&mut log);
        assert_eq!(reader.last_stable_offset(), reader.log_end());
        let done = compact(&mut log, first_dirty, 5000 + 3 * DAY_MS * round as i64).expect("something to do");
        first_dirty = done.first_dirty.0;
        let batches = read_all(&reader, reader.log_start(), 3000, ReadBound::LogEnd);
        let records = batches.iter().filter(|batch| !batch.header().attributes.is_control());
        let values =
            records.flat_map(|batch| batch.records(1 << 24).expect("opens")).map(|record| record.expect("valid"));
        let last = values.filter(|record| record.key.as_deref() == Some(b"deleted")).last();
        assert_eq!(last.map(|record| record.value), (round == 0).then_some(None), "round {round}");
    }
}

#[test]
fn a_copy_of_a_compacted_log_has_the_same_leader_epochs() {
    let disk: Arc<dyn Disk> = Arc::new(stream_disk::memory::MemoryDisk::new(1));
    let mut log = create(&disk, "/t-0".as_ref(), compacted(2000));
    let epochs = [1, 2, 5, 6].map(stream_types::LeaderEpoch);
    for epoch in epochs.into_iter().flat_map(|epoch| [epoch; 10]) {
        let mut builder = BatchBuilder::new();
        builder.push(1000, Some(b"key"), Some(b"value"), &[]);
        let batch = checked(builder.build().expect("builds"));
        log.append_one(now(0), epoch, batch, stream_log::AppendOrigin::Client).expect("appends");
    }
    commit(&mut log);
    compact(&mut log, 0, 0).expect("compacts");
    let mut copy = create(&disk, "/copy-0".as_ref(), compacted(2000));
    for batch in read_all(&log.reader(), Offset(0), 1 << 20, ReadBound::LogEnd) {
        copy.append_as_follower(now(0), batch.bytes()).expect("appends");
    }
    for epoch in (0..7).map(stream_types::LeaderEpoch) {
        assert_eq!(copy.reader().epoch_end_offset(epoch), log.reader().epoch_end_offset(epoch), "epoch {epoch}");
    }
}
