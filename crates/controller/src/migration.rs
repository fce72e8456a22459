//! The only decision of a controller whose metadata is not [migrated](stream_metadata::migration) yet.
//!
//! An ordinary update of features needs the support of every registered broker. Here the registrations are those of earlier releases,
//! and a dead broker would block the whole cluster. So the members that are running decide, by the level in their heartbeat responses.

use stream_metadata::features::{self, HANZO_VERSION, HANZO_VERSION_MIN};
use stream_metadata::{ApiError, Command, Decision, RandomSource, Reply, migration};
use stream_types::{ErrorCode, Monotonic};

use crate::QuorumController;

impl<Token> QuorumController<Token> {
    /// Returns `None` if the sender has to retry: the command is another one, or a member may not have responded yet.
    pub(crate) fn decide_migration(
        &self,
        now: Monotonic,
        random: &mut dyn RandomSource,
        command: &Command,
    ) -> Option<Decision> {
        // Without any feature this is a new cluster, whose first records are still to come.
        let Command::UpdateFeatures(request) = command else { return None };
        if *request != migration::request(request.validate_only) || self.speculative.features().is_empty() {
            return None;
        }

        let mut has_silent_member = false;
        for node in self.node.member_nodes() {
            match self.node.supported_level(node) {
                Some(level) if level < HANZO_VERSION_MIN => {
                    let message = format!("node {node} runs a release without {HANZO_VERSION} {HANZO_VERSION_MIN}");
                    let refusal = ApiError::new(ErrorCode::InvalidUpdateVersion, message);
                    return Some(Decision { records: Vec::new(), reply: Reply::UpdateFeatures(Err(refusal)) });
                }
                Some(_) => {}
                None => has_silent_member = true,
            }
        }

        // A silent member may run an old release, and just not have found this leader. It counts as dead when a broker would.
        if has_silent_member && !self.sessions.has_led_for_a_session(now) {
            return None;
        }

        // The term record comes first, as in any term. This leader could not write it before.
        let mut records = Vec::new();
        if !request.validate_only {
            records.push(features::term_record(random));
            records.extend(migration::records(&self.speculative));
        }
        Some(Decision { records, reply: Reply::UpdateFeatures(Ok(())) })
    }
}
