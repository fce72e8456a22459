//! An audited command gets its audit events into the entry of its change.

use std::sync::Arc;

use stream_metadata::commands::AuditedCommand;
use stream_metadata::{Controller, Decision, RandomSource, Reply, encode_entry};
use stream_quorum::Node;
use stream_types::Now;

use crate::QuorumController;

/// Gives the action and the text of an event for each thing that a command has changed, according to its reply.
/// The broker supplies it, because the texts use names that are defined above this crate.
pub type DescribeChange = fn(&AuditedCommand, &Reply) -> Vec<(String, String)>;

impl<Token> QuorumController<Token> {
    /// Without this, no entry has audit events.
    #[must_use]
    pub fn with_audit(mut self, describe_change: DescribeChange) -> QuorumController<Token> {
        self.describe_change = describe_change;
        self
    }

    /// Adds the events to the decision of the enclosed command.
    pub(crate) fn record_events(
        &self,
        now: Now,
        random: &mut dyn RandomSource,
        audited: &AuditedCommand,
        decision: Decision,
    ) -> Decision {
        let events = (self.describe_change)(audited, &decision.reply);

        // The events must not make an entry too large that would fit without them.
        let used_bytes = encode_entry(&decision.records).map_or(usize::MAX, |entry| entry.len());
        let room_bytes = Node::ENTRY_BYTES_MAX.saturating_sub(used_bytes);

        let controller = Controller::new(Arc::clone(&self.speculative), Arc::clone(&self.static_config));
        controller.record_events(now, random, audited, events, room_bytes, decision)
    }
}
