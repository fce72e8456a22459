//! `hanzo.console.path.prefix`. Pages know nothing of it: it is removed from a request's path, and added to the links of the response.
//!
//! A path without the prefix is served too, so a proxy may strip it or pass it on.

use axum::body::{Body, HttpBody, to_bytes};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::api;

/// First path segments of the HTTP listener that `/api/v1` does not have.
const RESERVED: &[&str] = &[
    "api",
    "assets",
    "create-topic",
    "favicon.ico",
    "healthz",
    "livez",
    "login",
    "logout",
    "metrics",
    "readyz",
    "register-schema",
];

/// The prefix with a slash at its start and none at its end; empty for none.
///
/// # Errors
/// What is wrong with it.
pub fn parse_path_prefix(text: &str) -> Result<String, String> {
    let prefix = text.strip_suffix('/').unwrap_or(text);
    if prefix.is_empty() {
        return Ok(String::new());
    }
    let is_segment = |segment: &&str| {
        !matches!(*segment, "" | "." | "..")
            && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))
    };
    let segments: Vec<&str> = prefix.split('/').collect();
    match segments.as_slice() {
        ["", first, ..] if RESERVED.contains(first) || api::knows("get", &[first]) => {
            Err(format!("/{first} is one of the console's own paths; choose another, such as /kafka"))
        }
        ["", rest @ ..] if rest.iter().all(is_segment) => Ok(prefix.to_owned()),
        _ => Err("give a path such as /kafka, of letters, digits and -._~ between slashes".to_owned()),
    }
}

/// The path as pages know it.
pub(super) fn strip<'a>(prefix: &str, path: &'a str) -> &'a str {
    match path.strip_prefix(prefix) {
        Some("") => "/",
        Some(rest) if rest.starts_with('/') => rest,
        _ => path,
    }
}

/// Adds the prefix to a redirect and to the links of a page.
pub(super) async fn add(prefix: &str, mut response: Response) -> Response {
    if prefix.is_empty() {
        return response;
    }
    if let Some(location) = response.headers_mut().get_mut(header::LOCATION)
        && location.as_bytes().starts_with(b"/")
        && let Ok(prefixed) = HeaderValue::from_bytes(&[prefix.as_bytes(), location.as_bytes()].concat())
    {
        *location = prefixed;
    }
    let is_html =
        response.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"));
    if !is_html || response.body().size_hint().exact().is_none() {
        return response;
    }
    let (head, body) = response.into_parts();
    // The page is in memory already.
    match to_bytes(body, usize::MAX).await {
        Ok(html) => Response::from_parts(head, Body::from(add_to_links(prefix, &String::from_utf8_lossy(&html)))),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

/// Html escapes every quote in text and in values, so `="/` is always the start of an attribute's value.
fn add_to_links(prefix: &str, html: &str) -> String {
    const START: &str = "=\"/";
    let mut prefixed = String::with_capacity(html.len());
    for piece in html.split_inclusive(START) {
        let attribute = piece.strip_suffix(START).and_then(|before| before.rsplit(' ').next());
        if attribute.is_some_and(is_link) {
            prefixed.extend([&piece[..piece.len() - 1], prefix, "/"]);
        } else {
            prefixed.push_str(piece);
        }
    }
    prefixed
}

fn is_link(attribute: &str) -> bool {
    matches!(attribute, "href" | "src" | "action" | "formaction" | "data-live") || attribute.ends_with("-href")
}

#[cfg(test)]
mod tests {
    use maud::html;

    use super::*;

    #[test]
    fn links_get_the_prefix_and_content_does_not() {
        let text = " href=\"/x\"";
        let page = |prefix: &str| {
            let markup = html! {
                a href={ (prefix) "/" } title=(text) { (text) }
                form action={ (prefix) "/login" } { input name="to" value="/topics"; }
                a href="#main" {}
            };
            markup.into_string()
        };
        assert_eq!(add_to_links("/ops/kafka", &page("")), page("/ops/kafka"));
    }

    #[test]
    fn only_whole_segments_are_stripped() {
        let stripped = ["/top", "/top/", "/top/groups", "/topics", "/"].map(|path| strip("/top", path));
        assert_eq!(stripped, ["/", "/", "/groups", "/topics", "/"]);
        assert_eq!(strip("", "/topics"), "/topics");
    }

    #[test]
    fn a_prefix_is_a_plain_path_that_no_page_has() {
        assert_eq!(parse_path_prefix("/ops/kafka/").as_deref(), Ok("/ops/kafka"));
        assert_eq!(parse_path_prefix("/").as_deref(), Ok(""));
        for text in ["kafka", "//", "//evil.example", "/a/../b", "/a\"b", "/a;b", "https://a/b", "/topics", "/api/x"] {
            assert!(parse_path_prefix(text).is_err(), "{text}");
        }
    }
}
