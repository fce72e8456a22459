//! TCP between the machines of a run.
//!
//! A socket becomes a Unix socket when it is bound or connected, with its IP address in its name. Those have no timers, so the kernel acts
//! the same in every run, and nothing can leave the process. Bytes arrive at once, but a program learns of them from epoll, and those
//! events are delayed here.

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::time::Duration;

use crate::Machine;
use crate::random::Random;
use crate::threads::NEVER;

const LATENCY_MIN: Duration = Duration::from_micros(50);
const JITTER_MAX: Duration = Duration::from_micros(500);
/// One in so many events is up to [`LATE_MAX`] late, as after a lost packet. Other connections overtake it.
const LATE_ONE_IN: u64 = 500;
const LATE_MAX: Duration = Duration::from_millis(50);
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

/// The receiving direction of a connection.
#[derive(Clone, Copy)]
struct Link {
    /// The peer's, and the socket's own.
    machines: (Machine, Machine),
    addresses: [SocketAddrV4; 2],
}

pub(crate) struct Network {
    pub(crate) cut: Vec<(Machine, Machine)>,
    pub(crate) silent: Vec<SocketAddrV4>,
    pub(crate) jitter_max: Duration,
    random: Random,
    /// The machine that last bound each address.
    machines: BTreeMap<SocketAddrV4, Machine>,
    last_port: u16,
    /// The sockets of this network, by their tokens. Tokio's are pointers, and so differ between its epoll instances too.
    registered: BTreeMap<u64, Registration>,
    in_flight: Vec<Event>,
    polled: Vec<libc::pollfd>,
}

struct Registration {
    descriptor: c_int,
    /// None for a listener.
    link: Option<Link>,
}

struct Event {
    epoll: c_int,
    event: libc::epoll_event,
    link: Option<Link>,
    arrival: Duration,
}

/// The abstract name of a Unix socket, as a `sockaddr`.
#[repr(C)]
#[derive(Default)]
struct Name {
    family: libc::sa_family_t,
    /// Begins with a zero, which keeps the name out of the file system.
    tag: [u8; 4],
    process: [u8; 4],
    ip: [u8; 4],
    port: [u8; 2],
}

const TAG: [u8; 4] = *b"\0tcp";
const NAME_LEN: libc::socklen_t = size_of::<Name>() as libc::socklen_t;

impl Name {
    fn of(address: SocketAddrV4) -> Name {
        Name {
            family: libc::AF_UNIX as libc::sa_family_t,
            tag: TAG,
            process: std::process::id().to_be_bytes(),
            ip: address.ip().octets(),
            port: address.port().to_be_bytes(),
        }
    }
}

/// Which end of a connection.
#[derive(Clone, Copy)]
pub(crate) enum End {
    Local,
    Peer,
}

/// None if the descriptor is not a socket of this network, or has no such end.
pub(crate) fn address_of(socket: c_int, end: End) -> Option<SocketAddrV4> {
    let mut name = Name::default();
    let mut len = NAME_LEN;
    // SAFETY: the kernel writes at most `len` bytes.
    let status = unsafe {
        match end {
            End::Local => libc::getsockname(socket, (&raw mut name).cast(), &mut len),
            End::Peer => libc::getpeername(socket, (&raw mut name).cast(), &mut len),
        }
    };
    let is_ours = status == 0 && len == NAME_LEN && c_int::from(name.family) == libc::AF_UNIX && name.tag == TAG;
    is_ours.then(|| SocketAddrV4::new(name.ip.into(), u16::from_be_bytes(name.port)))
}

fn check(status: c_int) -> io::Result<c_int> {
    if status < 0 { Err(io::Error::last_os_error()) } else { Ok(status) }
}

impl Network {
    pub(crate) fn new(random: Random) -> Network {
        Network {
            cut: Vec::new(),
            silent: Vec::new(),
            jitter_max: JITTER_MAX,
            random,
            machines: BTreeMap::new(),
            last_port: 0,
            registered: BTreeMap::new(),
            in_flight: Vec::new(),
            polled: Vec::new(),
        }
    }

    pub(crate) fn bind(&mut self, socket: c_int, mut address: SocketAddrV4, machine: Machine) -> io::Result<()> {
        if address.port() == 0 {
            self.last_port = self.last_port.wrapping_add(1).max(FIRST_EPHEMERAL_PORT);
            address.set_port(self.last_port);
        }
        // SAFETY: the new descriptor has no other owner, and `socket` stays open, as a copy of it.
        unsafe {
            let nonblocking = check(libc::fcntl(socket, libc::F_GETFL))? & libc::O_NONBLOCK;
            let unix = OwnedFd::from_raw_fd(check(libc::socket(libc::AF_UNIX, libc::SOCK_STREAM | nonblocking, 0))?);
            check(libc::bind(unix.as_raw_fd(), std::ptr::from_ref(&Name::of(address)).cast(), NAME_LEN))?;
            check(libc::dup3(unix.as_raw_fd(), socket, libc::O_CLOEXEC))?;
        }
        self.machines.insert(address, machine);
        Ok(())
    }

    pub(crate) fn connect(&mut self, socket: c_int, address: SocketAddrV4, machine: Machine) -> io::Result<()> {
        // The ports have wrapped around, and an old connection still has this one.
        while let Err(error) = self.bind(socket, SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0), machine) {
            if error.kind() != io::ErrorKind::AddrInUse {
                return Err(error);
            }
        }
        // SAFETY: the name has this length.
        check(unsafe { libc::connect(socket, std::ptr::from_ref(&Name::of(address)).cast(), NAME_LEN) }).map(drop)
    }

    pub(crate) fn register(&mut self, descriptor: c_int, token: u64) {
        let locate = |end| self.machines.get_key_value(&address_of(descriptor, end)?);
        if let Some((address, machine)) = locate(End::Local) {
            let link = locate(End::Peer)
                .map(|(peer_address, peer)| Link { machines: (*peer, *machine), addresses: [*peer_address, *address] });
            self.registered.insert(token, Registration { descriptor, link });
        }
    }

    /// A token may be a pointer, so its events must go with it.
    pub(crate) fn deregister(&mut self, descriptor: c_int) {
        for (token, _) in self.registered.extract_if(.., |_, it| it.descriptor == descriptor) {
            self.in_flight.retain(|it| { it.event.u64 } != token);
        }
    }

    /// The number `epoll` is used again.
    pub(crate) fn forget_events(&mut self, epoll: c_int) {
        self.in_flight.retain(|it| it.epoll != epoll);
    }

    /// Takes the new events of these epoll descriptors from the kernel, and gives each its time of arrival.
    pub(crate) fn collect(&mut self, epolls: impl Iterator<Item = c_int>, now: Duration) {
        let mut polled = std::mem::take(&mut self.polled);
        polled.clear();
        polled.extend(epolls.map(|fd| libc::pollfd { fd, events: libc::POLLIN, revents: 0 }));
        // SAFETY: the vector has this length.
        unsafe { libc::poll(polled.as_mut_ptr(), polled.len() as libc::nfds_t, 0) };
        for epoll in polled.iter().filter(|polled| polled.revents != 0).map(|polled| polled.fd) {
            let mut events = [libc::epoll_event { events: 0, u64: 0 }; 64];
            // SAFETY: the array has this length.
            let count = unsafe { libc::epoll_wait(epoll, events.as_mut_ptr(), events.len() as c_int, 0) };
            for event in &events[..count.max(0) as usize] {
                self.send(epoll, *event, now);
            }
        }
        self.polled = polled;
    }

    /// When the next event arrives that no cut holds back.
    pub(crate) fn next_event(&self, epoll: c_int) -> Duration {
        let events =
            self.in_flight.iter().filter(|event| event.epoll == epoll && !event.is_held(&self.cut, &self.silent));
        events.map(|event| event.arrival).min().unwrap_or(NEVER)
    }

    /// Moves the events that have arrived into `events`, and returns their number.
    pub(crate) fn deliver(&mut self, epoll: c_int, now: Duration, events: &mut [libc::epoll_event]) -> usize {
        let has_arrived =
            |it: &mut Event| it.epoll == epoll && it.arrival <= now && !it.is_held(&self.cut, &self.silent);
        let arrived = self.in_flight.extract_if(.., has_arrived);
        events.iter_mut().zip(arrived).map(|(slot, arrived)| *slot = arrived.event).count()
    }

    fn send(&mut self, epoll: c_int, event: libc::epoll_event, now: Duration) {
        let token = event.u64;
        // A connection keeps its order: new bytes arrive with those that are already on their way.
        if let Some(earlier) = self.in_flight.iter_mut().find(|it| it.epoll == epoll && { it.event.u64 } == token) {
            earlier.event.events |= event.events;
            return;
        }
        let link = self.registered.get(&token).and_then(|registration| registration.link);
        let delay = match link {
            None => Duration::ZERO,
            Some(_) if self.random.one_in(LATE_ONE_IN) => self.random.up_to(LATE_MAX),
            Some(_) => LATENCY_MIN + self.random.up_to(self.jitter_max),
        };
        self.in_flight.push(Event { epoll, event, link, arrival: now + delay });
    }
}

impl Event {
    fn is_held(&self, cut: &[(Machine, Machine)], silent: &[SocketAddrV4]) -> bool {
        self.link
            .is_some_and(|link| cut.contains(&link.machines) || link.addresses.iter().any(|it| silent.contains(it)))
    }
}
