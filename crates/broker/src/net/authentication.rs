//! The SASL state of a connection, and the requests that each state allows.
//!
//! ```text
//! new --SaslHandshake v1--> SaslAuthenticate ... --> complete --SaslHandshake--> SaslAuthenticate ... --> complete
//!     --SaslHandshake v0--> raw tokens       ... --> complete
//! ```
//!
//! - Until it is authenticated, a connection may send only ApiVersions, SaslHandshake and SaslAuthenticate, in small frames and for a
//!   limited time. Any other request closes it without a response. `connection_quotas.rs` limits the number of such connections.
//! - A failure is reported after `connection.failed.authentication.delay.ms`, in the connection's last response.
//! - KIP-368: an expired session accepts only SaslHandshake. The same principal must re-authenticate with the same mechanism, at most once
//!   a second.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use stream_security::Principal;
use stream_security::sasl::Mechanism;
use stream_security::sasl::server::{Exchange, Login, Refusal, Step};
use stream_types::{Monotonic, limits};
use stream_wire::api::ApiKey;
use tokio::sync::oneshot;

use super::service::Service;
use super::session::{ListenerInfo, Session};

/// Kafka's shortest time between two re-authentications of a connection.
const REAUTHENTICATION_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The authentication state of one connection.
#[derive(Debug)]
pub(crate) struct Authentication {
    stage: Stage,
    began: Monotonic,
    authenticated: Option<Authenticated>,
    /// Set until the first authentication has succeeded.
    unauthenticated: Option<UnauthenticatedCount>,
}

#[derive(Debug)]
enum Stage {
    /// Requests are served.
    Complete,
    /// The client has yet to choose a mechanism.
    AwaitingHandshake,
    /// An exchange is under way; its messages come raw after SaslHandshake v0.
    Exchanging { exchange: Exchange, raw: bool },
    /// Another thread has the exchange, and returns it here.
    Detached(oneshot::Receiver<(Authentication, Session)>),
    /// The client re-authenticates with another mechanism. As in Kafka, the next SaslAuthenticate gets this error.
    MechanismChanged(String),
    /// The error response is being sent.
    Failed,
}

/// The result of the last successful authentication.
#[derive(Debug)]
struct Authenticated {
    principal: Principal,
    mechanism: Mechanism,
    expires: Option<Monotonic>,
    reauthenticated: Option<Monotonic>,
}

/// Counts one unauthenticated connection until it is dropped.
#[derive(Debug)]
struct UnauthenticatedCount(Arc<AtomicUsize>);

impl Drop for UnauthenticatedCount {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// An exchange whose next step is too slow for the connection's thread.
#[derive(Debug)]
pub(crate) struct DetachedExchange {
    authentication: Authentication,
    session: Session,
    result: oneshot::Sender<(Authentication, Session)>,
}

impl DetachedExchange {
    /// Takes the step, and leaves its result for [`Authentication::reattach`].
    pub(crate) fn step(mut self, service: &impl Service, message: &[u8]) -> Outcome {
        let outcome = self.authentication.step(service, &mut self.session, message);
        // Sent before the outcome is returned, so the connection has the new state by the time the client reads the response. It may have
        // closed meanwhile.
        let _ = self.result.send((self.authentication, self.session));
        outcome
    }
}

/// Why a SaslHandshake is refused.
#[derive(Debug)]
pub(crate) enum HandshakeError {
    /// ILLEGAL_SASL_STATE: the client need not, or may not yet, authenticate again.
    Illegal,
    /// The listener does not have the mechanism. The connection closes after the response.
    Unsupported,
}

/// The result of one SASL message.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// A challenge to send; another message follows.
    Continue(Vec<u8>),
    /// The client is authenticated. The session lasts `lifetime_millis`, or for ever if that is 0.
    Complete { message: Vec<u8>, lifetime_millis: i64 },
    /// The authentication has failed, with this error message.
    Failed(String),
    /// There is no exchange.
    Unexpected,
}

impl Authentication {
    /// The state of a new connection.
    pub(crate) fn begin(listener: &ListenerInfo, unauthenticated: &Arc<AtomicUsize>, now: Monotonic) -> Authentication {
        if !listener.protocol.speaks_sasl() {
            return Authentication { stage: Stage::Complete, began: now, authenticated: None, unauthenticated: None };
        }
        unauthenticated.fetch_add(1, Ordering::Relaxed);
        let unauthenticated = Some(UnauthenticatedCount(Arc::clone(unauthenticated)));
        Authentication { stage: Stage::AwaitingHandshake, began: now, authenticated: None, unauthenticated }
    }

    /// Whether the first authentication has yet to succeed.
    pub(crate) fn is_pending(&self) -> bool {
        self.unauthenticated.is_some()
    }

    /// Whether the authentication has failed.
    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.stage, Stage::Failed)
    }

    /// Whether frames are raw messages of an exchange.
    pub(crate) fn takes_raw_tokens(&self) -> bool {
        matches!(self.stage, Stage::Exchanging { raw: true, .. })
    }

    /// Whether the next message is that of PLAIN.
    pub(crate) fn expects_password(&self) -> bool {
        matches!(&self.stage, Stage::Exchanging { exchange, .. } if exchange.mechanism() == Mechanism::Plain)
    }

    /// Continues with `exchange` on another thread. No request is accepted meanwhile.
    pub(crate) fn detach(&mut self, session: &Session, exchange: Exchange) -> DetachedExchange {
        let (result, receiver) = oneshot::channel();
        let stage = Stage::Exchanging { exchange, raw: self.takes_raw_tokens() };
        self.stage = Stage::Detached(receiver);
        let authentication = Authentication {
            stage,
            began: self.began,
            authenticated: self.authenticated.take(),
            unauthenticated: None,
        };
        DetachedExchange { authentication, session: session.clone(), result }
    }

    /// Applies the result of a detached step; false if there is none.
    pub(crate) fn reattach(&mut self, session: &mut Session) -> bool {
        let Stage::Detached(receiver) = &mut self.stage else { return false };
        let Ok((done, done_session)) = receiver.try_recv() else { return false };
        (self.stage, self.authenticated, *session) = (done.stage, done.authenticated, done_session);
        if matches!(self.stage, Stage::Complete) {
            self.unauthenticated = None;
        }
        true
    }

    /// Whether the first authentication has timed out.
    pub(crate) fn is_overdue(&self, now: Monotonic) -> bool {
        self.is_pending() && now.since(self.began) >= Duration::from_millis(limits::AUTHENTICATION_MILLIS)
    }

    /// Checks that the state allows this request.
    ///
    /// # Errors
    /// Why the connection is closed.
    pub(crate) fn check_request(&self, api: ApiKey, now: Monotonic) -> Result<(), String> {
        let is_expected = match &self.stage {
            Stage::Complete => {
                let is_over = self
                    .authenticated
                    .as_ref()
                    .and_then(|authenticated| authenticated.expires)
                    .is_some_and(|end| now >= end);
                if is_over && api != ApiKey::SaslHandshake {
                    return Err(format!("{api} request after the SASL session expired"));
                }
                true
            }
            Stage::AwaitingHandshake => matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake),
            Stage::Exchanging { .. } | Stage::MechanismChanged(_) => api == ApiKey::SaslAuthenticate,
            Stage::Detached(_) | Stage::Failed => false,
        };
        if is_expected { Ok(()) } else { Err(format!("unexpected {api} request before authentication")) }
    }

    /// Handles SaslHandshake.
    ///
    /// # Errors
    /// When no exchange begins.
    pub(crate) fn handshake(
        &mut self,
        listener: &ListenerInfo,
        name: &str,
        raw: bool,
        now: Monotonic,
    ) -> Result<(), HandshakeError> {
        if let Some(authenticated) = &mut self.authenticated {
            let too_soon =
                authenticated.reauthenticated.is_some_and(|last| now.since(last) < REAUTHENTICATION_INTERVAL_MIN);
            if authenticated.expires.is_none() || too_soon {
                return Err(HandshakeError::Illegal);
            }
            authenticated.reauthenticated = Some(now);
        }
        let Some(sasl) = &listener.sasl else { return Err(HandshakeError::Illegal) };
        let Some(mechanism) = Mechanism::from_name(name).filter(|chosen| sasl.mechanism(*chosen).is_some()) else {
            self.stage = Stage::Failed;
            return Err(HandshakeError::Unsupported);
        };
        self.stage = match &self.authenticated {
            Some(authenticated) if authenticated.mechanism != mechanism => Stage::MechanismChanged(format!(
                "SASL mechanism '{mechanism}' requested by client is not supported for re-authentication of mechanism \
                 '{}'",
                authenticated.mechanism
            )),
            _ => Stage::Exchanging { exchange: Exchange::begin(mechanism), raw },
        };
        Ok(())
    }

    /// Handles a SASL message. The last one sets the session's principal.
    pub(crate) fn step(&mut self, service: &impl Service, session: &mut Session, message: &[u8]) -> Outcome {
        if let Stage::MechanismChanged(text) = &self.stage {
            let refusal = Refusal { answer: Some(text.clone()), reason: text.clone(), user: None };
            return self.fail(service, session, None, refusal);
        }
        let (Stage::Exchanging { exchange, .. }, Some(sasl)) = (&mut self.stage, &session.listener.sasl) else {
            return Outcome::Unexpected;
        };
        let mechanism = exchange.mechanism();
        let now = service.clock().now();
        match service.sasl_step(sasl, exchange, message) {
            Step::Continue(message) => Outcome::Continue(message),
            Step::Refused(refusal) => self.fail(service, session, Some(mechanism), refusal),
            Step::Done(login, message) => {
                let session_max = sasl.mechanism(mechanism).and_then(|settings| settings.session_max);
                let lifetime = lifetime(&login, session_max, now.wall.0);
                let principal = Principal::member(&login.user, login.groups.clone());
                // Checked before any state changes: the connection's quotas, fetch sessions and requests in flight belong to the first
                // principal. Its groups may change.
                if let Some(authenticated) = self
                    .authenticated
                    .as_ref()
                    .filter(|authenticated| authenticated.principal.name() != principal.name())
                {
                    let text = format!(
                        "Cannot change principals during re-authentication from {} to {}",
                        dotted(&authenticated.principal),
                        dotted(&principal)
                    );
                    let refusal = Refusal { answer: Some(text.clone()), reason: text, user: Some(login.user) };
                    return self.fail(service, session, Some(mechanism), refusal);
                }
                service.metrics().authenticated(Some(mechanism), true);
                let expires = lifetime.map(|lifetime| now.monotonic.plus(lifetime));
                let reauthenticated = self.authenticated.take().and_then(|authenticated| authenticated.reauthenticated);
                self.authenticated =
                    Some(Authenticated { principal: principal.clone(), mechanism, expires, reauthenticated });
                self.unauthenticated = None;
                self.stage = Stage::Complete;
                session.principal = principal;
                session.credential = login.credential;
                Outcome::Complete { message, lifetime_millis: lifetime.unwrap_or_default().as_millis() as i64 }
            }
        }
    }

    /// Reports the failure with its real reason. The client may get a vaguer one, which does not reveal whether the user exists.
    fn fail(
        &mut self,
        service: &impl Service,
        session: &Session,
        mechanism: Option<Mechanism>,
        refusal: Refusal,
    ) -> Outcome {
        self.stage = Stage::Failed;
        let Refusal { answer, reason, user } = refusal;
        note_failure(service, session, mechanism.map_or("unknown", Mechanism::name), user.as_deref(), &reason);
        service.metrics().authenticated(mechanism, false);
        let again = if self.authenticated.is_some() { "re-authentication" } else { "authentication" };
        let mechanism = mechanism.map_or("unknown", Mechanism::name);
        Outcome::Failed(answer.unwrap_or_else(|| {
            format!("Authentication failed during {again} due to invalid credentials with SASL mechanism {mechanism}")
        }))
    }
}

/// Reports a failed authentication to the log and the audit log.
pub(crate) fn note_failure(
    service: &impl Service,
    session: &Session,
    mechanism: &str,
    user: Option<&str>,
    reason: &str,
) {
    let reason = match user {
        Some(user) => format!("user {user}: {reason}"),
        None => reason.to_owned(),
    };
    service.authentication_failed(&session.listener.name, session.peer, mechanism, &reason);
}

/// A session ends with its credential, or at `connections.max.reauth.ms`; `None` if it never does.
fn lifetime(login: &Login, session_max: Option<Duration>, now_millis: i64) -> Option<Duration> {
    let credential =
        login.expires.map(|expires| Duration::from_millis(expires.0.saturating_sub(now_millis).max(0) as u64));
    match (credential, session_max) {
        (Some(credential), Some(max)) => Some(credential.min(max)),
        (one, other) => one.or(other),
    }
}

fn dotted(principal: &Principal) -> String {
    format!("{}.{}", principal.kind(), principal.name())
}

#[cfg(test)]
mod tests {
    use stream_types::WallMillis;

    use super::*;

    #[test]
    fn a_session_ends_with_its_credential_or_at_the_listeners_limit() {
        let login = |expires: Option<i64>| Login {
            user: "u".to_owned(),
            groups: None,
            expires: expires.map(WallMillis),
            credential: None,
        };
        let seconds = |seconds| Some(Duration::from_secs(seconds));
        assert_eq!(lifetime(&login(None), None, 0), None);
        assert_eq!(lifetime(&login(None), seconds(5), 0), seconds(5));
        assert_eq!(lifetime(&login(Some(9_000)), None, 1_000), seconds(8));
        assert_eq!(lifetime(&login(Some(9_000)), seconds(5), 1_000), seconds(5));
        assert_eq!(lifetime(&login(Some(3_000)), seconds(5), 1_000), seconds(2));
        assert_eq!(lifetime(&login(Some(3_000)), None, 4_000), seconds(0));
    }
}
