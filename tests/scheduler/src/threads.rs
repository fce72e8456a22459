//! Which thread runs, and what time it is.
//!
//! Exactly one thread has the turn, and only that thread touches [`State`]. Every other thread sleeps in the kernel on its own [`Turn`].

use std::cell::{Cell, UnsafeCell};
use std::collections::BTreeMap;
use std::ffi::{c_int, c_void};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::network::Network;
use crate::random::Random;
use crate::{FileFault, Machine};

pub(crate) const NEVER: Duration = Duration::MAX;
/// What a look at the clock or a yield takes, so that a loop that only waits for time ends.
pub(crate) const TICK: Duration = Duration::from_micros(1);
/// At one in so many preemption points another thread may run first.
const YIELD_ONE_IN: u64 = 20;
/// At one in so many, the thread is descheduled for up to [`STALL_MAX`], whatever locks it holds.
const STALL_ONE_IN: u64 = 4_000;
const STALL_MAX: Duration = Duration::from_millis(20);
/// Of real time. It ends a run in which a thread spins, or waits for something that the scheduler does not know.
const RUN_SECONDS_MAX: u32 = 900;

/// What can end a thread's wait before its deadline.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The wait is over.
    Woken,
    Preempted,
    Time,
    Futex(usize),
    Epoll(c_int),
    Exit(libc::pthread_t),
}

pub(crate) struct Thread {
    turn: &'static Turn,
    /// Counts up in the order of creation.
    number: u64,
    handle: libc::pthread_t,
    pub(crate) machine: Machine,
    wait: Wait,
    deadline: Duration,
}

pub(crate) struct State {
    pub(crate) now: Duration,
    pub(crate) schedule: u64,
    pub(crate) frozen: Vec<Machine>,
    pub(crate) clock_leads: BTreeMap<Machine, Duration>,
    pub(crate) file_fault: Option<(PathBuf, FileFault)>,
    pub(crate) network: Network,
    pub(crate) random: Random,
    /// What the program gets as random bytes.
    pub(crate) entropy: Random,
    threads: Vec<Thread>,
    running: usize,
    created: u64,
    /// A thread that has given up its turn for good, and may still be freeing its memory.
    exiting: Option<libc::pid_t>,
    exit_key: libc::pthread_key_t,
}

struct Shared(UnsafeCell<Option<State>>);

// SAFETY: only the thread that has the turn uses it, and passing the turn orders their accesses.
unsafe impl Sync for Shared {}

static STATE: Shared = Shared(UnsafeCell::new(None));

thread_local! {
    /// Set while a scheduled thread runs the program's code. The scheduler's own calls therefore reach the C library.
    static IS_SCHEDULED: Cell<bool> = const { Cell::new(false) };
}

/// `None` on a thread that is not scheduled.
pub(crate) fn with_state<T>(access: impl FnOnce(&mut State) -> T) -> Option<T> {
    if !IS_SCHEDULED.replace(false) {
        return None;
    }
    // SAFETY: a scheduled thread that runs has the turn, and the cleared flag keeps it from entering twice.
    let result = unsafe { (*STATE.0.get()).as_mut() }.map(access);
    IS_SCHEDULED.set(true);
    result
}

/// Makes this thread the first that is scheduled.
pub(crate) fn start(seed: u64) {
    let mut state = State {
        now: Duration::ZERO,
        schedule: 0,
        frozen: Vec::new(),
        clock_leads: BTreeMap::new(),
        file_fault: None,
        network: Network::new(Random::new(seed, 1)),
        random: Random::new(seed, 2),
        entropy: Random::new(seed, 3),
        threads: Vec::new(),
        running: 0,
        created: 0,
        exiting: None,
        exit_key: 0,
    };
    // SAFETY: the pointers are to locals, and no other thread is scheduled yet.
    unsafe {
        libc::alarm(RUN_SECONDS_MAX);
        libc::pthread_key_create(&mut state.exit_key, Some(exit));
        // Passing the turn is several times as fast on one CPU, and if the woken thread does not preempt its waker.
        let mut cpus: libc::cpu_set_t = std::mem::zeroed();
        libc::CPU_SET(libc::sched_getcpu().max(0) as usize, &mut cpus);
        libc::sched_setaffinity(0, size_of_val(&cpus), &cpus);
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &libc::sched_param { sched_priority: 0 });
        state.add(Turn::new(), libc::pthread_self());
        *STATE.0.get() = Some(state);
    }
    IS_SCHEDULED.set(true);
}

/// Lets other threads run until `wait` ends or `deadline` is reached. Returns whether the thread was woken.
pub(crate) fn wait(wait: Wait, deadline: Duration) -> bool {
    let turns = with_state(|state| {
        let thread = state.running();
        thread.wait = wait;
        thread.deadline = deadline;
        (thread.turn, state.pick())
    });
    let Some((mine, next)) = turns else { return false };
    if !std::ptr::eq(mine, next) {
        IS_SCHEDULED.set(false);
        next.give();
        mine.take();
    }
    with_state(|state| state.resume()) == Some(Wait::Woken)
}

/// A place where a real scheduler could run another thread.
pub(crate) fn preemption_point() {
    let until = with_state(|state| match state.random.one_in(STALL_ONE_IN) {
        true => Some(state.now + state.random.up_to(STALL_MAX)),
        false => state.random.one_in(YIELD_ONE_IN).then_some(state.now),
    });
    if let Some(until) = until.flatten() {
        wait(Wait::Preempted, until);
    }
}

/// What a new thread runs.
pub(crate) struct Start {
    pub(crate) turn: &'static Turn,
    pub(crate) main: extern "C" fn(*mut c_void) -> *mut c_void,
    pub(crate) argument: *mut c_void,
}

/// The start routine of a scheduled thread. Its argument is a boxed [`Start`].
pub(crate) extern "C" fn enter(start: *mut c_void) -> *mut c_void {
    let start = start.cast::<Start>();
    // SAFETY: the creator has passed the box to this thread. It is freed only with the turn, so that the allocator sees one order.
    let start = unsafe {
        (*start).turn.take();
        Box::from_raw(start)
    };
    with_state(|state| {
        state.resume();
        state.run_exit_after(2);
    });
    (start.main)(start.argument)
}

/// A destructor of thread-local data. The program's own destructors may lock and wake, so this puts itself behind them.
extern "C" fn exit(rounds_left: *mut c_void) {
    let next = with_state(|state| {
        if rounds_left.addr() > 1 {
            state.run_exit_after(rounds_left.addr() - 2);
            return None;
        }
        let thread = state.threads.remove(state.running);
        state.wake(Wait::Exit(thread.handle), usize::MAX);
        // SAFETY: it takes no argument.
        state.exiting = Some(unsafe { libc::gettid() });
        Some(state.pick())
    });
    if let Some(next) = next.flatten() {
        IS_SCHEDULED.set(false);
        next.give();
    }
}

impl State {
    pub(crate) fn running(&mut self) -> &mut Thread {
        &mut self.threads[self.running]
    }

    pub(crate) fn add(&mut self, turn: &'static Turn, handle: libc::pthread_t) {
        self.created += 1;
        self.threads.push(Thread {
            turn,
            number: self.created,
            handle,
            machine: 0,
            wait: Wait::Woken,
            deadline: NEVER,
        });
    }

    pub(crate) fn is_alive(&self, handle: libc::pthread_t) -> bool {
        self.threads.iter().any(|thread| thread.handle == handle)
    }

    /// Ends this wait for up to `count` threads, and returns for how many.
    pub(crate) fn wake(&mut self, wait: Wait, count: usize) -> usize {
        let waiting = self.threads.iter_mut().filter(|thread| thread.wait == wait);
        waiting.take(count).map(|thread| thread.wait = Wait::Woken).count()
    }

    /// Chooses the thread that runs next. If all wait, time jumps to when the first can run.
    fn pick(&mut self) -> &'static Turn {
        let polling = self.threads.iter().filter_map(|thread| match thread.wait {
            Wait::Epoll(epoll) => Some(epoll),
            _ => None,
        });
        self.network.collect(polling, self.now);
        let mut earliest = NEVER;
        let mut ties = 0;
        for (index, thread) in self.threads.iter().enumerate() {
            let due = match thread.wait {
                Wait::Preempted => thread.deadline.max(self.now),
                _ if self.frozen.contains(&thread.machine) => continue,
                Wait::Woken => self.now,
                Wait::Epoll(epoll) => thread.deadline.min(self.network.next_event(epoll)).max(self.now),
                Wait::Time | Wait::Futex(_) | Wait::Exit(_) => thread.deadline.max(self.now),
            };
            if due < earliest {
                earliest = due;
                ties = 0;
            }
            // Each of the threads that are due first has the same chance.
            if due == earliest && due != NEVER {
                ties += 1;
                if self.random.one_in(ties) {
                    self.running = index;
                }
            }
        }
        assert!(earliest != NEVER, "deadlock: every thread waits for another");
        self.now = earliest;
        let step = self.running().number << 48 ^ self.now.as_micros() as u64;
        self.schedule = (self.schedule ^ step).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23);
        self.running().turn
    }

    /// The running thread has just got its turn. Returns what it was still waiting for.
    fn resume(&mut self) -> Wait {
        if let Some(exiting) = self.exiting.take() {
            // SAFETY: signal 0 only checks that the thread exists.
            while unsafe { libc::syscall(libc::SYS_tgkill, libc::getpid(), exiting, 0) } == 0 {
                std::thread::yield_now();
            }
        }
        std::mem::replace(&mut self.running().wait, Wait::Woken)
    }

    /// Has [`exit`] run in this thread's next round of destructors, and end the thread `rounds` later.
    fn run_exit_after(&self, rounds: usize) {
        // SAFETY: the value is a number, which nothing dereferences.
        unsafe { libc::pthread_setspecific(self.exit_key, std::ptr::without_provenance(rounds + 1)) };
    }
}

/// A futex on which a thread sleeps until it may run.
pub(crate) struct Turn(AtomicU32);

impl Turn {
    /// It is never freed, because a thread may exit while the one that gave it the turn is still waking it.
    pub(crate) fn new() -> &'static Turn {
        Box::leak(Box::new(Turn(AtomicU32::new(0))))
    }

    fn give(&self) {
        self.0.store(1, Ordering::Release);
        self.futex(libc::FUTEX_WAKE, 1);
    }

    fn take(&self) {
        while self.0.swap(0, Ordering::Acquire) == 0 {
            self.futex(libc::FUTEX_WAIT, 0);
        }
        IS_SCHEDULED.set(true);
    }

    fn futex(&self, operation: c_int, value: u32) {
        let no_timeout = std::ptr::null::<libc::timespec>();
        // SAFETY: the word lives for ever.
        unsafe {
            libc::syscall(libc::SYS_futex, self.0.as_ptr(), operation | libc::FUTEX_PRIVATE_FLAG, value, no_timeout)
        };
    }
}
