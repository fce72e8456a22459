//! Batches whose headers lie, as version f9cd4f0 took them from clients: a log that has some is opened, read and compacted, and
//! nothing that others wrote is lost for it.

use std::sync::Arc;

use bytes::Bytes;
use stream_codec::batch::{BatchBuilder, BatchHeader, HEADER_BYTES};
use stream_codec::compression::Compression;
use stream_disk::Disk;
use stream_disk::file::FileDisk;
use stream_log::{AppendOrigin, CheckedBatch, Log, LogConfig, ReadBound, Recovery};
use stream_types::{Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

use crate::support::*;

/// One record in gzip that says it is `count`.
fn claiming(count: i32) -> Bytes {
    changed(&records_with("lie", 1, 1000, Compression::Gzip), |header| {
        header.record_count = count;
        header.last_offset_delta = count - 1;
    })
}

fn changed(batch: &Bytes, change: impl FnOnce(&mut BatchHeader)) -> Bytes {
    let mut header = BatchHeader::parse(batch).expect("header");
    change(&mut header);
    header.seal(&batch[HEADER_BYTES..]);
    [&header.to_bytes()[..], &batch[HEADER_BYTES..]].concat().into()
}

/// Appends what a client's check would refuse.
fn force(log: &mut Log, batches: &[Bytes]) -> Vec<i64> {
    let batches = batches.iter().map(|batch| CheckedBatch::trusted(batch.clone()).expect("a header")).collect();
    let answers = log.append_as_leader(now(0), EPOCH, batches, AppendOrigin::Client);
    answers.into_iter().map(|answer| answer.expect("appended").first_offset.0).collect()
}

#[test]
fn a_group_of_batches_is_divided_where_a_segments_offsets_end() {
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    for first in [0, 3] {
        let scratch = Scratch::new();
        let dir = scratch.path().join("t-0");
        let mut log = create(&disk, &dir, config());
        let honest = records("honest", 3, 1000);
        if first > 0 {
            append(&mut log, honest.clone());
        }
        let lie = claiming(i32::MAX);
        let offsets = force(&mut log, &[lie.clone(), lie.clone(), honest.clone(), lie.clone(), lie, honest]);
        let count = i64::from(i32::MAX);
        assert_eq!(offsets, [0, count, 2 * count, 2 * count + 3, 3 * count + 3, 4 * count + 3].map(|at| first + at));
        let reader = log.reader();
        let segments: Vec<i64> = reader
            .segment_paths()
            .iter()
            .map(|path| path.file_stem().and_then(|stem| stem.to_str()?.parse().ok()).expect("an offset"))
            .collect();
        let ends = segments.iter().skip(1).copied().chain([reader.log_end().0]);
        assert!(segments.iter().zip(ends).all(|(base, end)| end - base <= count + 1), "{segments:?}");
        drop(log);
        let log = open(&disk, &dir, config(), recovery(false, 0));
        assert_eq!(log.reader().log_end().0, 4 * count + 6 + first);
        assert_eq!(values(&log.reader(), first + 4 * count + 3).len(), 3);
    }
}

/// f9cd4f0 wrote such a group to one segment and cut it off at the next start, with all that came after it.
#[test]
fn recovery_keeps_what_follows_a_batch_that_claims_billions() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let dir = scratch.path().join("t-0");
    create(&disk, &dir, config()).close().expect("closes");
    let mut next = 0;
    let mut segment = Vec::new();
    for batch in [records("first", 3, 1000), claiming(i32::MAX), claiming(i32::MAX), claiming(i32::MAX)] {
        let mut header = BatchHeader::parse(&batch).expect("header");
        header.base_offset = Offset(next);
        next = header.next_offset().0;
        segment.extend_from_slice(&header.to_bytes());
        segment.extend_from_slice(&batch[HEADER_BYTES..]);
    }
    let path = dir.join("00000000000000000000.log");
    std::fs::write(&path, &segment).expect("writes");
    let config = || LogConfig { index_interval_bytes: 1, ..config() };
    let mut log = open(&disk, &dir, config(), recovery(false, 3));
    assert_eq!(log.reader().log_end(), Offset(next));
    append(&mut log, records("later", 2, 2000));
    assert_eq!(log.reader().segment_paths().len(), 2, "the segment's offsets are used up");
    for _ in 0..2 {
        let reader = log.reader();
        assert_eq!(values(&reader, next), [(next, "later-0".to_owned()), (next + 1, "later-1".to_owned())]);
        for offset in [4, i64::from(i32::MAX) + 3, next - 1] {
            let batch = &reader.read_batches(Offset(offset), 1, ReadBound::LogEnd).expect("readable")[0];
            assert!((batch.header().base_offset.0..batch.header().next_offset().0).contains(&offset), "{offset}");
        }
        drop(log);
        log = open(&disk, &dir, config(), recovery(false, 3));
    }
    // A gap, though, cannot come from an append: there the log ends.
    let mut far = BatchHeader::parse(&segment).expect("header");
    far.base_offset = Offset(next + (1 << 40));
    drop(log);
    let tail = dir.join(format!("{next:020}.log"));
    let bytes = std::fs::read(&tail).expect("reads");
    std::fs::write(&tail, [&bytes[..], &far.to_bytes(), &segment[HEADER_BYTES..far.size()]].concat()).expect("writes");
    let log = open(&disk, &dir, config(), recovery(false, 3));
    assert_eq!(log.reader().log_end(), Offset(next + 2));
}

#[test]
fn a_lookup_by_time_passes_over_lying_batches() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let mut log = create(&disk, &scratch.path().join("t-0"), config());
    append(&mut log, records("early", 3, 1000));
    let garbage = changed(&records("garbage", 3, 1000), |header| {
        header.attributes = header.attributes.with_compression(Compression::Zstd);
        header.max_timestamp = 9000;
    });
    force(&mut log, &[garbage, changed(&claiming(1000), |header| header.max_timestamp = 9000)]);
    append(&mut log, records("late", 3, 5000));
    let reader = log.reader();
    let found = reader.offset_for_time(4000, ReadBound::LogEnd).expect("can be looked up").expect("is there");
    assert_eq!((found.offset, found.timestamp), (Offset(1006), 5000));
    assert_eq!(reader.offset_for_time(8000, ReadBound::LogEnd).expect("can be looked up"), None);
}

#[test]
fn lying_batches_stay_and_hinder_no_compaction() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let compacted = LogConfig { compact: true, delete: false, segment_bytes_max: 2000, ..config() };
    let mut log = create(&disk, &scratch.path().join("t-0"), compacted);
    append(&mut log, records("old", 3, 1000));
    let garbage = changed(&records("garbage", 3, 1000), |header| {
        header.attributes = header.attributes.with_compression(Compression::Zstd);
    });
    // Its records say that they come long after all others.
    let far = {
        let mut builder = BatchBuilder::new().compression(Compression::Lz4).last_offset_delta(1 << 30);
        builder.push_at(1 << 30, 1000, Some(b"k0"), Some(b"far"), &[]);
        changed(&builder.build().expect("builds"), |header| header.last_offset_delta = 0)
    };
    let lies = [claiming(1000), garbage, far];
    force(&mut log, &lies);
    for round in 0..40 {
        append(&mut log, records(&format!("new {round}"), 3, 2000));
    }
    log.sync_now().expect("syncs");
    let reader = log.reader();
    reader.set_high_watermark(reader.log_end());
    let plan = log.plan_compaction(Offset(0)).expect("something to do");
    let replacement = plan.run(WallMillis(5000), 1 << 20, &mut |_| ()).expect("compacts");
    log.apply_compaction(replacement).expect("applies");
    let batches = read_all(&reader, Offset(0), 1 << 20, ReadBound::LogEnd);
    let bodies: Vec<Bytes> = batches.iter().map(|batch| batch.stored_body()).collect();
    for lie in &lies {
        assert!(bodies.iter().any(|body| body[..] == lie[HEADER_BYTES..]), "it is as it was");
    }
    let old = batches.first().expect("the first batch");
    assert!(old.header().base_offset.0 > 0 || old.header().record_count == 0, "what was superseded is gone");
    let last = batches.last().expect("the last batch").records(1 << 20).expect("opens");
    assert_eq!(
        last.map(|record| record.expect("valid").value.expect("a value")).collect::<Vec<_>>(),
        ["new 39-0", "new 39-1", "new 39-2"]
    );
}

/// f9cd4f0 took records of transactions, though there was nobody to end them.
#[test]
fn a_transaction_that_nobody_ends_holds_up_no_reader() {
    let scratch = Scratch::new();
    let disk: Arc<dyn Disk> = Arc::new(FileDisk);
    let dir = scratch.path().join("t-0");
    let mut log = create(&disk, &dir, config());
    append(&mut log, records("before", 2, 1000));
    let mut open_for_ever =
        BatchBuilder::new().transactional(true).producer(ProducerId(9), ProducerEpoch(0), Sequence(0));
    open_for_ever.push(1000, None, Some(b"never committed"), &[]);
    let unverified = CheckedBatch::trusted(open_for_ever.build().expect("builds")).expect("a header");
    log.append_one(now(0), EPOCH, unverified, AppendOrigin::Coordinator).expect("appended");
    append(&mut log, records("after", 2, 1000));
    let reader = log.reader();
    reader.set_high_watermark(Offset(5));
    assert_eq!(reader.last_stable_offset(), Offset(2));
    log.advance_log_start(Offset(4)).expect("committed");
    assert_eq!(
        (reader.log_start(), reader.last_stable_offset()),
        (Offset(4), Offset(4)),
        "never before the log's start"
    );
    log.close().expect("closes");
    for clean in [true, false] {
        crate::support::transactional::downgrade(&disk, &dir);
        let log = open(&disk, &dir, config(), Recovery { abandons_transactions: true, ..recovery(clean, 5) });
        let reader = log.reader();
        reader.set_high_watermark(Offset(5));
        assert_eq!(reader.last_stable_offset(), Offset(5));
        // It counts as aborted: who reads committed records only is told to leave it out.
        let aborted: Vec<_> = reader
            .aborted_between(Offset(0), Offset(5))
            .expect("readable")
            .iter()
            .map(|gone| (gone.first_offset, gone.last_offset))
            .collect();
        assert_eq!(aborted, [(Offset(2), Offset(2))]);
        log.close().expect("closes");
    }
}
