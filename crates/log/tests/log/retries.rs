//! A batch with the sequences of an earlier one is a duplicate only if it has the same keys and values.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use stream_codec::batch::BatchBuilder;
use stream_codec::compression::Compression;
use stream_disk::Disk;
use stream_disk::memory::MemoryDisk;
use stream_log::{AppendError, AppendOrigin, Appended, CheckedBatch, Log};
use stream_types::{Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

use crate::support::compacted::{commit, compact, compacted};
use crate::support::*;

const DIR: &str = "t-0";
const ORIGINAL: [&str; 3] = ["a=1", "b=2", "c=3"];

/// Producer 7's first batch. Each record is `key=value`, or only a key.
fn batch(records: [&str; 3], timestamp: i64, compression: Compression) -> CheckedBatch {
    let mut builder =
        BatchBuilder::new().compression(compression).producer(ProducerId(7), ProducerEpoch(0), Sequence(0));
    for (index, record) in (0..).zip(records) {
        let (key, value) = record.split_once('=').map_or((record, None), |(key, value)| (key, Some(value)));
        builder.push(timestamp + index * timestamp, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    }
    checked(builder.build().expect("builds"))
}

fn is_duplicate(result: &Result<Appended, AppendError>) -> bool {
    match result {
        Ok(appended) if appended.is_duplicate => true,
        Err(AppendError::NotARetry { .. }) => false,
        other => panic!("{other:?}"),
    }
}

/// Sends these records with other timestamps than the original's.
fn resend(log: &mut Log, records: [&str; 3]) -> bool {
    is_duplicate(&log.append_one(now(0), EPOCH, batch(records, 2000, Compression::None), AppendOrigin::Client))
}

fn with_original(original: CheckedBatch) -> (Arc<dyn Disk>, Log) {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(0));
    let mut log = create(&disk, Path::new(DIR), compacted(1 << 20));
    log.append_one(now(0), EPOCH, original, AppendOrigin::Client).expect("appends");
    (disk, log)
}

#[test]
fn other_keys_or_values_are_refused_in_every_codec_also_after_a_restart() {
    for compression in Compression::ALL {
        let (disk, mut log) = with_original(batch(ORIGINAL, 1000, compression));
        for _ in 0..2 {
            for other in [["a=1", "b=2", "c=4"], ["x=1", "b=2", "c=3"], ["b=2", "a=1", "c=3"], ["a=1", "b", "c=3"]] {
                assert!(!resend(&mut log, other), "{compression} {other:?}");
            }
            assert!(resend(&mut log, ORIGINAL), "{compression}");
            assert_eq!(log.close().expect("closes"), Offset(3));
            log = open(&disk, Path::new(DIR), compacted(1 << 20), recovery(true, 3));
        }
    }
}

#[test]
fn a_batch_is_compared_with_an_original_of_the_same_write() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(0));
    let mut log = create(&disk, Path::new(DIR), config());
    let batches = [(ORIGINAL, 1000), (["a=1", "b=2", "c=4"], 1000), (ORIGINAL, 2000)];
    let batches = batches.map(|(records, timestamp)| batch(records, timestamp, Compression::None));

    let results = log.append_as_leader(now(0), EPOCH, batches.to_vec(), AppendOrigin::Client);
    assert!(!is_duplicate(&results[1]));
    assert!(is_duplicate(&results[2]));
}

#[test]
fn a_record_that_either_batch_lacks_matches() {
    let without = |records, delta| batch(records, 1000, Compression::None).without(&BTreeSet::from([delta]));
    let (_, mut log) = with_original(without(ORIGINAL, 1).expect("rebuilds"));
    assert!(resend(&mut log, ["a=1", "any=thing", "c=3"]));
    assert!(!resend(&mut log, ["a=1", "b=2", "c=4"]));

    let retry = without(ORIGINAL, 2).expect("rebuilds");
    assert!(is_duplicate(&log.append_one(now(0), EPOCH, retry, AppendOrigin::Client)));
}

#[test]
fn compacted_and_deleted_records_match() {
    let (_, mut log) = with_original(batch(ORIGINAL, 1000, Compression::None));
    let mut newer = BatchBuilder::new();
    newer.push(1000, Some(b"a"), Some(b"newer"), &[]);
    append(&mut log, newer.build().expect("builds"));
    log.roll_now(WallMillis(0)).expect("rolls");
    commit(&mut log);
    compact(&mut log, 0, 0).expect("compacts");
    assert!(resend(&mut log, ORIGINAL));
    assert!(!resend(&mut log, ["a=1", "b=2", "c=4"]));

    log.advance_log_start(Offset(3)).expect("advances");
    assert!(resend(&mut log, ["a=1", "b=2", "c=4"]));
}

#[test]
fn a_large_original_is_compared_outside_the_append() {
    let large = format!("c={}", "3".repeat(5 << 20));
    let (original, other) = (["a=1", "b=2", large.as_str()], ["a=1", "b=9", large.as_str()]);
    let (_, mut log) = with_original(batch(original, 1000, Compression::Zstd));

    let retry = batch(original, 2000, Compression::Zstd);
    assert!(matches!(log.reader().is_retry(&retry), Ok(true)));
    assert!(is_duplicate(&log.append_one(now(0), EPOCH, retry, AppendOrigin::Client)));

    let refused = log.reader().is_retry(&batch(other, 2000, Compression::Zstd));
    assert!(matches!(refused, Err(AppendError::NotARetry { .. })));
    assert!(!resend(&mut log, ORIGINAL), "a small batch reaches the log without a comparison");
}

#[test]
fn a_confirmed_retry_is_never_stored() {
    let (_, mut log) = with_original(batch(ORIGINAL, 1000, Compression::None));
    let retry = batch(ORIGINAL, 2000, Compression::None).into_retry();
    assert!(is_duplicate(&log.append_one(now(0), EPOCH, retry.clone(), AppendOrigin::Client)));

    log.truncate_to(Offset::ZERO, WallMillis(0)).expect("truncates");
    let result = log.append_one(now(0), EPOCH, retry, AppendOrigin::Client);
    assert!(matches!(result, Err(AppendError::OriginalGone)), "{result:?}");
}
