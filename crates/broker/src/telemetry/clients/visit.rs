//! What a connection remembers of its client.

use std::any::Any;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use super::Client;
use crate::clock::Clock;

/// Longest name or version that is kept (bytes).
const SOFTWARE_BYTES_MAX: usize = 64;

/// The library that a client is made with.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Software {
    pub(crate) name: String,
    pub(crate) version: String,
}

/// What handlers know of the client, and tell of it. It is empty until the client has shown who it is.
#[derive(Clone, Debug, Default)]
pub(crate) struct Visit(Arc<State>);

#[derive(Debug, Default)]
struct State {
    software: OnceLock<Software>,
    client: OnceLock<Arc<Client>>,
    share_sessions: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl Visit {
    /// The client says what it is; the first time counts.
    pub(crate) fn is_made_with(&self, name: &str, version: &str) {
        let kept = |text: &str| text[..text.floor_char_boundary(SOFTWARE_BYTES_MAX)].to_owned();
        self.0.software.get_or_init(|| Software { name: kept(name), version: kept(version) });
    }

    /// What it has said of that.
    pub(crate) fn software(&self) -> Option<&Software> {
        self.0.software.get()
    }

    /// From now on it is this one.
    pub(crate) fn is_of(&self, presence: &Presence) {
        if let Some(client) = presence.client() {
            // A connection enters once.
            let _ = self.0.client.set(Arc::clone(client));
        }
    }

    /// Keeps the first guard, and drops it when the connection and its requests have ended.
    pub(crate) fn guard_share_sessions(&self, guard: impl FnOnce() -> Box<dyn Any + Send + Sync>) {
        self.0.share_sessions.get_or_init(guard);
    }

    /// Who it is, if that is known.
    pub(crate) fn client(&self) -> Option<&Client> {
        self.0.client.get().map(|client| &**client)
    }
}

/// One connection of a client; it counts until this is dropped.
#[derive(Debug)]
pub(crate) struct Presence {
    place: Place,
    clock: Clock,
}

#[derive(Debug)]
enum Place {
    Listed(Arc<Client>),
    Unlisted(Arc<AtomicUsize>),
}

impl Presence {
    pub(super) fn of(client: &Arc<Client>, clock: Clock) -> Presence {
        client.connected();
        Presence { place: Place::Listed(Arc::clone(client)), clock }
    }

    pub(super) fn unlisted(count: &Arc<AtomicUsize>, clock: Clock) -> Presence {
        count.fetch_add(1, Ordering::Relaxed);
        Presence { place: Place::Unlisted(Arc::clone(count)), clock }
    }

    /// Whose connection it is; none where there are too many clients.
    pub(crate) fn client(&self) -> Option<&Arc<Client>> {
        match &self.place {
            Place::Listed(client) => Some(client),
            Place::Unlisted(_) => None,
        }
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        match &self.place {
            Place::Listed(client) => client.disconnected(self.clock.monotonic()),
            Place::Unlisted(count) => {
                count.fetch_sub(1, Ordering::Relaxed);
            }
        }
    }
}
