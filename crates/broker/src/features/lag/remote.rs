//! Requests for backlogs between brokers: a list of positions, and a list of backlogs in the same order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_rpc::{Lane, NodeRequest, Route, json_content};
use stream_types::{ErrorCode, NodeId};
use stream_wire::node_message::MessageKind;

use super::backlog::{Backlog, Position, measure};
use super::{Lag, Measurement, WAITED_MAX};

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

impl Measurement<'_> {
    /// The backlogs that brokers reported. Blocks for at most `timeout`.
    pub(super) fn collect(&mut self, mut requests: Requests, timeout: Duration) -> Vec<(Position, Backlog)> {
        let (lag, context) = (self.lag, &self.lag.context);
        let local = Vec::from_iter(requests.remove(&context.node_id()).unwrap_or_default());
        requests.retain(|node, _| !self.unreachable.contains(node) && self.waited < WAITED_MAX);
        let mut calls = Vec::new();
        for (node, positions) in requests {
            calls.extend(
                Vec::from_iter(positions).chunks(POSITIONS_MAX).map(|chunk| (node, BacklogsRequest(chunk.to_vec()))),
            );
        }
        let nodes: Vec<NodeId> = calls.iter().map(|(node, _)| *node).collect();
        let responses = context.router.call_all(Route { lane: Lane::Lag, timeout }, calls);
        let mut found = Vec::new();
        let mut add = |positions: &[Position], backlogs: Vec<Option<Backlog>>| {
            found.extend(positions.iter().zip(backlogs).filter_map(|(position, backlog)| Some((*position, backlog?))));
        };
        add(&local, measure(lag, &local, self.started));
        let started = context.clock.monotonic();
        let responses = context.large_work.await_brokers(responses);
        self.waited += context.clock.monotonic().since(started);
        for (node, (BacklogsRequest(positions), response)) in nodes.into_iter().zip(responses) {
            match response {
                Ok(backlogs) => add(&positions, backlogs),
                Err(_) => self.unreachable.push(node),
            }
        }
        found
    }
}

impl Lag {
    /// Serves another broker's request. Reads the page cache: not for threads that poll sockets.
    pub(crate) fn serve(&self, request: &BacklogsRequest) -> Result<Vec<Option<Backlog>>, ErrorCode> {
        if request.0.len() > POSITIONS_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        Ok(measure(self, &request.0, self.context.clock.monotonic()))
    }
}
