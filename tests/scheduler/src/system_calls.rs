//! Functions of the C library that the linker takes from here instead. On a thread that is not scheduled, each calls the library's own.
//!
//! Every function has the contract of its manual page, and its pointers are used as that allows.

#![allow(clippy::undocumented_unsafe_blocks)]

use std::ffi::{CStr, c_char, c_int, c_long, c_uint, c_void};
use std::io;
use std::net::SocketAddrV4;
use std::sync::atomic::{AtomicPtr, Ordering};
use std::time::Duration;

use libc::{clockid_t, cpu_set_t, epoll_event, pthread_attr_t, pthread_t, sockaddr, socklen_t, timespec};

use crate::files;
use crate::network::{End, address_of};
use crate::threads::{self, NEVER, Start, TICK, Turn, Wait, preemption_point, with_state};

/// The monotonic clock at the start of a run.
const UPTIME: Duration = Duration::from_secs(1_000_000);
/// The wall clock at the start of a run: the first second of 2026.
const SINCE_1970: Duration = Duration::from_secs(1_767_225_600);
/// What a program is told, whatever the machine has.
const CPUS: usize = 2;

/// Defines functions whose body returns `None` to have the C library's function called.
macro_rules! replace {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty $body:block)*) => {$(
        #[unsafe(no_mangle)]
        #[allow(unused_unsafe)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            static ORIGINAL: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());
            let scheduled = || unsafe { $body };
            if let Some(result) = with_state(|_| ()).and_then(|()| scheduled()) {
                return result;
            }
            // Without a lock, which would call `syscall`.
            if ORIGINAL.load(Ordering::Relaxed).is_null() {
                let name = concat!(stringify!($name), "\0");
                ORIGINAL.store(unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr().cast()) }, Ordering::Relaxed);
            }
            type Original = unsafe extern "C" fn($($type),*) -> $result;
            unsafe { std::mem::transmute::<*mut c_void, Original>(ORIGINAL.load(Ordering::Relaxed))($($argument),*) }
        }
    )*};
}

replace! {
    // Variadic in C. Linux passes integers in the same registers either way.
    fn syscall(number: c_long, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize) -> c_long {
        match number {
            libc::SYS_futex => Some(futex(a as *const u32, b as c_int, c as u32, (d as *const timespec).as_ref())),
            libc::SYS_getrandom => Some(getrandom(a as *mut c_void, b, 0) as c_long),
            _ => None,
        }
    }

    fn getrandom(buffer: *mut c_void, len: usize, _flags: c_uint) -> isize {
        with_state(|state| (0..len).for_each(|index| buffer.cast::<u8>().add(index).write(state.entropy.draw() as u8)))?;
        Some(len as isize)
    }

    fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
        preemption_point();
        let now = origin(clock)? + with_state(|state| {
            state.now += TICK;
            state.now
        })?;
        time.write(timespec { tv_sec: now.as_secs() as _, tv_nsec: now.subsec_nanos().into() });
        Some(0)
    }

    fn clock_nanosleep(clock: clockid_t, flags: c_int, time: *const timespec, _left: *mut timespec) -> c_int {
        let origin = if flags & libc::TIMER_ABSTIME == 0 { None } else { Some(origin(clock)?) };
        threads::wait(Wait::Time, deadline(&*time, origin));
        Some(0)
    }

    fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int {
        Some(clock_nanosleep(libc::CLOCK_MONOTONIC, 0, time, left))
    }

    fn sched_yield() -> c_int {
        threads::wait(Wait::Time, now() + TICK);
        Some(0)
    }

    fn sched_getaffinity(_process: libc::pid_t, len: usize, cpus: *mut cpu_set_t) -> c_int {
        cpus.cast::<u8>().write_bytes(0, len);
        (0..CPUS).for_each(|cpu| libc::CPU_SET(cpu, &mut *cpus));
        Some(0)
    }

    fn pthread_create(
        handle: *mut pthread_t,
        attributes: *const pthread_attr_t,
        main: extern "C" fn(*mut c_void) -> *mut c_void,
        argument: *mut c_void
    ) -> c_int {
        with_state(|state| {
            let turn = Turn::new();
            let start = Box::into_raw(Box::new(Start { turn, main, argument }));
            let status = pthread_create(handle, attributes, threads::enter, start.cast());
            if status == 0 {
                state.add(turn, *handle);
            }
            status
        })
    }

    fn pthread_join(handle: pthread_t, _result: *mut *mut c_void) -> c_int {
        if with_state(|state| state.is_alive(handle))? {
            threads::wait(Wait::Exit(handle), NEVER);
        }
        None
    }

    // Only a `file://` store has real files, and they never lose power.
    fn fsync(_file: c_int) -> c_int {
        Some(0)
    }

    // Variadic, like `syscall`.
    fn open64(path: *const c_char, _flags: c_int, _mode: c_uint) -> c_int {
        files::access(CStr::from_ptr(path)).err().map(|error| status(Err(error)))
    }

    fn unlink(path: *const c_char) -> c_int {
        files::access(CStr::from_ptr(path)).err().map(|error| status(Err(error)))
    }

    // An object's ETag has its inode number. With the top bit set, every number has the same length, and so takes the same memory.
    fn statx(dir: c_int, path: *const c_char, flags: c_int, mask: c_uint, found: *mut libc::statx) -> c_int {
        let status = with_state(|_| statx(dir, path, flags, mask, found))?;
        if status == 0 {
            (*found).stx_ino |= 1 << 63;
        }
        Some(status)
    }

    fn bind(socket: c_int, address: *const sockaddr, _len: socklen_t) -> c_int {
        with_state(|state| {
            let machine = state.running().machine;
            status(ipv4(address).and_then(|address| state.network.bind(socket, address, machine)))
        })
    }

    fn connect(socket: c_int, address: *const sockaddr, _len: socklen_t) -> c_int {
        with_state(|state| {
            let machine = state.running().machine;
            status(ipv4(address).and_then(|address| state.network.connect(socket, address, machine)))
        })
    }

    fn accept4(listener: c_int, peer: *mut sockaddr, len: *mut socklen_t, flags: c_int) -> c_int {
        let socket = with_state(|_| accept4(listener, std::ptr::null_mut(), std::ptr::null_mut(), flags))?;
        if socket >= 0 && !peer.is_null() {
            write_address(socket, End::Peer, peer, len);
        }
        Some(socket)
    }

    fn getsockname(socket: c_int, address: *mut sockaddr, len: *mut socklen_t) -> c_int {
        write_address(socket, End::Local, address, len)
    }

    fn getpeername(socket: c_int, address: *mut sockaddr, len: *mut socklen_t) -> c_int {
        write_address(socket, End::Peer, address, len)
    }

    fn setsockopt(_socket: c_int, level: c_int, _name: c_int, _value: *const c_void, _len: socklen_t) -> c_int {
        (level == libc::IPPROTO_TCP).then_some(0)
    }

    fn epoll_create1(flags: c_int) -> c_int {
        with_state(|state| {
            let epoll = epoll_create1(flags);
            state.network.forget_events(epoll);
            epoll
        })
    }

    fn epoll_ctl(epoll: c_int, operation: c_int, descriptor: c_int, event: *mut epoll_event) -> c_int {
        with_state(|state| match operation {
            libc::EPOLL_CTL_DEL => state.network.deregister(descriptor),
            _ => state.network.register(descriptor, (*event).u64),
        });
        None
    }

    fn epoll_wait(epoll: c_int, events: *mut epoll_event, count: c_int, timeout_ms: c_int) -> c_int {
        let timeout = u64::try_from(timeout_ms).map_or(NEVER, Duration::from_millis);
        threads::wait(Wait::Epoll(epoll), now().saturating_add(timeout));
        events.write_bytes(0, count as usize);
        let events = std::slice::from_raw_parts_mut(events, count as usize);
        with_state(|state| state.network.deliver(epoll, state.now, events) as c_int)
    }
}

/// The operations that std and parking_lot use.
unsafe fn futex(word: *const u32, operation: c_int, value: u32, timeout: Option<&timespec>) -> c_long {
    let wait = Wait::Futex(word.addr());
    let deadline = match operation & !libc::FUTEX_PRIVATE_FLAG {
        libc::FUTEX_WAKE => {
            let woken = with_state(|state| state.wake(wait, value as usize));
            preemption_point();
            return woken.unwrap_or_default() as c_long;
        }
        libc::FUTEX_WAIT => timeout.map_or(NEVER, |timeout| deadline(timeout, None)),
        libc::FUTEX_WAIT_BITSET => timeout.map_or(NEVER, |timeout| deadline(timeout, Some(UPTIME))),
        other => panic!("the scheduler does not know futex operation {other}"),
    };
    let result = if unsafe { word.read_volatile() } != value {
        Err(libc::EAGAIN)
    } else if threads::wait(wait, deadline) {
        Ok(())
    } else {
        Err(libc::ETIMEDOUT)
    };
    status(result.map_err(io::Error::from_raw_os_error)).into()
}

fn now() -> Duration {
    with_state(|state| state.now).unwrap_or_default()
}

/// What a clock shows at the start of a run. None for the clocks of CPU time.
fn origin(clock: clockid_t) -> Option<Duration> {
    match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => with_state(|state| {
            let machine = state.running().machine;
            SINCE_1970 + state.clock_leads.get(&machine).copied().unwrap_or_default()
        }),
        libc::CLOCK_MONOTONIC | libc::CLOCK_MONOTONIC_COARSE | libc::CLOCK_BOOTTIME => Some(UPTIME),
        _ => None,
    }
}

/// `time` is a reading of the clock with this origin, or else relative to now.
fn deadline(time: &timespec, origin: Option<Duration>) -> Duration {
    let time = Duration::new(time.tv_sec as u64, time.tv_nsec as u32);
    origin.map_or_else(|| now().saturating_add(time), |origin| time.saturating_sub(origin))
}

fn status(result: io::Result<()>) -> c_int {
    let Err(error) = result else { return 0 };
    unsafe { *libc::__errno_location() = error.raw_os_error().unwrap_or(libc::EIO) };
    -1
}

/// The network has no other kind of address.
unsafe fn ipv4(address: *const sockaddr) -> io::Result<SocketAddrV4> {
    if c_int::from(unsafe { (*address).sa_family }) != libc::AF_INET {
        return Err(io::Error::from_raw_os_error(libc::EADDRNOTAVAIL));
    }
    let address = unsafe { address.cast::<libc::sockaddr_in>().read_unaligned() };
    Ok(SocketAddrV4::new(u32::from_be(address.sin_addr.s_addr).into(), u16::from_be(address.sin_port)))
}

unsafe fn write_address(socket: c_int, end: End, out: *mut sockaddr, len: *mut socklen_t) -> Option<c_int> {
    let address = with_state(|_| address_of(socket, end))??;
    let address = libc::sockaddr_in {
        sin_family: libc::AF_INET as libc::sa_family_t,
        sin_port: address.port().to_be(),
        sin_addr: libc::in_addr { s_addr: address.ip().to_bits().to_be() },
        sin_zero: [0; 8],
    };
    assert!(unsafe { *len } as usize >= size_of_val(&address), "the caller has room for an address");
    unsafe {
        out.cast::<libc::sockaddr_in>().write_unaligned(address);
        len.write(size_of_val(&address) as socklen_t);
    }
    Some(0)
}
