//! Which addresses a Kafka listener binds. As in Apache Kafka, one on `0.0.0.0` takes IPv6 too. But a firewall may cover only IPv4, so it
//! does that only if clients are sent to an IPv6 address.

use std::net::IpAddr;
use std::time::Duration;

use stream_config::{BindAddress, Endpoint, Listener, ServerConfig};
use tokio::net::lookup_host;
use tokio::time::timeout;

/// An unreachable name server must not hold up the start for long.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn of(config: &ServerConfig, listener: &Listener) -> Vec<BindAddress> {
    let endpoint = &listener.endpoint;
    if endpoint.host == "0.0.0.0"
        && let Some(host) = advertised_host(config, listener)
        && has_ipv6_address(host).await
    {
        tracing::info!("listener {} also accepts IPv6, because {host} has an IPv6 address", listener.name);
        return Endpoint { host: String::new(), port: endpoint.port }.bind_addresses();
    }
    endpoint.bind_addresses()
}

/// Nodes find a controller listener by its voter's entry.
fn advertised_host<'a>(config: &'a ServerConfig, listener: &Listener) -> Option<&'a str> {
    let endpoint = match config.advertised_listeners.iter().find(|advertised| advertised.name == listener.name) {
        Some(advertised) => &advertised.endpoint,
        None if config.controller_listeners.contains(listener) => {
            &config.quorum_voters.iter().find(|voter| voter.node_id == config.node_id)?.endpoint
        }
        None => return None,
    };
    Some(endpoint.host.as_str())
}

async fn has_ipv6_address(host: &str) -> bool {
    match timeout(LOOKUP_TIMEOUT, lookup_host((host, 0))).await {
        Ok(Ok(mut addresses)) => addresses.any(|address| is_usable_ipv6(address.ip())),
        _ => false,
    }
}

/// A machine's own name often resolves to its link-local addresses, which no client is given.
fn is_usable_ipv6(address: IpAddr) -> bool {
    matches!(address.to_canonical(), IpAddr::V6(address) if !address.is_unicast_link_local())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_an_address_that_clients_can_use_counts() {
        for host in ["::1", "2001:db8::7", "fd00::7"] {
            assert!(has_ipv6_address(host).await, "{host}");
        }
        for host in ["127.0.0.1", "fe80::1", "::ffff:192.0.2.7"] {
            assert!(!has_ipv6_address(host).await, "{host}");
        }
    }
}
