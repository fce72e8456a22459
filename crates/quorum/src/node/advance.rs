//! Drives raft-rs: persists its snapshots, entries and votes, and collects the messages and committed entries that depend on them.
//!
//! The effects gather in `Node::pending`, and [`Node::advance`] returns them only after every write has succeeded. So neither a peer nor
//! the state machine sees anything that a crash could take back.

use bytes::Bytes;
use raft::eraftpb::{ConfChangeV2, Entry, EntryType, Message, MessageType};
use raft::{INVALID_ID, Ready, StateRole};
use stream_types::{LeaderEpoch, Now, planted};

use super::{CommittedEntry, Effects, InstalledSnapshot, Leadership, Node};
use crate::change::{Change, Step};
use crate::checkpoint::Checkpoint;
use crate::entry::Kind;
use crate::error::QuorumError;
use crate::message::{Body, travels};
use crate::quorum_state::{FILE, QuorumState};
use crate::storage::EntryStorage;

/// How long an expelled voter waits for a leader, which would show that most voters were not lost (ticks: 8 s).
const EXPULSION_TICKS: u64 = 160;

impl Node {
    /// Writes and syncs what Raft has pending, and returns the effects. Call it after any other call.
    ///
    /// # Errors
    /// On a storage error, or when this replica may no longer take part in the quorum. The node has then stopped for good.
    pub fn advance(&mut self, now: Now) -> Result<Effects, QuorumError> {
        if self.stopped {
            return Err(QuorumError::Stopped);
        }
        self.now = now;

        if let Err(error) = self.run() {
            // Raft's state in memory may now be ahead of the disk, so the pending effects must never be released.
            self.stopped = true;
            return Err(error);
        }

        Ok(std::mem::take(&mut self.pending))
    }

    fn run(&mut self) -> Result<(), QuorumError> {
        self.stop_if_excluded()?;
        self.stop_if_diverged()?;

        if self.log_is_empty() && !self.is_rejoining() && self.founding.is_due() {
            self.bootstrap_cluster()?;
        }

        // An election or a membership change gives Raft more to persist, so repeat until nothing makes progress.
        loop {
            if self.raw.has_ready() {
                self.handle_ready()?;
            } else if !self.campaign_alone()? && !self.lead_members() {
                break;
            }
            self.timer.settle(&mut self.raw);
        }

        // The storage records these while Raft reads from it.
        if let Some(error) = self.raw.store().take_read_error() {
            return Err(error);
        }
        self.pending.snapshot_wanted |= self.raw.store().take_snapshot_wanted();

        self.finish_rejoin()?;
        if self.raw.raft.leader_id != INVALID_ID {
            self.cold_start = None;
        }
        self.report_leadership();
        Ok(())
    }

    /// Fails if another node, the witness, has shown that this replica must not take part in the quorum.
    fn stop_if_excluded(&mut self) -> Result<(), QuorumError> {
        if let Some(witness) = self.log_removed {
            return Err(QuorumError::LogRemoved { witness });
        }

        // A leader proves that a majority of this quorum is alive, although the witness has recovered a quorum without it.
        if self.raw.raft.leader_id != INVALID_ID {
            self.expelled_by = None;
        }
        if let Some((witness, since)) = self.expelled_by
            && self.ticks >= since + EXPULSION_TICKS
        {
            return Err(QuorumError::Expelled { witness });
        }

        if let Some(witness) = self.duplicate_seen_by {
            return Err(QuorumError::Duplicate { witness });
        }
        Ok(())
    }

    pub(crate) fn log_is_empty(&self) -> bool {
        self.raw.raft.raft_log.last_index() == 0
    }

    /// Makes this node the only voter of a new cluster: its own membership is the first entry.
    ///
    /// Nothing is synced here, because the election that follows at once does that. If the node crashes earlier, the missing
    /// `quorum-state` shows the next start that the bootstrap was interrupted.
    fn bootstrap_cluster(&mut self) -> Result<(), QuorumError> {
        let change = Change::of(vec![Step::AddVoter(self.replica)]);
        let mut entry = Entry::default();
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        entry.index = 1;
        entry.term = 1;
        entry.context = change.encode().into();
        self.journal.append(std::slice::from_ref(&entry), 1, self.now.wall)?;

        let mut storage = EntryStorage::new(self.files.clone());
        storage.append(&[entry]);
        storage.hard_state.term = 1;
        storage.hard_state.commit = 1;

        self.founded = true;
        if self.cluster_id.is_none() {
            self.learn_cluster_id(self.config.new_cluster_id.clone());
        }
        self.restart_raft(storage)
    }

    pub(crate) fn learn_cluster_id(&mut self, cluster_id: String) {
        assert!(self.cluster_id.is_none(), "a cluster id is learned once");
        self.pending.cluster_id = Some(cluster_id.clone());
        self.cluster_id = Some(cluster_id);
    }

    /// Elects a sole voter at once, without the election timeout. Returns whether Raft has more to persist.
    fn campaign_alone(&mut self) -> Result<bool, QuorumError> {
        if self.raw.raft.state == StateRole::Leader || !self.members.is_sole_voter(self.id) || self.lacks_entries() {
            return Ok(false);
        }

        self.skip_terms();
        self.raw.campaign().map_err(|error| QuorumError::Raft(error.to_string()))?;
        Ok(self.raw.has_ready())
    }

    fn handle_ready(&mut self) -> Result<(), QuorumError> {
        let mut ready = self.raw.ready();
        let mut messages = ready.take_messages();
        let committed = ready.take_committed_entries();

        // Votes and acknowledgements of appends are valid only once they are on disk.
        self.persist(&ready)?;
        messages.extend(ready.take_persisted_messages());

        // The leader's own write counts towards the majority, and may commit more entries.
        let mut light = self.raw.advance_append(ready);
        if let Some(commit) = light.commit_index() {
            self.raw.mut_store().hard_state.commit = commit;
        }
        messages.extend(light.take_messages());

        self.apply(committed)?;
        self.apply(light.take_committed_entries())?;
        self.raw.advance_apply_to(self.applied);

        for message in messages {
            self.send(message);
        }
        Ok(())
    }

    /// Writes the entries first, and then the term and vote. A crash between the two is safe: recovery takes the term from the last entry.
    fn persist(&mut self, ready: &Ready) -> Result<(), QuorumError> {
        if self.written.is_none() && !self.founded {
            // The next start would mistake a log without `quorum-state` for an interrupted bootstrap.
            self.write_state()?;
        }

        if !ready.snapshot().is_empty() {
            self.install_snapshot(ready)?;
        }

        if let Some(hard_state) = ready.hs() {
            self.raw.mut_store().hard_state = hard_state.clone();
        }
        let hard_state = self.raw.store().hard_state.clone();
        if !ready.entries().is_empty() {
            self.raw.mut_store().append(ready.entries());
            self.journal.append(ready.entries(), hard_state.commit, self.now.wall)?;
            if !planted::is("entries-of-the-metadata-log-are-not-synced") {
                self.journal.sync()?;
            }
        }

        // A node that forgot its vote could vote twice in one term. A new commit index alone needs no write: Raft learns it again.
        let stored_vote = self.written.as_ref().map(|state| (state.term, state.vote));
        let has_changed = stored_vote != Some((hard_state.term, hard_state.vote));
        if has_changed && ready.hs().is_some() && !planted::is("votes-are-not-written") {
            self.write_state()?;
        }
        Ok(())
    }

    /// Replaces the log with the leader's snapshot.
    fn install_snapshot(&mut self, ready: &Ready) -> Result<(), QuorumError> {
        let content = ready.snapshot().data.clone();
        let checkpoint = Checkpoint::decode(content).map_err(|error| QuorumError::Corrupt {
            file: "a leader's snapshot".to_owned(),
            reason: error.to_string(),
        })?;

        // The log may be discarded only once the snapshot is durable.
        self.files.replace(&checkpoint.id.file_name(), &checkpoint.encoded)?;
        self.journal.restart_at(checkpoint.id.index + 1)?;

        self.raw.mut_store().install(checkpoint.id, checkpoint.members.clone());
        self.members = checkpoint.members;
        self.members_since.clear();
        self.applied = checkpoint.id.index;
        self.last_data = checkpoint.id.index;

        // The snapshot includes the entries that were still pending.
        self.pending.committed.clear();
        self.pending.installed_snapshot =
            Some(InstalledSnapshot { index: checkpoint.id.index, term: checkpoint.id.term, data: checkpoint.data });

        self.remove_old_checkpoints(checkpoint.id)
    }

    /// Writes `quorum-state`. Call it only when all entries up to the commit index are synced.
    pub(crate) fn write_state(&mut self) -> Result<(), QuorumError> {
        let hard_state = &self.raw.store().hard_state;
        let last_index = self.raw.store().last().index;
        assert!(hard_state.commit <= last_index, "what is committed is in the log");

        let state = QuorumState {
            cluster_id: self.cluster_id.clone(),
            replica: self.replica,
            term: hard_state.term,
            vote: hard_state.vote,
            commit: hard_state.commit,
        };
        if let Some(written) = &self.written {
            assert!(written.term <= state.term, "terms never go back");
        }

        self.files.replace(FILE, state.encode().as_bytes())?;
        self.written = Some(state);
        Ok(())
    }

    fn apply(&mut self, entries: Vec<Entry>) -> Result<(), QuorumError> {
        for entry in entries {
            assert!(entry.index > self.applied, "entries are applied once, in order");

            match Kind::of(&entry) {
                Kind::Change => self.apply_membership_change(&entry)?,
                // Raft appends an empty entry at the start of each term.
                Kind::Data if entry.data.is_empty() => {}
                Kind::Data => {
                    self.last_data = entry.index;
                    let data = entry.data.clone();
                    self.pending.committed.push(CommittedEntry { index: entry.index, term: entry.term, data });
                }
            }
            self.applied = entry.index;
        }
        Ok(())
    }

    fn apply_membership_change(&mut self, entry: &Entry) -> Result<(), QuorumError> {
        // Persist the commit index first, so that a restart cannot return to the replaced voters. During the bootstrap there is no
        // `quorum-state` yet, and there are no earlier voters.
        if self.written.as_ref().is_some_and(|state| state.commit < entry.index) {
            self.write_state()?;
        }

        let change = Change::decode(entry.context.clone()).map_err(|error| QuorumError::Corrupt {
            file: "the log".to_owned(),
            reason: format!("entry {}: {error}", entry.index),
        })?;
        let raft_change: ConfChangeV2 = change.to_raft();

        // Skipping an invalid change is safe: every node has the same membership at this index, and skips it too.
        if let Ok(conf_state) = self.raw.apply_conf_change(&raft_change) {
            for step in &change.steps {
                self.record_added_replica(step);
            }
            self.members.barred.extend(change.barred);
            self.members.set_conf_state(conf_state);
            self.members_since.push((entry.index, self.members.clone()));
        }

        if self.raw.raft.state == StateRole::Leader && self.raw.raft.prs().get(self.id).is_none() {
            // The Raft library cannot lead a quorum that it is no member of.
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, INVALID_ID);
        }
        Ok(())
    }

    fn record_added_replica(&mut self, step: &Step) {
        if let Step::AddVoter(replica) | Step::AddLearner(replica) = step {
            self.members.replicas.insert(replica.raft_id(), *replica);
        }
        if let Step::AddVoter(replica) = step {
            self.members.barred.remove(&replica.raft_id());
        }
    }

    /// Adds a Raft message to the pending effects.
    pub(super) fn send(&mut self, mut message: Message) {
        if !travels(message.get_msg_type()) {
            return;
        }
        let Some(to) = self.replica_of(message.to) else { return };

        if message.get_msg_type() == MessageType::MsgSnapshot {
            self.note_snapshot_sent(message.to);
        }
        if message.get_msg_type() == MessageType::MsgHeartbeatResponse {
            self.add_capabilities(&mut message);
        }

        let envelope = self.envelope(to.node, to.directory, Body::Raft(Box::new(message)));
        self.post(to.node, envelope.encode());
    }

    pub(crate) fn post(&mut self, to: stream_types::NodeId, bytes: Bytes) {
        self.pending.messages.push((to, bytes));
    }

    fn report_leadership(&mut self) {
        let leadership = self.leadership();
        if self.reported_leadership != Some(leadership) {
            self.reported_leadership = Some(leadership);
            self.pending.leadership = Some(leadership);
        }
    }

    /// The leadership, as of the applied entries.
    pub fn leadership(&self) -> Leadership {
        let raft = &self.raw.raft;
        let epoch = LeaderEpoch(raft.term as i32);

        if raft.state != StateRole::Leader {
            let leader = self.replica_of(raft.leader_id).map(|replica| replica.node);
            return Leadership::Following { leader, epoch };
        }

        // Until an entry of its own term is applied, a new leader's state machine may lack committed entries of earlier terms.
        if !raft.apply_to_current_term() {
            return Leadership::Following { leader: None, epoch };
        }
        Leadership::Leading { epoch }
    }
}
