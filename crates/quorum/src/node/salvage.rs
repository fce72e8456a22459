//! What is still readable of a stopped node's metadata log, and its replacement by one snapshot.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use raft::eraftpb::ConfState;
use stream_disk::Disk;
use stream_disk::memory::MemoryDisk;
use stream_types::NodeId;

use super::replace_log::{is_state, move_aside};
use super::{Node, NodeConfig};
use crate::change::{Change, Step};
use crate::checkpoint::{Checkpoint, SnapshotId};
use crate::entry::Kind;
use crate::error::QuorumError;
use crate::journal::{self, Recovered};
use crate::membership::{Membership, Standing};
use crate::quorum_state::{FILE, QuorumState};
use crate::reader::TERM_MAX;
use crate::replica::Replica;
use crate::state_files::StateFiles;

/// The replacement skips at least so many terms, and fewer than twice as many: observers may hold entries that are lost here.
const SKIPPED_TERMS_MIN: u64 = 1_000;

/// The intact parts of a metadata log.
#[derive(Debug)]
pub struct Salvage {
    /// Why the log does not open; `None` if it does.
    pub damage: Option<String>,
    /// The cluster that its files name.
    pub cluster_id: Option<String>,
    /// The data of the newest intact snapshot.
    pub snapshot: Option<Bytes>,
    /// The data of the intact entries after it, by index. There may be gaps.
    pub entries: BTreeMap<u64, Bytes>,
    /// The highest index that the log is known to have reached.
    pub end_offset: u64,
    /// How many entries up to there are in neither the snapshot nor the log.
    pub lost_entries: u64,
    members: Membership,
    term: u64,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

impl Salvage {
    /// Reads the log in `dir`, which need not exist, and changes nothing. `config` is that of the node, or `None` for another node's log.
    pub fn read(disk: Arc<dyn Disk>, dir: &Path, config: Option<NodeConfig>) -> Result<Salvage, QuorumError> {
        let (copy, place) = (Arc::new(MemoryDisk::new(0)), Path::new("/metadata"));
        let mut damage = copy_readable(&disk, dir, &*copy, place)?;
        let files = StateFiles::new(copy.clone(), place);
        let names = files.names()?;
        let state = QuorumState::read(&files).ok().flatten();
        let snapshots: Vec<SnapshotId> = names.iter().filter_map(|name| SnapshotId::from_file_name(name)).collect();
        let intact = snapshots.iter().filter_map(|id| Checkpoint::read(&files, *id).ok());
        let checkpoint = intact.max_by_key(|checkpoint| checkpoint.id);
        let covered = checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.id.index);
        let mut entries = journal::salvage(&files)?;
        entries.retain(|index, _| *index > covered);

        let owner = state.as_ref().map(|state| config_of(state.replica));
        if let Some(config) = config.or(owner).filter(|_| damage.is_none()) {
            // Opening writes, so it comes after everything was read.
            damage = match Node::open(copy, place, config, 0) {
                Ok(node) if node.log_is_empty() || node.is_rejoining() => Some(is_missing(dir)),
                Ok(_) => None,
                Err(error) if error.is_damage() => {
                    Some(error.to_string().replace(&*place.to_string_lossy(), &dir.to_string_lossy()))
                }
                Err(error) => return Err(error),
            };
        } else {
            damage.get_or_insert_with(|| format!("{} has no intact {FILE}", dir.display()));
        }
        let indexes = entries.keys().copied().chain(snapshots.iter().map(|id| id.index));
        let end_offset = indexes.chain(state.as_ref().map(|state| state.commit)).max().unwrap_or(0);
        let terms = entries.values().map(|entry| entry.term).chain(snapshots.iter().map(|id| id.term));
        // No checksum covers an entry's term, and a damaged one must not use up all terms.
        let term = terms.filter(|term| *term < TERM_MAX / 4).chain(state.as_ref().map(|state| state.term)).max();
        let is_data = |entry: &&Recovered| entry.kind == Kind::Data && !entry.payload.is_empty();
        Ok(Salvage {
            damage,
            cluster_id: state
                .and_then(|state| state.cluster_id)
                .or(checkpoint.as_ref().map(|it| it.cluster_id.clone())),
            members: members(checkpoint.as_ref(), &entries),
            snapshot: checkpoint.map(|checkpoint| checkpoint.data),
            entries: entries.values().filter(is_data).map(|entry| (entry.index, entry.payload.clone())).collect(),
            end_offset,
            lost_entries: end_offset - covered - entries.len() as u64,
            term: term.unwrap_or(0),
            disk,
            dir: dir.to_owned(),
        })
    }

    /// The nodes that are voters, as far as the intact parts show.
    pub fn voters(&self) -> Vec<NodeId> {
        let voters = self.members.replicas.iter().filter(|(id, _)| self.members.standing(**id) == Standing::Voter);
        voters.map(|(_, replica)| replica.node).collect()
    }

    /// Continues after `other`, a copy of this log that replaces it.
    pub fn continue_after(&mut self, other: &Salvage) {
        self.term = self.term.max(other.term);
        if other.end_offset >= self.end_offset {
            self.members = other.members.clone();
        }
        self.end_offset = self.end_offset.max(other.end_offset);
    }

    /// Replaces the log by a snapshot with this data, in which `replica` is the sole voter. Returns the directory that keeps the old files.
    ///
    /// The snapshot is written first, atomically. After a crash from then on it is the newest, and the next salvage starts from it.
    pub fn replace(
        &self,
        replica: Replica,
        cluster_id: &str,
        data: Bytes,
        random: u64,
    ) -> Result<PathBuf, QuorumError> {
        let term = self.term + SKIPPED_TERMS_MIN + random % SKIPPED_TERMS_MIN;
        let (id, index) = (replica.raft_id(), self.end_offset + 1);
        let mut members = self.members.clone();
        let learners = members.conf_state.learners.iter().copied().filter(|learner| *learner != id).collect();
        members.replicas.insert(id, replica);
        members.set_conf_state(ConfState { voters: vec![id], learners, ..ConfState::default() });
        let checkpoint = Checkpoint::new(SnapshotId { index, term }, cluster_id.to_owned(), members, data);
        let (files, name) = (StateFiles::new(Arc::clone(&self.disk), &self.dir), checkpoint.id.file_name());
        files.replace(&name, &checkpoint.encoded)?;
        let kept = move_aside(&*self.disk, &self.dir, Some(&name))?;
        let state = QuorumState { cluster_id: Some(cluster_id.to_owned()), replica, term, vote: id, commit: index };
        files.replace(FILE, state.encode().as_bytes())?;
        Ok(self.dir.join(kept))
    }
}

fn is_missing(dir: &Path) -> String {
    format!("{} has no complete metadata log", dir.display())
}

fn config_of(replica: Replica) -> NodeConfig {
    NodeConfig {
        node_id: replica.node,
        directory_id: replica.directory,
        voters: Vec::new(),
        cluster_id: None,
        new_cluster_id: String::new(),
    }
}

/// Copies the files that the disk can read. Returns the error of one that it cannot.
fn copy_readable(disk: &Arc<dyn Disk>, dir: &Path, to: &dyn Disk, place: &Path) -> Result<Option<String>, QuorumError> {
    let failed = |error| QuorumError::Io { action: "copying", file: dir.display().to_string(), error };
    to.create_dir(place).map_err(failed)?;
    let listed = match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Some(is_missing(dir))),
        listed => listed.map_err(failed)?,
    };
    let (files, mut damage) = (StateFiles::new(Arc::clone(disk), dir), None);
    for entry in listed.iter().filter(|entry| !entry.is_dir && is_state(&entry.name)) {
        match files.read(&entry.name) {
            Ok(content) => to.replace(&place.join(&entry.name), &content.unwrap_or_default()).map_err(failed)?,
            Err(error) if error.is_damage() => damage = Some(error.to_string()),
            Err(error) => return Err(error),
        }
    }
    Ok(damage)
}

/// The members after all intact changes.
fn members(checkpoint: Option<&Checkpoint>, entries: &BTreeMap<u64, Recovered>) -> Membership {
    let mut members = checkpoint.map(|checkpoint| checkpoint.members.clone()).unwrap_or_default();
    let changes = entries.values().filter(|entry| entry.kind == Kind::Change);
    for step in changes.filter_map(|entry| Change::decode(entry.payload.clone()).ok()).flat_map(|change| change.steps) {
        let ConfState { mut voters, mut learners, .. } = members.conf_state.clone();
        let id = match step {
            Step::AddVoter(replica) | Step::AddLearner(replica) => {
                members.replicas.insert(replica.raft_id(), replica);
                replica.raft_id()
            }
            Step::Remove(id) => id,
        };
        voters.retain(|voter| *voter != id);
        learners.retain(|learner| *learner != id);
        voters.extend(matches!(step, Step::AddVoter(_)).then_some(id));
        learners.extend(matches!(step, Step::AddLearner(_)).then_some(id));
        members.set_conf_state(ConfState { voters, learners, ..ConfState::default() });
    }
    members
}
