//! The audit trail: authentication failures, denials and every administrative change, in the order in which they happen.
//!
//! - Each event is a line of the log under the target `audit`; with `hanzo.audit.topic` also a JSON record of that topic.
//! - Nobody waits for the trail: what does not fit into its queue is dropped, and counted.
//! - A change's event does not depend on its client, and an outcome that stays unknown is logged as such (`in_flight`).
//! - The same denial or failure again within [`REPEATS_WINDOW`] is counted and reported once, at the window's end.
//! - Names and keys only: a sensitive value is `(hidden)`, a password or token never comes here.

mod append;
mod changes;
mod command;
mod event;
mod in_flight;
mod intended;
mod refusals;
mod repeats;
mod writer;

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_security::acl::{Operation, ResourceType};
use stream_types::limits;
use tokio::sync::{mpsc, oneshot};

use crate::clock::Clock;
use crate::net::Session;
use event::{Event, LOG_IN, What};
use in_flight::InFlight;
use refusals::Refusals;
use repeats::Repeats;

#[cfg(test)]
pub(crate) use append::AuditBatch;
pub(crate) use append::append_forwarded;
pub(crate) use changes::acl_text;
pub(crate) use in_flight::{Attempt, AuditedChange, ChangeError, request_bytes};
pub(crate) use refusals::{Refused, Why};
pub(crate) use writer::start;

/// How long the same event again is only counted.
const REPEATS_WINDOW: Duration = Duration::from_secs(10);
/// How long a stopping broker waits for the trail's last records.
const FINISH_MAX: Duration = Duration::from_secs(5);

/// Where events go.
#[derive(Debug)]
pub(crate) struct AuditTrail {
    clock: Clock,
    repeats: Mutex<Repeats>,
    refusals: Mutex<Refusals>,
    in_flight: Mutex<InFlight>,
    topic: Option<Topic>,
    counts: Counts,
}

#[derive(Debug)]
struct Topic {
    name: String,
    queue: mpsc::Sender<Queued>,
    /// Taken by the task that writes.
    waiting: Mutex<Option<mpsc::Receiver<Queued>>>,
}

/// What the writing task is given.
#[derive(Debug)]
enum Queued {
    /// An event, and when it happened.
    Record { at: i64, json: String },
    /// The last one.
    Finish(oneshot::Sender<()>),
}

#[derive(Debug, Default)]
struct Counts {
    denied: AtomicU64,
    failed: AtomicU64,
    changed: AtomicU64,
    dropped: AtomicU64,
}

/// What the trail has seen so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct AuditCount {
    /// Denials, repeated ones included.
    pub(crate) denied: u64,
    /// Authentication failures, repeated ones included.
    pub(crate) authentication_failed: u64,
    /// Administrative changes.
    pub(crate) changed: u64,
    /// Events that are missing in the topic.
    pub(crate) dropped: u64,
}

impl AuditTrail {
    /// A trail to the log, and to `topic` where there is one.
    pub(crate) fn new(clock: Clock, topic: Option<String>) -> AuditTrail {
        let topic = topic.map(|name| {
            let (queue, waiting) = mpsc::channel(limits::AUDIT_QUEUE_EVENTS_MAX);
            Topic { name, queue, waiting: Mutex::new(Some(waiting)) }
        });
        let (repeats, refusals, in_flight, counts) = Default::default();
        AuditTrail { clock, repeats, refusals, in_flight, topic, counts }
    }

    /// Somebody wanted what they may not.
    pub(crate) fn denied(&self, session: &Session, operation: Operation, resource_type: ResourceType, name: &str) {
        self.counts.denied.fetch_add(1, Ordering::Relaxed);
        session.visit.client().inspect(|client| client.refused());
        let what = What::Denied { operation, resource_type, name: name.to_owned() };
        self.bounded(Event::of(session, what));
    }

    /// Somebody did not prove who they are. `reason` must not hold what they sent as a proof.
    pub(crate) fn authentication_failed(&self, listener: &str, peer: SocketAddr, mechanism: &str, reason: &str) {
        self.counts.failed.fetch_add(1, Ordering::Relaxed);
        let what = What::AuthenticationFailed { mechanism: mechanism.to_owned(), reason: reason.to_owned() };
        self.bounded(Event::new(None, Some(peer), listener, what));
    }

    /// A connection was not taken. That is no event: whoever did not get in did nothing.
    pub(crate) fn connection_refused(&self, listener: &str, from: IpAddr, reason: &str) {
        let (at, why) = (self.clock.wall().0, Why::Connection { reason: reason.to_owned() });
        let (from, listener) = (Some(from.to_canonical()), listener.to_owned());
        self.refusals.lock().note(Refused { at, count: 1, from, listener, why });
    }

    /// The last clients that were refused, the newest first.
    pub(crate) fn refusals(&self) -> Vec<Refused> {
        self.refusals.lock().all()
    }

    /// Logs a change that the caller makes in the same step, without waiting for anything. Any other change needs
    /// [`AuditTrail::run`].
    pub(crate) fn changed_at_once(&self, session: &Session, action: &'static str, what: impl fmt::Display) {
        self.change(Event::changed(session, action, what));
    }

    /// A user logged in to the console. The event lists the groups that the session keeps until it ends.
    pub(crate) fn logged_in(&self, session: &Session, how: &str) {
        self.changed_at_once(session, LOG_IN, how);
    }

    /// The broker itself changed something, because its configuration says so.
    pub(crate) fn changed_by_broker(&self, action: &'static str, what: impl fmt::Display) {
        self.change(Event::new(None, None, "", What::Changed { action, what: what.to_string() }));
    }

    /// What the scrape shows.
    pub(crate) fn count(&self) -> AuditCount {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let Counts { denied, failed, changed, dropped } = &self.counts;
        AuditCount {
            denied: load(denied),
            authentication_failed: load(failed),
            changed: load(changed),
            dropped: load(dropped),
        }
    }

    fn change(&self, event: Event) {
        self.counts.changed.fetch_add(1, Ordering::Relaxed);
        self.report(&event);
    }

    fn bounded(&self, event: Event) {
        if self.repeats.lock().admit(&event) {
            self.report(&event);
        }
    }

    fn report(&self, event: &Event) {
        event.log();
        let at = self.clock.wall().0;
        if let Some(refused) = event.refused(at) {
            self.refusals.lock().note(refused);
        }
        let Some(topic) = &self.topic else { return };
        let queued = Queued::Record { at, json: event.json(at).to_string() };
        if topic.queue.try_send(queued).is_err() {
            self.dropped(1);
        }
    }

    /// Events could not be written to the topic.
    fn dropped(&self, events: u64) {
        self.counts.dropped.fetch_add(events, Ordering::Relaxed);
    }

    /// Reports what was only counted since the last time.
    fn report_repeats(&self) {
        let (repeated, left_out) = self.repeats.lock().take();
        repeated.iter().for_each(|event| self.report(event));
        if left_out > 0 {
            self.report(&Event::new(None, None, "", What::LeftOut { events: left_out }));
        }
    }

    /// The topic, and what waits to be written to it; once, for the task that writes.
    fn take_waiting(&self) -> Option<(String, mpsc::Receiver<Queued>)> {
        let topic = self.topic.as_ref()?;
        Some((topic.name.clone(), topic.waiting.lock().take()?))
    }

    /// Writes what is left; nothing is written afterwards.
    pub(crate) async fn finish(&self) {
        self.report_repeats();
        let Some(topic) = &self.topic else { return };
        let (done, finished) = oneshot::channel();
        let finish = async {
            if topic.queue.send(Queued::Finish(done)).await.is_ok() {
                // A task that ended has written all it could.
                let _ = finished.await;
            }
        };
        if tokio::time::timeout(FINISH_MAX, finish).await.is_err() {
            tracing::warn!("the last audit events could not be written to {}", topic.name);
        }
    }
}
