//! The formats. `tests/sim/src/backup` runs the machine.

use stream_types::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid, WallMillis};

use super::manifest::VERSION;
use super::*;

const WRITER: Writer = Writer { generation: 2, node: NodeId(7) };
const ID: BackupId = BackupId(99);

fn manifest() -> Manifest {
    let blob = Blob::of(b"batches", ID, 1, 0);
    let piece = |from, end| Piece { from: Offset(from), end: Offset(end), last_epoch: Some(LeaderEpoch(3)), blob };
    let entry = Entry {
        id: PartitionId { topic_id: Uuid([5; 16]), index: PartitionIndex(0) },
        leader_epoch: LeaderEpoch(3),
        log_start: Offset(1),
        end: Offset(9),
        tombstone_horizon: Offset::ZERO,
        as_of: None,
        pieces: vec![piece(0, 4), piece(4, 9)],
        tail: None,
        append_times: Vec::new(),
    };
    Manifest {
        version: VERSION,
        cluster_id: "cluster".to_owned(),
        writer: WRITER,
        id: ID,
        time: WallMillis(1_000),
        first_time: None,
        is_consistent: true,
        metadata_offset: 12,
        image: blob,
        partitions: vec![entry],
        tail: None,
        undo: Vec::new(),
        drops_topic: false,
    }
}

#[test]
fn a_damaged_manifest_is_never_read_as_another() {
    let bytes = manifest().encode();
    assert_eq!(Manifest::decode(&bytes, WRITER, ID), Ok(manifest()));
    for position in 0..bytes.len() {
        let mut damaged = bytes.to_vec();
        damaged[position] ^= 0x10;
        // The gzip header has bytes that mean nothing.
        assert!(Manifest::decode(&damaged, WRITER, ID).ok().is_none_or(|read| read == manifest()), "at {position}");
        assert!(Manifest::decode(&bytes[..position], WRITER, ID).is_err(), "cut at {position}");
    }
}

#[test]
fn a_manifest_that_contradicts_itself_or_its_key_is_rejected() {
    let changes: [fn(&mut Manifest); 7] = [
        |manifest| manifest.version += 1,
        |manifest| manifest.id = BackupId(1),
        |manifest| manifest.image.size = u32::MAX,
        |manifest| manifest.partitions[0].end = Offset(i64::MAX),
        |manifest| manifest.partitions[0].log_start = Offset(-1),
        |manifest| manifest.partitions[0].pieces[1].from = Offset(5),
        |manifest| manifest.partitions.push(manifest.partitions[0].clone()),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut manifest = manifest();
        change(&mut manifest);
        assert!(Manifest::decode(&manifest.encode(), WRITER, ID).is_err(), "change {number}");
    }
}

#[test]
fn only_keys_that_a_backup_writes_are_recognized() {
    for key in [Key::Latest(WRITER), Key::Heartbeat(WRITER), Key::Manifest(WRITER, ID), Key::Data(WRITER, ID, 3)] {
        assert_eq!(Key::parse(&key.to_string()), Some(key));
    }
    for other in ["backup/notes.txt", "backup/data/2/7/latest.json.gz", "backup/data/2/7/99-3", "tier/a/0/0/1-2"] {
        assert_eq!(Key::parse(other), None, "{other}");
    }
}

#[test]
fn ids_rise_when_the_clock_goes_back() {
    let first = BackupId::default().next(WallMillis(5_000), u16::MAX);
    assert!(first.next(WallMillis(-1), 0) > first);
}

#[test]
fn every_backup_is_kept_for_an_hour_and_then_one_for_each_hour() {
    const MINUTE: i64 = 60_000;
    let kept_minutes = |retention_minutes: i64, taken: &[i64], now: i64| {
        let mut kept = Vec::new();
        for minute in 0..=now {
            let time = WallMillis(minute * MINUTE + 5);
            kept.extend(taken.contains(&minute).then(|| BackupId::default().next(time, 0)));
            let times: Vec<_> = kept.iter().map(|id| (*id, id.time())).collect();
            kept = retention::retained(&times, time, retention_minutes * MINUTE).into_iter().collect();
        }
        kept.iter().map(|id| id.time().0 / MINUTE).collect::<Vec<_>>()
    };
    let busy: Vec<i64> = (0..=330).collect();
    assert_eq!(kept_minutes(240, &busy, 330), [119, 179, 239].into_iter().chain(270..=330).collect::<Vec<_>>());
    assert_eq!(kept_minutes(2, &busy, 330), [328, 329, 330]);
    assert_eq!(kept_minutes(0, &busy, 330), [330]);
    // The age of an idle broker's backup counts from its replacement.
    assert_eq!(kept_minutes(120, &[1, 2, 300, 301], 330), [2, 300, 301]);
    assert_eq!(kept_minutes(120, &[1, 2, 300, 301], 430), [301]);
}
