//! Brokers that fall silent are fenced, so that others lead what they led.
//!
//! Every broker answers the heartbeats of the metadata log's leader, which are all that it has to do to be known to be alive. After a
//! change of the leader each has its whole time again, except the former leader. The time in which the controller itself stalls does
//! not count: it sends no heartbeats then, and reads no responses. A fenced broker comes back when it is heard again: what it asks
//! for on another connection says nothing about the one that its answers take.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use stream_metadata::commands::{FenceBroker, UnfenceBroker};
use stream_metadata::{Command, Controller};
use stream_types::{Monotonic, NodeId, planted};

use crate::QuorumController;

/// A tick that is later than this shows a stall.
const LATENESS_MAX: Duration = Duration::from_millis(50);
/// A broker was just heard if that is at most this long ago: several heartbeats.
const JUST_HEARD: Duration = Duration::from_secs(1);
/// A broker has to respond for a session, or for this long, before it replaces a leader that is alive.
const STEADY_MAX: Duration = Duration::from_secs(10);

/// What the leader of the quorum knows of the brokers' time.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    /// `broker.session.timeout.ms`; `None` where nobody is fenced.
    pub(crate) timeout: Option<Duration>,
    /// Since when this node leads.
    leading_since: Monotonic,
    last_tick: Monotonic,
    next_tick: Option<Monotonic>,
    /// The last other leader, and when this node last heard it.
    predecessor: Option<(NodeId, Monotonic)>,
    contacts: BTreeMap<NodeId, Contact>,
    /// Since the last [`QuorumController::take_fenced`].
    fenced: Vec<Fenced>,
}

/// One broker's responses to this leader.
#[derive(Debug)]
struct Contact {
    heard: Monotonic,
    /// For how long the controller has stalled since.
    stalled: Duration,
    /// The end of its last silence of more than half a session.
    steady_since: Monotonic,
}

impl Sessions {
    /// The leadership has changed.
    pub(crate) fn restart(&mut self, now: Monotonic) {
        self.leading_since = now;
        self.contacts.clear();
    }

    /// Whether every running node has had the time to respond to this leader.
    pub(crate) fn has_led_for_a_session(&self, now: Monotonic) -> bool {
        now.since(self.leading_since) >= self.timeout.unwrap_or_default()
    }

    pub(crate) fn heard_leader(&mut self, leader: NodeId) {
        self.predecessor = Some((leader, self.last_tick));
    }

    /// For how long a broker had been silent when this node was elected. Only the former leader was sending to this node.
    fn silence_before_election(&self, id: NodeId) -> Duration {
        let former = self.predecessor.filter(|(node, _)| *node == id);
        former.map_or(Duration::ZERO, |(_, heard)| self.leading_since.since(heard))
    }
}

/// The active controller has proposed to fence a broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fenced {
    pub broker: NodeId,
    pub cause: FenceCause,
}

/// Why a broker is fenced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FenceCause {
    ProcessGone,
    SessionExpired(Duration),
}

impl fmt::Display for Fenced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "fencing broker {}: ", self.broker)?;
        match self.cause {
            FenceCause::ProcessGone => f.write_str("its process is gone"),
            FenceCause::SessionExpired(timeout) => {
                write!(f, "it has not responded for {} ms (broker.session.timeout.ms)", timeout.as_millis())
            }
        }
    }
}

impl<Token> QuorumController<Token> {
    /// Has brokers fenced that are silent for so long.
    #[must_use]
    pub fn with_session_timeout(mut self, timeout: Duration) -> QuorumController<Token> {
        self.sessions.timeout = Some(timeout);
        self
    }

    /// A machine has answered that the node's process is gone: it is fenced without waiting.
    pub fn peer_is_gone(&mut self, node: NodeId) {
        self.node.peer_is_gone(node);
        if self.sessions.timeout.is_some() && self.leading.is_some() {
            self.fence(node, FenceCause::ProcessGone);
        }
    }

    /// The brokers that this node has fenced since the last call, for the log.
    pub fn take_fenced(&mut self) -> Vec<Fenced> {
        std::mem::take(&mut self.sessions.fenced)
    }

    /// At every tick.
    pub(crate) fn track_contacts(&mut self, now: Monotonic) {
        self.sessions.last_tick = now;
        let due = std::mem::replace(&mut self.sessions.next_tick, self.node.next_deadline());
        let Some(timeout) = self.sessions.timeout.filter(|_| self.leading.is_some()) else { return };
        let stall = due.map(|due| now.since(due)).filter(|late| *late > LATENESS_MAX).unwrap_or_default();
        for id in self.speculative.brokers().map(|broker| broker.id) {
            let heard = self.last_heard(id).unwrap_or(self.sessions.leading_since);
            let first = Contact { heard, stalled: Duration::ZERO, steady_since: heard };
            let contact = self.sessions.contacts.entry(id).or_insert(first);
            if heard.since(contact.heard) > timeout / 2 {
                contact.steady_since = heard;
            }
            if heard != contact.heard {
                contact.heard = heard;
                contact.stalled = Duration::ZERO;
            }
            contact.stalled += stall.min(now.since(heard));
        }
    }

    /// Whether a broker was just heard, and for a while before. One that has only now returned has not had the time to fetch.
    pub(crate) fn is_responsive(&self, now: Monotonic, id: NodeId) -> bool {
        let Some((timeout, contact)) = self.sessions.timeout.zip(self.sessions.contacts.get(&id)) else { return false };
        now.since(contact.heard) <= JUST_HEARD && now.since(contact.steady_since) >= timeout.min(STEADY_MAX)
    }

    pub(crate) fn fence_silent(&mut self, now: Monotonic) {
        let Some(timeout) = self.sessions.timeout.filter(|_| self.leading.is_some()) else { return };
        let active = self.speculative.unfenced_brokers().map(|broker| broker.id);
        let silent: Vec<NodeId> = active.filter(|id| self.is_silent(now, *id, timeout)).collect();
        silent.into_iter().for_each(|id| self.fence(id, FenceCause::SessionExpired(timeout)));
    }

    /// Whether the command unfences a broker that this leader gets no heartbeats from. It would be fenced again at once.
    pub(crate) fn unfences_silent_broker(&self, now: Monotonic, command: &Command) -> bool {
        let (Command::UnfenceBroker(UnfenceBroker { broker_id, .. }), Some(timeout)) = (command, self.sessions.timeout)
        else {
            return false;
        };
        self.is_silent(now, *broker_id, timeout)
    }

    fn is_silent(&self, now: Monotonic, id: NodeId, timeout: Duration) -> bool {
        let sessions = &self.sessions;
        let silence = match self.last_heard(id) {
            Some(heard) => now.since(heard),
            // The election may have been this node's own fault, so half a session is always left.
            None => now.since(sessions.leading_since) + sessions.silence_before_election(id).min(timeout / 2),
        };
        let stalled = sessions.contacts.get(&id).map_or(Duration::ZERO, |contact| contact.stalled);
        id != self.node.replica().node && silence.saturating_sub(stalled) > timeout
    }

    /// In this leadership.
    fn last_heard(&self, id: NodeId) -> Option<Monotonic> {
        let heard =
            if id == self.node.replica().node { Some(self.sessions.last_tick) } else { self.node.last_heard(id) };
        heard.filter(|heard| *heard >= self.sessions.leading_since)
    }

    fn fence(&mut self, id: NodeId, cause: FenceCause) {
        let Some(broker) = self.speculative.broker(id).filter(|broker| !broker.fenced) else { return };
        if planted::is("silent-brokers-are-not-fenced") {
            return;
        }
        let command = FenceBroker { broker_id: id, broker_epoch: broker.epoch };
        let controller = Controller::new(Arc::clone(&self.speculative), Arc::clone(&self.static_config));
        let decision = controller.fence_broker(&command);
        drop(controller);
        // Where it cannot be written now, the next tick tries again.
        if self.propose(&decision.records).is_ok() {
            self.sessions.fenced.push(Fenced { broker: id, cause });
        }
    }
}
