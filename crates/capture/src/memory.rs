//! The memory of one listener's connections and requests.
//!
//! ```text
//! connections <= budget * 5 / 8      requests <= budget / 4      slow requests <= budget / 8
//! ```
//! - Nothing waits for memory: a request that does not fit is refused.
//! - One request at a time may exceed these limits, so that the largest body fits into the smallest budget.
//! - A slow client cannot keep memory from the others, because slow requests get only half of what requests share.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

/// Connections of one listener, however much memory there is.
const CONNECTIONS_MAX: usize = 20_000;
/// The buffers and the task of one connection, once a large body has grown its read buffer (bytes).
const CONNECTION_BYTES: usize = 32 * 1024;
const TLS_CONNECTION_BYTES: usize = 64 * 1024;

/// The memory of one listener.
pub struct HttpMemory {
    budget_bytes: usize,
    descriptors_max: usize,
    state: Mutex<State>,
}

struct State {
    total_bytes: usize,
    /// Of requests, without the one that exceeds the limits.
    request_bytes: usize,
    slow_bytes: usize,
    is_exceeded: bool,
    account: Box<dyn FnMut(usize) + Send>,
}

/// The memory of one request or connection. It is released on drop.
#[derive(Debug)]
pub struct Charge {
    memory: Arc<HttpMemory>,
    bytes: usize,
    class: Class,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Class {
    Connection,
    Request,
    Slow,
    Exceeding,
}

/// Other requests use the memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("other requests use all the memory (hanzo.memory.bytes)")]
pub struct NoMemory;

impl HttpMemory {
    /// `account` is called with the total after each change. The listener opens at most `descriptors_max` connections.
    pub fn new(budget_bytes: usize, descriptors_max: usize, account: impl FnMut(usize) + Send + 'static) -> Arc<Self> {
        let account = Box::new(account);
        let state = State { total_bytes: 0, request_bytes: 0, slow_bytes: 0, is_exceeded: false, account };
        Arc::new(HttpMemory { budget_bytes, descriptors_max, state: Mutex::new(state) })
    }

    /// An empty charge for one request.
    pub fn charge(self: &Arc<Self>) -> Charge {
        Charge { memory: Arc::clone(self), bytes: 0, class: Class::Request }
    }

    /// What connections and requests use now.
    pub fn used_bytes(&self) -> usize {
        self.state.lock().total_bytes
    }

    /// Fails while requests have all of their share.
    pub(crate) fn check_room(&self) -> Result<(), NoMemory> {
        if self.state.lock().request_bytes < self.budget_bytes / 4 { Ok(()) } else { Err(NoMemory) }
    }

    pub(crate) fn connections_max(&self, is_tls: bool) -> usize {
        (self.budget_bytes / 8 * 5 / connection_bytes(is_tls)).min(self.descriptors_max).clamp(1, CONNECTIONS_MAX)
    }

    /// Never refused: [`HttpMemory::connections_max`] is the limit.
    pub(crate) fn charge_connection(self: &Arc<Self>, is_tls: bool) -> Charge {
        let charge = Charge { memory: Arc::clone(self), bytes: connection_bytes(is_tls), class: Class::Connection };
        let mut state = self.state.lock();
        state.add(charge.class, charge.bytes);
        state.report();
        charge
    }
}

fn connection_bytes(is_tls: bool) -> usize {
    if is_tls { TLS_CONNECTION_BYTES } else { CONNECTION_BYTES }
}

impl Charge {
    /// What is charged now.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds `bytes`.
    ///
    /// # Errors
    /// If they do not fit; the charge is unchanged then.
    pub fn grow(&mut self, bytes: usize) -> Result<(), NoMemory> {
        self.change(self.class, self.bytes + bytes)
    }

    /// Adds `bytes` of work that cannot be taken back. [`HttpMemory::check_room`] comes before that work.
    pub(crate) fn grow_beyond_limits(&mut self, bytes: usize) {
        let mut state = self.memory.state.lock();
        state.add(self.class, bytes);
        self.bytes += bytes;
        state.report();
    }

    /// Lowers the charge to at most `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        let released = self.bytes.saturating_sub(bytes);
        let mut state = self.memory.state.lock();
        state.remove(self.class, self.bytes);
        self.bytes -= released;
        state.add(self.class, self.bytes);
        state.report();
    }

    /// Says whether the client decides how long this memory is held.
    ///
    /// # Errors
    /// If other slow clients hold too much.
    pub fn set_slow(&mut self, is_slow: bool) -> Result<(), NoMemory> {
        self.change(if is_slow { Class::Slow } else { Class::Request }, self.bytes)
    }

    fn change(&mut self, class: Class, bytes: usize) -> Result<(), NoMemory> {
        let requests_max = self.memory.budget_bytes / 4;
        let mut state = self.memory.state.lock();
        state.remove(self.class, self.bytes);
        let fits = state.request_bytes + bytes <= requests_max
            && (class != Class::Slow || state.slow_bytes + bytes <= requests_max / 2);
        let is_granted = fits || !state.is_exceeded;
        if is_granted {
            (self.class, self.bytes) = (if fits { class } else { Class::Exceeding }, bytes);
        }
        state.add(self.class, self.bytes);
        state.report();
        if is_granted { Ok(()) } else { Err(NoMemory) }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let mut state = self.memory.state.lock();
        state.remove(self.class, self.bytes);
        state.report();
    }
}

impl State {
    fn add(&mut self, class: Class, bytes: usize) {
        self.total_bytes += bytes;
        self.request_bytes += if matches!(class, Class::Request | Class::Slow) { bytes } else { 0 };
        self.slow_bytes += if class == Class::Slow { bytes } else { 0 };
        self.is_exceeded |= class == Class::Exceeding;
    }

    fn remove(&mut self, class: Class, bytes: usize) {
        self.total_bytes -= bytes;
        self.request_bytes -= if matches!(class, Class::Request | Class::Slow) { bytes } else { 0 };
        self.slow_bytes -= if class == Class::Slow { bytes } else { 0 };
        self.is_exceeded &= class != Class::Exceeding;
    }

    fn report(&mut self) {
        (self.account)(self.total_bytes);
    }
}

impl fmt::Debug for HttpMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpMemory").field("budget_bytes", &self.budget_bytes).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn one_request_at_a_time_exceeds_the_limit() {
        let reported = Arc::new(AtomicUsize::new(0));
        let account = Arc::clone(&reported);
        let memory = HttpMemory::new(400, 10, move |bytes| account.store(bytes, Ordering::Relaxed));
        let [mut large, mut small, mut other] = [(); 3].map(|()| memory.charge());
        assert_eq!((large.grow(90), large.grow(1000), small.grow(100)), (Ok(()), Ok(()), Ok(())));
        assert_eq!((other.grow(1), other.bytes()), (Err(NoMemory), 0));
        assert_eq!(reported.load(Ordering::Relaxed), 1190);
        drop(large);
        assert_eq!(other.grow(1000), Ok(()));
        drop((small, other));
        assert_eq!(reported.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn slow_clients_leave_half_to_the_others() {
        let memory = HttpMemory::new(400, 10, drop);
        let mut slow = Vec::new();
        loop {
            let mut charge = memory.charge();
            if charge.grow(10).and_then(|()| charge.set_slow(true)).is_err() {
                break;
            }
            slow.push(charge);
        }
        assert_eq!(slow.len(), 6);
        assert_eq!(memory.charge().grow(50), Ok(()));
    }

    #[test]
    fn the_budget_and_the_descriptors_limit_connections() {
        assert!(HttpMemory::new(256 << 20, 100_000, drop).connections_max(false) >= 5_000);
        assert_eq!(HttpMemory::new(256 << 20, 512, drop).connections_max(false), 512);
        assert_eq!(HttpMemory::new(usize::MAX, usize::MAX, drop).connections_max(true), CONNECTIONS_MAX);
    }
}
