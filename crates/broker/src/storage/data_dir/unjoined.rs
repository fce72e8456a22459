//! A node that never joined a cluster accepts another cluster id: its first one may have been a typo.

use stream_disk::Disk;
use stream_partition::KnownDir;
use stream_quorum::{LogPresence, log_presence};

use super::{Candidate, DataDirError, METADATA_DIR, Wanted, is_partition, replace_property};

/// Writes the configured id into the directories, if they prove that the node never joined. Repeatable after a crash.
pub(super) fn accept_cluster_id(
    disk: &dyn Disk,
    wanted: &Wanted,
    known: &[KnownDir],
    candidates: &mut [Candidate],
) -> Result<(), DataDirError> {
    let Some(cluster_id) = &wanted.cluster_id else { return Ok(()) };
    if !has_never_joined(disk, wanted, known, candidates) {
        return Ok(());
    }
    for Candidate { path, meta, .. } in candidates {
        let Some(meta) = meta.as_mut().filter(|meta| meta.cluster_id != *cluster_id) else { continue };
        replace_property(disk, path, "cluster.id", cluster_id)?;
        tracing::info!("{} never joined cluster {}, and now belongs to {cluster_id}", path.display(), meta.cluster_id);
        meta.cluster_id.clone_from(cluster_id);
    }
    Ok(())
}

/// The metadata log exists and has no entry or vote, every directory is present and this node's, and none has a partition.
fn has_never_joined(disk: &dyn Disk, wanted: &Wanted, known: &[KnownDir], candidates: &[Candidate]) -> bool {
    let is_unused = |dir: &Candidate| {
        dir.meta.as_ref().is_some_and(|meta| meta.node_id == wanted.node_id)
            && disk
                .list(&dir.path)
                .is_ok_and(|entries| !entries.iter().any(|entry| entry.is_dir && is_partition(&entry.name)))
    };
    candidates.iter().any(|dir| log_presence(disk, &dir.path.join(METADATA_DIR)) == LogPresence::Absent)
        && known.iter().all(|known| candidates.iter().any(|dir| dir.directory_id() == Some(known.id)))
        && candidates.iter().all(is_unused)
}
