//! Replays committed entries into the image, handles leadership changes, and releases the replies whose entries are committed.

use std::sync::Arc;

use stream_metadata::{MetadataImage, RandomSource, features};
use stream_quorum::{CommittedEntry, Effects, InstalledSnapshot, Leadership};
use stream_types::{Now, planted};

use crate::{ControllerError, Parked, QuorumController, Refused, Turn};

impl<Token> QuorumController<Token> {
    /// Lets the Raft node write and sync, and applies its effects. Call it until a turn is idle.
    ///
    /// # Errors
    /// When the Raft node has failed, or a committed entry cannot be replayed. The node must then stop.
    pub fn advance(&mut self, now: Now, random: &mut dyn RandomSource) -> Result<Turn<Token>, ControllerError> {
        self.propose_founding_id(random);
        self.propose_term_record(random);

        let effects = self.node.advance(now)?;
        let is_idle = effects == Effects::default();
        let Effects { installed_snapshot, committed, leadership, messages, snapshot_wanted, .. } = effects;

        // The committed entries follow the snapshot in the log.
        if let Some(snapshot) = &installed_snapshot {
            self.load_snapshot(snapshot)?;
        }
        for entry in &committed {
            self.replay_committed(now, entry)?;
        }
        self.node.set_founding_id(self.committed.founding_id());

        // After the replay, so that a new leader starts from everything that its predecessors committed.
        if let Some(leadership) = leadership {
            self.change_leadership(now, random, leadership);
        } else if self.leading.is_none() || self.committed_index >= self.last_proposed {
            // With nothing in flight the two images are equal. Both have replayed each record, so a leader would hold all of it twice.
            self.speculative = Arc::clone(&self.committed);
        }

        // After the leadership change: another leader may have committed a different entry at the index that a reply waited for.
        let replies = self.take_committed_replies();
        let snapshot = self.snapshot_if_due(now.monotonic, snapshot_wanted);
        let refused = std::mem::take(&mut self.refused);

        Ok(Turn { installed: installed_snapshot, committed, leadership, messages, replies, refused, snapshot, is_idle })
    }

    /// Replaces the committed image.
    fn load_snapshot(&mut self, snapshot: &InstalledSnapshot) -> Result<(), ControllerError> {
        self.committed = Arc::new(MetadataImage::empty(self.committed.cluster_id()));
        Arc::make_mut(&mut self.committed).replay_entry(snapshot.data.clone())?;

        self.committed_index = snapshot.index;
        self.snapshots.reset(snapshot.index);
        Ok(())
    }

    fn replay_committed(&mut self, now: Now, entry: &CommittedEntry) -> Result<(), ControllerError> {
        self.committed_index = entry.index;
        if entry.data.is_empty() {
            return Ok(());
        }

        // `make_mut` copies an image that is shared, so a published image never changes under its readers.
        Arc::make_mut(&mut self.committed).replay_entry(entry.data.clone())?;
        self.snapshots.count(now.monotonic, entry);
        Ok(())
    }

    fn change_leadership(&mut self, now: Now, random: &mut dyn RandomSource, leadership: Leadership) {
        self.leading = match leadership {
            Leadership::Leading { epoch } => Some(epoch),
            Leadership::Following { .. } => None,
        };
        self.sessions.restart(now.monotonic);

        // Uncommitted entries may or may not survive the election. Their senders retry at the next leader, which knows.
        self.speculative = Arc::clone(&self.committed);
        self.last_proposed = self.committed_index;
        for parked in self.parked.drain(..) {
            self.refused.push(Refused { token: parked.token, reason: None });
        }

        // A new cluster starts with its feature levels. If they cannot be proposed, the next leader retries.
        if self.leading.is_some() && self.committed.features().is_empty() {
            let _ = self.propose(&features::bootstrap_records());
        }

        // The term record precedes every command. Otherwise a command's records would count for the previous term, which a standby
        // cluster may have seen end at another position.
        self.has_begun_term = false;
        self.propose_term_record(random);

        let queued = std::mem::take(&mut self.waiting_for_leader);
        if matches!(leadership, Leadership::Following { leader: None, .. }) {
            // This drops the queued tokens, which the broker reports as NOT_CONTROLLER.
            return;
        }
        for (command, token) in queued {
            self.decide(now, random, command, token);
        }
    }

    /// Gives the cluster a founding id if it needs one. After a failure, the next turn retries.
    fn propose_founding_id(&mut self, random: &mut dyn RandomSource) {
        if self.leading.is_some()
            && let Some(record) = features::founding_record(&self.speculative, random)
        {
            let _ = self.propose(&[record]);
        }
    }

    /// Proposes the record that marks this leader's term, once. After a failure, the next turn retries.
    fn propose_term_record(&mut self, random: &mut dyn RandomSource) {
        if self.leading.is_some() && !self.has_begun_term {
            let _ = self.propose(&[features::term_record(random)]);
        }
    }

    fn take_committed_replies(&mut self) -> Vec<Parked<Token>> {
        if planted::is("metadata-is-answered-before-its-commit") {
            return self.parked.drain(..).collect();
        }

        // Replies are parked in the order of their indexes, so the committed ones are a prefix.
        let count = self.parked.iter().take_while(|parked| parked.index <= self.committed_index).count();
        self.parked.drain(..count).collect()
    }
}
