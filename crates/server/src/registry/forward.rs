//! Passing a request on to the leader of `_schemas`, on the connection that brokers have among each other.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_schema::registry::{RegistryError, Request};
use stream_types::{ErrorCode, NodeId};
use stream_wire::node_message::NodeMessageRequest;

use super::{Answered, Reply, change};
use crate::broker::Broker;
use crate::broker_links::Traffic;
use crate::peers::MessageKind;

/// How often a leader is looked for, and the pause in between: an election takes a moment.
const TRIES: usize = 20;
const PAUSE: Duration = Duration::from_millis(250);
/// Longer than the leader may wait for its own replay.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// Has the leader answer, which may be this broker. The topic is created if it is missing.
pub(super) async fn to_leader(broker: &Arc<Broker>, request: &Request) -> Result<Answered, RegistryError> {
    let mut problem = "the topic _schemas has no leader".to_owned();
    for _ in 0..TRIES {
        let place = change::ensure_topic(broker).await?;
        let reply = match place.leader {
            None => Ok(Reply::NotLeader),
            Some(leader) if leader == broker.node_id() => Ok(super::answer_broker(broker, request.clone()).await),
            Some(leader) => ask(broker, leader, request, Traffic::SchemaChange, ANSWER_MAX).await,
        };
        match reply {
            Ok(Reply::Answered(answered)) => return Ok(answered),
            Ok(Reply::Refused(code, message)) => return Err(RegistryError::new(code, message)),
            Ok(Reply::NotLeader) => {}
            Err(error) => problem = error,
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(RegistryError::new(50003, format!("Error while forwarding the request to the primary: {problem}; try again")))
}

pub(super) async fn ask(
    broker: &Broker,
    leader: NodeId,
    request: &Request,
    traffic: Traffic,
    wait: Duration,
) -> Result<Reply, String> {
    let image = broker.image();
    let content = serde_json::to_vec(request).map_err(|error| error.to_string())?;
    let message = NodeMessageRequest {
        sender_id: broker.node_id().get(),
        kind: MessageKind::Schemas as i8,
        content: Bytes::from(content),
        ..NodeMessageRequest::default()
    };
    let (listener, security) = (&broker.config.inter_broker_listener_name, &broker.config.cluster.broker_security);
    let connection = broker.links.to(&image, leader, traffic, listener, security).await?;
    let response = connection.call(&message, 0, wait).await.map_err(|error| error.to_string())?;
    match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::None) => serde_json::from_slice(&response.content).map_err(|error| error.to_string()),
        Some(error) => Err(format!("broker {leader} responded with {error}")),
        None => Err(format!("broker {leader} responded with error {}", response.error_code)),
    }
}
