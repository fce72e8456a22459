//! The leader's part in ending a reassignment that removes an electable replica, which may be one of two that have synced a record.
//!
//! Once the new replicas are in sync, the leader applies the commit rule to the remaining ones as if they were the ISR, and notes its log
//! end. When they have all synced that offset, it tells the controller, which then removes the others.

use stream_types::{NodeId, Offset};

use crate::leader::Leader;

/// A reassignment that waits only for this leader.
#[derive(Debug)]
pub(crate) struct Reassignment {
    /// The members of the ISR that stay.
    remaining: Vec<NodeId>,
    /// They have to sync every record below.
    offset: Offset,
    /// The leader becomes the only replica, and has yet to read its whole log.
    is_unverified: bool,
}

impl<Token> Leader<Token> {
    /// Sets the members of the ISR that stay when a reassignment ends; none unless it waits only for this leader.
    pub fn set_remaining_replicas(&mut self, remaining: &[NodeId], needs_verification: bool) {
        if remaining.is_empty() {
            self.reassignment = None;
            return;
        }

        // The offset stays while the rule applies to the same replicas, so that steady writes cannot keep it out of reach.
        let is_known = self.reassignment.as_ref().is_some_and(|known| known.remaining == remaining);
        let offset = self.reassignment.as_ref().filter(|_| is_known).map_or(self.log_end, |known| known.offset);
        self.reassignment =
            Some(Reassignment { remaining: remaining.to_vec(), offset, is_unverified: needs_verification });
    }

    /// This replica has read its whole log, and that is intact. It counts until the next [`Leader::set_remaining_replicas`].
    pub fn set_verified(&mut self) {
        if let Some(reassignment) = &mut self.reassignment {
            reassignment.is_unverified = false;
        }
    }

    pub(crate) fn remaining_replicas(&self) -> &[NodeId] {
        self.reassignment.as_ref().map_or(&[], |reassignment| &reassignment.remaining)
    }

    /// Whether a reassignment waits for a sync of this replica.
    pub(crate) fn reassignment_awaits(&self, node: NodeId) -> bool {
        let Some(Reassignment { remaining, offset, .. }) = &self.reassignment else { return false };
        remaining.contains(&node) && self.synced_by(node) < *offset
    }

    /// Whether the controller may remove the other replicas.
    pub(crate) fn may_end_reassignment(&self) -> bool {
        let Some(Reassignment { remaining, is_unverified, .. }) = &self.reassignment else { return false };
        !is_unverified && !remaining.iter().any(|node| self.reassignment_awaits(*node))
    }
}
