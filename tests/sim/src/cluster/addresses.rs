//! Addresses as pods have them: each start takes a free one, DNS lags, and a connection stays with the process that accepted it.

use std::collections::BTreeMap;

use stream_controller::is_expected_node;
use stream_types::NodeId;

use super::CLUSTER;
use crate::random::{Random, Stream};
use crate::trace::Trace;

/// One more than there are nodes, so that most are reused.
const ADDRESSES: u8 = 4;

#[derive(Debug)]
pub(super) struct Addresses {
    random: Random,
    /// The longest time for which a DNS answer is cached (milliseconds).
    ttl_max: u64,
    /// The running node at each address.
    owners: BTreeMap<u8, NodeId>,
    /// Each node's latest address.
    records: BTreeMap<NodeId, u8>,
    /// By sender and name: the cached address, and when it expires.
    cache: BTreeMap<(NodeId, NodeId), (u8, u64)>,
    /// By sender and name: the node that accepted the connection.
    connections: BTreeMap<(NodeId, NodeId), NodeId>,
}

impl Addresses {
    pub(super) fn new(seed: u64, ttl_max: u64) -> Addresses {
        let (owners, records, cache, connections) = Default::default();
        Addresses { random: Random::new(seed, Stream::Operator), ttl_max, owners, records, cache, connections }
    }

    pub(super) fn assign(&mut self, node: NodeId) {
        let free: Vec<u8> = (0..ADDRESSES).filter(|address| !self.owners.contains_key(address)).collect();
        let address = *self.random.pick(&free);
        self.owners.insert(address, node);
        self.records.insert(node, address);
    }

    pub(super) fn release(&mut self, node: NodeId) {
        self.owners.retain(|_, owner| *owner != node);
        self.connections.retain(|(from, _), reached| *from != node && *reached != node);
    }

    /// The node that gets what `from` sends to the name of `to`. Without a connection, the name is resolved and the node verified.
    pub(super) fn route(&mut self, from: NodeId, to: NodeId, now: u64, trace: &mut Trace) -> Option<NodeId> {
        if let Some(reached) = self.connections.get(&(from, to)) {
            return Some(*reached);
        }
        if self.cache.get(&(from, to)).is_none_or(|(_, expiry)| *expiry <= now) {
            self.cache.insert((from, to), (*self.records.get(&to)?, now + self.random.below(self.ttl_max)));
        }
        let reached = *self.owners.get(&self.cache[&(from, to)].0)?;
        if !is_expected_node((CLUSTER, reached), (CLUSTER, to)) {
            trace.outcome(if reached == from { "address/reached-itself" } else { "address/reached-another-node" });
            return None;
        }
        self.connections.insert((from, to), reached);
        Some(reached)
    }
}
