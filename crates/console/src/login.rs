//! The login page and the session cookie.
//!
//! The page is served in place of the requested one, so that users continue where they were, with what they had typed into a form.

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use maud::{DOCTYPE, Html, html};
use serde_json::json;
use stream_http::{Credentials, challenge};
use zeroize::Zeroizing;

use super::auth::{Authenticator, Refusal, Settings};
use super::fields::Fields;
use super::frame::head;
use super::inbound::Inbound;
use super::{closed, json_answer, sign_on};

const LOGOUT_PENDING: &str = "You are logged out of this broker, but the cluster has no active controller to record it. Other brokers \
                              accept the session until this broker reaches one, or until the session expires.";

/// The value of the session cookie.
pub(super) fn session_of(headers: &HeaderMap, name: &str) -> Option<Zeroizing<String>> {
    find_cookie(headers, |known| known == name)
}

/// The value of the first cookie with such a name.
pub(super) fn find_cookie(headers: &HeaderMap, is_wanted: impl Fn(&str) -> bool) -> Option<Zeroizing<String>> {
    let texts = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = texts.flat_map(|text| text.split(';')).filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(known, _)| is_wanted(known)).map(|(_, value)| Zeroizing::new(value.to_owned()))
}

/// Sets the session cookie; an empty `session` deletes it.
pub(super) fn with_cookie(response: Response, settings: &Settings, session: &str, encrypted: bool) -> Response {
    let Settings { cookie_name, path_prefix, .. } = settings;
    let path = if path_prefix.is_empty() { "/" } else { path_prefix };
    let expiry = if session.is_empty() { "; Max-Age=0" } else { "" };
    set_cookie(response, &format!("{cookie_name}={session}; Path={path}; HttpOnly; SameSite=Strict{expiry}"), encrypted)
}

pub(super) fn set_cookie(mut response: Response, cookie: &str, encrypted: bool) -> Response {
    let secure = if encrypted { "; Secure" } else { "" };
    if let Ok(mut value) = HeaderValue::from_str(&format!("{cookie}{secure}")) {
        value.set_sensitive(true);
        response.headers_mut().append(header::SET_COOKIE, value);
    }
    response
}

/// The response to a refused request. `typed` is the form that it carried.
pub(super) fn needed(settings: &Settings, request: &Inbound, typed: &str, refusal: Refusal) -> Response {
    let address = &request.address;
    let is_json = address.parts().first().is_some_and(|part| part == "api");
    match refusal {
        Refusal::Closed(why) => closed::answer(address, &why),
        Refusal::Unavailable(why) => closed::for_now(address, why),
        Refusal::Login { bearer } if is_json => {
            let mut answer = json_answer(
                StatusCode::UNAUTHORIZED,
                &json!({"error": "Authentication required: send the credentials of a Kafka user."}),
            );
            challenge(answer.headers_mut(), bearer);
            answer
        }
        // Browsers withhold the cookie from a link on another site, and send it when the page reloads itself.
        Refusal::Login { .. } if request.header("sec-fetch-site") == Some("cross-site") => {
            let page = html! { (DOCTYPE) html lang="en" { head { meta charset="utf-8"; meta http-equiv="refresh" content="0"; title { "hanzo-stream" } } body {} } };
            html_answer(StatusCode::OK, page)
        }
        Refusal::Login { bearer } => {
            let to = if typed.is_empty() { address.with(&[]) } else { address.path().to_owned() };
            html_answer(StatusCode::UNAUTHORIZED, page(settings, bearer, &to, typed, None))
        }
    }
}

/// The login page.
pub(super) fn empty(settings: &Settings, bearer: bool) -> Response {
    html_answer(StatusCode::OK, page(settings, bearer, "/", "", None))
}

pub(super) fn html_answer(status: StatusCode, page: Html) -> Response {
    (status, [(header::CONTENT_TYPE, "text/html; charset=utf-8")], page.into_string()).into_response()
}

pub(super) fn page(settings: &Settings, bearer: bool, to: &str, typed: &str, why: Option<&str>) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            (head("Log in"))
            body {
                main #main.login {
                    div.brand { img src="/assets/icon.svg" alt="" width="32" height="32"; "hanzo-stream" }
                    h1 { "Log in" }
                    p.note { "Cluster " code { (settings.cluster_id) } }
                    @if !typed.is_empty() {
                        p.warning role="status" {
                            "Your session has expired. What you typed is kept."
                            @if settings.sign_on_url.is_some() { noscript { " With single sign-on, that needs JavaScript." } }
                        }
                    }
                    @if let Some(why) = why { p.warning role="alert" { (why) } }
                    @if let Some(url) = &settings.sign_on_url {
                        (sign_on::button(url, to))
                        p { "Or use the credentials of a Kafka user." }
                    } @else { p { "Use the credentials of a Kafka user of this cluster." } }
                    form.fields method="post" action="/login" {
                        input type="hidden" name="to" value=(to);
                        input type="hidden" name="typed" value=(typed);
                        label for="user" { "User" }
                        input #user name="user" autocomplete="username" autocapitalize="none" spellcheck="false" autofocus[settings.sign_on_url.is_none()];
                        label for="password" { "Password" }
                        input #password name="password" type="password" autocomplete="current-password";
                        @if bearer {
                            details {
                                summary { "Log in with an OAuth token" }
                                label for="token" { "Token" }
                                input #token name="token" type="password" autocomplete="off";
                            }
                        }
                        button.plain[settings.sign_on_url.is_some()] type="submit" { "Log in" }
                    }
                }
            }
        }
    }
}

/// Where to go after the login: never to another site.
pub(super) fn own_page(to: Option<&str>) -> &str {
    let is_own = |to: &&str| {
        let mut characters = to.chars();
        characters.next() == Some('/')
            && !matches!(characters.next(), Some('/' | '\\'))
            && !to.contains(char::is_control)
    };
    to.filter(is_own).unwrap_or("/")
}

/// A form that was sent after its session had expired.
pub(super) struct PendingForm {
    pub(super) path: String,
    pub(super) fields: String,
    /// The new session.
    pub(super) session: Zeroizing<String>,
}

/// Responds to the login form, and returns the form to show again, if there is one.
pub(super) async fn log_in(
    authenticator: &dyn Authenticator,
    request: &Inbound,
    fields: &Fields,
) -> (Response, Option<PendingForm>) {
    let (user, token) = (fields.text("user").unwrap_or_default().trim(), fields.text("token"));
    let credentials = match token {
        Some(token) => Credentials::Bearer(Zeroizing::new(token.trim().to_owned())),
        None => {
            let password = Zeroizing::new(fields.whole("password").unwrap_or_default().into_bytes());
            Credentials::Basic { user: user.to_owned(), password }
        }
    };
    let (to, typed) = (own_page(fields.text("to")), fields.text("typed").unwrap_or_default());
    match authenticator.log_in(request.caller(Some(credentials))).await {
        Ok(session) => {
            let response = Redirect::to(to).into_response();
            let response = with_cookie(response, authenticator.settings(), &session, request.peer.encrypted);
            let pending = PendingForm { path: to.to_owned(), fields: typed.to_owned(), session };
            (response, (!typed.is_empty()).then_some(pending))
        }
        Err(Refusal::Closed(why)) => (closed::answer(&request.address, &why), None),
        Err(Refusal::Unavailable(why)) => (closed::for_now(&request.address, why), None),
        Err(Refusal::Login { bearer }) => {
            let why = if token.is_some() {
                "The token was refused. The broker's audit log has the reason."
            } else {
                "Wrong user name or password."
            };
            (html_answer(StatusCode::UNAUTHORIZED, page(authenticator.settings(), bearer, to, typed, Some(why))), None)
        }
    }
}

/// Ends the request's session.
pub(super) async fn log_out(authenticator: &dyn Authenticator, request: &Inbound) -> Response {
    let settings = authenticator.settings();
    let has_ended = match session_of(&request.headers, &settings.cookie_name) {
        Some(session) => authenticator.log_out(request.caller(None), &session).await,
        None => true,
    };
    let response = if has_ended {
        Redirect::to("/").into_response()
    } else {
        let text = html! { h1 { "Logout incomplete" } p.warning role="alert" { (LOGOUT_PENDING) } p { a href="/login" { "Log in" } } };
        let page =
            html! { (DOCTYPE) html lang="en" { (head("Logout incomplete")) body { main #main.login { (text) } } } };
        html_answer(StatusCode::SERVICE_UNAVAILABLE, page)
    };
    with_cookie(response, settings, "", request.peer.encrypted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_session_is_in_the_cookie_of_this_cluster() {
        let mut headers = HeaderMap::new();
        headers.append(header::COOKIE, HeaderValue::from_static("a=b; hanzo-console-ab=x; hanzo-console-a=y"));
        assert_eq!(session_of(&headers, "hanzo-console-a").as_deref().map(String::as_str), Some("y"));
        assert_eq!(session_of(&headers, "hanzo-console-b"), None);
    }

    #[test]
    fn a_login_leads_to_no_other_site() {
        assert_eq!(own_page(Some("/topics?q=a")), "/topics?q=a");
        for elsewhere in ["//evil.example", "/\\evil.example", "https://evil.example", "topics", "/a\nb"] {
            assert_eq!(own_page(Some(elsewhere)), "/", "{elsewhere}");
        }
    }
}
