//! Transactions in one log: the last stable offset, aborted records, the checks of markers and guards, and what survives a restart.

use std::path::Path;
use std::sync::Arc;

use stream_codec::batch::BatchBuilder;
use stream_disk::Disk;
use stream_disk::memory::{Fault, Loss, MemoryDisk};
use stream_log::{AppendError, AppendOrigin, CheckedBatch, DirHealth, Log, LogConfig, LogCopy, ReadBound, Recovery};
use stream_types::{Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

use crate::support::compacted::commit;
use crate::support::transactional::*;
use crate::support::*;

const DIR: &str = "data/t-0";

fn small() -> LogConfig {
    LogConfig { segment_bytes_max: 700, index_interval_bytes: 150, ..config() }
}

fn new_log(seed: u64, config: LogConfig) -> (MemoryDisk, Arc<dyn Disk>, Log) {
    let memory = MemoryDisk::new(seed);
    memory.create_dir(Path::new("data")).expect("creates");
    memory.sync_dir(Path::new("")).expect("syncs");
    let disk: Arc<dyn Disk> = Arc::new(memory.clone());
    let log = create(&disk, Path::new(DIR), config);
    (memory, disk, log)
}

fn try_append(log: &mut Log, batch: CheckedBatch) -> Result<i64, AppendError> {
    Ok(log.append_one(now(0), EPOCH, batch, AppendOrigin::Client)?.first_offset.0)
}

#[test]
fn a_marker_counts_once_the_high_watermark_has_passed_it_also_after_a_restart() {
    for clean in [true, false] {
        let (_, disk, mut log) = new_log(0, config());
        append(&mut log, records("plain", 1, 1000));
        write(&mut log, 7, "k", Some("v")).expect("appends");
        end(&mut log, 7, true).expect("appends");
        log.reader().set_high_watermark(Offset(2));
        assert_eq!(log.reader().last_stable_offset(), Offset(1));
        log.close().expect("closes");
        let reader = open(&disk, Path::new(DIR), config(), recovery(clean, 3)).reader();
        let last_stable = [2, 3].map(|high_watermark| {
            reader.set_high_watermark(Offset(high_watermark));
            reader.last_stable_offset().0
        });
        assert_eq!(last_stable, [1, 3], "clean: {clean}");
    }
}

#[test]
fn an_open_transaction_survives_restarts_expiry_and_deleted_records() {
    let config = LogConfig { producer_id_expiration_ms: 1, ..small() };
    let (_, disk, mut log) = new_log(0, config.clone());
    let batch = verified(&log.reader(), transactional(7, 0, 0, "k", Some("old")), false);
    log.append_one(now(55), EPOCH, batch, AppendOrigin::Client).expect("appends");
    (0..20).for_each(|_| _ = append(&mut log, records("plain", 1, 1000)));
    let last = write(&mut log, 7, "k", Some("new")).expect("appends");
    commit(&mut log);
    log.advance_log_start(Offset(15)).expect("committed");
    assert!(log.expire(now(2000), Offset(22)).expect("expires").segment_count > 0);
    assert_eq!(log.reader().last_stable_offset(), Offset(15));
    log.close().expect("closes");
    let mut log = open(&disk, Path::new(DIR), config, Recovery { log_start: Offset(15), ..recovery(true, 22) });
    let open = log.reader().oldest_open_transaction().expect("still open");
    assert_eq!((open.producer_id, open.first_offset, open.started), (ProducerId(7), Offset(0), WallMillis(55)));
    end(&mut log, 7, true).expect("appends");
    commit(&mut log);
    assert_eq!(consume(&log.reader(), Offset(last), 1000), [(last, "k".to_owned(), Some("new".to_owned()))]);
}

#[test]
fn stale_markers_are_rejected_and_retried_ones_are_not() {
    let (_, _, mut log) = new_log(0, config());
    let begin = |log: &mut Log, epoch| {
        let batch = verified(&log.reader(), transactional(7, epoch, 0, "k", None), true);
        try_append(log, batch).expect("appends");
    };
    let is_fenced = |result| matches!(result, Err(AppendError::InvalidProducerEpoch { .. }));
    begin(&mut log, 4);
    assert!(is_fenced(append_marker(&mut log, marker(7, 3, true, 5), false)));
    append_marker(&mut log, marker(7, 5, true, 5), true).expect("bumps the epoch");
    append_marker(&mut log, marker(7, 5, true, 5), true).expect("a retry, while no transaction is open");
    begin(&mut log, 5);
    assert!(is_fenced(append_marker(&mut log, marker(7, 5, true, 5), true)), "it would end the next transaction");
    let of_old_coordinator = append_marker(&mut log, marker(7, 6, true, 4), true);
    assert!(matches!(of_old_coordinator, Err(AppendError::CoordinatorFenced { current: 5, found: 4, .. })));
    append_marker(&mut log, marker(7, 5, false, 6), false).expect("the old protocol keeps the epoch");
    let own = CheckedBatch::trusted(marker(7, 1, false, 1).to_batch(WallMillis(0))).expect("a batch");
    log.append_one(now(0), EPOCH, own, AppendOrigin::Coordinator).expect("a shard's batches are not checked");
    let producer = log.reader().active_producers()[0];
    assert_eq!((producer.producer_epoch.0, producer.coordinator_epoch), (5, 6), "no epoch goes back");
}

#[test]
fn a_marker_between_verification_and_append_keeps_the_batch_out() {
    let (_, _, mut log) = new_log(0, LogConfig { producer_id_expiration_ms: 1, ..config() });
    let is_kept_out = |result: &_| matches!(result, Err(AppendError::NotInTransaction { .. }));
    assert!(is_kept_out(&try_append(&mut log, checked(transactional(7, 0, 0, "k", None)))), "it has no guard");
    let (late, other) = [7, 8].map(|id| verified(&log.reader(), transactional(id, 0, 0, "k", None), false)).into();
    let abort = CheckedBatch::marker(marker(7, 0, false, 0), false, WallMillis(0));
    let batches =
        [(abort, AppendOrigin::Coordinator), (late.clone(), AppendOrigin::Client), (other, AppendOrigin::Client)];
    let results: Vec<_> =
        log.append_each(now(0), EPOCH, batches.into_iter()).into_iter().map(|result| result.map(|_| 0)).collect();
    assert!(results[0].is_ok() && is_kept_out(&results[1]) && results[2].is_ok(), "{results:?}");
    assert!(log.expire(now(10), Offset(0)).expect("expires").is_empty());
    assert_eq!(log.reader().active_producers().len(), 1);
    assert!(is_kept_out(&try_append(&mut log, late)), "also when its producer has expired");
    write(&mut log, 7, "k", None).expect("a new guard is valid");
}

/// What becomes of producer 7's batch of epoch 0 with these sequences.
fn verdict(log: &mut Log, first: i32, count: i32) -> String {
    let mut batch = BatchBuilder::new().transactional(true).producer(ProducerId(7), ProducerEpoch(0), Sequence(first));
    for _ in 0..count {
        batch.push(1000, Some(b"k"), Some(b"v"), &[]);
    }

    let batch = verified(&log.reader(), batch.build().expect("builds"), false);
    match log.append_one(now(0), EPOCH, batch, AppendOrigin::Client) {
        Ok(appended) if appended.is_duplicate => format!("duplicate of {}", appended.first_offset),
        Ok(_) => "appended".to_owned(),
        Err(AppendError::SequenceReused { .. }) => "reused".to_owned(),
        Err(AppendError::OutOfOrderSequence { .. }) => "out of order".to_owned(),
        Err(error) => error.to_string(),
    }
}

#[test]
fn a_sequence_of_an_ended_transaction_is_refused_in_every_length_also_after_a_restart() {
    // In the second case the sequences wrap within the transaction.
    for (first, is_commit, is_clean) in [(0, false, true), (i32::MAX - 1, false, false), (0, true, false)] {
        let (_, disk, mut log) = new_log(0, config());
        let sequence = |count| Sequence(first).plus(count).0;
        assert_eq!(verdict(&mut log, first, 3), "appended");
        assert_eq!(verdict(&mut log, first, 3), "duplicate of 0");
        end(&mut log, 7, is_commit).expect("appends");

        let assert_refused = |log: &mut Log| {
            for (start, count) in [(0, 3), (0, 1), (0, 5), (1, 2), (2, 1), (2, 9)] {
                assert_eq!(verdict(log, sequence(start), count), "reused", "{count} records from {start}");
            }
            assert_eq!(verdict(log, sequence(4), 1), "out of order");
        };
        assert_refused(&mut log);

        log.close().expect("closes");
        let mut log = open(&disk, Path::new(DIR), config(), recovery(is_clean, if is_clean { 4 } else { 0 }));
        assert_refused(&mut log);
        assert_eq!(verdict(&mut log, sequence(3), 1), "appended");
    }
}

#[test]
fn only_the_batches_of_the_open_transaction_have_duplicates() {
    let (_, _, mut log) = new_log(0, config());
    assert_eq!(verdict(&mut log, 0, 1), "appended");
    end(&mut log, 7, false).expect("appends");

    // The batch behind a refused one is in order, and opens the next transaction.
    assert_eq!(verdict(&mut log, 1, 1), "appended");
    assert_eq!(verdict(&mut log, 0, 1), "reused");
    assert_eq!(verdict(&mut log, 1, 1), "duplicate of 2");
    assert_eq!(verdict(&mut log, 1, 2), "out of order");

    // After these the log has forgotten the first batches of both transactions.
    for sequence in 2..8 {
        assert_eq!(verdict(&mut log, sequence, 1), "appended");
    }
    assert_eq!(verdict(&mut log, 0, 1), "reused");
    assert_eq!(verdict(&mut log, 1, 1), "out of order");
    assert_eq!(verdict(&mut log, 3, 1), "duplicate of 4");
}

#[test]
fn version_2_begins_at_sequence_0_and_may_wait_for_the_previous_marker() {
    let (_, _, mut log) = new_log(0, config());
    let batch = verified(&log.reader(), transactional(7, 0, 3, "k", None), true);
    assert!(matches!(try_append(&mut log, batch), Err(AppendError::OutOfOrderSequence { .. })));
    write(&mut log, 7, "k", None).expect("appends");
    let plain = try_append(&mut log, checked(produced(7, 0, 1, 1)));
    assert!(matches!(plain, Err(AppendError::TransactionOpen { .. })));
    let late = verified(&log.reader(), transactional(7, 0, 1, "k", None), true);
    let next = verified(&log.reader(), transactional(7, 1, 0, "k", None), true);
    append_marker(&mut log, marker(7, 1, true, 0), true).expect("appends");
    assert!(matches!(try_append(&mut log, late), Err(AppendError::InvalidProducerEpoch { .. })));
    assert_eq!(try_append(&mut log, next).expect("it belongs to the next transaction"), 2);
}

#[test]
fn a_marker_that_finds_no_space_ends_nothing() {
    let (memory, _, mut log) = new_log(0, config());
    write(&mut log, 7, "k", Some("v")).expect("appends");
    memory.set_capacity(Some(0));
    assert!(matches!(end(&mut log, 7, false), Err(AppendError::NoSpace(_))));
    assert!(matches!(write(&mut log, 8, "k", None), Err(AppendError::NoSpace(_))));
    memory.set_capacity(None);
    end(&mut log, 7, true).expect("appends");
    commit(&mut log);
    assert_eq!((consume(&log.reader(), Offset(0), 1000).len(), log.reader().last_stable_offset()), (1, Offset(2)));
}

#[test]
fn appends_truncations_retention_and_restarts_match_the_model() {
    for seed in 0..12 * seeds() {
        let config = LogConfig { tail_cache_bytes_max: (seed as usize % 2) << 20, ..small() };
        let (_, disk, mut log) = new_log(seed, config.clone());
        let mut workload = Workload::new(seed);
        for round in 0..25 {
            workload.run(&mut log, 9).expect("appends");
            let reader = log.reader();
            let (committed, start) = (reader.high_watermark(), reader.log_start());
            let uncommitted = committed.plus(workload.below((reader.log_end().0 - committed.0) as u64 + 1) as i64);
            match workload.below(6) {
                0 => workload
                    .truncate(log.truncate_to(uncommitted.max(start.plus(1)), WallMillis(0)).expect("truncates")),
                1 => {
                    log.advance_log_start(Offset(committed.0 / 2)).expect("committed");
                    log.expire(now(0), committed).expect("expires").run().expect("removes");
                }
                kind @ (2 | 3) => {
                    let end = log.close().expect("closes");
                    let point = if kind == 2 { end } else { uncommitted };
                    let recovery = Recovery { log_start: start, ..recovery(kind == 2, point.0) };
                    log = open(&disk, Path::new(DIR), config.clone(), recovery);
                    log.reader().set_high_watermark(committed);
                }
                _ => _ = reader.set_high_watermark(uncommitted),
            }
            workload.check(&log.reader(), &format!("seed {seed} round {round}"));
        }
    }
}

#[test]
fn followers_and_relocated_logs_have_the_leaders_indexes() {
    let (_, leader_disk, mut leader) = new_log(0, small());
    let (_, disk, mut follower) = new_log(1, LogConfig { segment_bytes_max: 1000, ..small() });
    let mut workload = Workload::new(1);
    workload.run(&mut leader, 120).expect("appends");
    replicate(&leader.reader(), &mut follower, Offset(120));
    follower.reader().set_high_watermark(Offset(110));
    workload.check(&follower.reader(), "follower");
    let mut copy = LogCopy::begin(&disk, "data/copy".into(), Arc::default()).expect("begins");
    copy.catch_up(&follower.reader(), |_| true).expect("copies");
    copy.complete(&follower).expect("completes");
    disk.rename(Path::new(DIR), Path::new("data/old")).expect("renames");
    follower.go_on_in(&copy, Path::new(DIR), &Arc::new(DirHealth::new(|| ()))).expect("moves");
    leader.close().expect("closes");
    let entries =
        |disk| files(disk, DIR.as_ref(), ".txnindex").into_iter().flat_map(|(_, bytes)| bytes).collect::<Vec<u8>>();
    assert!(entries(&disk).len() > 5 * 34);
    assert_eq!(entries(&disk), entries(&leader_disk));
    let mut moved = open(&disk, Path::new(DIR), small(), recovery(false, 120));
    commit(&mut moved);
    workload.check(&moved.reader(), "after the move and a crash");
}

#[test]
fn power_loss_at_every_operation_exposes_no_aborted_record() {
    for loss in [Loss::Everything, Loss::Nothing, Loss::Random] {
        for at in 0.. {
            let (memory, disk, mut log) = new_log(at, small());
            let (mut workload, mut point) = (Workload::new(3), Offset(0));
            memory.inject(memory.operations() + at, Fault::PowerLoss);
            let done = (|| {
                for _ in 0..3 {
                    workload.run(&mut log, 12).ok()?;
                    log.sync_now().ok()?;
                    point = log.reader().synced_offset();
                }
                point = Offset(20);
                workload.truncate(log.truncate_to(point, WallMillis(0)).ok()?);
                workload.run(&mut log, 12).ok()?;
                log.close().ok()
            })();
            memory.crash(loss);
            let mut log = open(&disk, Path::new(DIR), small(), recovery(done.is_some(), done.unwrap_or(point).0));
            workload.truncate(log.reader().log_end());
            workload.abort_all(&mut log);
            commit(&mut log);
            workload.check(&log.reader(), &format!("{loss:?} at {at}"));
            let end = log.close().expect("closes");
            let reader = open(&disk, Path::new(DIR), small(), recovery(true, end.0)).reader();
            reader.set_high_watermark(end);
            workload.check(&reader, &format!("{loss:?} at {at}, from the files"));
            if done.is_some() {
                break;
            }
        }
    }
}

#[test]
fn missing_indexes_are_rebuilt_once_whenever_the_power_fails() {
    for (clean, at) in [true, false].into_iter().flat_map(|clean| (0..60).map(move |at| (clean, at))) {
        let (memory, disk, mut log) = new_log(at, small());
        let mut workload = Workload::new(5);
        workload.run(&mut log, 50).expect("appends");
        log.close().expect("closes");
        let expected = files(&disk, DIR.as_ref(), ".txnindex");
        assert!(expected.len() > 1);
        downgrade(&disk, DIR.as_ref());
        let upgrade = |clean| Recovery { may_lack_txn_indexes: true, ..recovery(clean, 50) };
        memory.inject(memory.operations() + at, Fault::PowerLoss);
        let first = Log::open(Arc::clone(&disk), Path::new(DIR), TOPIC_ID, small(), upgrade(clean), WallMillis(0));
        drop(first);
        memory.crash(Loss::Random);
        let mut log = open(&disk, Path::new(DIR), small(), upgrade(clean));
        commit(&mut log);
        workload.check(&log.reader(), &format!("clean: {clean}, at {at}"));
        log.close().expect("closes");
        assert_eq!(files(&disk, DIR.as_ref(), ".txnindex"), expected);
        let before = memory.operations();
        open(&disk, Path::new(DIR), small(), upgrade(true));
        assert_eq!(memory.operations(), before, "the next start rebuilds nothing");
    }
}

#[test]
fn an_abandoned_transaction_stays_aborted_until_its_marker_and_after_it() {
    let (_, disk, mut log) = new_log(0, config());
    write(&mut log, 9, "k", Some("never committed")).expect("appends");
    append(&mut log, records("plain", 1, 1000));
    log.close().expect("closes");
    let disabled = |clean| Recovery { abandons_transactions: true, ..recovery(clean, 2) };
    for clean in [true, false] {
        let log = open(&disk, Path::new(DIR), config(), disabled(clean));
        assert!(log.reader().oldest_open_transaction().is_some(), "this release wrote it: the metadata is behind");
        log.close().expect("closes");
    }
    downgrade(&disk, DIR.as_ref());
    let mut log = open(&disk, Path::new(DIR), config(), disabled(true));
    append(&mut log, records("plain", 2, 1000));
    drop(log);
    drop(open(&disk, Path::new(DIR), config(), recovery(false, 2)));
    let mut log = open(&disk, Path::new(DIR), config(), recovery(false, 2));
    let offsets = |log: &Log| consume(&log.reader(), Offset(0), 1000).iter().map(|record| record.0).collect::<Vec<_>>();
    commit(&mut log);
    assert_eq!((offsets(&log), log.reader().oldest_open_transaction()), (vec![1, 2, 3], None));
    assert_eq!(log.reader().abandoned_transactions().len(), 1);
    assert!(matches!(write(&mut log, 9, "k", None), Err(AppendError::NotInTransaction { .. })));
    end(&mut log, 9, false).expect("appends");
    assert_eq!(offsets(&log), [1, 2, 3], "the last stable offset does not go back");
    commit(&mut log);
    assert_eq!((offsets(&log), log.reader().abandoned_transactions()), (vec![1, 2, 3], vec![]));
    assert_eq!(read_all(&log.reader(), Offset(0), 1000, ReadBound::LastStable).len(), 4);
}

#[test]
fn a_producer_of_which_only_a_marker_is_left_continues_its_sequence() {
    // As on a replica that has copied the log from behind the producer's batches.
    let (_, _, mut log) = new_log(0, config());
    end(&mut log, 7, true).expect("appends");

    let version_2 = verified(&log.reader(), transactional(7, 0, 5, "k", None), true);
    assert!(matches!(try_append(&mut log, version_2), Err(AppendError::OutOfOrderSequence { .. })));
    let version_1 = verified(&log.reader(), transactional(7, 0, 5, "k", None), false);
    assert_eq!(try_append(&mut log, version_1).expect("its epoch spans transactions"), 1);
}

#[test]
fn a_marker_that_was_truncated_voids_no_later_guard() {
    let (_, _, mut log) = new_log(0, config());
    for id in [7, 8, 7] {
        write(&mut log, id, "k", Some("v")).expect("appends");
        end(&mut log, id, true).expect("appends");
    }

    log.truncate_to(Offset(2), WallMillis(0)).expect("truncates");

    // The log still knows the first producer, and no longer the second.
    assert_eq!([7, 8].map(|id| write(&mut log, id, "k", Some("v")).ok()), [Some(2), Some(3)]);
}
