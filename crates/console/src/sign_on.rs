//! The browser's side of single sign-on: the redirect to the provider, and the callback.
//!
//! In between, a cookie holds the login's secret and the page to return to. It is `SameSite=Lax`, because the callback comes from the
//! provider's site. Its name has a part of the login's state, so that several tabs can log in at once.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use maud::{DOCTYPE, Html, html};
use zeroize::Zeroizing;

use super::address::Address;
use super::auth::{Authenticator, Settings};
use super::frame::head;
use super::inbound::Inbound;
use super::login::{self, html_answer, own_page};

pub(super) const START_PATH: &str = "/login/start";
/// Where the provider sends the browser back to, below the path prefix.
pub const CALLBACK_PATH: &str = "/login/callback";
/// How long a user may take at the provider.
const LOGIN_SECONDS_MAX: u32 = 600;
/// A longer return address would not fit into a cookie.
const RETURN_BYTES_MAX: usize = 2048;

/// A login that has started.
#[allow(missing_debug_implementations, reason = "it holds a secret")]
pub struct Authorization {
    /// The authorization request at the provider.
    pub url: String,
    /// The state in it; hexadecimal digits.
    pub state: String,
    /// For the browser to keep until the callback; letters and digits.
    pub secret: Zeroizing<String>,
}

/// What a browser brings back from the provider.
#[allow(missing_debug_implementations, reason = "it holds secrets")]
pub struct Callback<'a> {
    /// [`Authorization::secret`], from the cookie.
    pub secret: Option<&'a str>,
    /// The state of the authorization request.
    pub state: Option<&'a str>,
    /// The authorization code.
    pub code: Option<&'a str>,
    /// The provider that responds (RFC 9207).
    pub issuer: Option<&'a str>,
    /// The provider's error code.
    pub error: Option<&'a str>,
    /// Its explanation.
    pub error_description: Option<&'a str>,
}

/// Why single sign-on failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SignOnError {
    /// The provider or the broker rejects the login.
    #[error("{0}")]
    Rejected(String),
    /// The provider gives no usable response.
    #[error("{0}")]
    Unavailable(String),
}

/// A link, because `form-action 'self'` would block a form's redirect to the provider. It is absolute, because the cookie must be set
/// for the host that gets the callback.
pub(super) fn button(console_url: &str, to: &str) -> Html {
    let start = Address::parse(START_PATH, "").with(&[("to", to)]);
    html! { a #sign-on.button href={ (console_url) (start) } { "Log in with single sign-on" } }
}

/// Redirects to the provider.
pub(super) async fn start(authenticator: &dyn Authenticator, request: &Inbound, bearer: bool) -> Response {
    let settings = authenticator.settings();
    let to = own_page(request.address.text("to").filter(|to| to.len() <= RETURN_BYTES_MAX));
    match authenticator.start_sign_on().await {
        Ok(Authorization { url, state, secret }) => {
            let redirect = (StatusCode::SEE_OTHER, [(header::LOCATION, url)]).into_response();
            let value = format!("{}.{}", *secret, URL_SAFE_NO_PAD.encode(to));
            login::set_cookie(redirect, &cookie(settings, &state, &value, LOGIN_SECONDS_MAX), request.peer.encrypted)
        }
        Err(error) => failure(settings, bearer, to, &error),
    }
}

/// Turns the callback into a session.
pub(super) async fn finish(authenticator: &dyn Authenticator, request: &Inbound, bearer: bool) -> Response {
    let (settings, address, encrypted) = (authenticator.settings(), &request.address, request.peer.encrypted);
    let state = address.text("state").unwrap_or_default();
    // With another login's cookie, the error is about the state.
    let any_login = || login::find_cookie(&request.headers, |name| name.starts_with(&cookie_name(settings, "")));
    let value = login::session_of(&request.headers, &cookie_name(settings, state)).or_else(any_login);
    let (secret, to) = value.as_ref().and_then(|value| value.split_once('.')).unzip();
    let to = to.and_then(|to| String::from_utf8(URL_SAFE_NO_PAD.decode(to).ok()?).ok());
    let to = own_page(to.as_deref());
    let callback = Callback {
        secret,
        state: address.text("state"),
        code: address.text("code"),
        issuer: address.text("iss"),
        error: address.text("error"),
        error_description: address.text("error_description"),
    };
    match authenticator.finish_sign_on(request.caller(None), callback).await {
        Ok(session) => {
            let response = login::with_cookie(continue_to(settings, to), settings, &session, encrypted);
            login::set_cookie(response, &cookie(settings, state, "", 0), encrypted)
        }
        // The cookie stays: a stray callback must not cancel the login in another tab.
        Err(error) => failure(settings, bearer, to, &error),
    }
}

/// A redirect would still count as coming from the provider's site, and the browser would withhold the `SameSite=Strict` session cookie.
fn continue_to(settings: &Settings, to: &str) -> Response {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            (head("Logged in"))
            body {
                meta http-equiv="refresh" content={ "0; url=" (settings.path_prefix) (to) };
                main #main.login { h1 { "Logged in" } p { a href=(to) { "Continue" } } }
            }
        }
    };
    html_answer(StatusCode::OK, page)
}

fn failure(settings: &Settings, bearer: bool, to: &str, error: &SignOnError) -> Response {
    let status = match error {
        SignOnError::Rejected(_) => StatusCode::UNAUTHORIZED,
        SignOnError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    html_answer(status, login::page(settings, bearer, to, "", Some(&format!("Single sign-on failed: {error}."))))
}

fn cookie_name(settings: &Settings, state: &str) -> String {
    format!("{}-login{state:.8}", settings.cookie_name)
}

fn cookie(settings: &Settings, state: &str, value: &str, seconds: u32) -> String {
    let (name, prefix) = (cookie_name(settings, state), &settings.path_prefix);
    format!("{name}={value}; Path={prefix}{CALLBACK_PATH}; HttpOnly; SameSite=Lax; Max-Age={seconds}")
}
