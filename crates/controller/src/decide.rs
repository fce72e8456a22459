//! Turns a command into a proposed Raft entry and a parked reply.
//!
//! Commands are validated against the speculative image, which includes uncommitted records. So a command need not wait for the commit
//! of the previous one, and two that conflict cannot both succeed.

use std::sync::Arc;

use stream_metadata::commands::SizeLimit;
use stream_metadata::{Command, Controller, Decision, MetadataRecord, RandomSource, encode_entry, migration};
use stream_types::{Now, limits};

use crate::{Parked, QuorumController, Refused};

impl<Token> QuorumController<Token> {
    /// Validates a command, proposes its records, and returns its parked reply. A later turn releases the reply, after the commit.
    ///
    /// Returns `None` if nothing was parked: the command is queued until there is a leader, or the next turn rejects it.
    pub fn decide(
        &mut self,
        now: Now,
        random: &mut dyn RandomSource,
        command: Command,
        token: Token,
    ) -> Option<&Parked<Token>> {
        if self.leading.is_none() {
            self.queue_or_reject(command, token);
            return None;
        }

        let decision = if !migration::is_migrated(&self.speculative) {
            self.decide_migration(now.monotonic, random, &command)
        } else if self.unfences_silent_broker(now.monotonic, &command) {
            None
        } else {
            self.record_obstacle(now.monotonic, &command);
            Some(self.handle_command(now, random, &command))
        };
        let Some(decision) = decision else {
            // The sender gets NOT_CONTROLLER, and retries.
            self.refused.push(Refused { token, reason: None });
            return None;
        };

        if !decision.records.is_empty()
            && let Err(reason) = self.propose(&decision.records)
        {
            // A leadership transfer is no failure to log: the next leader gets the retry.
            let reason = if self.node.is_resigning() { None } else { Some(reason) };
            self.refused.push(Refused { token, reason });
            return None;
        }

        // A reply without records waits too. TOPIC_ALREADY_EXISTS, for example, may depend on an entry that is never committed.
        self.parked.push_back(Parked { index: self.last_proposed, reply: decision.reply, token });
        self.parked.back()
    }

    /// Proposes the records as one Raft entry, so that they commit atomically, and replays them into the speculative image.
    pub(crate) fn propose(&mut self, records: &[MetadataRecord]) -> Result<(), String> {
        let entry = encode_entry(records).map_err(|error| error.to_string())?;

        // Replay comes first: once committed, a record that cannot be replayed would stop every node.
        // It works on a copy, so that a failure here or in Raft leaves the speculative image unchanged.
        let mut speculative = Arc::clone(&self.speculative);
        Arc::make_mut(&mut speculative).replay_all(records).map_err(|error| error.to_string())?;

        // This also holds back what the controller proposes by itself, such as fencing: an old release may have to read the log again.
        if !migration::is_migrated(&speculative) {
            return Err("the metadata is not migrated yet".to_owned());
        }

        self.last_proposed = self.node.propose(entry).map_err(|error| error.to_string())?;
        self.speculative = speculative;
        self.has_begun_term |= records.iter().any(|record| matches!(record, MetadataRecord::ControllerTerm(_)));
        Ok(())
    }

    /// Queues a command while no leader is known, because this node may still be elected.
    fn queue_or_reject(&mut self, command: Command, token: Token) {
        let has_room = self.waiting_for_leader.len() < limits::COMMANDS_WAITING_FOR_LEADER_MAX;
        if has_room && self.node.leader().is_none() {
            self.waiting_for_leader.push((command, token));
        } else {
            self.refused.push(Refused { token, reason: None });
        }
    }

    /// Computes a command's records and reply, without changing any state.
    fn handle_command(&self, now: Now, random: &mut dyn RandomSource, command: &Command) -> Decision {
        if let Command::Audited(audited) = command {
            let decision = self.handle_command(now, random, &audited.command);
            return self.record_events(now, random, audited, decision);
        }

        let size_limit = self.node.lowest_state_bytes_max().map(|(bytes_max, node)| SizeLimit { node, bytes_max });
        let controller = Controller::new(Arc::clone(&self.speculative), Arc::clone(&self.static_config))
            .with_size_limit(size_limit)
            .with_candidates(self.candidates_for(now.monotonic, command));
        let decision = controller.handle(now, random, command);
        self.gate_features(command, decision)
    }
}
