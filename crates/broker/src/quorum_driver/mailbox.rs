//! The queue of events for the controller's thread.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use serde::{Deserialize, Serialize};
use stream_metadata::{Command, Reply};
use stream_quorum::MemberChange;
use stream_rpc::quorum::PeerListener;
use stream_types::{ErrorCode, NodeId};
use tokio::sync::oneshot;

/// With this many events queued, [`Mailbox::try_send`] fails.
const MAILBOX_EVENTS_MAX: usize = 1024;

/// A reply, and the newest entry of the metadata log that it depends on.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Decided {
    pub(crate) reply: Reply,
    pub(crate) index: i64,
}

/// Where a reply goes.
pub(crate) type ReplyTo = oneshot::Sender<Result<Decided, ErrorCode>>;

/// Everything that can happen to the controller.
#[derive(Debug)]
pub(super) enum Event {
    Command {
        command: Box<Command>,
        reply: ReplyTo,
    },
    /// A change of the voters.
    ChangeVoters {
        change: MemberChange,
        reply: oneshot::Sender<Result<(), ErrorCode>>,
    },
    /// A Raft message of another node.
    Message {
        from: NodeId,
        message: Bytes,
    },
    /// The process of another node is gone.
    PeerGone {
        node: NodeId,
    },
    /// This node is about to stop, and transfers the leadership of the quorum.
    Resign,
    /// Ends the thread. An abort is not clean: it leaves the files as a crash would.
    Stop {
        is_clean: bool,
    },
}

/// Any thread sends to it, and only the controller's thread receives.
#[derive(Debug, Default)]
pub(super) struct Mailbox {
    events: Mutex<VecDeque<Event>>,
    arrived: Condvar,
}

impl Mailbox {
    /// Queues an event if there is room.
    ///
    /// # Errors
    /// REQUEST_TIMED_OUT when the mailbox is full.
    pub(super) fn try_send(&self, event: Event) -> Result<(), ErrorCode> {
        let mut events = self.events.lock();
        if events.len() >= MAILBOX_EVENTS_MAX {
            return Err(ErrorCode::RequestTimedOut);
        }

        events.push_back(event);
        self.arrived.notify_one();
        Ok(())
    }

    /// Queues an event even if the mailbox is full.
    pub(super) fn force_send(&self, event: Event) {
        self.events.lock().push_back(event);
        self.arrived.notify_one();
    }

    /// Takes all queued events. If there are none, it first waits for one, for at most `timeout`.
    pub(super) fn take_all(&self, timeout: Option<Duration>) -> VecDeque<Event> {
        let mut events = self.events.lock();
        if events.is_empty() {
            if let Some(timeout) = timeout {
                self.arrived.wait_for(&mut events, timeout);
            } else {
                self.arrived.wait(&mut events);
            }
        }

        std::mem::take(&mut *events)
    }
}

impl PeerListener for Mailbox {
    fn peer_is_gone(&self, node: NodeId) {
        self.force_send(Event::PeerGone { node });
    }

    fn receive(&self, from: NodeId, message: Bytes) {
        self.force_send(Event::Message { from, message });
    }
}
