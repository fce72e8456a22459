//! Connections that are not established yet: they have not authenticated, or, on a listener without authentication, have sent no request.
//!
//! - When a limit is reached, the oldest of them is evicted for the new connection: first the silent ones, then those in a TLS or SASL
//!   handshake. Idle sockets therefore cannot lock real clients out.
//! - A connection is a candidate for eviction in each scope that it counts for.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use super::session::{Closer, ListenerInfo};

/// A limit that a connection counts for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Scope {
    /// `max.connections.per.ip`.
    Ip(IpAddr),
    /// `max.connections` of the listener with this name.
    Listener(String),
    /// `max.connections` of the broker.
    Broker,
    /// The limit of connections that have yet to authenticate.
    Unauthenticated,
    /// The file descriptors of the process.
    Process,
}

/// An accepted connection.
#[derive(Clone, Debug)]
pub(super) struct Accepted {
    pub(super) listener: Arc<ListenerInfo>,
    pub(super) ip: IpAddr,
    /// Closes it.
    pub(super) closer: Closer,
}

impl Accepted {
    /// The limits that it counts for, the narrowest first.
    pub(super) fn scopes(&self) -> Vec<Scope> {
        let mut scopes = Vec::with_capacity(5);
        if !self.listener.is_controller {
            scopes.extend([Scope::Ip(self.ip), Scope::Listener(self.listener.name.clone())]);
            scopes.extend((!self.listener.is_inter_broker).then_some(Scope::Broker));
        }
        if self.listener.tls.is_some() || self.listener.protocol.speaks_sasl() {
            scopes.push(Scope::Unauthenticated);
        }
        scopes.push(Scope::Process);
        scopes
    }
}

/// The pending connections, in the order of their eviction.
#[derive(Debug, Default)]
pub(super) struct PendingConnections {
    last_number: u64,
    by_number: HashMap<u64, Entry>,
    /// By scope, then silent before handshaking, then oldest first.
    eviction_order: BTreeSet<(Scope, bool, u64)>,
    unauthenticated: usize,
}

#[derive(Debug)]
struct Entry {
    accepted: Accepted,
    is_handshaking: bool,
}

impl PendingConnections {
    /// Adds a connection, and returns its number.
    pub(super) fn add(&mut self, accepted: Accepted) -> u64 {
        self.last_number += 1;
        let number = self.last_number;
        self.insert(number, Entry { accepted, is_handshaking: false });
        number
    }

    /// Moves a connection behind the silent ones.
    pub(super) fn begin_handshake(&mut self, number: u64) {
        if let Some(accepted) = self.remove(number) {
            self.insert(number, Entry { accepted, is_handshaking: true });
        }
    }

    /// `None` if it was removed before.
    pub(super) fn remove(&mut self, number: u64) -> Option<Accepted> {
        let Entry { accepted, is_handshaking } = self.by_number.remove(&number)?;
        for scope in accepted.scopes() {
            self.unauthenticated -= usize::from(scope == Scope::Unauthenticated);
            let was_there = self.eviction_order.remove(&(scope, is_handshaking, number));
            assert!(was_there, "a pending connection is a candidate in each of its scopes");
        }
        Some(accepted)
    }

    /// The next connection to evict in this scope.
    pub(super) fn first(&self, scope: &Scope) -> Option<u64> {
        let candidates = (scope.clone(), false, 0)..=(scope.clone(), true, u64::MAX);
        self.eviction_order.range(candidates).next().map(|(_, _, number)| *number)
    }

    /// How many have yet to authenticate.
    pub(super) fn unauthenticated(&self) -> usize {
        self.unauthenticated
    }

    fn insert(&mut self, number: u64, entry: Entry) {
        for scope in entry.accepted.scopes() {
            self.unauthenticated += usize::from(scope == Scope::Unauthenticated);
            self.eviction_order.insert((scope, entry.is_handshaking, number));
        }
        self.by_number.insert(number, entry);
    }
}
