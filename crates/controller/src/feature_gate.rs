//! A feature is raised only when every member of the quorum supports the level.
//!
//! Brokers register their features, and `metadata` checks those. Controller-only nodes do not, and a registration would outlive a
//! rollback. So each node reports its `hanzo.version` with every heartbeat response, and a controller-only node has to be running.

use stream_metadata::commands::FeatureUpdate;
use stream_metadata::features::required_hanzo_version;
use stream_metadata::{ApiError, Command, Decision, Reply};
use stream_types::ErrorCode;

use crate::QuorumController;

impl<Token> QuorumController<Token> {
    /// Turns an accepted feature update into a refusal if a member of the quorum may not support it.
    pub(crate) fn gate_features(&self, command: &Command, decision: Decision) -> Decision {
        let (Command::UpdateFeatures(command), Reply::UpdateFeatures(Ok(()))) = (command, &decision.reply) else {
            return decision;
        };
        let mut raised =
            command.updates.iter().filter(|update| update.level > self.speculative.feature_level(&update.name));
        let Some(message) = raised.find_map(|update| self.unsupported(update)) else { return decision };
        let refusal = ApiError::new(ErrorCode::InvalidUpdateVersion, message);
        Decision { records: Vec::new(), reply: Reply::UpdateFeatures(Err(refusal)) }
    }

    fn unsupported(&self, FeatureUpdate { name, level, .. }: &FeatureUpdate) -> Option<String> {
        let required = required_hanzo_version(name, *level);
        if required == 0 {
            return None;
        }
        self.node.member_nodes().into_iter().find_map(|node| match self.node.supported_level(node) {
            Some(supported) if supported < required => {
                Some(format!("node {node} does not support {name} {level}: upgrade it first"))
            }
            None if self.speculative.broker(node).is_none() => Some(format!(
                "node {node} does not respond, so its version is unknown: start it, or remove it from the cluster"
            )),
            _ => None,
        })
    }
}
