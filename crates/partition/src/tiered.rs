//! Replicas of a tiered partition (KIP-405).
//!
//! A follower whose log ends below its leader's local start gets OFFSET_MOVED_TO_TIERED_STORAGE. The caller loads the epochs and
//! producers at the end of a remote segment, and the follower restarts its log there. It copies no remote batch.

use stream_log::{Log, LogError, LogState, RemoteRange};
use stream_replication::FetchPosition;
use stream_types::{NodeId, Now, Offset};

use crate::replica::{Replica, Writer};
use crate::role::{ReplicaState, Role};

/// Where a follower can continue.
#[derive(Debug, Clone)]
pub struct RemoteStart {
    /// The fetch that the leader could not serve.
    pub position: FetchPosition,
    /// The log start in the leader's response.
    pub log_start: Offset,
    /// From the object store.
    pub state: LogState,
}

impl<Token> Replica<Token> {
    /// As [`stream_log::LogReader::set_remote`], also before the log is open. Comes before the assignment of the same image.
    pub fn set_remote(&self, range: Option<RemoteRange>) {
        let mut state = self.state.lock();
        if state.remote.replace(range) != Some(range)
            && let Some(reader) = self.reader()
        {
            reader.set_remote(range);
        }
    }
}

impl<Token> ReplicaState<Token> {
    /// Before `node` leads with an empty log, as after the loss of the only replica's disk, the log takes over the remote records.
    pub(crate) fn resume_after_remote(&self, node: NodeId, log: &mut Log) {
        let is_elected = self.assignment.leader == Some(node) && !matches!(self.role, Role::Leading(_));
        if is_elected && self.remote.flatten().is_some() {
            // A failure takes the log offline, which is reported with its directory.
            let _ = log.resume_after_remote();
        }
    }
}

impl<Token> Writer<'_, Token> {
    /// Replaces the log by an empty one at the state's offset. `false`, and no change, if the fetch is outdated, the state is not ahead of
    /// the log or a sync is under way. The log has to be synced afterwards. `note_end` is as for [`Writer::follow`].
    ///
    /// # Errors
    /// When the state is invalid, or the disk refuses.
    pub fn restart_tiered(
        &mut self,
        now: Now,
        start: &RemoteStart,
        note_end: impl FnOnce(Offset) -> Result<(), LogError>,
    ) -> Result<bool, LogError> {
        let Some(log) = self.log.as_mut() else { return Ok(false) };
        let is_current =
            matches!(&self.replica.state.lock().role, Role::Following(follower) if follower.is_at(start.position));
        if !is_current || start.state.offset <= start.position.fetch_offset.max(start.log_start) || log.is_syncing() {
            return Ok(false);
        }
        // An invalid state is the store's fault, and must not count as a failed reset of an intact log.
        start.state.validate(&log.reader().dir(), start.log_start)?;
        self.replica.reset_log(log, |log| log.reset_tiered(start.log_start, &start.state, now.wall, note_end))?;
        Ok(true)
    }
}
