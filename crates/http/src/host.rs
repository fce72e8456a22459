//! Which host a request is for. A page in a browser may have its name point to 127.0.0.1 (DNS rebinding) and then read what is served
//! there; its requests still carry its own name. So a listener on loopback serves only `localhost`, addresses and the configured host
//! names, and the console admits anonymous visitors by the same header.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

/// Headers that proxies add, beside `X-Forwarded-*`.
const FORWARDING: [&str; 7] =
    ["forwarded", "via", "x-real-ip", "x-client-ip", "true-client-ip", "cf-connecting-ip", "x-envoy-external-address"];

/// How a request reached the console.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    /// From this machine or through a port-forward.
    Local,
    /// By one of the configured host names.
    ListedHost,
    /// In any other way: never anonymous.
    Remote,
}

impl Route {
    pub fn of(headers: &HeaderMap, peer: IpAddr, listens_on_loopback: bool, hosts: &[String]) -> Route {
        let name = host_name(headers);
        let is_local = if listens_on_loopback {
            name.is_none_or(cannot_be_rebound)
        } else {
            peer.is_loopback() && name.is_some_and(is_loopback) && !is_forwarded(headers)
        };
        match name {
            _ if is_local => Route::Local,
            Some(name) if is_listed(name, hosts) => Route::ListedHost,
            _ => Route::Remote,
        }
    }

    /// For a request from a trusted proxy, which the browser sent to `host`. The Host header must be safe too: a rebound page can
    /// set `X-Forwarded-Host`, and a proxy may pass that on.
    pub fn through_proxy(headers: &HeaderMap, host: Option<&str>, hosts: &[String]) -> Route {
        let is_safe = host_name(headers).is_none_or(|name| cannot_be_rebound(name) || is_listed(name, hosts));
        if is_safe && host.is_some_and(|host| is_listed(without_port(host), hosts)) {
            Route::ListedHost
        } else {
            Route::Remote
        }
    }
}

/// Refuses requests to a loopback listener that were meant for another host.
pub(crate) async fn only_loopback(State(hosts): State<Arc<[String]>>, request: Request, next: Next) -> Response {
    if host_name(request.headers()).is_some_and(|name| !cannot_be_rebound(name) && !is_listed(name, &hosts)) {
        let text = "this loopback listener serves only localhost, IP addresses and the names in hanzo.console.hosts\n";
        return (StatusCode::MISDIRECTED_REQUEST, text).into_response();
    }
    next.run(request).await
}

fn host_name(headers: &HeaderMap) -> Option<&str> {
    headers.get(header::HOST).map(|host| without_port(host.to_str().unwrap_or_default()))
}

/// The name in `name`, `name:port` or `[IPv6 address]:port`.
pub fn without_port(host: &str) -> &str {
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => host.split(':').next(),
    };
    name.unwrap_or_default().trim_end_matches('.')
}

fn cannot_be_rebound(name: &str) -> bool {
    name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok()
}

fn is_loopback(name: &str) -> bool {
    name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

fn is_listed(name: &str, hosts: &[String]) -> bool {
    hosts.iter().any(|host| host.eq_ignore_ascii_case(name))
}

fn is_forwarded(headers: &HeaderMap) -> bool {
    headers.keys().any(|name| name.as_str().starts_with("x-forwarded") || FORWARDING.contains(&name.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_and_localhost_are_this_machine() {
        for host in ["localhost", "LOCALHOST:8080", "localhost.:1", "127.0.0.1:8080", "[::1]:8080", "[::1]", "10.0.0.1"]
        {
            assert!(cannot_be_rebound(without_port(host)), "{host}");
        }
        for host in ["evil.example", "localhost.evil.example:8080", "127.0.0.1.evil.example", "", ":8080", "[evil]"] {
            assert!(!cannot_be_rebound(without_port(host)), "{host}");
        }
    }
}
