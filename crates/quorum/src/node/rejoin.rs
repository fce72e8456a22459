//! A member whose log no longer fits the leader's, because one of the two was restored from a backup.
//!
//! - *Behind*: the member lacks entries that it had acknowledged. It tells the leader, which forgets the acknowledgements and replicates
//!   the entries again. Until then the member is no candidate, and votes for no log that lacks them.
//! - *Diverged*: the member has committed entries that the leader lacks. The quorum has moved on without them, so the member stops, moves
//!   its log aside when it is opened again, and copies the leader's. It keeps its term and its vote.
//!
//! ```text
//! diverged  ->  diverged-log/ gets the log and the snapshots  ->  diverged is renamed to rejoining  ->  removed when caught up
//! ```

use std::path::Path;

use raft::eraftpb::{Message, MessageType};
use raft::{INVALID_ID, StateRole};
use stream_disk::Disk;
use stream_types::NodeId;

use super::Node;
use crate::election_timer::ELECTION_TICKS;
use crate::error::{QuorumError, StepError};
use crate::membership::Standing;
use crate::quorum_state::{FILE, QuorumState};
use crate::replica::Replica;
use crate::state_files::StateFiles;

/// Marker files; both hold the leader's node id.
const DIVERGED: &str = "diverged";
pub(super) const REJOINING: &str = "rejoining";
/// Holds the last log that diverged.
const DIVERGED_LOG: &str = "diverged-log";
/// A deposed leader notices within two election time-outs. One whose heartbeats arrive in so many different ticks has a majority.
const HEARTBEATS_OF_A_LIVE_LEADER: usize = 30;
/// How long an observer keeps a leader that it does not hear (ticks).
const OBSERVER_SILENCE_TICKS: usize = 3 * ELECTION_TICKS;

/// How far this member is from the leader's log.
#[derive(Debug, Default)]
pub(super) struct Rejoin {
    /// The highest committed index that this replica has acknowledged and then lost.
    lost_index: u64,
    /// The leader whose log contradicts this one.
    diverged_from: Option<NodeId>,
    /// The leader because of which the log was moved aside, until the new one has caught up.
    pub(super) copying_from: Option<NodeId>,
    /// The term of a leader that is older than entries committed here, and the ticks in which it was heard.
    older_leader: (u64, Vec<u64>),
}

impl Rejoin {
    /// Moves a log that has diverged aside, before it is read. Repeatable after a crash.
    pub(super) fn open(disk: &dyn Disk, dir: &Path, files: &StateFiles) -> Result<Rejoin, QuorumError> {
        if files.read(DIVERGED)?.is_some() {
            let failed = |error| QuorumError::Io { action: "moving aside", file: dir.display().to_string(), error };
            let aside = dir.join(DIVERGED_LOG);
            if let Some(state) = QuorumState::read(files)?.filter(|state| state.commit > 0) {
                if disk.list(&aside).is_ok() {
                    disk.remove_dir_all(&aside).map_err(failed)?;
                }
                files.replace(FILE, QuorumState { commit: 0, ..state }.encode().as_bytes())?;
            }
            disk.create_dir(&aside).map_err(failed)?;
            for name in files.names()?.iter().filter(|name| name.ends_with(".log") || name.ends_with(".checkpoint")) {
                disk.rename(&dir.join(name), &aside.join(name)).map_err(failed)?;
            }
            disk.sync_dir(&aside).and_then(|()| disk.sync_dir(dir)).map_err(failed)?;
            disk.rename(&dir.join(DIVERGED), &dir.join(REJOINING)).and_then(|()| disk.sync_dir(dir)).map_err(failed)?;
        }
        let leader = |content: bytes::Bytes| {
            let id = std::str::from_utf8(&content).ok().and_then(|text| text.parse().ok());
            let corrupt = || QuorumError::Corrupt { file: REJOINING.to_owned(), reason: "it names no node".to_owned() };
            id.map(NodeId).ok_or_else(corrupt)
        };
        Ok(Rejoin { copying_from: files.read(REJOINING)?.map(leader).transpose()?, ..Rejoin::default() })
    }
}

impl Node {
    /// Whether the log was moved aside and its replacement has not caught up: what is committed so far is older than this node's data.
    pub fn is_rejoining(&self) -> bool {
        self.rejoin.copying_from.is_some()
    }

    /// Whether this replica is known to lack entries that it once had.
    pub(super) fn lacks_entries(&self) -> bool {
        self.is_rejoining() || self.raw.raft.raft_log.committed < self.rejoin.lost_index
    }

    /// Whether a message would make this replica a candidate, or have it vote for a log that may lack what it has lost.
    pub(super) fn abstains(&self, from: NodeId, message: &Message) -> bool {
        let is_complete =
            message.index >= self.rejoin.lost_index && self.rejoin.copying_from.is_none_or(|leader| leader == from);
        match message.get_msg_type() {
            MessageType::MsgTimeoutNow => self.lacks_entries(),
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote => self.lacks_entries() && !is_complete,
            _ => false,
        }
    }

    /// A follower that cannot become a candidate gives up a silent leader, and so begins to look for the next.
    pub(super) fn expire_leader(&mut self) {
        let silence_max = match self.members.standing(self.id) {
            // One tick before Raft would start an election.
            _ if self.lacks_entries() => ELECTION_TICKS - 1,
            Standing::Voter => return,
            Standing::Learner | Standing::Stranger => OBSERVER_SILENCE_TICKS,
        };
        if self.raw.raft.state == StateRole::Follower && self.raw.raft.election_elapsed >= silence_max {
            self.forget_leader();
        }
    }

    pub(super) fn forget_leader(&mut self) {
        let term = self.raw.raft.term;
        self.raw.raft.become_follower(term, INVALID_ID);
        self.timer.settle(&mut self.raw);
    }

    /// A heartbeat commits what the follower once acknowledged. Unless the log ends with an entry of this leader, other entries or none
    /// may be there by now: the heartbeat then commits nothing, and the leader is told to compare the logs again.
    ///
    /// # Errors
    /// When entries are missing. The heartbeat is still to be given to Raft.
    pub(super) fn verify_heartbeat(&mut self, message: &mut Message) -> Result<(), StepError> {
        let log = &self.raw.raft.raft_log;
        let (acknowledged, last_index) = (message.commit, log.last_index());
        let is_verified =
            acknowledged <= log.committed || (log.last_term() == message.term && acknowledged <= last_index);
        if message.get_msg_type() != MessageType::MsgHeartbeat || message.term < self.raw.raft.term || is_verified {
            return Ok(());
        }
        message.commit = log.committed;
        let mut rejection = Message {
            to: message.from,
            term: message.term,
            index: acknowledged,
            reject: true,
            reject_hint: log.committed,
            ..Message::default()
        };
        rejection.set_msg_type(MessageType::MsgAppendResponse);
        self.send(rejection);
        if acknowledged <= last_index {
            return Ok(());
        }
        self.rejoin.lost_index = acknowledged;
        Err(StepError::EntriesLost { last_index, acknowledged })
    }

    /// The leader's part. Raft takes a rejection of acknowledged entries for a late message; if it is one, this costs one probe.
    pub(super) fn forget_acknowledgements(&mut self, message: &Message) {
        let raft = &mut self.raw.raft;
        let is_rejection = message.get_msg_type() == MessageType::MsgAppendResponse && message.reject;
        if !is_rejection || raft.state != StateRole::Leader || message.term != raft.term {
            return;
        }
        if let Some(progress) = raft.mut_prs().get_mut(message.from).filter(|known| message.reject_hint < known.matched)
        {
            progress.matched = 0;
            progress.become_probe();
            progress.next_idx = message.reject_hint + 1;
        }
    }

    /// Looks for proof that the sender leads without entries that are committed here; whether the message is withheld from Raft.
    pub(super) fn detects_divergence(&mut self, from: Replica, message: &Message) -> bool {
        let kind = message.get_msg_type();
        // A leader that this log has never named may be of another cluster with the same id.
        let is_member = self.members.standing(from.raft_id()) != Standing::Stranger;
        if !self.expects_restores || !is_member || !Self::fills_a_log(kind) {
            return false;
        }
        if message.term < self.raw.raft.term {
            return self.watches_older_leader(from.node, message);
        }
        let snapshot = message.get_snapshot().get_metadata();
        let positions = [(message.index, message.log_term), (snapshot.index, snapshot.term)].into_iter();
        let mut positions = positions.chain(message.entries.iter().map(|entry| (entry.index, entry.term)));
        if positions.any(|(index, term)| self.contradicts_committed(index, term)) {
            self.rejoin.diverged_from = Some(from.node);
        }
        self.rejoin.diverged_from.is_some()
    }

    /// Stops a node whose log has diverged.
    pub(super) fn stop_if_diverged(&mut self) -> Result<(), QuorumError> {
        let Some(leader) = self.rejoin.diverged_from else { return Ok(()) };
        self.files.replace(DIVERGED, leader.to_string().as_bytes())?;
        Err(QuorumError::Diverged { leader })
    }

    /// The copy is complete with an entry of the current leader, and with the one that made this replica a member.
    pub(super) fn finish_rejoin(&mut self) -> Result<(), QuorumError> {
        let is_member = || self.members.standing(self.id) != Standing::Stranger;
        if self.is_rejoining() && self.applied > 0 && is_member() && self.raw.raft.apply_to_current_term() {
            self.files.remove(REJOINING)?;
            // It syncs the directory.
            self.write_state()?;
            self.rejoin.copying_from = None;
        }
        Ok(())
    }

    /// A response would depose this leader, and this log would replace all that the running cluster has committed since its restore.
    fn watches_older_leader(&mut self, leader: NodeId, message: &Message) -> bool {
        let (_, committed_term) = self.raw.raft.raft_log.commit_info();
        if self.cold_start.is_none() || message.term >= committed_term {
            return false;
        }
        let (term, ticks) = &mut self.rejoin.older_leader;
        if std::mem::replace(term, message.term) != message.term {
            ticks.clear();
        }
        if message.get_msg_type() == MessageType::MsgHeartbeat && ticks.last() != Some(&self.ticks) {
            ticks.push(self.ticks);
        }
        if ticks.len() >= HEARTBEATS_OF_A_LIVE_LEADER {
            self.rejoin.diverged_from = Some(leader);
        }
        true
    }

    fn contradicts_committed(&self, index: u64, term: u64) -> bool {
        let log = &self.raw.raft.raft_log;
        if index == 0 || index > log.committed {
            return false;
        }
        // Of compacted entries it is only known that terms ascend.
        let oldest = log.first_index() - 1;
        log.term(index.max(oldest)).is_ok_and(|held| if index < oldest { term > held } else { term != held })
    }
}
