//! Which HTTP callers need no login: never more than a Kafka listener of this node admits without one.

use std::net::IpAddr;

use stream_config::{ClientAuth, Listener, ServerConfig};
use stream_http::Arrival;
use stream_metadata::SecurityProtocol;

use crate::net::BoundListener;

/// Where a caller without credentials is `User:ANONYMOUS`.
#[derive(Debug)]
pub(super) struct AnonymousAccess {
    on_loopback: bool,
    /// Whether the HTTP listener itself is bound to loopback. If not, a loopback peer may be a sidecar that relays remote callers.
    is_private: bool,
    /// The bound addresses of the Kafka listeners that count for remote callers.
    open_ips: Vec<IpAddr>,
}

impl AnonymousAccess {
    pub(super) fn new(config: &ServerConfig, is_private: bool, bound: &[BoundListener]) -> AnonymousAccess {
        let listeners = if config.listeners.is_empty() { &config.controller_listeners } else { &config.listeners };
        if listeners.iter().any(|listener| listener.protocol.speaks_sasl()) {
            let on_loopback = listeners.iter().any(|listener| listener.protocol == SecurityProtocol::Plaintext);
            return AnonymousAccess { on_loopback, is_private, open_ips: Vec::new() };
        }
        let is_open = |listener: &Listener| {
            !config.tls.iter().any(|tls| tls.listener == listener.name && tls.client_auth == ClientAuth::Required)
        };
        // Beside a listener that requires certificates, an open inter-broker listener relies on a firewall, and its anonymous
        // principal is usually a super user.
        let all_open = listeners.iter().all(is_open);
        let mut open_ips = Vec::new();
        for listener in &config.listeners {
            if is_open(listener) && (all_open || listener.name != config.inter_broker_listener_name) {
                open_ips
                    .extend(bound.iter().filter(|bound| bound.name() == listener.name).flat_map(BoundListener::ips));
            }
        }
        AnonymousAccess { on_loopback: listeners.iter().any(is_open), is_private, open_ips }
    }

    /// Whether `peer` needs no login.
    pub(super) fn admits(&self, peer: IpAddr, arrival: Arrival) -> bool {
        if self.is_private || arrival.is_direct_loopback {
            return self.on_loopback;
        }
        // `::` also accepts IPv4, but `0.0.0.0` accepts no IPv6.
        let accepts =
            |ip: &IpAddr| Some(*ip) == arrival.local_ip || (ip.is_unspecified() && (ip.is_ipv6() || peer.is_ipv4()));
        self.open_ips.iter().any(accepts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_caller_needs_an_open_listener_on_the_address_it_connected_to() {
        for (bound, peer, local, expected) in [
            ("127.0.0.1", "192.0.2.9", "192.0.2.1", false),
            ("192.0.2.1", "192.0.2.9", "192.0.2.1", true),
            ("198.51.100.1", "192.0.2.9", "192.0.2.1", false),
            ("0.0.0.0", "192.0.2.9", "192.0.2.1", true),
            ("::", "192.0.2.9", "192.0.2.1", true),
            ("0.0.0.0", "2001:db8::9", "2001:db8::1", false),
        ] {
            let access =
                AnonymousAccess { on_loopback: true, is_private: false, open_ips: vec![bound.parse().unwrap()] };
            let arrival = Arrival { local_ip: local.parse().ok(), is_direct_loopback: false };
            assert_eq!(access.admits(peer.parse().unwrap(), arrival), expected, "{bound} {peer}");
        }
    }
}
