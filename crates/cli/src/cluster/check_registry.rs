//! The item `registry` of `cluster check`: whether this client can use the schema registry.
//!
//! Each address is tested alone. A client takes the first that responds, which hides a closed port until it is needed.

use std::cmp::Reverse;
use std::net::IpAddr;

use futures_util::future::join_all;
use stream_admin::checklist::Verdict;
use stream_client::{Broker, Client, ClientError, ConfigResource, DescribedCluster, Registry, RegistryError};

use crate::catalog::listener_urls;
use crate::connection::ConnectionArguments;
use crate::error::{CliError, short_reason};
use crate::registry;

const LISTENER_KEY: &str = "hanzo.registry.listener";
const CORRECT_ADDRESS: &str = "correct schema.registry.url, or that broker's hanzo.registry.listener";

/// The worst first, and never none.
pub(super) async fn verdicts(
    client: &Client,
    cluster: &DescribedCluster,
    connection: &ConnectionArguments,
) -> Vec<Verdict> {
    let named = match registry::named_urls(connection) {
        Ok(named) => named,
        Err(error) => return vec![Verdict::unknown(error.to_string())],
    };

    // A named address may be a load balancer's, behind which the brokers' own ports are closed on purpose.
    let cluster_id = cluster.cluster_id.as_str();
    let results = if named.is_empty() {
        join_all(cluster.brokers.iter().map(|broker| check_broker(client, broker, cluster_id, connection))).await
    } else {
        join_all(named.iter().map(|url| check_named(url, cluster_id, connection))).await
    };

    let mut reached = Vec::new();
    let mut found = Vec::new();
    for result in results {
        match result {
            Ok(address) => reached.extend(address),
            Err(verdict) => found.push(verdict),
        }
    }

    found.sort_by_key(|verdict| Reverse(verdict.state));
    found.dedup();
    if !found.is_empty() {
        return found;
    }
    if reached.is_empty() {
        return vec![Verdict::ok("no schema registry is named, and no broker serves one to other machines")];
    }
    vec![Verdict::ok(format!("this client can connect to {}", reached.join(", ")))]
}

/// The address, if it serves this client.
async fn check_named(url: &str, cluster_id: &str, connection: &ConnectionArguments) -> Result<Option<String>, Verdict> {
    let registry = registry::of_connection(Some(url), connection).map_err(|error| unusable(&error))?;

    // Another vendor's registry may report no id.
    let reported = registry.cluster_id().await.map_err(|error| failure(&registry, &error))?;
    if let Some(other) = reported.filter(|id| id != cluster_id) {
        return Err(Verdict::warning(format!("{} belongs to cluster {other}", registry.address()), CORRECT_ADDRESS));
    }

    // The id needs no login. The list of subjects needs one, but no ACL.
    registry.subjects().await.map_err(|error| failure(&registry, &error))?;
    Ok(Some(registry.address()))
}

/// The address of the broker's registry, if it has one for this client. The login is not tested: these client
/// properties were not written for a registry.
async fn check_broker(
    client: &Client,
    broker: &Broker,
    cluster_id: &str,
    connection: &ConnectionArguments,
) -> Result<Option<String>, Verdict> {
    // Other items fail for a broker that is unreachable, and for a missing permission.
    let entries = client.describe_configs(&ConfigResource::broker(broker.id), false).await.map_err(|error| {
        Verdict::note(format!("could not find the registry of broker {}: {}", broker.id, short_reason(&error)))
    })?;
    let listener = entries.into_iter().find(|entry| entry.name == LISTENER_KEY).and_then(|entry| entry.value);
    let Some(urls) = client_urls(&listener.unwrap_or_default(), &broker.host) else { return Ok(None) };

    let mut registry = registry::of_connection(Some(&urls), connection).map_err(|error| unusable(&error))?;
    let mut reported = registry.cluster_id().await;
    if matches!(reported, Err(RegistryError::Readable { .. })) {
        // Credentials are not sent without TLS, and the id needs none.
        registry = registry::registry(Some(&urls), None, connection.timeout).map_err(|error| unusable(&error))?;
        reported = registry.cluster_id().await;
    }

    if reported.map_err(|error| failure(&registry, &error))?.as_deref() != Some(cluster_id) {
        let message = format!("{} is not the schema registry of broker {}", registry.address(), broker.id);
        return Err(Verdict::warning(message, CORRECT_ADDRESS));
    }
    Ok(Some(registry.address()))
}

/// Where clients of a broker find its listener, separated by commas. `None` if it is off, or only for its own machine.
fn client_urls(listener: &str, advertised: &str) -> Option<String> {
    let (start, _) = listener.trim().rsplit_once(':')?;
    let host = start.rsplit('/').next()?.trim_matches(['[', ']']);
    if is_loopback(host) && !is_loopback(advertised) {
        return None;
    }

    // A wildcard's second address is this machine, whose own broker would respond in place of a closed port.
    let mut urls = listener_urls(listener, advertised);
    if host.is_empty() || host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified()) {
        urls.truncate(1);
    }
    urls.dedup();
    Some(urls.join(","))
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

fn unusable(error: &CliError) -> Verdict {
    Verdict::unknown(error.to_string())
}

fn failure(registry: &Registry, error: &RegistryError) -> Verdict {
    let remedy = match error {
        RegistryError::Connection(ClientError::Tls { .. }) => {
            "give the registry a certificate for that address, of a CA that the client trusts"
        }
        RegistryError::Connection(_) => "open that port to clients, and check hanzo.registry.listener on that host",
        RegistryError::Readable { .. } => "use https in hanzo.registry.listener and in schema.registry.url",
        RegistryError::Refused { .. } => "check the client's login for the registry, and read that broker's log",
        _ => CORRECT_ADDRESS,
    };
    Verdict::warning(format!("schema registry {}: {error}", registry.address()), remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_is_tested_where_the_brokers_clients_find_it() {
        assert_eq!(client_urls("https://:8081", "b0").as_deref(), Some("https://b0:8081"));
        assert_eq!(client_urls("[::]:8081", "b0").as_deref(), Some("http://b0:8081"));
        assert_eq!(client_urls("inner:2", "b0").as_deref(), Some("http://b0:2,http://inner:2"));
        assert_eq!(client_urls("localhost:8081", "localhost").as_deref(), Some("http://localhost:8081"));
        assert_eq!(client_urls("localhost:8081", "b0"), None);
        assert_eq!(client_urls("", "b0"), None);
    }
}
