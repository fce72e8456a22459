//! A sole voter's `quorum-state`, rebuilt from its log.
//!
//! The file keeps a voter from voting twice in a term, and says how far the log is committed. A sole voter has voted only for itself, has
//! an entry in every term in which it promised anything, and commits all that its log holds. So an intact log proves the file's content.

use super::NodeConfig;
use crate::change::{Change, Step};
use crate::checkpoint::Checkpoint;
use crate::entry::Kind;
use crate::journal::Recovered;
use crate::quorum_state::QuorumState;
use crate::replica::Replica;

/// `None` unless the log shows that no other replica has been a voter since its snapshot.
pub(super) fn from_log(
    config: &NodeConfig,
    checkpoint: Option<&Checkpoint>,
    entries: &[Recovered],
) -> Option<QuorumState> {
    let replica = Replica { node: config.node_id, directory: config.directory_id };
    let covered = checkpoint.map_or(0, |checkpoint| checkpoint.id.index);
    let mut is_voter = checkpoint.is_some();
    if config.voters != [config.node_id] || checkpoint.is_some_and(|it| !it.members.is_sole_voter(replica.raft_id())) {
        return None;
    }
    for entry in entries.iter().filter(|entry| entry.index > covered && entry.kind == Kind::Change) {
        for step in Change::decode(entry.payload.clone()).ok()?.steps {
            match step {
                Step::AddVoter(voter) if voter != replica => return None,
                Step::AddVoter(_) => is_voter = true,
                Step::AddLearner(_) | Step::Remove(_) => {}
            }
        }
    }
    let terms = entries.iter().map(|entry| entry.term).chain(checkpoint.map(|checkpoint| checkpoint.id.term));
    let stored_id = checkpoint.map(|checkpoint| checkpoint.cluster_id.clone()).filter(|id| !id.is_empty());
    is_voter.then_some(QuorumState {
        cluster_id: stored_id.or_else(|| config.cluster_id.clone()).or_else(|| Some(config.new_cluster_id.clone())),
        replica,
        term: terms.max()?,
        vote: replica.raft_id(),
        commit: entries.last().map_or(covered, |last| last.index.max(covered)),
    })
}
