//! Who comes into the console: where clients need no login, anonymous visitors on this machine or under `hanzo.console.hosts`; else the
//! users of the broker, with what they may do as its clients.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use stream_http::Caller;
use stream_http::console::{Authenticator, ClientAddress, Console, Later, Mode, Refusal, Route, Visit, Visitor};
use stream_metadata::SecurityProtocol;
use stream_security::Secret;
use stream_types::WallMillis;
use zeroize::Zeroizing;

use super::Pages;
use crate::broker::Broker;
use crate::clock;
use crate::config::{ConsoleMode, HTTP_LISTENER, ServerConfig};
use crate::http_access::{self, HttpAccess};
use crate::net::{ListenerTls, Session};

/// Somebody who has looked at nothing for so long logs in anew, and everybody after the longer time.
const SESSION_IDLE_MAX_MS: i64 = 2 * 60 * 60 * 1000;
const SESSION_MAX_MS: i64 = 12 * 60 * 60 * 1000;
/// With more, those go that were used longest ago.
const SESSIONS_MAX: usize = 1_000;

/// The way into the console.
#[derive(Debug)]
pub(crate) struct ConsoleAuthenticator {
    broker: Arc<Broker>,
    access: HttpAccess,
    /// Where the schema registry is, if it has its port.
    registry: Option<String>,
    /// In forms of those without a session.
    form_key: String,
    sessions: Mutex<HashMap<String, Login>>,
}

/// A session that a browser names.
#[derive(Debug)]
struct Login {
    session: Session,
    form_key: String,
    ends: i64,
    used: i64,
    /// What the user could log in with then.
    secrets: Vec<Option<Secret>>,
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
fn random_name() -> String {
    let mut bytes = [0; 32];
    clock::fill_random(&mut bytes);
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl ConsoleAuthenticator {
    /// Computes nothing until somebody looks.
    pub(crate) fn new(
        broker: &Arc<Broker>,
        tls: Option<Arc<ListenerTls>>,
        registry: Option<String>,
    ) -> ConsoleAuthenticator {
        let access = HttpAccess::new(broker, HTTP_LISTENER, tls);
        ConsoleAuthenticator {
            broker: Arc::clone(broker),
            access,
            registry,
            form_key: random_name(),
            sessions: Mutex::default(),
        }
    }

    fn visit(&self, session: Session, form_key: String, is_user: bool) -> Visit {
        let user = is_user.then(|| session.principal.to_string());
        let can_log_in = !is_user && self.access.has_users();
        let pages = Arc::new(Pages { broker: Arc::clone(&self.broker), address: self.address(), session });
        Visit { console: Arc::clone(&pages) as Arc<dyn Console>, permissions: pages, user, can_log_in, form_key }
    }

    /// The session of this name, if it has not ended.
    fn known(&self, name: &str, caller: &Caller) -> Option<Visit> {
        let now = self.broker.clock.wall().0;
        let mut sessions = self.sessions.lock();
        let login = sessions.get_mut(name)?;
        let user = login.session.principal.name();
        if now >= login.ends
            || now - login.used > SESSION_IDLE_MAX_MS
            || login.secrets != self.access.secrets(&self.broker, user)
        {
            sessions.remove(name);
            return None;
        }
        login.used = now;
        // ACLs may ask where somebody comes from.
        let session = Session { peer: caller.peer, ..login.session.clone() };
        let form_key = login.form_key.clone();
        drop(sessions);
        Some(self.visit(session, form_key, true))
    }

    fn is_safe(caller: &Caller) -> bool {
        caller.encrypted || caller.peer.ip().is_loopback()
    }

    /// Why nobody from elsewhere comes in.
    fn closed_elsewhere(&self) -> Refusal {
        let why = if self.access.has_users() {
            "Passwords are not taken here from other machines without TLS: hanzo.http.listener=https://HOST:PORT."
        } else if self.broker.config.authenticates_clients() {
            "The broker has no users with passwords: connect with a client certificate, over hanzo.http.listener=https://HOST:PORT."
        } else {
            "The broker has no users who could log in. Open the console as localhost on its machine or through a port-forward, or list this host name in hanzo.console.hosts."
        };
        Refusal::Closed(why.to_owned())
    }

    async fn let_in(&self, visitor: Visitor) -> Result<Visit, Refusal> {
        let Visitor { caller, session, route } = visitor;
        if self.mode() == Mode::Off {
            return Err(Refusal::Closed("It is turned off: hanzo.console is off.".to_owned()));
        }
        if let Some(visit) = session.and_then(|name| self.known(&name, &caller)) {
            return Ok(visit);
        }
        let shows_something = caller.credentials.is_some() || caller.certificate.is_some();
        if !shows_something && admits_anonymous(&self.broker.config, route) {
            return Ok(self.visit(self.access.anybody(caller.peer), self.form_key.clone(), false));
        }
        if !ConsoleAuthenticator::is_safe(&caller) || (!self.access.has_users() && !shows_something) {
            return Err(self.closed_elsewhere());
        }
        if !shows_something {
            return Err(Refusal::Login { bearer: self.access.takes_tokens() });
        }
        let (session, _) = self.access.user(&self.broker, caller).await.map_err(refusal)?;
        Ok(self.visit(session, self.form_key.clone(), true))
    }

    async fn begin(&self, caller: Caller) -> Result<Zeroizing<String>, Refusal> {
        if !ConsoleAuthenticator::is_safe(&caller) {
            return Err(self.closed_elsewhere());
        }
        let (session, token_ends) = self.access.user(&self.broker, caller).await.map_err(refusal)?;
        let now = self.broker.clock.wall();
        let ends = token_ends.unwrap_or(WallMillis(i64::MAX)).0.min(now.0 + SESSION_MAX_MS);
        let secrets = self.access.secrets(&self.broker, session.principal.name());
        self.broker.audit.changed(&session, "LogIn", "console");
        let login = Login { session, form_key: random_name(), ends, used: now.0, secrets };
        let name = random_name();
        let mut sessions = self.sessions.lock();
        if sessions.len() >= SESSIONS_MAX {
            let oldest = sessions.iter().min_by_key(|(_, login)| login.used).map(|(name, _)| name.clone());
            oldest.and_then(|name| sessions.remove(&name));
        }
        sessions.insert(name.clone(), login);
        Ok(Zeroizing::new(name))
    }
}

fn refusal(refusal: http_access::Refusal) -> Refusal {
    match refusal {
        http_access::Refusal::Unknown { bearer } => Refusal::Login { bearer },
        http_access::Refusal::NeedsTls(line) => Refusal::Closed(line),
    }
}

impl Authenticator for ConsoleAuthenticator {
    fn mode(&self) -> Mode {
        match self.broker.config.console {
            ConsoleMode::On => Mode::On,
            ConsoleMode::ReadOnly => Mode::ReadOnly,
            ConsoleMode::Off => Mode::Off,
        }
    }

    fn hosts(&self) -> &[String] {
        self.broker.config.http_listener.as_ref().map(|http| http.console_hosts.as_slice()).unwrap_or_default()
    }

    fn address(&self) -> ClientAddress {
        let listeners = &self.broker.config.advertised_listeners;
        let plain = listeners.iter().find(|listener| listener.protocol == SecurityProtocol::Plaintext);
        let Some(listener) = plain.or(listeners.first()) else { return ClientAddress::default() };
        let sasl = self.broker.config.sasl.listeners.get(&listener.name);
        ClientAddress {
            bootstrap: listener.endpoint.to_string(),
            tls: matches!(listener.protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl),
            mechanism: sasl.and_then(|sasl| Some(sasl.mechanisms.last()?.mechanism.to_string())),
            registry: self.registry.clone(),
        }
    }

    fn enter(&self, visitor: Visitor) -> Later<'_, Result<Visit, Refusal>> {
        Box::pin(self.let_in(visitor))
    }

    fn log_in(&self, caller: Caller) -> Later<'_, Result<Zeroizing<String>, Refusal>> {
        Box::pin(self.begin(caller))
    }

    fn log_out(&self, session: &str) {
        self.sessions.lock().remove(session);
    }
}
