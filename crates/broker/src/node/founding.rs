//! Keeps a copy of a single node's configuration from founding a second cluster, as raising `replicas` of a StatefulSet would.
//!
//! It applies only to an empty data directory whose configuration lists this node as the sole voter. An address that does not resolve or
//! refuses connections is no obstacle: a pod's own name may appear in DNS after its start.

use std::time::Duration;

use stream_config::{SecurityProtocol, ServerConfig, Voter};
use stream_host::Host;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::storage::data_dir;

/// For name resolution and the TCP handshake together.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// A port proxy whose backend is this node, which does not listen yet, closes the connection within this time.
const PROXY_CLOSE_MAX: Duration = Duration::from_secs(2);
/// ApiVersions version 0 without a client id, with its size.
const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 0, 0xff, 0xff];

/// Refuses a voter that names another pod of this pod's StatefulSet. Uses no network.
pub(super) fn check_name(host: &dyn Host, config: &ServerConfig) -> Result<(), String> {
    // Kafka's dynamic quorum names the sole voter by this key instead.
    let bootstrap = config.static_config().remove("controller.quorum.bootstrap.servers");
    let listed = listed_voter(config).map(|voter| voter.endpoint.to_string());
    let Some(address) = listed.or(bootstrap).filter(|_| would_found(host, config)) else { return Ok(()) };
    let own_name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if is_sibling(&own_name, &address) {
        return Err(refusal(&format!("{address} names another pod than this one, {own_name}")));
    }
    Ok(())
}

/// Also refuses a voter whose address is served. Must run before this node binds its listeners.
pub(super) async fn check(host: &dyn Host, config: &ServerConfig) -> Result<(), String> {
    check_name(host, config)?;
    match listed_voter(config).filter(|_| would_found(host, config)) {
        Some(voter) if is_served(config, voter).await => {
            Err(refusal(&format!("{voter} is the address of another process")))
        }
        _ => Ok(()),
    }
}

fn would_found(host: &dyn Host, config: &ServerConfig) -> bool {
    config.is_sole_voter() && !config.is_ephemeral && data_dir::is_new(host, config)
}

/// An inferred voter is left out: its port is a placeholder, which unrelated brokers on one machine share.
fn listed_voter(config: &ServerConfig) -> Option<&Voter> {
    config.quorum_voters.first().filter(|_| config.source_of("controller.quorum.voters").is_explicit())
}

fn refusal(finding: &str) -> String {
    format!(
        "the sole voter {finding}, so this empty data directory would become a second cluster; to join the first, give this node \
         its own node.id, list all nodes in controller.quorum.voters and set hanzo.cluster.id (on Kubernetes: overlays/grow-to-three, or \
         replicaCount and clusterId of the Helm chart); for a separate cluster, list this node's own address"
    )
}

async fn is_served(config: &ServerConfig, voter: &Voter) -> bool {
    let connect = TcpStream::connect((voter.endpoint.host.as_str(), voter.endpoint.port));
    let Ok(Ok(mut stream)) = timeout(CONNECT_MAX, connect).await else { return false };
    let protocol = config.controller_listeners.first().map(|listener| listener.protocol);
    // A TLS listener would close the connection on a plain request, like a proxy.
    let is_tls = matches!(protocol, Some(SecurityProtocol::Ssl | SecurityProtocol::SaslSsl));
    if !is_tls && stream.write_all(&API_VERSIONS).await.is_err() {
        return false;
    }
    let is_closed = matches!(timeout(PROXY_CLOSE_MAX, stream.read_u8()).await, Ok(Err(_)));
    !is_closed
}

/// Whether both hosts are `NAME-ORDINAL`, with the same name and different ordinals.
fn is_sibling(own: &str, other: &str) -> bool {
    let pod = |host: &str| {
        let (name, ordinal) = host.split(['.', ':']).next()?.rsplit_once('-')?;
        Some((name.to_ascii_lowercase(), ordinal.parse::<u32>().ok()?))
    };
    pod(own).zip(pod(other)).is_some_and(|(own, other)| own.0 == other.0 && own.1 != other.1)
}

#[cfg(test)]
mod tests {
    use super::is_sibling;

    #[test]
    fn siblings_differ_only_in_their_ordinal() {
        assert!(is_sibling("insights-kafka-1", "insights-kafka-0.insights-kafka.hanzo.svc"));
        assert!(is_sibling("kafka-10.kafka.svc", "KAFKA-1:9094"));
        for other in ["kafka-1.kafka.svc", "kafka", "other-0", "kafka-a", "localhost", "10.0.0.1", "::1"] {
            assert!(!is_sibling("kafka-1", other), "{other}");
        }
    }
}
