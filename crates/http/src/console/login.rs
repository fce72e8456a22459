//! Logging in: the page for it, and the cookie that browsers then show.
//!
//! The page is answered in place of the one that was asked for, so that people go on where they were; what they had typed into a form comes
//! with it.

use std::sync::Arc;

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use maud::{DOCTYPE, Markup, html};
use serde_json::json;
use zeroize::Zeroizing;

use super::address::Address;
use super::auth::{Authenticator, Refusal};
use super::fields::Fields;
use super::frame::head;
use super::json_answer;
use crate::accept::Peer;
use crate::guard::challenge;
use crate::{Caller, Credentials};

/// The name of the cookie. Browsers send it to every port of a host, where each broker has its own.
fn cookie_name(port: u16) -> String {
    format!("hanzo-console-{port}")
}

/// The session that a request names.
pub(super) fn session_of(headers: &HeaderMap, port: u16) -> Option<Zeroizing<String>> {
    let name = cookie_name(port);
    let texts = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = texts.flat_map(|text| text.split(';')).filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(known, _)| *known == name).map(|(_, value)| Zeroizing::new(value.to_owned()))
}

fn cookie(port: u16, session: &str, encrypted: bool) -> Option<HeaderValue> {
    let secure = if encrypted { "; Secure" } else { "" };
    let ends = if session.is_empty() { "; Max-Age=0" } else { "" };
    let text = format!("{}={session}; Path=/; HttpOnly; SameSite=Strict{secure}{ends}", cookie_name(port));
    let mut value = HeaderValue::from_str(&text).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// What somebody gets who has to log in first.
pub(super) fn needed(address: &Address, head: &Parts, typed: &str, refusal: Refusal) -> Response {
    let is_json = address.parts().first().is_some_and(|part| part == "api");
    match refusal {
        Refusal::Closed(why) => super::closed::answer(address, &why),
        Refusal::Login { bearer } if is_json => {
            let mut answer =
                json_answer(StatusCode::UNAUTHORIZED, &json!({"error": "Log in as a user of this broker."}));
            challenge(answer.headers_mut(), bearer);
            answer
        }
        // Browsers keep the cookie back where another site has the link; they send it when the page asks for itself again.
        Refusal::Login { .. } if head.headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site") => {
            let page = html! { (DOCTYPE) html lang="en" { head { meta charset="utf-8"; meta http-equiv="refresh" content="0"; title { "hanzo-stream" } } body {} } };
            html_answer(StatusCode::OK, page)
        }
        Refusal::Login { bearer } => {
            let to = if typed.is_empty() { address.with(&[]) } else { address.path().to_owned() };
            html_answer(StatusCode::UNAUTHORIZED, page(bearer, &to, typed, None))
        }
    }
}

/// The page for it.
pub(super) fn empty(bearer: bool) -> Response {
    html_answer(StatusCode::OK, page(bearer, "/", "", None))
}

fn html_answer(status: StatusCode, page: Markup) -> Response {
    (status, [(header::CONTENT_TYPE, "text/html; charset=utf-8")], page.into_string()).into_response()
}

fn page(bearer: bool, to: &str, typed: &str, why: Option<&str>) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            (head("Log in"))
            body {
                main #main.login {
                    h1 { "Log in" }
                    p { "As a user of this broker: with the name and the password that its clients use." }
                    @if !typed.is_empty() { p.warning role="status" { "Your login has ended. What you typed is kept." } }
                    @if let Some(why) = why { p.warning role="alert" { (why) } }
                    form.fields method="post" action="/login" {
                        input type="hidden" name="to" value=(to);
                        input type="hidden" name="typed" value=(typed);
                        label for="user" { "User" }
                        input #user name="user" autocomplete="username" autocapitalize="none" spellcheck="false" autofocus;
                        label for="password" { "Password" }
                        input #password name="password" type="password" autocomplete="current-password";
                        @if bearer {
                            details {
                                summary { "With a token of your identity provider" }
                                label for="token" { "Token" }
                                input #token name="token" type="password" autocomplete="off";
                            }
                        }
                        button type="submit" { "Log in" }
                    }
                }
            }
        }
    }
}

/// Where to go on afterwards: a page of this console, or its first.
fn own_page(to: Option<&str>) -> &str {
    let is_own = |to: &&str| {
        let mut characters = to.chars();
        characters.next() == Some('/')
            && !matches!(characters.next(), Some('/' | '\\'))
            && !to.contains(char::is_control)
    };
    to.filter(is_own).unwrap_or("/")
}

/// What somebody typed before their login had ended: the path with the fields.
pub(super) struct Typed {
    pub(super) path: String,
    pub(super) fields: String,
    pub(super) session: Zeroizing<String>,
}

/// Answers the form; with what was typed before, if anything was, to be shown again.
pub(super) async fn log_in(
    authenticator: &Arc<dyn Authenticator>,
    peer: &Peer,
    port: u16,
    fields: &Fields,
) -> (Response, Option<Typed>) {
    let (user, token) = (fields.text("user").unwrap_or_default().trim(), fields.text("token"));
    let credentials = match token {
        Some(token) => Credentials::Bearer(Zeroizing::new(token.trim().to_owned())),
        None => {
            let password = Zeroizing::new(fields.whole("password").unwrap_or_default().into_bytes());
            Credentials::Basic { user: user.to_owned(), password }
        }
    };
    let Peer { address, encrypted, certificate, .. } = peer.clone();
    let caller = Caller { peer: address, encrypted, certificate, credentials: Some(credentials) };
    let (to, typed) = (own_page(fields.text("to")), fields.text("typed").unwrap_or_default());
    match authenticator.log_in(caller).await {
        Ok(session) => {
            let mut answer = Redirect::to(to).into_response();
            if let Some(cookie) = cookie(port, &session, encrypted) {
                answer.headers_mut().append(header::SET_COOKIE, cookie);
            }
            let typed = (!typed.is_empty()).then(|| Typed { path: to.to_owned(), fields: typed.to_owned(), session });
            (answer, typed)
        }
        Err(Refusal::Closed(why)) => (super::closed::answer(&Address::parse("/", ""), &why), None),
        Err(Refusal::Login { bearer }) => {
            let why = "These are not a name and a password of this broker.";
            (html_answer(StatusCode::UNAUTHORIZED, page(bearer, to, typed, Some(why))), None)
        }
    }
}

/// Ends the session that a request names.
pub(super) fn log_out(
    authenticator: &Arc<dyn Authenticator>,
    headers: &HeaderMap,
    port: u16,
    encrypted: bool,
) -> Response {
    if let Some(session) = session_of(headers, port) {
        authenticator.log_out(&session);
    }
    let mut answer = Redirect::to("/").into_response();
    if let Some(cookie) = cookie(port, "", encrypted) {
        answer.headers_mut().append(header::SET_COOKIE, cookie);
    }
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_session_is_in_a_cookie_of_this_port() {
        let mut headers = HeaderMap::new();
        headers.append(header::COOKIE, HeaderValue::from_static("a=b; hanzo-console-8080=x; hanzo-console-80=y"));
        assert_eq!(session_of(&headers, 80).as_deref().map(String::as_str), Some("y"));
        assert_eq!(session_of(&headers, 8081), None);
        let cookie = cookie(80, "y", true).expect("a header");
        assert_eq!(cookie.to_str().expect("text"), "hanzo-console-80=y; Path=/; HttpOnly; SameSite=Strict; Secure");
    }

    #[test]
    fn a_login_leads_to_no_other_site() {
        assert_eq!(own_page(Some("/topics?q=a")), "/topics?q=a");
        for elsewhere in ["//evil.example", "/\\evil.example", "https://evil.example", "topics", "/a\nb"] {
            assert_eq!(own_page(Some(elsewhere)), "/", "{elsewhere}");
        }
    }
}
