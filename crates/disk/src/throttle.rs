//! Bounds the bulk I/O of one log directory while it delays the syncs that producers wait for.
//!
//! A disk serves its queue in order, so an fsync waits for every byte ahead of it. A slow sync halves the bytes that bulk I/O may have in
//! flight, and a fast one raises them. There is no bound on a fast disk, before the first slow sync, or once producers have stopped.
//!
//! - Nothing starves: permits are granted in order, and one of any size if nothing else is in flight.
//! - A permit covers one disk operation. It is never requested under a log's lock, or while another is held.
//! - Whatever does not ask is exempt: replication, repair, the continuous backup's tail, and the journal's checkpoints.
//!
//! See docs/contributors/adr/2026-12-31-acknowledgements-go-first.md.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::thread_flag::with_flag;

/// One operation at a time.
const LIMIT_BYTES_MIN: u64 = 256 << 10;
/// Above this there is no limit.
const LIMIT_BYTES_MAX: u64 = 16 << 20;
const LIMIT_STEP_BYTES: u64 = 16 << 10;
/// A sync is slow if it takes this much longer than twice the disk's own latency.
const TOLERATED_DELAY: Duration = Duration::from_millis(1);
/// And this for each MiB of its own.
const TIME_PER_MIB: Duration = Duration::from_millis(4);
/// What a disk's latency is taken for at first.
const FIRST_LATENCY: Duration = Duration::from_millis(1);
/// A disk with less latency is local. Its slow syncs mostly wait for a CPU, and a limit would only cost throughput.
const FAST_LATENCY: Duration = Duration::from_micros(300);
/// After this much bulk I/O without a sync, producers have stopped.
const QUIET_BYTES: u64 = 256 << 20;

thread_local! {
    static IS_BACKGROUND: Cell<bool> = const { Cell::new(false) };
}

/// Does `work` with this thread's uncached reads and large writes throttled. It must not hold a log's lock.
pub fn in_background<T>(work: impl FnOnce() -> T) -> T {
    with_flag(&IS_BACKGROUND, true, work)
}

/// What a permit is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bulk {
    /// Yields to every sync that a producer waits for.
    Background,
    /// A producer's own sync that is too large for the journal. Yields only to the small ones.
    LargeSync,
}

/// The throttle of one log directory.
#[derive(Debug, Default)]
pub struct DiskThrottle {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    of_small_syncs: Limit,
    of_large_syncs: Limit,
    /// Of the disk itself: about a fifth of the syncs are faster. The minimum would be a sync that had nothing to write.
    latency: Option<Duration>,
    in_flight_bytes: u64,
    next_ticket: u64,
    /// The first ticket that still waits.
    granted: u64,
}

#[derive(Debug, Default)]
struct Limit {
    bytes: Option<u64>,
    /// Permitted since the last sync.
    quiet_bytes: u64,
}

/// Bytes in flight, until it is dropped.
#[derive(Debug)]
pub struct Permit {
    throttle: Arc<DiskThrottle>,
    bytes: u64,
}

impl DiskThrottle {
    /// Records a sync that producers have waited for. `large_bytes` is its size, if it was a [`Bulk::LargeSync`].
    pub fn record_sync(&self, duration: Duration, large_bytes: Option<u64>) {
        let mut state = self.state.lock();
        let latency = state.estimate_latency(duration, large_bytes.is_some());
        let transfer = TIME_PER_MIB * large_bytes.map_or(0, |bytes| bytes.div_ceil(1 << 20) as u32);
        let limit = if large_bytes.is_some() { &mut state.of_large_syncs } else { &mut state.of_small_syncs };
        limit.quiet_bytes = 0;
        limit.bytes = match duration > 2 * latency + TOLERATED_DELAY + transfer {
            _ if latency < FAST_LATENCY => None,
            true => Some((limit.bytes.unwrap_or(LIMIT_BYTES_MAX) / 2).max(LIMIT_BYTES_MIN)),
            false => limit.bytes.map(|bytes| bytes + LIMIT_STEP_BYTES).filter(|bytes| *bytes <= LIMIT_BYTES_MAX),
        };
    }

    /// Waits until so many more bytes may be in flight; `None` at once if there is no limit.
    pub fn acquire(self: &Arc<Self>, kind: Bulk, bytes: u64) -> Option<Permit> {
        let mut state = self.state.lock();
        state.limit(kind)?;
        let ticket = state.next_ticket;
        state.next_ticket += 1;
        self.changed.wait_while(&mut state, |state| state.granted < ticket || !state.has_room(kind, bytes));
        state.granted += 1;
        state.in_flight_bytes += bytes;
        state.of_small_syncs.count_quiet(bytes);
        state.of_large_syncs.count_quiet(bytes);
        // The next one may fit too.
        self.changed.notify_all();
        Some(Permit { throttle: Arc::clone(self), bytes })
    }

    /// The same within [`in_background`]. `uses_disk` is called only while there is a limit.
    pub(super) fn acquire_for_thread(
        self: &Arc<Self>,
        bytes: usize,
        uses_disk: impl FnOnce() -> bool,
    ) -> Option<Permit> {
        (IS_BACKGROUND.get() && self.is_limited() && uses_disk())
            .then(|| self.acquire(Bulk::Background, bytes as u64))?
    }

    pub(super) fn is_limited(&self) -> bool {
        self.state.lock().limit(Bulk::Background).is_some()
    }
}

impl State {
    fn estimate_latency(&mut self, duration: Duration, is_large: bool) -> Duration {
        let latency = self.latency.get_or_insert(FIRST_LATENCY);
        // The time behind bulk I/O must not become the norm, or the limit would rise without end.
        let was_alone = !is_large && self.in_flight_bytes == 0 && self.of_small_syncs.quiet_bytes == 0;
        if duration < *latency {
            *latency = (*latency - *latency / 16).max(FAST_LATENCY / 10);
        } else if was_alone {
            *latency += *latency / 64;
        }
        *latency
    }

    fn limit(&self, kind: Bulk) -> Option<u64> {
        let of_large_syncs = self.of_large_syncs.bytes.filter(|_| kind == Bulk::Background);
        self.of_small_syncs.bytes.into_iter().chain(of_large_syncs).min()
    }

    fn has_room(&self, kind: Bulk, bytes: u64) -> bool {
        self.in_flight_bytes == 0 || self.limit(kind).is_none_or(|limit| self.in_flight_bytes + bytes <= limit)
    }
}

impl Limit {
    fn count_quiet(&mut self, bytes: u64) {
        self.quiet_bytes += bytes;
        if self.quiet_bytes > QUIET_BYTES {
            self.bytes = None;
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.throttle.state.lock().in_flight_bytes -= self.bytes;
        self.throttle.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::Disk;
    use crate::file::FileDisk;
    use crate::memory::{Loss, MemoryDisk};
    use crate::watched::WatchedDisk;

    const FAST: Duration = Duration::from_millis(1);
    const SLOW: Duration = Duration::from_millis(40);

    fn congest(throttle: &DiskThrottle, large_bytes: Option<u64>) {
        throttle.record_sync(FAST, None);
        (0..8).for_each(|_| throttle.record_sync(SLOW, large_bytes));
    }

    fn limits(throttle: &DiskThrottle) -> [Option<u64>; 2] {
        [Bulk::Background, Bulk::LargeSync].map(|kind| throttle.state.lock().limit(kind))
    }

    fn congested_disk(inner: Arc<dyn Disk>, dir: &Path) -> (WatchedDisk, Arc<DiskThrottle>) {
        let disk = WatchedDisk::new(inner, vec![(dir.to_owned(), Arc::default())]);
        let throttle = Arc::clone(disk.throttle(dir).unwrap());
        congest(&throttle, None);
        (disk, throttle)
    }

    #[test]
    fn syncs_that_are_not_delayed_limit_nothing() {
        for duration in [FAST, SLOW] {
            let throttle = DiskThrottle::default();
            (0..5_000).for_each(|_| throttle.record_sync(duration, None));
            assert_eq!(limits(&throttle), [None, None]);
        }
    }

    #[test]
    fn a_fast_disk_has_no_limit_but_one_empty_sync_does_not_make_one() {
        for (fast_syncs, limit) in [(100, None), (1, Some(LIMIT_BYTES_MIN))] {
            let throttle = DiskThrottle::default();
            (0..fast_syncs).for_each(|_| throttle.record_sync(FAST_LATENCY / 10, None));
            congest(&throttle, None);
            assert_eq!(limits(&throttle), [limit; 2]);
        }
    }

    #[test]
    fn a_disk_that_has_become_slow_gets_a_limit() {
        let throttle = DiskThrottle::default();
        (0..1_000).for_each(|_| throttle.record_sync(FAST_LATENCY / 3, None));
        (0..100).for_each(|_| throttle.record_sync(SLOW, None));
        assert_eq!(limits(&throttle), [Some(LIMIT_BYTES_MIN); 2]);
    }

    #[test]
    fn a_long_replay_does_not_make_slow_syncs_the_norm() {
        let throttle = Arc::new(DiskThrottle::default());
        for _ in 0..10_000 {
            throttle.record_sync(SLOW, None);
            assert!(throttle.acquire(Bulk::Background, 1).is_some());
        }
    }

    #[test]
    fn large_syncs_do_not_limit_each_other() {
        let throttle = DiskThrottle::default();
        congest(&throttle, Some(1 << 20));
        assert_eq!(limits(&throttle), [Some(LIMIT_BYTES_MIN), None]);
        congest(&throttle, None);
        assert_eq!(limits(&throttle), [Some(LIMIT_BYTES_MIN); 2]);
    }

    #[test]
    fn the_limit_ends_when_syncs_are_fast_again_or_stop() {
        let throttle = Arc::new(DiskThrottle::default());
        congest(&throttle, None);
        (0..LIMIT_BYTES_MAX / LIMIT_STEP_BYTES).for_each(|_| throttle.record_sync(FAST, None));
        assert_eq!(limits(&throttle), [None, None]);
        congest(&throttle, None);
        assert_eq!([(); 3].map(|()| throttle.acquire(Bulk::Background, QUIET_BYTES).is_some()), [true, true, false]);
    }

    #[test]
    fn a_request_above_the_limit_gets_its_turn_before_later_ones() {
        let throttle = &Arc::new(DiskThrottle::default());
        congest(throttle, None);
        let order = &Mutex::new(Vec::new());
        std::thread::scope(|scope| {
            let _first = throttle.acquire(Bulk::Background, 1);
            for (tickets, bytes) in [(2, LIMIT_BYTES_MAX), (3, 1)] {
                scope.spawn(move || throttle.acquire(Bulk::Background, bytes).map(|_permit| order.lock().push(bytes)));
                while throttle.state.lock().next_ticket < tickets {
                    std::thread::yield_now();
                }
            }
            assert_eq!(throttle.state.lock().granted, 1);
        });
        assert_eq!(*order.lock(), [LIMIT_BYTES_MAX, 1]);
    }

    #[test]
    fn only_uncached_reads_in_the_background_need_a_permit() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let (disk, throttle) = congested_disk(Arc::new(FileDisk), scratch.path());
        let path = scratch.path().join("file");
        disk.create(&path).unwrap().write_at(b"content", 0).unwrap();
        disk.open_uncached(&path).unwrap().read_at(&mut [0], 0).unwrap();
        in_background(|| disk.open(&path).unwrap().read_at(&mut [0], 0).unwrap());
        assert_eq!(throttle.state.lock().granted, 0);
        let uncached = disk.open_uncached(&path).unwrap();
        in_background(|| [0, 1].map(|position| uncached.read_at(&mut [0], position).unwrap()));
        assert_eq!(throttle.state.lock().granted, 1, "the second read finds its window in memory");
    }

    #[test]
    fn a_large_write_in_the_background_leaves_nothing_for_a_later_sync() {
        let (memory, dir, path) = (MemoryDisk::new(1), Path::new(""), Path::new("file"));
        let (disk, _) = congested_disk(Arc::new(memory.clone()), dir);
        let file = disk.create(path).unwrap();
        disk.sync_dir(dir).unwrap();
        in_background(|| file.write_at(&vec![1; 1 << 20], 0)).unwrap();
        memory.crash(Loss::Everything);
        assert_eq!(memory.file_len(path).unwrap(), 1 << 20);
    }
}
