//! Finds the schema registry that belongs to the cluster.
//!
//! Brokers report `hanzo.registry.listener` in DescribeConfigs, and a registry reports its cluster's id. A cluster without a registry of
//! its own, such as Apache Kafka, gets the default address: a separate registry may store its schemas in any cluster.

use std::net::IpAddr;

use stream_client::{Client, ConfigResource, DescribedCluster, Registry};
use stream_types::ErrorCode;

use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::registry;

const LISTENER_KEY: &str = "hanzo.registry.listener";
/// Brokers whose registries are tried: behind a firewall each attempt lasts until the timeout.
const BROKERS_MAX: usize = 3;

enum Discovered {
    Own(Box<Registry>),
    /// The user may not read the brokers' configuration.
    Denied,
    /// No broker reports a registry.
    Nothing,
}

/// The registry that the user names, else the cluster's own, else the default one. With `needs_own`, another cluster's is refused.
pub(crate) async fn find(
    client: &Client,
    named: Option<&str>,
    connection: &ConnectionArguments,
    needs_own: bool,
) -> Result<Registry, CliError> {
    let (configured, is_named) = (registry::of_connection(named, connection)?, registry::is_named(named, connection)?);
    if is_named && !needs_own {
        return Ok(configured);
    }
    let cluster = client.describe_cluster().await.tried(|| "finding the cluster's schema registry".to_owned())?;
    if !is_named {
        match discover(client, &cluster, connection).await? {
            Discovered::Own(own) => return Ok(*own),
            Discovered::Denied => eprintln!(
                "hanzo-stream: warning: finding the cluster's schema registry needs DescribeConfigs on the cluster; \
                 using the default address, --registry URL names another"
            ),
            Discovered::Nothing => {}
        }
    }
    if needs_own && let Some(id) = cluster_id(&configured).await?.filter(|id| *id != cluster.cluster_id) {
        return Err(foreign(&configured, Some(id), &cluster));
    }
    Ok(configured)
}

/// The cluster's own registry, and never the default one.
pub(crate) async fn find_own(client: &Client, connection: &ConnectionArguments) -> Result<Registry, CliError> {
    let tried = || "finding the cluster's schema registry".to_owned();
    let reason = match discover(client, &client.describe_cluster().await.tried(tried)?, connection).await? {
        Discovered::Own(own) => return Ok(*own),
        Discovered::Denied => "that needs DescribeConfigs on the cluster",
        Discovered::Nothing => "its brokers have none",
    };
    let advice = "name one with --registry URL, or with schema.registry.url in the client properties";
    Err(CliError::refused(tried(), format!("{reason}; {advice}")))
}

async fn discover(
    client: &Client,
    cluster: &DescribedCluster,
    connection: &ConnectionArguments,
) -> Result<Discovered, CliError> {
    let (mut tried, mut attempts, mut first_error) = (Vec::new(), 0, None);
    for broker in &cluster.brokers {
        let listener = match client.describe_configs(&ConfigResource::broker(broker.id), false).await {
            Ok(entries) => match entries.into_iter().find(|entry| entry.name == LISTENER_KEY) {
                Some(entry) => entry.value.unwrap_or_default(),
                None => return Ok(Discovered::Nothing),
            },
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => return Ok(Discovered::Denied),
            Err(error) => {
                let tried = format!("finding the schema registry of broker {}", broker.id);
                first_error.get_or_insert(CliError::Cluster { tried, error: Box::new(error) });
                continue;
            }
        };
        for url in urls(&listener, &broker.host) {
            if tried.contains(&url) {
                continue;
            }
            let candidate = registry::of_connection(Some(&url), connection)?;
            let error = match cluster_id(&candidate).await {
                Ok(Some(id)) if id == cluster.cluster_id => return Ok(Discovered::Own(Box::new(candidate))),
                Ok(id) => foreign(&candidate, id, cluster),
                Err(error) => error,
            };
            first_error.get_or_insert(error);
            tried.push(url);
        }
        attempts += usize::from(!listener.is_empty());
        if attempts == BROKERS_MAX {
            break;
        }
    }
    first_error.map_or(Ok(Discovered::Nothing), Err)
}

/// Where a listener may be reached: at the broker's advertised host, or at its own. A wildcard may be port-forwarded to this machine.
pub(crate) fn urls(listener: &str, advertised: &str) -> Vec<String> {
    let (scheme, address) = listener.trim().split_once("://").unwrap_or(("http", listener.trim()));
    let Some((host, port)) = address.rsplit_once(':') else { return Vec::new() };
    let host = host.trim_matches(['[', ']']);
    let is_wildcard = host.is_empty() || host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified());
    let url = |host: &str| match host.contains(':') {
        true => format!("{scheme}://[{host}]:{port}"),
        false => format!("{scheme}://{host}:{port}"),
    };
    vec![url(advertised), url(if is_wildcard { "localhost" } else { host })]
}

pub(super) async fn cluster_id(registry: &Registry) -> Result<Option<String>, CliError> {
    registry.cluster_id().await.tried(|| format!("reaching the schema registry {}", registry.address()))
}

fn foreign(registry: &Registry, id: Option<String>, cluster: &DescribedCluster) -> CliError {
    let owner = id.map_or_else(|| "it reports no cluster id".to_owned(), |id| format!("it belongs to cluster {id}"));
    let reason = format!(
        "{owner}, and the brokers of cluster {} validate with their own registry only; --registry URL names another",
        cluster.cluster_id
    );
    CliError::refused(format!("using the schema registry {}", registry.address()), reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_is_tried_at_the_advertised_host_first() {
        assert_eq!(urls(":8081", "b0"), ["http://b0:8081", "http://localhost:8081"]);
        assert_eq!(urls("https://[::]:1", "::1"), ["https://[::1]:1", "https://localhost:1"]);
        assert_eq!(urls("inner:2", "b0"), ["http://b0:2", "http://inner:2"]);
        assert!(urls("", "b0").is_empty());
    }
}
