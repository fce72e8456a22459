//! Where the controller listeners of the other nodes are.

use std::collections::BTreeMap;

use stream_types::NodeId;

/// `host:port` by node.
pub type AddressMap = BTreeMap<NodeId, String>;

/// The sources of addresses; an earlier one overrides the later ones.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    /// `controller.quorum.voters`.
    pub(super) configured: AddressMap,
    /// What nodes have sent about themselves.
    pub(super) learned: AddressMap,
    /// What other nodes have sent about the voters while this node had no leader.
    pub(super) discovered: AddressMap,
    /// What the metadata log records.
    pub(super) registered: AddressMap,
}

impl Addresses {
    pub(super) fn get(&self, node: NodeId) -> Option<&String> {
        self.sources().into_iter().find_map(|source| source.get(&node))
    }

    pub(super) fn all(&self) -> AddressMap {
        self.sources().into_iter().rev().flat_map(Clone::clone).collect()
    }

    fn sources(&self) -> [&AddressMap; 4] {
        [&self.configured, &self.learned, &self.discovered, &self.registered]
    }
}
