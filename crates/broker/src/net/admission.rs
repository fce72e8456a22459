//! Which connections are taken: limits of how many there are, and of how fast they come.
//!
//! - `max.connections`, of the broker and of each listener, and `max.connections.per.ip` with its overrides. Where there is no place
//!   left, the oldest connection makes room that has neither logged in nor sent a request (`newcomers.rs`); where there is none of
//!   those, the one that comes is closed.
//! - The same holds for what is not configured: how many clients may be about to say who they are, and descriptors.
//! - `max.connection.creation.rate`, of the broker and of each listener, and the quota of an address (KIP-612): measured as client
//!   quotas are; a connection above it is closed at once.
//! - Limits may change at any time; they count for the connections that come then.
//! - Listeners of the controller quorum are not limited: nobody may lock the voters out.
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

use super::connection::{Closer, ListenerInfo};
use super::newcomers::{Newcomers, Scope, Visitor};
use crate::clock::Clock;

/// Between two lines about refused connections.
const LINE_INTERVAL: Duration = Duration::from_secs(1);
/// Newcomers that make room at once where descriptors are short.
const DESCRIPTORS_AT_ONCE: usize = 32;
const MADE_ROOM: &str = "evicted for a new connection, as it had neither authenticated nor sent a request";

/// Why a connection is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    /// There are as many as the broker or the listener takes.
    Connections,
    /// There are as many from this address as it may have.
    ConnectionsPerIp,
    /// They come too fast.
    CreationRate,
}

impl Refusal {
    pub(crate) const ALL: [Refusal; 3] = [Refusal::Connections, Refusal::ConnectionsPerIp, Refusal::CreationRate];

    /// What is exceeded, by the name of its key.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Refusal::Connections => "max.connections",
            Refusal::ConnectionsPerIp => "max.connections.per.ip",
            Refusal::CreationRate => "connection.creation.rate",
        }
    }

    /// The same in words.
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Refusal::Connections => "max.connections is reached",
            Refusal::ConnectionsPerIp => "max.connections.per.ip is reached for its address",
            Refusal::CreationRate => "the connection rate exceeds max.connection.creation.rate or a quota",
        }
    }
}

/// The door for new connections.
#[derive(Debug)]
pub(crate) struct Admission {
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
    newcomers: Newcomers,
    rate: Rate,
    rates_by_listener: HashMap<String, Rate>,
    rates_by_ip: Remembered<IpAddr, Rate>,
    last_line: Option<Monotonic>,
    refused_since: u64,
}

/// A connection that was taken; it counts until this is dropped.
#[derive(Debug)]
pub(crate) struct Admitted {
    admission: Arc<Admission>,
    visitor: Visitor,
    /// Its number among the newcomers.
    number: u64,
    stage: Stage,
}

/// What a client has shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Nothing,
    /// It has to say who it is, and has begun.
    HasSpoken,
    IsClient,
}

impl Admission {
    /// Nobody is here yet.
    pub(crate) fn new(clock: Clock, limits: ConnectionLimits, window: QuotaWindow) -> Admission {
        let state = State {
            limits,
            window,
            quotas: QuotaTable::default(),
            open: 0,
            open_by_listener: HashMap::new(),
            open_by_ip: HashMap::new(),
            newcomers: Newcomers::default(),
            rate: Rate::new(clock.monotonic()),
            rates_by_listener: HashMap::new(),
            rates_by_ip: Remembered::default(),
            last_line: None,
            refused_since: 0,
        };
        Admission { clock, state: Mutex::new(state), refused: Default::default() }
    }

    /// Takes over the quotas of addresses.
    pub(crate) fn follow(&self, before: &MetadataImage, image: &MetadataImage) {
        if before.security().quotas != image.security().quotas {
            self.state.lock().quotas = QuotaTable::of(&image.security().quotas);
        }
    }

    /// Keeps other limits from now on. Connections that are open stay.
    pub(crate) fn limit(&self, limits: ConnectionLimits) {
        self.state.lock().limits = limits;
    }

    /// Takes a connection.
    ///
    /// # Errors
    /// Why it is refused.
    pub(crate) fn admit(self: &Arc<Self>, listener: &Arc<ListenerInfo>, ip: IpAddr) -> Result<Admitted, Refusal> {
        let now = self.clock.monotonic();
        // An IPv4 client of a socket for both families is the same client.
        let visitor = Visitor { listener: Arc::clone(listener), ip: ip.to_canonical(), closer: Closer::default() };
        let mut state = self.state.lock();
        match state.decide(now, &visitor) {
            Ok(number) => Ok(Admitted { admission: Arc::clone(self), visitor, number, stage: Stage::Nothing }),
            Err(refusal) => {
                self.refused[refusal as usize].fetch_add(1, Ordering::Relaxed);
                state.refused_since += 1;
                let due = state.last_line.is_none_or(|last| now.since(last) >= LINE_INTERVAL);
                if due {
                    let connections = std::mem::take(&mut state.refused_since);
                    state.last_line = Some(now);
                    drop(state);
                    let (listener, ip, limit) = (&listener.name, visitor.ip, refusal.name());
                    tracing::info!(listener, %ip, limit, connections, "connections refused");
                }
                Err(refusal)
            }
        }
    }

    /// Ends some of the newcomers, the oldest first, because the process has no descriptors left; whether there were any.
    pub(crate) fn free_descriptors(&self) -> bool {
        let mut state = self.state.lock();
        (0..DESCRIPTORS_AT_ONCE).filter(|_| state.make_room(&Scope::Process)).count() > 0
    }

    /// Connections refused so far, by reason.
    pub(crate) fn refused(&self) -> impl Iterator<Item = (&'static str, u64)> {
        Refusal::ALL.iter().zip(&self.refused).map(|(refusal, count)| (refusal.name(), count.load(Ordering::Relaxed)))
    }
}

impl Admitted {
    /// The listener that it came in by.
    pub(crate) fn listener(&self) -> &Arc<ListenerInfo> {
        &self.visitor.listener
    }

    /// Ends the connection.
    pub(crate) fn closer(&self) -> &Closer {
        &self.visitor.closer
    }

    /// The client has said something that makes sense, but not who it is.
    pub(crate) fn has_spoken(&mut self) {
        if self.stage == Stage::Nothing {
            self.stage = Stage::HasSpoken;
            self.admission.state.lock().newcomers.has_spoken(self.number);
        }
    }

    /// The client has logged in, or sent a request where nobody has to: it makes room for nobody any more.
    pub(crate) fn is_client(&mut self) {
        // One that has made room already is about to end.
        if self.stage != Stage::IsClient && self.admission.state.lock().newcomers.remove(self.number).is_some() {
            self.stage = Stage::IsClient;
        }
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let mut state = self.admission.state.lock();
        // Those that made room do not count since then.
        if self.stage == Stage::IsClient || state.newcomers.remove(self.number).is_some() {
            state.leave(&self.visitor);
        }
    }
}

fn leave<K: std::hash::Hash + Eq>(counts: &mut HashMap<K, usize>, key: &K) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}

impl State {
    /// Takes a connection, and gives its number among the newcomers.
    fn decide(&mut self, now: Monotonic, visitor: &Visitor) -> Result<u64, Refusal> {
        let scopes = visitor.scopes();
        for scope in &scopes {
            if let Some(refusal) = self.full(scope).filter(|_| self.newcomers.first(scope).is_none()) {
                return Err(refusal);
            }
        }
        if !visitor.listener.is_controller {
            self.count_rates(now, &visitor.listener, visitor.ip)?;
        }
        for scope in &scopes {
            // Who made room in a narrow scope did so in the wider ones.
            if self.full(scope).is_some() {
                self.make_room(scope);
            }
        }
        if !visitor.listener.is_controller {
            self.open += usize::from(!visitor.listener.is_inter_broker);
            *self.open_by_listener.entry(visitor.listener.name.clone()).or_default() += 1;
            *self.open_by_ip.entry(visitor.ip).or_default() += 1;
        }
        Ok(self.newcomers.add(visitor.clone()))
    }

    /// What the next connection would exceed in this scope, if it would.
    fn full(&self, scope: &Scope) -> Option<Refusal> {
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
            Scope::Unknown => (self.newcomers.unknown(), limits::UNAUTHENTICATED_CONNECTIONS_MAX, Refusal::Connections),
            // The system says so.
            Scope::Process => return None,
        };
        (open >= max).then_some(refusal)
    }

    fn limits_of(&self, listener: &str) -> ListenerLimits {
        self.limits.by_listener.get(listener).copied().unwrap_or(ListenerLimits::NONE)
    }

    /// Ends the newcomer whose turn it is; whether there was one.
    fn make_room(&mut self, scope: &Scope) -> bool {
        let Some(visitor) = self.newcomers.first(scope).and_then(|number| self.newcomers.remove(number)) else {
            return false;
        };
        self.leave(&visitor);
        visitor.closer.close(MADE_ROOM.to_owned());
        true
    }

    fn leave(&mut self, visitor: &Visitor) {
        if !visitor.listener.is_controller {
            self.open -= usize::from(!visitor.listener.is_inter_broker);
            leave(&mut self.open_by_listener, &visitor.listener.name);
            leave(&mut self.open_by_ip, &visitor.ip);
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

    fn admission(change: impl FnOnce(&mut ConnectionLimits)) -> Arc<Admission> {
        let mut limits = ConnectionLimits::none();
        change(&mut limits);
        Arc::new(Admission::new(Clock::start(), limits, WINDOW))
    }

    /// A client that sends a request at once; none if it is refused.
    fn client(admission: &Arc<Admission>, name: &str, ip: IpAddr) -> Option<Admitted> {
        let mut admitted = admission.admit(&listener(name), ip).ok()?;
        admitted.is_client();
        Some(admitted)
    }

    fn refused(admission: &Admission) -> Vec<u64> {
        admission.refused().map(|(_, count)| count).collect()
    }

    #[test]
    fn the_broker_the_listener_and_the_address_have_their_limits() {
        let door = admission(|limits| {
            limits.connections_max = 4;
            limits.per_ip_max = 2;
            limits.per_ip_overrides.insert(ip(9), 1);
            limits.by_listener.insert("B".into(), ListenerLimits { connections_max: 1, creation_rate_max: None });
        });
        let mut inside = vec![client(&door, "A", ip(1)), client(&door, "A", ip(1))];
        assert!(client(&door, "A", ip(1)).is_none());
        inside.push(client(&door, "B", ip(9)));
        assert_eq!(refused(&door), [0, 1, 0]);
        assert!(client(&door, "B", ip(2)).is_none());
        assert_eq!(refused(&door), [1, 1, 0]);
        assert!(client(&door, "A", ip(9)).is_none());
        inside.push(client(&door, "A", ip(3)));
        assert!(client(&door, "A", ip(4)).is_none());
        assert_eq!(refused(&door), [2, 2, 0]);
        assert!(inside.iter().all(Option::is_some));
    }

    #[test]
    fn who_has_shown_nothing_makes_room_the_oldest_first() {
        let door = admission(|limits| limits.connections_max = 3);
        let client = client(&door, "A", ip(1)).expect("there is room");
        let has_ended = |admitted: &Admitted| admitted.closer().is_closed();
        let mut speaker = door.admit(&listener("A"), ip(1)).expect("there is room");
        speaker.has_spoken();
        let silent = door.admit(&listener("A"), ip(1)).expect("there is room");
        let next = door.admit(&listener("A"), ip(2)).expect("the silent one makes room");
        assert!(has_ended(&silent) && !has_ended(&speaker));
        // What has made room does not count a second time when it is gone.
        drop(silent);
        let last = door.admit(&listener("A"), ip(3)).expect("the next silent one makes room");
        assert!(has_ended(&next) && !has_ended(&speaker) && !has_ended(&last) && !has_ended(&client));
        let mut late = next;
        late.is_client();
        drop(late);
        assert_eq!(door.state.lock().open, 3);
        drop((client, speaker, last));
        let state = door.state.lock();
        assert_eq!((state.open, state.open_by_ip.len(), state.open_by_listener.len()), (0, 0, 0));
    }

    #[test]
    fn an_address_makes_room_for_itself_alone() {
        let door = admission(|limits| limits.per_ip_max = 1);
        let other = door.admit(&listener("A"), ip(1)).expect("there is room");
        let first = door.admit(&listener("A"), ip(2)).expect("there is room");
        let second = door.admit(&listener("A"), ip(2)).expect("the first one makes room");
        assert!(first.closer().is_closed() && !second.closer().is_closed() && !other.closer().is_closed());
        assert!(door.free_descriptors() && other.closer().is_closed() && !door.free_descriptors());
    }

    #[test]
    fn who_comes_too_fast_waits_outside() {
        let limited = admission(|limits| limits.creation_rate_max = Some(2.0));
        let mut state = limited.state.lock();
        let visitor = Visitor { listener: listener("A"), ip: ip(1), closer: Closer::default() };
        let mut decide = |millis: u64| state.decide(Monotonic::from_millis(1_000_000 + millis), &visitor);
        let taken = (0..1000).filter(|millis| decide(*millis).is_ok()).count();
        // Ten seconds' worth at once, as client quotas have it.
        assert!((20..=22).contains(&taken), "{taken}");
        assert_eq!(decide(1000), Err(Refusal::CreationRate));
        assert!(decide(13_000).is_ok());
    }

    #[test]
    fn a_connection_counts_until_it_ends() {
        let door = admission(|limits| limits.per_ip_max = 1);
        let first = client(&door, "A", ip(1));
        assert!(first.is_some() && client(&door, "A", ip(1)).is_none());
        let mapped = "::ffff:10.0.0.1".parse().expect("an address");
        assert!(client(&door, "A", mapped).is_none(), "the same client in other clothes");
        drop(first);
        assert!(client(&door, "A", ip(1)).is_some());
        assert_eq!(refused(&door), [0, 2, 0]);
    }
}
