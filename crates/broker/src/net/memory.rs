//! Who has how much of the broker's memory, `hanzo.memory.bytes`.
//!
//! ```text
//! requests + answers + rooms + deduplication indexes + tail caches <= bytes_max
//! ```
//! - Tail caches give way to all others ([`MemoryBudget`]).
//! - A request counts from its bytes that have arrived, never from those announced, until it is answered. While all is taken
//!   no new one is read; answers and rooms cannot keep the last quarter from requests.
//! - An answer counts until its client has taken it.
//! - Who is about to build a large answer, or to open large records, asks for room first, and waits for his turn. Nobody waits
//!   for him but his own client.
//!
//! Nobody waits for himself: what is larger than all there is gets its room when the others of its kind have none, and who has
//! room asks for no more. Who holds up others by not reading his answer loses his connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_log::{Loan, MemoryBudget};
use stream_types::limits;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Bounds the harm of a wake-up that is lost between a look and the wait.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// A large answer need not wait for others that have no more than this part of the memory.
pub(crate) const OTHERS_PART: usize = 8;
/// What opening one batch takes at most, whatever its codec and its size (bytes).
const OPENING_BYTES: usize = 24 * 1024 * 1024;

/// The broker's account of its memory, and the turns of those who need much of it.
#[derive(Debug)]
pub(crate) struct Memory {
    budget: Arc<MemoryBudget>,
    /// What requests alone may have: `queued.max.request.bytes`.
    requests_max: usize,
    /// What the budget has lent for something else than requests.
    others: AtomicUsize,
    /// Bytes of large frames of which the rest has not arrived. Above a bound only a few of them may go on; they never keep
    /// anybody from sending a small request.
    unfinished: AtomicUsize,
    large_frame_slots: Arc<Semaphore>,
    freed: Notify,
    /// How many have room to open records.
    opening: Mutex<usize>,
    /// How many wait for room.
    waiting: AtomicUsize,
    answer_turn: tokio::sync::Mutex<()>,
    opening_turn: tokio::sync::Mutex<()>,
}

/// What room is wanted for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// A large answer. What becomes of it is its client's business.
    Answer,
    /// Records that are decompressed: that ends soon, whatever clients do.
    Opening,
    /// The keys of a log that is compacted.
    Keys,
    /// Tiered records and indexes. Their cache bounds them, and shrinks while others wait.
    Download,
}

impl Memory {
    /// The account of `budget`, of which requests alone may have `requests_max` bytes.
    pub(crate) fn new(budget: Arc<MemoryBudget>, requests_max: usize) -> Arc<Memory> {
        let slots = (budget.bytes_max() / 2 / limits::REQUEST_BYTES_MAX).clamp(1, limits::LARGE_FRAME_SLOTS);
        Arc::new(Memory {
            budget,
            requests_max,
            others: AtomicUsize::new(0),
            unfinished: AtomicUsize::new(0),
            large_frame_slots: Arc::new(Semaphore::new(slots)),
            freed: Notify::new(),
            opening: Mutex::new(0),
            waiting: AtomicUsize::new(0),
            answer_turn: Default::default(),
            opening_turn: Default::default(),
        })
    }

    /// What tail caches share with everybody else.
    pub(crate) fn budget(&self) -> &Arc<MemoryBudget> {
        &self.budget
    }

    /// Bytes of requests that are not answered.
    pub(crate) fn requests(&self) -> usize {
        self.budget.lent().saturating_sub(self.others() + self.budget.indexed())
    }

    /// Bytes of answers that are not taken, and of rooms.
    pub(crate) fn others(&self) -> usize {
        self.others.load(Ordering::Relaxed)
    }

    /// Whether connections must stop reading until answers have left.
    pub(crate) fn is_full(&self) -> bool {
        let whole = self.requests().saturating_sub(self.unfinished.load(Ordering::Relaxed));
        let bytes_max = self.budget.bytes_max();
        whole >= self.requests_max
            || whole + (self.others() + self.budget.indexed()).min(bytes_max / 4 * 3) >= bytes_max
    }

    /// Whether half-received large frames have to take turns, and stalled ones lose their connection: when they hold half of the
    /// budget, or much of a budget that is exhausted.
    pub(crate) fn is_crowded(&self) -> bool {
        let unfinished = self.unfinished.load(Ordering::Relaxed);
        unfinished >= self.budget.bytes_max() / 2
            || (unfinished >= limits::UNFINISHED_FRAME_BYTES_MAX && self.is_short())
    }

    /// Whether more is lent than there is: who does not take his answers gets no others.
    pub(crate) fn is_short(&self) -> bool {
        self.budget.lent() >= self.budget.bytes_max()
    }

    /// Whether somebody waits for room.
    pub(crate) fn is_awaited(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }

    /// Waits until [`Memory::is_full`] is no longer true, or for a short while.
    pub(crate) async fn freed(&self) {
        let freed = self.freed.notified();
        if self.is_full() {
            let _ = tokio::time::timeout(LOOK_AGAIN, freed).await;
        }
    }

    /// Waits for the right to receive the rest of a large frame.
    pub(crate) async fn large_frame_slot(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.large_frame_slots)
            .acquire_owned()
            .await
            .expect("the semaphore of large frames is never closed")
    }

    /// Takes the right to receive the rest of a large frame if one is free.
    pub(crate) fn try_large_frame_slot(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.large_frame_slots).try_acquire_owned().ok()
    }

    /// Room to build an answer of `bytes`, if it is there and nobody waits for it.
    pub(crate) fn try_reserve_for_response(self: &Arc<Self>, bytes: usize) -> Option<Room> {
        self.try_room(Purpose::Answer, bytes)
    }

    /// Waits for room to build an answer of `bytes`.
    pub(crate) async fn reserve_for_response(self: &Arc<Self>, bytes: usize) -> Room {
        self.room(Purpose::Answer, bytes).await
    }

    /// Waits for room to decompress a batch.
    pub(crate) async fn reserve_for_decompression(self: &Arc<Self>) -> Room {
        self.room(Purpose::Opening, OPENING_BYTES).await
    }

    /// Room for the keys of a compaction or the state of share partitions, which grows with them and waits for nobody.
    pub(crate) fn room_for_keys(self: &Arc<Self>) -> Room {
        self.take_room(Purpose::Keys, 0).expect("keys wait for nobody")
    }

    /// Room for a download from the object store, which waits for nobody.
    pub(crate) fn room_for_download(self: &Arc<Self>, bytes: usize) -> Room {
        self.take_room(Purpose::Download, bytes).expect("downloads wait for nobody")
    }

    fn try_room(self: &Arc<Self>, purpose: Purpose, bytes: usize) -> Option<Room> {
        if self.is_awaited() { None } else { self.take_room(purpose, bytes) }
    }

    /// Each purpose has a line of its own.
    async fn room(self: &Arc<Self>, purpose: Purpose, bytes: usize) -> Room {
        if let Some(room) = self.try_room(purpose, bytes) {
            return room;
        }
        let _waiting = Waiting::new(&self.waiting);
        let line = if purpose == Purpose::Answer { &self.answer_turn } else { &self.opening_turn };
        let _turn = line.lock().await;
        loop {
            let freed = self.freed.notified();
            if let Some(room) = self.take_room(purpose, bytes) {
                return room;
            }
            let _ = tokio::time::timeout(LOOK_AGAIN, freed).await;
        }
    }

    fn take_room(self: &Arc<Self>, purpose: Purpose, bytes: usize) -> Option<Room> {
        let mut opening = self.opening.lock();
        let bytes_max = self.budget.bytes_max();
        let is_alone = match purpose {
            Purpose::Answer => self.others() <= bytes_max / OTHERS_PART,
            Purpose::Opening => *opening == 0,
            Purpose::Keys | Purpose::Download => true,
        };
        if !is_alone && self.budget.lent() + bytes > bytes_max {
            return None;
        }
        *opening += usize::from(purpose == Purpose::Opening);
        let mut room = Room { memory: Arc::clone(self), purpose, loan: self.budget.lend(0) };
        self.resize_other(&mut room.loan, bytes);
        Some(room)
    }

    /// Changes what is lent for something else than requests.
    fn resize_other(&self, loan: &mut Loan, bytes: usize) {
        let before = loan.bytes();
        if bytes > before {
            self.others.fetch_add(bytes - before, Ordering::Relaxed);
            loan.resize(bytes);
        } else if bytes < before {
            let was_full = self.is_full();
            loan.resize(bytes);
            self.others.fetch_sub(before - bytes, Ordering::Relaxed);
            self.tell_freed(was_full);
        }
    }

    fn tell_freed(&self, was_full: bool) {
        if (was_full && !self.is_full()) || self.is_awaited() {
            self.freed.notify_waiters();
        }
    }
}

/// Counts somebody who waits for room, for as long as he does.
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

/// Memory for something large, given back when it is dropped.
#[derive(Debug)]
pub(crate) struct Room {
    memory: Arc<Memory>,
    purpose: Purpose,
    loan: Loan,
}

impl Room {
    /// Makes it `bytes`, whatever is left.
    pub(crate) fn resize(&mut self, bytes: usize) {
        self.memory.resize_other(&mut self.loan, bytes);
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        if self.purpose == Purpose::Opening {
            *self.memory.opening.lock() -= 1;
        }
        self.memory.resize_other(&mut self.loan, 0);
    }
}

/// What one connection has of the broker's memory, given back with it.
#[derive(Debug)]
pub(crate) struct Share {
    memory: Arc<Memory>,
    requests: Loan,
    answers: Loan,
    unfinished: usize,
}

impl Share {
    /// Nothing yet.
    pub(crate) fn new(memory: &Arc<Memory>) -> Share {
        let (requests, answers) = (memory.budget.lend(0), memory.budget.lend(0));
        Share { memory: Arc::clone(memory), requests, answers, unfinished: 0 }
    }

    /// Bytes of requests have arrived.
    pub(crate) fn arrived(&mut self, bytes: usize) {
        self.requests.resize(self.requests.bytes() + bytes);
    }

    /// So many of them are answered.
    pub(crate) fn answered(&mut self, bytes: usize) {
        let was_full = self.memory.is_full();
        self.requests.resize(self.requests.bytes().saturating_sub(bytes));
        self.memory.tell_freed(was_full);
    }

    /// So many bytes of answers are in memory now.
    pub(crate) fn set_answers(&mut self, bytes: usize) {
        if bytes != self.answers.bytes() {
            self.memory.resize_other(&mut self.answers, bytes);
        }
    }

    /// Bytes of the connection's large frame that is half received; 0: there is none.
    pub(crate) fn unfinished(&self) -> usize {
        self.unfinished
    }

    /// That frame has so many bytes now.
    pub(crate) fn set_unfinished(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.unfinished, bytes);
        if bytes > before {
            self.memory.unfinished.fetch_add(bytes - before, Ordering::Relaxed);
        } else if bytes < before {
            let held = self.memory.unfinished.fetch_sub(before - bytes, Ordering::Relaxed);
            assert!(held >= before - bytes, "more bytes of unfinished frames given back than taken");
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set_unfinished(0);
        self.set_answers(0);
        self.answered(self.requests.bytes());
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
    fn unfinished_frames_crowd_each_other_and_nobody_else() {
        let memory = memory();
        let mut share = Share::new(&memory);
        share.arrived(BYTES_MAX);
        share.set_unfinished(BYTES_MAX);
        assert!(memory.is_crowded() && !memory.is_full());
        share.set_unfinished(0);
        assert!(memory.is_full(), "a frame that is whole counts until it is answered");
        share.answered(BYTES_MAX / 2);
        assert!(!memory.is_full() && !memory.is_crowded());
        assert_eq!(memory.requests(), BYTES_MAX / 2);
        drop(share);
        assert_eq!(memory.budget().lent(), 0);
    }

    #[test]
    fn unfinished_frames_take_no_turns_while_the_budget_has_room() {
        let memory = Memory::new(MemoryBudget::new(16 * BYTES_MAX), limits::IN_FLIGHT_REQUEST_BYTES_MAX);
        let mut share = Share::new(&memory);
        share.arrived(4 * BYTES_MAX);
        share.set_unfinished(4 * BYTES_MAX);
        assert!(!memory.is_crowded());
        share.set_answers(12 * BYTES_MAX);
        assert!(memory.is_crowded());
    }

    #[test]
    fn answers_that_nobody_takes_keep_no_request_out() {
        let memory = memory();
        let (mut reader, mut other) = (Share::new(&memory), Share::new(&memory));
        reader.set_answers(2 * BYTES_MAX);
        other.arrived(BYTES_MAX / 5);
        assert!(!memory.is_full());
        other.arrived(BYTES_MAX / 5);
        assert!(memory.is_full(), "{} + {}", memory.requests(), memory.others());
    }

    #[tokio::test]
    async fn large_answers_wait_for_their_turn_and_small_requests_for_nobody() {
        let memory = memory();
        let first = memory.try_room(Purpose::Answer, 2 * BYTES_MAX).expect("alone it may be larger than all there is");
        assert!(memory.try_room(Purpose::Answer, 1).is_none());
        let (mut second, mut third) =
            (pin!(memory.room(Purpose::Answer, BYTES_MAX)), pin!(memory.room(Purpose::Answer, 1)));
        assert!(poll(second.as_mut()).is_pending() && poll(third.as_mut()).is_pending());
        assert!(memory.is_awaited() && !memory.is_full());
        assert!(memory.take_room(Purpose::Opening, BYTES_MAX).is_some(), "no reader can hold up a producer");
        drop(first);
        let second = second.await;
        assert!(poll(third.as_mut()).is_pending(), "in the order in which they came");
        drop(second);
        drop(third.await);
        assert_eq!((memory.budget().lent(), memory.is_awaited()), (0, false));
    }

    #[test]
    fn the_keys_of_a_compaction_are_counted_and_hold_up_no_answer() {
        let memory = memory();
        let mut keys = memory.room_for_keys();
        keys.resize(BYTES_MAX / OTHERS_PART);
        assert_eq!((memory.others(), memory.requests()), (BYTES_MAX / OTHERS_PART, 0));
        assert!(memory.try_room(Purpose::Answer, 2 * BYTES_MAX).is_some());
        drop(keys);
        assert_eq!(memory.budget().lent(), 0);
    }

    #[test]
    fn requests_that_fill_the_memory_can_be_answered() {
        let memory = memory();
        let mut share = Share::new(&memory);
        share.arrived(2 * BYTES_MAX);
        assert!(memory.is_full());
        let answer = memory.try_room(Purpose::Answer, BYTES_MAX);
        assert!(answer.is_some() && memory.try_room(Purpose::Answer, 1).is_none());
        assert!(memory.try_room(Purpose::Opening, BYTES_MAX).is_some());
    }
}
