//! The audit of who reads and writes the topics of `hanzo.audit.access.topics`.
//!
//! - A request only looks its access up, and queues an event if it is new. A task writes the events.
//! - An access counts as logged only while its event is not dropped. Otherwise the client's next request logs it.
//! - Each principal has its own limit for each topic and kind of access, so a flood hides nothing but itself.
//! - Brokers append to the audit topic without Produce, so that topic can be on the list.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, Hash};
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use stream_security::Principal;
use stream_security::acl::Operation;
use stream_types::{Monotonic, Now, limits};
use tokio::sync::Notify;

use super::event::{Event, What};
use super::fair_queue::FairQueue;

/// How long after its event the same access is not logged again.
const INTERVAL: Duration = Duration::from_secs(3600);
/// Accesses that are remembered. Beyond it all are forgotten, which repeats events and loses none.
const REMEMBERED_MAX: usize = 100_000;
/// Events of one principal, topic and kind in one window.
const EVENTS_PER_SOURCE_MAX: usize = 256;

/// How a client got at a topic's records.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum AccessKind {
    Read,
    Write,
    /// A page of records in the console, with or without a filter.
    Search,
    Download,
}

/// One request's access.
#[derive(Debug)]
pub(super) struct Access<'a> {
    pub(super) principal: &'a Principal,
    pub(super) from: SocketAddr,
    pub(super) listener: &'a str,
    pub(super) topic: &'a str,
    pub(super) kind: AccessKind,
    /// What a search or a download selects.
    pub(super) selection: &'a str,
    /// Whether it is logged even if the same access was within the interval.
    pub(super) is_always_logged: bool,
}

/// An event that waits for the task.
#[derive(Debug)]
pub(super) struct Waiting {
    /// When it happened (milliseconds since 1970).
    pub(super) at: i64,
    pub(super) event: Event,
    key: u64,
    source: Source,
}

/// A principal without its groups, a topic, and a kind.
type Source = (Principal, String, AccessKind);

/// What one source has caused in the current window.
#[derive(Debug, Default)]
struct Usage {
    events: usize,
    dropped: u64,
}

#[derive(Debug)]
pub(super) struct AccessAudit {
    topics: HashSet<String>,
    state: Mutex<State>,
    /// Notified when an event is queued.
    pub(super) queued: Notify,
}

#[derive(Debug)]
struct State {
    /// When each access was last logged, by its hash.
    logged: HashMap<u64, Monotonic>,
    usage: HashMap<Source, Usage>,
    waiting: FairQueue<Waiting>,
    dropped: u64,
}

impl AccessAudit {
    /// `None` without topics.
    pub(super) fn new(topics: &[String]) -> Option<AccessAudit> {
        if topics.is_empty() {
            return None;
        }

        let waiting = FairQueue::new(limits::AUDIT_QUEUE_EVENTS_MAX);
        let state = State { logged: HashMap::new(), usage: HashMap::new(), waiting, dropped: 0 };
        Some(AccessAudit { topics: topics.iter().cloned().collect(), state: Mutex::new(state), queued: Notify::new() })
    }

    pub(super) fn includes(&self, topic: &str) -> bool {
        self.topics.contains(topic)
    }

    /// Queues the access's event, if it is due. Accesses that differ in `identity` are not the same.
    pub(super) fn record(&self, now: Now, access: &Access<'_>, identity: impl Hash) {
        let Access { principal, topic, kind, .. } = *access;
        // The hasher has a random key, so no client can make its access collide with another.
        let key = self.topics.hasher().hash_one((principal.name(), access.from.ip(), topic, kind, identity));

        let mut state = self.state.lock();
        let is_logged = state.logged.get(&key).is_some_and(|at| now.monotonic.since(*at) < INTERVAL);
        if is_logged && !access.is_always_logged {
            return;
        }

        let source = (Principal::user(principal.name()), topic.to_owned(), kind);
        let usage = state.usage.entry(source.clone()).or_default();
        if usage.events >= EVENTS_PER_SOURCE_MAX {
            return state.count_drop(source);
        }
        usage.events += 1;

        if state.logged.len() >= REMEMBERED_MAX {
            state.logged.clear();
        }
        state.logged.insert(key, now.monotonic);

        let waiting = Waiting { at: now.wall.0, event: access.event(), key, source };
        if let Some(dropped) = state.waiting.push(Some(principal), waiting) {
            state.logged.remove(&dropped.key);
            state.count_drop(dropped.source);
        }
        self.queued.notify_one();
    }

    /// The oldest event that is not written yet.
    pub(super) fn next(&self) -> Option<Waiting> {
        self.state.lock().waiting.pop()
    }

    /// Begins a new window. Returns an event for each source that has lost some in the last one.
    pub(super) fn end_window(&self, now: Monotonic) -> Vec<Event> {
        let mut state = self.state.lock();
        state.logged.retain(|_, at| now.since(*at) < INTERVAL);
        let usage = std::mem::take(&mut state.usage);
        drop(state);

        let mut events = Vec::new();
        for ((principal, topic, _), usage) in usage.into_iter().filter(|(_, usage)| usage.dropped > 0) {
            let what = What::LeftOut { events: usage.dropped, topic: Some(topic) };
            events.push(Event::new(Some(principal), None, "", what));
        }
        events
    }

    /// Events that were dropped since the start.
    pub(super) fn dropped(&self) -> u64 {
        self.state.lock().dropped
    }
}

impl State {
    fn count_drop(&mut self, source: Source) {
        self.usage.entry(source).or_default().dropped += 1;
        self.dropped += 1;
    }
}

impl Access<'_> {
    fn event(&self) -> Event {
        let topic = self.topic.to_owned();
        let what = match self.kind {
            AccessKind::Read => What::Accessed { operation: Operation::Read, topic },
            AccessKind::Write => What::Accessed { operation: Operation::Write, topic },
            AccessKind::Search => What::Browsed { event: "searched", topic, what: self.selection.to_owned() },
            AccessKind::Download => What::Browsed { event: "downloaded", topic, what: self.selection.to_owned() },
        };
        Event::new(Some(self.principal.clone()), Some(self.from), self.listener, what)
    }
}

#[cfg(test)]
mod tests {
    use stream_types::WallMillis;

    use super::*;

    fn audit() -> AccessAudit {
        AccessAudit::new(&["t".to_owned()]).unwrap()
    }

    fn read(audit: &AccessAudit, second: u64, user: &str, host: usize) {
        let access = Access {
            principal: &Principal::user(user),
            from: ([10, 0, (host / 256) as u8, host as u8], second as u16).into(),
            listener: "L",
            topic: "t",
            kind: AccessKind::Read,
            selection: "",
            is_always_logged: false,
        };
        audit.record(Now { monotonic: Monotonic::from_millis(second * 1000), wall: WallMillis(0) }, &access, ());
    }

    /// The principal of each queued event.
    fn drain(audit: &AccessAudit) -> Vec<String> {
        std::iter::from_fn(|| audit.next()).map(|it| it.event.principal().unwrap().name().to_owned()).collect()
    }

    #[test]
    fn an_access_is_logged_once_an_hour_from_any_port() {
        let audit = audit();
        let mut logged = Vec::new();
        for second in (0..=7200).step_by(600) {
            audit.end_window(Monotonic::from_millis(second * 1000));
            read(&audit, second, "alice", 1);
            logged.extend(drain(&audit).iter().map(|_| second));
        }
        assert_eq!(logged, [0, 3600, 7200]);
    }

    #[test]
    fn a_flood_hides_no_other_principal_and_is_logged_in_the_next_window() {
        let audit = audit();
        for host in 0..EVENTS_PER_SOURCE_MAX + 7 {
            read(&audit, 0, "mallory", host);
        }
        read(&audit, 0, "alice", 0);

        let logged = drain(&audit);
        assert_eq!((logged.len(), logged.last().unwrap().as_str()), (EVENTS_PER_SOURCE_MAX + 1, "alice"));
        assert_eq!(audit.dropped(), 7);
        let left_out: Vec<_> = audit.end_window(Monotonic::default()).iter().map(|it| it.json(0).to_string()).collect();
        assert_eq!(left_out, [r#"{"event":"left_out","events":7,"name":"t","principal":"User:mallory","time":0}"#]);

        read(&audit, 10, "mallory", EVENTS_PER_SOURCE_MAX);
        assert_eq!(drain(&audit), ["mallory"]);
    }

    #[test]
    fn an_access_that_a_full_queue_has_dropped_is_logged_later() {
        let audit = audit();
        let users = limits::AUDIT_QUEUE_EVENTS_MAX + 1;
        for expected in [users - 1, 1] {
            for user in 0..users {
                read(&audit, 0, &user.to_string(), 0);
            }
            assert_eq!((drain(&audit).len(), audit.dropped()), (expected, 1));
        }
    }
}
