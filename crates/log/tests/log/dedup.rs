//! Deduplication in one log: what is a repeat, and when an id stops counting.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use stream_codec::batch::{BatchBuilder, RecordView};
use stream_disk::Disk;
use stream_disk::memory::{Loss, MemoryDisk};
use stream_log::{
    AppendOrigin, CheckedBatch, DedupConfig, DedupStats, EventId, IdHasher, IdSource, Log, MemoryBudget, ReadBound,
    Recovery,
};
use stream_types::{LeaderEpoch, Monotonic, Now, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

use crate::support::{EPOCH, checked, config, create, open, recovery, values};

const WINDOW_MS: u64 = 10_000;
const DIR: &str = "/data/t-0";

/// The value is the id. It is unreadable in generation 0.
#[derive(Debug)]
struct ValueId(Arc<AtomicU64>);

impl IdSource for ValueId {
    fn id_of<'a>(&self, record: &'a RecordView) -> EventId<'a> {
        if self.generation() == 0 {
            EventId::Unreadable
        } else {
            EventId::Bytes(record.value.as_deref().unwrap_or_default().into())
        }
    }

    fn generation(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

struct Fixture {
    disk: MemoryDisk,
    log: Log,
    now: Now,
    generation: Arc<AtomicU64>,
    secret: u8,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture::with_budget(&MemoryBudget::new(usize::MAX))
    }

    fn with_budget(budget: &Arc<MemoryBudget>) -> Fixture {
        let disk = MemoryDisk::new(1);
        disk.create_dir(Path::new("/data")).and_then(|()| disk.sync_dir(Path::new("/"))).expect("created");
        let mut log = create(&(Arc::new(disk.clone()) as _), Path::new(DIR), config());
        log.share_memory(Arc::clone(budget));
        Fixture { disk, log, now: crate::support::now(1_000_000), generation: Arc::new(AtomicU64::new(1)), secret: 0 }
            .enable()
    }

    fn enable(self) -> Fixture {
        self.enable_for("value")
    }

    fn enable_for(mut self, id: &str) -> Fixture {
        // As a broker does, it has a new secret each time.
        self.secret += 1;
        let hasher = IdHasher::new(ValueId(Arc::clone(&self.generation)), [self.secret; 16]);
        self.log
            .set_dedup(self.now, Some(DedupConfig { hasher, id_settings: id.to_owned(), window_ms: WINDOW_MS as i64 }));
        self
    }

    fn wait(&mut self, millis: u64) {
        self.now.monotonic.0 += Monotonic::from_millis(millis).0;
        self.now.wall.0 += millis as i64;
    }

    fn lose_power(mut self, downtime_ms: i64) -> Fixture {
        self.log.sync_now().expect("synced");
        self.disk.crash(Loss::Everything);
        self.log = open(&(Arc::new(self.disk.clone()) as _), Path::new(DIR), config(), recovery(false, 0));
        self.now = crate::support::now(self.now.wall.0 + downtime_ms);
        self.enable()
    }

    fn restart(mut self) -> Fixture {
        let end = self.log.close().expect("closed");
        self.log = open(&(Arc::new(self.disk.clone()) as _), Path::new(DIR), config(), recovery(true, end.get()));
        self.enable()
    }

    /// Appends a record for each word, and returns those that were stored.
    fn send(&mut self, ids: &str) -> String {
        let appended = self.log.append_one(self.now, EPOCH, batch(BatchBuilder::new(), ids), AppendOrigin::Client);
        let stored = values(&self.log.reader(), appended.expect("appended").first_offset.get());
        stored.into_iter().map(|(_, id)| id).collect::<Vec<_>>().join(" ")
    }

    fn tick(&mut self) -> DedupStats {
        self.log.load_ids(self.now, 1 << 20).expect("readable");
        self.log.reader().dedup_stats().expect("it deduplicates")
    }

    fn follow(&mut self, leader: &Fixture) {
        let (reader, from) = (leader.log.reader(), self.log.reader().log_end());
        let records = reader.read(from, 1 << 20, ReadBound::LogEnd, true).expect("read").to_bytes().expect("read");
        self.log
            .append_replicated(self.now, &records, &reader.sample_ages(leader.now.monotonic, from))
            .expect("appended");
    }
}

fn batch(mut builder: BatchBuilder, ids: &str) -> CheckedBatch {
    ids.split(' ').for_each(|id| builder.push(1000, None, Some(id.as_bytes()), &[]));
    checked(builder.build().expect("builds"))
}

fn numbers(range: impl Iterator<Item = u64>) -> String {
    range.map(|number| number.to_string()).collect::<Vec<_>>().join(" ")
}

#[test]
fn repeats_do_not_extend_the_window() {
    let mut it = Fixture::new();
    assert_eq!(it.send("a b a"), "a b");
    it.wait(WINDOW_MS);
    assert_eq!(it.send("a c"), "c");
    it.wait(WINDOW_MS / 100);
    assert_eq!(it.send("a c"), "a");
    assert_eq!((it.tick().counts.repeats, it.log.reader().log_end()), (3, Offset(7)));
}

#[test]
fn ids_of_failed_and_rejected_batches_do_not_count() {
    let mut it = Fixture::new();
    let numbered =
        |sequence, ids| batch(BatchBuilder::new().producer(ProducerId(1), ProducerEpoch(0), Sequence(sequence)), ids);
    let batches = vec![numbered(0, "a a"), numbered(0, "a b"), numbered(0, "b b"), numbered(5, "c"), numbered(2, "a")];
    // The second counts as a retry, because only the first record of the original is stored.
    let results = it.log.append_as_leader(it.now, EPOCH, batches, AppendOrigin::Client);
    assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, true, false, false, true]);
    it.disk.set_capacity(Some(0));
    let batches = vec![batch(BatchBuilder::new(), "d"), batch(BatchBuilder::new(), "d")];
    assert!(it.log.append_as_leader(it.now, EPOCH, batches, AppendOrigin::Client).iter().all(Result::is_err));
    it.disk.set_capacity(None);
    assert_eq!(it.tick().counts.repeats, 2);
    assert_eq!(it.send("a b c d"), "b c d");
}

#[test]
fn ids_of_deleted_records_do_not_count() {
    let mut it = Fixture::new();
    it.send("a b");
    it.log.reader().set_high_watermark(Offset(2));
    it.log.advance_log_start(Offset(1)).expect("deleted");
    assert_eq!(it.send("a b"), "a");
    it.log.truncate_fully(Offset(100), WallMillis(0)).expect("emptied");
    assert_eq!(it.send("a b"), "a b");
}

#[test]
fn ages_survive_a_power_loss_and_unknown_ones_have_expired() {
    for (downtime_ms, is_damaged, stored) in
        [(0, false, ""), (6_000, false, "a"), (-60_000, false, "a b"), (0, true, "a")]
    {
        let mut it = Fixture::new();
        it.send("a");
        it.wait(WINDOW_MS / 2);
        it.send("b");
        it.log.sync_now().expect("synced");
        if is_damaged {
            it.disk.damage(&Path::new(DIR).join("hanzo-append-times"), |bytes| bytes[15] ^= 1).expect("it exists");
        }
        assert_eq!(it.lose_power(downtime_ms).send("a b"), stored, "{downtime_ms}");
    }
}

#[test]
fn a_late_follower_with_another_clock_knows_the_ages() {
    for is_configured_late in [false, true] {
        let (mut leader, mut follower) = (Fixture::new(), Fixture::new());
        follower.now.wall.0 += 3_600_000;
        for id in ["a", "b", "c"] {
            leader.send(id);
            leader.wait(4_000);
        }
        if is_configured_late {
            follower.log.set_dedup(follower.now, None);
            follower.follow(&leader);
            follower = follower.enable();
        } else {
            follower.follow(&leader);
            assert!(!follower.log.has_unloaded_ids(follower.now.monotonic));
        }
        assert_eq!(follower.send("a b c"), "a");
        follower.wait(3_000);
        assert_eq!(follower.send("a b c"), "b");
    }
}

#[test]
fn ids_are_loaded_again_when_their_schema_arrives() {
    let mut it = Fixture::new();
    it.generation.store(0, Ordering::Relaxed);
    assert_eq!(it.send("a b"), "a b");
    it.generation.store(1, Ordering::Relaxed);
    assert_eq!(it.send("a b c"), "c");
}

#[test]
fn a_full_index_shortens_its_window_and_shares_the_memory() {
    let budget = MemoryBudget::new(56_000);
    let mut first = Fixture::with_budget(&budget);
    first.send(&numbers(0..3_000));
    assert_eq!(first.send("0 2999"), "0");
    assert!(first.tick().is_shortened);
    let mut second = Fixture::with_budget(&budget);
    second.send(&numbers(0..400));
    first.tick();
    assert!(!second.tick().is_shortened);
    assert!(budget.indexed() <= 28_000);
    first.wait(2 * WINDOW_MS);
    assert!(!first.tick().is_shortened);
    drop((first, second));
    assert_eq!((budget.indexed(), budget.lent()), (0, 0));
}

#[test]
fn appends_expiry_truncation_and_restarts_match_a_model() {
    let (mut it, mut model, mut state) = (Fixture::new(), BTreeMap::<u64, (Offset, i64)>::new(), 1_u64);
    let mut random = move |bound: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) % bound
    };
    for _ in 0..1_500 {
        it.wait(random(3) * 100);
        let end = it.log.reader().log_end();
        model.retain(|_, (offset, time)| *offset < end && it.now.wall.0 - *time <= WINDOW_MS as i64);
        let ids: Vec<u64> = (0..=random(20)).map(|_| random(2_000)).collect();
        let is_new = |id: &u64| !model.contains_key(id) && model.insert(*id, (end, it.now.wall.0)).is_none();
        let expected = numbers(ids.iter().copied().filter(is_new));
        assert_eq!(it.send(&numbers(ids.into_iter())), expected);
        let stats = it.tick();
        assert_eq!(stats.ids, model.len());
        assert!(stats.bytes <= 40 * stats.ids.max(64));
        match random(100) {
            0 => it = it.lose_power(random(80) as i64 * 100),
            1..4 => drop(
                it.log.truncate_to(end.plus(-(random(100) as i64)).max(Offset::ZERO), it.now.wall).expect("truncated"),
            ),
            _ => {}
        }
    }
}

/// With enough ids for a snapshot, and then `last`.
fn restarted_with_snapshot() -> Fixture {
    let mut it = Fixture::new();
    it.send(&numbers(0..10_000));
    it.send("last");
    it.restart()
}

#[test]
fn a_clean_restart_reads_no_batch_for_its_ids() {
    let mut it = restarted_with_snapshot();
    assert!(!it.log.has_unloaded_ids(it.now.monotonic));
    assert_eq!(it.send("0 9999 last new"), "new");
    let mut it = it.lose_power(0);
    assert_eq!(it.send("0 last new newer"), "newer");
}

#[test]
fn a_snapshot_drops_no_record_that_the_log_has_lost() {
    let mut it = restarted_with_snapshot();
    it.log.truncate_to(Offset(10_000), it.now.wall).expect("truncated");
    let other = batch(BatchBuilder::new(), "else");
    it.log.append_one(it.now, LeaderEpoch(EPOCH.get() + 1), other, AppendOrigin::Client).expect("appended");
    let mut it = it.lose_power(0);
    let again = batch(BatchBuilder::new(), "0 else last");
    let appended = it.log.append_one(it.now, LeaderEpoch(EPOCH.get() + 1), again, AppendOrigin::Client);
    let stored = values(&it.log.reader(), appended.expect("appended").first_offset.get());
    assert_eq!(stored, [(10_003, "last".to_owned())]);
}

#[test]
fn a_missing_first_segment_costs_only_its_own_ids() {
    let mut it = Fixture::new();
    for id in ["a", "b", "c"] {
        it.log.roll_now(it.now.wall).expect("rolled");
        it.send(id);
    }
    it.log.sync_now().expect("synced");
    let known = Recovery { extent: Some(it.log.reader().extent()), ..recovery(true, 3) };
    it.log.close().expect("closed");
    it.disk.remove(&Path::new(DIR).join("00000000000000000000.log")).expect("removed");
    it.log = open(&(Arc::new(it.disk.clone()) as _), Path::new(DIR), config(), known);
    assert_eq!(it.enable().send("a b c d"), "a d");
}

#[test]
fn a_missing_first_segment_is_not_taken_for_a_tiered_one() {
    let mut it = Fixture::new();
    it.send(&numbers(0..10_000));
    it.log.roll_now(it.now.wall).expect("rolled");
    it.send("last");
    it.log.sync_now().expect("synced");
    let known = Recovery { extent: Some(it.log.reader().extent()), ..recovery(true, 10_001) };
    it.log.close().expect("closed");
    it.disk.remove(&Path::new(DIR).join("00000000000000000000.log")).expect("removed");
    it.log = open(&(Arc::new(it.disk.clone()) as _), Path::new(DIR), config(), known);
    assert_eq!(it.enable().send("0 9999 last"), "0 9999");
}

#[test]
fn a_snapshot_of_other_settings_or_with_damage_is_ignored() {
    let mut it = restarted_with_snapshot().enable_for("key");
    assert!(it.log.has_unloaded_ids(it.now.monotonic));
    let path = Path::new(DIR).join("hanzo-event-ids");
    let mut content = it.disk.read(&path, 1 << 20).expect("there is a snapshot");
    content[1000] ^= 1;
    it.disk.replace(&path, &content).expect("written");
    let mut it = it.enable();
    assert!(it.log.has_unloaded_ids(it.now.monotonic));
    assert_eq!(it.send(&numbers(0..10_001)), "10000");
}
