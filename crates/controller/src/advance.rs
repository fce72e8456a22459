//! Taking in what the quorum has committed, and who leads.

use std::sync::Arc;

use stream_metadata::{MetadataImage, RandomSource, features};
use stream_quorum::{Effects, Leadership};
use stream_types::{Now, planted};

use crate::{ControllerError, Parked, QuorumController, Refused, Turn};

impl<Token> QuorumController<Token> {
    /// Has the node write and sync what it has to, and does what follows from that. To be called until a turn is idle.
    ///
    /// # Errors
    /// When the node must end.
    pub fn advance(&mut self, now: Now, random: &mut dyn RandomSource) -> Result<Turn<Token>, ControllerError> {
        if let Some(record) = self.leading.and_then(|_| features::founding_record(&self.speculative, random)) {
            // The next turn retries.
            let _ = self.propose(&[record]);
        }
        self.begin_term(random);
        let effects = self.node.advance(now)?;
        let is_idle = effects == Effects::default();
        let Effects { installed_snapshot, committed, leadership, messages, snapshot_wanted, .. } = effects;
        if let Some(snapshot) = &installed_snapshot {
            self.committed = Arc::new(MetadataImage::empty(self.committed.cluster_id()));
            Arc::make_mut(&mut self.committed).replay_entry(snapshot.data.clone())?;
            self.committed_index = snapshot.index;
            self.snapshots.reset(snapshot.index);
        }
        for entry in &committed {
            self.committed_index = entry.index;
            if !entry.data.is_empty() {
                Arc::make_mut(&mut self.committed).replay_entry(entry.data.clone())?;
                self.snapshots.count(now.monotonic, entry);
            }
        }
        self.node.set_founding_id(self.committed.founding_id());
        match leadership {
            Some(leadership) => self.change_leadership(now, random, leadership),
            None if self.leading.is_none() => self.speculative = Arc::clone(&self.committed),
            None => {}
        }
        let replies = self.take_committed_replies();
        let snapshot = self.snapshot_if_due(now.monotonic, snapshot_wanted);
        let refused = std::mem::take(&mut self.refused);
        Ok(Turn { installed: installed_snapshot, committed, leadership, messages, replies, refused, snapshot, is_idle })
    }

    /// What was proposed and not committed is dropped whole; nothing is undone in place.
    fn change_leadership(&mut self, now: Now, random: &mut dyn RandomSource, leadership: Leadership) {
        self.leading = match leadership {
            Leadership::Leading { epoch } => Some(epoch),
            Leadership::Following { .. } => None,
        };
        self.sessions.restart(now.monotonic);
        self.speculative = Arc::clone(&self.committed);
        self.last_proposed = self.committed_index;
        let lost = self.parked.drain(..).map(|parked| Refused { token: parked.token, reason: None });
        self.refused.extend(lost);
        if self.leading.is_some() {
            self.begin_cluster();
        }
        // Before any command: its records would count for the previous term, whose end a standby may have seen elsewhere.
        self.has_begun_term = false;
        self.begin_term(random);
        let is_known = !matches!(leadership, Leadership::Following { leader: None, .. });
        for (command, token) in std::mem::take(&mut self.waiting_for_leader).into_iter().filter(|_| is_known) {
            self.decide(now, random, command, token);
        }
    }

    /// A new cluster begins with its feature levels. Where they cannot be written, the next leader tries.
    fn begin_cluster(&mut self) {
        if self.committed.features().is_empty() {
            let _ = self.propose(&features::bootstrap_records());
        }
    }

    /// Also in the term that enables `hanzo.version` 4. After a failure the next turn retries.
    fn begin_term(&mut self, random: &mut dyn RandomSource) {
        if self.leading.is_some()
            && !self.has_begun_term
            && let Some(record) = features::term_record(&self.speculative, random)
        {
            self.has_begun_term = self.propose(&[record]).is_ok();
        }
    }

    fn take_committed_replies(&mut self) -> Vec<Parked<Token>> {
        let is_early = planted::is("metadata-is-answered-before-its-commit");
        let is_committed = |parked: &&Parked<Token>| parked.index <= self.committed_index || is_early;
        let count = self.parked.iter().take_while(is_committed).count();
        self.parked.drain(..count).collect()
    }
}
