//! The active controller records the controller listener of every member in the metadata log (KIP-853), so that nodes reach voters that
//! their own `controller.quorum.voters` does not list.
//!
//! The records are Kafka's controller registrations, which every release reads: they need no feature level.

use std::collections::BTreeMap;
use std::sync::Arc;

use stream_metadata::{Controller, Endpoint};
use stream_types::NodeId;

use crate::QuorumController;

impl<Token> QuorumController<Token> {
    /// Sets the controller listeners that this node knows, its own included.
    pub fn set_endpoints(&mut self, endpoints: BTreeMap<NodeId, Endpoint>) {
        self.endpoints = endpoints;
    }

    /// Sets the voters that other nodes have named; one of them may be the leader that this node looks for.
    pub fn set_discovered_voters(&mut self, voters: Vec<NodeId>) {
        self.node.set_discovered_voters(voters);
    }

    pub(crate) fn record_endpoints(&mut self) {
        if self.leading.is_none() || self.endpoints.is_empty() {
            return;
        }
        let controller = Controller::new(Arc::clone(&self.speculative), Arc::clone(&self.static_config));
        let records = controller.register_controllers(&self.node.member_nodes(), &self.endpoints);
        drop(controller);
        if !records.is_empty() {
            // The next tick retries.
            let _ = self.propose(&records);
        }
    }
}
