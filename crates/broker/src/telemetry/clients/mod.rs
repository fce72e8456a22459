//! Who uses this broker: what each client is, and what it asks for.
//!
//! - The connections of one program from one address are one client. It is looked up once for each of them; after that a request is counted
//!   with one relaxed addition to counters that only this client's connections share.
//! - [`CLIENTS_MAX`] are known at most, each with some 2 kB. Who has left is forgotten after [`REMEMBERED`], or when others need the place.

mod client;
mod visit;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_types::Now;

use crate::clock::Clock;

pub(crate) use client::{Client, Identity};
pub(crate) use visit::{Presence, Software, Visit};

/// Clients that are known, those that left included.
const CLIENTS_MAX: usize = 1_000;
/// After the end of its last connection.
const REMEMBERED: Duration = Duration::from_secs(600);

/// The clients of this broker.
#[derive(Debug)]
pub(crate) struct Clients {
    clock: Clock,
    known: Mutex<HashMap<Identity, Arc<Client>>>,
    /// Connections whose clients are not known, because there are too many.
    unlisted: Arc<AtomicUsize>,
}

impl Clients {
    /// Nobody is here yet.
    pub(crate) fn new(clock: Clock) -> Clients {
        Clients { clock, known: Mutex::default(), unlisted: Arc::default() }
    }

    /// A connection has shown whose it is.
    pub(crate) fn enter(&self, identity: Identity) -> Presence {
        let mut known = self.known.lock();
        if let Some(client) = known.get(&identity) {
            return Presence::of(client, self.clock);
        }
        if known.len() >= CLIENTS_MAX && !make_room(&mut known) {
            return Presence::unlisted(&self.unlisted, self.clock);
        }
        let client = Arc::new(Client::new(identity.clone(), self.clock.wall()));
        // Before it can be seen, or it could be taken for one that has left.
        let presence = Presence::of(&client, self.clock);
        known.insert(identity, client);
        presence
    }

    /// All of them, in no order; those that left long ago are forgotten.
    pub(crate) fn all(&self, now: Now) -> Vec<Arc<Client>> {
        let mut known = self.known.lock();
        known.retain(|_, client| client.left_at().is_none_or(|left| now.monotonic.since(left) < REMEMBERED));
        known.values().cloned().collect()
    }

    /// Connections whose clients are not among them.
    pub(crate) fn unlisted(&self) -> usize {
        self.unlisted.load(Ordering::Relaxed)
    }
}

/// Forgets the one that left first; false if all are here.
fn make_room(known: &mut HashMap<Identity, Arc<Client>>) -> bool {
    let gone = known.iter().filter_map(|(identity, client)| Some((client.left_at()?, identity)));
    let Some((_, first)) = gone.min_by_key(|(left, _)| *left) else { return false };
    let first = first.clone();
    known.remove(&first).is_some()
}

#[cfg(test)]
mod tests {
    use stream_wire::api::ApiKey;

    use super::*;

    fn identity(number: usize) -> Identity {
        let ip = [127, 0, 0, 1].into();
        Identity { client_id: number.to_string(), software: None, ip, user: "User:a".into(), listener: "L".into() }
    }

    /// Those who are remembered so many seconds from now.
    fn after(clients: &Clients, seconds: u64) -> Vec<Arc<Client>> {
        let mut now = clients.clock.now();
        now.monotonic = now.monotonic.plus(Duration::from_secs(seconds));
        clients.all(now)
    }

    #[test]
    fn connections_of_one_program_are_one_client() {
        let clients = Clients::new(Clock::start());
        let (first, second) = (clients.enter(identity(1)), clients.enter(identity(1)));
        for presence in [&first, &second, &second] {
            presence.client().expect("it is listed").answered(ApiKey::Fetch);
        }
        let all = after(&clients, 0);
        let counts = all[0].counts();
        assert_eq!((all.len(), counts.connections, counts.apis), (1, 2, vec![("Fetch", 3, 0)]));
    }

    #[test]
    fn who_leaves_is_forgotten_after_a_while() {
        let clients = Clients::new(Clock::start());
        let stays = clients.enter(identity(1));
        drop(clients.enter(identity(2)));
        assert_eq!(after(&clients, 590).len(), 2);
        let left = after(&clients, 610);
        assert_eq!((left.len(), left[0].identity.client_id.as_str()), (1, "1"));
        drop(stays);
        assert_eq!(after(&clients, 610).len(), 0);
    }

    #[test]
    fn there_is_a_place_for_so_many_and_who_left_makes_room() {
        let clients = Clients::new(Clock::start());
        let mut here: Vec<Presence> = (0..CLIENTS_MAX).map(|number| clients.enter(identity(number))).collect();
        let too_many = clients.enter(identity(CLIENTS_MAX));
        assert!(too_many.client().is_none() && clients.unlisted() == 1);
        drop(too_many);
        assert_eq!(clients.unlisted(), 0);
        here.remove(7);
        assert!(clients.enter(identity(CLIENTS_MAX)).client().is_some());
        let all = after(&clients, 0);
        assert!(all.len() == CLIENTS_MAX && all.iter().all(|client| client.identity.client_id != "7"));
    }
}
