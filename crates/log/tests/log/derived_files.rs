//! Files that are rebuilt where the data proves their content, and segments that a copy of the directory has brought back.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_codec::batch::BatchBuilder;
use stream_disk::Disk;
use stream_disk::memory::MemoryDisk;
use stream_log::{Log, LogError, Recovery, SetAsideReason};
use stream_types::{LeaderEpoch, Offset, WallMillis};

use crate::support::compacted::{commit, compact, compacted};
use crate::support::*;

const DIR: &str = "data/t-0";
const EPOCHS: &str = "leader-epoch-checkpoint";
const TOPIC_ID_FILE: &str = "partition.metadata";

struct Fixture {
    disk: Arc<dyn Disk>,
    recovery: Recovery,
}

impl Fixture {
    /// Offsets 0 to 8 of one key, in three segments with the epochs 0, 2 and 4. `change` comes before the clean stop.
    fn stopped(change: impl FnOnce(&mut Log, &Fixture)) -> Fixture {
        let mut fixture = Fixture { disk: Arc::new(MemoryDisk::new(1)), recovery: Recovery::default() };
        fixture.disk.create_dir(Path::new("data")).expect("creates");
        let mut log = create(&fixture.disk, Path::new(DIR), compacted(10_000));
        for offset in 0..9 {
            if offset % 3 == 0 {
                log.roll_now(WallMillis(0)).expect("rolls");
            }
            let mut builder =
                BatchBuilder::new().base_offset(Offset(offset)).leader_epoch(LeaderEpoch(offset as i32 / 3 * 2));
            builder.push(0, Some(b"k"), Some(b"v"), &[]);
            log.append_as_follower(now(0), &builder.build().expect("builds")).expect("appends");
        }
        commit(&mut log);
        change(&mut log, &fixture);
        let reader = log.reader();
        let end = log.close().expect("closes");
        fixture.recovery = Recovery { extent: Some(reader.extent()), ..recovery(true, end.0) };
        fixture
    }

    fn open(&self) -> Result<Log, LogError> {
        Log::open(Arc::clone(&self.disk), Path::new(DIR), TOPIC_ID, compacted(10_000), self.recovery, WallMillis(0))
    }

    fn read(&self, name: &str) -> Vec<u8> {
        self.disk.read(&path(name), 1 << 20).expect("reads")
    }

    fn write(&self, name: &str, content: &[u8]) {
        self.disk.replace(&path(name), content).expect("writes");
    }

    fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let entries = self.disk.list(Path::new(DIR)).expect("lists").into_iter();
        entries.map(|entry| (entry.name.clone(), self.read(&entry.name))).collect()
    }

    /// Sets one byte of the last batch of the first segment.
    fn damage_header(&self, position: usize, value: u8) {
        let mut segment = self.read(&segment(0));
        let last = segment.len() / 3 * 2;
        segment[last + position] = value;
        self.write(&self::segment(0), &segment);
    }
}

fn path(name: &str) -> PathBuf {
    Path::new(DIR).join(name)
}

fn segment(offset: i64) -> String {
    format!("{offset:020}.log")
}

fn offsets(log: &Log) -> Vec<i64> {
    values(&log.reader(), 0).into_iter().map(|(offset, _)| offset).collect()
}

#[test]
fn unparsable_files_get_their_content_back() {
    for (name, is_clean) in [EPOCHS, TOPIC_ID_FILE].into_iter().flat_map(|name| [(name, true), (name, false)]) {
        let mut fixture = Fixture::stopped(|_, _| ());
        fixture.recovery.clean = is_clean;
        let intact = fixture.read(name);
        fixture.write(name, &vec![0; intact.len()]);
        let mut log = fixture.open().expect("opens");
        assert_eq!((log.take_rebuilt(), fixture.read(name)), (vec![path(name)], intact));
        assert_eq!(log.reader().epoch_of(Offset(5)), Some(LeaderEpoch(2)));
    }
}

#[test]
fn a_batch_that_contradicts_the_others_adds_no_epoch() {
    let fixture = Fixture::stopped(|_, _| ());
    let intact = fixture.read(EPOCHS);
    fixture.write(EPOCHS, b"\0\0\0\0\0");
    fixture.damage_header(15, 3);

    let log = fixture.open().expect("opens");
    assert_eq!(fixture.read(EPOCHS), intact);
    let wrong = log.reader().survey_all().expect("surveys").wrong_epochs;
    assert_eq!(Vec::from_iter(wrong.iter().map(|batch| batch.offset)), [Offset(2)]);
}

#[test]
fn epochs_are_not_rebuilt_from_a_batch_with_a_raised_offset() {
    // The first batch of the second epoch moves beyond the log end, or within its segment.
    for (position, value) in [(3, 1), (7, 5)] {
        let fixture = Fixture::stopped(|_, _| ());
        fixture.write(EPOCHS, b"0\n0\n");
        let mut content = fixture.read(&segment(3));
        content[position] = value;
        fixture.write(&segment(3), &content);
        assert!(fixture.open().is_err_and(|error| error.is_damage()), "byte {position}");
    }
}

#[test]
fn a_topic_id_is_not_guessed() {
    let without_checkpoint = |fixture: &mut Fixture| fixture.recovery.extent = None;
    let with_other_segments = |fixture: &mut Fixture| fixture.write(&segment(6), &fixture.read(&segment(3))[..10]);
    let with_skipped_entries =
        |fixture: &mut Fixture| drop(fixture.disk.create(Path::new("data/hanzo-journal.damaged")));
    for doubt in [without_checkpoint, with_other_segments, with_skipped_entries] as [fn(&mut Fixture); 3] {
        let mut fixture = Fixture::stopped(|_, _| ());
        fixture.write(TOPIC_ID_FILE, b"\0\0\0");
        doubt(&mut fixture);
        assert!(fixture.open().is_err_and(|error| error.is_damage()));
        assert_eq!(fixture.read(TOPIC_ID_FILE), b"\0\0\0");
    }
}

#[test]
fn segments_that_compaction_had_replaced_are_set_aside() {
    for has_extent in [true, false] {
        let mut first_copy = BTreeMap::new();
        let mut fixture = Fixture::stopped(|log, fixture| {
            first_copy = fixture.files();
            compact(log, 0, 1).expect("compacts");
        });
        fixture.recovery.first_dirty = Offset(6);
        fixture.recovery.extent = fixture.recovery.extent.filter(|_| has_extent);
        let second_copy = fixture.files();
        for (name, content) in first_copy.iter().filter(|(name, _)| !second_copy.contains_key(*name)) {
            fixture.write(name, content);
        }
        let mut log = fixture.open().expect("opens");
        let [set_aside] = &log.take_set_aside()[..] else { panic!("nothing is set aside") };
        assert_eq!((set_aside.reason, set_aside.offset), (SetAsideReason::Covered, Offset(3)));
        assert_eq!(offsets(&log), [5, 6, 7, 8]);
    }
}

#[test]
fn a_damaged_base_offset_covers_nothing() {
    let mut fixture = Fixture::stopped(|_, _| ());
    fixture.recovery.first_dirty = Offset(6);
    fixture.damage_header(7, 5);
    // So that the extent differs, and the segments are compared.
    fixture.write(&segment(3), &fixture.read(&segment(3)).repeat(2));
    let reasons = fixture.open().iter_mut().flat_map(Log::take_set_aside).map(|it| it.reason).collect::<Vec<_>>();
    assert!(!reasons.contains(&SetAsideReason::Covered));
    assert!(fixture.files().contains_key(&segment(3)));
}
