//! What waits for an owner.

use parking_lot::Mutex;
use stream_coordinator::Shards;
use stream_types::{Monotonic, limits};
use tokio::sync::{Notify, oneshot};

use super::Kind;
use super::owner::{Callback, Event};

/// The events of one owner. Commands of clients are refused while it is full; what the broker itself has to say is
/// always taken: it is one load, one append under way and its end for each shard, one response for each request, and changes of the metadata.
#[derive(Debug)]
pub(super) struct Mailbox<K: Kind> {
    state: Mutex<MailboxState<K>>,
    arrived: Notify,
    /// Published by the owner: the shards that it does not serve yet, and since when.
    pub(super) unavailable: Mutex<Vec<(i32, Monotonic)>>,
}

#[derive(Debug)]
struct MailboxState<K: Kind> {
    events: Vec<Event<K>>,
    closed: bool,
}

/// Why a command was not taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    /// Too many wait already.
    Full,
    /// The owner is gone.
    Closed,
}

impl<K: Kind> Mailbox<K> {
    pub(super) fn new() -> Mailbox<K> {
        let state = Mutex::new(MailboxState { events: Vec::new(), closed: false });
        Mailbox { state, arrived: Notify::new(), unavailable: Mutex::default() }
    }

    /// Leaves what the broker has to say. A closed mailbox drops it.
    pub(super) fn post(&self, event: Event<K>) {
        let mut state = self.state.lock();
        if !state.closed {
            state.events.push(event);
            drop(state);
            self.arrived.notify_one();
        }
    }

    /// Has the owner call `look` with its shards. The receiver fails if the owner has ended.
    pub(super) fn inspect<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Shards<K::Machine>) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (to, result) = oneshot::channel();
        // The caller may have given up.
        self.post(Event::Inspect(Callback(Box::new(move |shards| drop(to.send(look(shards)))))));
        result
    }

    /// Leaves a client's command.
    pub(super) fn offer(&self, event: Event<K>) -> Result<(), Refusal> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(Refusal::Closed);
        }
        if state.events.len() >= limits::COORDINATOR_MAILBOX_EVENTS_MAX {
            return Err(Refusal::Full);
        }
        state.events.push(event);
        drop(state);
        self.arrived.notify_one();
        Ok(())
    }

    /// Waits until there may be something.
    pub(super) async fn arrived(&self) {
        self.arrived.notified().await;
    }

    /// Takes everything, in the order of its arrival.
    pub(super) fn take(&self, events: &mut Vec<Event<K>>) {
        std::mem::swap(&mut self.state.lock().events, events);
    }

    /// Takes no more; what is still there is dropped, which answers it.
    pub(super) fn close(&self) {
        let events = {
            let mut state = self.state.lock();
            state.closed = true;
            std::mem::take(&mut state.events)
        };
        drop(events);
    }
}
