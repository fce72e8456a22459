//! Who comes in, and what they then see.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use zeroize::Zeroizing;

use super::{ClientAddress, Console, Permissions};
use crate::Caller;
use crate::host::Route;

/// What takes its time.
pub type Later<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What the console is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// To look and to change.
    On,
    /// To look.
    ReadOnly,
    /// Nothing is shown.
    Off,
}

/// A request for a page.
#[derive(Debug)]
pub struct Visitor {
    /// Who sends it, by what the request shows.
    pub caller: Caller,
    /// The session that it names.
    pub session: Option<Zeroizing<String>>,
    /// How it arrived, which decides whether it may be anonymous.
    pub route: Route,
}

/// Somebody who came in.
#[allow(missing_debug_implementations)]
pub struct Visit {
    /// What they see, and may do.
    pub console: Arc<dyn Console>,
    /// The actions that pages offer them.
    pub permissions: Arc<dyn Permissions>,
    /// Who they are; none for anybody.
    pub user: Option<String>,
    /// Whether they could be somebody else.
    pub can_log_in: bool,
    /// What forms have to carry: pages of other sites cannot read it.
    pub form_key: String,
}

/// Why somebody does not come in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// They have to say who they are, or did not prove it.
    Login {
        /// Whether a token would do.
        bearer: bool,
    },
    /// Nobody may come in like this: why, in one line.
    Closed(String),
}

/// The way into the console.
pub trait Authenticator: Send + Sync + 'static {
    /// What it is for.
    fn mode(&self) -> Mode;

    /// The host names that it is served under, beside those of loopback.
    fn hosts(&self) -> &[String] {
        &[]
    }

    /// How clients reach the broker.
    fn address(&self) -> ClientAddress;

    /// Lets somebody in, in the name of whom they are.
    ///
    /// # Errors
    /// Why not.
    fn enter(&self, visitor: Visitor) -> Later<'_, Result<Visit, Refusal>>;

    /// Checks what the caller shows; the session that their browser is to name from now on.
    ///
    /// # Errors
    /// Why there is none.
    fn log_in(&self, caller: Caller) -> Later<'_, Result<Zeroizing<String>, Refusal>>;

    /// Ends a session.
    fn log_out(&self, session: &str);
}
