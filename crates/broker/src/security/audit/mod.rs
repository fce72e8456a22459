//! The audit trail: authentication failures, denials, administrative changes, and access to listed topics (`access`).
//!
//! - Each event is a line of the log under the target `audit`; with `hanzo.audit.topic` also a JSON record of that topic.
//! - Nobody waits for the trail: what does not fit into its queue is dropped, and counted (`fair_queue`).
//! - A metadata change is committed with its events, which are retried until they are written (`recorded`).
//! - Another change's event does not depend on its client, and an outcome that stays unknown is logged as such (`in_flight`).
//! - The same denial or failure again within [`REPEATS_WINDOW`] is counted and reported once, at the window's end.
//! - Names and keys only: a sensitive value is `(hidden)`, a password or token never comes here.

mod access;
mod append;
mod changes;
mod command;
mod event;
mod fair_queue;
mod in_flight;
mod intended;
mod recorded;
mod refusals;
mod repeats;
mod writer;

use std::fmt;
use std::hash::Hash;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_security::Principal;
use stream_security::acl::{Operation, ResourceType};
use stream_types::limits;
use tokio::sync::Notify;

use crate::clock::Clock;
use crate::context::Context;
use crate::net::Session;
use access::{Access, AccessAudit};
use event::{Event, What};
use fair_queue::FairQueue;
use in_flight::InFlight;
use recorded::{Delivery, DeliveryState};
use refusals::Refusals;
use repeats::Repeats;

pub(crate) use access::AccessKind;
#[cfg(test)]
pub(crate) use append::AuditBatch;
pub(crate) use append::append_forwarded;
pub(crate) use changes::acl_text;
pub(crate) use command::describe_change;
pub(crate) use event::LOG_IN;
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
    /// The unconfirmed changes of the metadata that this process has logged, oldest first.
    deliveries: Mutex<Vec<Arc<Delivery>>>,
    delivery_ended: Notify,
    access: Option<AccessAudit>,
    /// Held while queued accesses are reported, so that the trail does not finish with one of them under way.
    reporting_accesses: Mutex<()>,
    topic: Option<Topic>,
    counts: Counts,
}

#[derive(Debug)]
struct Topic {
    name: String,
    queue: Mutex<FairQueue<Queued>>,
    queued: Notify,
    /// Tells the writer to end once the queue is empty.
    is_finishing: AtomicBool,
    finished: Notify,
}

/// What waits for the writer.
#[derive(Debug)]
enum Queued {
    /// The timestamp and the value of a record.
    Event(i64, String),
    /// All events of a metadata change.
    Change(Arc<Delivery>),
}

#[derive(Debug, Default)]
struct Counts {
    denied: AtomicU64,
    failed: AtomicU64,
    changed: AtomicU64,
    accessed: AtomicU64,
    dropped: AtomicU64,
}

/// A request of the console's message browser.
#[derive(Debug)]
pub(crate) struct Browsing<I> {
    /// What it selects, for the event.
    pub(crate) selection: String,
    /// Equal for all pieces of one search.
    pub(crate) identity: I,
    /// Whether it claims to continue a search. It is then logged only if that search was not.
    pub(crate) is_continued: bool,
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
    /// Events about the records of audited topics.
    pub(crate) accessed: u64,
    /// Such events that were dropped before they were logged.
    pub(crate) access_dropped: u64,
    /// Events that are missing in the topic.
    pub(crate) dropped: u64,
}

impl AuditTrail {
    /// A trail to the log, and to `topic` where there is one. It records who reads and writes `access_topics`.
    pub(crate) fn new(clock: Clock, topic: Option<String>, access_topics: &[String]) -> AuditTrail {
        let topic = topic.map(|name| Topic {
            name,
            queue: Mutex::new(FairQueue::new(limits::AUDIT_QUEUE_EVENTS_MAX)),
            queued: Notify::new(),
            is_finishing: AtomicBool::new(false),
            finished: Notify::new(),
        });
        let access = AccessAudit::new(access_topics);
        let (repeats, refusals, in_flight, reporting_accesses, counts) = Default::default();
        let (deliveries, delivery_ended) = Default::default();
        AuditTrail {
            clock,
            repeats,
            refusals,
            in_flight,
            deliveries,
            delivery_ended,
            access,
            reporting_accesses,
            topic,
            counts,
        }
    }

    /// Whether access to any topic is audited.
    #[inline]
    pub(crate) fn audits_access(&self) -> bool {
        self.access.is_some()
    }

    /// An authorized request reads or writes the topic's records. Call it for every request: it is logged once an hour.
    #[inline]
    pub(crate) fn accessed(&self, session: &Session, kind: AccessKind, topic: &str) {
        if self.audits_access() {
            self.record_access(session, kind, topic, None::<&Browsing<()>>);
        }
    }

    /// A user searches or downloads the topic's records in the console.
    pub(crate) fn browsed(&self, session: &Session, kind: AccessKind, topic: &str, browsing: &Browsing<impl Hash>) {
        self.record_access(session, kind, topic, Some(browsing));
    }

    #[inline(never)]
    fn record_access(&self, session: &Session, kind: AccessKind, topic: &str, browsing: Option<&Browsing<impl Hash>>) {
        let Some(audit) = self.access.as_ref().filter(|audit| audit.includes(topic)) else { return };
        let access = Access {
            principal: &session.principal,
            from: session.peer,
            listener: &session.listener.name,
            topic,
            kind,
            selection: browsing.map_or("", |browsing| &browsing.selection),
            is_always_logged: browsing.is_some_and(|browsing| !browsing.is_continued),
        };
        audit.record(self.clock.now(), &access, browsing.map(|browsing| &browsing.identity));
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

    /// What the scrape shows.
    pub(crate) fn count(&self) -> AuditCount {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let Counts { denied, failed, changed, accessed, dropped } = &self.counts;
        AuditCount {
            denied: load(denied),
            authentication_failed: load(failed),
            changed: load(changed),
            accessed: load(accessed),
            access_dropped: self.access.as_ref().map_or(0, AccessAudit::dropped),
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
        self.report_at(self.clock.wall().0, event);
    }

    fn report_at(&self, at: i64, event: &Event) {
        event.log();
        if let Some(refused) = event.refused(at) {
            self.refusals.lock().note(refused);
        }
        let Some(topic) = &self.topic else { return };
        self.enqueue(topic, event.principal(), Queued::Event(at, event.json(at).to_string()));
    }

    fn enqueue(&self, topic: &Topic, principal: Option<&Principal>, queued: Queued) {
        let displaced = topic.queue.lock().push(principal, queued);
        match displaced {
            Some(Queued::Event(..)) => self.dropped(1),
            Some(Queued::Change(delivery)) => self.end_delivery(&delivery, DeliveryState::Failed),
            None => {}
        }
        topic.queued.notify_one();
    }

    /// Reports the accesses that requests have queued. Blocks while the log does.
    fn report_accesses(&self) {
        let Some(access) = &self.access else { return };
        let _reporting = self.reporting_accesses.lock();
        while let Some(waiting) = access.next() {
            self.report_at(waiting.at, &waiting.event);
            self.counts.accessed.fetch_add(1, Ordering::Relaxed);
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
            self.report(&Event::new(None, None, "", What::LeftOut { events: left_out, topic: None }));
        }

        if let Some(access) = &self.access {
            for event in access.end_window(self.clock.monotonic()) {
                self.report(&event);
            }
        }
    }

    /// Writes what is left; nothing is written afterwards.
    pub(crate) async fn finish(&self, context: &Context) {
        self.report_recorded(context);
        self.report_accesses();
        self.report_repeats();

        self.finish_topic().await;
        self.confirm_last(context).await;
    }

    async fn finish_topic(&self) {
        let Some(topic) = &self.topic else { return };
        topic.is_finishing.store(true, Ordering::Release);
        topic.queued.notify_one();
        if tokio::time::timeout(FINISH_MAX, topic.finished.notified()).await.is_err() {
            tracing::warn!("the last audit events could not be written to {}", topic.name);
        }
    }
}
