//! The format, and the cases that the simulator does not reach.

use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use stream_codec::batch::{Batch, BatchBuilder, RecordHeader};
use stream_types::{ArchiveProgress, Monotonic, Now, PartitionIndex, Uuid, WallMillis};

use super::*;

const DAY: i64 = 86_400_000;

fn partition() -> ArchivedPartition {
    ArchivedPartition { topic: "t".to_owned(), topic_id: Uuid([0xfb; 16]), partition: PartitionIndex(2) }
}

fn batch(records: &[(i64, &str)]) -> Batch {
    let mut builder = BatchBuilder::new();
    for (timestamp, value) in records {
        builder.push(*timestamp, None, Some(value.as_bytes()), &[]);
    }
    Batch::parse(&builder.build().unwrap()).unwrap()
}

/// An upload of a log with this batch, up to the point where it creates its object.
fn upload(batch: Batch, limits: ObjectLimits) -> (Upload, String, Bytes) {
    let (mut upload, _) = Upload::begin(partition(), limits, ArchiveProgress::default(), batch.header().next_offset());
    let step = upload.on_read(&Batches { batches: vec![batch], ..Batches::default() }).unwrap();
    assert!(matches!(step, Step::Commit { to: ArchiveProgress { claimed_day: Some(_), .. }, .. }), "{step:?}");
    let Step::Create { key, bytes } = upload.on_committed() else { panic!("no object") };
    (upload, key, bytes)
}

#[test]
fn every_line_has_every_field() {
    let mut builder = BatchBuilder::new();
    let header = RecordHeader { key: "h".into(), value: Some(Bytes::from_static(b"\xff")) };
    builder.push(1_796_119_200_123, Some(b"org_1"), Some(b"{\"id\":1}\n"), &[header]);
    builder.push(-1, Some(b"\xfe"), None, &[]);
    let (_, key, bytes) = upload(Batch::parse(&builder.build().unwrap()).unwrap(), ObjectLimits::BROKER);
    let id = partition().topic_id;
    assert_eq!(key, format!("t/date=2026-12-01/{id}-2-00000000000000000000.jsonl.gz"));
    assert_eq!(ArchivedPartition::parse_key(id, &key), Some((PartitionIndex(2), Offset(0))));
    let mut text = String::new();
    flate2::read::GzDecoder::new(&bytes[..]).read_to_string(&mut text).unwrap();
    let tails = [
        r#"0,"timestamp":"2026-12-01T10:00:00.123Z","key":"org_1","key_base64":null,"value":"{\"id\":1}\n","#,
        r#""value_base64":null,"headers":[{"key":"h","value":null,"value_base64":"/w=="}]}"#,
        r#"1,"timestamp":null,"key":null,"key_base64":"/g==","value":null,"value_base64":null,"headers":[]}"#,
    ];
    let head = format!(r#"{{"topic":"t","topic_id":"{id}","partition":2,"offset":"#);
    assert_eq!(text, format!("{head}{}{}\n{head}{}\n", tails[0], tails[1], tails[2]));
}

#[test]
fn a_later_day_or_a_limit_closes_an_object() {
    let records = [(DAY, "a"), (5, "earlier"), (i64::MAX, "no date"), (2 * DAY - 1, "b"), (2 * DAY, "later")];
    let small = ObjectLimits { line_bytes: 200, ..ObjectLimits::BROKER };
    for (limits, end) in [(ObjectLimits::BROKER, 4), (small, 2)] {
        let (_, key, bytes) = upload(batch(&records), limits);
        assert_eq!(Contents::read(&partition(), &key, &bytes).unwrap().end(), Offset(end));
    }
}

#[test]
fn an_existing_object_counts_only_if_it_is_intact_and_agrees_with_the_log() {
    let (_, _, existing) = upload(batch(&[(0, "a"), (0, "b")]), ObjectLimits::BROKER);
    let found = |records: &[(i64, &str)], existing: &[u8]| {
        upload(batch(records), ObjectLimits::BROKER).0.on_created(Some(existing), Offset(records.len() as i64))
    };
    let longer = [(0, "a"), (0, "b"), (0, "c")];
    assert!(matches!(found(&longer, &existing), Ok(Step::Commit { to, .. }) if to.offset == Offset(2)));
    assert!(matches!(found(&longer[..1], &existing), Err(ArchiveError::AheadOfLog { .. })));
    assert!(matches!(found(&[(0, "a"), (0, "x")], &existing), Err(ArchiveError::Conflict { offset: Offset(1), .. })));
    for len in 0..existing.len() {
        assert!(matches!(found(&longer, &existing[..len]), Err(ArchiveError::Damaged { .. })), "{len}");
    }
    let other = ArchivedPartition { partition: PartitionIndex(3), ..partition() };
    assert!(matches!(Contents::read(&other, "key", &existing), Err(ArchiveError::Damaged { .. })));
}

#[test]
fn a_round_is_due_after_the_interval_or_with_a_full_object() {
    let mut schedule = Schedule::default();
    let poll = |schedule: &mut Schedule, millis: u64, archived, last_stable, bytes| {
        let now = Now { monotonic: Monotonic::from_millis(millis), wall: WallMillis(millis as i64) };
        let backlog = Backlog { archived: Offset(archived), last_stable: Offset(last_stable), bytes };
        schedule.poll(now, Duration::from_secs(10), backlog).map(Offset::get)
    };
    assert_eq!(poll(&mut schedule, 0, 0, 0, 0), None);
    assert_eq!(poll(&mut schedule, 50_000, 0, 1, 9), None);
    assert_eq!(poll(&mut schedule, 60_000, 0, 5, 9), Some(5));
    schedule.on_failed(Monotonic::from_millis(60_000));
    assert_eq!(poll(&mut schedule, 60_099, 0, 6, 9), None);
    assert_eq!(poll(&mut schedule, 60_100, 0, 6, 9), Some(6));
    assert_eq!(schedule.due_since(), Some(WallMillis(60_000)));
    schedule.on_uploaded(Offset(6));
    assert_eq!(poll(&mut schedule, 61_000, 6, 7, 9), None);
    assert_eq!(poll(&mut schedule, 62_000, 6, 8, 64 << 20), Some(8));
    assert_eq!(poll(&mut Schedule::default(), 0, 6, 7, 9), Some(7), "a new leader does not wait");
}
