//! Deciding a command on the speculative image.

use std::sync::Arc;

use stream_metadata::{Command, Controller, MetadataRecord, RandomSource, encode_entry};
use stream_types::{Now, limits};

use crate::{Parked, QuorumController, Refused};

impl<Token> QuorumController<Token> {
    /// Decides a command; what was decided. Its reply leaves with a later turn. `None` where this node does not lead: the command
    /// waits for the first leader, or a later turn refuses it.
    pub fn decide(
        &mut self,
        now: Now,
        random: &mut dyn RandomSource,
        command: Command,
        token: Token,
    ) -> Option<&Parked<Token>> {
        if self.leading.is_none() {
            if self.waiting_for_leader.len() < limits::COMMANDS_WAITING_FOR_LEADER_MAX && self.node.leader().is_none() {
                self.waiting_for_leader.push((command, token));
            } else {
                self.refused.push(Refused { token, reason: None });
            }
            return None;
        }
        if self.comes_too_early(now.monotonic, &command) {
            // Whoever is told NOT_CONTROLLER asks again.
            self.refused.push(Refused { token, reason: None });
            return None;
        }
        self.record_obstacle(now.monotonic, &command);
        let controller = Controller::new(Arc::clone(&self.speculative), Arc::clone(&self.static_config));
        let controller = controller.with_candidates(self.candidates_for(now.monotonic, &command));
        let decision = self.gate_features(&command, controller.handle(now, random, &command));
        drop(controller);
        if !decision.records.is_empty()
            && let Err(reason) = self.propose(&decision.records)
        {
            // A handover is no failure: the successor gets the retry.
            self.refused.push(Refused { token, reason: Some(reason).filter(|_| !self.node.is_resigning()) });
            return None;
        }
        self.parked.push_back(Parked { index: self.last_proposed, reply: decision.reply, token });
        self.parked.back()
    }

    /// Makes records part of the speculative image and one entry of the log.
    pub(crate) fn propose(&mut self, records: &[MetadataRecord]) -> Result<(), String> {
        let entry = encode_entry(records).map_err(|error| error.to_string())?;
        let mut speculative = Arc::clone(&self.speculative);
        Arc::make_mut(&mut speculative).replay_all(records).map_err(|error| error.to_string())?;
        self.last_proposed = self.node.propose(entry).map_err(|error| error.to_string())?;
        self.speculative = speculative;
        Ok(())
    }
}
