//! Directories on a disk in memory that loses power.

use std::path::Path;

use bytes::Bytes;
use stream_codec::batch::BatchBuilder;
use stream_disk::memory::{Fault, Loss, MemoryDisk};
use stream_log::delete::{Cause, Mark};
use stream_log::offset_checkpoint::{self, Checkpoint, LOG_START, RECOVERY_POINT};
use stream_log::{AppendOrigin, Appended, CheckedBatch, Log, LogConfig, log_dir};
use stream_replication::FlushPolicy;
use stream_types::{LeaderEpoch, NodeId, Now, PartitionIndex, WallMillis};

use super::checkpoints::Update;
use super::close::close_all;
use super::notes::Noted;
use super::*;
use crate::role::ReplicaConfig;
use crate::{Acks, Append, Appender, Assignment};

const DELETED: Mark = Mark::Deleted(Cause::Accepted);

const OLD: Uuid = Uuid([1; 16]);
const NEW: Uuid = Uuid([2; 16]);

fn id(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, PartitionIndex(0))
}

/// Removes directories at once.
#[derive(Debug)]
struct Removing(Arc<dyn Disk>);

impl LogDirListener for Removing {
    fn dir_failed(&self) {}

    fn remove(&self, dirs: Vec<PathBuf>) {
        for dir in dirs {
            // The power may be gone.
            let _ = stream_log::delete::remove_marked(
                &*self.0,
                dir.parent().expect("it is in a log directory"),
                std::slice::from_ref(&dir),
            );
        }
    }
}

fn load_dirs(disk: &Arc<dyn Disk>, b_is_known: bool, missing: Vec<KnownDir>) -> Result<LogDirs, LogError> {
    let held = |path: &str, id, is_known| HeldDir { path: path.into(), id: Uuid([id; 16]), is_known };
    let held = vec![held("/a", 1, true), held("/b", 2, b_is_known)];
    LogDirs::load(disk, held, 0, missing, Arc::new(Removing(Arc::clone(disk))))
}

fn load(disk: &Arc<dyn Disk>) -> Result<LogDirs, LogError> {
    load_dirs(disk, true, Vec::new())
}

/// A disk with two log directories, the first of which holds `t-0`.
fn new_disk() -> (MemoryDisk, Arc<dyn Disk>) {
    let memory = MemoryDisk::new(1);
    memory.create_dir("/a/t-0".as_ref()).expect("creates");
    memory.create_dir("/b".as_ref()).expect("creates");
    memory.volume("/".as_ref()).expect("opens").sync_all().expect("syncs");
    (memory.clone(), Arc::new(memory))
}

pub(crate) fn config() -> LogConfig {
    LogConfig {
        segment_bytes_max: 1 << 20,
        segment_ms: i64::MAX,
        segment_jitter_ms: 0,
        segment_index_bytes_max: 1 << 20,
        index_interval_bytes: 4096,
        delete: true,
        compact: false,
        retention_ms: None,
        retention_grace_ms: 0,
        retention_bytes: None,
        local_retention: None,
        delete_retention_ms: 0,
        producer_id_expiration_ms: i64::MAX,
        tail_cache_bytes_max: 0,
        disk_reserve_bytes: 0,
        closed_aborts_max: stream_log::CLOSED_ABORTS_MAX,
    }
}

#[test]
fn partitions_are_spread_and_found_again() {
    let (_, disk) = new_disk();
    let dirs = load(&disk).expect("loads");
    let known = dirs.place(&id("t"), OLD).expect("nothing is missing");
    assert!(known.exists && known.dir.starts_with("/a"));
    let new = dirs.place(&id("u"), NEW).expect("nothing is missing");
    assert!(!new.exists && new.dir.starts_with("/b"));
    dirs.forget(&id("t"), NEW);
    assert!(dirs.place(&id("t"), OLD).expect("nothing is missing").exists, "it is another topic's");
    dirs.forget(&id("t"), OLD);
    assert!(!dirs.place(&id("t"), NEW).expect("nothing is missing").exists);
}

#[test]
fn a_directory_of_another_topic_makes_room_for_the_partition() {
    for (deleted, is_kept) in [(vec![], true), (vec![OLD], false)] {
        let (_, disk) = new_disk();
        let dirs = load(&disk).expect("loads");
        let aside = dirs.set_aside(&id("t"), NEW, OLD, &HashSet::from_iter(deleted)).expect("renames");
        assert_eq!(aside.is_some(), is_kept);
        let name = "/a/t-0.01010101010101010101010101010101-stray";
        assert!(aside.is_none_or(|aside| aside == Path::new(name)));
        assert!(!dirs.place(&id("t"), NEW).expect("nothing is missing").exists);
        assert!(
            !load(&disk).expect("loads").place(&id("t"), NEW).expect("nothing is missing").exists,
            "what is stray is no partition"
        );
    }
}

#[test]
fn directories_that_no_topic_asks_for_are_removed_only_if_their_topic_was_deleted() {
    let (_, disk) = new_disk();
    for (name, topic_id) in [("deleted-0", OLD), ("unknown-0", NEW)] {
        let dir = Path::new("/a").join(name);
        Log::create(Arc::clone(&disk), &dir, topic_id, config(), WallMillis(0)).expect("creates");
    }
    let dirs = load(&disk).expect("loads");
    assert!(dirs.place(&id("t"), Uuid([3; 16])).is_ok_and(|place| place.exists));
    let stray = dirs.set_unknown_aside(&HashSet::from([OLD]), |_, _| false).expect("renames");
    assert_eq!(stray, [Path::new("/a/unknown-0.02020202020202020202020202020202-stray")]);
    let names: Vec<_> =
        log_dir::partitions(&*disk, "/a".as_ref()).expect("lists").into_iter().map(|(id, _)| id).collect();
    assert_eq!(names, [id("t")]);
}

/// What clients and the metadata log know of `t-0`.
#[derive(Debug, Clone, Copy)]
struct Known {
    topic_id: Uuid,
    /// Records that were acknowledged.
    acknowledged: i64,
    /// The result of DeleteRecords.
    log_start: i64,
}

fn records(count: i32) -> CheckedBatch {
    let mut batch = BatchBuilder::new();
    for _ in 0..count {
        batch.push(0, None, Some(&Bytes::from_static(b"x")), &[]);
    }
    CheckedBatch::trusted(batch.build().expect("builds")).expect("valid")
}

fn open(disk: &Arc<dyn Disk>, dirs: &LogDirs, topic_id: Uuid) -> Result<Log, LogError> {
    let place = dirs.place(&id("t"), topic_id).expect("nothing is missing");
    let (disk, now) = (Arc::clone(disk), WallMillis(0));
    let mut log = if place.exists {
        Log::open(disk, &place.dir, topic_id, config(), place.recovery, now)?
    } else {
        Log::create(disk, &place.dir, topic_id, config(), now)?
    };
    log.sync_now()?;
    log.reader().set_high_watermark(Offset(i64::MAX));
    Ok(log)
}

fn note_all(dirs: &LogDirs, log: &Log) -> Result<(), LogError> {
    let (id, reader) = (id("t"), log.reader());
    let offsets = [(Noted::RecoveryPoint, reader.synced_offset()), (Noted::LogStart, reader.log_start())];
    dirs.note(offsets.map(|(noted, offset)| (&id, reader.topic_id(), Update::Offset(noted, offset))))
}

/// Appends `count` records, notes how far they are synced, and deletes those below `log_start`.
fn work(dirs: &LogDirs, log: &mut Log, count: i32, log_start: i64, known: &mut Known) -> Result<(), LogError> {
    let appended = log.append_one(Now::default(), LeaderEpoch(0), records(count), AppendOrigin::Client);
    appended.map_err(|error| LogError::Offline { reason: error.to_string() })?;
    log.sync_now()?;
    known.acknowledged = log.reader().log_end().0;
    log.reader().set_high_watermark(log.reader().log_end());
    note_all(dirs, log)?;
    dirs.note([(
        &id("t"),
        log.reader().topic_id(),
        Update::Offset(Noted::LogStart, log.start_without(Offset(log_start))?),
    )])?;
    // Another thread checkpoints the log start before it has moved.
    note_all(dirs, log)?;
    log.advance_log_start(Offset(log_start))?;
    known.log_start = log_start;
    Ok(())
}

/// A topic with 1,000 records is deleted and created again.
fn live(disk: &Arc<dyn Disk>, is_of_f9cd4f0: bool, known: &mut Known) -> Result<(), LogError> {
    let mut dirs = load(disk)?;
    let mut log = open(disk, &dirs, OLD)?;
    work(&dirs, &mut log, 1000, 600, known)?;
    if is_of_f9cd4f0 {
        drop(log);
        for dir in ["/a", "/b"].map(Path::new) {
            // There may be none, and the power may be gone.
            let _ = disk.remove(&dir.join("hanzo-checkpoint-topic-ids"));
            disk.sync_dir(dir).map_err(|_| LogError::Offline { reason: "no power".into() })?;
        }
        dirs = load(disk)?;
        log = open(disk, &dirs, OLD)?;
    }
    *known = Known { topic_id: NEW, acknowledged: 0, log_start: 0 };
    let marked = log.retire(DELETED)?;
    dirs.forget(&id("t"), OLD);
    let mut log = open(disk, &dirs, NEW)?;
    stream_log::delete::remove_marked(&**disk, "/a".as_ref(), &[marked])?;
    work(&dirs, &mut log, 5, 0, known)?;
    work(&dirs, &mut log, 5, 7, known)
}

#[test]
fn a_log_start_that_a_full_disk_refused_is_not_found_by_the_next_start() {
    let (memory, disk) = new_disk();
    let dirs = load(&disk).expect("loads");
    let mut log = open(&disk, &dirs, OLD).expect("opens");
    work(&dirs, &mut log, 10, 2, &mut Known { topic_id: OLD, acknowledged: 0, log_start: 0 }).expect("works");

    memory.set_capacity(Some(0));
    let refused = dirs.note([(&id("t"), OLD, Update::Offset(Noted::LogStart, Offset(5)))]);
    assert!(refused.is_err_and(|error| error.is_no_space()));
    assert!(disk.file_len("/a/hanzo-extents".as_ref()).is_ok(), "its spare had room");

    memory.crash(Loss::Everything);
    let log = open(&disk, &load(&disk).expect("loads"), OLD).expect("opens");
    assert_eq!(log.reader().log_start(), Offset(2));
}

#[test]
fn a_log_that_begins_anew_is_not_measured_by_the_one_that_is_gone() {
    let (_, disk) = new_disk();
    let mut known = Known { topic_id: OLD, acknowledged: 0, log_start: 0 };
    let dirs = load(&disk).expect("loads");
    let mut log = open(&disk, &dirs, OLD).expect("opens");
    work(&dirs, &mut log, 1000, 600, &mut known).expect("the disk does what it should");
    drop(log);
    // Such as by the check of the file system after a power loss.
    disk.remove_dir_all("/a/t-0".as_ref()).expect("it is there");
    let dirs = load(&disk).expect("loads");
    let mut log = open(&disk, &dirs, OLD).expect("begins anew");
    log.append_one(Now::default(), LeaderEpoch(0), records(5), AppendOrigin::Client).expect("fits");
    log.sync_now().expect("syncs");
    drop(log);
    // A crash comes before anything is noted.
    let log = open(&disk, &load(&disk).expect("loads"), OLD).expect("what is there is all that there has to be");
    assert_eq!((log.reader().log_start(), log.reader().log_end()), (Offset(0), Offset(5)));
}

#[test]
fn no_crash_brings_deleted_records_back_or_takes_notes_of_another_topic_for_true() {
    for is_of_f9cd4f0 in [false, true] {
        for loss in [Loss::Everything, Loss::Nothing, Loss::Random] {
            let mut at = 0;
            loop {
                let context = format!("f9cd4f0: {is_of_f9cd4f0}, {loss:?} at {at}");
                let (memory, disk) = new_disk();
                memory.inject(memory.operations() + at, Fault::PowerLoss);
                let mut known = Known { topic_id: OLD, acknowledged: 0, log_start: 0 };
                let is_done = live(&disk, is_of_f9cd4f0, &mut known).is_ok();
                memory.crash(loss);
                let dirs = load(&disk).unwrap_or_else(|error| panic!("{context}: {error}"));
                let log = open(&disk, &dirs, known.topic_id).or_else(|error| {
                    let LogError::TopicIdMismatch { found, .. } = error else { return Err(error) };
                    assert_eq!((found, known.topic_id), (OLD, NEW), "{context}");
                    dirs.set_aside(&id("t"), NEW, OLD, &HashSet::from([OLD]))?;
                    open(&disk, &dirs, NEW)
                });
                let reader = log.unwrap_or_else(|error| panic!("{context}: {error}")).reader();
                assert!(reader.log_end().0 >= known.acknowledged, "{context}: {known:?}, ends at {}", reader.log_end());
                assert!(
                    reader.log_start().0 >= known.log_start,
                    "{context}: {known:?}, starts at {}",
                    reader.log_start()
                );
                let most = if known.topic_id == OLD { 600 } else { 7 };
                assert!(reader.log_start().0 <= most, "{context}: {known:?}, starts at {}", reader.log_start());
                if is_done {
                    break;
                }
                at += 1;
            }
            assert!(at > 50, "there were {at} operations to fail");
        }
    }
}

#[test]
fn offsets_without_ids_get_them_at_the_first_start() {
    let (_, disk) = new_disk();
    Log::create(Arc::clone(&disk), "/a/t-0".as_ref(), OLD, config(), WallMillis(0)).expect("creates");
    let noted = Checkpoint::from([(id("t"), Offset(1000)), (id("gone"), Offset(70))]);
    for name in [RECOVERY_POINT, LOG_START] {
        offset_checkpoint::write(&*disk, "/a".as_ref(), name, &noted).expect("writes");
    }
    for _ in 0..2 {
        let dirs = load(&disk).expect("loads");
        assert_eq!(dirs.place(&id("t"), OLD).expect("nothing is missing").recovery.recovery_point, Offset(1000));
        assert_eq!(dirs.place(&id("t"), NEW).expect("nothing is missing").recovery.log_start, Offset::ZERO);
        assert_eq!(dirs.place(&id("gone"), NEW).expect("nothing is missing").recovery.recovery_point, Offset::ZERO);
    }
    let left = offset_checkpoint::read(&*disk, "/a".as_ref(), RECOVERY_POINT).expect("reads");
    assert_eq!(left, Checkpoint::from([(id("t"), Offset(1000))]));
}

#[test]
fn compaction_goes_on_where_it_was_after_a_restart() {
    let (_, disk) = new_disk();
    let dirs = load(&disk).expect("loads");
    let log = open(&disk, &dirs, OLD).expect("opens");
    let first_dirty = |dirs: &LogDirs, topic| dirs.notes.lock()[0].get(Noted::FirstDirty, &id("t"), topic);
    assert_eq!(first_dirty(&dirs, OLD), None);
    dirs.note([(&id("t"), log.reader().topic_id(), Update::Offset(Noted::FirstDirty, Offset(70)))]).expect("writes");
    let dirs = load(&disk).expect("loads");
    assert_eq!((first_dirty(&dirs, OLD), first_dirty(&dirs, NEW)), (Some(Offset(70)), None));
}

#[test]
fn many_logs_that_are_closed_together_are_durable_up_to_their_ends() {
    let (_, disk) = new_disk();
    let dirs = load(&disk).expect("loads");
    let logs: Vec<Log> = (0..LOGS_WORTH_A_VOLUME_SYNC)
        .map(|number| {
            let dir = PathBuf::from(format!("/b/t-{number}"));
            let mut log = Log::create(Arc::clone(&disk), &dir, NEW, config(), WallMillis(0)).expect("creates");
            let appended = log.append_one(Now::default(), LeaderEpoch(0), records(3), AppendOrigin::Client);
            appended.expect("appends");
            log
        })
        .collect();
    let readers: Vec<_> = logs.iter().map(Log::reader).collect();
    assert!(readers.iter().all(|reader| (reader.log_end(), reader.synced_offset()) == (Offset(3), Offset::ZERO)));
    close_all(&dirs.dirs[1], logs, ONE_THREAD).expect("closes");
    assert!(readers.iter().all(|reader| reader.synced_offset() == Offset(3)), "what the next start goes by");
}

#[test]
fn of_two_copies_the_one_of_its_topic_counts_and_then_that_of_the_older_directory() {
    for (in_a, in_b, b_is_known, wins) in
        [(NEW, NEW, false, "/a"), (NEW, NEW, true, "/b"), (NEW, OLD, true, "/a"), (OLD, NEW, false, "/b")]
    {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(1));
        for (dir, topic_id) in [("/a/t-0", in_a), ("/b/t-0", in_b)] {
            let log = Log::create(Arc::clone(&disk), dir.as_ref(), topic_id, config(), WallMillis(0));
            log.expect("creates").close().expect("closes");
        }
        let dirs = load_dirs(&disk, b_is_known, Vec::new()).expect("loads");
        let place = dirs.place(&id("t"), NEW).expect("nothing is missing");
        assert!(place.dir.starts_with(wins), "{in_a} {in_b} {b_is_known}");
        let aside = dirs.set_unknown_aside(&HashSet::new(), |_, _| false).expect("sets aside");
        assert!(aside.len() == 1 && !aside[0].starts_with(wins), "{aside:?}");
    }
}

#[test]
fn what_may_be_in_a_missing_directory_waits_until_that_is_given_up() {
    let (_, disk) = new_disk();
    let missing = vec![KnownDir::new(Uuid([3; 16]), "/c".as_ref())];
    let dirs = load_dirs(&disk, true, missing).expect("loads");
    assert!(dirs.place(&id("t"), OLD).is_ok());
    assert!(dirs.place(&id("u"), OLD).is_err_and(|reason| reason.ends_with("is missing: /c")));
    dirs.set_unknown_aside(&HashSet::new(), |_, _| false).expect("nothing is unknown");
    assert!(dirs.place(&id("new"), NEW).is_ok(), "what is created now was never there");
    for wrong in ["/a", "/d"] {
        assert!(dirs.give_up(wrong.as_ref(), false).is_err());
    }
    dirs.give_up("/c".as_ref(), true).expect("it could be");
    assert_eq!(dirs.missing().len(), 1);
    dirs.give_up("/c/".as_ref(), false).expect("it is missing");
    assert!(dirs.missing().is_empty() && dirs.give_up("/c".as_ref(), false).is_err());
}

#[test]
fn a_replica_that_is_removed_and_added_again_inherits_no_checkpoints() {
    let (_, disk) = new_disk();
    let dirs = load(&disk).expect("loads");
    let old = dirs.place(&id("t"), OLD).expect("nothing is missing");
    dirs.note([(&id("t"), OLD, Update::Offset(Noted::RecoveryPoint, Offset(50)))]).expect("writes");
    dirs.forget(&id("t"), OLD);
    assert_eq!(dirs.place(&id("t"), OLD).expect("nothing is missing").dir, old.dir);
    let after_crash = load(&disk).expect("loads").place(&id("t"), OLD).expect("nothing is missing");
    assert_eq!(after_crash.recovery.recovery_point, Offset::ZERO);
}

#[derive(Debug)]
struct Producer;

impl Appender for Producer {
    fn placed(&self, _: &Appended) {}
}

/// A sole replica with one record, whose acknowledgement waits for a sync.
fn leader_with_waiting_append(disk: &Arc<dyn Disk>, dirs: &LogDirs) -> Replica<Producer> {
    let (node, now) = (NodeId(1), Now::default());
    let log = open(disk, dirs, OLD).expect("opens");
    let replica = Replica::new(id("t"), OLD, Assignment::alone(node, LeaderEpoch(0)));
    let replica_config = ReplicaConfig { node, flush_policy: FlushPolicy::Auto, flush_messages: i64::MAX };
    replica.activate(now.monotonic, log, replica_config, Offset::ZERO);

    let (batch, origin) = (records(1), AppendOrigin::Client);
    let append = Append { batch, origin, acks: Acks::All, leader_epoch: None, token: Producer };
    assert!(replica.writer().append(now, [append]).replies.is_empty());
    replica
}

#[test]
fn a_move_acknowledges_only_what_survives_a_power_loss() {
    for failing_operation in 0.. {
        let (memory, disk) = new_disk();
        let dirs = load(&disk).expect("loads");
        let replica = leader_with_waiting_append(&disk, &dirs);
        let mut relocation = dirs.begin_relocation(&id("t"), "/b".as_ref(), NEW, Arc::default()).expect("begins");

        let fault_at = memory.operations() + failing_operation;
        memory.inject(fault_at, Fault::Io);
        let effects = dirs.finish_relocation(&replica, &mut relocation).ok().flatten();
        let is_acknowledged = effects.is_some_and(|effects| matches!(effects.replies[..], [(_, Ok(_))]));
        if memory.operations() <= fault_at {
            assert!(is_acknowledged, "a move without a fault has synced the record");
            break;
        }

        memory.crash(Loss::Everything);
        let log = open(&disk, &load(&disk).expect("loads"), OLD).expect("opens");
        let is_stored = log.reader().log_end() == Offset(1);
        assert!(is_stored || !is_acknowledged, "lost after a fault at operation {failing_operation}");
    }
}
