//! Makes a program with real threads and sockets deterministic, without a change to it.
//!
//! A test that links this crate gets its own versions of the C library's functions that wait, read a clock, draw random bytes or open a
//! connection (`system_calls`). They pass every call on, except inside [`run`]. There:
//!
//! - One thread runs at a time. When it waits, and at random when it wakes another, the seed picks the next (`threads`).
//! - Time passes only when every thread waits, and by a microsecond for each look at the clock.
//! - TCP connections stay in the process. The seed delays their packets, and a test can cut them (`network`).
//! - A test can make the real files below a directory fail or hang (`files`).
//!
//! Statics and addresses are part of a program's state, so a run repeats only in a new process with the same addresses ([`isolate`]).
//! All of this needs glibc.

#![cfg_attr(not(target_env = "gnu"), allow(dead_code))]

mod files;
mod network;
mod random;
#[cfg(target_env = "gnu")]
mod system_calls;
mod threads;

use std::net::SocketAddrV4;
use std::path::Path;
use std::time::Duration;

pub use files::FileFault;
use threads::{Wait, with_state};

/// Whether [`run`] can be used with this C library.
pub const IS_SUPPORTED: bool = cfg!(target_env = "gnu");

/// The threads and sockets of one node. A thread starts on machine 0.
pub type Machine = u32;

/// What a run was like.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Summary {
    /// A hash of which thread ran when.
    pub schedule: u64,
    pub elapsed: Duration,
}

/// Runs `main`, and the threads that it starts, under the scheduler. The process then exits, because the other threads cannot go on without it.
pub fn run(seed: u64, main: impl FnOnce() + Send) -> ! {
    // On a new thread, because the address of the first one's stack depends on the size of the environment.
    std::thread::scope(|scope| {
        scope.spawn(|| {
            threads::start(seed);
            let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(main));
            // SAFETY: it runs no destructor, which could wait for a lock of a thread that never runs again.
            unsafe { libc::_exit(result.is_err().into()) }
        });
    });
    unreachable!("the thread ends the process")
}

/// Gives a child process the same addresses, whichever shell starts it. They decide the schedule: parking_lot hashes a lock's address to
/// choose when it is fair. This clears the environment, so set variables afterwards. Where a sandbox refuses to turn off address
/// randomization, runs still pass or fail, but may not repeat.
pub fn isolate(command: &mut std::process::Command) {
    use std::os::unix::process::CommandExt;
    // By default the machine's number of CPUs decides which threads share an arena of malloc.
    command.arg0("scheduled").env_clear().env("GLIBC_TUNABLES", "glibc.malloc.arena_max=4096");
    // SAFETY: the closure only makes system calls, and touches no memory of the parent.
    unsafe {
        command.pre_exec(|| {
            disable_address_randomization();
            // A large `ulimit -s` moves every mapping.
            libc::setrlimit(libc::RLIMIT_STACK, &libc::rlimit { rlim_cur: 8 << 20, rlim_max: 8 << 20 });
            Ok(())
        })
    };
}

/// Whether a seed repeats its run here. A container's default seccomp profile keeps [`isolate`] from fixing addresses.
pub fn can_repeat() -> bool {
    // On a thread of its own, which takes the setting with it when it ends.
    IS_SUPPORTED && std::thread::spawn(disable_address_randomization).join().unwrap_or(false)
}

/// For the programs that this thread starts. Returns whether the system allows it.
fn disable_address_randomization() -> bool {
    // SAFETY: it takes no pointer.
    unsafe { libc::personality(libc::ADDR_NO_RANDOMIZE as libc::c_ulong) != -1 }
}

/// The run so far; `None` outside [`run`].
pub fn summary() -> Option<Summary> {
    with_state(|state| Summary { schedule: state.schedule, elapsed: state.now })
}

/// Moves this thread to a machine.
pub fn set_machine(machine: Machine) {
    with_state(|state| state.running().machine = machine);
}

/// Lets up to this much virtual time pass, as a device would. Outside [`run`] it returns at once.
pub fn take_time(longest: Duration) {
    if let Some(until) = with_state(|state| state.now + state.random.up_to(longest)) {
        threads::wait(Wait::Time, until);
    }
}

/// SIGSTOP or SIGCONT for every thread of a machine. Each stops at its next wait, so that it holds no lock that machines share.
pub fn set_frozen(machine: Machine, is_frozen: bool) {
    with_state(|state| set_member(&mut state.frozen, machine, is_frozen)).expect("only the scheduler freezes threads");
}

/// Sets a machine's wall clock this far ahead of the others.
pub fn set_clock_lead(machine: Machine, lead: Duration) {
    with_state(|state| state.clock_leads.insert(machine, lead)).expect("only the scheduler's clocks can be set");
}

/// Holds back, or lets through again, everything that one machine sends to another. As with TCP, it then arrives late and whole.
pub fn set_cut(from: Machine, to: Machine, is_cut: bool) {
    with_state(|state| set_member(&mut state.network.cut, (from, to), is_cut))
        .expect("only the scheduler's network can be cut");
}

/// The same for every connection to this address, in both directions.
pub fn set_silent(address: SocketAddrV4, is_silent: bool) {
    with_state(|state| set_member(&mut state.network.silent, address, is_silent))
        .expect("only the scheduler's ports can be silent");
}

/// Packets take up to this long, apart from a few late ones. Outside [`run`] it does nothing.
pub fn set_latency(longest: Duration) {
    with_state(|state| state.network.jitter_max = longest);
}

/// Begins or ends a fault of the files below `dir`. There is one at a time.
pub fn set_file_fault(dir: &Path, fault: Option<FileFault>) {
    with_state(|state| state.file_fault = fault.map(|fault| (dir.to_owned(), fault)))
        .expect("only the scheduler's files can fail");
}

fn set_member<T: PartialEq>(set: &mut Vec<T>, member: T, is_member: bool) {
    set.retain(|other| *other != member);
    set.extend(is_member.then_some(member));
}
