//! PostHog's routes, and the form of responses. The port is public, so every other path is 404.

use bytes::Bytes;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use percent_encoding::percent_decode_str;
use serde_json::json;
use stream_client::clock::{random_16, wall_millis};

use super::Service;
use super::ingest::Protocol;
use super::rejections::{Refusal, RejectionReason};
use super::static_files::JAVASCRIPT;
use crate::decode::{EventKind, RequestHead, UNKNOWN_TOKEN, parse_timestamp};
use crate::listener::{Handler, Peer, RequestBody};

/// Without this configuration, browsers record no clicks.
const REMOTE_CONFIG: &str =
    r#"{"supportedCompression":["gzip-js"],"hasFeatureFlags":false,"autocapture_opt_out":false}"#;
/// A smaller time of sending is in seconds, or only there to bypass caches.
const QUERY_TIME_MS_MIN: i64 = 100_000_000_000;
const RETRY_AFTER_SECONDS: &str = "10";
const PREFLIGHT_AGE_SECONDS: &str = "86400";

impl Handler for Service {
    async fn handle(&self, request: Request<RequestBody>, peer: &Peer) -> Response<Bytes> {
        let (parts, body) = request.into_parts();
        let mut response = self.route(&parts, body, peer).await.unwrap_or_else(|Refusal { reason, message }| {
            self.rejections.add(reason, parts.uri.path());
            let mut response = Response::new(json!({"status": 0, "error": message}).to_string().into());
            *response.status_mut() = reason.status();
            response
        });
        self.count_response(response.status());
        add_headers(&parts, response.status(), response.headers_mut());
        response
    }
}

impl Service {
    async fn route(&self, parts: &Parts, body: RequestBody, peer: &Peer) -> Result<Response<Bytes>, Refusal> {
        let path = parts.uri.path();
        let path = path.strip_suffix('/').unwrap_or(path);
        if let Some((protocol, kind)) = event_route(&parts.method, path) {
            let data = parts.uri.query().filter(|_| query_pairs(parts).any(|(name, _)| name == "data"));
            return self.ingest(protocol, self.head(kind, parts, peer), body, data).await.map(Response::new);
        }
        if matches!(parts.method, Method::GET | Method::HEAD) {
            if let Some(name) = path.strip_prefix("/static/") {
                return self.static_file(name, parts).await;
            }
            match path.strip_prefix("/array/").and_then(|rest| rest.rsplit_once('/')) {
                Some((_, name @ "array.js")) => return self.static_file(name, parts).await,
                Some((token, name @ ("config" | "config.js"))) => return self.remote_config(token, name),
                _ => {}
            }
        }
        let body = match (&parts.method, path) {
            (&Method::OPTIONS, _) => "",
            (&Method::POST | &Method::GET, "/flags" | "/decide") => r#"{"flags":{}}"#,
            (&Method::GET | &Method::HEAD, "/healthz" | "/_liveness" | "/_readiness") => r#"{"status":1}"#,
            _ => return Err(Refusal::new(RejectionReason::UnknownRoute, "not found")),
        };
        Ok(Response::new(body.into()))
    }

    fn remote_config(&self, token: &str, name: &str) -> Result<Response<Bytes>, Refusal> {
        let token = percent_decode_str(token).decode_utf8_lossy();
        if self.tokens.read().team(&token).is_none() {
            return Err(Refusal::unauthorized(UNKNOWN_TOKEN));
        }
        if name == "config" {
            return Ok(Response::new(REMOTE_CONFIG.into()));
        }
        let (configs, token) = ("window._POSTHOG_REMOTE_CONFIG", json!(token));
        let script = format!("({configs}={configs}||{{}})[{token}]={{config:{REMOTE_CONFIG},siteApps:[]}};");
        let mut response = Response::new(script.into());
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(JAVASCRIPT));
        Ok(response)
    }

    fn head(&self, kind: EventKind, parts: &Parts, peer: &Peer) -> RequestHead {
        let text = |name: &str| parts.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let bearer = text("authorization").and_then(|value| {
            let (scheme, token) = value.split_once(' ')?;
            scheme.eq_ignore_ascii_case("bearer").then(|| token.trim().to_owned())
        });
        // Browsers put the time of sending into the query.
        let in_query = || {
            let (_, value) = query_pairs(parts).find(|(name, _)| name == "_" || name == "sent_at")?;
            value.parse().ok().filter(|time_ms| *time_ms >= QUERY_TIME_MS_MIN)
        };
        let arrival_ms = wall_millis();
        let forwarded = stream_http::forwarded_for(&parts.headers).take(self.config.trusted_proxies).last();
        RequestHead {
            kind,
            sdk_info: text("posthog-sdk-info").map(String::from),
            content_encoding: text("content-encoding").unwrap_or_default().into_owned(),
            bearer,
            sent_at_ms: text("posthog-request-timestamp")
                .and_then(|value| parse_timestamp(&value, arrival_ms))
                .or_else(in_query),
            arrival_ms,
            ip: forwarded.unwrap_or(Some(peer.address.ip())),
            random: random_16(),
        }
    }
}

fn event_route(method: &Method, path: &str) -> Option<(Protocol, EventKind)> {
    let (protocol, kind) = match path {
        "/e" | "/i/v0/e" | "/batch" | "/capture" | "/track" => (Protocol::First, EventKind::Analytics),
        "/engage" => (Protocol::First, EventKind::Person),
        "/i/v0/ai/batch" => (Protocol::First, EventKind::Ai),
        "/i/v1/analytics/events" => (Protocol::Second, EventKind::Analytics),
        "/i/v1/ai/events" => (Protocol::Second, EventKind::Ai),
        _ => return None,
    };
    matches!((method, protocol), (&Method::POST, _) | (&Method::GET, Protocol::First)).then_some((protocol, kind))
}

fn query_pairs(request: &Parts) -> form_urlencoded::Parse<'_> {
    form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes())
}

/// Any page may send events, and has to be able to read errors too.
fn add_headers(request: &Parts, status: StatusCode, headers: &mut HeaderMap) {
    let fixed = HeaderValue::from_static;
    headers.entry(header::CONTENT_TYPE).or_insert(fixed("application/json"));
    if request.method == Method::GET {
        // A cache that responds to a GET with an event would lose it.
        headers.entry(header::CACHE_CONTROL).or_insert(fixed("no-store"));
    }
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, fixed("nosniff"));
    headers.insert(header::VARY, fixed("Origin, Access-Control-Request-Headers"));
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, fixed("Retry-After"));
    if let Some(origin) = request.headers.get(header::ORIGIN) {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, fixed("true"));
    }
    if let Some(requested) = request.headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, requested.clone());
    }
    if request.method == Method::OPTIONS {
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, fixed("GET, POST, OPTIONS"));
        headers.insert(header::ACCESS_CONTROL_MAX_AGE, fixed(PREFLIGHT_AGE_SECONDS));
    }
    if status == StatusCode::SERVICE_UNAVAILABLE {
        headers.insert(header::RETRY_AFTER, fixed(RETRY_AFTER_SECONDS));
    }
}
