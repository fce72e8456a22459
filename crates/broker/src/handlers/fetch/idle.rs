//! Which partitions a follower's Fetch may skip (`fetch_sessions::idle`).

use std::sync::Arc;

use stream_types::{ErrorCode, LeaderEpoch, Monotonic, NodeId, Offset};

use super::{FetchPlan, PartitionFetch};
use crate::broker::Broker;
use crate::fetch_sessions::{FetchSession, RequestedPartition, SessionContext};
use crate::storage::partitions::ChangedPartitions;

/// Idle partitions are visited this often within the shortest time after which a silent follower counts as lost.
const VISITS_PER_TIMEOUT: u32 = 4;

/// Adds the idle partitions that this request has to visit. Returns where it waits for the others.
pub(super) fn activate_due(
    broker: &Broker,
    now: Monotonic,
    session: &SessionContext,
    broker_epoch: Option<i64>,
    requested: &mut Vec<RequestedPartition>,
) -> Option<Arc<ChangedPartitions>> {
    let (mut session, cluster) = (session.lock()?, &broker.config.cluster);
    // A Fetch that skips a partition just before it is due can still wait for this long.
    let wait = cluster.fetch_wait;
    let interval = cluster.replica_lag_max.min(cluster.session_timeout).saturating_sub(wait) / VISITS_PER_TIMEOUT;
    requested.extend(session.activate_due(now, broker_epoch, interval));
    session.idle_changes()
}

impl FetchPlan {
    /// Waits until something happens in an idle partition.
    pub(super) async fn idle_change(&self) {
        match &self.idle {
            Some(changed) => changed.any().await,
            None => std::future::pending().await,
        }
    }

    /// Adds those partitions to a waiting Fetch. It was authorized for all topics, and the leader knows its positions.
    pub(super) fn activate_changed(self: &mut Arc<FetchPlan>, broker: &Broker) {
        let session = self.idle.as_ref().and_then(|_| self.session.lock());
        let changed = session.map(|mut session| session.activate_changed()).unwrap_or_default();
        for requested in changed {
            let partition = match broker.image().topics().by_id(requested.topic_id) {
                Some(topic) => broker.partition(topic, requested.partition.partition),
                None => Err(ErrorCode::UnknownTopicId),
            };
            Arc::make_mut(self).fetches.push(PartitionFetch::new(requested, partition));
        }
    }
}

impl PartitionFetch {
    /// A partition is idle if the follower is in sync, has the whole log, and knows that all of it is committed.
    pub(super) fn make_idle(&self, session: &mut FetchSession, follower: NodeId) {
        let (Ok(partition), position) = (&self.partition, &self.requested.partition) else { return };
        let offset = Offset(position.fetch_offset);
        session.make_idle(&self.requested, partition, |known_high_watermark| {
            known_high_watermark == offset.get()
                && partition
                    .online_reader()
                    .is_ok_and(|log| log.log_end() == offset && log.log_start().get() <= position.log_start_offset)
                && partition.check_leader_epoch(LeaderEpoch(position.current_leader_epoch)).is_ok()
                && partition.in_sync_followers().contains(&(follower, offset))
        });
    }
}
