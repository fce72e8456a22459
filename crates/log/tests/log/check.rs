//! What a producer's batch has to be.

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchBuilder, BatchError, BatchHeader, HEADER_BYTES, TimestampType};
use stream_codec::compression::Compression;
use stream_disk::file::FileDisk;
use stream_log::{AfterCheck, AppendOrigin, CheckError, CheckRules, CheckedBatch, Log, MemoryBudget, ReadBound};
use stream_types::{Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

use crate::support::*;

const NOW: WallMillis = WallMillis(1_000_000);

fn check(bytes: Bytes, rules: &CheckRules) -> Result<CheckedBatch, CheckError> {
    CheckedBatch::check(bytes, rules, NOW)
}

fn refused(bytes: Bytes, rules: &CheckRules) -> CheckError {
    check(bytes, rules).expect_err("refused")
}

/// `bytes` with its header changed and a checksum that is right again.
fn with_header(bytes: &Bytes, change: impl FnOnce(&mut BatchHeader)) -> Bytes {
    let mut header = BatchHeader::parse(bytes).expect("header");
    change(&mut header);
    header.seal(&bytes[HEADER_BYTES..]);
    let mut changed = bytes.to_vec();
    changed[..HEADER_BYTES].copy_from_slice(&header.to_bytes());
    changed.into()
}

#[test]
fn what_is_not_one_whole_batch_is_refused() {
    let batch = records("v", 3, 1000);
    check(batch.clone(), &rules()).expect("valid");
    let mut two = batch.to_vec();
    two.extend_from_slice(&batch);
    assert!(matches!(refused(two.into(), &rules()), CheckError::NotOneBatch { .. }));
    for len in 0..batch.len() {
        let error = refused(batch.slice(..len), &rules());
        assert!(matches!(error, CheckError::Batch(BatchError::Truncated { .. })), "{len}: {error}");
    }
    let mut old = batch.to_vec();
    old[16] = 1;
    assert!(matches!(refused(old.into(), &rules()), CheckError::Batch(BatchError::UnsupportedMagic { magic: 1 })));
    let mut flipped = batch.to_vec();
    flipped[80] ^= 1;
    let error = refused(flipped.into(), &rules());
    assert!(matches!(error, CheckError::Batch(BatchError::ChecksumMismatch { .. })));
    let small = CheckRules { message_bytes_max: batch.len() - 1, ..rules() };
    assert!(matches!(refused(batch, &small), CheckError::TooLarge { .. }));
}

#[test]
fn lies_are_refused() {
    let batch = records("v", 3, 1000);
    let lying = with_header(&batch, |header| header.record_count = i32::MAX);
    assert!(matches!(refused(lying, &rules()), CheckError::Batch(BatchError::InvalidCount { .. })));
    let lying = with_header(&batch, |header| {
        header.record_count = 4;
        header.last_offset_delta = 3;
    });
    assert!(matches!(refused(lying, &rules()), CheckError::Batch(BatchError::InvalidRecord { index: 3, .. })));
    let lying = with_header(&batch, |header| {
        header.record_count = 2;
        header.last_offset_delta = 1;
    });
    assert!(matches!(refused(lying, &rules()), CheckError::Batch(BatchError::TrailingBytes { .. })));
    let lying = with_header(&batch, |header| header.attributes.0 = 7);
    assert!(matches!(refused(lying, &rules()), CheckError::Batch(BatchError::UnknownCompression { id: 7 })));
    let lying = with_header(&batch, |header| header.attributes = header.attributes.with_control(true));
    assert_eq!(refused(lying, &rules()), CheckError::ControlBatch);
    let lying = with_header(&batch, |header| header.producer_id = ProducerId(5));
    assert_eq!(refused(lying, &rules()), CheckError::NoSequence { producer_id: 5 });
    let lying = with_header(&batch, |header| header.base_offset = Offset(5));
    assert_eq!(refused(lying, &rules()), CheckError::BaseOffset { base_offset: 5 });
}

#[test]
fn a_wrong_max_timestamp_is_put_right() {
    for codec in Compression::ALL {
        let batch = records_with("v", 3, 1000, codec);
        let honest = BatchHeader::parse(&batch).expect("header");
        let lying = with_header(&batch, |header| header.max_timestamp = 77);
        assert_eq!(check(lying, &rules()).expect("valid").header(), &honest, "{codec}");
        // Who says that the times are the broker's does not escape it.
        let lying = with_header(&batch, |header| {
            header.max_timestamp = 77;
            header.attributes = header.attributes.with_timestamp_type(TimestampType::LogAppendTime);
        });
        assert_eq!(check(lying, &rules()).expect("valid").header(), &honest, "{codec}");
    }
}

#[test]
fn every_record_of_a_compacted_topic_needs_a_key() {
    let keyed = CheckRules { keys_required: true, ..rules() };
    for codec in Compression::ALL {
        check(records_with("v", 3, 1000, codec), &keyed).expect("has keys");
        let mut builder = BatchBuilder::new().compression(codec);
        builder.push(1, Some(b"k"), Some(b"v"), &[]);
        builder.push(1, None, Some(b"v"), &[]);
        builder.push(1, None, Some(b"v"), &[]);
        let batch = builder.build().expect("builds");
        assert_eq!(refused(batch.clone(), &keyed), CheckError::Keyless { records: vec![1, 2] }, "{codec}");
        check(batch, &rules()).expect("no keys are needed");
    }
}

#[test]
fn timestamps_have_to_lie_in_the_window() {
    let window = CheckRules { timestamp_before_max_ms: 10, timestamp_after_max_ms: 5, ..rules() };
    let at = |first: i64| records("v", 3, NOW.0 + first);
    check(at(-10), &window).expect("inside");
    check(at(3), &window).expect("inside");
    let outside = |bytes: Bytes| match refused(bytes, &window) {
        CheckError::TimestampOutOfWindow { records, .. } => records,
        other => panic!("{other}"),
    };
    assert_eq!(outside(at(-11)), [0]);
    assert_eq!(outside(at(4)), [2]);
    assert_eq!(outside(at(6)), [0, 1, 2]);
    assert_eq!(outside(records_with("v", 3, NOW.0 + 4, Compression::Zstd)), [2]);
    let log_append_time = CheckRules { timestamp_type: TimestampType::LogAppendTime, ..window.clone() };
    check(at(6), &log_append_time).expect("the producer's time means nothing");
    let mut builder = BatchBuilder::new();
    builder.push(-1, None, Some(b"v"), &[]);
    check(builder.build().expect("builds"), &window).expect("no timestamp at all");
}

#[test]
fn the_brokers_time_is_stamped_on_the_batch() {
    let scratch = Scratch::new();
    let disk: std::sync::Arc<dyn stream_disk::Disk> = std::sync::Arc::new(FileDisk);
    let mut log = create(&disk, &scratch.path().join("t-0"), config());
    let stamped = CheckRules { timestamp_type: TimestampType::LogAppendTime, ..rules() };
    for codec in Compression::ALL {
        let batch = check(records_with("v", 3, 1000, codec), &stamped).expect("valid");
        let appended = log.append_one(now(5), EPOCH, batch, AppendOrigin::Client).expect("appended");
        assert_eq!(appended.append_time, NOW);
    }
    for batch in read_all(&log.reader(), Offset(0), 1 << 20, ReadBound::LogEnd) {
        assert_eq!(batch.header().attributes.timestamp_type(), TimestampType::LogAppendTime);
        for record in batch.records(1 << 20).expect("opens") {
            assert_eq!(batch.timestamp_of(&record.expect("valid")), NOW.0);
        }
    }
}

#[test]
fn the_topics_codec_replaces_the_producers() {
    for from in Compression::ALL {
        for to in Compression::ALL {
            let batch = BatchBuilder::new().compression(from).producer(ProducerId(4), ProducerEpoch(2), Sequence(9));
            let mut builder = batch;
            for index in 0..50 {
                builder.push(1000 + index, Some(b"key"), Some(&[b'v'; 100]), &[]);
            }
            let bytes = builder.build().expect("builds");
            let rules = CheckRules { compression: Some(to), ..rules() };
            let checked = check(bytes.clone(), &rules).expect("valid");
            let (old, new) = (BatchHeader::parse(&bytes).expect("header"), *checked.header());
            assert_eq!(new.attributes.compression(), Ok(to));
            assert_eq!((new.producer_id, new.base_sequence), (old.producer_id, old.base_sequence));
            let scratch = Scratch::new();
            let disk: std::sync::Arc<dyn stream_disk::Disk> = std::sync::Arc::new(FileDisk);
            let mut log = create(&disk, &scratch.path().join("t-0"), config());
            log.append_one(now(0), EPOCH, checked, AppendOrigin::Client).expect("appended");
            let stored = &read_all(&log.reader(), Offset(0), 1 << 20, ReadBound::LogEnd)[0];
            let records = |batch: &Batch| -> Vec<_> { batch.records(1 << 20).expect("opens").collect() };
            assert_eq!(records(stored), records(&Batch::parse(&bytes).expect("parses")), "{from} to {to}");
        }
    }
}

#[test]
fn a_compressed_body_that_is_not_what_its_header_says_is_refused() {
    for codec in Compression::ALL.into_iter().skip(1) {
        let garbage = with_header(&records("v", 3, 1000), |header| {
            header.attributes = header.attributes.with_compression(codec);
        });
        let error = refused(garbage, &rules());
        assert!(matches!(error, CheckError::Batch(BatchError::Compression(_))), "{codec}: {error}");
        for count in [2, 4, 1000, i32::MAX] {
            let lying = with_header(&records_with("v", 3, 1000, codec), |header| {
                header.record_count = count;
                header.last_offset_delta = count - 1;
            });
            for rules in [rules(), CheckRules { compression: Some(Compression::None), ..rules() }] {
                let error = refused(lying.clone(), &rules);
                assert!(
                    matches!(error, CheckError::Batch(BatchError::InvalidRecord { .. })),
                    "{codec} {count}: {error}"
                );
            }
        }
    }
}

#[test]
fn what_takes_long_is_left_to_others() {
    for after in [AfterCheck::Append, AfterCheck::Validate] {
        let quickly = |bytes: &Bytes, rules: &CheckRules, budget: &mut usize| {
            CheckedBatch::check_quickly(bytes, rules, NOW, budget, after).expect("valid").map(|batch| *batch.header())
        };
        for codec in Compression::ALL {
            let batch = records_with("value", 2000, 1000, codec);
            let header = BatchHeader::parse(&batch).expect("header");
            let is_slow = codec == Compression::Gzip;
            assert_eq!(quickly(&batch, &rules(), &mut 60_000).is_none(), is_slow, "{codec}");

            let whole_budget = if is_slow { 240_000 } else { 60_000 };
            let mut budget = whole_budget;
            assert_eq!(quickly(&batch, &rules(), &mut budget), Some(header), "{codec}");
            let is_plain = codec == Compression::None;
            assert_eq!(budget == whole_budget, is_plain, "{codec}");
            assert_eq!(quickly(&batch, &rules(), &mut budget).is_some(), is_plain, "{codec}: the budget is used up");

            let other = if is_slow { Compression::Zstd } else { Compression::Gzip };
            let recoding = CheckRules { compression: Some(other), ..rules() };
            assert_eq!(quickly(&batch, &recoding, &mut 240_000), None, "{codec}");
            assert!(quickly(&records_with("value", 20, 1000, codec), &recoding, &mut 60_000).is_some(), "{codec}");
        }
    }
}

#[test]
fn a_batch_that_is_validated_is_decompressed_once() {
    // Records share the buffer that they were decompressed into, and the first walk's stays allocated.
    let first_value = |batch: &CheckedBatch| {
        let mut value = None;
        let walked = batch.each(|record| {
            value = record.value;
            Ok(false)
        });
        walked.expect("valid");
        value.expect("a value")
    };

    for codec in Compression::ALL.into_iter().filter(|codec| *codec != Compression::None) {
        let bytes = records_with("value", 200, 1000, codec);
        let inline = CheckedBatch::check_quickly(&bytes, &rules(), NOW, &mut 60_000, AfterCheck::Validate);
        let deferred = CheckedBatch::check_to_validate(bytes, &rules(), NOW);
        for mut batch in [inline.expect("valid").expect("small"), deferred.expect("valid")] {
            let value = first_value(&batch);
            assert_eq!(first_value(&batch).as_ptr(), value.as_ptr(), "{codec}");

            batch.drop_decompressed();
            let again = first_value(&batch);
            assert_eq!(again, value, "{codec}");
            assert_ne!(again.as_ptr(), value.as_ptr(), "{codec}");
        }
    }
}

#[test]
fn a_tail_cache_is_small_while_its_log_has_no_reader() {
    let scratch = Scratch::new();
    let disk: std::sync::Arc<dyn stream_disk::Disk> = std::sync::Arc::new(FileDisk);
    let budget = MemoryBudget::new(usize::MAX / 2);
    let mut log = create(&disk, &scratch.path().join("t-0"), config());
    log.share_memory(budget.clone());
    let cached_after = |log: &mut Log, kilobytes: usize| {
        (0..kilobytes / 10).for_each(|_| _ = append(log, records(&"x".repeat(1000), 10, 1000)));
        budget.cached() / 1000
    };
    assert!((40..70).contains(&cached_after(&mut log, 500)));
    values(&log.reader(), 0);
    assert!(cached_after(&mut log, 500) > 500);
    assert!((40..70).contains(&cached_after(&mut log, 1000)), "the reader has left");
}

#[test]
fn tail_caches_share_a_budget_and_give_way_to_borrowers() {
    const BYTES_MAX: usize = 20_000;
    let scratch = Scratch::new();
    let disk: std::sync::Arc<dyn stream_disk::Disk> = std::sync::Arc::new(FileDisk);
    let budget = MemoryBudget::new(BYTES_MAX);
    let mut logs: Vec<_> = (0..4)
        .map(|number| {
            let mut log = create(&disk, &scratch.path().join(format!("t-{number}")), config());
            log.share_memory(budget.clone());
            log
        })
        .collect();
    let mut rounds = 0;
    let mut fill = |logs: &mut [Log]| {
        for _ in 0..50 {
            rounds += 1;
            for log in &mut *logs {
                append(log, records(&format!("round {rounds}"), 5, 1000));
                assert!(budget.lent() + budget.cached() <= BYTES_MAX);
            }
        }
    };
    fill(&mut logs);
    assert!(budget.cached() > BYTES_MAX / 2);
    let mut loan = budget.lend(BYTES_MAX / 2);
    assert!(budget.cached() <= BYTES_MAX / 2);
    assert!(budget.cached() > BYTES_MAX / 8, "no more is taken from the caches than is needed");
    fill(&mut logs[..2]);
    loan.resize(2 * BYTES_MAX);
    assert_eq!((budget.lent(), budget.cached()), (2 * BYTES_MAX, 0));
    drop(loan);
    fill(&mut logs[1..]);
    assert!(budget.lent() == 0 && budget.cached() > BYTES_MAX / 2);
    for (log, rounds) in logs.iter().zip([100, 150, 100, 100]) {
        assert_eq!(values(&log.reader(), 0).len(), 5 * rounds);
    }
    drop(logs);
    assert_eq!(budget.cached(), 0);
}

#[test]
fn the_cache_of_a_log_that_nobody_writes_to_gives_way_first() {
    const BYTES_MAX: usize = 16_000;
    let scratch = Scratch::new();
    let disk: std::sync::Arc<dyn stream_disk::Disk> = std::sync::Arc::new(FileDisk);
    let budget = MemoryBudget::new(BYTES_MAX);
    let log = |name: &str| {
        let mut log = create(&disk, &scratch.path().join(name), config());
        log.share_memory(budget.clone());
        log
    };
    let (mut idle, mut busy) = (log("idle-0"), log("busy-0"));
    let fill = |log: &mut Log| {
        for _ in 0..8 {
            append(log, records("same", 5, 1000));
        }
    };
    fill(&mut idle);
    for _ in 0..2 {
        fill(&mut busy);
        drop(budget.lend(BYTES_MAX - budget.cached() + 1));
    }
    let cached = budget.cached();
    drop(idle);
    assert!(cached > 0 && cached == budget.cached(), "the idle log had something left");
}
