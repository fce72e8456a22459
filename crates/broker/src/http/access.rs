//! Authenticates and authorizes HTTP requests as Kafka's are. Passwords (Basic) are those of the first SASL listener, and tokens
//! (Bearer) those of the first OAUTHBEARER listener, which may be another one.
//!
//! - Passwords and tokens are taken over TLS and from this machine alone.
//! - Who shows something wrong waits `connection.failed.authentication.delay.ms`, and is in the audit trail and in
//!   `kafka_authentications_total`; a password counts as PLAIN there, whatever it was checked by.
//! - A password takes milliseconds to check: so many at a time that clients of the broker do not feel it. A right one is remembered.

use std::net::SocketAddr;
use std::sync::Arc;

use stream_config::ListenerSasl;
use stream_http::{Access, Caller, Credentials, Resource};
use stream_metadata::SecurityProtocol;
use stream_security::acl::Operation;
use stream_security::sasl::Mechanism;
use stream_security::sasl::scram::ScramMechanism;
use stream_security::sasl::server::{Login, LoginCredential, Users, VerifiedPasswords};
use stream_security::{Principal, Secret};
use stream_types::WallMillis;
use stream_types::panics::isolated_fn;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::broker::Broker;
use crate::net::{ChannelThrottle, Closer, ListenerInfo, ListenerTls, Session};
use crate::security::authorization::NOT_LOADED;
use crate::telemetry::clients::Visit;

/// Passwords that are checked at the same time, for metrics and for health each: a probe waits for no scrape.
const CHECKS_MAX: usize = 1;

const NEEDS_TLS: &str = "passwords and tokens from other machines require TLS: hanzo.http.listener=https://HOST:PORT, or \
     hanzo.http.metrics.auth=open";

/// For a request whose password was revoked while its body arrived, or while it waited.
pub(crate) const REVOKED: &str = "the password of this request is no longer valid";

/// What requests are decided by.
#[derive(Debug)]
pub(crate) struct HttpAccess {
    /// The HTTP listener in the words of Kafka's: with the passwords and the tokens that it accepts.
    listener: Arc<ListenerInfo>,
    verified: Arc<VerifiedPasswords>,
    metrics_checks: Semaphore,
    health_checks: Semaphore,
}

/// Why somebody does not come in.
pub(crate) enum Refusal {
    /// They did not prove who they are.
    Unknown {
        /// Whether a token would do.
        bearer: bool,
    },
    /// What they showed could be read on its way.
    NeedsTls(String),
}

/// Somebody who did.
struct Known {
    principal: Principal,
    /// When what they showed ends.
    ends: Option<WallMillis>,
    credential: Option<Arc<LoginCredential>>,
}

impl From<Login> for Known {
    fn from(login: Login) -> Known {
        Known { principal: Principal::user(&login.user), ends: login.expires, credential: login.credential }
    }
}

/// Somebody who did not prove who they are.
struct Failure {
    mechanism: Option<Mechanism>,
    /// `Basic`, `Bearer` or `TLS`.
    scheme: &'static str,
    reason: String,
}

/// Whether the configuration names this user as one who reads metrics.
fn reads_metrics(broker: &Broker, principal: &Principal) -> bool {
    let named = broker.config.http_listener.iter().flat_map(|http| &http.metrics_users);
    named.into_iter().any(|user| principal.is_named_by(&Principal::user(user)))
}

impl HttpAccess {
    /// For the listener of this name.
    pub(crate) fn new(broker: &Broker, name: &str, tls: Option<Arc<ListenerTls>>) -> HttpAccess {
        let config = &broker.config;
        let sasl = config.listeners.iter().find_map(|listener| config.sasl.listeners.get(&listener.name)).cloned();
        let sasl =
            sasl.map(|first| ListenerSasl { bearer: config.sasl.first_bearer(&config.listeners).cloned(), ..first });
        let listener = Arc::new(ListenerInfo {
            name: name.to_owned(),
            protocol: if tls.is_some() { SecurityProtocol::Ssl } else { SecurityProtocol::Plaintext },
            sasl,
            tls,
            frame_bytes_max: 0,
            is_controller: false,
            is_inter_broker: false,
        });
        let checks = || Semaphore::new(CHECKS_MAX);
        HttpAccess { listener, verified: Arc::default(), metrics_checks: checks(), health_checks: checks() }
    }

    /// Whether the caller may ask for this, which is not open.
    pub(crate) async fn decide(&self, broker: &Arc<Broker>, resource: Resource, caller: Caller) -> Access {
        if !caller.encrypted && !caller.peer.ip().is_loopback() {
            return Access::Refused(NEEDS_TLS.to_owned());
        }
        let checks = match resource {
            Resource::Metrics | Resource::Schemas | Resource::Console => &self.metrics_checks,
            Resource::Health => &self.health_checks,
        };
        let Some((session, _)) = self.log_in(broker, caller, checks).await else {
            return Access::Unknown { bearer: self.takes_tokens() };
        };
        match resource {
            Resource::Metrics if reads_metrics(broker, &session.principal) => Access::Granted,
            Resource::Metrics if broker.authorization.must_wait(&session) => Access::Unavailable(NOT_LOADED),
            Resource::Metrics if !broker.may_on_cluster(&session, Operation::Describe) => {
                Access::Refused(format!("{} may not Describe the cluster", session.principal))
            }
            Resource::Metrics | Resource::Health | Resource::Schemas | Resource::Console => Access::Granted,
        }
    }

    /// Authenticates a caller that has to be a user; the second value is when its credentials expire.
    pub(crate) async fn user(
        &self,
        broker: &Arc<Broker>,
        caller: Caller,
    ) -> Result<(Session, Option<WallMillis>), Refusal> {
        if !caller.encrypted && !caller.peer.ip().is_loopback() {
            let key = self.listener.name.to_ascii_lowercase();
            let line =
                format!("passwords and tokens from other machines require TLS: hanzo.{key}.listener=https://HOST:PORT");
            return Err(Refusal::NeedsTls(line));
        }
        let known = self.log_in(broker, caller, &self.metrics_checks).await;
        known.ok_or_else(|| Refusal::Unknown { bearer: self.takes_tokens() })
    }

    /// A user's current credentials, which must be equal on every broker. The SCRAM credentials that a broker derives from a declared
    /// password are left out, because each broker salts them differently.
    pub(crate) fn secrets(&self, broker: &Broker, user: &str) -> Vec<Option<Secret>> {
        let Some(sasl) = &self.listener.sasl else { return Vec::new() };
        let image = broker.image();
        let users = broker.credentials.users(sasl, &image);
        let scram = ScramMechanism::ALL.iter().map(|mechanism| {
            let stored = image.security().scram.get(&(user.to_owned(), mechanism.code()))?;
            Some(Secret::new(stored.stored_key.to_vec()))
        });
        // A session from before the groups were read must end: it would escape their DENY.
        let groups_claim = broker.config.groups_claim();
        scram.chain([users.password(user)]).chain(groups_claim.map(|claim| Some(Secret::new(claim)))).collect()
    }

    /// Whether anybody has a name and a password, or a token.
    pub(crate) fn has_users(&self) -> bool {
        self.listener.sasl.is_some()
    }

    /// Somebody who shows nothing.
    pub(crate) fn anybody(&self, peer: SocketAddr) -> Session {
        self.session_of(peer, Principal::anonymous())
    }

    /// None for who shows nothing or something wrong; the latter wait for it.
    async fn log_in(
        &self,
        broker: &Arc<Broker>,
        caller: Caller,
        checks: &Semaphore,
    ) -> Option<(Session, Option<WallMillis>)> {
        let peer = caller.peer;
        match self.identify(broker, caller, checks).await {
            Ok(known) => known.map(|Known { principal, ends, credential }| {
                (Session { credential, ..self.session_of(peer, principal) }, ends)
            }),
            Err(failure) => {
                broker.audit.authentication_failed(&self.listener.name, peer, failure.scheme, &failure.reason);
                broker.metrics.authenticated(failure.mechanism, false);
                tokio::time::sleep_until(broker.clock.deadline(broker.config.sasl.failure_delay)).await;
                None
            }
        }
    }

    pub(crate) fn session_of(&self, peer: SocketAddr, principal: Principal) -> Session {
        Session {
            listener: Arc::clone(&self.listener),
            peer,
            is_from_own_host: false,
            is_denied: false,
            number: 0,
            opened: stream_types::Monotonic::default(),
            principal,
            credential: None,
            closer: Closer::default(),
            channel_throttle: ChannelThrottle::default(),
            visit: Visit::default(),
        }
    }

    pub(crate) fn takes_tokens(&self) -> bool {
        self.listener.sasl.as_ref().is_some_and(|sasl| sasl.bearer.is_some())
    }

    fn remembered(&self, broker: &Broker, user: &str, password: &[u8]) -> Option<Login> {
        let image = broker.image();
        let users = broker.credentials.users(self.listener.sasl.as_ref()?, &image);
        self.verified.find(user, password, &users, broker.credentials.salt_key())
    }

    /// Who it is; none for who shows nothing.
    async fn identify(
        &self,
        broker: &Arc<Broker>,
        caller: Caller,
        checks: &Semaphore,
    ) -> Result<Option<Known>, Failure> {
        match caller.credentials {
            Some(Credentials::Basic { user, password }) => {
                if let Some(login) = self.remembered(broker, &user, &password) {
                    broker.metrics.authenticated(Some(Mechanism::Plain), true);
                    return Ok(Some(Known::from(login)));
                }
                let (broker, listener) = (Arc::clone(broker), Arc::clone(&self.listener));
                let verified = Arc::clone(&self.verified);
                let failure = |reason| Failure { mechanism: Some(Mechanism::Plain), scheme: "Basic", reason };
                let _turn = checks.acquire().await;
                let checked = spawn_blocking(isolated_fn(move || {
                    let Some(sasl) = &listener.sasl else { return Err("no listener has users".to_owned()) };
                    let image = broker.image();
                    let users = broker.credentials.users(sasl, &image);
                    verified
                        .check(&user, &password, &users, broker.credentials.salt_key())
                        .map_err(|refusal| format!("user {user}: {}", refusal.reason))
                        .inspect(|_| broker.metrics.authenticated(Some(Mechanism::Plain), true))
                }));
                let login = checked.await.unwrap_or_else(|error| Err(error.to_string())).map_err(failure)?;
                Ok(Some(Known::from(login)))
            }
            Some(Credentials::Bearer(token)) => {
                let failure = |reason| Failure { mechanism: Some(Mechanism::OAuthBearer), scheme: "Bearer", reason };
                let sasl = self.listener.sasl.as_ref().ok_or_else(|| failure("no listener has users".to_owned()))?;
                let image = broker.image();
                let users = broker.credentials.users(sasl, &image);
                let login = users.bearer(&token, broker.clock.wall()).map_err(failure)?;
                broker.metrics.authenticated(Some(Mechanism::OAuthBearer), true);
                let principal = Principal::member(&login.user, login.groups);
                Ok(Some(Known { principal, ends: Some(login.expires), credential: None }))
            }
            Some(Credentials::Malformed) => {
                let reason = "the Authorization header cannot be read".to_owned();
                Err(Failure { mechanism: None, scheme: "unknown", reason })
            }
            None => match (&self.listener.tls, &caller.certificate) {
                (Some(tls), Some(certificate)) => match tls.principal_of(certificate) {
                    Ok(principal) => Ok(Some(Known { principal, ends: None, credential: None })),
                    Err(reason) => Err(Failure { mechanism: None, scheme: "TLS", reason }),
                },
                _ => Ok(None),
            },
        }
    }
}
