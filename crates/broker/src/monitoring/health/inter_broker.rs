//! Checks that this broker could follow every other one at its advertised inter-broker address.
//!
//! Each check opens a new connection: an open one hides an expired certificate, a changed password and a connection limit.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_client::{ClientError, Finding};
use stream_metadata::MetadataImage;
use stream_rpc::{Call, CallError, Peer, address_of};
use stream_types::{ErrorCode, NodeId, ProblemKind};
use stream_wire::node_message::MessageKind;
use tokio::task::JoinSet;

use crate::broker::Broker;

const LACKS_ACL: &str = "the inter-broker user lacks ClusterAction";
const IS_SILENT: &str = "it does not respond";

/// The longest wait for another broker.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// How long a failed check counts in the metric.
const RECENT: Duration = Duration::from_secs(60);

/// One finding for each unfenced broker that cannot be followed within `wait`. Nothing is checked if that is zero.
pub(crate) async fn findings(broker: &Arc<Broker>, wait: Duration) -> Vec<Finding> {
    if wait.is_zero() {
        return Vec::new();
    }
    let requested = broker.clock.monotonic();
    let mut last_round = broker.inter_broker_checks.lock().await;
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
            let reason = match broker.router.probe(other, wait, &Check).await {
                Ok(reason) => reason?.to_owned(),
                Err(_) if address(&broker, &image, other).is_none() => "it advertises no such listener".to_owned(),
                Err(CallError::TimedOut) => IS_SILENT.to_owned(),
                Err(CallError::Unreachable(ClientError::WrongNode { .. })) => "another node responds there".to_owned(),
                Err(error) => error.to_string(),
            };
            Some(finding(&broker, &image, other, &reason))
        });
    }
    let mut findings: Vec<Finding> = checks.join_all().await.into_iter().flatten().collect();
    findings.sort_by(|a, b| a.name.cmp(&b.name));
    *last_round = Some((broker.clock.monotonic(), findings.clone()));
    findings
}

/// The findings of the last check, if that is recent. A scrape opens no connections.
pub(super) fn recent_findings(broker: &Broker) -> Vec<Finding> {
    let Ok(last_round) = broker.inter_broker_checks.try_lock() else { return Vec::new() };
    let recent = last_round.as_ref().filter(|(ended, _)| broker.clock.monotonic().since(*ended) < RECENT);
    recent.map(|(_, findings)| findings.clone()).unwrap_or_default()
}

fn address(broker: &Broker, image: &MetadataImage, other: NodeId) -> Option<String> {
    address_of(image, other, &broker.config.inter_broker_listener_name).ok()
}

/// Whether the other end serves this broker. The response is the reason why not.
struct Check;

impl Call for Check {
    type Response = Option<&'static str>;

    async fn send(&self, peer: Peer<'_>) -> Result<Self::Response, CallError> {
        // A broker's listener checks ClusterAction, and then rejects this kind as unknown.
        match peer.node_message(MessageKind::QuorumStatus, Bytes::new()).await {
            Err(CallError::Unsupported) => Ok(None),
            Ok(_) | Err(CallError::Rejected(ErrorCode::NotLeaderOrFollower, _)) => {
                Ok(Some("that is its controller listener"))
            }
            Err(CallError::Rejected(ErrorCode::ClusterAuthorizationFailed, _)) => Ok(Some(LACKS_ACL)),
            Err(error) => Err(error),
        }
    }
}

fn finding(broker: &Broker, image: &MetadataImage, other: NodeId, reason: &str) -> Finding {
    let (own, listener) = (broker.node_id(), &broker.config.inter_broker_listener_name);
    let at =
        address(broker, image, other).map_or_else(|| listener.clone(), |address| format!("{listener}://{address}"));
    let advice = match reason {
        LACKS_ACL => format!(
            "the audit log of broker {other} has its name; if that is ANONYMOUS or should be a super user, check \
             ssl.client.auth and super.users there; otherwise grant it with: hanzo-stream acls add --principal \
             User:NAME --cluster --operation ClusterAction"
        ),
        IS_SILENT => format!(
            "check the network between them, and advertised.listeners of broker {other}; acks=all waits until the follower \
             leaves the ISR (replica.lag.time.max.ms)"
        ),
        _ => {
            format!("check advertised.listeners of broker {other}, and the listener's TLS, SASL and connection limits")
        }
    };
    let message = format!("broker {own} cannot replicate from broker {other} at {at}: {reason}; {advice}");
    let mut followed = Vec::new();
    for topic in image.topics().iter() {
        for (index, partition) in &topic.partitions {
            if partition.leader == Some(other) && partition.replicas.contains(&own) {
                followed.push(format!("{}-{index}", topic.name));
            }
        }
    }
    Finding::new(ProblemKind::InterBrokerConnection, other.to_string(), message).with_partitions(followed)
}
