//! Limits the number of connections and their creation rate.
//!
//! - `max.connections`, of the broker and of each listener, and `max.connections.per.ip` with its overrides. At a limit, a pending
//!   connection is evicted (`pending_connections.rs`). If there is none, the new connection is closed.
//! - The same applies to two limits without a key: unauthenticated connections, and file descriptors.
//! - `max.connection.creation.rate`, of the broker and of each listener, and the quota of an address (KIP-612): measured as client
//!   quotas are; a connection above it is closed at once.
//! - A changed limit applies to new connections only.
//! - Controller listeners are exempt, so that clients cannot lock the voters out.
//! - A separate inter-broker listener is exempt from the broker-wide limits (KIP-402, KIP-612); its own and those of addresses apply.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_config::{ConnectionLimits, ListenerLimits};
use stream_metadata::MetadataImage;
use stream_security::quota::{QuotaTable, QuotaWindow, Rate, Remembered};
use stream_types::{Monotonic, limits};

use super::pending_connections::{Accepted, PendingConnections, Scope};
use super::session::{Closer, ListenerInfo};
use crate::clock::Clock;

/// Refused connections are logged at most this often.
const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// Pending connections that are evicted at once when descriptors run out.
const EVICTIONS_PER_SHORTAGE: usize = 32;
const EVICTED: &str = "evicted for a new connection, as it had neither authenticated nor sent a request";

/// Why a connection is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    /// The broker or the listener is at its limit.
    Connections,
    /// The address is at its limit.
    ConnectionsPerIp,
    /// The creation rate is exceeded.
    CreationRate,
}

impl Refusal {
    pub(crate) const ALL: [Refusal; 3] = [Refusal::Connections, Refusal::ConnectionsPerIp, Refusal::CreationRate];

    /// The key of the exceeded limit.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Refusal::Connections => "max.connections",
            Refusal::ConnectionsPerIp => "max.connections.per.ip",
            Refusal::CreationRate => "connection.creation.rate",
        }
    }

    /// The reason for the audit log.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Refusal::Connections => "max.connections is reached",
            Refusal::ConnectionsPerIp => "max.connections.per.ip is reached for its address",
            Refusal::CreationRate => "the connection rate exceeds max.connection.creation.rate or a quota",
        }
    }
}

/// Counts the open connections, and admits or refuses new ones.
#[derive(Debug)]
pub(crate) struct ConnectionQuotas {
    clock: Clock,
    state: Mutex<State>,
    refused: [AtomicU64; Refusal::ALL.len()],
}

#[derive(Debug)]
struct State {
    limits: ConnectionLimits,
    window: QuotaWindow,
    quotas: QuotaTable,
    open: usize,
    open_by_listener: HashMap<String, usize>,
    open_by_ip: HashMap<IpAddr, usize>,
    pending: PendingConnections,
    rate: Rate,
    rates_by_listener: HashMap<String, Rate>,
    rates_by_ip: Remembered<IpAddr, Rate>,
    last_logged: Option<Monotonic>,
    refused_since_logged: u64,
}

/// An admitted connection. It counts until this is dropped, or until it is evicted.
#[derive(Debug)]
pub(crate) struct ConnectionSlot {
    connection_quotas: Arc<ConnectionQuotas>,
    accepted: Accepted,
    /// Its number among the pending connections.
    number: u64,
    stage: Stage,
}

/// How far a connection has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Silent,
    /// It has begun a TLS or SASL handshake.
    Handshaking,
    Established,
}

impl ConnectionQuotas {
    /// Without connections.
    pub(crate) fn new(clock: Clock, limits: ConnectionLimits, window: QuotaWindow) -> ConnectionQuotas {
        let state = State {
            limits,
            window,
            quotas: QuotaTable::default(),
            open: 0,
            open_by_listener: HashMap::new(),
            open_by_ip: HashMap::new(),
            pending: PendingConnections::default(),
            rate: Rate::new(clock.monotonic()),
            rates_by_listener: HashMap::new(),
            rates_by_ip: Remembered::default(),
            last_logged: None,
            refused_since_logged: 0,
        };
        ConnectionQuotas { clock, state: Mutex::new(state), refused: Default::default() }
    }

    /// Applies the `connection_creation_rate` quotas of addresses.
    pub(crate) fn apply_quotas(&self, before: &MetadataImage, image: &MetadataImage) {
        if before.security().quotas != image.security().quotas {
            self.state.lock().quotas = QuotaTable::of(&image.security().quotas);
        }
    }

    /// Replaces the limits. Open connections stay.
    pub(crate) fn set_limits(&self, limits: ConnectionLimits) {
        self.state.lock().limits = limits;
    }

    /// Admits a connection, and evicts a pending one if that is needed.
    ///
    /// # Errors
    /// Why it is refused.
    pub(crate) fn admit(self: &Arc<Self>, listener: &Arc<ListenerInfo>, ip: IpAddr) -> Result<ConnectionSlot, Refusal> {
        let now = self.clock.monotonic();
        // An IPv4 client of a socket for both families is the same client.
        let accepted = Accepted { listener: Arc::clone(listener), ip: ip.to_canonical(), closer: Closer::default() };
        let mut state = self.state.lock();
        match state.admit(now, &accepted) {
            Ok(number) => {
                Ok(ConnectionSlot { connection_quotas: Arc::clone(self), accepted, number, stage: Stage::Silent })
            }
            Err(refusal) => {
                self.refused[refusal as usize].fetch_add(1, Ordering::Relaxed);
                state.refused_since_logged += 1;
                let due = state.last_logged.is_none_or(|last| now.since(last) >= LOG_INTERVAL);
                if due {
                    let connections = std::mem::take(&mut state.refused_since_logged);
                    state.last_logged = Some(now);
                    drop(state);
                    let (listener, ip, limit) = (&listener.name, accepted.ip, refusal.name());
                    tracing::info!(listener, %ip, limit, connections, "connections refused");
                }
                Err(refusal)
            }
        }
    }

    /// Evicts the oldest pending connections, because the process has no descriptors left. Returns whether there were any.
    pub(crate) fn evict_for_descriptors(&self) -> bool {
        let mut state = self.state.lock();
        (0..EVICTIONS_PER_SHORTAGE).filter(|_| state.evict(&Scope::Process)).count() > 0
    }

    /// Connections refused so far, by reason.
    pub(crate) fn refused(&self) -> impl Iterator<Item = (&'static str, u64)> {
        Refusal::ALL.iter().zip(&self.refused).map(|(refusal, count)| (refusal.name(), count.load(Ordering::Relaxed)))
    }
}

impl ConnectionSlot {
    /// Its listener.
    pub(crate) fn listener(&self) -> &Arc<ListenerInfo> {
        &self.accepted.listener
    }

    /// Closes the connection.
    pub(crate) fn closer(&self) -> &Closer {
        &self.accepted.closer
    }

    /// The client has begun a handshake, and is not authenticated yet.
    pub(crate) fn begin_handshake(&mut self) {
        if self.stage == Stage::Silent {
            self.stage = Stage::Handshaking;
            self.connection_quotas.state.lock().pending.begin_handshake(self.number);
        }
    }

    /// The client has authenticated, or has sent a request on a listener without authentication. It can no longer be evicted.
    pub(crate) fn establish(&mut self) {
        // An evicted connection is no longer counted. If it became established, its drop would release the slot a second time.
        if self.stage != Stage::Established && self.connection_quotas.state.lock().pending.remove(self.number).is_some()
        {
            self.stage = Stage::Established;
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut state = self.connection_quotas.state.lock();
        // An evicted connection was released at its eviction.
        if self.stage == Stage::Established || state.pending.remove(self.number).is_some() {
            state.release(&self.accepted);
        }
    }
}

fn decrement<K: std::hash::Hash + Eq>(counts: &mut HashMap<K, usize>, key: &K) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}

impl State {
    /// Returns its number among the pending connections.
    fn admit(&mut self, now: Monotonic, accepted: &Accepted) -> Result<u64, Refusal> {
        let scopes = accepted.scopes();
        // Every check comes before the first eviction, so that a refused connection never costs another one its slot.
        for scope in &scopes {
            if let Some(refusal) = self.exceeded(scope).filter(|_| self.pending.first(scope).is_none()) {
                return Err(refusal);
            }
        }
        if !accepted.listener.is_controller {
            self.count_rates(now, &accepted.listener, accepted.ip)?;
        }
        for scope in &scopes {
            // Narrowest first: an eviction there also frees a slot in the wider scopes.
            if self.exceeded(scope).is_some() {
                self.evict(scope);
            }
        }
        if !accepted.listener.is_controller {
            self.open += usize::from(!accepted.listener.is_inter_broker);
            *self.open_by_listener.entry(accepted.listener.name.clone()).or_default() += 1;
            *self.open_by_ip.entry(accepted.ip).or_default() += 1;
        }
        Ok(self.pending.add(accepted.clone()))
    }

    /// The limit that one more connection would exceed in this scope, if any.
    fn exceeded(&self, scope: &Scope) -> Option<Refusal> {
        let (open, max, refusal) = match scope {
            Scope::Ip(ip) => {
                let max = self.limits.per_ip_overrides.get(ip).copied().unwrap_or(self.limits.per_ip_max);
                (self.open_by_ip.get(ip).copied().unwrap_or(0), max, Refusal::ConnectionsPerIp)
            }
            Scope::Listener(name) => {
                let open = self.open_by_listener.get(name).copied().unwrap_or(0);
                (open, self.limits_of(name).connections_max, Refusal::Connections)
            }
            Scope::Broker => (self.open, self.limits.connections_max, Refusal::Connections),
            Scope::Unauthenticated => {
                (self.pending.unauthenticated(), limits::UNAUTHENTICATED_CONNECTIONS_MAX, Refusal::Connections)
            }
            // Only a failed `accept` shows that.
            Scope::Process => return None,
        };
        (open >= max).then_some(refusal)
    }

    fn limits_of(&self, listener: &str) -> ListenerLimits {
        self.limits.by_listener.get(listener).copied().unwrap_or(ListenerLimits::NONE)
    }

    /// Evicts the next pending connection of this scope. Returns whether there was one.
    fn evict(&mut self, scope: &Scope) -> bool {
        let Some(accepted) = self.pending.first(scope).and_then(|number| self.pending.remove(number)) else {
            return false;
        };
        // Released now, under the lock, and not when its task ends: the new connection takes the slot at once.
        self.release(&accepted);
        accepted.closer.close(EVICTED.to_owned());
        true
    }

    fn release(&mut self, accepted: &Accepted) {
        if !accepted.listener.is_controller {
            self.open -= usize::from(!accepted.listener.is_inter_broker);
            decrement(&mut self.open_by_listener, &accepted.listener.name);
            decrement(&mut self.open_by_ip, &accepted.ip);
        }
    }

    /// Counts the connection in every rate that is limited, or in none.
    fn count_rates(&mut self, now: Monotonic, listener: &ListenerInfo, ip: IpAddr) -> Result<(), Refusal> {
        let (window, own) = (self.window, self.limits_of(&listener.name));
        let mut rates: Vec<(&mut Rate, f64)> = Vec::new();
        if let Some(limit) = self.limits.creation_rate_max.filter(|_| !listener.is_inter_broker) {
            rates.push((&mut self.rate, limit));
        }
        if let Some(limit) = own.creation_rate_max {
            let rate = self.rates_by_listener.entry(listener.name.clone()).or_insert_with(|| Rate::new(now));
            rates.push((rate, limit));
        }
        if self.quotas.limits_ips()
            && let Some(limit) = self.quotas.connection_rate(&ip.to_string())
        {
            rates.push((&mut self.rates_by_ip.active(now, ip, || Rate::new(now)).value, limit));
        }
        let mut refused = false;
        for (rate, limit) in &mut rates {
            rate.record(now, window, 1.0);
            refused |= rate.per_second(now, window) > *limit;
        }
        if !refused {
            return Ok(());
        }
        // A refused connection is not counted. Otherwise a client that keeps retrying would keep the rate exceeded.
        rates.into_iter().for_each(|(rate, _)| rate.record(now, window, -1.0));
        Err(Refusal::CreationRate)
    }
}

#[cfg(test)]
mod tests {
    use stream_metadata::SecurityProtocol;

    use super::*;

    const WINDOW: QuotaWindow = QuotaWindow { samples: 11, sample: Duration::from_secs(1) };

    fn ip(last: u8) -> IpAddr {
        [10, 0, 0, last].into()
    }

    fn listener(name: &str) -> Arc<ListenerInfo> {
        Arc::new(ListenerInfo {
            name: name.to_owned(),
            protocol: SecurityProtocol::Plaintext,
            sasl: None,
            tls: None,
            frame_bytes_max: 0,
            is_controller: false,
            is_inter_broker: false,
        })
    }

    fn connection_quotas(change: impl FnOnce(&mut ConnectionLimits)) -> Arc<ConnectionQuotas> {
        let mut limits = ConnectionLimits::none();
        change(&mut limits);
        Arc::new(ConnectionQuotas::new(Clock::start(), limits, WINDOW))
    }

    /// A client that sends a request at once; none if it is refused.
    fn client(connection_quotas: &Arc<ConnectionQuotas>, name: &str, ip: IpAddr) -> Option<ConnectionSlot> {
        let mut slot = connection_quotas.admit(&listener(name), ip).ok()?;
        slot.establish();
        Some(slot)
    }

    fn refused(connection_quotas: &ConnectionQuotas) -> Vec<u64> {
        connection_quotas.refused().map(|(_, count)| count).collect()
    }

    #[test]
    fn the_broker_the_listener_and_the_address_have_their_limits() {
        let quotas = connection_quotas(|limits| {
            limits.connections_max = 4;
            limits.per_ip_max = 2;
            limits.per_ip_overrides.insert(ip(9), 1);
            limits.by_listener.insert("B".into(), ListenerLimits { connections_max: 1, creation_rate_max: None });
        });
        let mut open = vec![client(&quotas, "A", ip(1)), client(&quotas, "A", ip(1))];
        assert!(client(&quotas, "A", ip(1)).is_none());
        open.push(client(&quotas, "B", ip(9)));
        assert_eq!(refused(&quotas), [0, 1, 0]);
        assert!(client(&quotas, "B", ip(2)).is_none());
        assert_eq!(refused(&quotas), [1, 1, 0]);
        assert!(client(&quotas, "A", ip(9)).is_none());
        open.push(client(&quotas, "A", ip(3)));
        assert!(client(&quotas, "A", ip(4)).is_none());
        assert_eq!(refused(&quotas), [2, 2, 0]);
        assert!(open.iter().all(Option::is_some));
    }

    #[test]
    fn the_oldest_silent_connection_is_evicted_first() {
        let quotas = connection_quotas(|limits| limits.connections_max = 3);
        let client = client(&quotas, "A", ip(1)).expect("below the limit");
        let is_evicted = |slot: &ConnectionSlot| slot.closer().is_closed();
        let mut handshaking = quotas.admit(&listener("A"), ip(1)).expect("below the limit");
        handshaking.begin_handshake();
        let silent = quotas.admit(&listener("A"), ip(1)).expect("below the limit");
        let next = quotas.admit(&listener("A"), ip(2)).expect("the silent one is evicted");
        assert!(is_evicted(&silent) && !is_evicted(&handshaking));
        // An evicted connection is not released a second time.
        drop(silent);
        let last = quotas.admit(&listener("A"), ip(3)).expect("the next silent one is evicted");
        assert!(is_evicted(&next) && !is_evicted(&handshaking) && !is_evicted(&last) && !is_evicted(&client));
        let mut late = next;
        late.establish();
        drop(late);
        assert_eq!(quotas.state.lock().open, 3);
        drop((client, handshaking, last));
        let state = quotas.state.lock();
        assert_eq!((state.open, state.open_by_ip.len(), state.open_by_listener.len()), (0, 0, 0));
    }

    #[test]
    fn an_address_at_its_limit_evicts_only_its_own_connections() {
        let quotas = connection_quotas(|limits| limits.per_ip_max = 1);
        let other = quotas.admit(&listener("A"), ip(1)).expect("below the limit");
        let first = quotas.admit(&listener("A"), ip(2)).expect("below the limit");
        let second = quotas.admit(&listener("A"), ip(2)).expect("the first one is evicted");
        assert!(first.closer().is_closed() && !second.closer().is_closed() && !other.closer().is_closed());
        assert!(quotas.evict_for_descriptors() && other.closer().is_closed() && !quotas.evict_for_descriptors());
    }

    #[test]
    fn connections_above_the_creation_rate_are_refused() {
        let limited = connection_quotas(|limits| limits.creation_rate_max = Some(2.0));
        let mut state = limited.state.lock();
        let accepted = Accepted { listener: listener("A"), ip: ip(1), closer: Closer::default() };
        let mut decide = |millis: u64| state.admit(Monotonic::from_millis(1_000_000 + millis), &accepted);
        let taken = (0..1000).filter(|millis| decide(*millis).is_ok()).count();
        // Ten seconds' worth at once, as client quotas have it.
        assert!((20..=22).contains(&taken), "{taken}");
        assert_eq!(decide(1000), Err(Refusal::CreationRate));
        assert!(decide(13_000).is_ok());
    }

    #[test]
    fn a_connection_counts_until_it_ends() {
        let quotas = connection_quotas(|limits| limits.per_ip_max = 1);
        let first = client(&quotas, "A", ip(1));
        assert!(first.is_some() && client(&quotas, "A", ip(1)).is_none());
        let mapped = "::ffff:10.0.0.1".parse().expect("an address");
        assert!(client(&quotas, "A", mapped).is_none(), "the same address, mapped to IPv6");
        drop(first);
        assert!(client(&quotas, "A", ip(1)).is_some());
        assert_eq!(refused(&quotas), [0, 2, 0]);
    }
}
