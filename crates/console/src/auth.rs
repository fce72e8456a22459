//! How the console learns who a request is from.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use stream_http::{Caller, Network, Route};
use zeroize::Zeroizing;

use super::{Authorization, Callback, Console, Permissions, SignOnError};

/// A boxed future.
pub type Later<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// `hanzo.console`
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// Users can view and change.
    On,
    /// Users can view.
    ReadOnly,
    /// Every request is refused.
    Off,
}

/// How the console is served.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// Shown on the login page.
    pub cluster_id: String,
    /// With single sign-on, the console's URL as the provider knows it, without a final slash.
    pub sign_on_url: Option<String>,
    /// The id of the broker that serves it.
    pub node_id: i32,
    /// `hanzo.console`
    pub mode: Mode,
    /// `hanzo.console.hosts`
    pub hosts: Vec<String>,
    /// `hanzo.console.path.prefix`: empty, or with a slash at its start and none at its end.
    pub path_prefix: String,
    /// `hanzo.console.trusted.proxies`
    pub trusted_proxies: Vec<Network>,
    /// The name of the session cookie, the same on every broker of a cluster.
    pub cookie_name: String,
}

/// A request to authenticate.
#[derive(Debug)]
pub struct Visitor {
    /// Its address and credentials; behind a trusted proxy, those of the proxy's client.
    pub caller: Caller,
    /// The value of its session cookie.
    pub session: Option<Zeroizing<String>>,
    /// How it arrived, which decides whether it may be anonymous.
    pub route: Route,
    /// The host name in the browser's address bar, without the port.
    pub host: Option<String>,
}

/// An admitted request.
#[allow(missing_debug_implementations)]
pub struct Visit {
    /// The cluster, as this user may see and change it.
    pub console: Arc<dyn Console>,
    /// The actions that pages offer.
    pub permissions: Arc<dyn Permissions>,
    /// The principal; none for an anonymous visitor.
    pub user: Option<String>,
    /// The groups that its token names.
    pub groups: Vec<String>,
    /// Whether an anonymous visitor could log in.
    pub can_log_in: bool,
    /// The CSRF token that forms carry.
    pub form_key: String,
    /// A limitation of the session, shown above every page.
    pub notice: Option<String>,
}

/// Why a request is not admitted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// Credentials are missing or wrong.
    Login {
        /// Whether a bearer token would do.
        bearer: bool,
    },
    /// No credentials would help, for this reason.
    Closed(String),
    /// The visitor's permissions are not known yet, for this reason.
    Unavailable(&'static str),
}

/// Authenticates requests and keeps sessions.
pub trait Authenticator: Send + Sync + 'static {
    /// They do not change while the server runs.
    fn settings(&self) -> &Settings;

    /// Admits a request by its session, by its credentials, or anonymously.
    ///
    /// # Errors
    /// Why it is refused.
    fn authenticate(&self, visitor: Visitor) -> Later<'_, Result<Visit, Refusal>>;

    /// Checks the caller's credentials, and returns the cookie value of a new session.
    ///
    /// # Errors
    /// Why there is no session.
    fn log_in(&self, caller: Caller) -> Later<'_, Result<Zeroizing<String>, Refusal>>;

    /// Starts single sign-on.
    ///
    /// # Errors
    /// Why it cannot start.
    fn start_sign_on(&self) -> Later<'_, Result<Authorization, SignOnError>>;

    /// Checks the provider's response, and returns the cookie value of a new session. Only for a caller who is offered a login.
    ///
    /// # Errors
    /// Why there is no session.
    fn finish_sign_on<'a>(
        &'a self,
        caller: Caller,
        callback: Callback<'a>,
    ) -> Later<'a, Result<Zeroizing<String>, SignOnError>>;

    /// Ends a session on this broker, and returns whether it has ended on all others too.
    fn log_out(&self, caller: Caller, session: &str) -> Later<'_, bool>;
}
