//! What is wrong with messages of other nodes, said once: each of them may send many in a second.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_types::{Monotonic, NodeId};

/// After this time it is said again, if it still happens.
const AGAIN: Duration = Duration::from_secs(60);
/// Nodes that are remembered.
const NODES_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct PeerWarnings {
    said: BTreeMap<NodeId, (String, Monotonic)>,
}

impl PeerWarnings {
    /// Whether this is news of the node.
    pub(super) fn is_new(&mut self, now: Monotonic, node: NodeId, complaint: &str) -> bool {
        if self.said.get(&node).is_some_and(|(said, at)| said == complaint && now.since(*at) < AGAIN) {
            return false;
        }
        if self.said.len() >= NODES_MAX {
            self.said.clear();
        }
        self.said.insert(node, (complaint.to_owned(), now));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_is_said_once_in_a_while() {
        let mut complaints = PeerWarnings::default();
        let at = |seconds: u64| Monotonic::from_millis(seconds * 1000);
        assert!(complaints.is_new(at(0), NodeId(1), "a"));
        assert!(!complaints.is_new(at(1), NodeId(1), "a"));
        assert!(complaints.is_new(at(1), NodeId(2), "a"));
        assert!(complaints.is_new(at(2), NodeId(1), "b"));
        assert!(complaints.is_new(at(700), NodeId(1), "b"));
    }
}
