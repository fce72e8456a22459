//! Runs computations over all committed offsets one at a time, and always on the same thread.
//!
//! The allocator keeps what a thread has freed for that thread. On the pool's threads, each would keep the memory of a whole computation.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use stream_host::{Host, spawn_thread};
use stream_security::Principal;
use stream_types::panics;
use tokio::runtime::Handle;

/// After this wait a computation runs on its caller's thread, if one waits for another broker: that broker is probably down.
const TURN_WAIT: Duration = Duration::from_secs(2);
/// Otherwise the CPU is busy, and running at the same time would only take more memory. That is put off for so many waits.
const TURN_WAITS_MAX: usize = 10;

/// The first capacity of a buffer that may grow large. A smaller one may reuse a block of another thread, and then grows in that thread's
/// memory.
pub(crate) const START_BYTES: usize = 4096;

type Job = Box<dyn FnOnce() + Send>;
/// What ACLs depend on, the type of the result, and the name of its subject.
type Key = (Principal, IpAddr, TypeId, String);
type SharedResult = Arc<OnceLock<Box<dyn Any + Send + Sync>>>;

/// The large computations of one broker.
#[derive(Debug)]
pub(crate) struct LargeWork {
    /// For pages, scrapes and samples. They may wait for other brokers.
    pub(crate) gathering: WorkThread,
    /// For the reports that other brokers wait for.
    pub(crate) reporting: WorkThread,
    awaiting_brokers: Arc<AtomicUsize>,
    /// Shared computations that have not started.
    queued: Arc<Mutex<BTreeMap<Key, SharedResult>>>,
}

impl LargeWork {
    pub(crate) fn new(host: &Arc<dyn Host>) -> LargeWork {
        let awaiting_brokers = Arc::default();
        let thread = |name| WorkThread {
            host: Arc::clone(host),
            name,
            thread: Mutex::new(None),
            awaiting_brokers: Arc::clone(&awaiting_brokers),
        };
        LargeWork {
            gathering: thread("gathering"),
            reporting: thread("reporting"),
            awaiting_brokers,
            queued: Arc::default(),
        }
    }

    /// Computes a result once for all of a user's requests that wait for it. The computation starts after this call, so that users see
    /// their own changes. Blocks: not for tasks.
    pub(crate) fn shared<T: Clone + Send + Sync + 'static>(
        &self,
        principal: &Principal,
        peer: IpAddr,
        name: &str,
        compute: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let key = (principal.clone(), peer, TypeId::of::<T>(), name.to_owned());
        let result = Arc::clone(self.queued.lock().entry(key.clone()).or_default());
        let queued = Arc::clone(&self.queued);
        let compute = move || {
            queued.lock().remove(&key);
            compute()
        };
        let result = result.get_or_init(|| Box::new(self.gathering.run(compute)));
        result.downcast_ref::<T>().expect("the key has the type").clone()
    }

    /// Blocks until other brokers have responded. Meanwhile other computations may overtake this one.
    pub(crate) fn await_brokers<T>(&self, responses: impl Future<Output = T>) -> T {
        self.awaiting_brokers.fetch_add(1, Ordering::Relaxed);
        let responses = Handle::current().block_on(responses);
        self.awaiting_brokers.fetch_sub(1, Ordering::Relaxed);
        responses
    }
}

#[derive(Debug)]
pub(crate) struct WorkThread {
    host: Arc<dyn Host>,
    name: &'static str,
    /// Locked for the duration of a computation. The thread starts with the first one.
    thread: Mutex<Option<mpsc::Sender<Job>>>,
    awaiting_brokers: Arc<AtomicUsize>,
}

impl WorkThread {
    /// Runs `work` with the caller's runtime and scope of panics. Blocks: not for tasks.
    pub(crate) fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let Some(mut turn) = self.await_turn() else { return work() };
        if turn.is_none() {
            let (jobs, queued) = mpsc::channel::<Job>();
            let thread = std::thread::Builder::new().name(self.name.to_owned());
            *turn =
                spawn_thread(&self.host, thread, move || queued.into_iter().for_each(|job| job())).ok().map(|_| jobs);
        }
        let Some(jobs) = &*turn else { return work() };
        let (runtime, scope, (done, result)) = (Handle::try_current().ok(), panics::scope(), mpsc::channel());
        let job = move || {
            let _entered = runtime.as_ref().map(Handle::enter);
            let _ = done.send(catch_unwind(AssertUnwindSafe(|| scope.run(work))));
        };
        jobs.send(Box::new(job)).expect("the thread lives as long as its sender");
        result.recv().expect("every job sends its result").unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Small work is not worth waiting for a turn.
    pub(crate) fn run_if<T: Send + 'static>(&self, is_large: bool, work: impl FnOnce() -> T + Send + 'static) -> T {
        if is_large { self.run(work) } else { work() }
    }

    fn await_turn(&self) -> Option<MutexGuard<'_, Option<mpsc::Sender<Job>>>> {
        for _ in 0..TURN_WAITS_MAX {
            let turn = self.thread.try_lock_for(TURN_WAIT);
            if turn.is_some() || self.awaiting_brokers.load(Ordering::Relaxed) > 0 {
                return turn;
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;
    use std::thread;

    use super::*;

    #[test]
    fn those_who_wait_share_the_next_computation_if_they_are_the_same_user() {
        static WORK: LazyLock<LargeWork> = LazyLock::new(|| LargeWork::new(&crate::linux_host()));
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let get = |user: &'static str| {
            WORK.shared(&Principal::user(user), [127, 0, 0, 1].into(), "", move || {
                (user, COUNT.fetch_add(1, Ordering::SeqCst))
            })
        };
        let waiting = WORK.gathering.run(move || {
            let waiting = ["a", "a", "a", "b"].map(|user| thread::spawn(move || get(user)));
            while WORK.queued.lock().values().map(|result| Arc::strong_count(result) - 1).sum::<usize>() < 4 {
                thread::yield_now();
            }
            waiting
        });
        assert_eq!(waiting.map(|thread| thread.join().unwrap().0), ["a", "a", "a", "b"]);
        assert_eq!(get("a"), ("a", 2), "two computations served four, and a finished one is not reused");
    }

    #[test]
    fn work_runs_on_one_thread_that_survives_a_panic() {
        let work = LargeWork::new(&crate::linux_host()).gathering;
        let first = work.run(|| thread::current().id());
        assert!(catch_unwind(AssertUnwindSafe(|| work.run(|| panic!("a bug")))).is_err());
        assert_eq!(work.run(|| thread::current().id()), first);
        assert_ne!(first, thread::current().id());
    }
}
