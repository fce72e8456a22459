//! Connections whose clients have not shown that they are clients: where one has to log in they have not, and elsewhere they have
//! sent no request.
//!
//! - Wherever there is no place left, the oldest of these makes room for the next connection: first those that have said nothing that
//!   makes sense, then those that are in the middle of a login.
//! - The same connection stands in several lines, one for each limit that it counts for.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use super::connection::{Closer, ListenerInfo};

/// What a connection takes a place of.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Scope {
    /// What one address may have.
    Ip(IpAddr),
    /// What the listener of this name takes.
    Listener(String),
    /// What the listeners for clients take together.
    Broker,
    /// What there may be of clients that have to say who they are and have not.
    Unknown,
    /// What the process has of descriptors.
    Process,
}

/// A connection at the door.
#[derive(Clone, Debug)]
pub(super) struct Visitor {
    pub(super) listener: Arc<ListenerInfo>,
    pub(super) ip: IpAddr,
    /// Ends it.
    pub(super) closer: Closer,
}

impl Visitor {
    /// The limits that it counts for, the narrowest first.
    pub(super) fn scopes(&self) -> Vec<Scope> {
        let mut scopes = Vec::with_capacity(5);
        if !self.listener.is_controller {
            scopes.extend([Scope::Ip(self.ip), Scope::Listener(self.listener.name.clone())]);
            scopes.extend((!self.listener.is_inter_broker).then_some(Scope::Broker));
        }
        if self.listener.tls.is_some() || self.listener.protocol.speaks_sasl() {
            scopes.push(Scope::Unknown);
        }
        scopes.push(Scope::Process);
        scopes
    }
}

/// Those who have shown nothing yet.
#[derive(Debug, Default)]
pub(super) struct Newcomers {
    arrivals: u64,
    by_number: HashMap<u64, Newcomer>,
    /// By scope, by whether they have said something, and by their coming.
    lines: BTreeSet<(Scope, bool, u64)>,
    unknown: usize,
}

#[derive(Debug)]
struct Newcomer {
    visitor: Visitor,
    has_spoken: bool,
}

impl Newcomers {
    /// Adds the newest; gives the number that it is known by.
    pub(super) fn add(&mut self, visitor: Visitor) -> u64 {
        self.arrivals += 1;
        let number = self.arrivals;
        self.enter(number, Newcomer { visitor, has_spoken: false });
        number
    }

    /// It has said something that makes sense, and lets those go first that have not.
    pub(super) fn has_spoken(&mut self, number: u64) {
        if let Some(visitor) = self.remove(number) {
            self.enter(number, Newcomer { visitor, has_spoken: true });
        }
    }

    /// Takes it off; none if it was before.
    pub(super) fn remove(&mut self, number: u64) -> Option<Visitor> {
        let Newcomer { visitor, has_spoken } = self.by_number.remove(&number)?;
        for scope in visitor.scopes() {
            self.unknown -= usize::from(scope == Scope::Unknown);
            let was_there = self.lines.remove(&(scope, has_spoken, number));
            assert!(was_there, "a newcomer stands in the line of each of its scopes");
        }
        Some(visitor)
    }

    /// The one that is to make room in this scope first.
    pub(super) fn first(&self, scope: &Scope) -> Option<u64> {
        let line = (scope.clone(), false, 0)..=(scope.clone(), true, u64::MAX);
        self.lines.range(line).next().map(|(_, _, number)| *number)
    }

    /// How many have to say who they are and have not.
    pub(super) fn unknown(&self) -> usize {
        self.unknown
    }

    fn enter(&mut self, number: u64, newcomer: Newcomer) {
        for scope in newcomer.visitor.scopes() {
            self.unknown += usize::from(scope == Scope::Unknown);
            self.lines.insert((scope, newcomer.has_spoken, number));
        }
        self.by_number.insert(number, newcomer);
    }
}
