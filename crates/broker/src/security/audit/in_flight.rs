//! The changes in flight. Every audited change that has to wait for its outcome runs here, so that its event does not
//! depend on its client.
//!
//! - [`AuditTrail::run`] admits a change or refuses it, before anything is submitted. An admitted change is a task of
//!   its own, which a disconnect or a timeout does not cancel.
//! - The change announces each step as an [`Attempt`]. An attempt that is dropped without an outcome is logged with
//!   `outcome=unknown`, so an early return or a panic loses no event. A command whose events are committed with it needs none.
//! - A stopping broker admits no more changes, waits for those in flight, and logs the remaining attempts as unknown.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use futures_util::future::BoxFuture;
use serde::Serialize;
use stream_types::panics::isolated;
use stream_types::{ErrorCode, limits};
use tokio::task::JoinError;

use super::AuditTrail;
use super::event::{Event, shorten};
use crate::net::Session;

/// How long a stopping broker waits for the outcomes of its changes.
const DRAIN_MAX: Duration = Duration::from_secs(5);
const DRAIN_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The admitted changes, and their attempts.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    phase: Phase,
    /// What the changes count against the limits. It has no entry of zero.
    bytes_by_principal: HashMap<String, usize>,
    bytes: usize,
    /// The open attempts, for the stop. One that was logged as unknown is no longer here.
    attempts: BTreeMap<u64, Arc<Announcement>>,
    next_attempt: u64,
}

/// The action and the text of an event for each thing that a step changes.
pub(super) type Description = Vec<(String, String)>;

/// What an attempt would change. It is described only when needed, because a request can have 200,000 entries.
struct Announcement {
    session: Session,
    describe: Box<dyn Fn() -> Description + Send + Sync>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Phase {
    #[default]
    Open,
    /// The broker stops, and waits for the changes in flight.
    Draining,
    /// It waits no longer, and the process can end at any time.
    Abandoned,
}

/// Why a change has no result.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum ChangeError {
    #[error("too many changes are in progress on this broker, so nothing was changed; retry")]
    TooMany,
    #[error("this broker is stopping, so nothing was changed; retry")]
    Stopping,
    /// The stop has ended its task.
    #[error("this broker is stopping, and the change may or may not have been made")]
    Interrupted,
    /// Its task has panicked.
    #[error("the change has failed; see the broker's log")]
    Failed,
}

/// An admitted change. It counts against the limits, and delays a stop, until it is dropped.
#[derive(Debug)]
pub(crate) struct AuditedChange {
    pub(super) trail: Arc<AuditTrail>,
    session: Session,
    bytes: usize,
}

/// A step that may take effect from now on. Dropping it logs an unknown outcome.
#[derive(Debug)]
#[must_use = "a dropped attempt is logged with an unknown outcome"]
pub(crate) struct Attempt<'a> {
    trail: &'a AuditTrail,
    id: u64,
    announcement: Arc<Announcement>,
}

impl AuditTrail {
    /// Admits a change and starts it, at the call. It runs to its end even if the returned future is dropped.
    /// `bytes` is the size of its request.
    ///
    /// # Errors
    /// As [`AuditTrail::admit`], and if the change panics or the broker stops before its end.
    pub(crate) fn run<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        self: &Arc<Self>,
        session: &Session,
        bytes: usize,
        change: impl FnOnce(AuditedChange) -> F,
    ) -> BoxFuture<'static, Result<T, ChangeError>> {
        let task = self.admit(session, bytes).map(|admitted| {
            // Boxed, so that tokio's task code is not compiled once for each kind of change.
            let change: BoxFuture<'static, T> = Box::pin(change(admitted));
            tokio::spawn(isolated(change))
        });
        Box::pin(async { task?.await.map_err(ChangeError::from) })
    }

    /// Admits a change that runs on a blocking thread, where nothing cancels it. A task uses [`AuditTrail::run`].
    ///
    /// # Errors
    /// If this principal, or all together, have too many changes in flight, or the broker stops.
    pub(crate) fn admit(self: &Arc<Self>, session: &Session, bytes: usize) -> Result<AuditedChange, ChangeError> {
        let bytes = bytes.max(limits::CHANGE_BYTES_MIN);
        let admitted = self.in_flight.lock().add(session.principal.to_string(), bytes);
        if admitted == Err(ChangeError::TooMany) {
            tracing::warn!("refusing a change of {}: too many changes are in progress", session.principal);
        }

        admitted.map(|()| AuditedChange { trail: Arc::clone(self), session: session.clone(), bytes })
    }

    /// Refuses new changes, and returns when each of those in flight has its events.
    pub(crate) async fn drain(&self) {
        self.in_flight.lock().phase = Phase::Draining;
        let deadline = self.clock.deadline(DRAIN_MAX);
        while self.in_flight.lock().bytes > 0 && !self.clock.has_passed(deadline) {
            tokio::time::sleep(DRAIN_CHECK_INTERVAL).await;
        }

        let attempts = self.in_flight.lock().abandon();
        for announcement in attempts.values() {
            self.log_unknown(announcement);
        }
    }

    fn log_unknown(&self, announcement: &Announcement) {
        for event in announcement.events() {
            self.change(event.with_unknown_outcome());
        }
    }
}

/// The size of a decoded request, for a caller that no longer has its bytes.
pub(crate) fn request_bytes(request: &impl Serialize) -> usize {
    struct Counter(usize);

    impl io::Write for Counter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    let mut counter = Counter(0);
    // What cannot be encoded cannot be forwarded either, and that is reported there.
    let _ = serde_json::to_writer(&mut counter, request);
    counter.0
}

impl Announcement {
    fn events(&self) -> impl Iterator<Item = Event> {
        (self.describe)().into_iter().map(move |(action, what)| Event::changed(&self.session, &action, what))
    }
}

impl fmt::Debug for Announcement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Announcement").field("principal", &self.session.principal).finish_non_exhaustive()
    }
}

impl InFlight {
    /// The last change may exceed a limit, so that a large one is not starved by small ones.
    fn add(&mut self, principal: String, bytes: usize) -> Result<(), ChangeError> {
        if self.phase != Phase::Open {
            return Err(ChangeError::Stopping);
        }
        let own_bytes = self.bytes_by_principal.get(&principal).copied().unwrap_or(0);
        if own_bytes >= limits::CHANGES_BYTES_PER_PRINCIPAL_MAX || self.bytes >= limits::CHANGES_BYTES_MAX {
            return Err(ChangeError::TooMany);
        }

        self.bytes_by_principal.insert(principal, own_bytes + bytes);
        self.bytes += bytes;
        Ok(())
    }

    fn remove(&mut self, principal: &str, bytes: usize) {
        let own_bytes = self.bytes_by_principal.get_mut(principal).expect("each admitted change is counted");
        *own_bytes -= bytes;
        if *own_bytes == 0 {
            self.bytes_by_principal.remove(principal);
        }
        self.bytes -= bytes;
    }

    /// Returns the attempt's id, and whether a stop will log it if it gets no outcome.
    fn open_attempt(&mut self, announcement: &Arc<Announcement>) -> (u64, bool) {
        self.next_attempt += 1;
        let is_awaited = self.phase != Phase::Abandoned;
        if is_awaited {
            self.attempts.insert(self.next_attempt, Arc::clone(announcement));
        }
        (self.next_attempt, is_awaited)
    }

    fn abandon(&mut self) -> BTreeMap<u64, Arc<Announcement>> {
        self.phase = Phase::Abandoned;
        std::mem::take(&mut self.attempts)
    }
}

impl From<JoinError> for ChangeError {
    fn from(error: JoinError) -> ChangeError {
        if error.is_cancelled() { ChangeError::Interrupted } else { ChangeError::Failed }
    }
}

impl ChangeError {
    /// Kafka's error for it. All but a panic are retriable.
    pub(crate) fn code(self) -> ErrorCode {
        match self {
            ChangeError::TooMany => ErrorCode::ThrottlingQuotaExceeded,
            ChangeError::Stopping => ErrorCode::NotController,
            ChangeError::Interrupted => ErrorCode::RequestTimedOut,
            ChangeError::Failed => ErrorCode::UnknownServerError,
        }
    }

    /// The same for a request to a coordinator, whose clients retry only the coordinator's errors.
    pub(crate) fn coordinator_code(self) -> ErrorCode {
        match self {
            ChangeError::TooMany => ErrorCode::CoordinatorLoadInProgress,
            ChangeError::Stopping | ChangeError::Interrupted => ErrorCode::NotCoordinator,
            ChangeError::Failed => ErrorCode::UnknownServerError,
        }
    }
}

impl AuditedChange {
    /// The client that has requested the change.
    pub(crate) fn session(&self) -> &Session {
        &self.session
    }

    /// Announces a step, before it is submitted. `action` is Kafka's name of the request, and `what` its object and
    /// what that becomes, such as `topic orders partitions=3`. It must not contain a secret.
    pub(crate) fn attempt(&self, action: &'static str, what: impl fmt::Display) -> Attempt<'_> {
        let mut what = what.to_string();
        shorten(&mut what);
        what.shrink_to_fit();
        self.attempt_all(move || vec![(action.to_owned(), what.clone())])
    }

    /// Announces a step that changes any number of things together.
    pub(super) fn attempt_all(&self, describe: impl Fn() -> Description + Send + Sync + 'static) -> Attempt<'_> {
        let announcement = Arc::new(Announcement { session: self.session.clone(), describe: Box::new(describe) });
        let (id, is_awaited) = self.trail.in_flight.lock().open_attempt(&announcement);
        if !is_awaited {
            self.trail.log_unknown(&announcement);
        }
        Attempt { trail: &self.trail, id, announcement }
    }

    /// Logs a result that has another text than its attempt. Call it before the attempt is dismissed.
    pub(crate) fn changed(&self, action: &str, what: impl fmt::Display) {
        self.trail.change(Event::changed(&self.session, action, what));
    }
}

impl Drop for AuditedChange {
    fn drop(&mut self) {
        self.trail.in_flight.lock().remove(&self.session.principal.to_string(), self.bytes);
    }
}

impl Attempt<'_> {
    /// Logs the step as it was announced.
    pub(crate) fn succeeded(self) {
        for event in self.announcement.events() {
            self.trail.change(event);
        }
        self.dismiss();
    }

    /// Ends an attempt whose outcome is known only for the `confirmed` events, which the caller has logged.
    pub(super) fn end_partly(self, confirmed: Description) {
        let announced = (self.announcement.describe)();
        let is_open = self.trail.in_flight.lock().attempts.remove(&self.id).is_some();
        // A result can have another text than its announcement.
        if !is_open || confirmed.len() >= announced.len() {
            return;
        }

        let confirmed: HashSet<(String, String)> = confirmed.into_iter().collect();
        for (action, what) in announced.into_iter().filter(|event| !confirmed.contains(event)) {
            self.trail.change(Event::changed(&self.announcement.session, &action, what).with_unknown_outcome());
        }
    }

    /// Ends the attempt without an event: nothing has changed, or [`AuditedChange::changed`] has logged it.
    pub(crate) fn dismiss(self) {
        self.trail.in_flight.lock().attempts.remove(&self.id);
    }

    /// Ends the attempt by the error code of the coordinator or the leader that has accepted it.
    pub(crate) fn end(self, error: ErrorCode) {
        match error {
            ErrorCode::None => self.succeeded(),
            // The records may be in the log, where a later leader can commit them.
            ErrorCode::CoordinatorNotAvailable
            | ErrorCode::KafkaStorageError
            | ErrorCode::NotCoordinator
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::RequestTimedOut
            | ErrorCode::UnknownServerError => drop(self),
            _ => self.dismiss(),
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let is_open = self.trail.in_flight.lock().attempts.remove(&self.id).is_some();
        if is_open {
            self.trail.log_unknown(&self.announcement);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARE: usize = limits::CHANGES_BYTES_PER_PRINCIPAL_MAX;

    #[tokio::test]
    async fn a_client_may_retry_a_change_whose_task_was_dropped() {
        let task = tokio::spawn(std::future::pending::<()>());
        task.abort();
        let error = ChangeError::from(task.await.unwrap_err());
        assert_eq!((error.code(), error.coordinator_code()), (ErrorCode::RequestTimedOut, ErrorCode::NotCoordinator));
    }

    #[test]
    fn one_principal_cannot_take_the_room_of_the_others() {
        let mut in_flight = InFlight::default();
        assert_eq!(in_flight.add("flood".into(), SHARE - 1), Ok(()));
        assert_eq!(in_flight.add("flood".into(), 10), Ok(()));
        assert_eq!(in_flight.add("flood".into(), 1), Err(ChangeError::TooMany));
        assert_eq!(in_flight.add("admin".into(), 1), Ok(()));

        in_flight.remove("flood", 10);
        assert_eq!(in_flight.add("flood".into(), 1), Ok(()));
    }

    #[test]
    fn all_principals_together_have_a_limit_and_leave_nothing_behind() {
        let mut in_flight = InFlight::default();
        let principals = 0..limits::CHANGES_BYTES_MAX / SHARE;
        for principal in principals.clone() {
            assert_eq!(in_flight.add(principal.to_string(), SHARE), Ok(()));
        }
        assert_eq!(in_flight.add("another".into(), 1), Err(ChangeError::TooMany));

        for principal in principals {
            in_flight.remove(&principal.to_string(), SHARE);
        }
        assert_eq!((in_flight.bytes, in_flight.bytes_by_principal.len()), (0, 0));
    }
}
