//! The producer state of a broker's logs stays within one limit.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use stream_disk::Disk;
use stream_disk::memory::MemoryDisk;
use stream_log::{AppendError, AppendOrigin, Appended, Log, MemoryBudget, ProducerLimits, Recovery, Usage};
use stream_types::{Monotonic, Now, Offset, WallMillis};

use crate::support::transactional::{append_marker, marker, replicate, transactional, verified, write};
use crate::support::{self, EPOCH, checked, config, produced, recovery};

/// The size of an entry with one batch.
const ENTRY_BYTES: usize = 96;
/// So one log has at most 400.
const ENTRIES_MAX: usize = 1_600;
const IDLE_MIN_SECONDS: u64 = 900;

struct Broker {
    disk: Arc<dyn Disk>,
    budget: Arc<MemoryBudget>,
    logs: Vec<Log>,
    now: Now,
    next_id: i64,
}

impl Broker {
    fn new(log_count: usize) -> Broker {
        Broker::with_limit(log_count, ENTRIES_MAX)
    }

    fn with_limit(log_count: usize, entries_max: usize) -> Broker {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new(1));
        let budget = budget(entries_max);
        let mut logs = Vec::new();
        for index in 0..log_count {
            let mut log = support::create(&disk, &dir(index), config());
            log.share_memory(Arc::clone(&budget));
            logs.push(log);
        }

        let now = Now { monotonic: Monotonic::default(), wall: WallMillis(0) };
        budget.maintain_producers(now);
        Broker { disk, budget, logs, now, next_id: 0 }
    }

    fn wait(&mut self, seconds: u64) {
        let wall = WallMillis(self.now.wall.0 + 1000 * seconds as i64);
        self.now = Now { monotonic: self.now.monotonic.plus(Duration::from_secs(seconds)), wall };
    }

    fn send(&mut self, log: usize, id: i64, sequence: i32) -> Result<Appended, AppendError> {
        self.logs[log].append_one(self.now, EPOCH, checked(produced(id, 0, sequence, 1)), AppendOrigin::Client)
    }

    /// One batch of a new producer. Returns whether it was stored.
    fn send_new(&mut self, log: usize) -> bool {
        self.next_id += 1;
        match self.send(log, self.next_id, 0) {
            Ok(_) => true,
            Err(AppendError::TooManyProducers) => false,
            Err(error) => panic!("{error}"),
        }
    }

    /// Returns how many of the batches were stored.
    fn flood(&mut self, logs: std::ops::Range<usize>, rounds: usize) -> usize {
        (0..rounds).flat_map(|_| logs.clone()).filter(|log| self.send_new(*log)).count()
    }

    /// Opens the logs with a new budget, as a start does.
    fn restart(&mut self, entries_max: usize, is_clean: bool) {
        self.budget = budget(entries_max);
        let mut ends = Vec::new();
        for mut log in std::mem::take(&mut self.logs) {
            log.sync_now().expect("synced");
            ends.push(log.reader().log_end().get());
            if is_clean {
                log.close().expect("closed");
            }
        }

        let producer_bytes_max = Some(self.budget.producer_limits().log_bytes_max());
        for (index, end) in ends.into_iter().enumerate() {
            let recovery = Recovery { producer_bytes_max, ..recovery(is_clean, end) };
            let mut log = support::open(&self.disk, &dir(index), config(), recovery);
            assert!(log.reader().producer_usage().entries <= entries_max / 4, "the log is bounded while it is read");

            log.share_memory(Arc::clone(&self.budget));
            self.budget.evict_producers(self.now);
            self.logs.push(log);
        }
    }

    fn ids(&self, log: usize) -> Vec<i64> {
        self.logs[log].reader().active_producers().iter().map(|producer| producer.producer_id.get()).collect()
    }

    fn entries(&self) -> usize {
        self.budget.producer_stats().entries
    }
}

fn budget(entries_max: usize) -> Arc<MemoryBudget> {
    let limits =
        ProducerLimits { bytes_max: entries_max * ENTRY_BYTES, idle_min: Duration::from_secs(IDLE_MIN_SECONDS) };
    MemoryBudget::with_producer_limits(1 << 30, limits)
}

fn dir(index: usize) -> PathBuf {
    format!("/t-{index}").into()
}

#[test]
fn entries_are_counted_until_they_expire_or_their_log_is_dropped() {
    let mut broker = Broker::new(2);
    broker.flood(0..2, 10);
    assert_eq!((broker.entries(), broker.budget.lent()), (20, 20 * ENTRY_BYTES));

    broker.send(0, 1, 1).expect("a second batch");
    assert_eq!(broker.budget.lent(), 22 * ENTRY_BYTES);

    broker.wait(24 * 3600);
    drop(broker.logs[0].expire(broker.now, Offset::ZERO).expect("expires"));
    assert_eq!((broker.entries(), broker.budget.lent()), (10, 10 * ENTRY_BYTES));

    broker.logs.clear();
    assert_eq!((broker.entries(), broker.budget.lent()), (0, 0));
}

#[test]
fn a_flood_is_rejected_and_stops_neither_known_producers_nor_other_logs() {
    let mut broker = Broker::new(12);
    let stored = broker.flood(0..8, 1_000);
    assert_eq!(stored, ENTRIES_MAX / 4 * 3);
    assert_eq!(broker.budget.rejections(Usage::Producers), 8_000 - stored as u64);

    assert!(broker.send(0, 1, 0).expect("the first producer's retry").is_duplicate);
    assert!(!broker.send(0, 1, 1).expect("its next batch").is_duplicate);
    assert_eq!(broker.flood(8..12, 20), 80);
}

#[test]
fn further_floods_leave_room_for_others_and_stay_within_the_limit() {
    let mut broker = Broker::new(81);
    for first in (0..24).step_by(8) {
        broker.flood(first..first + 8, 200);
    }
    assert_eq!(broker.flood(80..81, 5), 5);

    broker.flood(24..80, 200);
    assert!(broker.entries() <= ENTRIES_MAX, "{}", broker.entries());
}

#[test]
fn one_log_has_at_most_a_quarter_and_makes_room_by_itself() {
    let mut broker = Broker::new(1);
    assert_eq!(broker.flood(0..1, 1_000), ENTRIES_MAX / 4);

    broker.wait(2 * IDLE_MIN_SECONDS);
    assert_eq!(broker.flood(0..1, 300), 300);
}

#[test]
fn a_steady_stream_of_short_lived_producers_is_never_rejected() {
    let mut broker = Broker::new(8);
    for _ in 0..2_000 {
        broker.wait(10);
        assert_eq!(broker.flood(0..8, 1), 8);
        assert!(broker.entries() <= ENTRIES_MAX / 2 + 8);

        // The oldest producer that has to be remembered.
        let id = (broker.next_id - 7 - 8 * (IDLE_MIN_SECONDS as i64 / 10 - 1)).max(1);
        assert!(broker.send(0, id, 0).expect("a retry").is_duplicate);
    }
    assert_eq!(broker.budget.producer_stats().idle_evictions as usize, 16_000 - broker.entries());
}

#[test]
fn the_producers_that_are_idle_longest_go_first_and_never_an_open_transaction() {
    let mut broker = Broker::new(6);
    let open = verified(&broker.logs[0].reader(), transactional(0, 0, 0, "k", None), false);
    broker.logs[0].append_one(broker.now, EPOCH, open, AppendOrigin::Client).expect("appended");
    broker.flood(0..1, 100);
    broker.wait(100);
    broker.flood(1..2, 100);

    // The first producer is the oldest of all by its id, but not by its last batch.
    broker.wait(10 * IDLE_MIN_SECONDS);
    broker.send(0, 1, 1).expect("appended");
    broker.flood(2..6, 160);

    let ids = broker.ids(0);
    assert_eq!(ids[..2], [0, 1]);
    assert!(ids.len() < 70 && ids[2..].iter().copied().eq(103 - ids.len() as i64..=100), "{ids:?}");
    assert_eq!(broker.ids(1).len(), 100);
}

#[test]
fn a_clock_that_jumps_ahead_makes_no_producer_idle() {
    let mut broker = Broker::new(1);
    broker.flood(0..1, 400);

    broker.wait(1);
    broker.now.wall = WallMillis(86_400_000);
    assert!(!broker.send_new(0));
    assert_eq!(broker.entries(), 400);

    broker.wait(2 * IDLE_MIN_SECONDS);
    assert!(broker.send_new(0));
}

#[test]
fn a_rejected_producers_marker_adds_no_entry_and_still_voids_its_guard() {
    let mut broker = Broker::new(1);
    broker.flood(0..1, 400);
    let late = verified(&broker.logs[0].reader(), transactional(1_000, 0, 0, "k", None), true);
    assert!(matches!(write(&mut broker.logs[0], 1_000, "k", None), Err(AppendError::TooManyProducers)));

    append_marker(&mut broker.logs[0], marker(1_000, 1, false, 0), true).expect("appended");
    assert_eq!(broker.entries(), 400);

    broker.wait(2 * IDLE_MIN_SECONDS);
    let result = broker.logs[0].append_one(broker.now, EPOCH, late, AppendOrigin::Client);
    assert!(matches!(result, Err(AppendError::TransactionEnded { .. })), "{result:?}");
}

#[test]
fn followers_forget_their_lowest_offsets_and_take_nothing_from_a_leader() {
    let mut leader = Broker::with_limit(8, usize::MAX / ENTRY_BYTES);
    leader.flood(0..8, 1_000);

    let mut follower = Broker::new(9);
    follower.flood(8..9, 390);
    for log in 0..8 {
        let reader = leader.logs[log].reader();
        replicate(&reader, &mut follower.logs[log], reader.log_end());
        assert!(follower.entries() < 390 + ENTRIES_MAX / 2 + 10, "{}", follower.entries());
    }

    assert_eq!(follower.ids(8).len(), 390);
    for log in 0..8 {
        let ids = follower.ids(log);
        assert!(ids.len() > 50 && leader.ids(log).ends_with(&ids), "{ids:?}");
    }

    // After an election there is room, although every entry looks recent.
    follower.next_id = leader.next_id;
    assert!(follower.send_new(0));
}

#[test]
fn a_start_with_less_memory_keeps_the_newest_producers() {
    for is_clean in [true, false] {
        let mut broker = Broker::with_limit(8, usize::MAX / ENTRY_BYTES);
        broker.flood(0..8, 1_000);
        let last = broker.next_id;
        broker.send(7, last, 1).expect("appended");
        let before: Vec<_> = (0..8).map(|log| broker.ids(log)).collect();

        broker.restart(ENTRIES_MAX, is_clean);
        assert!(broker.entries() <= ENTRIES_MAX / 2);
        assert_eq!(broker.budget.producer_stats().early_evictions as usize, 8_000 - broker.entries());
        for (log, before) in before.iter().enumerate() {
            let ids = broker.ids(log);
            assert!(ids.len() > 50 && before.ends_with(&ids), "{ids:?}");
        }
        assert!(broker.send(7, last, 0).expect("a retry of its older batch").is_duplicate);
    }
}

#[test]
fn a_truncation_brings_no_evicted_producer_back() {
    let mut broker = Broker::new(1);
    broker.flood(0..1, 300);
    broker.wait(2 * IDLE_MIN_SECONDS);
    broker.flood(0..1, 50);
    let before = broker.ids(0);
    assert!(before.len() < 300);

    broker.logs[0].truncate_to(Offset(349), broker.now.wall).expect("truncates");
    assert_eq!(broker.ids(0), before[..before.len() - 1]);
}
