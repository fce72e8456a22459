//! Runs computations over all committed offsets one at a time, and always on the same thread.
//!
//! The allocator keeps what a thread has freed for that thread. On the pool's threads, each would keep the memory of a whole computation.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use stream_types::panics;
use tokio::runtime::Handle;

/// After this wait a computation runs on its caller's thread, if one waits for another broker: that broker is probably down.
const TURN_WAIT: Duration = Duration::from_secs(2);
/// Otherwise the CPU is busy, and running at the same time would only take more memory. That is put off for so many waits.
const TURN_WAITS_MAX: usize = 10;

static AWAITING_BROKERS: AtomicUsize = AtomicUsize::new(0);

/// The first capacity of a buffer that may grow large. A smaller one may reuse a block of another thread, and then grows in that thread's
/// memory.
pub(crate) const START_BYTES: usize = 4096;

/// For pages, scrapes and samples. They may wait for other brokers.
pub(crate) static GATHERING: LargeWork = LargeWork::new("gathering");
/// For the reports that other brokers wait for.
pub(crate) static REPORTING: LargeWork = LargeWork::new("reporting");

type Job = Box<dyn FnOnce() + Send>;

#[derive(Debug)]
pub(crate) struct LargeWork {
    name: &'static str,
    /// Locked for the duration of a computation. The thread starts with the first one.
    thread: Mutex<Option<mpsc::Sender<Job>>>,
}

impl LargeWork {
    const fn new(name: &'static str) -> LargeWork {
        LargeWork { name, thread: Mutex::new(None) }
    }

    /// Runs `work` with the caller's runtime and scope of panics. Blocks: not for tasks.
    pub(crate) fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let Some(mut turn) = self.await_turn() else { return work() };
        if turn.is_none() {
            let (jobs, queued) = mpsc::channel::<Job>();
            let thread = std::thread::Builder::new().name(self.name.to_owned());
            *turn = thread.spawn(move || queued.into_iter().for_each(|job| job())).ok().map(|_| jobs);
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
            if turn.is_some() || AWAITING_BROKERS.load(Ordering::Relaxed) > 0 {
                return turn;
            }
        }
        None
    }
}

/// Blocks until other brokers have responded. Meanwhile other computations may overtake this one.
pub(crate) fn await_brokers<T>(responses: impl Future<Output = T>) -> T {
    AWAITING_BROKERS.fetch_add(1, Ordering::Relaxed);
    let responses = Handle::current().block_on(responses);
    AWAITING_BROKERS.fetch_sub(1, Ordering::Relaxed);
    responses
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn work_runs_on_one_thread_that_survives_a_panic() {
        let work = LargeWork::new("test");
        let first = work.run(|| thread::current().id());
        assert!(catch_unwind(AssertUnwindSafe(|| work.run(|| panic!("a bug")))).is_err());
        assert_eq!(work.run(|| thread::current().id()), first);
        assert_ne!(first, thread::current().id());
    }
}
