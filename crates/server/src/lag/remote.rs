//! Requests for backlogs between brokers: a list of positions, and a list of backlogs in the same order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_rpc::{CallError, Lane, NodeRequest, Route, json_content};
use stream_types::{ErrorCode, NodeId};
use stream_wire::node_message::MessageKind;
use tokio::runtime::Handle;

use super::Lag;
use super::backlog::{Backlog, Position, measure};

const POSITIONS_MAX: usize = 10_000;

/// The positions to request from each broker.
pub(super) type Requests = BTreeMap<NodeId, BTreeSet<Position>>;

#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct BacklogsRequest(Vec<Position>);

json_content!(BacklogsRequest);

impl NodeRequest for BacklogsRequest {
    const KIND: MessageKind = MessageKind::Backlogs;
    type Response = Vec<Option<Backlog>>;
}

impl Lag {
    /// The backlogs that brokers reported, and how long this thread waited for other brokers. Blocks for at most `timeout`.
    pub(super) fn collect(&self, mut requests: Requests, timeout: Duration) -> (Vec<(Position, Backlog)>, Duration) {
        let local = Vec::from_iter(requests.remove(&self.context.node_id()).unwrap_or_default());
        let mut calls = Vec::new();
        for (node, positions) in requests {
            calls.extend(
                Vec::from_iter(positions).chunks(POSITIONS_MAX).map(|chunk| (node, BacklogsRequest(chunk.to_vec()))),
            );
        }
        let responses = self.context.router.call_all(Route { lane: Lane::Lag, timeout }, calls);
        let mut found = Vec::new();
        let mut add = |positions: &[Position], backlogs: Vec<Option<Backlog>>| {
            found.extend(positions.iter().zip(backlogs).filter_map(|(position, backlog)| Some((*position, backlog?))));
        };
        add(&local, measure(self, &local));
        let started = self.context.clock.monotonic();
        let responses = Handle::current().block_on(responses);
        let waited = self.context.clock.monotonic().since(started);
        for (BacklogsRequest(positions), response) in responses {
            match response {
                Ok(backlogs) => add(&positions, backlogs),
                // Until that broker is upgraded, a local replica stands in for it, as in its release.
                Err(CallError::Unsupported) => {
                    let mut backlogs = measure(self, &positions);
                    backlogs.iter_mut().flatten().for_each(|backlog| backlog.is_leader = true);
                    add(&positions, backlogs);
                }
                Err(_) => {}
            }
        }
        (found, waited)
    }

    /// Serves another broker's request. Reads the page cache: not for threads that poll sockets.
    pub(crate) fn serve(&self, request: &BacklogsRequest) -> Result<Vec<Option<Backlog>>, ErrorCode> {
        if request.0.len() > POSITIONS_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        Ok(measure(self, &request.0))
    }
}
