//! Accounts for the broker's memory, `hanzo.memory.bytes`.
//!
//! ```text
//! requests + responses + reservations + retained state + tail caches <= bytes_max
//! ```
//! - Tail caches shrink for everything else ([`MemoryBudget`]).
//! - A request is charged for the bytes that have arrived, never for its announced size, until its response is ready. While the budget is
//!   used up no new request is read. Responses and reservations cannot take the last quarter from requests.
//! - Small requests do not wait for that. Only when thousands of connections send them at once do they take turns
//!   (`connection/small_frames.rs`).
//! - Retained state, such as producers, groups and deduplication indexes, has limits of its own.
//! - A response is charged until it is written to the socket.
//! - A handler reserves memory before it builds a large response or decompresses a large batch, and waits in FIFO order. That delays only
//!   its own connection.
//!
//! There is no deadlock: a reservation above the whole budget is granted once no other of its kind exists, and the holder of a reservation
//! never waits for a second one. A client that blocks others by not reading its response is disconnected.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_log::{Charge, Loan, MemoryBudget, Usage};
use stream_types::limits;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Bounds the delay if a wake-up is lost between a check and the wait.
const RECHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A large response does not wait while responses and reservations hold at most this part of the budget.
pub(crate) const OTHERS_PART: usize = 8;
/// The most that the decompression of one batch takes, whatever its codec and size (bytes).
const DECOMPRESSION_BYTES: usize = 24 * 1024 * 1024;

/// The broker's memory accounting, and the queues of those who wait for a reservation.
#[derive(Debug)]
pub(crate) struct Memory {
    budget: Arc<MemoryBudget>,
    /// The limit for requests: `queued.max.request.bytes`.
    requests_max: usize,
    /// The bytes of responses and reservations.
    others: AtomicUsize,
    /// The bytes of large frames that have partly arrived. Above a limit only a few of these frames are read further. They never block a
    /// small request.
    partial_bytes: AtomicUsize,
    large_frame_slots: Arc<Semaphore>,
    /// The request bytes that connections have read without waiting: up to a small frame's size of each.
    small_request_bytes: AtomicUsize,
    /// For Produce requests, and for all others.
    small_frame_slots: [Arc<Semaphore>; 2],
    freed: Notify,
    /// The number of reservations for decompression.
    decompressions: Mutex<usize>,
    /// The number of tasks that wait for a reservation.
    waiting: AtomicUsize,
    response_queue: tokio::sync::Mutex<()>,
    decompression_queue: tokio::sync::Mutex<()>,
}

/// What a reservation is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// A large response. The client decides how long it is held.
    Response,
    /// The decompression of a batch, which ends soon whatever clients do.
    Decompression,
    /// The keys of a log that is compacted.
    Keys,
    /// Tiered records and indexes. Their cache bounds them, and shrinks while others wait.
    Download,
}

impl Memory {
    /// Accounts for `budget`, of which requests may have `requests_max` bytes.
    pub(crate) fn new(budget: Arc<MemoryBudget>, requests_max: usize) -> Arc<Memory> {
        let slots = (budget.bytes_max() / 2 / limits::REQUEST_BYTES_MAX).clamp(1, limits::LARGE_FRAME_SLOTS);
        Arc::new(Memory {
            budget,
            requests_max,
            others: AtomicUsize::new(0),
            partial_bytes: AtomicUsize::new(0),
            large_frame_slots: Arc::new(Semaphore::new(slots)),
            small_request_bytes: AtomicUsize::new(0),
            small_frame_slots: [(); 2].map(|()| Arc::new(Semaphore::new(limits::SMALL_FRAME_SLOTS))),
            freed: Notify::new(),
            decompressions: Mutex::new(0),
            waiting: AtomicUsize::new(0),
            response_queue: Default::default(),
            decompression_queue: Default::default(),
        })
    }

    /// The budget, which tail caches share.
    pub(crate) fn budget(&self) -> &Arc<MemoryBudget> {
        &self.budget
    }

    /// The bytes of requests in flight.
    pub(crate) fn requests(&self) -> usize {
        self.budget.lent().saturating_sub(self.others() + self.budget.retained())
    }

    /// The bytes of unsent responses, and of reservations.
    pub(crate) fn others(&self) -> usize {
        self.others.load(Ordering::Relaxed)
    }

    /// Whether connections must stop reading until responses have been sent.
    pub(crate) fn is_full(&self) -> bool {
        // Partial frames are left out: they release their memory only after more has been read.
        let complete = self.requests().saturating_sub(self.partial_bytes.load(Ordering::Relaxed));
        let bytes_max = self.budget.bytes_max();
        complete >= self.requests_max
            || complete + (self.others() + self.budget.retained()).min(bytes_max / 4 * 3) >= bytes_max
    }

    /// Whether partial large frames need a slot to continue, and stalled ones lose their connection: when they hold half of the budget, or
    /// much of an exhausted budget.
    pub(crate) fn limits_partial_frames(&self) -> bool {
        let partial_bytes = self.partial_bytes.load(Ordering::Relaxed);
        partial_bytes >= self.budget.bytes_max() / 2
            || (partial_bytes >= limits::UNFINISHED_FRAME_BYTES_MAX && self.is_exhausted())
    }

    /// Whether the whole budget is in use. A client with unread responses then gets no further ones.
    pub(crate) fn is_exhausted(&self) -> bool {
        // The first comparison spares the usual case the second.
        self.budget.lent() >= self.budget.bytes_max() && self.used() >= self.budget.bytes_max()
    }

    /// What is lent. Retained state counts up to half of the budget only: waiting does not make it shrink.
    fn used(&self) -> usize {
        let excess = self.budget.retained().saturating_sub(self.budget.bytes_max() / 2);
        self.budget.lent().saturating_sub(excess)
    }

    /// Whether connections should wait for requests with small buffers, because the unused part of theirs is too much.
    pub(crate) fn limits_read_buffers(&self) -> bool {
        self.budget.charged(Usage::ReadBuffers) >= self.budget.bytes_max() / 8 || self.limits_small_frames()
    }

    /// Whether small frames need a slot, because together they hold half of the budget.
    pub(crate) fn limits_small_frames(&self) -> bool {
        self.small_request_bytes.load(Ordering::Relaxed) >= self.budget.bytes_max() / 2
    }

    /// The slots for small frames. A Produce keeps its slot until followers have fetched its batches, so no other request
    /// may wait for one of those.
    pub(crate) fn small_frame_slots(&self, is_produce: bool) -> &Arc<Semaphore> {
        &self.small_frame_slots[usize::from(is_produce)]
    }

    /// Whether a task waits for a reservation.
    pub(crate) fn has_waiters(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }

    /// Waits until [`Memory::is_full`] is no longer true, or for a short while.
    pub(crate) async fn freed(&self) {
        // Created before the check, so that a release between the two still wakes this task.
        let freed = self.freed.notified();
        if self.is_full() {
            let _ = tokio::time::timeout(RECHECK_INTERVAL, freed).await;
        }
    }

    /// Waits for a slot to receive the rest of a large frame.
    pub(crate) async fn large_frame_slot(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.large_frame_slots)
            .acquire_owned()
            .await
            .expect("the semaphore of large frames is never closed")
    }

    /// Takes such a slot if one is free.
    pub(crate) fn try_large_frame_slot(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.large_frame_slots).try_acquire_owned().ok()
    }

    /// Reserves `bytes` for a response, if they are free and no task is waiting.
    pub(crate) fn try_reserve_for_response(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        self.try_reserve(Purpose::Response, bytes)
    }

    /// Reserves `bytes` for a response.
    pub(crate) async fn reserve_for_response(self: &Arc<Self>, bytes: usize) -> Reservation {
        self.reserve(Purpose::Response, bytes).await
    }

    /// Reserves the memory to decompress a batch.
    pub(crate) async fn reserve_for_decompression(self: &Arc<Self>) -> Reservation {
        self.reserve(Purpose::Decompression, DECOMPRESSION_BYTES).await
    }

    /// An empty reservation for the keys of a compaction or the state of share partitions. It grows without waiting.
    pub(crate) fn reserve_for_keys(self: &Arc<Self>) -> Reservation {
        self.reserve_now(Purpose::Keys, 0).expect("keys never wait")
    }

    /// Reserves `bytes` for a download from the object store, without waiting.
    pub(crate) fn reserve_for_download(self: &Arc<Self>, bytes: usize) -> Reservation {
        self.reserve_now(Purpose::Download, bytes).expect("downloads never wait")
    }

    fn try_reserve(self: &Arc<Self>, purpose: Purpose, bytes: usize) -> Option<Reservation> {
        if self.has_waiters() { None } else { self.reserve_now(purpose, bytes) }
    }

    /// Each purpose has its own queue, so that a slow consumer cannot delay the validation of a producer's batch.
    async fn reserve(self: &Arc<Self>, purpose: Purpose, bytes: usize) -> Reservation {
        if let Some(reservation) = self.try_reserve(purpose, bytes) {
            return reservation;
        }
        let _waiting = Waiting::new(&self.waiting);
        let queue = if purpose == Purpose::Response { &self.response_queue } else { &self.decompression_queue };
        let _head = queue.lock().await;
        loop {
            let freed = self.freed.notified();
            if let Some(reservation) = self.reserve_now(purpose, bytes) {
                return reservation;
            }
            let _ = tokio::time::timeout(RECHECK_INTERVAL, freed).await;
        }
    }

    fn reserve_now(self: &Arc<Self>, purpose: Purpose, bytes: usize) -> Option<Reservation> {
        // Held until the bytes are lent, so that two callers cannot both take the same free memory.
        let mut decompressions = self.decompressions.lock();
        let bytes_max = self.budget.bytes_max();
        let is_alone = match purpose {
            Purpose::Response => self.others() <= bytes_max / OTHERS_PART,
            Purpose::Decompression => *decompressions == 0,
            Purpose::Keys | Purpose::Download => true,
        };
        if !is_alone && self.used() + bytes > bytes_max {
            return None;
        }
        *decompressions += usize::from(purpose == Purpose::Decompression);
        let mut reservation = Reservation { memory: Arc::clone(self), purpose, loan: self.budget.lend(0) };
        self.resize_other(&mut reservation.loan, bytes);
        Some(reservation)
    }

    /// Resizes the loan of a response or a reservation.
    fn resize_other(&self, loan: &mut Loan, bytes: usize) {
        let before = loan.bytes();
        if bytes > before {
            // `others` grows before the loan and shrinks after it. `requests` is their difference, so it never counts these bytes.
            self.others.fetch_add(bytes - before, Ordering::Relaxed);
            loan.resize(bytes);
        } else if bytes < before {
            let was_full = self.is_full();
            loan.resize(bytes);
            self.others.fetch_sub(before - bytes, Ordering::Relaxed);
            self.notify_freed(was_full);
        }
    }

    fn notify_freed(&self, was_full: bool) {
        if (was_full && !self.is_full()) || self.has_waiters() {
            self.freed.notify_waiters();
        }
    }
}

/// Counts a waiting task, also if its future is dropped.
struct Waiting<'a>(&'a AtomicUsize);

impl<'a> Waiting<'a> {
    fn new(count: &'a AtomicUsize) -> Waiting<'a> {
        count.fetch_add(1, Ordering::Relaxed);
        Waiting(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Reserved memory, released on drop.
#[derive(Debug)]
pub(crate) struct Reservation {
    memory: Arc<Memory>,
    purpose: Purpose,
    loan: Loan,
}

impl Reservation {
    /// Resizes it, also beyond the budget.
    pub(crate) fn resize(&mut self, bytes: usize) {
        self.memory.resize_other(&mut self.loan, bytes);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        // Before the release, which wakes the next waiter: it must find itself alone.
        if self.purpose == Purpose::Decompression {
            *self.memory.decompressions.lock() -= 1;
        }
        self.memory.resize_other(&mut self.loan, 0);
    }
}

/// The memory of one connection, released on drop.
#[derive(Debug)]
pub(crate) struct MemoryAccount {
    memory: Arc<Memory>,
    requests: Loan,
    responses: Loan,
    partial_bytes: usize,
    /// Its part of [`Memory::small_request_bytes`].
    small_request_bytes: usize,
    read_buffer: Charge,
}

impl MemoryAccount {
    /// An empty account.
    pub(crate) fn new(memory: &Arc<Memory>) -> MemoryAccount {
        let (requests, responses) = (memory.budget.lend(0), memory.budget.lend(0));
        let read_buffer = memory.budget.charge(Usage::ReadBuffers);
        let memory = Arc::clone(memory);
        MemoryAccount { memory, requests, responses, partial_bytes: 0, small_request_bytes: 0, read_buffer }
    }

    /// The bytes of the requests that have arrived, and are neither complete nor parked.
    pub(crate) fn request_bytes(&self) -> usize {
        self.requests.bytes()
    }

    /// Sets the unused part of a connection's read buffer, and counts its small requests. Call it before the connection waits.
    pub(crate) fn set_read_buffer_bytes(&mut self, bytes: usize) {
        self.read_buffer.resize(bytes);

        // Tiny requests are left out, so that they cost no update of a shared counter.
        let held = self.request_bytes();
        let small = if held > limits::TINY_FRAME_BYTES_MAX { held.min(limits::SMALL_FRAME_BYTES_MAX) } else { 0 };
        let before = std::mem::replace(&mut self.small_request_bytes, small);
        if small != before {
            // The addition wraps, and so subtracts when they shrink.
            self.memory.small_request_bytes.fetch_add(small.wrapping_sub(before), Ordering::Relaxed);
        }
    }

    /// Charges request bytes that have arrived.
    pub(crate) fn add_request_bytes(&mut self, bytes: usize) {
        self.requests.resize(self.requests.bytes() + bytes);
    }

    /// Releases the bytes of a request that is complete or parked.
    pub(crate) fn release_request_bytes(&mut self, bytes: usize) {
        let was_full = self.memory.is_full();
        self.requests.resize(self.requests.bytes().saturating_sub(bytes));
        self.memory.notify_freed(was_full);
    }

    /// Sets the bytes of responses that are in memory.
    pub(crate) fn set_response_bytes(&mut self, bytes: usize) {
        if bytes != self.responses.bytes() {
            self.memory.resize_other(&mut self.responses, bytes);
        }
    }

    /// The bytes of the connection's partial large frame; 0 if there is none.
    pub(crate) fn partial_bytes(&self) -> usize {
        self.partial_bytes
    }

    /// Sets the size of that frame.
    pub(crate) fn set_partial_bytes(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.partial_bytes, bytes);
        if bytes > before {
            self.memory.partial_bytes.fetch_add(bytes - before, Ordering::Relaxed);
        } else if bytes < before {
            let held = self.memory.partial_bytes.fetch_sub(before - bytes, Ordering::Relaxed);
            assert!(held >= before - bytes, "more bytes of unfinished frames given back than taken");
        }
    }
}

impl Drop for MemoryAccount {
    fn drop(&mut self) {
        self.set_partial_bytes(0);
        self.set_response_bytes(0);
        self.release_request_bytes(self.requests.bytes());
        self.set_read_buffer_bytes(0);
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    const BYTES_MAX: usize = 64 * 1024 * 1024;

    fn memory() -> Arc<Memory> {
        Memory::new(MemoryBudget::new(BYTES_MAX), limits::IN_FLIGHT_REQUEST_BYTES_MAX)
    }

    fn poll<T>(future: std::pin::Pin<&mut impl Future<Output = T>>) -> Poll<T> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn partial_frames_limit_only_each_other() {
        let memory = memory();
        let mut account = MemoryAccount::new(&memory);
        account.add_request_bytes(BYTES_MAX);
        account.set_partial_bytes(BYTES_MAX);
        assert!(memory.limits_partial_frames() && !memory.is_full());
        account.set_partial_bytes(0);
        assert!(memory.is_full(), "a frame that is whole counts until its response");
        account.release_request_bytes(BYTES_MAX / 2);
        assert!(!memory.is_full() && !memory.limits_partial_frames());
        assert_eq!(memory.requests(), BYTES_MAX / 2);
        drop(account);
        assert_eq!(memory.budget().lent(), 0);
    }

    #[test]
    fn partial_frames_are_not_limited_while_memory_is_free() {
        let memory = Memory::new(MemoryBudget::new(16 * BYTES_MAX), limits::IN_FLIGHT_REQUEST_BYTES_MAX);
        let mut account = MemoryAccount::new(&memory);
        account.add_request_bytes(4 * BYTES_MAX);
        account.set_partial_bytes(4 * BYTES_MAX);
        assert!(!memory.limits_partial_frames());
        account.set_response_bytes(12 * BYTES_MAX);
        assert!(memory.limits_partial_frames());
    }

    #[test]
    fn unread_responses_do_not_block_requests() {
        let memory = memory();
        let (mut reader, mut other) = (MemoryAccount::new(&memory), MemoryAccount::new(&memory));
        reader.set_response_bytes(2 * BYTES_MAX);
        other.add_request_bytes(BYTES_MAX / 5);
        assert!(!memory.is_full());
        other.add_request_bytes(BYTES_MAX / 5);
        assert!(memory.is_full(), "{} + {}", memory.requests(), memory.others());
    }

    #[tokio::test]
    async fn large_responses_wait_in_order_and_small_requests_never() {
        let memory = memory();
        let first =
            memory.try_reserve(Purpose::Response, 2 * BYTES_MAX).expect("alone it may be larger than all there is");
        assert!(memory.try_reserve(Purpose::Response, 1).is_none());
        let (mut second, mut third) =
            (pin!(memory.reserve(Purpose::Response, BYTES_MAX)), pin!(memory.reserve(Purpose::Response, 1)));
        assert!(poll(second.as_mut()).is_pending() && poll(third.as_mut()).is_pending());
        assert!(memory.has_waiters() && !memory.is_full());
        assert!(memory.reserve_now(Purpose::Decompression, BYTES_MAX).is_some(), "no reader can hold up a producer");
        drop(first);
        let second = second.await;
        assert!(poll(third.as_mut()).is_pending(), "in the order in which they came");
        drop(second);
        drop(third.await);
        assert_eq!((memory.budget().lent(), memory.has_waiters()), (0, false));
    }

    #[test]
    fn compaction_keys_are_counted_and_delay_no_response() {
        let memory = memory();
        let mut keys = memory.reserve_for_keys();
        keys.resize(BYTES_MAX / OTHERS_PART);
        assert_eq!((memory.others(), memory.requests()), (BYTES_MAX / OTHERS_PART, 0));
        assert!(memory.try_reserve(Purpose::Response, 2 * BYTES_MAX).is_some());
        drop(keys);
        assert_eq!(memory.budget().lent(), 0);
    }

    #[test]
    fn requests_that_fill_the_memory_can_get_responses() {
        let memory = memory();
        let mut account = MemoryAccount::new(&memory);
        account.add_request_bytes(2 * BYTES_MAX);
        assert!(memory.is_full());
        let response = memory.try_reserve(Purpose::Response, BYTES_MAX);
        assert!(response.is_some() && memory.try_reserve(Purpose::Response, 1).is_none());
        assert!(memory.try_reserve(Purpose::Decompression, BYTES_MAX).is_some());
    }
}
