//! Truncation and recovery keep records that may be committed, and tell gaps of compaction from lost tails.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use stream_codec::batch::{BatchBuilder, BatchIter};
use stream_disk::Disk;
use stream_disk::memory::{Fault, Loss, MemoryDisk};
use stream_log::delete::Cause;
use stream_log::set_aside::{Disposal, Limits, prune};
use stream_log::{Log, LogConfig, Recovery, SetAsideReason};
use stream_types::{NodeId, Offset, WallMillis};

use crate::support::compacted::{KEY_BYTES, commit, compact, compacted};
use crate::support::*;

const DIR: &str = "data/t-0";

const REPLICATED: Disposal = Disposal::Evictable(Cause::Replicated { topic_id: TOPIC_ID, leader: NodeId(2) });

struct Fixture {
    memory: MemoryDisk,
    disk: Arc<dyn Disk>,
    log: Log,
}

impl Fixture {
    fn empty(seed: u64, config: LogConfig) -> Fixture {
        let memory = MemoryDisk::new(seed);
        memory.create_dir(Path::new("data")).expect("creates");
        memory.sync_dir(Path::new("")).expect("syncs");
        let disk: Arc<dyn Disk> = Arc::new(memory.clone());
        Fixture { log: create(&disk, Path::new(DIR), config), memory, disk }
    }

    /// Offsets 0 to 8, in segments of three batches.
    fn filled(seed: u64, high_watermark: i64) -> Fixture {
        let mut fixture = Fixture::empty(seed, LogConfig { disk_reserve_bytes: 10_000, ..config() });
        for offset in 0..9 {
            if offset % 3 == 0 {
                fixture.log.roll_now(WallMillis(0)).expect("rolls");
            }
            append(&mut fixture.log, records("v", 1, 0));
        }
        fixture.log.sync_now().expect("syncs");
        fixture.log.reader().set_high_watermark(Offset(high_watermark));
        fixture
    }

    fn recover(&mut self, loss: Loss, recovery: Recovery) {
        self.memory.crash(loss);
        self.log = open(&self.disk, Path::new(DIR), self.log.config().clone(), recovery);
    }

    fn shorten(&self, segment: i64, bytes: u64) {
        let file = self.disk.open(&file(segment, ".log")).expect("opens");
        file.set_len(file.len().expect("measures") - bytes).expect("truncates");
    }

    fn replicate(&mut self, offset: i64) {
        let mut builder = BatchBuilder::new().base_offset(Offset(offset)).leader_epoch(EPOCH);
        builder.push(0, Some(b"k"), Some(b"v"), &[]);
        self.log.append_as_follower(now(0), &builder.build().expect("builds")).expect("appends");
    }

    fn offsets(&self) -> Vec<i64> {
        values(&self.log.reader(), 0).into_iter().map(|(offset, _)| offset).collect()
    }

    fn offsets_aside(&self) -> Vec<i64> {
        let list =
            |dir: PathBuf| self.disk.list(&dir).unwrap_or_default().into_iter().map(move |entry| dir.join(entry.name));
        let files = list("data/hanzo-set-aside".into()).flat_map(list);
        let batches = files.flat_map(|path| {
            BatchIter::new(self.disk.read(&path, 1 << 20).expect("reads").into()).map_while(Result::ok)
        });
        let mut offsets: Vec<i64> = batches.map(|batch| batch.header().base_offset.0).collect();
        offsets.sort_unstable();
        offsets
    }

    fn reasons(&mut self) -> Vec<SetAsideReason> {
        self.log.take_set_aside().into_iter().map(|set_aside| set_aside.reason).collect()
    }
}

fn file(offset: i64, suffix: &str) -> PathBuf {
    Path::new(DIR).join(format!("{offset:020}{suffix}"))
}

fn batch_bytes() -> u64 {
    records("v", 1, 0).len() as u64
}

#[test]
fn truncation_keeps_committed_records_through_any_power_loss() {
    for (to, loss) in [0, 1, 3, 7].into_iter().flat_map(|to| [(to, Loss::Everything), (to, Loss::Random)]) {
        for at in 0.. {
            let mut fixture = Fixture::filled(at, 9);
            fixture.memory.inject(fixture.memory.operations() + at, Fault::PowerLoss);
            let is_done = fixture.log.truncate_to(Offset(to), WallMillis(0)).is_ok();
            let reasons = fixture.reasons();
            fixture.recover(loss, Recovery::default());
            let all = [fixture.offsets(), fixture.offsets_aside()].concat();
            assert!((0..9).all(|offset| all.contains(&offset)), "to {to}, {loss:?} at {at}: {all:?}");
            if is_done {
                assert_eq!((reasons, fixture.offsets_aside()), (vec![SetAsideReason::Committed], (to..9).collect()));
                break;
            }
        }
    }
}

#[test]
fn uncommitted_tails_and_records_below_the_leaders_start_are_deleted() {
    for (high_watermark, leader_start) in [(2, 0), (9, 9)] {
        let mut fixture = Fixture::filled(1, high_watermark);
        fixture.log.truncate_diverged(Offset(2), Offset(leader_start), WallMillis(0), |_| Ok(())).expect("truncates");
        assert_eq!((fixture.offsets(), fixture.offsets_aside(), fixture.reasons()), (vec![0, 1], vec![], vec![]));
    }
}

#[test]
fn whole_segments_are_kept_when_the_high_watermark_is_only_a_checkpoint() {
    let mut fixture = Fixture::filled(1, 9);
    fixture.recover(Loss::Nothing, Recovery::default());
    fixture.log.truncate_to(Offset(8), WallMillis(0)).expect("truncates");
    assert_eq!(fixture.reasons(), []);
    fixture.log.truncate_to(Offset(5), WallMillis(0)).expect("truncates");
    assert_eq!((fixture.reasons(), fixture.offsets_aside()), (vec![SetAsideReason::Diverged], vec![5, 6, 7]));
}

#[test]
fn a_torn_tail_is_kept_only_below_the_high_watermark() {
    for (high_watermark, reasons) in [(8, vec![]), (9, vec![SetAsideReason::Recovery])] {
        let mut fixture = Fixture::filled(1, 9);
        fixture.shorten(6, 1);
        fixture.recover(Loss::Nothing, Recovery { high_watermark: Offset(high_watermark), ..Recovery::default() });
        assert_eq!(fixture.reasons(), reasons);
    }
}

#[test]
fn a_full_disk_deletes_nothing_that_may_be_the_last_copy() {
    let mut fixture = Fixture::filled(1, 9);
    fixture.memory.set_capacity(Some(10_000));
    assert!(fixture.log.truncate_to(Offset(5), WallMillis(0)).is_err_and(|error| error.is_no_space()));
    assert_eq!([fixture.offsets(), fixture.offsets_aside()].concat(), Vec::from_iter(0..9));
    fixture.memory.set_capacity(None);
    fixture.log.truncate_to(Offset(5), WallMillis(0)).expect("truncates");
    assert_eq!(fixture.offsets_aside(), [5, 6, 7, 8]);

    fixture.memory.set_capacity(Some(10_000));
    let limits = Limits { bytes_max: 0, disk_reserve_bytes: 10_000 };
    let pruned = prune(&*fixture.disk, Path::new("data"), limits, |_| Disposal::Keep, |_, _| true).expect("prunes");
    assert_eq!(pruned.evicted_bytes, 0);
    let limits = Limits { bytes_max: u64::MAX, ..limits };
    let pruned = prune(&*fixture.disk, Path::new("data"), limits, |_| REPLICATED, |_, _| true).expect("prunes");
    assert_eq!((pruned.evicted_bytes, fixture.offsets_aside()), (4 * batch_bytes(), vec![]));
}

#[test]
fn the_oldest_files_go_above_the_limit_and_all_with_their_topic() {
    let mut fixture = Fixture::filled(1, 9);
    for to in [6, 0] {
        fixture.log.truncate_to(Offset(to), WallMillis(0)).expect("truncates");
    }
    let limits = Limits { bytes_max: 4 * batch_bytes(), disk_reserve_bytes: 0 };
    let pruned = prune(&*fixture.disk, Path::new("data"), limits, |_| REPLICATED, |_, _| true).expect("prunes");
    assert_eq!(
        (pruned.kept.iter().map(|kept| kept.bytes).sum::<u64>(), fixture.offsets_aside()),
        (3 * batch_bytes(), vec![3, 4, 5])
    );
    let deleted = Disposal::Obsolete(Cause::TopicDeleted { topic_id: TOPIC_ID });
    let pruned = prune(&*fixture.disk, Path::new("data"), limits, |_| deleted, |_, _| false).expect("prunes");
    assert_eq!((pruned.evicted_bytes, fixture.offsets_aside()), (0, vec![]));
}

#[test]
fn a_file_is_evicted_only_if_the_log_has_committed_its_batches_again() {
    let mut fixture = Fixture::filled(1, 9);
    fixture.log.truncate_to(Offset(3), WallMillis(0)).expect("truncates");
    let left = |fixture: &Fixture| {
        let (limits, reader) = (Limits { bytes_max: 0, disk_reserve_bytes: 0 }, fixture.log.reader());
        let is_held = |_: &_, file: &Path| reader.holds_file(&*fixture.disk, file);
        prune(&*fixture.disk, Path::new("data"), limits, |_| REPLICATED, is_held).expect("prunes");
        fixture.offsets_aside()
    };
    assert_eq!(left(&fixture), [3, 4, 5, 6, 7, 8]);
    for text in ["v", "v", "v", "v", "other", "v"] {
        append(&mut fixture.log, records(text, 1, 0));
    }
    assert_eq!(left(&fixture), [3, 4, 5, 6, 7, 8]);
    commit(&mut fixture.log);
    assert_eq!(left(&fixture), [6, 7, 8]);
}

#[test]
fn a_damaged_log_is_not_dropped_on_a_full_disk() {
    for step in 0..40 {
        let mut fixture = Fixture::filled(1, 9);
        fixture.memory.inject(fixture.memory.operations() + step, Fault::NoSpace);
        let _ = fixture.log.reset(Offset::ZERO, Some(SetAsideReason::Damaged), WallMillis(0), |_| Ok(()));
        fixture.recover(Loss::Nothing, Recovery::default());
        let all = [fixture.offsets(), fixture.offsets_aside()].concat();
        assert!((0..9).all(|offset| all.contains(&offset)), "step {step}: {all:?}");
    }
}

#[test]
fn a_gap_of_compaction_is_accepted_and_a_lost_tail_after_it_is_not() {
    let evidence = [(3, None), (0, Some(file(0, ".log.deleted"))), (0, Some(file(3, ".log.cleaned")))];
    for (first_dirty, leftover) in evidence {
        let recovery = Recovery { first_dirty: Offset(first_dirty), ..Recovery::default() };
        let mut fixture = Fixture::filled(1, 9);
        fixture.shorten(0, 2 * batch_bytes());
        if let Some(path) = &leftover {
            fixture.disk.create(path).expect("creates");
        }
        fixture.recover(Loss::Nothing, recovery);
        assert_eq!(fixture.offsets(), [0, 3, 4, 5, 6, 7, 8], "{leftover:?}");
        fixture.shorten(3, batch_bytes());
        fixture.recover(Loss::Nothing, recovery);
        assert_eq!((fixture.offsets(), fixture.offsets_aside()), (vec![0, 3, 4], vec![6, 7, 8]), "{leftover:?}");
    }
}

#[test]
fn a_follower_of_a_compacted_log_recovers_all_that_it_copied() {
    let mut fixture = Fixture::empty(1, compacted(150));
    let offsets = [5, 9, 40, 41, 90, 1 << 33, (1 << 33) + 7];
    offsets.into_iter().for_each(|offset| fixture.replicate(offset));
    fixture.recover(Loss::Nothing, Recovery::default());
    assert_eq!(fixture.offsets(), offsets);
}

#[test]
fn truncation_inside_a_gap_ends_where_recovery_will() {
    let mut fixture = Fixture::empty(1, compacted(1000));
    [5, 40].into_iter().for_each(|offset| fixture.replicate(offset));
    assert_eq!(fixture.log.truncate_to(Offset(20), WallMillis(0)).expect("truncates"), Offset(6));
    fixture.log.roll_now(WallMillis(0)).expect("rolls");
    fixture.replicate(20);
    fixture.recover(Loss::Nothing, Recovery::default());
    assert_eq!(fixture.offsets(), [5, 20]);
}

#[test]
fn a_log_whose_records_are_all_deleted_keeps_its_last_epoch() {
    let mut fixture = Fixture::filled(1, 9);
    fixture.log.advance_log_start(Offset(9)).expect("advances");
    fixture.log.expire(now(0), Offset(9)).expect("expires").run().expect("removes");
    fixture.log.sync_now().expect("syncs");
    fixture.recover(Loss::Nothing, Recovery { log_start: Offset(9), ..Recovery::default() });
    assert_eq!(fixture.log.reader().latest_epoch(), Some(EPOCH));
}

#[test]
fn removing_a_tombstone_raises_the_horizon_durably() {
    let mut fixture = Fixture::empty(1, LogConfig { delete_retention_ms: 0, ..compacted(1000) });
    let put = |log: &mut Log, key: &[u8], value: Option<&[u8]>| {
        let mut builder = BatchBuilder::new();
        builder.push(0, Some(key), value, &[]);
        append(log, builder.build().expect("builds"));
        log.roll_now(WallMillis(0)).expect("rolls");
        commit(log);
    };
    put(&mut fixture.log, b"a", Some(b"1"));
    put(&mut fixture.log, b"a", None);
    compact(&mut fixture.log, 0, 1).expect("compacts");
    put(&mut fixture.log, b"b", Some(b"1"));
    for (limit, horizon, offsets) in [(1, 0, vec![1, 2]), (2, 2, vec![2])] {
        let mut plan = fixture.log.plan_compaction(Offset(2)).expect("plans");
        plan.keep_tombstones_from(Offset(limit));
        // Recovery applies it.
        drop(plan.run(WallMillis(9), KEY_BYTES, &mut |_| ()).expect("runs"));
        fixture.recover(Loss::Everything, Recovery::default());
        commit(&mut fixture.log);
        assert_eq!((fixture.log.reader().tombstone_horizon(), fixture.offsets()), (Offset(horizon), offsets));
    }
}

#[test]
fn a_copy_continues_after_a_crash_unless_the_leaders_horizon_has_moved() {
    let mut fixture = Fixture::empty(1, compacted(1000));
    assert!(!fixture.log.has_missed_tombstones(Offset(50), Offset(0)), "it is empty");
    fixture.log.follow_tombstone_horizon(Offset(50)).expect("stores");
    fixture.replicate(5);
    fixture.recover(Loss::Nothing, Recovery::default());
    assert!(!fixture.log.has_missed_tombstones(Offset(50), Offset(0)));
    assert!(fixture.log.has_missed_tombstones(Offset(51), Offset(0)));
    assert!(!fixture.log.has_missed_tombstones(Offset(51), Offset(6)), "all that it has is deleted");
    // Another leader has compacted less, and sends values that the first had removed.
    fixture.log.follow_tombstone_horizon(Offset(0)).expect("stores");
    assert!(fixture.log.has_missed_tombstones(Offset(50), Offset(0)));
}

#[test]
fn an_older_copy_of_a_log_does_not_get_the_horizon_of_its_extent() {
    let [mut current, mut older] = [1, 2].map(|seed| Fixture::empty(seed, compacted(1000)));
    current.log.follow_tombstone_horizon(Offset(8)).expect("stores");
    current.replicate(10);
    commit(&mut current.log);
    older.replicate(5);
    older.recover(Loss::Nothing, Recovery { extent: Some(current.log.reader().extent()), ..Recovery::default() });
    assert!(older.log.has_missed_tombstones(Offset(8), Offset(0)));
}
