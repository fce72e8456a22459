//! Requests for backlogs between brokers: a NodeMessage with a JSON list of positions, and a list of backlogs in the same order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use stream_types::{ErrorCode, NodeId};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::backlog::{Backlog, Position, measure};
use crate::broker::Broker;
use crate::broker_links::Traffic;

/// The kind of NodeMessage.
pub(crate) const MESSAGE_KIND: i8 = 70;
const POSITIONS_MAX: usize = 10_000;

/// The positions to request from each broker.
pub(super) type Requests = BTreeMap<NodeId, BTreeSet<Position>>;

/// The backlogs that brokers reported, and how long this thread waited for other brokers. Blocks for at most `wait`.
pub(super) fn collect(
    broker: &Arc<Broker>,
    mut requests: Requests,
    wait: Duration,
) -> (Vec<(Position, Backlog)>, Duration) {
    let local = Vec::from_iter(requests.remove(&broker.node_id()).unwrap_or_default());
    let mut pending = Vec::new();
    for (node, positions) in requests {
        for positions in Vec::from_iter(positions).chunks(POSITIONS_MAX) {
            let Ok(content) = serde_json::to_vec(positions) else { continue };
            let response = request(Arc::clone(broker), node, content.into(), wait);
            pending.push((positions.to_vec(), tokio::spawn(async move { timeout(wait, response).await })));
        }
    }
    let (mut found, mut waited) = (Vec::new(), Duration::ZERO);
    let mut add = |positions: &[Position], backlogs: Vec<Option<Backlog>>| {
        found.extend(positions.iter().zip(backlogs).filter_map(|(position, backlog)| Some((*position, backlog?))));
    };
    add(&local, measure(broker, &local));
    for (positions, task) in pending {
        let started = broker.clock.monotonic();
        let response = Handle::current().block_on(task);
        waited += broker.clock.monotonic().since(started);
        match response {
            Ok(Ok(Ok(content))) => add(&positions, serde_json::from_slice(&content).unwrap_or_default()),
            // An older release. Until it is upgraded, a local replica stands in for it, as in that release.
            Ok(Ok(Err(Some(ErrorCode::InvalidRequest)))) => {
                let mut backlogs = measure(broker, &positions);
                backlogs.iter_mut().flatten().for_each(|backlog| backlog.is_leader = true);
                add(&positions, backlogs);
            }
            _ => {}
        }
    }
    (found, waited)
}

/// Fails with the error code of the response, if there was one.
async fn request(
    broker: Arc<Broker>,
    node: NodeId,
    content: Bytes,
    wait: Duration,
) -> Result<Bytes, Option<ErrorCode>> {
    let (listener, security) = (&broker.config.inter_broker_listener_name, &broker.config.cluster.broker_security);
    let connection =
        broker.links.to(&broker.image(), node, Traffic::Lag, listener, security).await.map_err(|_| None)?;
    connection.node_message(broker.node_id().get(), MESSAGE_KIND, content, wait).await.map_err(|error| error.code())
}

/// The response to another broker's request. Reads the page cache: not for threads that poll sockets.
pub(crate) fn respond(broker: &Broker, content: &[u8]) -> Result<Bytes, ErrorCode> {
    let positions = serde_json::from_slice::<Vec<Position>>(content).ok();
    let positions = positions.filter(|positions| positions.len() <= POSITIONS_MAX).ok_or(ErrorCode::InvalidRequest)?;
    serde_json::to_vec(&measure(broker, &positions)).map(Bytes::from).map_err(|_| ErrorCode::UnknownServerError)
}
