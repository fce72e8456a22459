//! Limits the logging of invalid messages from other nodes, each of which may send many in a second.

use std::collections::BTreeMap;
use std::time::Duration;

use stream_types::{Monotonic, NodeId};

/// A problem that persists is logged again after this time.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Nodes that are remembered.
const NODES_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct PeerWarnings {
    logged: BTreeMap<NodeId, (String, Monotonic)>,
}

impl PeerWarnings {
    /// Whether this is news of the node.
    pub(super) fn is_new(&mut self, now: Monotonic, node: NodeId, complaint: &str) -> bool {
        if self.logged.get(&node).is_some_and(|(logged, at)| logged == complaint && now.since(*at) < LOG_INTERVAL) {
            return false;
        }
        if self.logged.len() >= NODES_MAX {
            self.logged.clear();
        }
        self.logged.insert(node, (complaint.to_owned(), now));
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
