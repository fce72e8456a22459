//! Authenticates console requests. Where clients need no login, visitors on this machine or under `hanzo.console.hosts` are anonymous;
//! otherwise they are the broker's users, with the permissions that they have as its clients.

use std::sync::Arc;

use stream_config::{ConsoleMode, HTTP_LISTENER, ServerConfig};
use stream_console::{
    Authenticator, Authorization, Callback, Console, Later, Mode, Refusal, Settings, SignOnError, Visit, Visitor,
};
use stream_http::{Caller, Route};
use stream_metadata::commands::ConsoleSession;
use stream_security::oidc::LoginAttempt;
use stream_security::sasl::Mechanism;
use stream_security::{Principal, SessionToken, same_secret};
use stream_types::WallMillis;
use zeroize::Zeroizing;

use super::Pages;
use super::client_listener::client_address;
use super::oidc::OidcClient;
use super::sessions::{IDLE_MAX_MS, Scope, SessionStore};
use crate::broker::Broker;
use crate::clock;
use crate::http::access::{self, HttpAccess};
use crate::monitoring::reports::Viewer;
use crate::net::{ListenerTls, Session};
use crate::security::audit::LOG_IN;
use crate::security::authorization::NOT_LOADED;
use crate::security::credentials::strongest_stored;

/// A session expires this long after its login, however much it is used.
const SESSION_MAX_MS: i64 = 12 * 60 * 60 * 1000;
/// Hexadecimal digits that tell the cookies of clusters on one host apart.
const COOKIE_SUFFIX_LEN: usize = 8;

/// Decides who a console request is from.
#[derive(Debug)]
pub(crate) struct ConsoleAuthenticator {
    broker: Arc<Broker>,
    access: HttpAccess,
    settings: Settings,
    /// The URL of the schema registry, if it has its port.
    registry: Option<String>,
    /// For visitors without a session. A load balancer may send their form to another broker, so it depends on the cluster alone.
    form_key: String,
    sessions: Arc<SessionStore>,
    oidc: Option<OidcClient>,
}

/// Whether a visitor needs no login: neither Kafka clients that come this way nor metrics do.
fn admits_anonymous(config: &ServerConfig, route: Route) -> bool {
    let is_closed = config.http_listener.as_ref().is_some_and(|http| http.metrics_closed);
    let is_open = !is_closed && config.listeners.iter().any(|listener| !config.authenticates(listener));
    match route {
        Route::Local => is_open,
        // The visitor behind a proxy may be able to reach only the listener that authenticates.
        Route::ListedHost => is_open && !config.authenticates_clients(),
        Route::Remote => false,
    }
}

/// 256 random bits.
fn random_cookie() -> Zeroizing<String> {
    let mut bytes = [0; 32];
    clock::fill_random(&mut bytes);
    Zeroizing::new(hex::encode(bytes))
}

/// Whether nobody on the network could read the caller's password or cookie.
fn is_private(caller: &Caller) -> bool {
    caller.encrypted || caller.peer.ip().is_loopback()
}

impl ConsoleAuthenticator {
    pub(crate) fn new(
        broker: &Arc<Broker>,
        tls: Option<Arc<ListenerTls>>,
        registry: Option<String>,
    ) -> ConsoleAuthenticator {
        let (http, cluster) = (broker.config.http_listener.as_ref(), SessionToken::new(broker.image().cluster_id()));
        let oidc = http.and_then(|http| http.console_oidc.as_ref());
        let settings = Settings {
            cluster_id: broker.image().cluster_id().to_owned(),
            sign_on_url: oidc.map(|oidc| oidc.console_url.clone()),
            node_id: broker.node_id().get(),
            mode: match broker.config.console {
                ConsoleMode::On => Mode::On,
                ConsoleMode::ReadOnly => Mode::ReadOnly,
                ConsoleMode::Off => Mode::Off,
            },
            hosts: http.map(|http| http.console_hosts.clone()).unwrap_or_default(),
            path_prefix: http.map(|http| http.console_path_prefix.clone()).unwrap_or_default(),
            trusted_proxies: http.map(|http| http.console_trusted_proxies.clone()).unwrap_or_default(),
            cookie_name: format!("hanzo-console-{}", &cluster.id()[..COOKIE_SUFFIX_LEN]),
        };
        ConsoleAuthenticator {
            broker: Arc::clone(broker),
            access: HttpAccess::new(broker, HTTP_LISTENER, tls),
            settings,
            registry,
            form_key: cluster.form_key(),
            sessions: SessionStore::new(broker),
            oidc: oidc.map(|oidc| OidcClient::new(broker, oidc)),
        }
    }

    fn visit(&self, session: Session, host: Option<&str>, is_user: bool) -> Result<Visit, Refusal> {
        if self.broker.authorization.must_wait(&session) {
            return Err(Refusal::Unavailable(NOT_LOADED));
        }

        let user = is_user.then(|| session.principal.to_string());
        let groups = session.principal.groups().unwrap_or_default().to_vec();
        let address =
            client_address(&self.broker.config, &self.broker.image(), self.registry.as_deref(), host, is_user);
        let pages = Arc::new(Pages { viewer: Viewer { broker: Arc::clone(&self.broker), session }, address });
        Ok(Visit {
            console: Arc::clone(&pages) as Arc<dyn Console>,
            permissions: pages,
            user,
            groups,
            can_log_in: !is_user && self.access.has_users(),
            form_key: self.form_key.clone(),
            notice: None,
        })
    }

    /// The visit of the cookie's session, unless that has ended or the user's credentials have changed.
    fn resume(&self, cookie: &str, caller: &Caller, host: Option<&str>) -> Option<Result<Visit, Refusal>> {
        let token = SessionToken::new(cookie);
        let id = token.id();
        let (stored, scope) = self.sessions.get(&id)?;
        let principal = Principal::decode(&stored.principal)?;
        let digest = token.credential_digest(&self.access.secrets(&self.broker, principal.name()));
        if !same_secret(stored.credential_digest.as_bytes(), digest.as_bytes()) {
            return None;
        }
        self.sessions.renew(&id, &stored);
        // ACLs apply to the address of this request, not to that of the login.
        let mut session = self.access.session_of(caller.peer, principal);
        // A download outlasts this check, and ends with that credential.
        session.credential = strongest_stored(&self.broker.image(), session.principal.name());
        let visit = self.visit(session, host, true);
        let notice = (scope == Scope::Local && !self.broker.controller.is_alone()).then(|| self.local_notice());
        Some(visit.map(|visit| Visit { form_key: token.form_key(), notice, ..visit }))
    }

    fn local_notice(&self) -> String {
        format!(
            "This session is valid on broker {} only. Log in again while the cluster has an active controller to get one \
             for all brokers.",
            self.broker.node_id()
        )
    }

    /// Why a visitor from another machine cannot log in.
    fn closed_to_remote(&self) -> Refusal {
        let why = if self.access.has_users() {
            "Logins from other machines need TLS: set hanzo.http.listener=https://HOST:PORT, or list your TLS proxy in hanzo.console.trusted.proxies."
        } else if self.broker.config.authenticates_clients() {
            "No listener has SASL enabled: connect with a client certificate, over hanzo.http.listener=https://HOST:PORT."
        } else {
            "No listener has SASL enabled, so there are no logins. Open the console as localhost on its machine or through a port-forward, or list this host name in hanzo.console.hosts."
        };
        Refusal::Closed(why.to_owned())
    }

    fn check_enabled(&self) -> Result<(), Refusal> {
        match self.settings.mode {
            Mode::Off => Err(Refusal::Closed("The console is disabled: hanzo.console is off.".to_owned())),
            Mode::On | Mode::ReadOnly => Ok(()),
        }
    }

    async fn identify(&self, visitor: Visitor) -> Result<Visit, Refusal> {
        let Visitor { caller, session, route, host } = visitor;
        let host = host.as_deref();
        self.check_enabled()?;
        if self.access.has_users() && (session.is_some() || caller.credentials.is_some()) {
            self.sessions.catch_up().await;
        }
        if let Some(visit) = session.and_then(|cookie| self.resume(&cookie, &caller, host)) {
            return visit;
        }
        let has_credentials = caller.credentials.is_some() || caller.certificate.is_some();
        if !has_credentials && admits_anonymous(&self.broker.config, route) {
            return self.visit(self.access.anybody(caller.peer), host, false);
        }
        if !is_private(&caller) || (!self.access.has_users() && !has_credentials) {
            return Err(self.closed_to_remote());
        }
        if !has_credentials {
            return Err(Refusal::Login { bearer: self.access.takes_tokens() });
        }
        let (session, _) = self.access.user(&self.broker, caller).await.map_err(refusal)?;
        self.visit(session, host, true)
    }

    async fn create_session(&self, caller: Caller) -> Result<Zeroizing<String>, Refusal> {
        self.check_enabled()?;
        if !is_private(&caller) {
            return Err(self.closed_to_remote());
        }
        self.sessions.catch_up().await;
        let (session, token_expiry) = self.access.user(&self.broker, caller).await.map_err(refusal)?;
        Ok(self.store_session(&session, token_expiry, "console").await)
    }

    fn oidc(&self) -> Result<&OidcClient, SignOnError> {
        self.oidc.as_ref().ok_or_else(|| SignOnError::Rejected("it is not configured on this broker".to_owned()))
    }

    async fn sign_on(&self, caller: Caller, callback: Callback<'_>) -> Result<Zeroizing<String>, SignOnError> {
        let result = self.oidc()?.authenticate(&callback).await;
        self.broker.metrics.authenticated(Some(Mechanism::OAuthBearer), result.is_ok());
        if let Err(error) = &result {
            self.broker.audit.authentication_failed(HTTP_LISTENER, caller.peer, "OIDC", &error.to_string());
            tokio::time::sleep(self.broker.config.sasl.failure_delay).await;
        }
        let login = result?;
        self.broker.credentials.count_token(&login);
        self.sessions.catch_up().await;
        let session = self.access.session_of(caller.peer, Principal::member(&login.user, login.groups));
        Ok(self.store_session(&session, Some(login.expires), "console, by single sign-on").await)
    }

    /// Returns the cookie of an authenticated user's new session.
    async fn store_session(
        &self,
        session: &Session,
        token_expiry: Option<WallMillis>,
        audit_text: &str,
    ) -> Zeroizing<String> {
        let now = self.broker.clock.wall().0;
        let credentials = self.access.secrets(&self.broker, session.principal.name());
        let new_session = || {
            let cookie = random_cookie();
            let token = SessionToken::new(&cookie);
            let stored = ConsoleSession {
                principal: session.principal.encode(),
                credential_digest: token.credential_digest(&credentials),
                idle_expiry: now + IDLE_MAX_MS,
                max_expiry: token_expiry.map_or(i64::MAX, |expiry| expiry.0).min(now + SESSION_MAX_MS),
            };
            (cookie, token.id(), stored)
        };

        let (cookie, id, stored) = new_session();
        if self.sessions.create_shared(id, stored, session, audit_text).await {
            return cookie;
        }

        self.broker.audit.changed_at_once(session, LOG_IN, audit_text);
        let (cookie, id, stored) = new_session();
        self.sessions.create_local(id, stored);
        cookie
    }

    async fn end_session(&self, caller: Caller, id: String) -> bool {
        let principal = self.sessions.get(&id).and_then(|(stored, _)| Principal::decode(&stored.principal));
        let user = principal.map(|principal| self.access.session_of(caller.peer, principal));
        self.sessions.end(id, user).await
    }
}

fn refusal(refusal: access::Refusal) -> Refusal {
    match refusal {
        access::Refusal::Unknown { bearer } => Refusal::Login { bearer },
        access::Refusal::NeedsTls(line) => Refusal::Closed(line),
    }
}

impl Authenticator for ConsoleAuthenticator {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn authenticate(&self, visitor: Visitor) -> Later<'_, Result<Visit, Refusal>> {
        Box::pin(self.identify(visitor))
    }

    fn log_in(&self, caller: Caller) -> Later<'_, Result<Zeroizing<String>, Refusal>> {
        Box::pin(self.create_session(caller))
    }

    fn start_sign_on(&self) -> Later<'_, Result<Authorization, SignOnError>> {
        Box::pin(async {
            let secret = random_cookie();
            let url = self.oidc()?.authorization_url(&secret).await?;
            Ok(Authorization { url, state: LoginAttempt::new(&secret).state(), secret })
        })
    }

    fn finish_sign_on<'a>(
        &'a self,
        caller: Caller,
        callback: Callback<'a>,
    ) -> Later<'a, Result<Zeroizing<String>, SignOnError>> {
        Box::pin(self.sign_on(caller, callback))
    }

    fn log_out(&self, caller: Caller, session: &str) -> Later<'_, bool> {
        Box::pin(self.end_session(caller, SessionToken::new(session).id()))
    }
}
