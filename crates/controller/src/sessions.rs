//! Brokers that fall silent are fenced, so that others lead what they led.
//!
//! Every broker answers the heartbeats of the metadata log's leader, which are all that it has to do to be known to be alive. After a
//! change of the leader each has its whole time again. Whoever is fenced comes back when it is heard again: what it asks for on another
//! connection says nothing about the one that its answers take.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use stream_metadata::controller::{FenceBroker, UnfenceBroker};
use stream_metadata::{Command, Controller};
use stream_types::{Monotonic, NodeId, planted};

use crate::QuorumController;

/// What the leader of the quorum knows of the brokers' time.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    /// `broker.session.timeout.ms`; `None` where nobody is fenced.
    pub(crate) timeout: Option<Duration>,
    /// Since when this node leads.
    pub(crate) leading_since: Monotonic,
    /// Since the last [`QuorumController::take_fenced`].
    fenced: Vec<Fenced>,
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

    pub(crate) fn fence_silent(&mut self, now: Monotonic) {
        let Some(timeout) = self.sessions.timeout.filter(|_| self.leading.is_some()) else { return };
        let active = self.speculative.unfenced_brokers().map(|broker| broker.id);
        let silent: Vec<NodeId> = active.filter(|id| self.is_silent(now, *id, timeout)).collect();
        silent.into_iter().for_each(|id| self.fence(id, FenceCause::SessionExpired(timeout)));
    }

    /// Whether a broker asks to serve while this leader does not hear it: it would be fenced again at once.
    pub(crate) fn comes_too_early(&self, now: Monotonic, command: &Command) -> bool {
        let (Command::UnfenceBroker(UnfenceBroker { broker_id, .. }), Some(timeout)) = (command, self.sessions.timeout)
        else {
            return false;
        };
        self.is_silent(now, *broker_id, timeout)
    }

    fn is_silent(&self, now: Monotonic, id: NodeId, timeout: Duration) -> bool {
        let heard = self.node.last_heard(id).unwrap_or_default().max(self.sessions.leading_since);
        id != self.node.replica().node && now.since(heard) > timeout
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
