//! Where a request comes from, after trusted proxies and the path prefix are taken into account.

use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, header};
use stream_http::{Caller, Credentials, Forwarded, Peer, Route, credentials, without_port};

use super::address::Address;
use super::auth::{Settings, Visitor};
use super::{login, prefix};

/// A request without its body.
pub(super) struct Inbound {
    pub(super) method: Method,
    pub(super) headers: HeaderMap,
    /// Without the path prefix.
    pub(super) address: Address,
    /// Behind a trusted proxy, the proxy's client.
    pub(super) peer: Peer,
    route: Route,
    /// As in the browser's address bar, with the port.
    host: Option<String>,
}

impl Inbound {
    /// # Errors
    /// A trusted proxy sent a malformed header.
    pub(super) fn new(
        mut peer: Peer,
        head: Parts,
        settings: &Settings,
        listens_on_loopback: bool,
    ) -> Result<Inbound, &'static str> {
        let Parts { method, uri, headers, .. } = head;
        let mut host = headers.get(header::HOST).map(|host| host.to_str().unwrap_or_default().to_owned());
        let route = match Forwarded::of(peer.address.ip(), &headers, &settings.trusted_proxies)? {
            None => Route::of(&headers, peer.address.ip(), listens_on_loopback, &settings.hosts),
            Some(forwarded) => {
                peer.address = forwarded.client.unwrap_or(peer.address);
                peer.encrypted = forwarded.encrypted.unwrap_or(peer.encrypted);
                // The proxy's certificate says nothing about its client.
                peer.certificate = None;
                host = forwarded.host.or(host);
                Route::through_proxy(&headers, host.as_deref(), &settings.hosts)
            }
        };
        let address = Address::parse(prefix::strip(&settings.path_prefix, uri.path()), uri.query().unwrap_or_default());
        Ok(Inbound { method, headers, address, peer, route, host })
    }

    pub(super) fn caller(&self, credentials: Option<Credentials>) -> Caller {
        let Peer { address, encrypted, certificate, .. } = self.peer.clone();
        Caller { peer: address, encrypted, certificate, credentials }
    }

    /// With its session cookie and its credentials.
    pub(super) fn visitor(&self, settings: &Settings) -> Visitor {
        Visitor {
            caller: self.caller(credentials(&self.headers)),
            session: login::session_of(&self.headers, &settings.cookie_name),
            route: self.route,
            host: self.host.as_deref().map(|host| without_port(host).to_owned()),
        }
    }

    /// Without anything that could admit it.
    pub(super) fn stranger(&self, settings: &Settings) -> Visitor {
        let caller = Caller { certificate: None, ..self.caller(None) };
        Visitor { caller, session: None, route: Route::Remote, ..self.visitor(settings) }
    }

    /// Whether a page of another site loads it, without the user following a link.
    pub(super) fn is_embedded(&self) -> bool {
        matches!(self.header("sec-fetch-site"), Some("cross-site" | "same-site"))
            && self.header("sec-fetch-mode") != Some("navigate")
    }

    /// Browsers name the site that a form is from; other programs send neither header.
    pub(super) fn is_same_origin(&self) -> bool {
        self.header("sec-fetch-site").is_none_or(|site| matches!(site, "same-origin" | "none"))
            && self
                .header("origin")
                .is_none_or(|origin| is_origin_of(origin, self.host.as_deref(), self.peer.encrypted))
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap_or_default())
    }
}

/// An unencrypted request may be from an https page, through a proxy that is not listed as trusted.
fn is_origin_of(origin: &str, host: Option<&str>, encrypted: bool) -> bool {
    let (authority, default_port) = match origin.split_once("://") {
        Some(("https", authority)) => (authority, ":443"),
        Some(("http", authority)) if !encrypted => (authority, ":80"),
        _ => return false,
    };
    host.is_some_and(|host| host.strip_suffix(default_port).unwrap_or(host).eq_ignore_ascii_case(authority))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_matches_by_scheme_host_and_port() {
        assert!(is_origin_of("https://ops.example", Some("Ops.example:443"), true));
        assert!(is_origin_of("https://ops.example:8443", Some("ops.example:8443"), false));
        assert!(is_origin_of("http://localhost:8080", Some("localhost:8080"), false));
        for origin in ["http://ops.example", "https://ops.example:8443", "https://other.example", "null", ""] {
            assert!(!is_origin_of(origin, Some("ops.example"), true), "{origin}");
        }
    }
}
