//! The metadata log of a stopped node, for the commands that repair it.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft::eraftpb::ConfState;
use stream_disk::Disk;
use stream_disk::memory::MemoryDisk;
use stream_types::{NodeId, Now};

use super::{Node, NodeConfig};
use crate::checkpoint::{Checkpoint, SnapshotId};
use crate::error::QuorumError;
use crate::membership::{Membership, Standing};
use crate::quorum_state::{FILE, QuorumState};
use crate::replica::Replica;
use crate::state_files::StateFiles;

/// Everything in a log, including its last entries, which the quorum may have committed without telling this node.
#[derive(Debug)]
pub struct OfflineLog {
    /// The cluster that the log belongs to.
    pub cluster_id: String,
    /// The replica that it belongs to.
    pub replica: Replica,
    /// The data of the newest snapshot, and of each entry after it.
    pub contents: Vec<Bytes>,
    members: Membership,
    /// Where a snapshot that replaces the log stands.
    next: SnapshotId,
    files: StateFiles,
}

impl OfflineLog {
    /// Reads the log in `dir` and changes nothing. `None` if it is empty or still being copied. `seed` should differ between calls.
    pub fn read(disk: Arc<dyn Disk>, dir: &Path, seed: u64) -> Result<Option<OfflineLog>, QuorumError> {
        let files = StateFiles::new(Arc::clone(&disk), dir);
        // Opening a log writes to it, so a copy in memory is opened.
        let failed = |error| QuorumError::Io { action: "copying", file: dir.display().to_string(), error };
        let (copy, place) = (Arc::new(MemoryDisk::new(seed)), Path::new("/metadata"));
        copy.create_dir(place).map_err(failed)?;
        for entry in disk.list(dir).map_err(failed)?.into_iter().filter(|entry| !entry.is_dir) {
            copy.replace(&place.join(&entry.name), &files.read(&entry.name)?.unwrap_or_default()).map_err(failed)?;
        }
        let Some(QuorumState { cluster_id, replica, .. }) = QuorumState::read(&files)? else { return Ok(None) };
        let unnamed = || QuorumError::Corrupt { file: FILE.to_owned(), reason: "it names no cluster".to_owned() };
        let cluster_id = cluster_id.ok_or_else(unnamed)?;
        let config = NodeConfig {
            node_id: replica.node,
            directory_id: replica.directory,
            voters: Vec::new(),
            cluster_id: Some(cluster_id.clone()),
            new_cluster_id: cluster_id.clone(),
        };
        let mut node = Node::open(copy, place, config, seed)?;
        if node.log_is_empty() || node.is_rejoining() {
            return Ok(None);
        }
        let last_index = node.raw.raft.raft_log.last_index();
        node.raw.raft.raft_log.commit_to(last_index);
        let effects = node.advance(Now::default())?;
        let snapshot = effects.installed_snapshot.map(|snapshot| snapshot.data);
        let contents = snapshot.into_iter().chain(effects.committed.into_iter().map(|entry| entry.data)).collect();
        let next = SnapshotId { index: last_index + 1, term: node.unused_term() };
        Ok(Some(OfflineLog { cluster_id, replica, contents, members: node.members, next, files }))
    }

    /// The offset after the last entry.
    pub fn end_offset(&self) -> u64 {
        self.next.index - 1
    }

    /// Whether this replica is a voter.
    pub fn is_voter(&self) -> bool {
        self.members.standing(self.replica.raft_id()) == Standing::Voter
    }

    /// The other nodes that are voters, sorted.
    pub fn other_voters(&self) -> Vec<NodeId> {
        self.other_nodes(Standing::Voter)
    }

    /// The other nodes that are observers, sorted.
    pub fn observers(&self) -> Vec<NodeId> {
        self.other_nodes(Standing::Learner)
    }

    /// Replaces the log by a snapshot with this data, in which this replica is the sole voter and all other voters are expelled.
    ///
    /// One file is written, atomically. [`Node::open`] drops a log that ends before the newest snapshot.
    pub fn replace_as_sole_voter(&self, data: Bytes) -> Result<(), QuorumError> {
        let id = self.replica.raft_id();
        let mut members = self.members.clone();
        let others = self.members.replicas.keys().copied().filter(|other| *other != id);
        let (voters, learners): (Vec<u64>, Vec<u64>) =
            others.partition(|other| self.members.standing(*other) == Standing::Voter);
        voters.into_iter().for_each(|voter| members.expel(voter));
        members.replicas.insert(id, self.replica);
        members.set_conf_state(ConfState { voters: vec![id], learners, ..ConfState::default() });
        let checkpoint = Checkpoint::new(self.next, self.cluster_id.clone(), members, data);
        self.files.replace(&self.next.file_name(), &checkpoint.encoded)
    }

    fn other_nodes(&self, standing: Standing) -> Vec<NodeId> {
        let replicas = self.members.replicas.iter().filter(|(id, _)| self.members.standing(**id) == standing);
        let mut nodes: Vec<NodeId> =
            replicas.map(|(_, replica)| replica.node).filter(|node| *node != self.replica.node).collect();
        nodes.dedup();
        nodes
    }
}
