//! Checks that this broker could follow every other one at its advertised inter-broker address.
//!
//! Each check opens a new connection: an open one hides an expired certificate, a changed password and a connection limit.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_client::{Connection, Finding};
use stream_metadata::MetadataImage;
use stream_types::{ErrorCode, Monotonic, NodeId};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::broker::Broker;
use crate::broker_links::address_of;
use crate::peers::MessageKind;

/// The longest wait for another broker.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// When the last round of checks ended, and its findings. Concurrent requests share a round, so clients cannot multiply connections.
static LAST_ROUND: Mutex<Option<(Monotonic, Vec<Finding>)>> = Mutex::const_new(None);

/// One finding for each unfenced broker that cannot be followed within `wait`. Nothing is checked if that is zero.
pub(crate) async fn findings(broker: &Arc<Broker>, wait: Duration) -> Vec<Finding> {
    if wait.is_zero() {
        return Vec::new();
    }
    let requested = broker.clock.monotonic();
    let mut last_round = LAST_ROUND.lock().await;
    if let Some((ended, findings)) = &*last_round
        && *ended > requested
    {
        return findings.clone();
    }
    let (image, wait) = (broker.image(), wait.min(WAIT_MAX));
    let mut checks = JoinSet::new();
    for other in image.unfenced_brokers().map(|other| other.id).filter(|other| *other != broker.node_id()) {
        let (broker, image) = (Arc::clone(broker), Arc::clone(&image));
        checks.spawn(async move {
            let checked = timeout(wait, check(&broker, &image, other)).await;
            let reason = checked.unwrap_or_else(|_| Err("it does not respond".to_owned())).err()?;
            Some(finding(&broker, &image, other, &reason))
        });
    }
    let mut findings: Vec<Finding> = checks.join_all().await.into_iter().flatten().collect();
    findings.sort_by(|a, b| a.name.cmp(&b.name));
    *last_round = Some((broker.clock.monotonic(), findings.clone()));
    findings
}

/// Opens a new connection to the inter-broker listener of `other`.
pub(crate) async fn connect(broker: &Broker, image: &MetadataImage, other: NodeId) -> Result<Connection, String> {
    let address = address(broker, image, other).ok_or("it advertises no such listener")?;
    let security = &broker.config.cluster.broker_security;
    Connection::open(&address, "hanzo-stream-broker", security, WAIT_MAX).await.map_err(|error| error.to_string())
}

fn address(broker: &Broker, image: &MetadataImage, other: NodeId) -> Option<String> {
    address_of(image, other, &broker.config.inter_broker_listener_name).ok()
}

async fn check(broker: &Broker, image: &MetadataImage, other: NodeId) -> Result<(), String> {
    let connection = connect(broker, image, other).await?;
    if !connection.is_node(image.cluster_id(), other.get(), WAIT_MAX).await.map_err(|error| error.to_string())? {
        return Err("another node responds there".to_owned());
    }
    // A broker's listener checks ClusterAction, and then rejects this kind as invalid.
    let response =
        connection.node_message(broker.node_id().get(), MessageKind::Status as i8, Bytes::new(), WAIT_MAX).await;
    let Err(error) = response else { return Err("that is its controller listener".to_owned()) };
    match error.code() {
        Some(ErrorCode::InvalidRequest) => Ok(()),
        Some(ErrorCode::NotLeaderOrFollower) => Err("that is its controller listener".to_owned()),
        Some(ErrorCode::ClusterAuthorizationFailed) => Err("the inter-broker user lacks ClusterAction".to_owned()),
        _ => Err(error.to_string()),
    }
}

fn finding(broker: &Broker, image: &MetadataImage, other: NodeId, reason: &str) -> Finding {
    let (own, listener) = (broker.node_id(), &broker.config.inter_broker_listener_name);
    let at =
        address(broker, image, other).map_or_else(|| listener.clone(), |address| format!("{listener}://{address}"));
    let message = format!(
        "broker {own} cannot replicate from broker {other} at {at}: {reason}; check advertised.listeners of broker {other}, and the \
         listener's TLS, SASL and connection limits"
    );
    let mut followed = Vec::new();
    for topic in image.topics().iter() {
        for (index, partition) in &topic.partitions {
            if partition.leader == Some(other) && partition.replicas.contains(&own) {
                followed.push(format!("{}-{index}", topic.name));
            }
        }
    }
    Finding::problem(Finding::INTER_BROKER_CONNECTION, other.to_string(), message).with_partitions(followed)
}
