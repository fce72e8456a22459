//! The formats, and the decisions that the scenario `tier` of the simulation does not reach.

use std::collections::BTreeMap;

use bytes::Bytes;
use stream_codec::batch::{BatchBuilder, BatchHeader};
use stream_log::{AbortedTransaction, EpochStart, SegmentInfo};
use stream_types::{LeaderEpoch, ManifestId, Now, Offset, PartitionIndex, ProducerId, Uuid, WallMillis};

use super::sweep::is_garbage;
use super::*;

const KEY: PartitionKey = PartitionKey { topic_id: Uuid([0xfb; 16]), partition: PartitionIndex(2) };
const EPOCH: LeaderEpoch = LeaderEpoch(3);

type Objects = BTreeMap<String, Bytes>;

fn segment(base: i64, end: i64, sequence: i64) -> RemoteSegment {
    let id = SegmentId { base: Offset(base), end: Offset(end), leader_epoch: EPOCH, sequence };
    RemoteSegment { id, end: id.end, size: 100, max_timestamp: end, last_epoch: EPOCH, retention_timestamp: end }
}

/// One commit for each range.
fn committed(ranges: impl IntoIterator<Item = (i64, i64)>, page_segments: usize) -> (Manifest, Objects) {
    let (mut manifest, mut objects) = (Manifest::empty(ManifestId::default(), Offset::ZERO, EPOCH), Objects::new());
    for (base, end) in ranges {
        manifest.push(segment(base, end, manifest.id.sequence + 1));
        objects.extend(manifest.seal(&KEY, EPOCH, page_segments));
    }
    (manifest, objects)
}

/// The manifest, and how many objects were read.
fn load(manifest: &Manifest, objects: &Objects, previous: Option<&Manifest>) -> Result<(Manifest, usize), FormatError> {
    let (mut loader, mut reads) = (ManifestLoader::new(KEY, manifest.range(), previous), 0);
    while let Some(key) = loader.next_key() {
        loader.accept(&objects[&key])?;
        reads += 1;
    }
    Ok((loader.finish()?, reads))
}

fn view(manifest: &Manifest, log: std::ops::Range<i64>, epochs: &[(i32, i64)]) -> PartitionView {
    let policy = TierPolicy {
        committed: Some(manifest.range()),
        sequence: manifest.id.sequence,
        is_copy_enabled: true,
        copy_lag_ms: Some(0),
        copy_lag_bytes: None,
        retention_ms: None,
        retention_bytes: None,
        archive_limit: None,
        backups: None,
        oldest_backup: None,
    };
    let epochs =
        epochs.iter().map(|(epoch, start)| EpochStart { epoch: LeaderEpoch(*epoch), start_offset: Offset(*start) });
    let (log_start, log_end, epochs) = (Offset(log.start), Offset(log.end), epochs.collect());
    PartitionView { policy, log_start, local_start: log_start, log_end, local_bytes: 0, closed: Vec::new(), epochs }
}

/// Runs a round against `objects`, and returns the offset ranges that it commits.
fn round(uploader: &mut Uploader, view: &PartitionView, objects: &Objects) -> Vec<(i64, i64)> {
    let mut commits = Vec::new();
    while let Some(action) = uploader.next(Now::default(), view) {
        let outcome = match action {
            Action::Get(key) => objects.get(&key).cloned().map_or(Outcome::Failed, Outcome::Object),
            Action::List(_) => Outcome::Keys(Vec::new()),
            Action::Commit(range) => {
                commits.push((range.start.0, range.end.0));
                Outcome::Done
            }
            _ => Outcome::Done,
        };
        uploader.complete(Now::default(), outcome);
    }
    commits
}

#[test]
fn a_commit_stays_small_however_long_the_manifest_is() {
    let (before, _) = committed((0..2_000).map(|index| (index * 10, index * 10 + 10)), PAGE_SEGMENTS);
    let (manifest, objects) = committed((0..2_001).map(|index| (index * 10, index * 10 + 10)), PAGE_SEGMENTS);
    assert!(objects.values().all(|object| object.len() < 17_000));
    assert_eq!(load(&manifest, &objects, None), Ok((manifest.clone(), 8)));
    assert_eq!(load(&manifest, &objects, Some(&before)), Ok((manifest.clone(), 1)));
    for offset in [0, 2_559, 2_560, 17_925, 20_009] {
        assert_eq!(manifest.segment_from(Offset(offset)).unwrap().id.base, Offset(offset / 10 * 10));
    }
    assert_eq!(manifest.segment_from(Offset(20_010)), None);
}

#[test]
fn any_damage_to_a_manifest_is_noticed() {
    let (manifest, objects) = committed([(0, 10), (10, 20), (20, 30)], 2);
    let root = KEY.manifest(&manifest.id);
    for key in [&root, &KEY.page(&manifest.pages[0].id)] {
        for position in 0..objects[key].len() {
            let mut flipped = objects[key].to_vec();
            flipped[position] ^= 1;
            for damaged in [flipped.into(), objects[key].slice(..position)] {
                let objects = objects.clone().into_iter().chain([(key.clone(), damaged)]).collect();
                assert_eq!(load(&manifest, &objects, None), Err(FormatError::Checksum));
            }
        }
    }
    let older = objects.values().next().unwrap().clone();
    let swapped = objects.clone().into_iter().chain([(root, older)]).collect();
    assert_eq!(load(&manifest, &swapped, None), Err(FormatError::WrongObject));
}

/// Objects outlive releases.
#[test]
fn names_and_formats_are_stable() {
    let (manifest, objects) = committed([(5, 10)], 2);
    let id = manifest.tail[0].id;
    let directory = "tier/-_v7-_v7-_v7-_v7-_v7-w/2";
    assert_eq!(
        KEY.log(&id),
        format!("{directory}/00000000000000000005-00000000000000000010-0000000003-0000000001.log")
    );
    assert_eq!(objects.keys().collect::<Vec<_>>(), [&format!("{directory}/manifest-0000000001-0000000003-73cd4b3a")]);
    let epochs = vec![EpochStart { epoch: EPOCH, start_offset: Offset(5) }];
    let state = SegmentState { epochs: epochs.clone(), producers: Bytes::from_static(b"snapshot") };
    let index = SegmentIndex {
        retention_timestamp: None,
        entries: vec![IndexEntry { offset: Offset(5), position: 0, max_timestamp_before: -1 }],
        aborted: vec![AbortedTransaction {
            producer_id: ProducerId(7),
            first_offset: Offset(6),
            last_offset: Offset(12),
        }],
        epochs,
    };
    let checksum = |object: Bytes| u32::from_be_bytes(*object.last_chunk().unwrap());
    assert_eq!([checksum(index.encode(&id)), checksum(state.encode(&id))], [0x9de488a0, 0xa158184f]);
    assert_eq!(SegmentIndex::decode(&index.encode(&id), &id), Ok(index.clone()));
    assert_eq!(SegmentState::decode(&state.encode(&id), &id), Ok(state));
    assert_eq!(SegmentIndex::decode(&index.encode(&id), &segment(5, 11, 1).id), Err(FormatError::WrongObject));
}

#[test]
fn the_index_leads_to_a_batch_at_or_before_the_wanted_one() {
    let mut builder = BatchBuilder::new();
    builder.push(0, None, None, &[]);
    let header = BatchHeader::parse(&builder.build().unwrap()).unwrap();
    let mut index = SegmentIndex::default();
    // Batch N has the offsets from 10 N, and the timestamp 100 N.
    for number in 0..6 {
        let header = BatchHeader { base_offset: Offset(10 * number), ..header };
        index.add(&header, 40_000 * number.cast_unsigned(), (100 * (number - 1)).max(-1));
    }
    assert_eq!([0, 19, 20, 59].map(|offset| index.position_of(Offset(offset))), [0, 0, 80_000, 160_000]);
    assert_eq!([0, 100, 101, 900].map(|time| index.position_of_time(time)), [0, 0, 80_000, 160_000]);
}

#[test]
fn only_what_no_manifest_can_need_is_garbage() {
    let (mut manifest, _) = committed([(0, 10), (10, 20), (30, 40)], 8);
    manifest.trim_start(Offset(10));
    let is_garbage_now = |key: &str| is_garbage(&KEY, 3, Some(&manifest), key);
    for (base, end, sequence, expected, why) in [
        (0, 10, 1, true, "expired"),
        (10, 20, 2, false, "listed"),
        (10, 15, 2, true, "a failed upload"),
        (20, 30, 3, false, "the only copy of a gap"),
        (30, 45, 3, false, "beyond the manifest"),
        (30, 40, 4, false, "may still be committed"),
    ] {
        assert_eq!(is_garbage_now(&KEY.index(&segment(base, end, sequence).id)), expected, "{why}");
    }
    let root = |sequence| KEY.manifest(&ManifestId { sequence, ..ManifestId::default() });
    assert_eq!([1, 2, 3, 4].map(|sequence| is_garbage_now(&root(sequence))), [true, false, false, false]);
    assert_eq!([3, 4].map(|sequence| is_garbage(&KEY, 3, None, &root(sequence))), [true, false]);
    assert!(!is_garbage(&KEY, 3, None, &format!("{}/1-2-3-1.log", KEY.directory())));
}

#[test]
fn a_leader_on_a_replaced_disk_deletes_nothing() {
    let (manifest, objects) = committed([(0, 10), (10, 20)], 8);
    for replaced in [view(&manifest, 0..0, &[]), view(&manifest, 0..50, &[(4, 0)])] {
        let mut uploader = Uploader::new(KEY, LeaderEpoch(4), 8);
        assert_eq!(round(&mut uploader, &replaced, &objects), []);
        assert_eq!(uploader.problem(), Some(&TierProblem::UnrelatedLog { end: Offset(20) }));
    }
    let unclean = view(&manifest, 0..50, &[(3, 0), (4, 15)]);
    assert_eq!(round(&mut Uploader::new(KEY, LeaderEpoch(4), 8), &unclean, &objects), [(0, 10)]);
}

#[test]
fn delete_records_ends_a_manifest_that_is_lost() {
    let (manifest, _) = committed([(0, 10), (10, 20)], 8);
    let mut uploader = Uploader::new(KEY, EPOCH, 8);
    assert_eq!(round(&mut uploader, &view(&manifest, 19..50, &[(3, 19)]), &Objects::new()), []);
    assert_eq!(round(&mut uploader, &view(&manifest, 20..50, &[(3, 20)]), &Objects::new()), [(20, 20)]);
}

#[test]
fn a_producers_fast_clock_neither_skips_the_copy_lag_nor_stops_uploads() {
    let mut view = view(&committed([], 8).0, 0..20, &[(3, 0)]);
    view.policy.copy_lag_ms = Some(1_000);
    for (max_timestamp, due) in [(4_000, 1), (4_001, 0), (5_100, 0), (i64::MAX, 1)] {
        view.closed = vec![SegmentInfo { base: Offset::ZERO, end: Offset(10), size: 100, max_timestamp }];
        assert_eq!(view.due_segments(WallMillis(5_000), Offset::ZERO).len(), due, "{max_timestamp}");
    }
}
