//! PostHog's routes, and the form of responses. The port is public, so every other path is 404.

use bytes::Bytes;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use percent_encoding::percent_decode_str;
use stream_client::clock::{random_16, wall_millis};

use super::Service;
use super::ingest::{Protocol, Refusal};
use crate::decode::{RequestHead, UNKNOWN_TOKEN, parse_timestamp};
use crate::listener::{Handler, Peer, RequestBody};

/// Without this configuration, browsers record no clicks.
const REMOTE_CONFIG: &str =
    r#"{"supportedCompression":["gzip-js"],"hasFeatureFlags":false,"autocapture_opt_out":false}"#;
const RETRY_AFTER_SECONDS: &str = "10";
const PREFLIGHT_AGE_SECONDS: &str = "86400";

impl Handler for Service {
    async fn handle(&self, request: Request<RequestBody>, peer: &Peer) -> Response<Bytes> {
        let (parts, body) = request.into_parts();
        let (status, body) = match self.route(&parts, body, peer).await {
            Ok(body) => (StatusCode::OK, body),
            Err(Refusal { status, message }) => {
                (status, serde_json::json!({"status": 0, "error": message}).to_string().into())
            }
        };
        self.count_response(status);
        let mut response = Response::new(body);
        *response.status_mut() = status;
        add_headers(&parts, status, response.headers_mut());
        response
    }
}

impl Service {
    async fn route(&self, parts: &Parts, body: RequestBody, peer: &Peer) -> Result<Bytes, Refusal> {
        let path = parts.uri.path();
        let path = path.strip_suffix('/').unwrap_or(path);
        let config_token = path.strip_prefix("/array/").and_then(|rest| rest.strip_suffix("/config"));
        match (&parts.method, path, config_token) {
            (&Method::POST, "/e" | "/i/v0/e" | "/batch" | "/capture" | "/track", _) => {
                self.ingest(Protocol::First, self.head(parts, peer), body).await
            }
            (&Method::POST, "/i/v1/analytics/events", _) => {
                self.ingest(Protocol::Second, self.head(parts, peer), body).await
            }
            (&Method::OPTIONS, ..) => Ok(Bytes::new()),
            (&Method::POST | &Method::GET, "/flags" | "/decide", _) => Ok(r#"{"flags":{}}"#.into()),
            (&Method::GET | &Method::HEAD, "/healthz", _) => Ok(r#"{"status":1}"#.into()),
            (&Method::GET, _, Some(token)) => {
                match self.tokens.read().team(&percent_decode_str(token).decode_utf8_lossy()) {
                    Some(_) => Ok(REMOTE_CONFIG.into()),
                    None => Err(Refusal::new(StatusCode::UNAUTHORIZED, UNKNOWN_TOKEN)),
                }
            }
            _ => Err(Refusal::new(StatusCode::NOT_FOUND, "not found")),
        }
    }

    fn head(&self, parts: &Parts, peer: &Peer) -> RequestHead {
        let text = |name: &str| parts.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let bearer = text("authorization").and_then(|value| {
            let (scheme, token) = value.split_once(' ')?;
            scheme.eq_ignore_ascii_case("bearer").then(|| token.trim().to_owned())
        });
        // Browsers put the time of sending into the query.
        let in_query = || parts.uri.query()?.split('&').find_map(|pair| pair.strip_prefix("_=")?.parse().ok());
        let forwarded = stream_http::forwarded_for(&parts.headers).take(self.config.trusted_proxies).last();
        RequestHead {
            content_encoding: text("content-encoding").unwrap_or_default().into_owned(),
            bearer,
            sent_at_ms: text("posthog-request-timestamp").and_then(|value| parse_timestamp(&value)).or_else(in_query),
            arrival_ms: wall_millis(),
            ip: forwarded.unwrap_or(Some(peer.address.ip())),
            random: random_16(),
        }
    }
}

/// Any page may send events, and has to be able to read errors too.
fn add_headers(request: &Parts, status: StatusCode, headers: &mut HeaderMap) {
    let fixed = HeaderValue::from_static;
    headers.insert(header::CONTENT_TYPE, fixed("application/json"));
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
