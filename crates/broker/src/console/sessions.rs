//! Where console sessions are stored.
//!
//! - A session is *shared* through the metadata log. Before a broker checks one, it catches up with the active controller, so a login,
//!   a logout or a new password holds on every broker as soon as it is acknowledged.
//! - A broker that reaches no controller uses the metadata that it has, as it does for ACLs. After a restart that may predate a logout,
//!   so it accepts no shared session until it has caught up once.
//! - Where the metadata log cannot take a login (no quorum, or an unfinished upgrade), the session is *local* to this process: the
//!   console is needed most during an outage.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use stream_metadata::commands::{AlterConsoleSession, CONSOLE_SESSIONS_MAX, ConsoleSession, SuppliedEvent};
use stream_metadata::{Command, Reply};
use stream_types::Monotonic;
use stream_types::panics::isolated;
use tokio::time::timeout;

use crate::broker::Broker;
use crate::net::Session;
use crate::quorum_driver::LEADERLESS_MAX;
use crate::security::audit::LOG_IN;

/// A session expires when it has not been used for this long.
pub(super) const IDLE_MAX_MS: i64 = 2 * 60 * 60 * 1000;
/// The use of a shared session is recorded at most this often.
const RENEW_AFTER_MS: i64 = 5 * 60 * 1000;
/// How long a request waits for current metadata.
const CATCH_UP_WAIT_MAX: Duration = Duration::from_secs(2);
/// How long a login or logout waits for the controller.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(10);
/// Between attempts to record a logout.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The action and the text of a logout's audit event.
const LOG_OUT: &str = "LogOut";
const LOG_OUT_TEXT: &str = "console";

/// Which brokers accept a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Scope {
    Shared,
    Local,
}

/// The sessions that this broker accepts, by id.
#[derive(Debug)]
pub(super) struct SessionStore {
    broker: Arc<Broker>,
    local: Mutex<HashMap<String, ConsoleSession>>,
    /// Shared sessions whose logout is not committed yet.
    ending: Mutex<HashSet<String>>,
    /// The idle expiry of each shared session's newest renewal in flight.
    renewing: Mutex<HashMap<String, i64>>,
    /// When the last attempt to catch up began. Requests that arrived before then share it.
    last_catch_up: tokio::sync::Mutex<Option<Monotonic>>,
    has_caught_up: AtomicBool,
}

impl SessionStore {
    pub(super) fn new(broker: &Arc<Broker>) -> Arc<SessionStore> {
        Arc::new(SessionStore {
            broker: Arc::clone(broker),
            local: Mutex::default(),
            ending: Mutex::default(),
            renewing: Mutex::default(),
            last_catch_up: tokio::sync::Mutex::default(),
            has_caught_up: AtomicBool::new(false),
        })
    }

    /// Brings sessions, passwords and ACLs up to date, if a controller responds in time.
    pub(super) async fn catch_up(&self) {
        let arrived = self.broker.clock.monotonic();
        let attempt = async {
            let mut last = self.last_catch_up.lock().await;
            if last.is_some_and(|began| began > arrived) {
                return;
            }
            let began = self.broker.clock.monotonic();
            if self.broker.metadata.catch_up().await.is_ok() {
                self.has_caught_up.store(true, Ordering::Release);
            }
            *last = Some(began);
        };
        let _ = timeout(CATCH_UP_WAIT_MAX, attempt).await;
    }

    /// The session, unless it has expired or ended.
    pub(super) fn get(&self, id: &str) -> Option<(ConsoleSession, Scope)> {
        let local = self.local.lock().get(id).cloned();
        let found = local.map(|session| (session, Scope::Local)).or_else(|| Some((self.shared(id)?, Scope::Shared)));
        found.filter(|(session, _)| !session.is_expired(self.broker.clock.wall().0))
    }

    /// Postpones the idle expiry of a session that is in use.
    pub(super) fn renew(self: &Arc<Self>, id: &str, session: &ConsoleSession) {
        let idle_expiry = self.broker.clock.wall().0 + IDLE_MAX_MS;
        if let Some(local) = self.local.lock().get_mut(id) {
            local.idle_expiry = idle_expiry;
            return;
        }
        let mut renewing = self.renewing.lock();
        if idle_expiry - renewing.get(id).copied().unwrap_or(session.idle_expiry) < RENEW_AFTER_MS {
            return;
        }
        renewing.insert(id.to_owned(), idle_expiry);
        let (store, id) = (Arc::clone(self), id.to_owned());
        tokio::spawn(isolated(async move {
            // After a failure, the next request tries again.
            store.commit(AlterConsoleSession::Renew { id: id.clone(), idle_expiry }, None).await;
            let mut renewing = store.renewing.lock();
            if renewing.get(&id) == Some(&idle_expiry) {
                renewing.remove(&id);
            }
        }));
    }

    /// Whether the session was stored for every broker. If not, it may still be committed later, so its id must not be used.
    /// The audit event of `user`'s login is committed with it.
    pub(super) async fn create_shared(
        &self,
        id: String,
        session: ConsoleSession,
        user: &Session,
        audit_text: &str,
    ) -> bool {
        let event = SuppliedEvent::new(LOG_IN, audit_text.to_owned());
        self.commit(AlterConsoleSession::Create { id, session }, Some((user, event))).await
    }

    pub(super) fn create_local(&self, id: String, session: ConsoleSession) {
        let mut sessions = self.local.lock();
        if sessions.len() >= CONSOLE_SESSIONS_MAX {
            let oldest = sessions.iter().min_by_key(|(_, session)| session.idle_expiry).map(|(id, _)| id.clone());
            oldest.and_then(|id| sessions.remove(&id));
        }
        sessions.insert(id, session);
    }

    /// Ends a session on this broker at once. Returns whether it has ended on all; if not, this broker keeps trying.
    /// The logout is audited as `user`'s. An expired session has none.
    pub(super) async fn end(self: &Arc<Self>, id: String, user: Option<Session>) -> bool {
        let is_local = self.local.lock().remove(&id).is_some();
        if is_local && let Some(user) = &user {
            self.broker.audit.changed_at_once(user, LOG_OUT, LOG_OUT_TEXT);
        }
        if is_local || self.shared(&id).is_none() {
            return true;
        }

        self.ending.lock().insert(id.clone());
        let (store, (report, first_attempt)) = (Arc::clone(self), tokio::sync::oneshot::channel());
        // Spawned, so that a browser that disconnects does not cancel the logout.
        tokio::spawn(isolated(async move {
            let audit = user.as_ref().map(|user| (user, SuppliedEvent::new(LOG_OUT, LOG_OUT_TEXT.to_owned())));
            let end = || store.commit(AlterConsoleSession::End { id: id.clone() }, audit.clone());
            let mut has_ended = end().await;
            let _ = report.send(has_ended);
            while !has_ended {
                if !store.broker.stopping.sleep(RETRY_BACKOFF).await {
                    return;
                }
                has_ended = end().await;
            }
            store.ending.lock().remove(&id);
        }));
        first_attempt.await.unwrap_or(false)
    }

    fn shared(&self, id: &str) -> Option<ConsoleSession> {
        // A broker has applied everything up to its own registration.
        let is_current = self.has_caught_up.load(Ordering::Acquire) || self.broker.broker_epoch() >= 0;
        if !is_current || self.ending.lock().contains(id) {
            return None;
        }
        // Read first: a renewal ends only after the image has it.
        let renewed = self.renewing.lock().get(id).copied().unwrap_or(0);
        let session = self.broker.image().security().console_sessions.get(id).cloned()?;
        Some(ConsoleSession { idle_expiry: session.idle_expiry.max(renewed), ..session })
    }

    /// `audit` is the user and the event of a change that is audited.
    async fn commit(&self, change: AlterConsoleSession, audit: Option<(&Session, SuppliedEvent)>) -> bool {
        let (broker, command) = (&self.broker, Command::AlterConsoleSession(change));
        let submitted = Box::pin(async move {
            match audit {
                Some((user, event)) => broker.audit.submit_as_user(&broker.context, user, command, event).await,
                None => broker.controller.submit_within(command, LEADERLESS_MAX).await,
            }
        });
        matches!(timeout(COMMIT_WAIT_MAX, submitted).await, Ok(Ok(Reply::AlterConsoleSession(Ok(())))))
    }
}
