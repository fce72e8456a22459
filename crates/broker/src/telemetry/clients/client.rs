//! One client and what it has asked for.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use stream_types::{Monotonic, WallMillis};
use stream_wire::api::{API_TABLE, ApiKey};

use super::Software;

/// What makes two connections those of one client.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Identity {
    /// What it calls itself.
    pub(crate) client_id: String,
    /// What it is, if it has said so.
    pub(crate) software: Option<Software>,
    pub(crate) ip: IpAddr,
    /// The principal.
    pub(crate) user: String,
    pub(crate) listener: String,
}

/// A client, for as long as it is remembered.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) identity: Identity,
    /// When its first connection came.
    pub(crate) since: WallMillis,
    connections: AtomicUsize,
    /// When the last connection ended (milliseconds), counted while there is none.
    left: AtomicU64,
    apis: Vec<ApiCount>,
    refused: AtomicU64,
    paused_millis: AtomicU64,
}

/// Of one API: answered requests, and errors in answers.
#[derive(Debug, Default)]
struct ApiCount {
    requests: AtomicU64,
    errors: AtomicU32,
}

/// What a client has done so far.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Counts {
    pub(crate) connections: usize,
    /// Names with requests and errors, of the APIs that it has asked.
    pub(crate) apis: Vec<(&'static str, u64, u32)>,
    /// What it wanted and may not.
    pub(crate) refused: u64,
    /// How long it had to pause because of quotas (milliseconds).
    pub(crate) paused_millis: u64,
}

impl Client {
    pub(super) fn new(identity: Identity, since: WallMillis) -> Client {
        Client {
            identity,
            since,
            connections: AtomicUsize::new(0),
            left: AtomicU64::new(0),
            apis: API_TABLE.iter().map(|_| ApiCount::default()).collect(),
            refused: AtomicU64::new(0),
            paused_millis: AtomicU64::new(0),
        }
    }

    /// Counts a request that is answered.
    pub(crate) fn answered(&self, api: ApiKey) {
        if let Some(count) = self.apis.get(api as usize) {
            count.requests.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts an error in an answer.
    pub(crate) fn failed(&self, api: ApiKey) {
        if let Some(count) = self.apis.get(api as usize) {
            count.errors.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts something that it may not do.
    pub(crate) fn refused(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a pause because of a quota.
    pub(crate) fn paused(&self, pause: Duration) {
        self.paused_millis.fetch_add(u64::try_from(pause.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    pub(super) fn connected(&self) {
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn disconnected(&self, now: Monotonic) {
        // First, so that nobody sees it without connections and with an old time.
        self.left.store(u64::try_from(now.0.as_millis()).unwrap_or(u64::MAX), Ordering::Release);
        self.connections.fetch_sub(1, Ordering::Release);
    }

    /// When its last connection ended; none while it is here.
    pub(crate) fn left_at(&self) -> Option<Monotonic> {
        let is_here = self.connections.load(Ordering::Acquire) > 0;
        (!is_here).then(|| Monotonic::from_millis(self.left.load(Ordering::Acquire)))
    }

    /// What it has done so far.
    pub(crate) fn counts(&self) -> Counts {
        let apis = API_TABLE.iter().zip(&self.apis).map(|(api, count)| {
            (api.name, count.requests.load(Ordering::Relaxed), count.errors.load(Ordering::Relaxed))
        });
        Counts {
            connections: self.connections.load(Ordering::Relaxed),
            apis: apis.filter(|(_, requests, errors)| *requests > 0 || *errors > 0).collect(),
            refused: self.refused.load(Ordering::Relaxed),
            paused_millis: self.paused_millis.load(Ordering::Relaxed),
        }
    }
}
