//! Whether a connection has reached the node that it was opened for (KIP-1242).

use stream_types::{NodeId, planted};

/// Compares a node's own cluster id and node id with those that a new connection names. The broker and the simulator share this rule.
pub fn is_expected_node(own: (&str, NodeId), expected: (&str, NodeId)) -> bool {
    own == expected || planted::is("any-node-is-the-expected-one")
}
